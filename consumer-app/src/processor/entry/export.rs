//! The processor's metrics through the facade of the `metrics` crate.

use std::collections::HashMap;
use std::time::Duration;

use ::metrics::{Gauge, Label, counter, describe_counter, describe_gauge, gauge};

use crate::metrics::MetricKind;
use crate::metrics::processor::{self, GROUP, HANDLER_TIME, HANDLER_TIME_MEANING};
use crate::processor::driver::handle::ProcessorHandle;
use crate::reports::ProcessorMetrics;

/// The name and the labels of a series.
type Key = (String, Vec<Label>);

impl ProcessorHandle {
    /// Exports the processor's metrics as `kafka.processor-metrics.*`, and [the
    /// consumer's](crate::ConsumerHandle::export_metrics), at the interval `every` until the
    /// processor stops. Spawn it on a tokio runtime. [`crate::guide::metrics`] lists the series.
    ///
    /// The `metrics` crate cannot receive a finished histogram, so `handler-seconds-bucket` and
    /// `handler-seconds-count` arrive as counters, and `handler-seconds-sum` as a gauge.
    ///
    /// Requires the feature `metrics`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(processor: consumer_app::processor::Processor) {
    /// tokio::spawn(processor.handle().export_metrics(Duration::from_secs(5)));
    /// # }
    /// ```
    pub fn export_metrics(&self, every: Duration) -> impl Future<Output = ()> + Send + use<> {
        let handle = self.clone();
        async move {
            let Some(consumer) = handle.consumer().await else {
                return;
            };
            let mut running = std::pin::pin!(consumer.export_metrics(every));
            let mut exporter = Exporter {
                client_id: consumer.config().client_id(),
                counted: HashMap::new(),
                handler_time: Duration::ZERO,
            };
            let mut export = || exporter.record(&handle.metrics());
            export();
            // The consumer's export completes when the consumer has closed. One more export then
            // reports the final totals.
            while tokio::time::timeout(every, &mut running).await.is_err() {
                export();
            }
            export();
        }
    }
}

/// Passes snapshots of one processor's metrics to the recorder. Only differences are added to a
/// total, because several processors may share its series.
struct Exporter<'a> {
    client_id: &'a str,
    /// Each counter's total at the previous export.
    counted: HashMap<Key, u64>,
    /// The sum of the handler times at the previous export.
    handler_time: Duration,
}

impl Exporter<'_> {
    fn record(&mut self, metrics: &ProcessorMetrics) {
        for series in processor::series(metrics) {
            let route = series
                .route
                .map(|name| Label::new("route", name.to_owned()));
            let key = self.key(series.name, route);
            match series.kind {
                MetricKind::Gauge => gauge(key, series.meaning).set(series.value),
                MetricKind::Counter => self.count(key, series.meaning, series.value as u64),
            }
        }
        // The histograms of the `metrics` crate take single samples, so the buckets are counters.
        // Its counters are integers, so the sum is a gauge.
        let name = |suffix| format!("{HANDLER_TIME}-{suffix}");
        for (bound, calls) in processor::buckets(metrics) {
            let key = self.key(&name("bucket"), Some(Label::new("le", bound)));
            self.count(key, HANDLER_TIME_MEANING, calls);
        }
        let time = &metrics.handler_time;
        let key = self.key(&name("count"), None);
        self.count(key, HANDLER_TIME_MEANING, time.count());
        let previous = std::mem::replace(&mut self.handler_time, time.sum());
        gauge(self.key(&name("sum"), None), HANDLER_TIME_MEANING)
            .increment(time.sum().saturating_sub(previous));
    }

    fn key(&self, name: &str, label: Option<Label>) -> Key {
        let client = Label::new("client-id", self.client_id.to_owned());
        let labels = Vec::from_iter([client].into_iter().chain(label));
        (format!("kafka.{GROUP}.{name}"), labels)
    }

    /// Raises a counter by what its `total` has gained since the previous export.
    fn count(&mut self, key: Key, meaning: &'static str, total: u64) {
        let previous = self.counted.insert(key.clone(), total).unwrap_or(0);
        describe_counter!(key.0.clone(), meaning);
        counter!(key.0, key.1).increment(total.saturating_sub(previous));
    }
}

fn gauge((name, labels): Key, meaning: &'static str) -> Gauge {
    describe_gauge!(name.clone(), meaning);
    gauge!(name, labels)
}
