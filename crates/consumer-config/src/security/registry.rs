//! Configures the registry client from Confluent's keys.

mod credentials;

use std::net::Ipv6Addr;
use std::num::NonZeroU16;

use schema_registry::{Client, ClientBuilder, Renewed, RenewedFuture};

use super::latest::Latest;
use super::tls;
use crate::compat::registry::{HEADERS, TLS};
use crate::{ConfigError, ConsumerConfig, Secret};

const URL: &str = "schema.registry.url";
const SCHEMA_SELECTORS: [&str; 3] = [
    "use.latest.version",
    "use.latest.with.metadata",
    "use.schema.id",
];

fn unusable(key: &'static str, reason: impl ToString) -> ConfigError {
    ConfigError::Unusable {
        key,
        reason: reason.to_string(),
    }
}

/// Builds the client. Does not contact the registry.
pub fn build(builder: ClientBuilder) -> Result<Client, ConfigError> {
    builder.build().map_err(|error| unusable(URL, error))
}

/// Applies the registry's keys.
pub fn builder(config: &ConsumerConfig) -> Result<ClientBuilder, ConfigError> {
    let urls = exposed(config.registry_url()).ok_or(ConfigError::Missing {
        key: URL,
        advice: "set it to the registry's base URL",
    })?;
    check_context_strategy(config, urls)?;
    let mut builder = credentials::apply(Client::builder(urls), config)?
        .validate_json(config.registry_validates_json())
        .ignore_rules(config.registry_ignores_rules())
        .topic_subjects(
            !names_records(config.registry_key_strategy()),
            !names_records(config.registry_value_strategy()),
        );
    let is_set = |key: &&str| config.skipped.contains(*key);
    if let Some(key) = SCHEMA_SELECTORS.into_iter().find(is_set) {
        builder = builder.schema_selector(key);
    }
    if let Some(proxy) = proxy(config)? {
        builder = builder.proxy(&proxy);
    }
    for (name, value) in config.registry_family(HEADERS)? {
        check_header(name, &value)?;
        builder = builder.header(name, &value);
    }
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
        let tls = tls_settings(config).and_then(|settings| tls::latest_client_config(&settings));
        builder = builder.renewed_tls(tls.map_err(in_tls_settings)?);
    }
    Ok(builder)
}

impl<T: Clone + Send + 'static> Renewed<T> for Latest<T> {
    fn latest(&self) -> RenewedFuture<'_, T> {
        Box::pin(self.get())
    }
}

fn exposed(secret: Option<&Secret>) -> Option<&str> {
    secret.map(Secret::expose).filter(|text| !text.is_empty())
}

fn filled(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.is_empty())
}

/// This includes `TopicRecordNameStrategy`. Such a subject is unknown until the schema has been
/// read.
fn names_records(strategy: Option<&str>) -> bool {
    strategy.is_some_and(|class| class.ends_with("RecordNameStrategy"))
}

/// Without the context that a custom class selects, an id could match a schema of another context.
fn check_context_strategy(config: &ConsumerConfig, urls: &str) -> Result<(), ConfigError> {
    let is_custom = filled(config.registry_context_strategy())
        .is_some_and(|class| !class.ends_with("NullContextNameStrategy"));
    if is_custom && !urls.contains("/contexts/") {
        return Err(unusable(
            "context.name.strategy",
            "JVM classes cannot be loaded; end schema.registry.url with /contexts/.NAME, or remove the key",
        ));
    }
    Ok(())
}

fn proxy(config: &ConsumerConfig) -> Result<Option<String>, ConfigError> {
    const HOST: &str = "proxy.host";
    const PROXY_URL: &str = "schema.registry.proxy";
    let url = exposed(config.registry_proxy());
    let Some(host) = filled(config.registry_proxy_host()) else {
        return match url {
            Some(url) if !url.starts_with("http://") && !url.starts_with("https://") => {
                Err(unusable(PROXY_URL, "expected an http:// or https:// URL"))
            }
            _ => Ok(url.map(str::to_owned)),
        };
    };
    if url.is_some() {
        return Err(ConfigError::Conflict {
            key: HOST,
            other: PROXY_URL,
            rule: "set only one".to_owned(),
        });
    }
    let port = config.registry_proxy_port().unwrap_or_default();
    let port: NonZeroU16 = port
        .parse()
        .map_err(|_| unusable("proxy.port", "proxy.host requires a port from 1 to 65535"))?;
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    match host.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        Ok(address) => Ok(Some(format!("http://[{address}]:{port}"))),
        Err(_) if host.bytes().all(is_name) => Ok(Some(format!("http://{host}:{port}"))),
        Err(_) => Err(unusable(
            HOST,
            "expected a host name or an address, without a scheme or port",
        )),
    }
}

/// Checks the syntax of an HTTP header. The error quotes neither the name nor the value, since a
/// misplaced separator can move a secret into the name.
fn check_header(name: &str, value: &str) -> Result<(), ConfigError> {
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    let is_control = |byte: u8| byte.is_ascii_control() && byte != b'\t';
    if name.is_empty() || !name.bytes().all(is_token) || value.bytes().any(is_control) {
        return Err(unusable(
            HEADERS,
            "a header needs a name without spaces or separators, and a value of one line",
        ));
    }
    Ok(())
}

fn in_tls_settings(error: ConfigError) -> ConfigError {
    unusable(TLS, error)
}

/// The registry's `ssl.*` keys without their prefix. The brokers' settings do not apply.
fn tls_settings(config: &ConsumerConfig) -> Result<ConsumerConfig, ConfigError> {
    let mut settings = tls::https_defaults(config);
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
            settings.adopt_files(key, config, &format!("schema.registry.{key}"));
        }
    }
    for (key, value) in config.registry_family(TLS)? {
        // A blank in a template is no setting, except that it turns off hostname verification.
        if !value.is_empty() || key == "ssl.endpoint.identification.algorithm" {
            settings.set(key, &value)?;
            settings.adopt_registry_files(key, config);
        }
    }
    Ok(settings)
}
