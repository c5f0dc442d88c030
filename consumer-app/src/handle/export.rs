//! Exports the metrics periodically.

use std::time::Duration;

use super::ConsumerHandle;
use crate::metrics::MetricsExporter;

impl ConsumerHandle {
    /// Exports a snapshot now and at the interval `every`, until the consumer closes. Spawn it on a
    /// tokio runtime with timers enabled. See [`MetricsExporter`].
    ///
    /// Requires the feature `metrics`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // Install a recorder first, such as that of `metrics-exporter-prometheus`.
    /// tokio::spawn(consumer.export_metrics(Duration::from_secs(5)));
    /// # Ok(()) }
    /// ```
    pub fn export_metrics(
        &self,
        every: Duration,
    ) -> impl Future<Output = ()> + Send + 'static + use<> {
        let handle = self.clone();
        async move {
            MetricsExporter::describe();
            let mut exporter = MetricsExporter::default();
            while let Ok(metrics) = handle.metrics().await {
                exporter.record(&metrics);
                tokio::select! {
                    () = tokio::time::sleep(every) => {}
                    () = handle.ended() => break,
                }
            }
        }
    }
}
