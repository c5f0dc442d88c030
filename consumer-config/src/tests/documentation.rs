//! Generates `docs/configuration.md` from the keys. The test compares the page, or rewrites it with `UPDATE_DOCS=1`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use crate::compat;
use crate::key::{ConfigKey, KeyStatus, SECTIONS};

const HEAD: &str = "\
# Configuration

Every key of librdkafka 2.16 and of the Java 4.4 consumer, producer and admin client is recognized, as are those of Confluent's schema registry
clients. `max.decompressed.batch.bytes` exists only in this client. [Configuration files](guide/configuration-files.md) describes the sources
and where the two dialects differ.

Group keys have no effect without `group.id`, as in Java; TLS and SASL keys have none unless `security.protocol` enables them.

This page is generated from the code: `UPDATE_DOCS=1 cargo test -p consumer-config documentation`.
";

fn table<const N: usize>(
    title: &str,
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut text = format!(
        "\n## {title}\n\n| {} |\n|{}\n",
        header.join(" | "),
        "---|".repeat(N)
    );
    for row in rows {
        writeln!(
            text,
            "| {} |",
            row.map(|cell| cell.replace('|', "\\|")).join(" | ")
        )
        .unwrap();
    }
    text
}

fn field_row(key: &ConfigKey) -> [String; 5] {
    let default = match key.default_value() {
        None => "none".to_owned(),
        Some(value) if value.is_empty() => "empty".to_owned(),
        Some(value) => format!("`{value}`"),
    };
    [
        format!("`{}`", key.name()),
        key.type_name().to_owned(),
        default,
        key.allowed(),
        key.meaning().to_owned(),
    ]
}

fn page() -> String {
    let mut page = HEAD.to_owned();
    for (title, keys) in SECTIONS {
        page += &table(
            title,
            ["key", "type", "default", "valid", "meaning"],
            keys.iter().map(field_row),
        );
    }
    let (mut others, mut aliases) = (Vec::new(), Vec::new());
    let [mut skipped, mut rejected] = [const { BTreeMap::<String, Vec<String>>::new() }; 2];
    for key in compat::keys() {
        let name = format!("`{}`", key.name());
        let with_values = match key.allowed().as_str() {
            "" | "empty" => name.clone(),
            values => format!("{name} (accepts {values})"),
        };
        match key.status() {
            KeyStatus::Supported => others.push([name, key.meaning().to_owned()]),
            KeyStatus::Alias(target) => {
                aliases.push([name, format!("`{target}`"), key.meaning().to_owned()])
            }
            KeyStatus::Skipped(reason) => skipped.entry(reason.to_owned()).or_default().push(name),
            KeyStatus::Refused(reason) => rejected
                .entry(reason.to_owned())
                .or_default()
                .push(with_values),
            KeyStatus::NotYet(what) => rejected
                .entry(format!("not supported yet: {what}"))
                .or_default()
                .push(with_values),
        }
    }
    page += &table("Placeholders and prefixes", ["key", "meaning"], others);
    page += &table("Aliases", ["key", "sets", "note"], aliases);
    for (title, groups) in [("Skipped keys", skipped), ("Rejected keys", rejected)] {
        page += &table(
            title,
            ["reason", "keys"],
            groups
                .into_iter()
                .map(|(reason, keys)| [reason, keys.join(", ")]),
        );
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
        "docs/configuration.md is not up to date: run UPDATE_DOCS=1 cargo test -p consumer-config documentation"
    );
}
