//! Parts of the consumer that have keys of their own and need not be there, or not be asked for.

/// A part of the consumer that has keys of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Feature {
    Tls,
    Sasl,
    Tokens,
}

impl Feature {
    /// Whether this build has it.
    pub(super) const fn is_built(self) -> bool {
        match self {
            Self::Tls => cfg!(feature = "tls"),
            Self::Sasl => true,
            Self::Tokens => cfg!(any(
                feature = "aws-msk-iam",
                feature = "google",
                feature = "oidc"
            )),
        }
    }

    /// What a user asks for who asks for it.
    pub(super) const fn describe(self) -> &'static str {
        match self {
            Self::Tls => "TLS, which requires the Cargo feature `tls`",
            Self::Sasl => "authentication (SASL)",
            Self::Tokens => {
                "OIDC token retrieval, which requires the Cargo feature `oidc`; or use `ConsumerBuilder::token_source`"
            }
        }
    }
}
