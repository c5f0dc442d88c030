//! Liveness, readiness, and why each partition is or is not advancing.
//!
//! [`ConsumerHandle::health`] is for probes and [`ConsumerHandle::snapshot`] for diagnosis. Both read the consumer's own state
//! and send no request to a broker. All types here implement [`serde::Serialize`]. See [`crate::guide::health`].

mod age;
mod assess;
mod bounds;
mod catch_up;
mod history;
mod partition;
mod processor;
mod producer;
mod reports;
mod rest;
mod share;
mod snapshot;
mod standstill;
mod verdict;

pub(crate) use self::age::Ages;
pub(crate) use self::history::History;
pub use self::partition::{PartitionSnapshot, PartitionStatus};
pub(crate) use self::processor::ErrorText;
pub use self::processor::{BlockingRecord, ProcessorSnapshot, RouteSnapshot};
use self::reports::Reports;
pub use self::snapshot::{
    BrokerSnapshot, FetchSessionSnapshot, GroupSnapshot, MemorySnapshot, Rebalance, RebalanceKind,
    Snapshot,
};
pub use self::verdict::{Health, HealthStatus, Problem, ProblemKind};
use crate::{ConsumerHandle, Result};

impl ConsumerHandle {
    /// Returns the consumer's liveness and readiness, with the problems behind them. It does not take errors away from `poll`.
    ///
    /// ```
    /// # async fn example(consumer: consumer_app::ConsumerHandle) {
    /// let health = consumer.health().await;
    /// if !health.is_ready() {
    ///     eprintln!("{health}");
    /// }
    /// # }
    /// ```
    pub fn health(&self) -> impl Future<Output = Health> + Send + 'static + use<> {
        let snapshot = self.snapshot();
        async move {
            match snapshot.await {
                Ok(snapshot) => snapshot.health,
                Err(error) => Health::stopped(error),
            }
        }
    }

    /// Returns the state of each partition and broker, the memory budget and the group. It costs one message per actor, and time
    /// proportional to the number of assigned partitions.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for partition in consumer.snapshot().await?.partitions {
    ///     if partition.status.is_stalled() {
    ///         eprintln!("{}-{}: {}", partition.topic, partition.partition, partition.status);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`](crate::Error::Closed), [`Error::Failed`](crate::Error::Failed).
    pub fn snapshot(&self) -> impl Future<Output = Result<Snapshot>> + Send + 'static + use<> {
        let handle = self.clone();
        async move { handle.snapshot_with(ErrorText::Hidden).await }
    }

    pub(crate) async fn snapshot_with(&self, errors: ErrorText) -> Result<Snapshot> {
        Ok(Snapshot::new(self, &Reports::collect(self).await?, errors))
    }
}
