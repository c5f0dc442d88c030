//! Selects and names the metrics of a push, and turns totals into deltas.
//!
//! Payloads are not compressed.

use std::collections::HashMap;
use std::time::SystemTime;

use super::machine::{Subscription, Temporality};
use super::otlp::{self, Attribute, Point};
use crate::metrics::{MetricDefinition, MetricKind, MetricScope, MetricValue, Metrics};

/// A series' name and attributes.
type Series = (String, Vec<Attribute>);

/// Each counter's total in the last push that carried it, and the time of that push.
#[derive(Debug, Default)]
pub(super) struct Totals(HashMap<Series, (f64, SystemTime)>);

pub(super) struct Payload {
    pub(super) bytes: Vec<u8>,
    /// The basis of the next deltas, unless the broker rejects this payload.
    pub(super) totals: Totals,
    /// The requested metrics that did not fit.
    pub(super) omitted: usize,
}

/// The inputs of a push that are not metrics.
pub(super) struct Push<'a> {
    pub(super) subscription: &'a Subscription,
    pub(super) resource: &'a [Attribute],
    pub(super) previous: &'a Totals,
    /// The time at which the consumer started.
    pub(super) started: SystemTime,
    pub(super) now: SystemTime,
}

impl Push<'_> {
    /// Encodes the requested metrics. If they exceed the size limit, those of partitions are
    /// omitted first.
    pub(super) fn encode(&self, metrics: &Metrics) -> Payload {
        let resource = otlp::resource(self.resource);
        let room = self
            .subscription
            .max_bytes
            .saturating_sub(otlp::ENVELOPE_BYTES + resource.len());
        let mut values: Vec<MetricValue<'_>> = metrics.iter_all().collect();
        values.sort_by_key(|value| match value.definition.scope() {
            MetricScope::Client => 0,
            MetricScope::Topic => 1,
            MetricScope::Partition => 2,
        });
        let mut encoded = Vec::new();
        let mut totals = Totals::default();
        let mut omitted = 0;
        for values in values.chunk_by(|one, next| std::ptr::eq(one.definition, next.definition)) {
            let definition = values[0].definition;
            let name = name(definition);
            let temporality =
                (definition.kind() == MetricKind::Counter).then_some(self.subscription.temporality);
            let mut is_sent = false;
            if self.subscription.includes(&name) {
                let points: Vec<_> = values
                    .iter()
                    .map(|value| self.point(&name, temporality, value))
                    .collect();
                let metric = otlp::metric(&name, temporality, &points);
                is_sent = encoded.len() + metric.len() <= room;
                if is_sent {
                    encoded.extend(metric);
                } else {
                    omitted += 1;
                }
            }
            if temporality.is_none() {
                continue;
            }
            // Only the totals of current series are carried over, and not those of a former topic,
            // for example.
            for value in values {
                let series = (name.clone(), attributes(value));
                let total = if is_sent {
                    Some((value.value, self.now))
                } else {
                    self.previous.0.get(&series).copied()
                };
                if let Some(total) = total {
                    totals.0.insert(series, total);
                }
            }
        }
        Payload {
            // A push without metrics is still sent, because its response reveals a changed
            // subscription.
            bytes: if encoded.is_empty() {
                Vec::new()
            } else {
                otlp::metrics_data(&resource, &encoded)
            },
            totals,
            omitted,
        }
    }

    fn point(
        &self,
        name: &str,
        temporality: Option<Temporality>,
        value: &MetricValue<'_>,
    ) -> Point {
        let series = (name.to_owned(), attributes(value));
        let (before, since) = match (temporality, self.previous.0.get(&series)) {
            (None, _) => (0.0, None),
            (Some(Temporality::Delta), Some(&(total, at))) if total <= value.value => {
                (total, Some(at))
            }
            // The topic has expired and was assigned again, so its counter has restarted.
            (Some(Temporality::Delta), Some(&(_, at))) => (0.0, Some(at)),
            (Some(_), _) => (0.0, Some(self.started)),
        };
        Point {
            attributes: series.1,
            since,
            at: self.now,
            value: value.value - before,
        }
    }
}

/// Derives the telemetry name as Java does. KIP-714 reserves `org.apache.kafka` for Apache's
/// metrics.
fn name(definition: &MetricDefinition) -> String {
    let name = if definition.is_java() {
        let group = definition.group().trim_end_matches("-metrics");
        format!("org.apache.kafka.{group}.{}", definition.name())
    } else {
        format!("consumer_app.{}", definition.name())
    };
    name.replace('-', ".")
}

/// The client id is not among them, because the broker knows it.
fn attributes(value: &MetricValue<'_>) -> Vec<Attribute> {
    let all = [
        ("node_id", value.node_tag()),
        ("topic", value.topic.map(str::to_owned)),
        (
            "partition",
            value.partition.map(|partition| partition.to_string()),
        ),
    ];
    all.into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect()
}
