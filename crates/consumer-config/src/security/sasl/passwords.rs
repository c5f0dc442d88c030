//! The username and password for PLAIN and SCRAM: fixed, from files, or from the application.

use std::sync::Arc;

use kafka_wire::connect::{Authenticated, Connect};
use kafka_wire::sasl::{Credentials, Login, LoginFuture, PasswordProvider, PasswordSource};
use tokio::time::timeout;
use tracing::{Instrument, warn};

use super::{JAAS, LOG, login, unusable};
use crate::security::latest::Latest;
use crate::{ConfigError, ConsumerConfig};

/// The fields that hold a username or password.
const FIELDS: &[&str] = &[JAAS, "sasl.username", "sasl.password"];

/// `fixed` and `renewed` select the same mechanism.
pub(super) fn authenticated(
    below: Arc<dyn Connect>,
    config: &ConsumerConfig,
    custom: Option<Arc<dyn PasswordSource>>,
    fixed: fn(Login) -> Credentials,
    renewed: fn(Arc<dyn PasswordSource>) -> PasswordProvider,
) -> Result<Authenticated, ConfigError> {
    let latest = match custom {
        Some(source) => from_source(source, config)?,
        None if config.has_secret_files(FIELDS) => {
            Latest::from_files(login(config)?, config, FIELDS, login, warn_of_failure)
        }
        None => return Ok(Authenticated::new(below, fixed(login(config)?))),
    };
    let provider = renewed(Arc::new(latest));
    Ok(Authenticated::with_provider(below, Arc::new(provider)))
}

fn from_source(
    source: Arc<dyn PasswordSource>,
    config: &ConsumerConfig,
) -> Result<Latest<Login>, ConfigError> {
    if let Some(key) = configured_key(config) {
        return Err(unusable(
            key,
            "has no effect; remove it, or the call to ConsumerBuilder::password_source",
        ));
    }
    // Only one call runs at a time, so one that hangs must end. No connection waits longer.
    let limit = config
        .socket_connection_setup_timeout_max()
        .max(config.socket_connection_setup_timeout());
    let start_read = move || {
        let source = Arc::clone(&source);
        let call = async move {
            let timed_out = |_| {
                Err(format!(
                    "the password source did not respond within {limit:?}"
                ))
            };
            let login = timeout(limit, source.login()).await;
            login.unwrap_or_else(timed_out).into()
        };
        tokio::spawn(call.in_current_span())
    };
    Ok(Latest::new(None, start_read, warn_of_failure))
}

/// The key that holds a username or password, if any.
fn configured_key(config: &ConsumerConfig) -> Option<&'static str> {
    let jaas = config.sasl_jaas_config();
    if jaas.is_some_and(|text| !text.expose().is_empty()) {
        Some(JAAS)
    } else if config.sasl_username().is_some() {
        Some("sasl.username")
    } else {
        config.sasl_password().map(|_| "sasl.password")
    }
}

fn warn_of_failure(error: &str) {
    warn!(target: LOG, error, "cannot read the SASL password again; keeping the previous one");
}

impl PasswordSource for Latest<Login> {
    fn login(&self) -> LoginFuture<'_> {
        Box::pin(self.get())
    }
}
