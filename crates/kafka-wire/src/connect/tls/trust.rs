//! Decides whether a broker's certificate is trusted. Path validation is webpki's, or OpenSSL's for
//! [`Legacy`] certificates.

#[cfg(feature = "tls-openssl")]
mod openssl;

use rustls::CertificateError;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm, TrustAnchor,
    UnixTime,
};
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, OwnedCertRevocationList,
    RevocationCheckDepth, RevocationOptionsBuilder,
};

use super::certificate::Certificate;
use super::rejection::{Legacy, Rejection, from_webpki};
use super::{LOG_TARGET, TlsOptionsError};

/// The certificates that a broker sent.
pub(super) struct Presented<'a> {
    pub(super) leaf: &'a CertificateDer<'a>,
    /// The parsed leaf; `None` if it deviates from RFC 5280, which webpki may still tolerate.
    pub(super) parsed: Option<Certificate>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
}

/// A trusted path.
pub(super) struct Path {
    pub(super) has_name_constraints: bool,
}

#[derive(Debug)]
pub(super) struct TrustedCertificates {
    anchors: Vec<TrustAnchor<'static>>,
    certificates: Vec<(CertificateDer<'static>, Certificate)>,
    crls: Vec<CertRevocationList<'static>>,
    algorithms: &'static [&'static dyn SignatureVerificationAlgorithm],
}

impl TrustedCertificates {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        crls: &[CertificateRevocationListDer<'_>],
        algorithms: &'static [&'static dyn SignatureVerificationAlgorithm],
    ) -> Result<Self, TlsOptionsError> {
        let mut anchors = Vec::new();
        let mut certificates = Vec::new();
        let mut ignored = 0_usize;
        for der in trusted {
            let Ok(anchor) = webpki::anchor_from_trusted_cert(&der) else {
                ignored += 1;
                continue;
            };
            let parsed = Certificate::parse(&der);
            // webpki would let a pinned broker certificate issue others.
            if parsed.as_ref().is_none_or(Certificate::may_issue) {
                anchors.push(anchor.to_owned());
            }
            certificates.extend(parsed.map(|parsed| (der, parsed)));
        }
        if anchors.is_empty() && certificates.is_empty() {
            return Err(TlsOptionsError::NothingTrusted);
        }
        if ignored > 0 {
            tracing::warn!(target: LOG_TARGET, ignored, "some trusted certificates cannot be read");
        }
        let crls = crls
            .iter()
            .map(|der| OwnedCertRevocationList::from_der(der).map(Into::into))
            .collect::<Result<_, _>>()
            .map_err(|error| TlsOptionsError::RevocationList(error.to_string()))?;
        Ok(Self {
            anchors,
            certificates,
            crls,
            algorithms,
        })
    }

    pub(super) fn verify(
        &self,
        chain: &Presented<'_>,
        now: UnixTime,
    ) -> Result<Path, CertificateError> {
        let Some(leaf) = &chain.parsed else {
            return self.verify_with_webpki(chain, now).map_err(from_webpki);
        };
        if let Some(weak) = leaf.weak_key() {
            return Err(weak.into());
        }
        // Only a path to the CA can authenticate a CRL.
        if self.crls.is_empty() && self.pins(chain.leaf, leaf) {
            leaf.check_validity(now)?;
            return Ok(Path {
                has_name_constraints: false,
            });
        }
        let verified = match self.verify_with_webpki(chain, now) {
            Err(webpki::Error::UnsupportedCertVersion) if leaf.is_v1() => {
                self.verify_legacy(Legacy::Version1, chain, leaf, now)
            }
            Err(webpki::Error::CaUsedAsEndEntity) => {
                self.verify_legacy(Legacy::MarkedAsCa, chain, leaf, now)
            }
            verified => verified.map_err(from_webpki),
        };
        verified.map_err(|error| match error {
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::Other(_) => self.diagnose(chain, leaf).map_or(error, Into::into),
            error => error,
        })
    }

    /// As in Java, a pin survives a renewal that keeps the subject and the key. A certificate that
    /// may issue others must match exactly, or a CA could escape its name constraints.
    fn pins(&self, der: &CertificateDer<'_>, leaf: &Certificate) -> bool {
        self.certificates.iter().any(|(trusted_der, trusted)| {
            trusted_der == der || (trusted.has_subject_and_key_of(leaf) && !trusted.may_issue())
        })
    }

    fn verify_with_webpki(
        &self,
        chain: &Presented<'_>,
        now: UnixTime,
    ) -> Result<Path, webpki::Error> {
        let crls: Vec<_> = self.crls.iter().collect();
        // librdkafka's policy: the leaf needs a current CRL, and CAs are not checked.
        let revocation = RevocationOptionsBuilder::new(&crls).ok().map(|options| {
            options
                .with_depth(RevocationCheckDepth::EndEntity)
                .with_expiration_policy(ExpirationPolicy::Enforce)
                .build()
        });
        let leaf = EndEntityCert::try_from(chain.leaf)?;
        let path = leaf.verify_for_usage(
            self.algorithms,
            &self.anchors,
            chain.intermediates,
            now,
            KeyUsage::server_auth(),
            revocation,
            None,
        )?;
        let has_name_constraints = path.anchor().name_constraints.is_some()
            || path
                .intermediate_certificates()
                .any(|ca| may_constrain_names(&ca.der()));
        Ok(Path {
            has_name_constraints,
        })
    }

    #[cfg_attr(not(feature = "tls-openssl"), expect(unused_variables))]
    fn verify_legacy(
        &self,
        kind: Legacy,
        chain: &Presented<'_>,
        leaf: &Certificate,
        now: UnixTime,
    ) -> Result<Path, CertificateError> {
        leaf.check_validity(now)?;
        // OpenSSL would not accept an unknown self-signed certificate either.
        if leaf.subject() == leaf.issuer() && self.issuers_of(leaf).next().is_none() {
            return Err(CertificateError::UnknownIssuer);
        }
        if !self.crls.is_empty() {
            return Err(Rejection::RevocationUnsupported(kind).into());
        }
        #[cfg(feature = "tls-openssl")]
        return self.verify_with_openssl(chain, leaf);
        #[cfg(not(feature = "tls-openssl"))]
        Err(Rejection::NeedsOpenssl(kind).into())
    }

    /// Looks for a more precise cause once validation has failed.
    fn diagnose(&self, chain: &Presented<'_>, leaf: &Certificate) -> Option<Rejection> {
        let intermediates: Vec<_> = chain
            .intermediates
            .iter()
            .filter_map(Certificate::parse)
            .collect();
        let unfit = |issuer: &Certificate| {
            let not_ca = || Rejection::IssuerNotCa(issuer.subject().to_string());
            // A regenerated self-signed certificate is just untrusted.
            let acts_as_ca = issuer.subject() != leaf.subject();
            issuer
                .weak_key()
                .or_else(|| (acts_as_ca && !issuer.may_issue()).then(not_ca))
        };
        [leaf].into_iter().chain(&intermediates).find_map(|sent| {
            sent.weak_signature()
                .or_else(|| sent.weak_key())
                .or_else(|| self.issuers_of(sent).find_map(unfit))
        })
    }

    /// The trusted certificates whose subject is the issuer of `issued`. Signatures are not
    /// checked.
    fn issuers_of(&self, issued: &Certificate) -> impl Iterator<Item = &Certificate> {
        let trusted = self.certificates.iter().map(|(_, parsed)| parsed);
        trusted.filter(|trusted| trusted.subject() == issued.issuer())
    }
}

fn may_constrain_names(ca: &CertificateDer<'_>) -> bool {
    Certificate::parse(ca).is_none_or(|ca| ca.constrains_names())
}
