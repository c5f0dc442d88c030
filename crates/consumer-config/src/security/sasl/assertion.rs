//! JWT assertions from the `sasl.oauthbearer.assertion.*` keys.

use kafka_auth::oidc::{Algorithm, Assertion, Loader, Precedence};

use super::oidc::{checked, read_text};
use super::unusable;
use crate::sasl::kinds::SigningAlgorithm;
use crate::security::store;
use crate::{ConfigError, ConsumerConfig, Secret};

const KEY_FILE: &str = "sasl.oauthbearer.assertion.private.key.file";
const KEY_PEM: &str = "sasl.oauthbearer.assertion.private.key.pem";
const PASSPHRASE: &str = "sasl.oauthbearer.assertion.private.key.passphrase";

pub(super) const MISSING: ConfigError = ConfigError::Missing {
    key: KEY_FILE,
    advice: "set the key that signs assertions, or sasl.oauthbearer.assertion.file",
};

/// `None` if no assertion is configured. A ready-made one takes precedence, as in Java.
pub(super) fn loader(config: &ConsumerConfig) -> Result<Option<Loader<String>>, ConfigError> {
    if let Some(path) = config.assertion_file().map(str::to_owned) {
        return checked(move || read_text("sasl.oauthbearer.assertion.file", &path)).map(Some);
    }
    if config
        .assertion_issuer()
        .or(config.assertion_key_file())
        .is_none()
        && config.assertion_key_pem().is_none()
    {
        return Ok(None);
    }
    let config = config.clone();
    checked(move || sign(&config)).map(Some)
}

fn sign(config: &ConsumerConfig) -> Result<String, ConfigError> {
    let (source, mut pem) = match (config.assertion_key_file(), config.assertion_key_pem()) {
        (Some(path), None) => (KEY_FILE, read_text(KEY_FILE, path)?),
        (None, Some(pem)) => (KEY_PEM, pem.expose().to_owned()),
        (None, None) => return Err(MISSING),
        (Some(_), Some(_)) => {
            return Err(ConfigError::Conflict {
                key: KEY_FILE,
                other: KEY_PEM,
                rule: "set only one of them".to_owned(),
            });
        }
    };
    // Java also reads bare Base64.
    if !pem.contains("-----BEGIN") {
        pem = format!("-----BEGIN PRIVATE KEY-----\n{pem}\n-----END PRIVATE KEY-----");
    }
    let key = store::pem_text(pem.as_bytes())
        .and_then(|pem| {
            store::private_key(&pem, config.assertion_key_passphrase().map(Secret::expose))
        })
        .map_err(|reason| unusable(source, reason.replace("ssl.key.password", PASSPHRASE)))?;
    content(config)?.sign(&key).map_err(|reason| {
        unusable(
            source,
            reason + "; check sasl.oauthbearer.assertion.algorithm",
        )
    })
}

fn content(config: &ConsumerConfig) -> Result<Assertion, ConfigError> {
    let mut assertion = Assertion::new(match config.assertion_algorithm() {
        SigningAlgorithm::Rs256 => Algorithm::Rs256,
        SigningAlgorithm::Es256 => Algorithm::Es256,
    });
    assertion.lifetime = config.assertion_lifetime();
    assertion.backdate = config.assertion_backdate();
    assertion.include_id = config.assertion_includes_id();
    for (name, value) in [
        ("iss", config.assertion_issuer()),
        ("sub", config.assertion_subject()),
        ("aud", config.assertion_audience()),
    ] {
        if let Some(value) = value {
            assertion.set_claim(name, value);
        }
    }
    for (key, path, precedence) in [
        (
            "sasl.oauthbearer.assertion.template.file",
            config.assertion_template(),
            Precedence::Template,
        ),
        (
            "sasl.oauthbearer.assertion.jwt.template.file",
            config.assertion_jwt_template(),
            Precedence::Claims,
        ),
    ] {
        if let Some(path) = path {
            assertion
                .apply_template(&read_text(key, path)?, precedence)
                .map_err(|reason| unusable(key, reason))?;
        }
    }
    Ok(assertion)
}
