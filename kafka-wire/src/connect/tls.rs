//! TLS over any connector (`security.protocol=SSL` or `SASL_SSL`).

mod explain;
mod stream;
#[cfg(test)]
mod tests;
mod verifier;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ClientConfig, RootCertStore, SupportedCipherSuite, SupportedProtocolVersion};
use tokio::io::BufReader;
use tokio_rustls::TlsConnector;

pub use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem};

use self::stream::TlsStream;
use self::verifier::BrokerVerifier;
use super::{Connect, ConnectFuture, SetupHistory, Stream};
use crate::frame::READ_AHEAD;
use crate::sasl::Credentials;

/// A version of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsVersion {
    /// `TLSv1.2`
    Tls12,
    /// `TLSv1.3`
    Tls13,
}

impl TlsVersion {
    const fn supported(self) -> &'static SupportedProtocolVersion {
        match self {
            Self::Tls12 => &rustls::version::TLS12,
            Self::Tls13 => &rustls::version::TLS13,
        }
    }
}

/// A client certificate and key, for mTLS.
#[derive(Debug)]
pub struct Identity {
    /// The client certificate, followed by any intermediate CAs.
    pub chain: Vec<CertificateDer<'static>>,
    /// The client's private key.
    pub key: PrivateKeyDer<'static>,
}

/// TLS settings, with the corresponding Java client keys.
#[derive(Debug)]
pub struct TlsOptions {
    /// `ssl.truststore.*`: trusted CA or broker certificates.
    pub trusted: Vec<CertificateDer<'static>>,
    /// `ssl.keystore.*`.
    pub identity: Option<Identity>,
    /// `ssl.enabled.protocols`.
    pub versions: Vec<TlsVersion>,
    /// `ssl.cipher.suites`, by IANA name as in Java; empty for all supported suites.
    pub cipher_suites: Vec<String>,
    /// `ssl.endpoint.identification.algorithm`: whether to verify the broker's host name or IP address.
    pub checks_names: bool,
}

/// Invalid [`TlsOptions`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsOptionsError {
    /// The trust store has no usable certificate.
    #[error("the trust store has no usable certificate")]
    NothingTrusted,
    /// An unknown or unsupported cipher suite.
    #[error("{name} is not one of the supported cipher suites: {}", offered())]
    CipherSuite {
        /// The name as given.
        name: String,
    },
    /// No enabled cipher suite matches an enabled TLS version.
    #[error("no enabled cipher suite matches an enabled TLS version")]
    NothingAllowed,
    /// The key does not match the certificate, or its type is unsupported.
    #[error("the key and the certificate cannot be used together: {0}")]
    Identity(rustls::Error),
}

/// Adds TLS to another connector.
///
/// Certificates are verified against the configured or advertised host, without reverse DNS. An IP address is matched against the
/// certificate's addresses and is not sent as SNI (RFC 6066, section 3).
pub struct TlsConnect {
    below: Arc<dyn Connect>,
    connector: TlsConnector,
}

impl TlsConnect {
    /// Wraps `below`.
    ///
    /// # Errors
    /// The options are invalid.
    pub fn new(below: Arc<dyn Connect>, options: TlsOptions) -> Result<Self, TlsOptionsError> {
        let config = Arc::new(client_config(options)?);
        Ok(Self {
            below,
            connector: config.into(),
        })
    }

    async fn handshake(&self, host: &str, port: u16) -> io::Result<Stream> {
        let name = server_name(host)?;
        let below = self.below.connect(host, port).await?;
        let below = BufReader::with_capacity(READ_AHEAD, below);
        let shaken = self.connector.connect(name, below).await;
        let stream = shaken.map_err(explain::handshake)?;
        Ok(Box::new(TlsStream(stream)))
    }
}

impl Connect for TlsConnect {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(self.handshake(host, port))
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        self.below.setup_history()
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.below.credentials()
    }
}

fn client_config(options: TlsOptions) -> Result<ClientConfig, TlsOptionsError> {
    let mut roots = RootCertStore::empty();
    let (usable, ignored) = roots.add_parsable_certificates(options.trusted.iter().cloned());
    if usable == 0 {
        return Err(TlsOptionsError::NothingTrusted);
    }
    if ignored > 0 {
        tracing::warn!(target: "session_actor::wire::connect::tls", usable, ignored, "some trusted certificates cannot be read");
    }
    let provider = provider(&options.cipher_suites)?;
    let algorithms = provider.signature_verification_algorithms;
    let verifier = BrokerVerifier {
        roots,
        trusted: options.trusted,
        algorithms,
        checks_names: options.checks_names,
    };
    let versions: Vec<_> = options.versions.iter().map(|one| one.supported()).collect();
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&versions)
        .map_err(|_| TlsOptionsError::NothingAllowed)?
        // that is: with rules that are not the crate's own, see there
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    match options.identity {
        None => Ok(config.with_no_client_auth()),
        Some(Identity { chain, key }) => config
            .with_client_auth_cert(chain, key)
            .map_err(TlsOptionsError::Identity),
    }
}

/// Cryptography as the process has chosen it, which may be bound to a validated one (FIPS); else that which `rustls` recommends.
fn installed_provider() -> CryptoProvider {
    let chosen = CryptoProvider::get_default();
    chosen.map_or_else(aws_lc_rs::default_provider, |chosen| {
        CryptoProvider::clone(chosen)
    })
}

fn provider(names: &[String]) -> Result<CryptoProvider, TlsOptionsError> {
    let mut provider = installed_provider();
    if !names.is_empty() {
        let by_name = |name: &String| {
            let found = provider.cipher_suites.iter();
            let mut found = found.filter(|suite| iana_name(suite) == *name);
            let missing = || TlsOptionsError::CipherSuite { name: name.clone() };
            found.next().copied().ok_or_else(missing)
        };
        provider.cipher_suites = names.iter().map(by_name).collect::<Result<_, _>>()?;
    }
    Ok(provider)
}

/// The crate puts the version into the names of TLS 1.3.
fn iana_name(suite: &SupportedCipherSuite) -> String {
    let name = format!("{:?}", suite.suite());
    name.replacen("TLS13_", "TLS_", 1)
}

fn offered() -> String {
    let suites = installed_provider().cipher_suites;
    suites.iter().map(iana_name).collect::<Vec<_>>().join(", ")
}

/// What a certificate must be for. The dot that ends a name in the DNS, and the zone of a link-local address, are in none.
fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    let address = host.split_once('%').map_or(host, |(address, _)| address);
    if let Ok(address) = address.parse::<IpAddr>() {
        return Ok(ServerName::IpAddress(address.into()));
    }
    let name = host.strip_suffix('.').unwrap_or(host);
    ServerName::try_from(name.to_owned()).map_err(|_| {
        super::Refusal::error(format!(
            "{host:?} is not a valid TLS server name; use its ASCII DNS form (RFC 5890)"
        ))
    })
}
