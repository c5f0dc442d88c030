//! Applies renewed stores to new connections.
//!
//! Each connection attempt compares the files' contents, because a renewal may keep their size and
//! modification time.
//!
//! A file watcher would have to follow replaced symbolic links.

use std::io;
use std::sync::Arc;

use kafka_wire::connect::tls::TlsConnect;
use kafka_wire::connect::{Connect, ConnectFuture, SetupHistory};
use kafka_wire::sasl::{Credentials, Provider};
use tracing::{info, warn};

use super::{SECRETS, Settings};
use crate::ConfigError;
use crate::security::latest::Latest;

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::tls::reload";

pub(super) struct Reloading {
    pub(super) below: Arc<dyn Connect>,
    pub(super) latest: Latest<Arc<TlsConnect>>,
}

impl Reloading {
    async fn connector(&self) -> io::Result<Arc<TlsConnect>> {
        self.latest.get().await.map_err(io::Error::other)
    }
}

impl Connect for Reloading {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move { self.connector().await?.connect(host, port).await })
    }

    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move { self.connector().await?.connect_framed(host, port).await })
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        self.below.setup_history()
    }

    fn credentials(&self) -> Option<&Credentials> {
        self.below.credentials()
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        self.below.sasl_provider()
    }
}

type Build<T> = Box<dyn Fn(&Settings) -> Result<T, ConfigError> + Send>;

/// Rebuilds a connector or a rustls configuration when a store or its password has changed.
pub(super) struct Loader<T> {
    settings: Settings,
    build: Build<T>,
    /// A source has content that was not parsed yet. This outlasts a failure to read another
    /// source.
    changed: bool,
}

impl<T: Clone + Send + 'static> Loader<T> {
    pub(super) fn new(
        settings: Settings,
        build: impl Fn(&Settings) -> Result<T, ConfigError> + Send + 'static,
    ) -> Self {
        Self {
            settings,
            build: Box::new(build),
            changed: false,
        }
    }

    /// Reloads before each use. `initial` was built from the loader's settings.
    pub(super) fn into_latest(mut self, initial: T) -> Latest<T> {
        let update = move |current: &mut T| self.reload(current);
        Latest::blocking(initial, update, warn_of_failure)
    }

    /// Replaces a password or PEM text, for the next `reload`.
    #[cfg(feature = "oidc")]
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let mut config = self.settings.config.clone();
        config.set(key, value)?;
        self.changed |= config != self.settings.config;
        self.settings.config = config;
        Ok(())
    }

    /// Blocks on files and on key derivation.
    pub(super) fn reload(&mut self, current: &mut T) -> Result<(), ConfigError> {
        let mut config = self.settings.config.clone();
        // The last password may still fit a renewed store, so this error ends nothing.
        let secrets_read = config.read_again(SECRETS);
        if config != self.settings.config {
            self.settings.config = config.clone();
            self.changed = true;
        }
        for source in self.settings.sources() {
            self.changed |= source.reload(&config)?;
        }
        if std::mem::take(&mut self.changed) {
            // A new connector has no cached sessions, which would resume with the old certificates.
            *current = (self.build)(&self.settings)?;
            info!(target: LOG, "reloaded the TLS stores");
        }
        secrets_read
    }
}

pub(super) fn warn_of_failure(error: &str) {
    warn!(target: LOG, error, "cannot reload the TLS stores; keeping the previous ones");
}
