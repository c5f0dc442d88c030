//! TLS listeners and throwaway certificates for tests.
//!
//! ```
//! use test_broker::TestBroker;
//! use test_broker::tls::{Authority, Validity};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let authority = Authority::new("tests")?;
//! let certificate = authority.issue(&["127.0.0.1", "localhost"], Validity::Now)?;
//! let broker = TestBroker::builder().tls(certificate.server()?).start().await?;
//! let trusted = authority.pem(); // Clients set this as ssl.truststore.certificates.
//! # drop((broker, trusted));
//! # Ok(())
//! # }
//! ```

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};

/// Certificate or listener creation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// Generation failed, usually for an invalid name.
    #[error("cannot generate the certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// The listener's settings are inconsistent.
    #[error("cannot configure the TLS listener: {0}")]
    Listener(#[from] rustls::Error),
}

/// A certificate authority (CA).
#[doc(alias = "CA")]
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// When a certificate is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    /// The certificate is valid from 1975 to 4096.
    #[doc(alias = "Valid")]
    Now,
    /// The certificate has expired: it was valid only in 2001.
    #[doc(alias = "Expired")]
    Over,
}

/// A certificate and its key, in PEM.
#[derive(Debug, Clone)]
pub struct Certificate {
    /// The certificate.
    pub certificate: String,
    /// The unencrypted PKCS#8 key.
    pub key: String,
}

impl Authority {
    /// Creates a private CA. Add its [`pem`](Self::pem) to the client's trust store.
    ///
    /// # Errors
    /// [`TlsError::Certificate`].
    pub fn new(name: &str) -> Result<Self, TlsError> {
        let mut params = named(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        Ok(Self { issuer })
    }

    /// The CA certificate in PEM.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Issues a server or client certificate for these names and addresses.
    ///
    /// # Errors
    /// [`TlsError::Certificate`] for an invalid name.
    pub fn issue(&self, names: &[&str], validity: Validity) -> Result<Certificate, TlsError> {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = named("issued").distinguished_name;
        if validity == Validity::Over {
            params.not_before = date_time_ymd(2001, 1, 1);
            params.not_after = date_time_ymd(2002, 1, 1);
        }
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        Ok(Certificate {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl Certificate {
    /// A self-signed certificate with the CA flag, as `openssl req -x509` creates.
    ///
    /// # Errors
    /// [`TlsError::Certificate`] for an invalid name.
    pub fn self_signed(names: &[&str]) -> Result<Self, TlsError> {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(names)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate()?;
        Ok(Self {
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// A server configuration without client authentication.
    ///
    /// # Errors
    /// [`TlsError::Listener`] if the certificate and key do not match.
    pub fn server(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth();
        let (chain, key) = self.parts()?;
        Ok(Arc::new(config.with_single_cert(chain, key)?))
    }

    /// An mTLS server configuration that requires client certificates signed by `authority`
    /// (`ssl.client.auth=required`).
    ///
    /// # Errors
    /// [`TlsError::Listener`] if the certificate and key do not match.
    pub fn mutual_server(&self, authority: &Authority) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = Arc::new(default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(authority.issuer.der().clone())?;
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(clients);
        let (chain, key) = self.parts()?;
        Ok(Arc::new(config.with_single_cert(chain, key)?))
    }

    fn parts(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
        let unreadable = |error| rustls::Error::General(format!("{error:?}"));
        let certificate = CertificateDer::from_pem_slice(self.certificate.as_bytes());
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes());
        Ok((
            vec![certificate.map_err(unreadable)?],
            key.map_err(unreadable)?,
        ))
    }
}
