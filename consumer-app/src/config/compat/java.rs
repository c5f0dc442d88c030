//! Keys of the Java consumer that have no field of their own.

use super::{JVM_CLASS, NONE, row};
use crate::config::key::{ConfigKey, KeyStatus};

const BYTES_ONLY: KeyStatus =
    KeyStatus::Refused("keys and values are delivered as bytes; the application decodes them");
const SHARE_GROUPS: KeyStatus = KeyStatus::Refused("applies only to share consumers");
const RESOLVED_WHEN_NEEDED: KeyStatus = KeyStatus::Refused(
    "host names are resolved on every connection attempt, within default.api.timeout.ms",
);
const NO_REVERSE_LOOKUP: KeyStatus =
    KeyStatus::Refused("reverse DNS lookups are needed only for Kerberos");
const INSIDE: KeyStatus = KeyStatus::Refused("internal to the Java client");
const METRICS_PUSH: KeyStatus = KeyStatus::NotYet("client telemetry (KIP-714)");
const SAMPLED_METRICS: KeyStatus = KeyStatus::NotYet("sampling other than two 30 s windows");
const METRICS_LEVEL: KeyStatus = KeyStatus::NotYet("other recording levels");
const CLUSTER_CHECK: KeyStatus =
    KeyStatus::NotYet("sending the expected cluster and node id to brokers");
const IO_THREADS: KeyStatus = KeyStatus::NotYet("multiple I/O threads");
const BYTE_ARRAYS: &[&str] = &["org.apache.kafka.common.serialization.ByteArrayDeserializer"];

pub(in crate::config) static KEYS: &[ConfigKey] = &[
    row(
        "key.deserializer",
        "class",
        BYTE_ARRAYS,
        BYTES_ONLY,
        "Key deserializer class.",
    ),
    row(
        "value.deserializer",
        "class",
        BYTE_ARRAYS,
        BYTES_ONLY,
        "Value deserializer class.",
    ),
    row(
        "interceptor.classes",
        "list",
        NONE,
        JVM_CLASS,
        "Consumer interceptor classes.",
    ),
    row(
        "metric.reporters",
        "list",
        &["", "org.apache.kafka.common.metrics.JmxReporter"],
        JVM_CLASS,
        "Metrics reporter classes.",
    ),
    row(
        "config.providers",
        "list",
        NONE,
        JVM_CLASS,
        "Configuration provider classes.",
    ),
    row(
        "security.providers",
        "string",
        NONE,
        JVM_CLASS,
        "Security provider classes.",
    ),
    row(
        "bootstrap.resolve.timeout.ms",
        "long",
        &["0"],
        RESOLVED_WHEN_NEEDED,
        "Timeout for resolving bootstrap servers.",
    ),
    row(
        "client.dns.lookup",
        "string",
        &["use_all_dns_ips"],
        NO_REVERSE_LOOKUP,
        "DNS lookup mode; all addresses are tried in turn.",
    ),
    row(
        "metadata.cluster.check.enable",
        "boolean",
        &["false"],
        CLUSTER_CHECK,
        "Whether brokers reject misrouted connections.",
    ),
    row(
        "enable.metrics.push",
        "boolean",
        &["false"],
        METRICS_PUSH,
        "Whether brokers may collect this client's metrics.",
    ),
    row(
        "metrics.sample.window.ms",
        "long",
        &["30000"],
        SAMPLED_METRICS,
        "Length of a sample window.",
    ),
    row(
        "metrics.num.samples",
        "int",
        &["2"],
        SAMPLED_METRICS,
        "Number of sample windows.",
    ),
    row(
        "metrics.recording.level",
        "string",
        &["INFO"],
        METRICS_LEVEL,
        "Metrics recording level.",
    ),
    row(
        "io.threads",
        "int",
        &["1"],
        IO_THREADS,
        "Number of I/O threads.",
    ),
    row(
        "share.acknowledgement.mode",
        "string",
        &[],
        SHARE_GROUPS,
        "How records are acknowledged.",
    ),
    row(
        "share.acquire.mode",
        "string",
        &[],
        SHARE_GROUPS,
        "How records are acquired.",
    ),
    row(
        "internal.throw.on.fetch.stable.offset.unsupported",
        "boolean",
        &["false"],
        INSIDE,
        "Whether old coordinators are an error.",
    ),
];
