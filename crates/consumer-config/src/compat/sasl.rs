//! SASL and OAuth keys that have no field of their own.

use super::{NONE, alias, rejected, row};
use crate::key::{ConfigKey, KeyStatus};

const BROKER_CHECK: &str = "only brokers validate tokens; set it on the broker";
const BROKER_ONLY: KeyStatus = KeyStatus::Skipped("only brokers validate tokens");
const UNSIGNED: &str = "unsigned tokens and token callbacks are not built in; remove this key, and use sasl.oauthbearer.method=oidc or ConsumerBuilder::token_source";

pub(crate) static KEYS: &[ConfigKey] = &[
    alias("sasl.mechanisms", "sasl.mechanism"),
    alias(
        "sasl.oauthbearer.client.id",
        "sasl.oauthbearer.client.credentials.client.id",
    ),
    alias(
        "sasl.oauthbearer.client.secret",
        "sasl.oauthbearer.client.credentials.client.secret",
    ),
    rejected(
        "sasl.login.class",
        NONE,
        "JVM classes cannot be loaded; use ConsumerBuilder::token_source",
    )
    .typed("class"),
    rejected("sasl.oauthbearer.config", NONE, UNSIGNED).typed("password"),
    rejected(
        "enable.sasl.oauthbearer.unsecure.jwt",
        &["false", "f", "0"],
        UNSIGNED,
    )
    .typed("boolean"),
    rejected(
        "sasl.oauthbearer.metadata.authentication.type",
        &["none"],
        "instance metadata is not queried; use sasl.oauthbearer.assertion.file for workload identity, or ConsumerBuilder::token_source",
    ),
    rejected(
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.ClientJwtValidator",
        ],
        BROKER_CHECK,
    )
    .typed("class"),
    row(
        "sasl.oauthbearer.expected.audience",
        "list",
        NONE,
        BROKER_ONLY,
        "",
    ),
    row(
        "sasl.oauthbearer.expected.issuer",
        "string",
        NONE,
        BROKER_ONLY,
        "",
    ),
    rejected(
        "sasl.oauthbearer.allow.unverified.audience",
        &["false"],
        BROKER_CHECK,
    )
    .typed("boolean"),
    rejected(
        "sasl.oauthbearer.allow.unverified.issuer",
        &["false"],
        BROKER_CHECK,
    )
    .typed("boolean"),
    rejected("sasl.oauthbearer.clock.skew.seconds", &["30"], BROKER_CHECK).typed("int"),
    row(
        "sasl.oauthbearer.jwks.endpoint.url",
        "string",
        NONE,
        BROKER_ONLY,
        "",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "long",
        &["3600000"],
        BROKER_ONLY,
        "",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "long",
        &["100"],
        BROKER_ONLY,
        "",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "long",
        &["10000"],
        BROKER_ONLY,
        "",
    ),
];
