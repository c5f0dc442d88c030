//! OIDC from the `sasl.oauthbearer.*` keys and the JAAS options of Apache Kafka's login handler.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kafka_auth::oidc::{
    ClientAuth, Endpoint, Grant, Loader, SuppliedToken, TokenRequest, file_path,
};
use tracing::warn;

use super::options::Options;
use super::renewed::Built;
use super::tokens::ENDPOINT;
use super::{JAAS, assertion, unusable};
use crate::sasl::kinds::{GrantType, Retriever};
use crate::security::store;
use crate::security::tls::{self, EndpointStores};
use crate::{ConfigError, ConsumerConfig, Secret};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::sasl::oidc";

pub(super) fn provider(
    config: &ConsumerConfig,
    options: &mut Options,
    stores: &Arc<EndpointStores>,
) -> Built {
    let url = config
        .sasl_oauthbearer_token_endpoint_url()
        .ok_or(ConfigError::Missing {
            key: ENDPOINT,
            advice: "set it to the identity provider's token endpoint",
        })?;
    let client = Client::take(config, options);
    if let Some(path) = file_path(url) {
        let token = checked(move || read_text(ENDPOINT, &path))?;
        return Ok(Arc::new(SuppliedToken::new(token)));
    }
    if config.jwt_retriever() == Retriever::File {
        return Err(unusable(ENDPOINT, "FileJwtRetriever requires a file: URL"));
    }
    let mut endpoint = endpoint(
        config,
        ENDPOINT,
        url,
        client.request(config)?,
        options.take_prefixed("ssl."),
        stores,
    )?;
    // Only librdkafka has this key, and only its jwt-bearer flow falls back. Java always sends the
    // access token.
    endpoint.id_token_fallback = config.grant_type() == GrantType::JwtBearer;
    Ok(Arc::new(endpoint))
}

struct Client {
    id: Option<String>,
    secret: Option<String>,
    scope: Option<String>,
}

impl Client {
    /// A key takes precedence over its JAAS option, as in Java.
    fn take(config: &ConsumerConfig, options: &mut Options) -> Self {
        let mut either = |value: Option<&str>, name| {
            let option = options.take(name).map(|option| option.trim().to_owned());
            value
                .filter(|value| !value.is_empty())
                .map(str::to_owned)
                .or(option)
        };
        Self {
            id: either(config.sasl_oauthbearer_client_id(), "clientId"),
            secret: either(
                config.sasl_oauthbearer_client_secret().map(Secret::expose),
                "clientSecret",
            ),
            scope: either(config.sasl_oauthbearer_scope(), "scope"),
        }
    }

    fn request(self, config: &ConsumerConfig) -> Result<TokenRequest, ConfigError> {
        let is_jwt_bearer = config.jwt_retriever() == Retriever::JwtBearer
            || config.grant_type() == GrantType::JwtBearer;
        let mut request = match (assertion::loader(config)?, is_jwt_bearer) {
            (None, false) => {
                return self.secret_request(config.sasl_oauthbearer_header_urlencode());
            }
            (None, true) => return Err(assertion::MISSING),
            (Some(assertion), true) => {
                TokenRequest::new(Grant::JwtBearer(assertion), ClientAuth::None)
            }
            (Some(assertion), false) => {
                TokenRequest::new(Grant::ClientCredentials, ClientAuth::Assertion(assertion))
            }
        };
        if self.secret.is_some() {
            warn!(target: LOG, "the OAuth client secret has no effect, since an assertion is configured");
        }
        if !is_jwt_bearer && let Some(id) = self.id {
            request.set("client_id", &id);
        }
        if let Some(scope) = &self.scope {
            request.set("scope", scope);
        }
        Ok(request)
    }

    fn secret_request(self, url_encoded: bool) -> Result<TokenRequest, ConfigError> {
        let id = self.id.ok_or(ConfigError::Missing {
            key: "sasl.oauthbearer.client.credentials.client.id",
            advice: "set it, or clientId in sasl.jaas.config",
        })?;
        let secret = self.secret.ok_or(ConfigError::Missing {
            key: "sasl.oauthbearer.client.credentials.client.secret",
            advice: "set it, or clientSecret in sasl.jaas.config, or configure sasl.oauthbearer.assertion.*",
        })?;
        let mut request = TokenRequest::new(
            Grant::ClientCredentials,
            ClientAuth::Secret {
                id,
                secret,
                url_encoded,
            },
        );
        match self.scope {
            Some(scope) if url_encoded => request.set("scope", &scope),
            // librdkafka sends this scope verbatim, so existing files hold it encoded or append
            // `&audience=...`.
            Some(scope) => request.set_encoded(&format!("scope={scope}")),
            None => {}
        }
        Ok(request)
    }
}

/// `ssl` holds the endpoint's `ssl.*` settings without that prefix. The brokers' settings do not
/// apply.
pub(super) fn endpoint(
    config: &ConsumerConfig,
    url_key: &'static str,
    url: &str,
    request: TokenRequest,
    ssl: Vec<(String, String)>,
    stores: &Arc<EndpointStores>,
) -> Result<Endpoint, ConfigError> {
    let mut settings = tls::https_defaults(config);
    let with_prefix = |(name, value)| (format!("ssl.{name}"), value);
    let mut options = BTreeMap::from_iter(ssl.into_iter().map(with_prefix));
    for (key, value) in &options {
        settings
            .set(key, value)
            .map_err(|error| unusable(JAAS, error.to_string()))?;
    }
    // `https.ca.pem` takes precedence, also after a rotation.
    if config.https_ca_pem().is_some() {
        options.remove("ssl.ca.pem");
    }
    let build = || endpoint_with_tls(config, url_key, url, request, settings, stores);
    stores.with_line(options, build)
}

/// `settings` holds the endpoint's `ssl.*` keys.
pub(in crate::security) fn endpoint_with_tls(
    config: &ConsumerConfig,
    url_key: &'static str,
    url: &str,
    request: TokenRequest,
    mut settings: ConsumerConfig,
    stores: &Arc<EndpointStores>,
) -> Result<Endpoint, ConfigError> {
    for (key, value) in [
        ("ssl.ca.location", config.https_ca_location()),
        ("ssl.ca.pem", config.https_ca_pem().map(Secret::expose)),
    ] {
        if let Some(value) = value {
            settings.set(key, value)?;
        }
    }
    if config.https_ca_pem().is_some() {
        settings.adopt_files("ssl.ca.pem", config, "https.ca.pem");
    }
    let stores = Arc::clone(stores);
    let is_first_call = AtomicBool::new(true);
    let tls = Arc::new(move || {
        // `Endpoint::new` makes the first call, to validate the stores. Open ones need no read for
        // that, and a stalled file would hold back a rotated secret.
        if is_first_call.swap(false, Ordering::Relaxed)
            && let Some(current) = stores.current()
        {
            return Ok(current);
        }
        stores.load(&settings).map_err(|error| {
            format!("TLS settings of the token endpoint: {error}").replace("ssl.ca.", "https.ca.")
        })
    });
    let mut endpoint =
        Endpoint::new(url, request, tls).map_err(|reason| unusable(url_key, reason))?;
    for (timeout, value) in [
        (
            &mut endpoint.connect_timeout,
            config.sasl_login_connect_timeout(),
        ),
        (&mut endpoint.read_timeout, config.sasl_login_read_timeout()),
    ] {
        *timeout = value.filter(|value| !value.is_zero()).unwrap_or(*timeout);
    }
    Ok(endpoint)
}

/// Runs `load` once, so that a wrong path or key is a configuration error.
pub(super) fn checked(
    load: impl Fn() -> Result<String, ConfigError> + Send + Sync + 'static,
) -> Result<Loader<String>, ConfigError> {
    load()?;
    Ok(Arc::new(move || load().map_err(|error| error.to_string())))
}

pub(super) fn read_text(key: &'static str, path: impl AsRef<Path>) -> Result<String, ConfigError> {
    let failed = |reason: &str| {
        let path = path.as_ref().to_string_lossy();
        if store::is_content(&path) {
            unusable(key, "expected the path of a file, not its content")
        } else {
            unusable(key, format!("{path}: {reason}"))
        }
    };
    if path.as_ref().exists() && !path.as_ref().is_file() {
        return Err(failed(
            "expected a regular file, since it is read again for each token",
        ));
    }
    let bytes = store::read(&path).map_err(|reason| failed(&reason))?;
    match str::from_utf8(&bytes).map(str::trim) {
        Ok("") => Err(failed("the file is empty")),
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Err(failed("the file is not UTF-8 text")),
    }
}
