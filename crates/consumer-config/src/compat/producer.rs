//! Keys of Java's producer and admin client, of older consumers and of plug-ins.

use super::{NONE, PRODUCER, alias, rejected, row, skipped};
use crate::key::{ConfigKey, KeyStatus};

const REMOVED: &str = "removed from the Java client";

pub(crate) static KEYS: &[ConfigKey] = &[
    alias("topic.partitioner", "partitioner"),
    rejected(
        "bootstrap.controllers",
        NONE,
        "consumers connect to brokers; use bootstrap.servers",
    ),
    rejected(
        "internal.leave.group.on.close",
        &["true"],
        "set group.instance.id to stay in the group after closing",
    ),
    rejected(
        "oauth.*",
        NONE,
        "Strimzi's options belong inside sasl.jaas.config",
    )
    .typed("password"),
    skipped("buffer.memory.allocation.strategy", PRODUCER),
    skipped("compression.lz4.level", PRODUCER),
    skipped("internal.auto.downgrade.txn.commit", PRODUCER),
    skipped("key.serializer", PRODUCER),
    skipped("metadata.max.idle.ms", PRODUCER),
    skipped("partitioner.adaptive.partitioning.enable", PRODUCER),
    skipped("partitioner.availability.timeout.ms", PRODUCER),
    row(
        "partitioner.class",
        "string",
        &[
            "",
            "org.apache.kafka.clients.producer.internals.DefaultPartitioner",
        ],
        KeyStatus::Skipped(PRODUCER),
        "",
    ),
    row(
        "partitioner.ignore.keys",
        "string",
        &["false"],
        KeyStatus::Skipped(PRODUCER),
        "",
    ),
    skipped("partitioner.rack.aware", PRODUCER),
    skipped("retries", PRODUCER),
    skipped("value.serializer", PRODUCER),
    skipped("auto.include.jmx.reporter", REMOVED),
    skipped("zookeeper.connect", REMOVED),
    skipped("zookeeper.connection.timeout.ms", REMOVED),
    skipped("zookeeper.session.timeout.ms", REMOVED),
];
