//! The stores of a token endpoint.
//!
//! They are opened once, and outlast the endpoint's provider, which is rebuilt when a secret
//! rotates. A pipe cannot be opened again, and a file may be missing or empty at that moment.

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use kafka_wire::connect::tls::ClientConfig;

use super::reload::{Loader, warn_of_failure};
use super::{SECRETS, Settings};
use crate::{ConfigError, ConsumerConfig};

#[derive(Default)]
pub(in crate::security) struct EndpointStores {
    /// `None` until the stores are open. It stays locked while their files are read.
    loader: Mutex<Option<Loader<ClientConfig>>>,
    /// The result of the latest successful read.
    current: Mutex<Option<ClientConfig>>,
    /// The keys and values that the next read takes over.
    renewed: Mutex<Vec<(String, String)>>,
}

impl EndpointStores {
    /// Passes on the passwords and PEM text among the `ssl.*` options of a JAAS line. The line is
    /// read again as a whole, so the stores cannot read these values themselves.
    pub(in crate::security) fn renew(&self, mut options: Vec<(String, String)>) {
        options.retain(|(key, value)| SECRETS.contains(&key.as_str()) && !value.trim().is_empty());
        *lock(&self.renewed) = options;
    }

    /// Reads the files again, and so blocks. Only the first successful call uses `config`, and no
    /// later one fails.
    pub(in crate::security) fn load(
        &self,
        config: &ConsumerConfig,
    ) -> Result<ClientConfig, ConfigError> {
        let last = lock(&self.current).clone();
        let Some(mut current) = last else {
            return self.open(config);
        };
        let mut loader = match self.loader.try_lock() {
            Ok(loader) => loader,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            // An earlier read has stalled. Waiting for it would cost a thread for each request.
            Err(TryLockError::WouldBlock) => return Ok(current),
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
        // `config` has these values already.
        lock(&self.renewed).clear();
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
