//! The health, the metrics and the telemetry's id.

use super::ConsumerHandle;
use crate::error::Result;
use crate::health::{ErrorText, Health, Snapshot};
use crate::metrics::Metrics;

impl ConsumerHandle {
    /// Returns the consumer's liveness and readiness, with the problems behind them. It does not
    /// take errors away from `poll`.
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

    /// Returns the state of each partition and broker, the memory budget and the group. It costs
    /// one message per actor, and time proportional to the number of assigned partitions.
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
        Snapshot::collect(&self.ports, &self.config, &self.history, errors).await
    }

    /// Returns a snapshot of the metrics. Its only cost is at most one message per actor.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let metrics = consumer.metrics().await?;
    /// println!("{} records consumed", metrics.records_consumed());
    /// for (partition, progress) in &metrics.partitions {
    ///     println!("{partition}: lag {:?}", progress.lag);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`](crate::Error::Closed).
    pub fn metrics(&self) -> impl Future<Output = Result<Metrics>> + Send + 'static + use<> {
        self.ports.metrics(&self.config)
    }

    /// The id under which the brokers know this consumer's telemetry (KIP-714), in the form that
    /// Kafka's tools take; Java's `clientInstanceId`. It is `None` until a broker has assigned one,
    /// and always with `enable.metrics.push=false` or in a cluster without a telemetry plugin.
    ///
    /// A push that would exceed the broker's `telemetry.max.bytes` omits the metrics of partitions
    /// first, with a warning. `close` sends a last push without waiting for the response, so that
    /// push can be lost.
    ///
    /// ```
    /// # fn example(consumer: &consumer_app::Consumer) {
    /// if let Some(id) = consumer.client_instance_id() {
    ///     println!("to select this consumer, match client_instance_id={id}");
    /// }
    /// # }
    /// ```
    pub fn client_instance_id(&self) -> Option<&str> {
        self.ports.telemetry.instance_id.get().map(String::as_str)
    }
}
