//! Keys of schema registry clients, serializers and deserializers. None affects broker connections.

use super::{alias, row, skipped};
use crate::key::{ConfigKey, KeyStatus, named};

const REGISTRY: &str = "configures a schema registry client";
const SERDE: &str = "configures a serializer or deserializer";

pub(crate) const HEADERS: &str = "request.header.*";
pub(crate) const TLS: &str = "schema.registry.ssl.*";

pub(crate) static KEYS: &[ConfigKey] = &[
    row(
        HEADERS,
        "password",
        &[],
        KeyStatus::Supported,
        "A header for every registry request, as in `request.header.X-Api-Key`.",
    ),
    row(
        TLS,
        "password",
        &[],
        KeyStatus::Supported,
        "Any other `ssl.*` key, for the registry. The registry client applies or rejects it.",
    ),
    skipped("schema.registry.url.randomize", REGISTRY),
    skipped("schema.registry.timeout", REGISTRY),
    skipped("schema.registry.validate", REGISTRY),
    skipped("schema.registry.max.cache.size", REGISTRY),
    skipped("schema.registry.max.cached.schemas", REGISTRY),
    alias(
        "schema.registry.basic.auth.credentials.source",
        "basic.auth.credentials.source",
    ),
    alias(
        "schema.registry.basic.auth.user.info",
        "basic.auth.user.info",
    ),
    skipped("bearer.auth.cache.expiry.buffer.seconds", REGISTRY),
    alias(
        "schema.registry.bearer.auth.client.id",
        "bearer.auth.client.id",
    ),
    alias(
        "schema.registry.bearer.auth.client.secret",
        "bearer.auth.client.secret",
    ),
    alias(
        "schema.registry.bearer.auth.credentials.source",
        "bearer.auth.credentials.source",
    ),
    skipped("bearer.auth.custom.provider.class", REGISTRY),
    skipped("bearer.auth.custom.provider.config", REGISTRY).typed("password"),
    skipped("bearer.auth.custom.provider.function", REGISTRY),
    alias(
        "schema.registry.bearer.auth.identity.pool.id",
        "bearer.auth.identity.pool.id",
    ),
    skipped("bearer.auth.issuer.endpoint.query", REGISTRY),
    alias(
        "schema.registry.bearer.auth.issuer.endpoint.url",
        "bearer.auth.issuer.endpoint.url",
    ),
    alias(
        "schema.registry.bearer.auth.logical.cluster",
        "bearer.auth.logical.cluster",
    ),
    alias("schema.registry.bearer.auth.scope", "bearer.auth.scope"),
    skipped("bearer.auth.scope.claim.name", REGISTRY),
    skipped("bearer.auth.sub.claim.name", REGISTRY),
    alias("schema.registry.bearer.auth.token", "bearer.auth.token"),
    skipped("cache.capacity", REGISTRY),
    skipped("cache.latest.ttl.sec", REGISTRY),
    skipped("http.connect.timeout.ms", REGISTRY),
    alias(
        "schema.registry.http.read.timeout.ms",
        "http.read.timeout.ms",
    ),
    skipped("latest.cache.size", REGISTRY),
    skipped("latest.cache.ttl.sec", REGISTRY),
    skipped("max.retries", REGISTRY),
    skipped("max.schemas.per.subject", REGISTRY),
    skipped("missing.cache.size", REGISTRY),
    skipped("missing.id.cache.ttl.sec", REGISTRY),
    skipped("missing.id.query.range", REGISTRY),
    skipped("missing.schema.cache.ttl.sec", REGISTRY),
    skipped("missing.version.cache.ttl.sec", REGISTRY),
    alias("schema.registry.proxy.host", "proxy.host"),
    alias("schema.registry.proxy.port", "proxy.port"),
    skipped("retries.max.wait.ms", REGISTRY),
    skipped("retries.wait.ms", REGISTRY),
    skipped("apicurio.auth.*", REGISTRY).typed("password"),
    skipped("apicurio.registry.*", REGISTRY).typed("password"),
    skipped("auto.register.schemas", SERDE),
    skipped("avro.reflection.allow.null", SERDE),
    skipped("avro.remove.java.properties", SERDE),
    skipped("avro.use.logical.type.converters", SERDE),
    skipped("derive.type", SERDE),
    skipped("deserializer.encoding", SERDE),
    skipped("id.compatibility.strict", SERDE),
    skipped("json.fail.unknown.properties", SERDE),
    skipped("json.indent.output", SERDE),
    skipped("json.key.type", SERDE),
    skipped("json.oneof.for.nullables", SERDE),
    skipped("json.schema.spec.version", SERDE),
    skipped("json.value.type", SERDE),
    skipped("json.write.dates.iso8601", SERDE),
    skipped("key.deserializer.encoding", SERDE),
    skipped("key.schema.id.deserializer", SERDE),
    skipped("key.schema.id.serializer", SERDE),
    skipped("key.serializer.encoding", SERDE),
    skipped("latest.compatibility.strict", SERDE),
    skipped("normalize.schemas", SERDE),
    skipped("propagate.schema.tags", SERDE),
    skipped("reference.subject.name.strategy", SERDE),
    skipped("rule.actions", SERDE),
    skipped("rule.executors", SERDE),
    skipped("rule.service.loader.enable", SERDE),
    skipped("schema.format", SERDE),
    skipped("schema.group", SERDE),
    skipped("schema.id.deserializer", SERDE),
    skipped("schema.id.serializer", SERDE),
    skipped("schema.reflection", SERDE),
    skipped("serializer.encoding", SERDE),
    skipped("skip.known.types", SERDE),
    skipped("specific.avro.key.type", SERDE),
    skipped("specific.avro.reader", SERDE),
    skipped("specific.avro.value.type", SERDE),
    skipped("specific.protobuf.key.type", SERDE),
    skipped("specific.protobuf.value.type", SERDE),
    skipped("subject.name.strategy", SERDE),
    skipped("subject.name.strategy.conf", SERDE),
    skipped("subject.name.strategy.type", SERDE),
    skipped("type.property", SERDE),
    skipped("use.deprecated.format", SERDE),
    schema_selector("use.latest.version", &["false"]),
    schema_selector("use.latest.with.metadata", &[""]),
    schema_selector("use.schema.id", &["", "-1"]),
    skipped("validate.strict", SERDE),
    skipped("validate.strict.allow.default", SERDE),
    skipped("validation.rules.execution", SERDE),
    skipped("validation.rules.executor", SERDE),
    skipped("validation.rules.fail.fast", SERDE),
    skipped("value.deserializer.encoding", SERDE),
    skipped("value.schema.id.deserializer", SERDE),
    skipped("value.schema.id.serializer", SERDE),
    skipped("value.serializer.encoding", SERDE),
    skipped("rule.actions.*", SERDE).typed("password"),
    skipped("rule.executors.*", SERDE).typed("password"),
    skipped("spring.deserializer.*", SERDE),
    skipped("spring.json.*", SERDE),
];

/// A key with which a serializer chooses another schema than the application's, unless it has one
/// of the `defaults`. A reader skips it, and a writer rejects it.
const fn schema_selector(name: &'static str, defaults: &'static [&'static str]) -> ConfigKey {
    row(name, "string", defaults, KeyStatus::Skipped(SERDE), "")
}

/// Registry clients read their own keys, and copies of the client's connection keys, under this
/// prefix.
pub(crate) static NAMESPACE: ConfigKey = skipped("schema.registry.", REGISTRY).typed("password");

/// The prefix key that covers `name` and the rest of the name, if the value is kept for the
/// registry client.
pub(crate) fn family(name: &str) -> Option<(&'static str, &str)> {
    let prefixed = name.strip_prefix(NAMESPACE.name);
    if let Some(header) = prefixed.unwrap_or(name).strip_prefix("request.header.") {
        return Some((HEADERS, header));
    }
    let tls = prefixed.filter(|key| key.starts_with("ssl.") && named(key).is_some());
    Some((TLS, tls?))
}
