//! The logs that a failed run leaves.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Mutex;

use anyhow::{Context, Result};
use tempfile::TempDir;
use tracing_subscriber::EnvFilter;

use super::NODES;
use crate::kafka::Cluster;

/// The log directory of a run, which is kept if the run fails.
#[derive(Debug)]
pub struct Logs(TempDir);

impl Logs {
    /// Sends our consumers' log to a file, filtered by `RUST_LOG`.
    pub fn begin() -> Result<Self> {
        let mut folder = tempfile::tempdir()?;
        folder.disable_cleanup(true);
        let file = File::create(folder.path().join("consumers.log"))?;
        let filter = EnvFilter::try_from_default_env().or_else(|_| EnvFilter::try_new("debug"))?;
        let subscriber = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_writer(Mutex::new(file))
            // Each consumer has its own thread, so the thread id identifies it.
            .with_thread_ids(true)
            .with_ansi(false);
        // If another run in this process has set the subscriber, its file receives both logs.
        let _ = subscriber.try_init();
        Ok(Self(folder))
    }

    /// The directory.
    pub fn folder(&self) -> &Path {
        self.0.path()
    }

    /// Deletes the directory after a success. After a failure, adds the brokers' logs to it and its
    /// path to the error.
    pub fn end<T>(self, kafka: &Cluster, result: Result<T>) -> Result<T> {
        if result.is_ok() {
            self.remove();
            return result;
        }
        self.keep(kafka)?;
        result.with_context(|| format!("the logs are in {}", self.folder().display()))
    }

    /// Copies the brokers' logs, which would otherwise be deleted with the cluster.
    pub fn keep(&self, kafka: &Cluster) -> Result<()> {
        for node in 1..=NODES {
            fs::copy(
                kafka.log(node)?,
                self.folder().join(format!("broker-{node}.log")),
            )?;
        }
        Ok(())
    }

    /// Deletes the directory.
    pub fn remove(mut self) {
        self.0.disable_cleanup(false);
    }
}
