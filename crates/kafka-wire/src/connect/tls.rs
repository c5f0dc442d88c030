//! TLS over any connector (`security.protocol=SSL` or `SASL_SSL`).
//!
//! rustls needs no system library and explains its failures; `native-tls` and `openssl` vary by
//! machine. The client does not prefer AES-128, which is a little faster, but a weaker default.

mod certificate;
mod ciphertext;
mod client_keys;
mod explain;
mod phase;
mod provider;
mod rejection;
mod session;
mod stream;
mod suites;
#[cfg(test)]
mod tests;
mod trust;
mod verifier;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::SupportedProtocolVersion;
use rustls::client::{ClientSessionMemoryCache, ClientSessionStore, Resumption};

pub use rustls::ClientConfig;
pub use rustls::crypto::CryptoProvider;
pub use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, pem,
};

use self::client_keys::ClientKeys;
#[doc(hidden)]
pub use self::phase::Phase;
#[doc(hidden)]
pub use self::provider::SuppliedProvider;
use self::session::Session;
use self::stream::TlsStream;
use self::trust::TrustedCertificates;
use self::verifier::BrokerVerifier;
use super::{Connect, ConnectFuture, SetupHistory, Stream};
use crate::sasl::{Credentials, Provider};

/// The sessions that are kept for resumption, as by default in rustls.
const RESUMABLE_SESSIONS: usize = 256;

const LOG_TARGET: &str = "session_actor::wire::connect::tls";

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
    /// `ssl.cipher.suites`, as IANA names or an OpenSSL cipher list; empty for all supported
    /// suites. Unsupported suites are skipped if a supported one remains.
    pub cipher_suites: Vec<String>,
    /// `ssl.endpoint.identification.algorithm`: whether to verify the broker's host name or IP
    /// address.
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
    #[error(
        "{name} is not one of the supported cipher suites: {}",
        suites::supported()
    )]
    CipherSuite {
        /// The name as configured.
        name: String,
    },
    /// No enabled cipher suite matches an enabled TLS version.
    #[error("no enabled cipher suite matches an enabled TLS version")]
    NothingAllowed,
    /// The key does not match the certificate, or its type is unsupported.
    #[error("the key and the certificate cannot be used together: {0}")]
    Identity(rustls::Error),
    /// A certificate revocation list is malformed or unsupported.
    #[error(
        "the CRL cannot be used ({0}); it must be a complete version 2 CRL (set `crlnumber` for `openssl ca`)"
    )]
    RevocationList(String),
    /// An unknown or unsupported key exchange group.
    #[error("{0} is not a supported key exchange group; use X25519, P-256 or P-384")]
    KeyExchangeGroup(String),
    /// The provider of [`TlsConnectBuilder::crypto_provider`] lacks a cipher suite, or its name is
    /// unknown.
    #[error("{name} is not one of the crypto provider's cipher suites: {supported}")]
    #[non_exhaustive]
    CipherSuiteNotProvided {
        /// The name as configured.
        name: String,
        /// The provider's suites.
        supported: String,
    },
    /// The build has no cryptography of its own, and the application supplied none.
    #[error(
        "TLS needs a rustls CryptoProvider; pass one to ConsumerBuilder::tls_crypto_provider, install one for the process, or enable \
         the Cargo feature `tls-pem`"
    )]
    NoCryptoProvider,
}

/// Adds TLS to another connector.
///
/// Certificates are verified against the configured or advertised host, without reverse DNS. An IP
/// address is matched against the certificate's addresses and is not sent as SNI (RFC 6066, section
/// 3).
pub struct TlsConnect {
    below: Arc<dyn Connect>,
    config: Arc<ClientConfig>,
    resumable: Arc<ClientSessionMemoryCache>,
}

impl TlsConnect {
    /// Wraps `below`.
    ///
    /// # Errors
    /// The options are invalid.
    pub fn new(below: Arc<dyn Connect>, options: TlsOptions) -> Result<Self, TlsOptionsError> {
        Self::builder(options).build(below)
    }

    /// Like [`new`](Self::new), with further settings.
    pub const fn builder(options: TlsOptions) -> TlsConnectBuilder {
        TlsConnectBuilder {
            options,
            identities: Vec::new(),
            crls: Vec::new(),
            groups: Vec::new(),
            provider: SuppliedProvider::NONE,
            verifies: true,
        }
    }

    async fn handshake(&self, host: &str, port: u16, framed: bool) -> io::Result<Stream> {
        let name = server_name(host)?;
        let below = if framed {
            self.below.connect_framed(host, port)
        } else {
            self.below.connect(host, port)
        };
        let below = below.await?;
        let session = Session::new(Arc::clone(&self.config), name.clone())?;
        let opened = TlsStream::open(below, session, framed).await;
        // The unbuffered interface would offer a TLS 1.2 session again that the broker cannot
        // continue.
        let stream = opened.inspect_err(|_| self.resumable.remove_tls12_session(&name))?;
        Ok(Box::new(stream))
    }
}

impl Connect for TlsConnect {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(self.handshake(host, port, false))
    }

    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(self.handshake(host, port, true))
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        self.below.setup_history()
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.below.credentials()
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        self.below.sasl_provider()
    }
}

/// Configures a [`TlsConnect`] beyond its [`TlsOptions`].
#[derive(Debug)]
#[must_use]
pub struct TlsConnectBuilder {
    options: TlsOptions,
    identities: Vec<Identity>,
    crls: Vec<CertificateRevocationListDer<'static>>,
    groups: Vec<String>,
    provider: SuppliedProvider,
    verifies: bool,
}

impl TlsConnectBuilder {
    /// Accepts any certificate for any host, so that anyone on the network path can impersonate a
    /// broker.
    #[cfg(feature = "tls-insecure")]
    pub const fn without_verification(mut self) -> Self {
        self.verifies = false;
        self
    }

    /// Adds client certificates. A broker receives the first one from a CA that it accepts,
    /// preferably an unexpired one, or none.
    pub fn identities(mut self, identities: impl IntoIterator<Item = Identity>) -> Self {
        self.identities.extend(identities);
        self
    }

    /// `ssl.crl.location`. With any CRL, a broker's certificate needs a current CRL from its issuer
    /// that does not list it.
    pub fn revocation_lists(
        mut self,
        crls: impl IntoIterator<Item = CertificateRevocationListDer<'static>>,
    ) -> Self {
        self.crls.extend(crls);
        self
    }

    /// `ssl.curves.list`: restricts the key exchange to these groups, by OpenSSL's names.
    pub fn key_exchange_groups(
        mut self,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.groups.extend(names.into_iter().map(Into::into));
        self
    }

    /// Takes all cryptography from `provider`, in place of the process's default provider or
    /// aws-lc-rs.
    pub fn crypto_provider(mut self, provider: Arc<CryptoProvider>) -> Self {
        self.provider = SuppliedProvider::new(provider);
        self
    }

    /// Wraps `below`.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn build(self, below: Arc<dyn Connect>) -> Result<TlsConnect, TlsOptionsError> {
        let mut config = self.client_config()?;
        let resumable = Arc::new(ClientSessionMemoryCache::new(RESUMABLE_SESSIONS));
        config.resumption = Resumption::store(Arc::<ClientSessionMemoryCache>::clone(&resumable));
        Ok(TlsConnect {
            below,
            config: Arc::new(config),
            resumable,
        })
    }

    /// The builder's settings for another rustls client, such as one for an OAuth token endpoint.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn client_config(self) -> Result<ClientConfig, TlsOptionsError> {
        let options = self.options;
        let provider = suites::provider(self.provider.get(), &options.cipher_suites, &self.groups)?;
        let algorithms = provider.signature_verification_algorithms;
        let verifier = BrokerVerifier {
            trust: self
                .verifies
                .then(|| TrustedCertificates::new(options.trusted, &self.crls, algorithms.all))
                .transpose()?,
            algorithms,
            checks_names: options.checks_names,
        };
        let identities = options.identity.into_iter().chain(self.identities);
        let keys = ClientKeys::new(identities, &provider).map_err(TlsOptionsError::Identity)?;
        let versions: Vec<_> = options.versions.iter().map(|one| one.supported()).collect();
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&versions)
            .map_err(|_| TlsOptionsError::NothingAllowed)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(keys));
        Ok(config)
    }
}

/// The name that the broker's certificate must match. Certificates contain neither the trailing dot
/// of a DNS name nor the zone of a link-local address, so both are removed.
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
