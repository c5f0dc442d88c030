//! Reasons to reject a certificate for which rustls has no error.

use std::sync::Arc;

use rustls::{CertificateError, OtherError};

const REISSUE: &str = "reissue it with `openssl x509 -req -extfile FILE`, where FILE has subjectAltName=DNS:HOST and \
                       basicConstraints=CA:FALSE";

/// A kind of broker certificate that Java accepts and webpki rejects by design.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum Legacy {
    #[error("the broker's certificate is X.509 version 1")]
    Version1,
    #[error("the broker's certificate is marked CA:TRUE")]
    MarkedAsCa,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[cfg(not(feature = "tls-openssl"))]
    #[error(
        "{0}, which needs the Cargo feature tls-openssl; enable it, add this certificate to the trust store, or {REISSUE}"
    )]
    NeedsOpenssl(Legacy),
    #[cfg(feature = "tls-openssl")]
    #[error("the broker's certificate chain is invalid: {0}")]
    Chain(String),
    #[error("{0} and cannot be checked against ssl.crl.location; {REISSUE}")]
    RevocationUnsupported(Legacy),
    #[error(
        "the certificate {subject} has a {bits}-bit RSA key; reissue it with a key of at least 2048 bits"
    )]
    WeakKey { subject: String, bits: usize },
    #[error(
        "the certificate {subject} is signed with {hash}; reissue it with SHA-256 (`openssl x509 -req -sha256`)"
    )]
    WeakSignature { subject: String, hash: &'static str },
    #[error(
        "the broker's certificate chain uses an unsupported signature algorithm; reissue it with RSA or ECDSA and SHA-256"
    )]
    SignatureAlgorithm,
    #[error(
        "the broker's certificate is issued by {0}, which is in the trust store but is not a CA; a CA certificate needs \
         basicConstraints=CA:TRUE, and keyCertSign if it has a keyUsage"
    )]
    IssuerNotCa(String),
    #[error(
        "hostname verification failed: the broker's certificate has the common name {common_name:?} and is not for {host} \
         (it has no subjectAltName of type DNS); connect to that name, or {REISSUE}"
    )]
    CommonName { common_name: String, host: String },
    #[error(
        "the broker's certificate has the host only in its common name, and its CA has name constraints; {REISSUE}"
    )]
    ConstrainedCommonName,
    #[error(
        "the broker's handshake signature does not match its certificate; check the broker's key store"
    )]
    HandshakeSignature,
    #[error("the CRL has expired; renew ssl.crl.location")]
    CrlExpired,
}

impl From<Rejection> for CertificateError {
    fn from(rejection: Rejection) -> Self {
        Self::Other(OtherError(Arc::new(rejection)))
    }
}

/// Keeps the distinctions that decide the TLS alert or the remedy.
pub(super) fn from_webpki(error: webpki::Error) -> CertificateError {
    use webpki::Error;
    match error {
        Error::BadDer | Error::BadDerTime | Error::TrailingData(_) => CertificateError::BadEncoding,
        Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        // webpki reports the version when the broker sends an untrusted v1 CA.
        Error::UnknownIssuer | Error::UnsupportedCertVersion => CertificateError::UnknownIssuer,
        Error::InvalidSignatureForPublicKey
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            CertificateError::BadSignature
        }
        Error::UnsupportedSignatureAlgorithmContext(_) => Rejection::SignatureAlgorithm.into(),
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Error::CertRevoked => CertificateError::Revoked,
        Error::UnknownRevocationStatus => CertificateError::UnknownRevocationStatus,
        Error::CrlExpired { .. } => Rejection::CrlExpired.into(),
        error => CertificateError::Other(OtherError(Arc::new(error))),
    }
}
