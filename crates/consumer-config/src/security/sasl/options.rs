//! The settings that the built-in token providers share: JAAS options, the refresh policy and SASL
//! extensions.

use std::collections::BTreeMap;

use kafka_auth::{Provider, RefreshPolicy, TokenCache};

use super::{JAAS, LoginModule, unusable};
use crate::{ConfigError, ConsumerConfig};

/// The JAAS options that no provider has taken yet.
pub(super) struct Options(pub(super) BTreeMap<String, String>);

impl From<Option<LoginModule>> for Options {
    fn from(module: Option<LoginModule>) -> Self {
        let options = module.iter().flat_map(LoginModule::options);
        Self(
            options
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }
}

impl Options {
    /// An empty value counts as unset.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|value| !value.is_empty())
    }

    /// Takes all options with the prefix, and strips it from their names.
    pub(super) fn take_prefixed(&mut self, prefix: &str) -> Vec<(String, String)> {
        let taken = self.0.extract_if(.., |name, _| name.starts_with(prefix));
        taken
            .map(|(name, value)| (name[prefix.len()..].to_owned(), value))
            .collect()
    }

    /// Fails if an option is left over: a misspelt one could change the client's identity.
    pub(super) fn into_cache(
        mut self,
        config: &ConsumerConfig,
        provider: impl Provider,
    ) -> Result<TokenCache, ConfigError> {
        const EXTENSIONS: &str = "sasl.oauthbearer.extensions";
        const SYNTAX: &str = "a SASL extension needs a name of letters, other than auth, and a printable ASCII value";
        let mut cache = TokenCache::new(provider, refresh_policy(config));
        for prefix in ["extension_", "oauth.sasl.extension."] {
            for (name, value) in self.take_prefixed(prefix) {
                cache = cache
                    .with_extension(&name, &value)
                    .ok_or_else(|| unusable(JAAS, SYNTAX))?;
            }
        }
        // librdkafka escapes a comma with a backslash. No valid extension contains a NUL.
        let listed = config
            .oauthbearer_extensions()
            .unwrap_or_default()
            .replace("\\,", "\0");
        for pair in listed
            .split(',')
            .map(str::trim)
            .filter(|pair| !pair.is_empty())
        {
            let (name, value) = pair
                .split_once('=')
                .ok_or_else(|| unusable(EXTENSIONS, "expected name=value,name=value"))?;
            cache = cache
                .with_extension(name, &value.replace('\0', ","))
                .ok_or_else(|| unusable(EXTENSIONS, SYNTAX))?;
        }
        // Often left in Java's files; a callback handler overrides it.
        self.take("unsecuredLoginStringClaim_sub");
        match self.0.keys().next() {
            Some(name) => Err(unusable(
                JAAS,
                format!(
                    "the option {:.80} is unknown or does not apply to the selected token provider",
                    name.escape_debug().to_string()
                ),
            )),
            None => Ok(cache),
        }
    }
}

pub(in crate::security) fn refresh_policy(config: &ConsumerConfig) -> RefreshPolicy {
    let mut policy = RefreshPolicy::default();
    policy.window_factor = config.sasl_login_refresh_window_factor();
    policy.window_jitter = config.sasl_login_refresh_window_jitter();
    policy.min_period = config.sasl_login_refresh_min_period();
    policy.buffer = config.sasl_login_refresh_buffer();
    policy.retry_backoff = config.sasl_login_retry_backoff();
    policy.retry_backoff_max = config.sasl_login_retry_backoff_max();
    policy
}

#[cfg(all(test, feature = "oidc"))]
mod tests {
    use std::sync::Arc;

    use kafka_auth::oidc::SuppliedToken;
    use kafka_wire::sasl::{Token, TokenSource};

    use super::*;

    #[tokio::test]
    async fn the_extensions_of_every_dialect_are_attached() {
        let module =
            LoginModule::parse("M required extension_java=1 oauth.sasl.extension.strimzi=2;");
        let config =
            ConsumerConfig::from_pairs([("sasl.oauthbearer.extensions", r"a=x=y, pools=p\,q")])
                .unwrap();
        let provider = SuppliedToken::new(Arc::new(|| Ok("t".to_owned())));
        let cache = Options::from(module.ok())
            .into_cache(&config, provider)
            .unwrap();
        let mut expected = Token::new("t").unwrap();
        for (name, value) in [
            ("java", "1"),
            ("strimzi", "2"),
            ("a", "x=y"),
            ("pools", "p,q"),
        ] {
            expected = expected.with_extension(name, value).unwrap();
        }
        assert_eq!(cache.token().await, Ok(expected));
    }
}
