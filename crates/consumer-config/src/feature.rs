//! The optional parts of the consumer, which a build may omit and a configuration may leave unused.

/// An optional part of the consumer that has its own keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Feature {
    Tls,
    Sasl,
    Tokens,
}

impl Feature {
    pub(super) const ALL: [Self; 3] = [Self::Tls, Self::Sasl, Self::Tokens];

    /// Whether this build includes the feature.
    pub(super) const fn is_built(self) -> bool {
        match self {
            Self::Tls => cfg!(feature = "tls-core"),
            Self::Sasl => true,
            Self::Tokens => cfg!(any(
                feature = "aws-msk-iam",
                feature = "google",
                feature = "oidc"
            )),
        }
    }

    /// The reason to reject its keys in a build without it.
    pub(super) const fn describe(self) -> &'static str {
        match self {
            Self::Tls => "TLS requires the Cargo feature `tls`, or `tls-pem` for PEM files only",
            Self::Sasl => "authentication (SASL)",
            Self::Tokens => {
                "OIDC token retrieval requires the Cargo feature `oidc`; or use `ConsumerBuilder::token_source`"
            }
        }
    }
}
