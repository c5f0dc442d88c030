//! DescribeConfigs and IncrementalAlterConfigs for topics.

use anyhow::{Context, Result};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::versions;
use crate::engine::Pair;
use crate::requests::configs::{APPEND, Change, DELETE, SET, SUBTRACT, alter, describe};
use crate::requests::{Produce, text};

const TOPIC: &str = "configs";
const DESCRIBE: i16 = 4;
const ALTER: i16 = 1;

/// Each is tried for every key.
const VALUES: [&str; 20] = [
    "",
    " 7 ",
    "-3",
    "-2",
    "-1",
    "0",
    "1",
    "3",
    "10",
    "23",
    "0.25",
    "2147483647",
    "2147483648",
    "TRUE",
    "gzip",
    "compact, delete",
    "LogAppendTime",
    "*",
    "0:1,1:2",
    "no value",
];

pub(crate) async fn run(pair: &mut Pair) -> Result<()> {
    let settings = [
        ("retention.ms", "86400000"),
        ("cleanup.policy", "delete,compact"),
    ];
    pair.create_with(TOPIC, &[&[1]], &settings).await?;
    for version in versions::<DescribeConfigsRequest>() {
        for topic in [TOPIC, "configs-absent", "configs invalid", ""] {
            pair.compare(format!("topic {topic:?}"), version, |_| describe(topic))
                .await?;
        }
        for keys in [&["segment.ms", "no key"] as &[&str], &["no key"], &[]] {
            let mut request = describe(TOPIC);
            request.resources[0].configuration_keys =
                Some(keys.iter().copied().map(text).collect());
            pair.compare(format!("keys {keys:?}"), version, |_| request.clone())
                .await?;
        }
    }
    for version in versions::<IncrementalAlterConfigsRequest>() {
        rejections(pair, version).await?;
    }
    values(pair).await?;
    changes(pair).await
}

async fn rejections(pair: &mut Pair, version: i16) -> Result<()> {
    let valid = ("segment.ms", SET, Some("5000"));
    let cases: [(&str, &str, &[Change]); 9] = [
        ("no change", TOPIC, &[]),
        ("a missing topic", "configs-absent", &[valid]),
        ("an invalid topic name", "configs invalid", &[valid]),
        (
            "an unknown key",
            TOPIC,
            &[valid, ("no key", SET, Some("1"))],
        ),
        (
            "an invalid value",
            TOPIC,
            &[valid, ("flush.ms", SET, Some("soon"))],
        ),
        ("a null value", TOPIC, &[("segment.ms", SET, None)]),
        ("a key twice", TOPIC, &[valid, valid]),
        (
            "an addition to a number",
            TOPIC,
            &[("segment.ms", APPEND, Some("1"))],
        ),
        (
            "deleting an unknown key",
            TOPIC,
            &[("no key", DELETE, None)],
        ),
    ];
    for (case, topic, changes) in cases {
        pair.compare(case, version, |_| alter(topic, changes))
            .await?;
    }
    let mut twice = alter(TOPIC, &[valid]);
    twice.resources.extend(twice.resources.clone());
    pair.compare("a topic twice", version, |_| twice.clone())
        .await
        .map(drop)
}

/// Only validates, so that the cases do not depend on each other.
async fn values(pair: &mut Pair) -> Result<()> {
    let described = pair
        .compare("all keys", DESCRIBE, |_| describe(TOPIC))
        .await?;
    for config in &described.real.context("no response")?.results[0].configs {
        for value in VALUES {
            let key = config.name.as_str();
            let request = alter(TOPIC, &[(key, SET, Some(value))]).with_validate_only(true);
            pair.compare(format!("{key}={value}"), ALTER, |_| request.clone())
                .await?;
        }
    }
    Ok(())
}

async fn changes(pair: &mut Pair) -> Result<()> {
    let cases: [(&str, &[Change]); 5] = [
        (
            "set",
            &[
                ("min.cleanable.dirty.ratio", SET, Some("1")),
                ("preallocate", SET, Some(" TRUE")),
            ],
        ),
        ("subtract", &[("cleanup.policy", SUBTRACT, Some("compact"))]),
        (
            "append",
            &[("cleanup.policy", APPEND, Some("delete,compact"))],
        ),
        (
            "delete",
            &[
                ("cleanup.policy", DELETE, None),
                ("retention.ms", DELETE, None),
            ],
        ),
        ("a limit", &[("max.message.bytes", SET, Some("10"))]),
    ];
    for (number, (case, changes)) in (1..).zip(cases) {
        // This value shows when the node has received the change.
        let marker = number.to_string();
        let changes = [changes, &[("file.delete.delay.ms", SET, Some(&marker))]].concat();
        pair.compare(case, ALTER, |_| alter(TOPIC, &changes))
            .await?;
        pair.real
            .wait_until(1, &describe(TOPIC), DESCRIBE, |response| {
                let mut configs = response.results.iter().flat_map(|result| &result.configs);
                configs.any(|it| {
                    &*it.name == "file.delete.delay.ms" && it.value.as_deref() == Some(&marker)
                })
            })
            .await?;
        pair.compare(format!("after {case}"), DESCRIBE, |_| describe(TOPIC))
            .await?;
    }
    let batch = pair.batch(&["record"]).build();
    pair.produce("over the new limit", 9, &Produce::to(TOPIC, 0, &batch))
        .await
}
