//! Builds the TLS connector from the `ssl.*` keys.

#[cfg(feature = "oidc")]
mod endpoint;
mod reload;
mod source;
mod stores;

use std::sync::Arc;

use kafka_wire::connect::Connect;
#[cfg(any(feature = "oidc", feature = "schema-registry"))]
use kafka_wire::connect::tls::ClientConfig;
use kafka_wire::connect::tls::{
    TlsConnect, TlsConnectBuilder, TlsOptions, TlsOptionsError, TlsVersion,
};

#[cfg(feature = "oidc")]
pub(super) use self::endpoint::EndpointStores;
use self::reload::{Loader, Reloading};
use self::source::Source;
use self::stores::{KeyStore, TrustStore};
use super::{store, unusable};
use crate::{ConfigError, ConsumerConfig, EndpointIdentification};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::tls";

/// The fields that hold a store's password or PEM text, which a placeholder may read from a file.
const SECRETS: &[&str] = &[
    "ssl.truststore.password",
    "ssl.truststore.certificates",
    "ssl.ca.pem",
    "ssl.keystore.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.key.pem",
    "ssl.certificate.pem",
];

pub(super) fn around(
    below: Arc<dyn Connect>,
    config: &ConsumerConfig,
) -> Result<Arc<dyn Connect>, ConfigError> {
    let obsolete = config.obsolete_tls_versions();
    if !obsolete.is_empty() {
        tracing::warn!(
            target: LOG,
            "ssl.enabled.protocols: skipping unsupported {}",
            obsolete.join(", ")
        );
    }
    let mut settings = Settings::open(config)?;
    let connector = settings.connector(&below)?;
    if !settings.is_reloadable() {
        return Ok(connector);
    }
    let transport = Arc::clone(&below);
    let loader = Loader::new(settings, move |settings| settings.connector(&transport));
    let latest = loader.into_latest(connector);
    Ok(Arc::new(Reloading { below, latest }))
}

/// The starting point for an HTTPS client's settings. Of the brokers' settings, only the crypto
/// provider applies to it.
#[cfg(any(feature = "oidc", feature = "schema-registry"))]
pub(super) fn https_defaults(config: &ConsumerConfig) -> ConsumerConfig {
    ConsumerConfig {
        crypto: config.crypto.clone(),
        ..ConsumerConfig::default()
    }
}

/// The TLS settings of `config`, for an HTTPS client that is rebuilt when they change.
#[cfg(feature = "schema-registry")]
pub(super) fn latest_client_config(
    config: &ConsumerConfig,
) -> Result<super::latest::Latest<Arc<ClientConfig>>, ConfigError> {
    let build = |settings: &Settings| settings.client_config().map(Arc::new);
    let settings = Settings::open(config)?;
    let initial = build(&settings)?;
    Ok(Loader::new(settings, build).into_latest(initial))
}

/// Everything that a connector is built from, with the files' contents as last read.
struct Settings {
    config: ConsumerConfig,
    trust: TrustStore,
    keys: KeyStore,
    crls: Option<Source>,
}

impl Settings {
    fn open(config: &ConsumerConfig) -> Result<Self, ConfigError> {
        // The stores are read now, so they need today's passwords, and the configuration may have
        // been loaded long ago. The first reload reports a file that cannot be read.
        let mut config = config.clone();
        let _ = config.read_again(SECRETS);
        Ok(Self {
            trust: TrustStore::open(&config)?,
            keys: KeyStore::open(&config)?,
            crls: Source::open("ssl.crl.location", config.ssl_crl_location())?,
            config,
        })
    }

    fn is_reloadable(&mut self) -> bool {
        self.config.has_secret_files(SECRETS)
            || self.sources().iter().any(|source| source.is_reloadable())
    }

    fn sources(&mut self) -> Vec<&mut Source> {
        let mut sources = match &mut self.keys {
            KeyStore::None => Vec::new(),
            KeyStore::Combined(store) => vec![store],
            KeyStore::Separate { key, chain } => vec![key, chain],
        };
        if let TrustStore::Configured(store) = &mut self.trust {
            sources.push(store);
        }
        sources.extend(&mut self.crls);
        sources
    }

    #[cfg(any(feature = "oidc", feature = "schema-registry"))]
    fn client_config(&self) -> Result<ClientConfig, ConfigError> {
        self.build(TlsConnectBuilder::client_config)
    }

    fn connector(&self, below: &Arc<dyn Connect>) -> Result<Arc<TlsConnect>, ConfigError> {
        self.build(|builder| builder.build(Arc::clone(below)))
            .map(Arc::new)
    }

    /// Parses the stores, and attributes any error to its key.
    fn build<T>(
        &self,
        finish: impl FnOnce(TlsConnectBuilder) -> Result<T, TlsOptionsError>,
    ) -> Result<T, ConfigError> {
        let config = &self.config;
        let options = TlsOptions {
            trusted: self.trust.certificates(config)?,
            identity: None,
            versions: versions(config.ssl_enabled_protocols()),
            cipher_suites: config.ssl_cipher_suites().to_vec(),
            checks_names: config.ssl_endpoint_identification_algorithm()
                == EndpointIdentification::Https,
        };
        let mut builder = TlsConnect::builder(options).identities(self.keys.identities(config)?);
        #[cfg(feature = "tls-insecure")]
        if config.skips_verification() {
            builder = builder.without_verification();
        }
        if let Some(crls) = &self.crls {
            builder = builder.revocation_lists(crls.parse(store::revocation_lists)?);
        }
        if let Some(groups) = config.ssl_curves_list() {
            builder = builder.key_exchange_groups(groups.split(':').map(str::trim));
        }
        if let Some(provider) = config.crypto.get() {
            builder = builder.crypto_provider(Arc::clone(provider));
        }
        finish(builder).map_err(|error| {
            let key = match &error {
                TlsOptionsError::NothingTrusted => self.trust.key(),
                TlsOptionsError::Identity(_) => self.keys.key(),
                TlsOptionsError::RevocationList(_) => "ssl.crl.location",
                TlsOptionsError::KeyExchangeGroup(_) => "ssl.curves.list",
                TlsOptionsError::NoCryptoProvider => "security.protocol",
                _ => "ssl.cipher.suites",
            };
            unusable(key, error.to_string())
        })
    }
}

/// As in Java, an empty list enables the defaults.
fn versions(enabled: &[crate::TlsVersion]) -> Vec<TlsVersion> {
    [
        (crate::TlsVersion::Tls12, TlsVersion::Tls12),
        (crate::TlsVersion::Tls13, TlsVersion::Tls13),
    ]
    .into_iter()
    .filter(|(version, _)| enabled.is_empty() || enabled.contains(version))
    .map(|(_, version)| version)
    .collect()
}
