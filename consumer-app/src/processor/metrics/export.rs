//! The processor's metrics through the facade of the `metrics` crate.

use std::time::Duration;

use ::metrics::{counter, gauge};

use super::{ProcessorHandle, ProcessorMetrics};

impl ProcessorHandle {
    /// Exports the processor's metrics as `kafka.processor-metrics.*`, and [the consumer's](crate::ConsumerHandle::export_metrics), at
    /// the interval `every` until the processor stops. Spawn it on a tokio runtime.
    ///
    /// Requires the feature `metrics`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(processor: consumer_app::processor::Processor) {
    /// tokio::spawn(processor.handle().export_metrics(Duration::from_secs(5)));
    /// # }
    /// ```
    pub fn export_metrics(
        &self,
        every: Duration,
    ) -> impl Future<Output = ()> + Send + 'static + use<> {
        let handle = self.clone();
        async move {
            let Some(consumer) = handle.consumer().await else {
                return;
            };
            let mut running = std::pin::pin!(consumer.export_metrics(every));
            let mut previous = ProcessorMetrics::default();
            let mut export = || {
                let current = handle.metrics();
                record(consumer.config().client_id(), &previous, &current);
                previous = current;
            };
            export();
            while tokio::time::timeout(every, &mut running).await.is_err() {
                export();
            }
            export();
        }
    }
}

fn record(client_id: &str, previous: &ProcessorMetrics, current: &ProcessorMetrics) {
    let labels = [("client-id", client_id.to_owned())];
    let oldest = current
        .oldest_unfinished
        .iter()
        .map(|record| record.age)
        .max();
    for (name, value) in [
        ("records-in-flight", current.in_flight as f64),
        ("records-waiting", current.waiting as f64),
        ("records-retrying", current.retrying as f64),
        ("held-bytes", current.held_bytes as f64),
        (
            "oldest-unfinished-seconds",
            oldest.unwrap_or_default().as_secs_f64(),
        ),
    ] {
        gauge!(format!("kafka.processor-metrics.{name}"), &labels).set(value);
    }
    for (name, increase) in [
        ("succeeded", current.succeeded - previous.succeeded),
        ("retries", current.retries - previous.retries),
        ("skipped", current.skipped - previous.skipped),
        ("dead-letters", current.dead_letters - previous.dead_letters),
        (
            "consumer-errors",
            current.consumer_errors - previous.consumer_errors,
        ),
    ] {
        counter!(format!("kafka.processor-metrics.{name}-total"), &labels).increment(increase);
    }
}
