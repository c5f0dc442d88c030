//! Keys of the Java consumer that have no field of their own.

use super::{NONE, row};
use crate::key::{ConfigKey, KeyStatus};

pub(crate) const BYTES_ONLY: KeyStatus = KeyStatus::Skipped(
    "keys and values are delivered as bytes; a class other than Kafka's for bytes or strings causes a warning",
);
const INTERCEPTORS: KeyStatus =
    KeyStatus::Refused("JVM classes cannot be loaded; do the interceptor's work after `poll`");
const SECURITY_PROVIDERS: KeyStatus =
    KeyStatus::Refused("JVM classes cannot be loaded; restrict algorithms with ssl.cipher.suites");
const RESOLVED_WHEN_NEEDED: KeyStatus =
    KeyStatus::Skipped("every connection attempt resolves the host and tries all its addresses");
const NO_REVERSE_LOOKUP: KeyStatus = KeyStatus::Refused(
    "reverse DNS is not used; list the brokers' canonical names in bootstrap.servers",
);
const INSIDE: KeyStatus = KeyStatus::Refused("internal to the Java client; remove it");
const METRICS: KeyStatus = KeyStatus::Skipped("read `Consumer::metrics` instead");
const IO_THREADS: KeyStatus = KeyStatus::NotYet("multiple I/O threads");

const BYTES_OR_TEXT: &[&str] = &[
    "org.apache.kafka.common.serialization.ByteArrayDeserializer",
    "org.apache.kafka.common.serialization.ByteBufferDeserializer",
    "org.apache.kafka.common.serialization.BytesDeserializer",
    "org.apache.kafka.common.serialization.StringDeserializer",
];

pub(crate) static KEYS: &[ConfigKey] = &[
    row(
        "key.deserializer",
        "class",
        BYTES_OR_TEXT,
        BYTES_ONLY,
        "Key deserializer class.",
    ),
    row(
        "value.deserializer",
        "class",
        BYTES_OR_TEXT,
        BYTES_ONLY,
        "Value deserializer class.",
    ),
    row(
        "interceptor.classes",
        "list",
        NONE,
        INTERCEPTORS,
        "Consumer interceptor classes.",
    ),
    row(
        "metric.reporters",
        "list",
        &["", "org.apache.kafka.common.metrics.JmxReporter"],
        METRICS,
        "Metrics reporter classes.",
    ),
    row(
        "config.providers",
        "list",
        NONE,
        KeyStatus::Supported,
        "Providers that expand `${env:…}`, `${file:…}` and `${directory:…}`.",
    ),
    row(
        "security.providers",
        "string",
        NONE,
        SECURITY_PROVIDERS,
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
        &["use_all_dns_ips", "default"],
        NO_REVERSE_LOOKUP,
        "DNS lookup mode; all addresses are tried in turn.",
    ),
    row(
        "metrics.sample.window.ms",
        "long",
        &["30000"],
        METRICS,
        "Length of a sample window.",
    ),
    row(
        "metrics.num.samples",
        "int",
        &["2"],
        METRICS,
        "Number of sample windows.",
    ),
    row(
        "metrics.recording.level",
        "string",
        &["INFO"],
        METRICS,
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
        "internal.throw.on.fetch.stable.offset.unsupported",
        "boolean",
        &["false"],
        INSIDE,
        "Whether old coordinators are an error.",
    ),
];
