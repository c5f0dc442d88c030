//! Keys that only librdkafka and its bindings have, other than those for TLS and SASL.

use super::{NONE, PRODUCER, alias, rejected, skipped};
use crate::key::{ConfigKey, Slot};

const CALLBACK: &str = "set through librdkafka's C API; remove it";
const CERTIFICATE: &str =
    "set through librdkafka's C API; use ssl.ca.pem, ssl.certificate.pem and ssl.key.pem";
const LOGGING: &str = "logging is configured through `tracing`";
const PLUGIN: &str = "plug-ins cannot be loaded; do their work in the application";
const PREFETCH: &str = "`buffer.memory` and `fetch.max.bytes` limit prefetching";
const SOCKET: &str = "TCP keepalive and `TCP_NODELAY` are always enabled";
const DNS: &str = "every connection attempt resolves the host and tries all its addresses";
const BACKOFF: &str = "`retry.backoff.ms` and `reconnect.backoff.ms` apply";
const VERSIONS: &str = "API versions are always negotiated";
const INTERNAL: &str = "tunes the internals of librdkafka or a binding";

const fn translated(
    name: &'static str,
    target: &'static str,
    meaning: &'static str,
    convert: fn(i64) -> i64,
) -> ConfigKey {
    ConfigKey {
        name,
        meaning,
        slot: Slot::Translated { target, convert },
    }
}

const fn legacy(name: &'static str, target: &'static str) -> ConfigKey {
    ConfigKey {
        meaning: "Legacy: applies only if no source sets the current key, and causes a warning.",
        ..alias(name, target)
    }
}

const fn socket_buffer(bytes: i64) -> i64 {
    if bytes == 0 { -1 } else { bytes }
}

pub(crate) static KEYS: &[ConfigKey] = &[
    alias("metadata.broker.list", "bootstrap.servers"),
    alias("fetch.wait.max.ms", "fetch.max.wait.ms"),
    alias("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    legacy("auto.commit.enable", "enable.auto.commit"),
    legacy("topic.auto.commit.enable", "enable.auto.commit"),
    legacy("topic.enable.auto.commit", "enable.auto.commit"),
    legacy("topic.auto.commit.interval.ms", "auto.commit.interval.ms"),
    alias("topic.auto.offset.reset", "auto.offset.reset"),
    alias(
        "default.topic.config.auto.offset.reset",
        "auto.offset.reset",
    ),
    translated(
        "socket.send.buffer.bytes",
        "send.buffer.bytes",
        "0 is the OS default.",
        socket_buffer,
    ),
    translated(
        "socket.receive.buffer.bytes",
        "receive.buffer.bytes",
        "0 is the OS default.",
        socket_buffer,
    ),
    translated(
        "socket.timeout.ms",
        "request.timeout.ms",
        "Takes precedence if both are set.",
        |ms| ms,
    ),
    translated(
        "topic.metadata.refresh.interval.ms",
        "metadata.max.age.ms",
        "The smaller value applies if both are set; -1 and 0 disable the refresh.",
        |ms| if matches!(ms, -1 | 0) { i64::MAX } else { ms },
    ),
    translated(
        "queued.max.messages.kbytes",
        "buffer.memory",
        "In KiB; less than 1 MiB is rounded up.",
        |kib| {
            if kib > 0 {
                kib.max(1024).saturating_mul(1024)
            } else {
                kib
            }
        },
    ),
    rejected(
        "topic.blacklist",
        NONE,
        "exclude the topics in the subscription instead",
    ),
    rejected(
        "offset.store.method",
        &["broker"],
        "offsets are committed to the broker; to keep them elsewhere, set enable.auto.commit=false and call `seek`",
    ),
    rejected(
        "offset.store.path",
        &["."],
        "offsets are not stored in files; set group.id to commit them to the broker",
    ),
    rejected(
        "offset.store.sync.interval.ms",
        &["-1"],
        "offsets are not stored in files; use auto.commit.interval.ms",
    ),
    rejected(
        "group.protocol.type",
        &["consumer"],
        "only consumer groups can be joined",
    ),
    rejected(
        "test.mock.num.brokers",
        &["0"],
        "use the `testing` module or `consumer-app broker`",
    ),
    rejected(
        "rebalance_cb",
        NONE,
        "use `ConsumerBuilder::rebalance_listener`",
    ),
    rejected(
        "oauthbearer_token_refresh_cb",
        NONE,
        "use `ConsumerBuilder::token_source`",
    ),
    rejected("socket_cb", NONE, "use `ConsumerBuilder::connector`"),
    rejected("connect_cb", NONE, "use `ConsumerBuilder::connector`"),
    rejected("closesocket_cb", NONE, "use `ConsumerBuilder::connector`"),
    rejected("resolve_cb", NONE, "use `ConsumerBuilder::connector`"),
    rejected("plugin.library.paths", NONE, PLUGIN),
    rejected("interceptors", NONE, PLUGIN),
    rejected("ssl_ca", NONE, CERTIFICATE),
    rejected("ssl_certificate", NONE, CERTIFICATE),
    rejected("ssl_key", NONE, CERTIFICATE),
    rejected("ssl_engine_callback_data", NONE, CERTIFICATE),
    rejected("ssl.certificate.verify_cb", NONE, CERTIFICATE),
    rejected("background_event_cb", NONE, CALLBACK),
    rejected("consume_cb", NONE, CALLBACK),
    rejected("default_topic_conf", NONE, CALLBACK),
    rejected("dr_cb", NONE, CALLBACK),
    rejected("dr_msg_cb", NONE, CALLBACK),
    rejected("error_cb", NONE, CALLBACK),
    rejected("log_cb", NONE, CALLBACK),
    rejected("msg_order_cmp", NONE, CALLBACK),
    rejected("offset_commit_cb", NONE, CALLBACK),
    rejected("opaque", NONE, CALLBACK),
    rejected("open_cb", NONE, CALLBACK),
    rejected("partitioner_cb", NONE, CALLBACK),
    rejected("stats_cb", NONE, CALLBACK),
    rejected("throttle_cb", NONE, CALLBACK),
    skipped("statistics.interval.ms", "read `Consumer::metrics` instead"),
    skipped(
        "enable_sasl_queue",
        "tokens are refreshed in the background",
    ),
    skipped("test.mock.broker.rtt", "use `TestBroker::set_link`"),
    skipped("debug", LOGGING),
    skipped("log_level", LOGGING),
    skipped("log.queue", LOGGING),
    skipped("log.thread.name", LOGGING),
    skipped("log.connection.close", LOGGING),
    skipped("queued.min.messages", PREFETCH),
    skipped("fetch.queue.backoff.ms", PREFETCH),
    skipped("receive.message.max.bytes", PREFETCH),
    skipped("socket.keepalive.enable", SOCKET),
    skipped("socket.nagle.disable", SOCKET),
    skipped("broker.address.ttl", DNS),
    skipped("broker.address.family", DNS),
    skipped("fetch.error.backoff.ms", BACKOFF),
    skipped("reconnect.backoff.jitter.ms", BACKOFF),
    skipped("topic.metadata.refresh.fast.interval.ms", BACKOFF),
    skipped("topic.metadata.refresh.fast.cnt", BACKOFF),
    skipped("api.version.request", VERSIONS),
    skipped("api.version.request.timeout.ms", VERSIONS),
    skipped("api.version.fallback.ms", VERSIONS),
    skipped("broker.version.fallback", VERSIONS),
    skipped("builtin.features", INTERNAL),
    skipped("client.software.name", INTERNAL),
    skipped("client.software.version", INTERNAL),
    skipped("consume.callback.max.messages", INTERNAL),
    skipped("coordinator.query.interval.ms", INTERNAL),
    skipped("enable.random.seed", INTERNAL),
    skipped("enable.sparse.connections", INTERNAL),
    skipped("enabled_events", INTERNAL),
    skipped("internal.termination.signal", INTERNAL),
    skipped("message.copy.max.bytes", INTERNAL),
    skipped("metadata.request.timeout.ms", INTERNAL),
    skipped("socket.blocking.max.ms", INTERNAL),
    skipped("socket.max.fails", INTERNAL),
    skipped("topic.metadata.propagation.max.ms", INTERNAL),
    skipped("topic.metadata.refresh.sparse", INTERNAL),
    skipped("dotnet.*", INTERNAL),
    skipped("go.*", INTERNAL),
    skipped("batch.num.messages", PRODUCER),
    alias("compression.codec", "compression.type"),
    alias("max.in.flight", "max.in.flight.requests.per.connection"),
    alias("message.timeout.ms", "delivery.timeout.ms"),
    alias("queue.buffering.max.ms", "linger.ms"),
    skipped("delivery.report.only.error", PRODUCER),
    skipped("message.send.max.retries", PRODUCER),
    skipped("produce.offset.report", PRODUCER),
    skipped("queue.buffering.backpressure.threshold", PRODUCER),
    skipped("queuing.strategy", PRODUCER),
    alias("request.required.acks", "acks"),
    skipped("sticky.partitioning.linger.ms", PRODUCER),
];
