//! The registry's credentials: a password, a static token, or tokens from an identity provider.

use std::sync::{Arc, Mutex, PoisonError};

use kafka_wire::sasl::{Token, TokenSource};
use schema_registry::{ClientBuilder, TokenFuture};
use tracing::warn;

use super::{exposed, filled, unusable};
use crate::security::latest::Latest;
use crate::security::sasl;
use crate::{ConfigError, ConsumerConfig};

const USER_INFO: &str = "basic.auth.user.info";
const SOURCE: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const ENDPOINT: &str = "bearer.auth.issuer.endpoint.url";
const CLIENT_ID: &str = "bearer.auth.client.id";
const CLIENT_SECRET: &str = "bearer.auth.client.secret";

enum Bearer<'a> {
    Static(&'a str),
    Refreshed(Arc<dyn TokenSource>),
}

const fn missing(key: &'static str) -> ConfigError {
    ConfigError::Missing {
        key,
        advice: "the credentials source requires it",
    }
}

pub(super) fn apply(
    builder: ClientBuilder,
    config: &ConsumerConfig,
) -> Result<ClientBuilder, ConfigError> {
    let source = |name: Option<&str>| name.unwrap_or_default().to_ascii_uppercase();
    let user_info = exposed(config.registry_user_info());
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
    let token = exposed(config.registry_token());
    let has_only_issuer = user_info.or(token).is_none()
        && config.registry_basic_source().is_none()
        && filled(config.registry_issuer()).is_some();
    let bearer = match source(config.registry_bearer_source()).as_str() {
        "" if !has_only_issuer => token.map(Bearer::Static),
        "STATIC_TOKEN" => Some(Bearer::Static(token.ok_or(missing(TOKEN))?)),
        "" | "OAUTHBEARER" => Some(Bearer::Refreshed(own_tokens(config)?)),
        "SASL_OAUTHBEARER_INHERIT" => Some(Bearer::Refreshed(inherited_tokens(config)?)),
        _ => {
            return Err(unusable(
                SOURCE,
                "use STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT, or call ClientBuilder::token_source",
            ));
        }
    };
    match (user_info, bearer) {
        (Some(_), Some(bearer)) => Err(ConfigError::Conflict {
            key: USER_INFO,
            other: match bearer {
                Bearer::Static(_) => TOKEN,
                Bearer::Refreshed(_) => SOURCE,
            },
            rule: "set only one".to_owned(),
        }),
        (Some(_), None) if config.has_secret_files(&[USER_INFO]) => {
            Ok(builder.renewed_basic_auth(from_files(config, &[USER_INFO], user_and_password)?))
        }
        (Some(_), None) => {
            let (user, password) = user_and_password(config)?;
            Ok(builder.basic_auth(&user, &password))
        }
        (None, Some(Bearer::Static(_))) if config.has_secret_files(&[TOKEN]) => {
            Ok(builder.token_source(from_files(config, &[TOKEN], static_token)?))
        }
        (None, Some(Bearer::Static(token))) => Ok(builder.bearer_token(token)),
        (None, Some(Bearer::Refreshed(source))) => Ok(builder.token_source(Tokens {
            source,
            latest: Mutex::default(),
        })),
        (None, None) => Ok(builder),
    }
}

fn user_and_password(config: &ConsumerConfig) -> Result<(String, String), ConfigError> {
    let (user, password) = exposed(config.registry_user_info())
        .and_then(|user_info| user_info.split_once(':'))
        .ok_or_else(|| unusable(USER_INFO, "expected user:password"))?;
    Ok((user.to_owned(), password.to_owned()))
}

fn static_token(config: &ConsumerConfig) -> Result<String, ConfigError> {
    let token = exposed(config.registry_token()).ok_or(missing(TOKEN))?;
    Ok(token.to_owned())
}

fn from_files<T: Clone + Send + 'static>(
    config: &ConsumerConfig,
    fields: &'static [&'static str],
    parse: fn(&ConsumerConfig) -> Result<T, ConfigError>,
) -> Result<Latest<T>, ConfigError> {
    let initial = parse(config)?;
    Ok(Latest::from_files(
        initial,
        config,
        fields,
        parse,
        warn_of_failure,
    ))
}

fn warn_of_failure(error: &str) {
    warn!(
        error,
        "cannot read the registry's credentials again; keeping the previous ones"
    );
}

impl schema_registry::TokenSource for Latest<String> {
    fn token(&self) -> TokenFuture<'_> {
        Box::pin(self.get())
    }
}

#[cfg(feature = "oidc")]
fn own_tokens(config: &ConsumerConfig) -> Result<Arc<dyn TokenSource>, ConfigError> {
    const FIELDS: &[&str] = &[CLIENT_ID, CLIENT_SECRET];
    // This expands the placeholders, so a rebuild must not repeat it: an empty CA file would select
    // the system trust store.
    let mut tls = super::tls_settings(config).map_err(super::in_tls_settings)?;
    if config.https_ca_location().is_some() || config.https_ca_pem().is_some() {
        tls.reset_trust_store(None);
    }
    let stores = Arc::default();
    let initial = endpoint(config, tls.clone(), &stores)?;
    let rebuild = move |config: &ConsumerConfig| endpoint(config, tls.clone(), &stores);
    let provider = sasl::renewed::Renewed::new(initial, config, FIELDS, rebuild);
    let policy = sasl::options::refresh_policy(config);
    Ok(Arc::new(kafka_auth::TokenCache::new(provider, policy)))
}

/// The client credentials grant. As in Java, the registry's TLS settings also apply to the token
/// endpoint.
#[cfg(feature = "oidc")]
fn endpoint(
    config: &ConsumerConfig,
    tls: ConsumerConfig,
    stores: &Arc<crate::security::tls::EndpointStores>,
) -> sasl::renewed::Built {
    use kafka_auth::oidc::{ClientAuth, Grant, TokenRequest};

    let url = filled(config.registry_issuer()).ok_or(missing(ENDPOINT))?;
    let id = filled(config.registry_client_id()).ok_or(missing(CLIENT_ID))?;
    let secret = exposed(config.registry_client_secret()).ok_or(missing(CLIENT_SECRET))?;
    let client = ClientAuth::Secret {
        id: id.to_owned(),
        secret: secret.to_owned(),
        url_encoded: config.sasl_oauthbearer_header_urlencode(),
    };
    let mut request = TokenRequest::new(Grant::ClientCredentials, client);
    if let Some(scope) = filled(config.registry_scope()) {
        request.set("scope", scope);
    }
    let endpoint = sasl::oidc::endpoint_with_tls(config, ENDPOINT, url, request, tls, stores)?;
    Ok(Arc::new(endpoint))
}

#[cfg(not(feature = "oidc"))]
fn own_tokens(_: &ConsumerConfig) -> Result<Arc<dyn TokenSource>, ConfigError> {
    Err(unusable(
        ENDPOINT,
        "OAuth requires the Cargo feature `oidc`",
    ))
}

/// The brokers' token provider. As in Java, the registry's own keys override its settings.
fn inherited_tokens(config: &ConsumerConfig) -> Result<Arc<dyn TokenSource>, ConfigError> {
    let mut settings = config.clone();
    for (key, original, value) in [
        (
            "sasl.oauthbearer.token.endpoint.url",
            ENDPOINT,
            filled(config.registry_issuer()),
        ),
        (
            "sasl.oauthbearer.client.credentials.client.id",
            CLIENT_ID,
            filled(config.registry_client_id()),
        ),
        (
            "sasl.oauthbearer.client.credentials.client.secret",
            CLIENT_SECRET,
            exposed(config.registry_client_secret()),
        ),
        (
            "sasl.oauthbearer.scope",
            "bearer.auth.scope",
            filled(config.registry_scope()),
        ),
    ] {
        if let Some(value) = value {
            settings.set_typed(key, value)?;
            settings.adopt_files(key, config, original);
        }
    }
    sasl::tokens::source(&settings, None).map_err(|error| unusable(SOURCE, error))
}

/// Presents a source of SASL tokens to the registry client.
struct Tokens {
    source: Arc<dyn TokenSource>,
    /// The source recognizes a rejected token only together with its SASL extensions.
    latest: Mutex<Option<Token>>,
}

impl schema_registry::TokenSource for Tokens {
    fn token(&self) -> TokenFuture<'_> {
        Box::pin(async {
            let token = self.source.token().await?;
            let text = token.value().to_owned();
            *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(token);
            Ok(text)
        })
    }

    fn rejected(&self, text: &str) {
        let latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(token) = latest.as_ref().filter(|token| token.value() == text) {
            self.source.rejected(token);
        }
    }
}
