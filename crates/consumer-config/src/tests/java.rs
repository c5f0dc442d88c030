//! Comparisons with the Java client 4.4.0 and the JDK. `java/ConfigOracle.java` recorded their
//! results for the same input.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{sasl, tls, with};
use crate::key::{Slot, find};
use crate::offset_reset::parse_duration;
use crate::properties::entries;
use crate::{ConfigError, ConsumerConfig, KeyStatus};

const KEYS: &str = include_str!("java/keys.tsv");
const PROPERTIES: &str = include_str!("java/properties.jsonl");
const DURATIONS: &str = include_str!("java/durations.tsv");

struct JavaKey {
    name: &'static str,
    type_name: String,
    default: &'static str,
    accepts: Vec<bool>,
}

fn java_keys() -> impl Iterator<Item = JavaKey> {
    KEYS.lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| {
            let [name, type_name, default, _validator, marks] =
                line.split('\t').collect::<Vec<_>>()[..]
            else {
                panic!("{line}");
            };
            JavaKey {
                name,
                type_name: type_name.to_lowercase(),
                default,
                accepts: marks.chars().map(|mark| mark == 'y').collect(),
            }
        })
}

fn java_values() -> Vec<String> {
    let line = KEYS
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("# values\t"))
        .unwrap();
    serde_json::from_str(line).unwrap()
}

#[test]
fn every_key_of_the_java_consumer_is_known() {
    let java: BTreeSet<_> = java_keys().map(|key| key.name).collect();
    let ours: BTreeSet<_> = ConsumerConfig::keys().map(|key| key.name()).collect();
    assert_eq!(
        java.difference(&ours).collect::<Vec<_>>(),
        Vec::<&&str>::new()
    );
    assert_eq!(java.len(), 120);
}

#[test]
fn types_and_defaults_are_those_of_java() {
    // These keys have a different default here.
    let different = BTreeMap::from([
        ("receive.buffer.bytes", "-1"), // 64 KiB limit throughput at high latency
        ("send.buffer.bytes", "-1"),    // and so do 128 KiB
        ("metric.reporters", ""),       // there is no JMX
        (
            "key.deserializer",
            "org.apache.kafka.common.serialization.ByteArrayDeserializer",
        ),
        (
            "value.deserializer",
            "org.apache.kafka.common.serialization.ByteArrayDeserializer",
        ),
        ("partition.assignment.strategy", "range,cooperative-sticky"), // the same two, by name
        ("share.acquire.mode", "record_limit"),
        ("auto.offset.reset", "earliest"),
        ("isolation.level", "read_committed"),
        ("allow.auto.create.topics", "false"),
    ]);
    for java in java_keys() {
        let key = find(java.name).unwrap();
        assert_eq!(key.type_name(), java.type_name, "{}", java.name);
        let default = key.default_value().unwrap_or_default();
        match different.get(java.name) {
            Some(ours) => assert_eq!(
                (default.as_str(), default == java.default),
                (*ours, false),
                "{}",
                java.name
            ),
            None if default.is_empty() && matches!(key.status(), KeyStatus::Skipped(_)) => {}
            None => assert_eq!(
                default,
                java.default.replace("null", "").replace("<required>", ""),
                "{}",
                java.name
            ),
        }
    }
}

#[test]
fn values_are_accepted_or_rejected_as_in_java() {
    // Java's `ConfigDef` accepts values for these keys that this client rejects.
    let mut stricter = BTreeMap::from([
        (
            "bootstrap.servers",
            "Java validates the entries later, just as strictly",
        ),
        ("group.id", "Java rejects an empty one later"),
        ("group.instance.id", "Java checks the characters later"),
        ("group.remote.assignor", "an empty name selects no assignor"),
        (
            "partition.assignment.strategy",
            "Java looks for the class later",
        ),
        (
            "heartbeat.interval.ms",
            "Java rejects negative ones later, and 0 would be a busy loop",
        ),
        (
            "session.timeout.ms",
            "Java rejects it later, by comparison with the heartbeat",
        ),
        (
            "socket.connection.setup.timeout.ms",
            "with 0, every connection would time out",
        ),
        (
            "socket.connection.setup.timeout.max.ms",
            "with 0, every connection would time out",
        ),
        ("send.buffer.bytes", "0 fails in Java when it connects"),
        ("receive.buffer.bytes", "0 fails in Java when it connects"),
    ]);
    stricter.extend(tls::STRICTER.iter().chain(sasl::STRICTER).copied());
    let laxer = [
        "allow.auto.create.topics",
        "auto.offset.reset",
        "check.crcs",
        "enable.auto.commit",
        "isolation.level",
    ]
    .map(|key| (key, "librdkafka's spellings"));
    let mut compared = 0;
    let mut seen_stricter = BTreeSet::new();
    let values = java_values();
    for java in java_keys().filter(|java| matches!(find(java.name).unwrap().slot, Slot::Field(_))) {
        for (value, java_accepts) in values.iter().zip(&java.accepts) {
            let accepts = with(java.name, value).is_ok();
            compared += 1;
            if accepts == *java_accepts {
                continue;
            }
            if accepts {
                let mut laxer = laxer.iter().chain(tls::LAXER).chain(sasl::LAXER);
                assert!(
                    laxer.any(|(key, _)| *key == java.name),
                    "{}={value} is accepted, but Java rejects it",
                    java.name
                );
                continue;
            }
            assert!(
                stricter.contains_key(java.name),
                "{}={value} is rejected, but Java accepts it",
                java.name
            );
            seen_stricter.insert(java.name);
        }
    }
    assert_eq!(
        seen_stricter.into_iter().collect::<Vec<_>>(),
        stricter.keys().copied().collect::<Vec<_>>()
    );
    assert!(compared >= 69 * 42);
}

#[derive(serde::Deserialize)]
struct JavaProperties {
    text: String,
    /// Null if Java throws an exception, or returns half a surrogate pair, which a Rust string
    /// cannot hold.
    pairs: Option<Vec<(String, String)>>,
}

#[test]
fn properties_are_read_as_java_does() {
    for line in PROPERTIES.lines() {
        let java: JavaProperties = serde_json::from_str(line).unwrap();
        let read: Result<BTreeMap<_, _>, _> = entries(&java.text).collect();
        match java.pairs {
            None => assert!(
                matches!(read, Err(ConfigError::Syntax { line: 1, .. })),
                "{line}: {read:?}"
            ),
            Some(pairs) => assert_eq!(
                read.unwrap().into_iter().collect::<Vec<_>>(),
                pairs,
                "{line}"
            ),
        }
    }
}

#[test]
fn durations_are_read_as_java_does() {
    for line in DURATIONS.lines() {
        let (text, java) = line.split_once('\t').unwrap();
        let text: String = serde_json::from_str(text).unwrap();
        let java = java.split_once('.').map(|(seconds, nanos)| {
            Duration::new(seconds.parse().unwrap(), nanos.parse().unwrap())
        });
        assert_eq!(parse_duration(&text), java, "{line}");
    }
}
