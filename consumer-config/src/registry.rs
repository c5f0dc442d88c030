//! Keys of the schema registry client. They do not affect broker connections.

#![cfg_attr(
    not(feature = "schema-registry"),
    expect(dead_code, reason = "only the registry client reads them")
)]

use std::time::Duration;

use super::ConsumerConfig;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Kind, Optional, Password, Shown, Span, Text};
use super::secret::Secret;
use super::section::{returned, section};

section! {
    /// Schema registry.
    Registry in registry, None;

    /// Comma-separated base URLs, tried in turn. Treated as a secret, since a URL may contain `user:password@`.
    "schema.registry.url" => pub(crate) registry_url: Option<Secret> as Option<&Secret>
        = Password, None;

    /// `USER_INFO` or `URL`. If unset, `basic.auth.user.info` takes precedence over the URL.
    "basic.auth.credentials.source" => pub(crate) registry_basic_source: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// `user:password` for the registry.
    "basic.auth.user.info" => pub(crate) registry_user_info: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Only `STATIC_TOKEN` is supported.
    "bearer.auth.credentials.source" => pub(crate) registry_bearer_source: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Bearer token for the registry.
    "bearer.auth.token" => pub(crate) registry_token: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Confluent Cloud registry id, sent as `target-sr-cluster`.
    "bearer.auth.logical.cluster" => pub(crate) registry_cluster: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Confluent Cloud identity pool, sent as `Confluent-Identity-Pool-Id`.
    "bearer.auth.identity.pool.id" => pub(crate) registry_identity_pool: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// As `ssl.truststore.location`, for the registry.
    "schema.registry.ssl.truststore.location" => pub(crate) registry_truststore_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// As `ssl.truststore.password`, for the registry.
    "schema.registry.ssl.truststore.password" => pub(crate) registry_truststore_password: Option<Secret> as Option<&Secret>
        = Password, None;

    /// As `ssl.truststore.certificates`, for the registry.
    "schema.registry.ssl.truststore.certificates" => pub(crate) registry_truststore_certificates: Option<Secret> as Option<&Secret>
        = Password, None;

    /// As `ssl.keystore.location`, for the registry.
    "schema.registry.ssl.keystore.location" => pub(crate) registry_keystore_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// As `ssl.keystore.password`, for the registry.
    "schema.registry.ssl.keystore.password" => pub(crate) registry_keystore_password: Option<Secret> as Option<&Secret>
        = Password, None;

    /// As `ssl.key.password`, for the registry.
    "schema.registry.ssl.key.password" => pub(crate) registry_key_password: Option<Secret> as Option<&Secret>
        = Password, None;

    /// As `ssl.ca.location`, for the registry.
    "schema.registry.ssl.ca.location" => pub(crate) registry_ca_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// As `ssl.certificate.location`, for the registry.
    "schema.registry.ssl.certificate.location" => pub(crate) registry_certificate_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// As `ssl.key.location`, for the registry.
    "schema.registry.ssl.key.location" => pub(crate) registry_key_location: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Timeout for a registry request, including its connection setup; 5 s if unset or 0.
    "http.read.timeout.ms" => pub(crate) registry_timeout: Option<Duration>
        = Optional(Span::int_ms(0)), None;
}
