//! Keys that are known and can have no effect: they name classes of the JVM, are for other programs, or what they ask
//! for is still to come. The value that asks for nothing is taken, so that a Java client's file that spells out
//! defaults can be used.

use super::key::{ConfigKey, KeyStatus, Slot};

const fn row(
    name: &'static str,
    type_name: &'static str,
    accepted: &'static [&'static str],
    status: KeyStatus,
    meaning: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        meaning,
        slot: Slot::Nowhere {
            type_name,
            accepted,
            status,
        },
    }
}

const BYTES_ONLY: KeyStatus =
    KeyStatus::Refused("keys and values are delivered as bytes; the application decodes them");
const JVM_CLASS: KeyStatus = KeyStatus::Refused("JVM classes cannot be loaded");
const JVM_TLS: KeyStatus = KeyStatus::Refused("specific to the JVM's TLS");
/// What who asks for Kerberos is told.
pub(super) const NO_KERBEROS: &str = "Kerberos is unavailable; use SCRAM-SHA-512 or OAUTHBEARER";
const KERBEROS: KeyStatus = KeyStatus::Refused(NO_KERBEROS);
const TOKEN_CHECK: KeyStatus = KeyStatus::Refused("only brokers validate tokens");
const SHARE_GROUPS: KeyStatus = KeyStatus::Refused("applies only to share consumers");
const RESOLVED_WHEN_NEEDED: KeyStatus = KeyStatus::Refused(
    "host names are resolved on every connection attempt, within default.api.timeout.ms",
);
const NO_REVERSE_LOOKUP: KeyStatus =
    KeyStatus::Refused("reverse DNS lookups are needed only for Kerberos");
const INSIDE: KeyStatus = KeyStatus::Refused("internal to the Java client");

const ASSERTIONS: KeyStatus = KeyStatus::NotYet("the JWT bearer grant");
const METRICS_PUSH: KeyStatus = KeyStatus::NotYet("client telemetry (KIP-714)");
const SAMPLED_METRICS: KeyStatus = KeyStatus::NotYet("sampling other than two 30 s windows");
const METRICS_LEVEL: KeyStatus = KeyStatus::NotYet("other recording levels");
const CLUSTER_CHECK: KeyStatus =
    KeyStatus::NotYet("sending the expected cluster and node id to brokers");
const IO_THREADS: KeyStatus = KeyStatus::NotYet("multiple I/O threads");

const BYTE_ARRAYS: &[&str] = &["org.apache.kafka.common.serialization.ByteArrayDeserializer"];
const NONE: &[&str] = &[""];

/// The keys, as they are documented.
pub(super) static KEYS: &[ConfigKey] = &[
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
    row("ssl.provider", "string", NONE, JVM_TLS, "TLS provider."),
    row(
        "ssl.engine.factory.class",
        "class",
        NONE,
        JVM_CLASS,
        "TLS engine factory class.",
    ),
    row(
        "ssl.keymanager.algorithm",
        "string",
        &["SunX509", "PKIX"],
        JVM_TLS,
        "Key manager algorithm.",
    ),
    row(
        "ssl.trustmanager.algorithm",
        "string",
        &["PKIX"],
        JVM_TLS,
        "Trust manager algorithm.",
    ),
    row(
        "ssl.secure.random.implementation",
        "string",
        NONE,
        JVM_TLS,
        "Random number generator.",
    ),
    row(
        "sasl.client.callback.handler.class",
        "class",
        NONE,
        JVM_CLASS,
        "Client callback handler class.",
    ),
    row(
        "sasl.login.callback.handler.class",
        "class",
        NONE,
        JVM_CLASS,
        "Login callback handler class.",
    ),
    row("sasl.login.class", "class", NONE, JVM_CLASS, "Login class."),
    row(
        "sasl.kerberos.service.name",
        "string",
        NONE,
        KERBEROS,
        "The brokers' Kerberos principal.",
    ),
    row(
        "sasl.kerberos.kinit.cmd",
        "string",
        &["/usr/bin/kinit"],
        KERBEROS,
        "Path of `kinit`.",
    ),
    row(
        "sasl.kerberos.ticket.renew.window.factor",
        "double",
        &["0.8"],
        KERBEROS,
        "Ticket renewal window factor.",
    ),
    row(
        "sasl.kerberos.ticket.renew.jitter",
        "double",
        &["0.05"],
        KERBEROS,
        "Ticket renewal jitter.",
    ),
    row(
        "sasl.kerberos.min.time.before.relogin",
        "long",
        &["60000"],
        KERBEROS,
        "Minimum time between logins.",
    ),
    row(
        "sasl.oauthbearer.jwt.retriever.class",
        "class",
        &["org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"],
        JVM_CLASS,
        "JWT retriever class.",
    ),
    row(
        "sasl.oauthbearer.jwt.validator.class",
        "class",
        &["org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"],
        JVM_CLASS,
        "JWT validator class.",
    ),
    row(
        "sasl.oauthbearer.assertion.algorithm",
        "string",
        &["RS256"],
        ASSERTIONS,
        "Assertion signing algorithm.",
    ),
    row(
        "sasl.oauthbearer.assertion.claim.aud",
        "string",
        NONE,
        ASSERTIONS,
        "The assertion's audience.",
    ),
    row(
        "sasl.oauthbearer.assertion.claim.exp.seconds",
        "int",
        &["300"],
        ASSERTIONS,
        "How long the assertion is valid.",
    ),
    row(
        "sasl.oauthbearer.assertion.claim.iss",
        "string",
        NONE,
        ASSERTIONS,
        "The assertion's issuer.",
    ),
    row(
        "sasl.oauthbearer.assertion.claim.jti.include",
        "boolean",
        &["false"],
        ASSERTIONS,
        "Whether the assertion has an id.",
    ),
    row(
        "sasl.oauthbearer.assertion.claim.nbf.seconds",
        "int",
        &["60"],
        ASSERTIONS,
        "How far the assertion's `nbf` is backdated.",
    ),
    row(
        "sasl.oauthbearer.assertion.claim.sub",
        "string",
        NONE,
        ASSERTIONS,
        "The assertion's subject.",
    ),
    row(
        "sasl.oauthbearer.assertion.file",
        "string",
        NONE,
        ASSERTIONS,
        "File with a signed assertion.",
    ),
    row(
        "sasl.oauthbearer.assertion.private.key.file",
        "string",
        NONE,
        ASSERTIONS,
        "The key that signs the assertion.",
    ),
    row(
        "sasl.oauthbearer.assertion.private.key.passphrase",
        "password",
        NONE,
        ASSERTIONS,
        "Passphrase of the signing key.",
    ),
    row(
        "sasl.oauthbearer.assertion.template.file",
        "string",
        NONE,
        ASSERTIONS,
        "A file with claims for the assertion.",
    ),
    row(
        "sasl.oauthbearer.expected.audience",
        "list",
        NONE,
        TOKEN_CHECK,
        "Accepted audiences.",
    ),
    row(
        "sasl.oauthbearer.expected.issuer",
        "string",
        NONE,
        TOKEN_CHECK,
        "Accepted issuer.",
    ),
    row(
        "sasl.oauthbearer.allow.unverified.audience",
        "boolean",
        &["false"],
        TOKEN_CHECK,
        "Whether any audience is accepted.",
    ),
    row(
        "sasl.oauthbearer.allow.unverified.issuer",
        "boolean",
        &["false"],
        TOKEN_CHECK,
        "Whether any issuer is accepted.",
    ),
    row(
        "sasl.oauthbearer.clock.skew.seconds",
        "int",
        &["30"],
        TOKEN_CHECK,
        "Allowed clock skew.",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.url",
        "string",
        NONE,
        TOKEN_CHECK,
        "JWKS endpoint URL.",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "long",
        &["3600000"],
        TOKEN_CHECK,
        "JWKS refresh interval.",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "long",
        &["100"],
        TOKEN_CHECK,
        "Initial JWKS retry backoff.",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "long",
        &["10000"],
        TOKEN_CHECK,
        "Maximum JWKS retry backoff.",
    ),
    row(
        "internal.throw.on.fetch.stable.offset.unsupported",
        "boolean",
        &["false"],
        INSIDE,
        "Whether old coordinators are an error.",
    ),
];
