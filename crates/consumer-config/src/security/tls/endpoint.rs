//! The stores of a token endpoint.
//!
//! They are opened once, and outlast the endpoint's provider, which is rebuilt when a secret
//! rotates. A pipe cannot be opened again, and a file may be missing or empty at that moment.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError, TryLockError};

use kafka_wire::connect::tls::ClientConfig;

use super::reload::{Loader, warn_of_failure};
use super::{SECRETS, Settings};
use crate::security::sasl::JAAS;
use crate::security::unusable;
use crate::{ConfigError, ConsumerConfig};

#[derive(Default)]
pub(in crate::security) struct EndpointStores {
    /// `None` until the stores are open. It stays locked while their files are read.
    loader: Mutex<Option<Loader<ClientConfig>>>,
    /// The result of the latest successful read.
    current: Mutex<Option<ClientConfig>>,
    /// The first JAAS line's `ssl.*` options, without the values of its secrets.
    fixed: OnceLock<SslOptions>,
    /// The secrets that the next read takes over.
    renewed: Mutex<SslOptions>,
}

/// The values by their keys, which begin with `ssl.`.
type SslOptions = BTreeMap<String, String>;

impl EndpointStores {
    /// Calls `build` for a JAAS line with these `ssl.*` options. If that succeeds, the stores take
    /// over the line's passwords and PEM text, which they cannot read again themselves.
    ///
    /// A line whose options differ in anything else is rejected first. Its passwords may belong to
    /// other stores, and its endpoint may need another CA.
    pub(in crate::security) fn with_line<T>(
        &self,
        options: SslOptions,
        build: impl FnOnce() -> Result<T, ConfigError>,
    ) -> Result<T, ConfigError> {
        let mut fixed = options;
        let mut secrets = SslOptions::new();
        for (key, value) in &mut fixed {
            if SECRETS.contains(&key.as_str()) {
                secrets.insert(key.clone(), std::mem::take(value));
            }
        }
        if self.fixed.get().is_some_and(|first| *first != fixed) {
            let reason = "its ssl.* options have changed in more than their passwords and PEM text; restart the client to apply it";
            return Err(unusable(JAAS, reason));
        }
        let built = build()?;
        self.fixed.get_or_init(|| fixed);
        secrets.retain(|_, value| !value.trim().is_empty());
        *lock(&self.renewed) = secrets;
        Ok(built)
    }

    /// The result of the latest successful read; `None` until the stores are open.
    pub(in crate::security) fn current(&self) -> Option<ClientConfig> {
        lock(&self.current).clone()
    }

    /// Reads the files again, and so blocks. Only the first successful call uses `config`, and no
    /// later one fails.
    pub(in crate::security) fn load(
        &self,
        config: &ConsumerConfig,
    ) -> Result<ClientConfig, ConfigError> {
        let attempt = self.loader.try_lock();
        let Some(mut current) = self.current() else {
            drop(attempt);
            return self.open(config);
        };
        let mut loader = match attempt {
            Ok(loader) => loader,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            // Waiting for that read would cost a thread for each request.
            Err(TryLockError::WouldBlock) => {
                warn_of_failure("an earlier read of the token endpoint's files has not ended");
                return Ok(current);
            }
        };
        if let Some(loader) = &mut *loader
            && let Err(error) = self.reload(loader, &mut current)
        {
            warn_of_failure(&error.to_string());
        }
        *lock(&self.current) = Some(current.clone());
        Ok(current)
    }

    fn open(&self, config: &ConsumerConfig) -> Result<ClientConfig, ConfigError> {
        let settings = Settings::open(config)?;
        let initial = settings.client_config()?;
        *lock(&self.loader) = Some(Loader::new(settings, Settings::client_config));
        *lock(&self.current) = Some(initial.clone());
        Ok(initial)
    }

    fn reload(
        &self,
        loader: &mut Loader<ClientConfig>,
        current: &mut ClientConfig,
    ) -> Result<(), ConfigError> {
        let renewed = std::mem::take(&mut *lock(&self.renewed));
        for (key, value) in renewed {
            loader.set(&key, &value)?;
        }
        loader.reload(current)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
