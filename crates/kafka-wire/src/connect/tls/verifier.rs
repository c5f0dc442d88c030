//! Authenticates a broker: its certificate is trusted, names the host, and has the key that signed
//! the handshake.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use webpki::RawPublicKeyEntity;

use super::certificate::{Certificate, public_key};
use super::rejection::{Rejection, from_webpki};
use super::trust::{Path, Presented, TrustedCertificates};

#[derive(Debug)]
pub(super) struct BrokerVerifier {
    /// `None` accepts any certificate.
    pub(super) trust: Option<TrustedCertificates>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) checks_names: bool,
}

impl ServerCertVerifier for BrokerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trust) = &self.trust else {
            return Ok(ServerCertVerified::assertion());
        };
        let chain = Presented {
            leaf,
            parsed: Certificate::parse(leaf),
            intermediates,
        };
        let path = trust.verify(&chain, now)?;
        if self.checks_names {
            verify_host(&chain, &path, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms)
                .map_err(handshake_error);
        }
        // The certificate is X.509 v1. rustls has no raw-key function for TLS 1.2, where one scheme
        // covers several curves.
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(from_webpki)?;
        let schemes = self.algorithms.mapping.iter();
        schemes
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| {
                key.verify_signature(*algorithm, message, signed.signature())
                    .is_ok()
            })
            .then(HandshakeSignatureValid::assertion)
            .ok_or_else(|| Error::InvalidCertificate(Rejection::HandshakeSignature.into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            .map_err(handshake_error)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// rustls uses the same errors for the broker's signature and the CA's.
fn handshake_error(error: Error) -> Error {
    match error {
        Error::InvalidCertificate(_) => {
            Error::InvalidCertificate(Rejection::HandshakeSignature.into())
        }
        error => error,
    }
}

fn verify_host(chain: &Presented<'_>, path: &Path, host: &ServerName<'_>) -> Result<(), Error> {
    let leaf = chain.parsed.as_ref();
    let error = match (host, leaf.and_then(Certificate::fallback_name)) {
        (ServerName::DnsName(host), Some(common_name)) => {
            let host = host.as_ref().to_owned();
            if !common_name_matches(&common_name, &host) {
                Rejection::CommonName { common_name, host }.into()
            } else if path.has_name_constraints {
                // Path validation does not apply DNS constraints to every common name.
                Rejection::ConstrainedCommonName.into()
            } else {
                return Ok(());
            }
        }
        _ if leaf.is_some_and(Certificate::is_v1) => CertificateError::NotValidForNameContext {
            expected: host.to_owned(),
            presented: Vec::new(),
        },
        _ => return verify_server_name(&ParsedCertificate::try_from(chain.leaf)?, host),
    };
    Err(Error::InvalidCertificate(error))
}

/// webpki's rule for DNS names: a wildcard is the whole first label, and at least two labels
/// follow.
fn common_name_matches(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => {
            domain.contains('.') && domain.eq_ignore_ascii_case(parent)
        }
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::common_name_matches;

    #[test]
    fn a_wildcard_in_a_common_name_covers_one_label() {
        for (name, host, matches) in [
            ("B1.kafka.test", "b1.KAFKA.test", true),
            ("*.kafka.test", "b1.kafka.test", true),
            ("*.kafka.test", "kafka.test", false),
            ("*.kafka.test", "a.b1.kafka.test", false),
            ("*.test", "kafka.test", false),
            ("*", "localhost", false),
            ("b1.kafka.test\0.other.test", "b1.kafka.test", false),
        ] {
            assert_eq!(
                common_name_matches(name, host),
                matches,
                "{name} for {host}"
            );
        }
    }
}
