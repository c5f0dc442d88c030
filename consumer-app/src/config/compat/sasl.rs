//! SASL and OAuth keys that have no field of their own.

use super::{NONE, alias, refused, row};
use crate::config::key::{ConfigKey, KeyStatus};

const BROKER_CHECK: &str = "only brokers validate tokens; set it on the broker";
const BROKER_TIMING: KeyStatus = KeyStatus::Skipped("only brokers validate tokens");
const UNSIGNED: &str = "unsigned tokens and token callbacks are not built in; use sasl.oauthbearer.method=oidc or ConsumerBuilder::token_source";

pub(in crate::config) static KEYS: &[ConfigKey] = &[
    alias("sasl.mechanisms", "sasl.mechanism"),
    alias(
        "sasl.oauthbearer.client.id",
        "sasl.oauthbearer.client.credentials.client.id",
    ),
    alias(
        "sasl.oauthbearer.client.secret",
        "sasl.oauthbearer.client.credentials.client.secret",
    ),
    refused(
        "sasl.login.class",
        NONE,
        "JVM classes cannot be loaded; use ConsumerBuilder::token_source",
    )
    .typed("class"),
    refused("sasl.oauthbearer.config", NONE, UNSIGNED).typed("password"),
    refused(
        "enable.sasl.oauthbearer.unsecure.jwt",
        &["false", "f", "0"],
        UNSIGNED,
    )
    .typed("boolean"),
    refused(
        "sasl.oauthbearer.metadata.authentication.type",
        &["none"],
        "instance metadata is not queried; use sasl.oauthbearer.assertion.file for workload identity, or ConsumerBuilder::token_source",
    ),
    refused(
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.ClientJwtValidator",
        ],
        BROKER_CHECK,
    )
    .typed("class"),
    refused("sasl.oauthbearer.expected.audience", NONE, BROKER_CHECK).typed("list"),
    refused("sasl.oauthbearer.expected.issuer", NONE, BROKER_CHECK),
    refused(
        "sasl.oauthbearer.allow.unverified.audience",
        &["false"],
        BROKER_CHECK,
    )
    .typed("boolean"),
    refused(
        "sasl.oauthbearer.allow.unverified.issuer",
        &["false"],
        BROKER_CHECK,
    )
    .typed("boolean"),
    refused("sasl.oauthbearer.clock.skew.seconds", &["30"], BROKER_CHECK).typed("int"),
    refused("sasl.oauthbearer.jwks.endpoint.url", NONE, BROKER_CHECK),
    row(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "long",
        &["3600000"],
        BROKER_TIMING,
        "",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "long",
        &["100"],
        BROKER_TIMING,
        "",
    ),
    row(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "long",
        &["10000"],
        BROKER_TIMING,
        "",
    ),
];
