//! TLS listeners that serve any certificate, including those that rustls would not load.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_supported_type};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};

use super::fixture;

/// The listener for a `broker` of `cases.txt`.
pub(super) fn named(broker: &str) -> Arc<ServerConfig> {
    match broker {
        "required" | "requested" => {
            let accepted = ["client.pem", "client-v1.pem", "client-chain.pem"];
            mutual(&accepted, broker == "required")
        }
        // aws-lc-rs cannot sign with this key. The client rejects the certificate before it checks
        // the signature.
        "rsa-1024" => serving("rsa-1024.pem", "v1-rsa.pem"),
        name => serving(&format!("{name}.pem"), &format!("{name}.pem")),
    }
}

pub(super) fn serving(certificate: &str, key: &str) -> Arc<ServerConfig> {
    listener(certificate, key, Arc::new(rustls::server::NoClientAuth))
}

/// Requests a certificate issued by `ca.crt`, and accepts only the listed ones.
pub(super) fn mutual(accepted: &[&str], required: bool) -> Arc<ServerConfig> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(chain("ca.crt"));
    let clients = AllowList {
        issuers: roots.subjects(),
        accepted: accepted.iter().map(|name| chain(name).remove(0)).collect(),
        required,
    };
    listener("san.pem", "san.pem", Arc::new(clients))
}

fn listener(
    certificate: &str,
    key: &str,
    clients: Arc<dyn ClientCertVerifier>,
) -> Arc<ServerConfig> {
    let key = any_supported_type(&PrivateKeyDer::from_pem_file(fixture(key)).unwrap()).unwrap();
    let key = SingleCertAndKey::from(CertifiedKey::new(chain(certificate), key));
    let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(clients)
        .with_cert_resolver(Arc::new(key));
    // A resumed session would skip the certificates.
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

fn chain(name: &str) -> Vec<CertificateDer<'static>> {
    let chain = CertificateDer::pem_file_iter(fixture(name)).unwrap();
    chain.map(Result::unwrap).collect()
}

/// Checks which certificate the client chose. The run against Apache Kafka also checks the client's
/// signature.
#[derive(Debug)]
struct AllowList {
    issuers: Vec<DistinguishedName>,
    accepted: Vec<CertificateDer<'static>>,
    required: bool,
}

impl ClientCertVerifier for AllowList {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .accepted
            .contains(leaf)
            .then(ClientCertVerified::assertion);
        verified.ok_or(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}
