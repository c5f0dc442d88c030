//! OIDC from the `oauth.*` JAAS options of Strimzi's login handler.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use kafka_auth::oidc::{ClientAuth, Grant, Loader, SuppliedToken, TokenRequest};

use super::oidc::{checked, endpoint, read_text};
use super::options::Options;
use super::renewed::Built;
use super::{JAAS, unusable};
use crate::security::tls::EndpointStores;
use crate::{ConfigError, ConsumerConfig};

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::sasl::strimzi";

/// The options for Strimzi's metrics, its retries and the principal that it logs.
const IGNORED: [&str; 11] = [
    "access.token.is.jwt",
    "config.id",
    "enable.metrics",
    "fallback.username.claim",
    "fallback.username.prefix",
    "force.jsonpath.username.extraction",
    "http.retries",
    "http.retry.pause.millis",
    "tokens.not.jwt",
    "username.claim",
    "username.prefix",
];

const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

const TLS: [&str; 6] = [
    "endpoint.identification.algorithm",
    "secure.random.implementation",
    "truststore.certificates",
    "truststore.location",
    "truststore.password",
    "truststore.type",
];

pub(super) fn provider(
    config: &ConsumerConfig,
    options: &mut Options,
    stores: &Arc<EndpointStores>,
) -> Built {
    let mut settings = Settings {
        options,
        environment: |name| std::env::var(name).ok(),
    };
    for name in IGNORED {
        settings.take(name);
    }
    // All options are taken first: an access token overrides the others, which are then not
    // unknown.
    let url = settings.take("token.endpoint.uri");
    // Strimzi encodes the id and the secret since 0.18.0. The key restores the earlier behaviour.
    let url_encoded = config.sasl_oauthbearer_header_urlencode() || !config.is_given(URL_ENCODE);
    let request = settings.request(url_encoded)?;
    let ssl = TLS
        .iter()
        .filter_map(|name| {
            Some((
                (*name).to_owned(),
                settings.take_raw(&format!("ssl.{name}"))?,
            ))
        })
        .collect();
    let connect_timeout = settings.seconds("connect.timeout.seconds")?;
    let read_timeout = settings.seconds("read.timeout.seconds")?;
    let max_lifetime = settings.seconds("max.token.expiry.seconds")?;
    let accept_header = settings.parsed("include.accept.header", "true or false")?;
    if let Some(token) = settings.loader("access.token")? {
        return Ok(Arc::new(SuppliedToken::new(token)));
    }
    if let (Some(own), Some(other)) = (&url, config.sasl_oauthbearer_token_endpoint_url())
        && own != other
    {
        tracing::warn!(
            target: LOG,
            "sasl.oauthbearer.token.endpoint.url has no effect, since oauth.token.endpoint.uri is set"
        );
    }
    let url = url
        .as_deref()
        .or(config.sasl_oauthbearer_token_endpoint_url())
        .ok_or_else(|| missing("token.endpoint.uri"))?;
    let request = request.ok_or_else(|| {
        unusable(
            JAAS,
            "set oauth.client.id, and oauth.client.secret or another credential",
        )
    })?;
    let mut endpoint = endpoint(config, JAAS, url, request, ssl, stores)?;
    endpoint.connect_timeout = timeout(connect_timeout, config.sasl_login_connect_timeout());
    endpoint.read_timeout = timeout(read_timeout, config.sasl_login_read_timeout());
    endpoint.max_lifetime = max_lifetime.unwrap_or(endpoint.max_lifetime);
    endpoint.accept_header = accept_header.unwrap_or(endpoint.accept_header);
    Ok(Arc::new(endpoint))
}

/// Options by their names without `oauth.`. As in Strimzi, `OAUTH_CLIENT_ID` overrides
/// `oauth.client.id`.
struct Settings<'a> {
    options: &'a mut Options,
    environment: fn(&str) -> Option<String>,
}

impl Settings<'_> {
    fn take_raw(&mut self, name: &str) -> Option<String> {
        let name = format!("oauth.{name}");
        let option = self.options.0.remove(&name);
        (self.environment)(&name.to_ascii_uppercase().replace('.', "_")).or(option)
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.take_raw(name).filter(|value| !value.is_empty())
    }

    fn parsed<T: FromStr>(&mut self, name: &str, expected: &str) -> Result<Option<T>, ConfigError> {
        let value = self
            .take(name)
            .map(|value| value.to_ascii_lowercase().parse());
        value
            .transpose()
            .map_err(|_| unusable(JAAS, format!("oauth.{name} must be {expected}")))
    }

    /// A value below 1 selects the default.
    fn seconds(&mut self, name: &str) -> Result<Option<Duration>, ConfigError> {
        let seconds = self
            .parsed::<i32>(name, "an integer")?
            .filter(|seconds| *seconds > 0);
        Ok(seconds.map(|seconds| Duration::from_secs(seconds.unsigned_abs().into())))
    }

    /// The file of `NAME.location`, or else the value of `NAME`.
    fn loader(&mut self, name: &str) -> Result<Option<Loader<String>>, ConfigError> {
        match (self.take(&format!("{name}.location")), self.take(name)) {
            (Some(path), _) => checked(move || read_text(JAAS, &path)).map(Some),
            (None, value) => value
                .map(|value| checked(move || Ok(value.clone())))
                .transpose(),
        }
    }

    /// `None` without a client id or without any credential.
    fn request(&mut self, url_encoded: bool) -> Result<Option<TokenRequest>, ConfigError> {
        let mut parameters = vec![
            ("scope", self.take("scope")),
            ("audience", self.take("audience")),
        ];
        let grant_type = self.take("client.credentials.grant.type");
        let assertion_type = self.take("client.assertion.type");
        let grant = match (
            self.loader("refresh.token")?,
            self.take("password.grant.username"),
            self.take("password.grant.password"),
        ) {
            (Some(token), ..) => Grant::RefreshToken(token),
            (None, Some(username), Some(password)) => Grant::Password { username, password },
            (None, Some(_), None) => return Err(missing("password.grant.password")),
            (None, None, _) => {
                parameters.push(("grant_type", grant_type));
                Grant::ClientCredentials
            }
        };
        let client = match (
            self.take("client.id"),
            self.take("client.secret"),
            self.loader("client.assertion")?,
        ) {
            (Some(id), Some(secret), _) => ClientAuth::Secret {
                id,
                secret,
                url_encoded,
            },
            (id @ Some(_), None, Some(assertion)) => {
                parameters.extend([("client_id", id), ("client_assertion_type", assertion_type)]);
                ClientAuth::Assertion(assertion)
            }
            (id @ Some(_), None, None) if !matches!(grant, Grant::ClientCredentials) => {
                parameters.push(("client_id", id));
                ClientAuth::None
            }
            _ => return Ok(None),
        };
        let mut request = TokenRequest::new(grant, client);
        for (name, value) in parameters {
            if let Some(value) = value {
                request.set(name, &value);
            }
        }
        Ok(Some(request))
    }
}

/// Strimzi's option takes precedence over the `sasl.login.*` key.
fn timeout(option: Option<Duration>, key: Option<Duration>) -> Duration {
    let key = key.filter(|timeout| !timeout.is_zero());
    option.or(key).unwrap_or(DEFAULT_TIMEOUT)
}

fn missing(name: &str) -> ConfigError {
    unusable(JAAS, format!("the option oauth.{name} is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_comes_from_the_option_the_key_or_strimzis_default() {
        let time = |seconds: Option<u64>| seconds.map(Duration::from_secs);
        for (option, key, expected) in [
            (Some(1), Some(2), 1),
            (None, Some(2), 2),
            (None, Some(0), 60),
            (None, None, 60),
        ] {
            assert_eq!(timeout(time(option), time(key)).as_secs(), expected);
        }
    }

    #[test]
    fn the_environment_overrides_options() {
        let options =
            ["oauth.client.id", "oauth.scope"].map(|name| (name.to_owned(), "option".to_owned()));
        let mut settings = Settings {
            options: &mut Options(options.into()),
            environment: |name| (name == "OAUTH_CLIENT_ID").then(|| "variable".to_owned()),
        };
        assert_eq!(settings.take("client.id").unwrap(), "variable");
        assert_eq!(settings.take("scope").unwrap(), "option");
        assert!(settings.options.0.is_empty());
    }
}
