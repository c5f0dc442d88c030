//! Observing a processor from other tasks.

use std::sync::Arc;

use tokio::sync::watch;

use super::control::EarlyControls;
use crate::ConsumerHandle;
use crate::processor::shared::Shared;
use crate::reports::ProcessorMetrics;

/// Observes and controls a processor; see
/// [`Processor::handle`](crate::processor::Processor::handle). Cheap to clone.
#[derive(Clone)]
pub struct ProcessorHandle {
    /// `None` until the processor has started. The channel closes without a value if the start
    /// fails.
    pub(crate) started: watch::Receiver<Option<Arc<Shared>>>,
    /// The pauses and limits that were set before the start.
    pub(crate) early: EarlyControls,
    /// The route to which this handle's controls are confined.
    pub(crate) route: Option<Arc<str>>,
}

impl ProcessorHandle {
    /// Returns a snapshot: all zeros before the processor starts, and the final totals after it
    /// stops.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(handle: consumer_app::processor::ProcessorHandle) {
    /// for record in handle.metrics().oldest_unfinished {
    ///     if record.age > Duration::from_secs(60) {
    ///         eprintln!("{} is stuck at offset {}", record.partition, record.offset);
    ///     }
    /// }
    /// # }
    /// ```
    pub fn metrics(&self) -> ProcessorMetrics {
        self.shared()
            .map(|shared| shared.metrics())
            .unwrap_or_default()
    }

    /// Waits for the start and returns the underlying consumer, for its metrics, assignment and
    /// lag; `None` if the start failed. Leave commits, seeks, pauses and closing to the processor.
    ///
    /// ```
    /// # async fn example(handle: consumer_app::processor::ProcessorHandle) -> consumer_app::Result<()> {
    /// if let Some(consumer) = handle.consumer().await {
    ///     println!("{}", consumer.health().await);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn consumer(&self) -> Option<ConsumerHandle> {
        Some(self.await_start().await?.consumer.clone())
    }

    /// Returns `None` if the start failed.
    pub(crate) async fn await_start(&self) -> Option<Arc<Shared>> {
        self.started.clone().wait_for(Option::is_some).await.ok()?;
        self.shared()
    }

    pub(crate) fn shared(&self) -> Option<Arc<Shared>> {
        self.started.borrow().clone()
    }
}

impl std::fmt::Debug for ProcessorHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessorHandle").finish_non_exhaustive()
    }
}
