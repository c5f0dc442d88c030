//! Generates `docs/metrics.md` from the table. The test compares the page, or rewrites it with
//! `UPDATE_DOCS=1`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use super::super::{MetricKind, all_definitions};
use super::left_out;

const HEAD: &str = "\
# Metrics

`consumer.metrics()` returns a snapshot, as typed fields and under the names of the Java client 4.4 (`Metrics::iter`, or
`Metrics::iter_nodes` for `consumer-node-metrics`). [Running a service](guide/operations.md#alerts) explains how to
export them. An exported name is `kafka.<group>.<name>`, which Prometheus shows as
`kafka_consumer_fetch_manager_metrics_records_lag_max`, with tags as labels. The series of a [processor](#processor) and
of a [producer](#producer) are at the end.

- Every metric has the tag `client-id`, besides those in the tables. As in Java, broker 1 has the tag `node-id=node-1`.
  Connections to bootstrap addresses count only in `consumer-metrics`.
- Totals count since the consumer was created. Averages, extremes and rates cover the last 30 to 60 s, as in Java.
- An unknown value is absent, where Java reports NaN or -1.
- Counting costs nothing per record: it is done once per response, and once per poll and partition.

This page is generated from the code: `UPDATE_DOCS=1 cargo test -p consumer-app documentation`.
";

/// The series that the table does not define.
const TAIL: &str = "
## Health

Only the [inspector](guide/operations.md#inspector) has these gauges. Like the series below, they have the label
`client_id`, which is empty until a processor has started.

| `kafka_consumer_` | value |
|---|---|
| `live`, `ready` | 1 or 0 |
| `problems` | the number of problems; 0 when healthy |
| `partitions{status}` | assigned partitions with that [status](guide/troubleshooting.md#why-a-partition-is-not-advancing) |
| `partition_stalled{topic,partition,status}` | 1, for stalled partitions only |

## Processor

| `kafka_processor_metrics_` | type | value |
|---|---|---|
| `records_in_flight`, `records_waiting`, `records_retrying` | gauge | records that are being handled, that wait for a handler, and that wait for a retry |
| `held_bytes` | gauge | their memory |
| `oldest_unfinished_seconds` | gauge | the age of the oldest record that holds back a commit |
| `failing_keys` | gauge | keys whose latest call counted as an outage |
| `calls_running{route}`, `concurrency{route}` | gauge | running calls, and their limit |
| `next_due_seconds{route}` | gauge | the time until the next [delayed](guide/processor.md#delay) record is due; 0 if none is waiting |
| `paused{route}`, `breaker_open{route}` | gauge | 1 or 0 |
| `succeeded_total`, `skipped_total`, `dead_letters_total` | counter | finished records, by outcome |
| `retries_total` | counter | failed calls for which a retry was scheduled |
| `consumer_errors_total` | counter | poll and commit errors that did not stop the processor |
| `transactions_committed_total`, `transactions_aborted_total`, `transactions_fenced_total` | counter | [transactions](guide/exactly-once.md); the last are the aborts for a stale generation |
| `produce_throttle_time_ms_total` | counter | the time for which a quota has throttled the writes of transactions |
| `records_uncommitted` | gauge | finished records whose outputs wait for a transaction |
| `handler_seconds` | histogram | the duration of the calls that have ended |

The label `route` is absent without routes. `processor.handle().metrics()` returns these values, and names each
partition's oldest unfinished record.

## Producer

`Inspector::for_producer(producer)` serves these series. `Inspector::producer_metrics(producer)` adds them to those of a
consumer, with the consumer's `client_id`. `producer.metrics()` returns the values of the metrics, with those of each
topic in `topics`, and of each broker in `nodes`.

| `kafka_producer_` | type | value |
|---|---|---|
| `live`, `ready` | gauge | 1 or 0, like the [probes](guide/operations.md#a-service-that-only-produces) |
| `problems` | gauge | the problems in its [health](guide/producing.md#when-a-send-fails); 1 if it is closed or does not respond |
| `metrics_record_send_total`, `metrics_record_retry_total` | counter | acknowledged records, and retried records |
| `metrics_record_error_total`, `metrics_record_unknown_total` | counter | records that failed after the producer had buffered them, and those of them that may be in the topic nevertheless |
| `metrics_request_total`, `metrics_response_total` | counter | requests of all kinds, including retries, and their responses |
| `metrics_outgoing_byte_total`, `metrics_incoming_byte_total` | counter | their bytes, after compression and without the overhead of TLS |
| `metrics_buffer_available_bytes` | gauge | the free memory for records |
| `metrics_oldest_record_seconds` | gauge | for how long the oldest record has waited for its result |
| `metrics_queued_records` | gauge | the buffered records that have no result yet, including those in flight |
| `topic_metrics_record_send_total{topic}`, `topic_metrics_byte_total{topic}` | counter | acknowledged records, and the size of their batches after compression. Java counts both at each attempt |
| `topic_metrics_record_retry_total{topic}`, `topic_metrics_record_error_total{topic}` | counter | retried records, and failed records, also for a missing or denied topic |
| `node_metrics_request_total{node_id}`, `node_metrics_response_total{node_id}` | counter | requests of all kinds to one broker, and their responses |
| `node_metrics_outgoing_byte_total{node_id}`, `node_metrics_incoming_byte_total{node_id}` | counter | their bytes |
| `node_metrics_request_latency_avg{node_id}`, `node_metrics_request_latency_max{node_id}` | gauge | the milliseconds from a request to the start of its response; absent after a minute without one |
| `node_metrics_produce_throttle_time_ms_total{node_id}` | counter | the throttle times in the broker's Produce responses. Java has no such metric for each broker |

A topic's series begin with its first result or retry. Like its metadata, they are dropped when the topic has had no
record for `metadata.max.age.ms`, and then begin again at 0.
";

fn page() -> String {
    let mut page = HEAD.to_owned();
    let mut groups = Vec::new();
    for definition in all_definitions() {
        let section = (definition.is_java(), definition.group());
        if !groups.contains(&section) {
            groups.push(section);
        }
    }
    for (is_java, group) in groups {
        let of = if is_java { "" } else { ", additional" };
        write!(
            page,
            "\n## {group}{of}\n\n| name | tags | type | unit | meaning |\n|---|---|---|---|---|\n"
        )
        .unwrap();
        let own = |metric: &&super::MetricDefinition| {
            (metric.is_java(), metric.group()) == (is_java, group)
        };
        for metric in all_definitions().filter(own) {
            let kind = match metric.kind() {
                MetricKind::Counter => "counter",
                MetricKind::Gauge => "gauge",
            };
            let tags = metric.tags();
            assert_eq!(tags[0], "client-id");
            let (name, tags) = (metric.name(), tags[1..].join(", "));
            let (unit, meaning) = (metric.unit(), metric.meaning());
            writeln!(page, "| `{name}` | {tags} | {kind} | {unit} | {meaning} |").unwrap();
        }
    }
    page.push_str(
        "\n## Java metrics not provided\n\n| group | names | tags | why |\n|---|---|---|---|\n",
    );
    let mut reasons: BTreeMap<(String, String, &str), Vec<String>> = BTreeMap::new();
    for ((group, name, tags), reason) in left_out() {
        reasons.entry((group, tags, reason)).or_default().push(name);
    }
    for ((group, tags, reason), names) in reasons {
        let names = names.join("`, `");
        let tags = Vec::from_iter(tags.split(',').filter(|tag| *tag != "client-id")).join(", ");
        writeln!(page, "| {group} | `{names}` | {tags} | {reason} |").unwrap();
    }
    page + TAIL
}

#[test]
fn the_documentation_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/metrics.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, page()).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == page(),
        "docs/metrics.md is not up to date: run UPDATE_DOCS=1 cargo test -p consumer-app documentation"
    );
}
