//! Configures the registry client from Confluent's keys.

use schema_registry::{Client, ClientBuilder};

use super::tls;
use crate::{ConfigError, ConsumerConfig, Secret};

const URL: &str = "schema.registry.url";

fn unusable(key: &'static str, reason: impl ToString) -> ConfigError {
    ConfigError::Unusable {
        key,
        reason: reason.to_string(),
    }
}

/// Builds the client. Does not contact the registry.
pub fn client(config: &ConsumerConfig) -> Result<Client, ConfigError> {
    let client = builder(config)?.build();
    client.map_err(|error| unusable(URL, error))
}

/// Like [`client`], for changing the limits.
pub fn builder(config: &ConsumerConfig) -> Result<ClientBuilder, ConfigError> {
    let urls = exposed(config.registry_url()).ok_or(ConfigError::Missing {
        key: URL,
        advice: "set it to the registry's base URL",
    })?;
    let mut builder = authenticated(Client::builder(urls), config)?;
    for (name, value) in [
        ("target-sr-cluster", config.registry_cluster()),
        (
            "Confluent-Identity-Pool-Id",
            config.registry_identity_pool(),
        ),
    ] {
        if let Some(value) = value {
            builder = builder.header(name, value);
        }
    }
    if let Some(timeout) = config
        .registry_timeout()
        .filter(|timeout| !timeout.is_zero())
    {
        builder = builder.timeout(timeout);
    }
    if urls.to_ascii_lowercase().contains("https:") {
        let tls = tls_settings(config).and_then(|settings| tls::client_config(&settings));
        builder = builder.tls(tls.map_err(|error| unusable("schema.registry.ssl.*", error))?);
    }
    Ok(builder)
}

fn exposed(secret: Option<&Secret>) -> Option<&str> {
    secret.map(Secret::expose).filter(|text| !text.is_empty())
}

fn authenticated(
    builder: ClientBuilder,
    config: &ConsumerConfig,
) -> Result<ClientBuilder, ConfigError> {
    const USER_INFO: &str = "basic.auth.user.info";
    const TOKEN: &str = "bearer.auth.token";
    let source = |name: Option<&str>| name.unwrap_or_default().to_ascii_uppercase();
    let missing = |key| ConfigError::Missing {
        key,
        advice: "the credentials source requires it",
    };
    let (user_info, token) = (
        exposed(config.registry_user_info()),
        exposed(config.registry_token()),
    );
    let user_info = match source(config.registry_basic_source()).as_str() {
        "" => user_info,
        "USER_INFO" => Some(user_info.ok_or(missing(USER_INFO))?),
        "URL" => None,
        _ => {
            return Err(unusable(
                "basic.auth.credentials.source",
                "use USER_INFO or URL",
            ));
        }
    };
    let token = match source(config.registry_bearer_source()).as_str() {
        "" => token,
        "STATIC_TOKEN" => Some(token.ok_or(missing(TOKEN))?),
        _ => {
            return Err(unusable(
                "bearer.auth.credentials.source",
                "use STATIC_TOKEN",
            ));
        }
    };
    match (user_info, token) {
        (Some(_), Some(_)) => Err(ConfigError::Conflict {
            key: USER_INFO,
            other: TOKEN,
            rule: "set only one".to_owned(),
        }),
        (Some(user_info), None) => {
            let (user, password) = user_info
                .split_once(':')
                .ok_or_else(|| unusable(USER_INFO, "expected user:password"))?;
            Ok(builder.basic_auth(user, password))
        }
        (None, Some(token)) => Ok(builder.bearer_token(token)),
        (None, None) => Ok(builder),
    }
}

/// The registry's `ssl.*` keys without their prefix. The brokers' settings do not apply.
fn tls_settings(config: &ConsumerConfig) -> Result<ConsumerConfig, ConfigError> {
    let mut settings = ConsumerConfig::default();
    for (key, value) in [
        (
            "ssl.truststore.location",
            config.registry_truststore_location(),
        ),
        (
            "ssl.truststore.password",
            exposed(config.registry_truststore_password()),
        ),
        (
            "ssl.truststore.certificates",
            exposed(config.registry_truststore_certificates()),
        ),
        ("ssl.keystore.location", config.registry_keystore_location()),
        (
            "ssl.keystore.password",
            exposed(config.registry_keystore_password()),
        ),
        ("ssl.key.password", exposed(config.registry_key_password())),
        ("ssl.ca.location", config.registry_ca_location()),
        (
            "ssl.certificate.location",
            config.registry_certificate_location(),
        ),
        ("ssl.key.location", config.registry_key_location()),
    ] {
        if let Some(value) = value {
            settings.set(key, value)?;
        }
    }
    Ok(settings)
}
