//! Resolves Java's and librdkafka's keys to one trust store and one key store.

use kafka_wire::connect::tls::{CertificateDer, Identity};

use super::source::Source;
use crate::security::store::{self, Passwords};
use crate::security::unusable;
use crate::{ConfigError, ConsumerConfig, Secret};

const TRUST_STORE: &str = "ssl.truststore.location";
const KEY_STORE: &str = "ssl.keystore.location";

pub(super) enum TrustStore {
    System(Vec<CertificateDer<'static>>),
    Configured(Source),
}

impl TrustStore {
    pub(super) fn open(config: &ConsumerConfig) -> Result<Self, ConfigError> {
        let inline = Source::inline(
            "ssl.truststore.certificates",
            config,
            ConsumerConfig::ssl_truststore_certificates,
        );
        if let (Some(_), Some(inline)) = (config.ssl_truststore_location(), &inline) {
            return Err(file_and_inline(TRUST_STORE, inline.key));
        }
        let source = Source::one_of([
            Source::open(TRUST_STORE, config.ssl_truststore_location())?,
            Source::open(
                "ssl.ca.location",
                config.ssl_ca_location().filter(|path| *path != "probe"),
            )?,
            inline,
            Source::inline("ssl.ca.pem", config, ConsumerConfig::ssl_ca_pem),
        ])?;
        match source {
            Some(source) => Ok(Self::Configured(source)),
            None if config.ssl_truststore_password().is_some() => Err(ConfigError::Missing {
                key: TRUST_STORE,
                advice: "required when ssl.truststore.password is set",
            }),
            None if config.skips_verification() => Ok(Self::System(Vec::new())),
            None => store::system_roots()
                .map(Self::System)
                .map_err(|reason| unusable(TRUST_STORE, reason)),
        }
    }

    pub(super) fn certificates(
        &self,
        config: &ConsumerConfig,
    ) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
        let passwords = Passwords {
            store: config.ssl_truststore_password().map(Secret::expose),
            key: None,
        };
        match self {
            Self::System(roots) => Ok(roots.clone()),
            Self::Configured(source) => source.parse(|bytes| store::trusted(bytes, passwords)),
        }
    }

    pub(super) const fn key(&self) -> &'static str {
        match self {
            Self::System(_) => TRUST_STORE,
            Self::Configured(source) => source.key,
        }
    }
}

pub(super) enum KeyStore {
    None,
    Combined(Source),
    Separate { key: Source, chain: Source },
}

impl KeyStore {
    pub(super) fn open(config: &ConsumerConfig) -> Result<Self, ConfigError> {
        const KEY: &str = "ssl.keystore.key";
        const CHAIN: &str = "ssl.keystore.certificate.chain";
        let key = Source::inline(KEY, config, ConsumerConfig::ssl_keystore_key);
        let chain = Source::inline(
            CHAIN,
            config,
            ConsumerConfig::ssl_keystore_certificate_chain,
        );
        if let (Some(_), Some(inline)) = (
            config.ssl_keystore_location(),
            key.as_ref().or(chain.as_ref()),
        ) {
            return Err(file_and_inline(KEY_STORE, inline.key));
        }
        let key = Source::one_of([
            Source::open("ssl.key.location", config.ssl_key_location())?,
            key,
            Source::inline("ssl.key.pem", config, ConsumerConfig::ssl_key_pem),
        ])?;
        let chain = Source::one_of([
            Source::open(
                "ssl.certificate.location",
                config.ssl_certificate_location(),
            )?,
            chain,
            Source::inline(
                "ssl.certificate.pem",
                config,
                ConsumerConfig::ssl_certificate_pem,
            ),
        ])?;
        if let Some(store) = Source::open(KEY_STORE, config.ssl_keystore_location())? {
            key.iter()
                .chain(&chain)
                .try_for_each(|part| store.check_agrees_with(part))?;
            return Ok(Self::Combined(store));
        }
        let (key, advice) = match (key, chain) {
            (Some(key), Some(chain)) => return Ok(Self::Separate { key, chain }),
            (None, None) if config.ssl_keystore_password().is_none() => return Ok(Self::None),
            (None, None) => (KEY_STORE, "required when ssl.keystore.password is set"),
            (Some(key), None) if key.key == KEY => (CHAIN, "required when ssl.keystore.key is set"),
            (None, Some(chain)) if chain.key == CHAIN => {
                (KEY, "required when ssl.keystore.certificate.chain is set")
            }
            (Some(_), None) => (
                "ssl.certificate.location",
                "a client key requires it, or ssl.certificate.pem",
            ),
            (None, Some(_)) => (
                "ssl.key.location",
                "a client certificate requires it, or ssl.key.pem",
            ),
        };
        Err(ConfigError::Missing { key, advice })
    }

    pub(super) fn identities(&self, config: &ConsumerConfig) -> Result<Vec<Identity>, ConfigError> {
        let passwords = Passwords {
            store: config.ssl_keystore_password().map(Secret::expose),
            key: config.ssl_key_password().map(Secret::expose),
        };
        match self {
            Self::None => Ok(Vec::new()),
            Self::Combined(source) => source.parse(|bytes| store::identities(bytes, passwords)),
            Self::Separate { key, chain } => Ok(vec![Identity {
                key: key
                    .parse(|bytes| store::private_key(&store::pem_text(bytes)?, passwords.key))?,
                chain: chain.parse(|bytes| store::certificates(&store::pem_text(bytes)?))?,
            }]),
        }
    }

    pub(super) const fn key(&self) -> &'static str {
        match self {
            Self::None | Self::Combined(_) => KEY_STORE,
            Self::Separate { key, .. } => key.key,
        }
    }
}

/// Java rejects this even if both have the same content.
fn file_and_inline(key: &'static str, other: &'static str) -> ConfigError {
    ConfigError::Conflict {
        key,
        other,
        rule: "set either a file or inline PEM, not both".to_owned(),
    }
}
