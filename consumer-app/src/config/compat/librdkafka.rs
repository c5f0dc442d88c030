//! Keys of librdkafka that the Java consumer does not have, other than those for TLS and SASL.

use super::{NONE, alias, refused, skipped};
use crate::config::key::ConfigKey;

pub(in crate::config) static KEYS: &[ConfigKey] = &[
    alias("metadata.broker.list", "bootstrap.servers"),
    alias("fetch.wait.max.ms", "fetch.max.wait.ms"),
    skipped("socket.keepalive.enable", "always enabled").typed("boolean"),
    refused("topic.blacklist", NONE, "narrow the subscription pattern"),
];
