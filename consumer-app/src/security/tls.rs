//! From the keys `ssl.*` to connections. The rules of what goes together are those of the Java client.

use std::sync::Arc;

use kafka_wire::connect::Connect;
use kafka_wire::connect::tls::{
    CertificateDer, Identity, TlsConnect, TlsOptions, TlsOptionsError, TlsVersion,
};

use super::store::{self, Passwords};
use super::unusable;
use crate::config::{self, ConfigError, ConsumerConfig, EndpointIdentification, Secret};

/// No store is larger; a file that never ends is none.
const LONGEST_STORE: u64 = 64 << 20;

pub(super) fn around(
    connector: Arc<dyn Connect>,
    config: &ConsumerConfig,
) -> Result<Arc<dyn Connect>, ConfigError> {
    let versions = config.ssl_enabled_protocols().iter();
    let options = TlsOptions {
        trusted: trusted(config)?,
        identity: identity(config)?,
        versions: versions.map(|version| spoken(*version)).collect(),
        cipher_suites: config.ssl_cipher_suites().to_vec(),
        checks_names: config.ssl_endpoint_identification_algorithm()
            == EndpointIdentification::Https,
    };
    let connect = TlsConnect::new(connector, options).map_err(|error| {
        let key = match &error {
            TlsOptionsError::NothingTrusted if config.ssl_truststore_certificates().is_some() => {
                "ssl.truststore.certificates"
            }
            TlsOptionsError::NothingTrusted => "ssl.truststore.location",
            TlsOptionsError::Identity(_) if config.ssl_keystore_key().is_some() => {
                "ssl.keystore.key"
            }
            TlsOptionsError::Identity(_) => "ssl.keystore.location",
            _ => "ssl.cipher.suites",
        };
        unusable(key, error.to_string())
    })?;
    Ok(Arc::new(connect))
}

const fn spoken(version: config::TlsVersion) -> TlsVersion {
    match version {
        config::TlsVersion::Tls12 => TlsVersion::Tls12,
        config::TlsVersion::Tls13 => TlsVersion::Tls13,
    }
}

fn trusted(config: &ConsumerConfig) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    const LOCATION: &str = "ssl.truststore.location";
    const CERTIFICATES: &str = "ssl.truststore.certificates";
    let passwords = Passwords {
        store: config.ssl_truststore_password().map(Secret::expose),
        key: None,
    };
    match (
        config.ssl_truststore_location(),
        config.ssl_truststore_certificates(),
    ) {
        (None, None) if passwords.store.is_some() => Err(ConfigError::Missing {
            key: LOCATION,
            advice: "required when ssl.truststore.password is set",
        }),
        (None, None) => of_the_system(),
        (None, Some(text)) => store::trusted(text.expose().as_bytes(), passwords)
            .map_err(|reason| unusable(CERTIFICATES, reason)),
        (Some(path), None) => read(path)
            .and_then(|store| store::trusted(&store, passwords))
            .map_err(|reason| unusable(LOCATION, format!("{path}: {reason}"))),
        (Some(_), Some(_)) => Err(twice(LOCATION, CERTIFICATES)),
    }
}

fn identity(config: &ConsumerConfig) -> Result<Option<Identity>, ConfigError> {
    const LOCATION: &str = "ssl.keystore.location";
    const KEY: &str = "ssl.keystore.key";
    const CHAIN: &str = "ssl.keystore.certificate.chain";
    let passwords = Passwords {
        store: config.ssl_keystore_password().map(Secret::expose),
        key: config.ssl_key_password().map(Secret::expose),
    };
    let missing = |key, advice| Err(ConfigError::Missing { key, advice });
    let texts = (
        config.ssl_keystore_key(),
        config.ssl_keystore_certificate_chain(),
    );
    let found = match (config.ssl_keystore_location(), texts) {
        (None, (None, None)) if passwords.store.is_some() => {
            return missing(LOCATION, "required when ssl.keystore.password is set");
        }
        (None, (None, None)) => return Ok(None),
        (None, (Some(key), Some(chain))) => {
            store::identity_of(key.expose(), chain.expose(), passwords.key)
                .map_err(|reason| unusable(KEY, reason))
        }
        (None, (Some(_), None)) => {
            return missing(CHAIN, "required when ssl.keystore.key is set");
        }
        (None, (None, Some(_))) => {
            return missing(KEY, "required when ssl.keystore.certificate.chain is set");
        }
        (Some(path), (None, None)) => read(path)
            .and_then(|store| store::identity(&store, passwords))
            .map_err(|reason| unusable(LOCATION, format!("{path}: {reason}"))),
        (Some(_), _) => return Err(twice(LOCATION, KEY)),
    };
    found.map(Some)
}

fn twice(key: &'static str, other: &'static str) -> ConfigError {
    ConfigError::Conflict {
        key,
        other,
        rule: "set either a file or inline PEM, not both".to_owned(),
    }
}

fn of_the_system() -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let errors: Vec<_> = found.errors.iter().map(ToString::to_string).collect();
        let reason = format!(
            "not set, and the system trust store is empty (install ca-certificates, or set SSL_CERT_FILE) {}",
            errors.join("; ")
        );
        return Err(unusable("ssl.truststore.location", reason.trim_end()));
    }
    Ok(found.certs)
}

fn read(path: &str) -> Result<Vec<u8>, String> {
    use std::io::Read as _;
    let read = || {
        let mut store = Vec::new();
        let file = std::fs::File::open(path)?;
        file.take(LONGEST_STORE).read_to_end(&mut store)?;
        Ok(store)
    };
    read().map_err(|error: std::io::Error| format!("the file cannot be read: {error}"))
}
