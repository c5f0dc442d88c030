//! `docs/configuration.md` is written from the keys; with `UPDATE_DOCS=1` in the environment this test writes it.

use std::fmt::Write as _;
use std::path::Path;

use crate::config::compat;
use crate::config::key::{KeyStatus, SECTIONS};

const HEAD: &str = "\
# Configuration

Every key of the Java consumer (4.4) is recognized, as are librdkafka's `enable.partition.eof` and `enable.auto.offset.store`,
and three of our own: `buffer.memory`, `max.decompressed.batch.bytes` and
`io.threads`. Keys come from code, a `.properties` file, a TOML or JSON table (flat dotted keys or nested tables), or from the environment
(`KAFKA_FETCH_MIN_BYTES` for `fetch.min.bytes`). Unknown keys and invalid values are errors, and are reported together.

A key marked *rejected* or *not yet* accepts only its default or the values under *valid*; anything else is an error. Group keys have no effect
without `group.id`, as in Java; TLS and SASL keys have none unless `security.protocol` enables them.

This page is generated from the code: `UPDATE_DOCS=1 cargo test -p consumer-app documentation`.
";

fn page() -> String {
    let sections = SECTIONS
        .iter()
        .map(|(title, keys)| (*title, Vec::from_iter(*keys)))
        .chain([("Keys of other clients", compat::keys().collect())]);
    let mut page = HEAD.to_owned();
    for (title, keys) in sections {
        write!(page, "\n## {title}\n\n| key | type | default | valid | status | meaning |\n|---|---|---|---|---|---|\n").unwrap();
        for key in keys {
            let status = match key.status() {
                KeyStatus::Supported => "supported".to_owned(),
                KeyStatus::Alias(target) => format!("alias of `{target}`"),
                KeyStatus::Skipped(reason) => format!("skipped: {reason}"),
                KeyStatus::NotYet(what) => format!("not yet: {what}"),
                KeyStatus::Refused(reason) => format!("rejected: {reason}"),
            };
            let default = match key.default_value() {
                None => "none".to_owned(),
                Some(value) if value.is_empty() => "empty".to_owned(),
                Some(value) => format!("`{value}`"),
            };
            let cells = [
                format!("`{}`", key.name()),
                key.type_name().to_owned(),
                default,
                key.allowed(),
                status,
                key.meaning().to_owned(),
            ];
            writeln!(
                page,
                "| {} |",
                cells.map(|cell| cell.replace('|', "\\|")).join(" | ")
            )
            .unwrap();
        }
    }
    page
}

#[test]
fn the_documentation_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/configuration.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, page()).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == page(),
        "docs/configuration.md is not up to date: run UPDATE_DOCS=1 cargo test -p consumer-app documentation"
    );
}
