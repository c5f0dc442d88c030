//! Exports the metrics through the `metrics` crate, to any of its exporters.
//!
//! That facade has exporters for most systems, whereas `prometheus-client` would allow only one
//! format.

use std::collections::HashMap;

use ::metrics::{Gauge, Key, KeyName, Label, Level, Metadata, Unit, with_recorder};

use super::{MetricDefinition, MetricKind, MetricValue, Metrics, all_definitions};

const METADATA: Metadata<'static> =
    Metadata::new(module_path!(), Level::INFO, Some(module_path!()));

/// Exports snapshots to the recorder of the [`metrics`](https://docs.rs/metrics/0.24) crate,
/// version 0.24.
///
/// Requires the feature `metrics`.
///
/// The exporter must use the same version, as `metrics-exporter-prometheus` 0.18 does. A recorder
/// of another version receives nothing.
///
/// Names are `kafka.<group>.<name>`, and tags become labels. A recorder keeps a gauge's last value,
/// so stale gauges, such as the lag of a revoked partition, are set to NaN.
///
/// The `metrics` crate cannot remove a series. A recorder's idle timeout, such as
/// `PrometheusBuilder::idle_timeout`, drops those gauges.
///
/// Counters increase by the difference between snapshots, so a replacement consumer continues them.
/// Use one exporter for the lifetime of each consumer.
///
/// [`ConsumerHandle::export_metrics`](crate::ConsumerHandle::export_metrics) exports periodically.
#[derive(Default)]
pub struct MetricsExporter {
    /// The gauges that had a value in the previous snapshot.
    gauges: HashMap<Key, Gauge>,
    /// Each counter's total in the previous snapshot. Only differences are added, because several
    /// consumers may share a counter.
    counted: HashMap<Key, u64>,
}

impl std::fmt::Debug for MetricsExporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let gauges = self.gauges.len();
        f.debug_struct("MetricsExporter")
            .field("gauges", &gauges)
            .finish()
    }
}

impl MetricsExporter {
    /// Registers each metric's description and unit. Call it once, after installing the recorder.
    pub fn describe() {
        with_recorder(|recorder| {
            for definition in all_definitions() {
                let name = KeyName::from(name(definition));
                let unit = unit(definition.unit());
                let meaning = definition.meaning().into();
                match definition.kind() {
                    MetricKind::Counter => recorder.describe_counter(name, unit, meaning),
                    MetricKind::Gauge => recorder.describe_gauge(name, unit, meaning),
                }
            }
        });
    }

    /// Exports one snapshot.
    pub fn record(&mut self, metrics: &Metrics) {
        let former = std::mem::take(&mut self.gauges);
        let counted = std::mem::take(&mut self.counted);
        with_recorder(|recorder| {
            for value in metrics.iter_all() {
                let key = key(&value);
                match value.definition.kind() {
                    MetricKind::Counter => {
                        let counter = recorder.register_counter(&key, &METADATA);
                        // The `metrics` crate's counters are integers, so times are rounded down to
                        // whole units.
                        let total = value.value as u64;
                        // A lower total means that the topic expired and was assigned again between
                        // two snapshots.
                        let before = counted.get(&key).copied().filter(|before| *before <= total);
                        counter.increment(total - before.unwrap_or(0));
                        self.counted.insert(key, total);
                    }
                    MetricKind::Gauge => {
                        let gauge = recorder.register_gauge(&key, &METADATA);
                        gauge.set(value.value);
                        self.gauges.insert(key, gauge);
                    }
                }
            }
        });
        for (key, gauge) in former {
            if !self.gauges.contains_key(&key) {
                gauge.set(f64::NAN);
            }
        }
    }
}

impl Drop for MetricsExporter {
    /// Sets this exporter's gauges to NaN.
    fn drop(&mut self) {
        for gauge in self.gauges.values() {
            gauge.set(f64::NAN);
        }
    }
}

fn name(definition: &MetricDefinition) -> String {
    format!("kafka.{}.{}", definition.group(), definition.name())
}

fn key(value: &MetricValue<'_>) -> Key {
    let mut labels = vec![Label::new("client-id", value.client_id.to_owned())];
    labels.extend(value.node_tag().map(|node| Label::new("node-id", node)));
    if let Some(topic) = value.topic {
        labels.push(Label::new("topic", topic.to_owned()));
    }
    if let Some(partition) = value.partition {
        labels.push(Label::new("partition", partition.to_string()));
    }
    Key::from_parts(name(value.definition), labels)
}

fn unit(unit: &str) -> Option<Unit> {
    match unit {
        "bytes" => Some(Unit::Bytes),
        "ms" => Some(Unit::Milliseconds),
        "s" => Some(Unit::Seconds),
        "requests/s" | "records/s" => Some(Unit::CountPerSecond),
        _ => None,
    }
}
