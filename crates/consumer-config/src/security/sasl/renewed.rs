//! Applies rotated secrets to the requests for OIDC tokens.

use std::sync::Arc;
use std::time::Duration;

use kafka_auth::{FetchError, FetchFuture, Provider, TokenCache};
use tracing::warn;

use super::options::Options;
use super::{JAAS, LOG, module};
use crate::security::latest::Latest;
use crate::security::tls::EndpointStores;
use crate::{ConfigError, ConsumerConfig};

/// The fields that hold the credentials for the brokers' token endpoint.
const FIELDS: &[&str] = &[
    JAAS,
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.assertion.private.key.pem",
    "sasl.oauthbearer.assertion.private.key.passphrase",
];

pub(in crate::security) type Built = Result<Arc<dyn Provider>, ConfigError>;

/// Caches the tokens of the provider that `build` creates from the keys and the JAAS options.
pub(super) fn cache(
    config: &ConsumerConfig,
    build: fn(&ConsumerConfig, &mut Options, &Arc<EndpointStores>) -> Built,
) -> Result<TokenCache, ConfigError> {
    // The files may have changed since the configuration was loaded, and the stores must get their
    // current passwords. The first token request warns of a file that cannot be read.
    let mut current = config.clone();
    let _ = current.read_again(FIELDS);
    let config = &current;
    let mut options = Options::from(module(config)?);
    let stores = Arc::default();
    let initial = build(config, &mut options, &stores)?;
    let rebuild = move |config: &ConsumerConfig| {
        let mut options = Options::from(module(config)?);
        build(config, &mut options, &stores)
    };
    options.into_cache(config, Renewed::new(initial, config, FIELDS, rebuild))
}

/// A token provider that is built again when the files behind its fields have changed.
pub(in crate::security) struct Renewed {
    latest: Latest<Arc<dyn Provider>>,
    timeout: Duration,
}

impl Renewed {
    pub(in crate::security) fn new(
        initial: Arc<dyn Provider>,
        config: &ConsumerConfig,
        fields: &'static [&'static str],
        build: impl Fn(&ConsumerConfig) -> Built + Send + 'static,
    ) -> Self {
        Self {
            timeout: initial.timeout(),
            latest: Latest::from_files(initial, config, fields, build, warn_of_failure),
        }
    }
}

impl Provider for Renewed {
    fn fetch(&self) -> FetchFuture<'_> {
        Box::pin(async {
            let provider = self.latest.get().await.map_err(FetchError::Invalid)?;
            provider.fetch().await
        })
    }

    fn timeout(&self) -> Duration {
        self.timeout
    }
}

fn warn_of_failure(error: &str) {
    warn!(target: LOG, error, "cannot read the OAuth credentials again; keeping the previous ones");
}
