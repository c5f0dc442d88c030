//! Generates `docs/metrics.md` from the table. The test compares the page, or rewrites it with `UPDATE_DOCS=1`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use super::super::{MetricKind, all_definitions};
use super::left_out;

const HEAD: &str = "\
# Metrics

`consumer.metrics()` returns a snapshot, as typed fields and under the names of the Java client 4.4 (`Metrics::iter`,
or `Metrics::iter_nodes` for `consumer-node-metrics`). [Monitoring](guide/monitoring.md) explains how to export them.
An exported name is `kafka.<group>.<name>`, which Prometheus shows as
`kafka_consumer_fetch_manager_metrics_records_lag_max`, with tags as labels. The series of a
[processor](guide/monitoring.md#processor) and of a [producer](guide/monitoring.md#producer) are on that page.

- Every metric has the tag `client-id`, besides those in the tables. As in Java, broker 1 has the tag `node-id=node-1`.
  Connections to bootstrap addresses count only in `consumer-metrics`.
- Totals count since the consumer was created. Averages, extremes and rates cover the last 30 to 60 s, as in Java.
- An unknown value is absent, where Java reports NaN or -1.
- Counting costs nothing per record: it is done once per response, and once per poll and partition.

This page is generated from the code: `UPDATE_DOCS=1 cargo test -p consumer-app documentation`.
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
    page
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
