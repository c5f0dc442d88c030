//! Generates `docs/configuration.md` from the keys. The test compares the page, or rewrites it with
//! `UPDATE_DOCS=1`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use crate::key::{ConfigKey, KeyStatus, SECTIONS};
use crate::{compat, producer};

const HEAD: &str = "\
# Configuration

Every key of librdkafka 2.16, of the Java 4.4 consumer, producer and admin client, and of Confluent's schema registry
clients is recognized. [Configuration files](guide/configuration-files.md) describes the sources and the two dialects.
Group keys have no effect without `group.id`. TLS and SASL keys are an error unless `security.protocol` is set.
A consumer accepts any value for the keys under Outputs and Producer; a producer validates them when it starts. A
processor applies only those under Outputs, `enable.idempotence` and `message.max.bytes`.
A producer and a processor with outputs reject `partitioner.class` and `partitioner.ignore.keys`, unless they have Java's
default.
Under Outputs and Producer, the default column gives the value that applies while a key is unset. Elsewhere, none means
that the key is unset, and the last column gives any value that applies instead.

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

/// A section with a list of `items`, wrapped at 120 columns.
fn list(title: &str, items: impl Iterator<Item = String>) -> String {
    let mut text = format!("\n## {title}\n\n");
    for item in items {
        let mut line = "-".to_owned();
        let mut word = String::new();
        for part in item.split(' ') {
            word = word + " " + part;
            // A line must not end within inline code.
            if word.matches('`').count() % 2 == 1 {
                continue;
            }
            if line.len() + word.len() > 120 {
                writeln!(text, "{line}").unwrap();
                line = " ".to_owned();
            }
            line += &std::mem::take(&mut word);
        }
        writeln!(text, "{line}").unwrap();
    }
    text
}

/// Splits a key's description from its last sentence, if that states the value of the unset key.
fn split_default(key: &ConfigKey) -> (&'static str, Option<&'static str>) {
    match key.meaning().split_once(" Default: ") {
        Some((meaning, default)) => (meaning, Some(default.trim_end_matches('.'))),
        None => (key.meaning(), None),
    }
}

fn field_row(key: &ConfigKey) -> [String; 4] {
    let (meaning, effective_default) = split_default(key);
    let default = match key.default_value() {
        None => effective_default.unwrap_or("none").to_owned(),
        Some(value) if value.is_empty() => "empty".to_owned(),
        Some(value) => format!("`{value}`"),
    };
    let values = match key.allowed().as_str() {
        "" => key.type_name().to_owned(),
        values => values.replace(&format!("to {}", i64::MAX), "or more"),
    };
    [
        format!("`{}`", key.name()),
        default,
        values,
        meaning.to_owned(),
    ]
}

fn page() -> String {
    let mut page = HEAD.to_owned();
    for (title, keys) in SECTIONS {
        page += &table(
            title,
            ["key", "default", "values", "meaning"],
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
                let target = match key.meaning() {
                    "" => format!("`{target}`"),
                    note => format!("`{target}`. {note}"),
                };
                aliases.push([name, target]);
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
    page += &table("Aliases", ["key", "sets"], aliases);
    let skipped = skipped
        .iter()
        .map(|(reason, keys)| format!("**{reason}:** {}", keys.join(", ")));
    page += &list("Skipped keys", skipped);
    let rejected = rejected
        .iter()
        .map(|(reason, keys)| format!("{}: {reason}.", keys.join(", ")));
    page += &list("Rejected keys", rejected);
    page
}

#[test]
fn each_key_of_a_producer_states_its_effective_default() {
    for key in producer::KEYS.iter().chain(producer::DEFERRED_KEYS) {
        let (_, default) = split_default(key);
        assert!(default.is_some(), "{}", key.name());
    }
}

#[test]
fn the_documentation_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, page()).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == page(),
        "docs/configuration.md is not up to date: run UPDATE_DOCS=1 cargo test -p consumer-config documentation"
    );
}
