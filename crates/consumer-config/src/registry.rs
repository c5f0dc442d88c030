//! Keys of the schema registry client. They do not affect broker connections.

#![cfg_attr(
    not(feature = "schema-registry"),
    expect(dead_code, reason = "only the registry client reads them")
)]

use std::time::Duration;

use super::ConsumerConfig;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Flag, Kind, Optional, Password, Shown, Span, Text};
use super::secret::Secret;
use super::section::{returned, section};

section! {
    /// Schema registry.
    Registry in registry, None;

    /// Comma-separated base URLs, tried in turn. Treated as a secret, since a URL may contain
    /// `user:password@`.
    "schema.registry.url" => pub(crate) registry_url: Option<Secret> as Option<&Secret>
        = Password, None;

    /// `USER_INFO` or `URL`. If unset, `basic.auth.user.info` takes precedence over the URL.
    "basic.auth.credentials.source" => pub(crate) registry_basic_source: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// `user:password` for the registry.
    "basic.auth.user.info" => pub(crate) registry_user_info: Option<Secret> as Option<&Secret>
        = Password, None;

    /// `STATIC_TOKEN`, `OAUTHBEARER`, or `SASL_OAUTHBEARER_INHERIT` for the brokers' token
    /// provider. If unset, the other keys decide.
    "bearer.auth.credentials.source" => pub(crate) registry_bearer_source: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Bearer token for the registry.
    "bearer.auth.token" => pub(crate) registry_token: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Token endpoint for `OAUTHBEARER`, which uses the client credentials grant.
    "bearer.auth.issuer.endpoint.url" => pub(crate) registry_issuer: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// OAuth client id for the registry.
    "bearer.auth.client.id" => pub(crate) registry_client_id: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// OAuth client secret for the registry.
    "bearer.auth.client.secret" => pub(crate) registry_client_secret: Option<Secret> as Option<&Secret>
        = Password, None;

    /// OAuth scope for the registry.
    "bearer.auth.scope" => pub(crate) registry_scope: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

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

    /// Host of an HTTP proxy for registry requests.
    "proxy.host" => pub(crate) registry_proxy_host: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Port of `proxy.host`.
    "proxy.port" => pub(crate) registry_proxy_port: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// The proxy as a URL, which may contain `user:password@` (confluent-kafka for Python).
    "schema.registry.proxy" => pub(crate) registry_proxy: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Timeout for a registry request, including its connection setup; 5 s if unset or 0.
    "http.read.timeout.ms" => pub(crate) registry_timeout: Option<Duration>
        = Optional(Span::int_ms(0)), None;

    /// With `RecordNameStrategy` or `TopicRecordNameStrategy`, lookups for keys send no subject, as
    /// in Java.
    "key.subject.name.strategy" => pub(crate) registry_key_strategy: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// The same for values.
    "value.subject.name.strategy" => pub(crate) registry_value_strategy: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// JVM classes cannot be loaded, so a custom one requires `/contexts/.NAME` in the URL.
    "context.name.strategy" => pub(crate) registry_context_strategy: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// Whether JSON data must match its JSON Schema. Java's default is `false`.
    "json.fail.invalid.schema" => pub(crate) registry_validates_json: bool = Flag, true;

    /// Decodes the stored values, including ciphertext, of a schema whose rules encrypt or
    /// transform data. Otherwise it is an error.
    "rule.executors._default_.disabled" => pub(crate) registry_ignores_rules: bool = Flag, false;
}
