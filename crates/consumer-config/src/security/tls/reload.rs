//! Applies renewed stores to new connections.
//!
//! Each connection attempt compares the files' contents, because a renewal may keep their size and
//! modification time.
//!
//! A file watcher would have to follow replaced symbolic links.

use std::sync::Arc;
use std::time::Duration;

use kafka_wire::connect::tls::TlsConnect;
use kafka_wire::connect::{Connect, ConnectFuture, SetupHistory};
use kafka_wire::sasl::{Credentials, Provider};
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{Span, info, warn};

use super::Settings;
use crate::ConfigError;

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::security::tls::reload";

/// How long a connection waits for a stalled file system. The reload itself continues.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Reloading {
    below: Arc<dyn Connect>,
    loader: Arc<Mutex<Loader>>,
    current: watch::Receiver<Arc<TlsConnect>>,
}

impl Reloading {
    pub(super) fn new(
        below: Arc<dyn Connect>,
        settings: Settings,
        initial: Arc<TlsConnect>,
    ) -> Self {
        let (publish, current) = watch::channel(initial);
        Self {
            below: Arc::clone(&below),
            loader: Arc::new(Mutex::new(Loader {
                below,
                settings,
                publish,
                changed: false,
                last_error: None,
            })),
            current,
        }
    }

    async fn latest(&self) -> Arc<TlsConnect> {
        // File access and key derivation must not block the actors. The lock limits them to one
        // thread.
        let reloading = async {
            let mut loader = Arc::clone(&self.loader).lock_owned().await;
            let span = Span::current();
            spawn_blocking(move || span.in_scope(|| loader.reload())).await
        };
        if !matches!(timeout(RELOAD_TIMEOUT, reloading).await, Ok(Ok(()))) {
            warn!(target: LOG, "reading the TLS stores did not complete; connecting with the previous ones");
        }
        Arc::clone(&self.current.borrow())
    }
}

impl Connect for Reloading {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move { self.latest().await.connect(host, port).await })
    }

    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move { self.latest().await.connect_framed(host, port).await })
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

struct Loader {
    below: Arc<dyn Connect>,
    settings: Settings,
    publish: watch::Sender<Arc<TlsConnect>>,
    /// A source has content that was not parsed yet. This outlasts a failure to read another
    /// source.
    changed: bool,
    /// Keeps a lasting failure from being logged at every connection attempt.
    last_error: Option<String>,
}

impl Loader {
    fn reload(&mut self) {
        let error = self.try_reload().err().map(|error| error.to_string());
        if error.is_some() && error != self.last_error {
            warn!(
                target: LOG,
                error,
                "cannot reload the TLS stores; keeping the previous ones"
            );
        }
        self.last_error = error;
    }

    fn try_reload(&mut self) -> Result<(), ConfigError> {
        for source in self.settings.sources() {
            self.changed |= source.reload()?;
        }
        if std::mem::take(&mut self.changed) {
            // A new connector has no cached sessions, which would resume with the old certificates.
            self.publish
                .send_replace(self.settings.connector(&self.below)?);
            info!(target: LOG, "reloaded the TLS stores");
        }
        Ok(())
    }
}
