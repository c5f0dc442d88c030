//! The Prometheus text format. Each scrape is rendered from a snapshot rather than a recorder, so
//! the series of a revoked partition end at once. Names are those that `MetricsExporter` yields
//! with `metrics-exporter-prometheus`.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};

use crate::health::{Health, PartitionSnapshot, PartitionStatus};
use crate::metrics::{MetricDefinition, MetricKind, Metrics};
use crate::metrics::{definitions, processor};
use crate::processor::ProcessorMetrics;
use crate::producer::{NodeMetrics, ProducerMetrics, TopicMetrics};

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) struct Exposition {
    client_id: String,
    /// The lines of each metric, by group and name. They must be adjacent, even if the metric has
    /// several scopes.
    families: BTreeMap<(&'static str, &'static str), Family>,
}

struct Family {
    name: String,
    /// The start of each sample's labels.
    client_label: String,
    text: String,
}

impl Exposition {
    pub(super) fn new(client_id: &str) -> Self {
        Self {
            client_id: client_id.to_owned(),
            families: BTreeMap::new(),
        }
    }

    pub(super) fn health(&mut self, health: &Health) {
        self.probes("consumer", "receive", health);
        self.gauge("problems", "Problems in the health report.")
            .sample(&[], health.problems.len());
    }

    pub(super) fn partitions(&mut self, partitions: &[PartitionSnapshot]) {
        let family = self.gauge("partitions", "Assigned partitions by status.");
        for status in PartitionStatus::ALL {
            let count = partitions
                .iter()
                .filter(|partition| partition.status == *status)
                .count();
            family.sample(&[("status", status)], count);
        }
        let family = self.gauge(
            "partition_stalled",
            "1 for each partition that a fault stops.",
        );
        for PartitionSnapshot {
            topic,
            partition,
            status,
            ..
        } in partitions
        {
            if status.is_stalled() {
                family.sample(
                    &[
                        ("topic", &Escaped(topic)),
                        ("partition", partition),
                        ("status", status),
                    ],
                    1,
                );
            }
        }
    }

    pub(super) fn metrics(&mut self, metrics: &Metrics) {
        for metric in metrics.iter_all() {
            let definition = metric.definition;
            let family = self.family(
                definition.group(),
                definition.name(),
                type_name(definition.kind()),
                Help(definition),
            );
            match (&metric.topic.map(Escaped), &metric.partition) {
                (Some(topic), Some(partition)) => {
                    family.sample(&[("topic", topic), ("partition", partition)], metric.value)
                }
                (Some(topic), None) => family.sample(&[("topic", topic)], metric.value),
                (None, _) => match metric.node_tag() {
                    Some(node) => family.sample(&[("node_id", &node)], metric.value),
                    None => family.sample(&[], metric.value),
                },
            }
        }
    }

    pub(super) fn processor(&mut self, metrics: &ProcessorMetrics) {
        for series in processor::series(metrics) {
            let kind = type_name(series.kind);
            let family = self.family(processor::GROUP, series.name, kind, series.meaning);
            match series.route {
                Some(route) => family.sample(&[("route", &Escaped(route))], series.value),
                None => family.sample(&[], series.value),
            }
        }
        let name = processor::HANDLER_TIME;
        let meaning = processor::HANDLER_TIME_MEANING;
        let family = self.family(processor::GROUP, name, "histogram", meaning);
        for (bound, calls) in processor::buckets(metrics) {
            family.suffixed("_bucket", &[("le", &bound)], calls);
        }
        family.suffixed("_sum", &[], metrics.handler_time.sum().as_secs_f64());
        family.suffixed("_count", &[], metrics.handler_time.count());
    }

    pub(super) fn producer_health(&mut self, health: &Health) {
        self.probes("producer", "accept", health);
        let help = "Problems in the producer's health report.";
        self.family("producer", "problems", "gauge", help)
            .sample(&[], health.problems.len());
    }

    pub(super) fn producer(&mut self, metrics: &ProducerMetrics) {
        const GROUP: &str = "producer-metrics";
        for (name, help, value) in [
            (
                "record-send-total",
                "Records that a broker has acknowledged.",
                metrics.record_send_total,
            ),
            (
                "record-retry-total",
                "Records in batches that were retried.",
                metrics.record_retry_total,
            ),
            (
                "record-error-total",
                "Admitted records that have failed.",
                metrics.record_error_total,
            ),
            (
                "record-unknown-total",
                "Failed records that may be in the log.",
                metrics.record_unknown_total,
            ),
            (
                "request-total",
                "Requests of all kinds.",
                metrics.request_total,
            ),
            (
                "response-total",
                "Responses of all kinds.",
                metrics.response_total,
            ),
            (
                "outgoing-byte-total",
                "Bytes of all requests, without the overhead of TLS.",
                metrics.outgoing_byte_total,
            ),
            (
                "incoming-byte-total",
                "Bytes of all responses, without the overhead of TLS.",
                metrics.incoming_byte_total,
            ),
        ] {
            self.family(GROUP, name, "counter", help).sample(&[], value);
        }
        let help = "Free memory for records.";
        self.family(GROUP, "buffer-available-bytes", "gauge", help)
            .sample(&[], metrics.buffer_available_bytes);
        let help = "For how long the oldest record has waited for its result.";
        self.family(GROUP, "oldest-record-seconds", "gauge", help)
            .sample(&[], metrics.oldest_record_age.as_secs_f64());
        let help = "Admitted records that have no result yet.";
        self.family(GROUP, "queued-records", "gauge", help)
            .sample(&[], metrics.queued_records);
        for (topic, metrics) in &metrics.topics {
            self.producer_topic(topic, metrics);
        }
        for (node, metrics) in &metrics.nodes {
            self.producer_node(*node, metrics);
        }
    }

    fn producer_topic(&mut self, topic: &str, metrics: &TopicMetrics) {
        for (name, help, value) in [
            (
                "record-send-total",
                "Records that a broker has acknowledged.",
                metrics.record_send_total,
            ),
            (
                "byte-total",
                "Bytes of acknowledged batches, after compression.",
                metrics.byte_total,
            ),
            (
                "record-retry-total",
                "Records in batches that were retried.",
                metrics.record_retry_total,
            ),
            (
                "record-error-total",
                "Admitted records that have failed.",
                metrics.record_error_total,
            ),
        ] {
            self.family("producer-topic-metrics", name, "counter", help)
                .sample(&[("topic", &Escaped(topic))], value);
        }
    }

    fn producer_node(&mut self, node: i32, metrics: &NodeMetrics) {
        const GROUP: &str = "producer-node-metrics";
        let node = format!("node-{node}");
        for (name, help, value) in [
            (
                "request-total",
                "Requests of all kinds.",
                metrics.request_total,
            ),
            (
                "response-total",
                "Responses of all kinds.",
                metrics.response_total,
            ),
            (
                "outgoing-byte-total",
                "Bytes of all requests, without the overhead of TLS.",
                metrics.outgoing_byte_total,
            ),
            (
                "incoming-byte-total",
                "Bytes of all responses, without the overhead of TLS.",
                metrics.incoming_byte_total,
            ),
            (
                "produce-throttle-time-ms-total",
                "Throttle times in Produce responses.",
                metrics.produce_throttle_time_total.as_millis() as u64,
            ),
        ] {
            self.family(GROUP, name, "counter", help)
                .sample(&[("node_id", &node)], value);
        }
        for (name, help, latency) in [
            (
                "request-latency-avg",
                "Mean milliseconds from a recent request to the start of its response.",
                metrics.request_latency_avg,
            ),
            (
                "request-latency-max",
                "Maximum milliseconds from a recent request to the start of its response.",
                metrics.request_latency_max,
            ),
        ] {
            if let Some(latency) = latency {
                self.family(GROUP, name, "gauge", help)
                    .sample(&[("node_id", &node)], latency.as_secs_f64() * 1e3);
            }
        }
    }

    pub(super) fn finish(self) -> String {
        self.families
            .into_values()
            .map(|family| family.text)
            .collect()
    }

    /// The results of the two probes. `work` is what a ready `client` does with records.
    fn probes(&mut self, client: &'static str, work: &str, health: &Health) {
        let help = format!("0 if the {client} needs a restart, otherwise 1.");
        self.family(client, "live", "gauge", help)
            .sample(&[], u8::from(health.is_live()));
        let help = format!("1 if the {client} can {work} records, otherwise 0.");
        self.family(client, "ready", "gauge", help)
            .sample(&[], u8::from(health.is_ready()));
    }

    fn gauge(&mut self, name: &'static str, help: &str) -> &mut Family {
        self.family("consumer", name, "gauge", help)
    }

    fn family(
        &mut self,
        group: &'static str,
        name: &'static str,
        kind: &str,
        help: impl Display,
    ) -> &mut Family {
        self.families.entry((group, name)).or_insert_with(|| {
            let name = format!("kafka_{group}_{name}").replace('-', "_");
            Family {
                client_label: format!("{{client_id=\"{}\"", Escaped(&self.client_id)),
                text: format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"),
                name,
            }
        })
    }
}

const fn type_name(kind: MetricKind) -> &'static str {
    match kind {
        MetricKind::Counter => "counter",
        MetricKind::Gauge => "gauge",
    }
}

impl Family {
    fn sample(&mut self, labels: &[(&str, &dyn Display)], value: impl Display) {
        self.suffixed("", labels, value);
    }

    fn suffixed(&mut self, suffix: &str, labels: &[(&str, &dyn Display)], value: impl Display) {
        self.text.extend([&*self.name, suffix, &*self.client_label]);
        // Writing to a `String` cannot fail.
        for (name, label) in labels {
            let _ = write!(self.text, ",{name}=\"{label}\"");
        }
        let _ = writeln!(self.text, "}} {value}");
    }
}

/// A metric's description. If the consumer's series shares its name with those of topics or
/// partitions, a sum over all of them counts twice, so the text names the selectors.
struct Help(&'static MetricDefinition);

impl Display for Help {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(metric) = self;
        f.write_str(metric.meaning())?;
        let has_other_scope = definitions().iter().any(|other| {
            (other.group(), other.name()) == (metric.group(), metric.name())
                && other.scope() != metric.scope()
        });
        if has_other_scope {
            f.write_str(
                r#" Select {topic=""} for the whole consumer, or {topic!=""} for its parts."#,
            )?;
        }
        Ok(())
    }
}

/// A label value.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|character| match character {
            '\\' | '"' => write!(f, "\\{character}"),
            '\n' => f.write_str("\\n"),
            _ => f.write_char(character),
        })
    }
}
