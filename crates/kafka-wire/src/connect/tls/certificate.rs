//! The certificate fields that webpki does not expose. Nothing here verifies a signature or builds
//! a path.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use x509_cert::der::asn1::{ObjectIdentifier, UintRef};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::{rfc4519, rfc5912};
use x509_cert::der::{AnyRef, Decode, DecodeOwned, Encode, Tag};
use x509_cert::ext::pkix::name::{DirectoryString, GeneralName};
use x509_cert::ext::pkix::{
    BasicConstraints, KeyUsage, KeyUsages, NameConstraints, SubjectAltName,
};
use x509_cert::name::Name;
use x509_cert::{TbsCertificate, Version};

use super::rejection::Rejection;

const MIN_RSA_BITS: usize = 2048;
const ECDSA_WITH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.1");

/// A parsed certificate of any X.509 version.
#[derive(Debug)]
pub(super) struct Certificate(TbsCertificate);

impl Certificate {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let parsed = x509_cert::Certificate::from_der(der).ok()?;
        Some(Self(parsed.tbs_certificate().clone()))
    }

    pub(super) fn subject(&self) -> &Name {
        self.0.subject()
    }

    pub(super) fn issuer(&self) -> &Name {
        self.0.issuer()
    }

    pub(super) fn is_v1(&self) -> bool {
        self.0.version() == Version::V1 && self.0.extensions().is_none()
    }

    /// Applies Java's test for a trust anchor. X.509 v1 cannot mark a CA, so any v1 certificate
    /// passes.
    pub(super) fn may_issue(&self) -> bool {
        let is_ca = self
            .extension::<BasicConstraints>()
            .is_some_and(|constraints| constraints.ca);
        self.is_v1() || (is_ca && self.allows(KeyUsages::KeyCertSign))
    }

    pub(super) fn allows(&self, usage: KeyUsages) -> bool {
        !self.has::<KeyUsage>()
            || self
                .extension::<KeyUsage>()
                .is_some_and(|allowed| allowed.0.contains(usage))
    }

    pub(super) fn constrains_names(&self) -> bool {
        self.has::<NameConstraints>()
    }

    pub(super) fn has_subject_and_key_of(&self, other: &Self) -> bool {
        self.subject() == other.subject()
            && self.0.subject_public_key_info() == other.0.subject_public_key_info()
    }

    /// The most specific common name, unless the certificate has a DNS name (RFC 2818, section
    /// 3.1).
    pub(super) fn fallback_name(&self) -> Option<String> {
        let is_dns = |name: &GeneralName| matches!(name, GeneralName::DnsName(_));
        if self.has::<SubjectAltName>() && self.extension::<SubjectAltName>()?.0.iter().any(is_dns)
        {
            return None;
        }
        let names = self
            .subject()
            .iter()
            .filter(|part| part.oid == rfc4519::COMMON_NAME);
        let name = DirectoryString::try_from(&names.last()?.value).ok()?;
        Some(name.value().into_owned())
    }

    pub(super) fn check_validity(&self, time: UnixTime) -> Result<(), CertificateError> {
        let validity = self.0.validity();
        let [not_before, not_after] = [validity.not_before, validity.not_after]
            .map(|limit| UnixTime::since_unix_epoch(limit.to_unix_duration()));
        if time < not_before {
            Err(CertificateError::NotValidYetContext { time, not_before })
        } else if time > not_after {
            Err(CertificateError::ExpiredContext { time, not_after })
        } else {
            Ok(())
        }
    }

    pub(super) fn weak_key(&self) -> Option<Rejection> {
        let key = self.0.subject_public_key_info();
        if key.algorithm.oid != rfc5912::RSA_ENCRYPTION {
            return None;
        }
        let numbers = Vec::<UintRef<'_>>::from_der(key.subject_public_key.raw_bytes()).ok()?;
        let bits = 8 * numbers.first()?.as_bytes().len();
        (bits < MIN_RSA_BITS).then(|| Rejection::WeakKey {
            subject: self.subject().to_string(),
            bits,
        })
    }

    pub(super) fn weak_signature(&self) -> Option<Rejection> {
        let hash = match self.0.signature().oid {
            rfc5912::SHA_1_WITH_RSA_ENCRYPTION | rfc5912::DSA_WITH_SHA_1 | ECDSA_WITH_SHA_1 => {
                "SHA-1"
            }
            rfc5912::MD_5_WITH_RSA_ENCRYPTION => "MD5",
            _ => return None,
        };
        // A root's signature is never checked.
        (self.subject() != self.issuer()).then(|| Rejection::WeakSignature {
            subject: self.subject().to_string(),
            hash,
        })
    }

    fn has<T: AssociatedOid>(&self) -> bool {
        self.0
            .extensions()
            .into_iter()
            .flatten()
            .any(|extension| extension.extn_id == T::OID)
    }

    /// `None` if the extension is absent, repeated or malformed.
    fn extension<T: AssociatedOid + DecodeOwned>(&self) -> Option<T> {
        let (_critical, extension) = self.0.get_extension().ok()??;
        Some(extension)
    }
}

/// Uses webpki's parser for trust anchors, the only one that reads version 1. This confers no
/// trust.
pub(super) fn public_key(
    der: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let parsed =
        webpki::anchor_from_trusted_cert(der).map_err(|_| CertificateError::BadEncoding)?;
    // An anchor holds only the contents of the key's SEQUENCE.
    let key = AnyRef::new(Tag::Sequence, &parsed.subject_public_key_info)
        .and_then(|key| key.to_der())
        .map_err(|_| CertificateError::BadEncoding)?;
    Ok(key.into())
}
