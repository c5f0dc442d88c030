//! Keys of the built-in OAUTHBEARER token providers.

#![cfg_attr(
    not(feature = "oidc"),
    expect(dead_code, reason = "only OIDC reads these keys")
)]

use std::time::Duration;

use super::ConsumerConfig;
use super::feature::Feature;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{
    Flag, Kind, LibrdkafkaFlag, Number, Optional, OrEmpty, Password, Shown, Span, Text,
};
use super::sasl::kinds::{
    ALGORITHMS, GRANT_TYPES, GrantType, RETRIEVERS, Retriever, SigningAlgorithm,
};
use super::secret::Secret;
use super::section::{returned, section};

section! {
    /// Tokens.
    Tokens in tokens, Some(Feature::Tokens);

    /// Fraction of a token's lifetime after which it is refreshed.
    "sasl.login.refresh.window.factor" => pub sasl_login_refresh_window_factor: f64
        = Number::double(0.5, 1.0), 0.8;

    /// Maximum jitter added to the refresh window factor.
    "sasl.login.refresh.window.jitter" => pub sasl_login_refresh_window_jitter: f64
        = Number::double(0.0, 0.25), 0.05;

    /// Minimum time between token refreshes.
    "sasl.login.refresh.min.period.seconds" => pub sasl_login_refresh_min_period: Duration
        = Span::short_seconds(900), Duration::from_secs(60);

    /// Minimum time between a token's refresh and its expiry.
    "sasl.login.refresh.buffer.seconds" => pub sasl_login_refresh_buffer: Duration
        = Span::short_seconds(3_600), Duration::from_secs(300);

    /// Connect timeout for the token endpoint; 10 s if unset or 0, or 60 s with Strimzi's handler.
    "sasl.login.connect.timeout.ms" => pub sasl_login_connect_timeout: Option<Duration>
        = Optional(Span::int_ms(0)), None;

    /// Read timeout for the token endpoint; 10 s if unset or 0, or 60 s with Strimzi's handler.
    "sasl.login.read.timeout.ms" => pub sasl_login_read_timeout: Option<Duration>
        = Optional(Span::int_ms(0)), None;

    /// Initial backoff for token requests; doubles with each failure.
    "sasl.login.retry.backoff.ms" => pub sasl_login_retry_backoff: Duration
        = Span::long_ms(0), Duration::from_millis(100);

    /// Maximum backoff for token requests.
    "sasl.login.retry.backoff.max.ms" => pub sasl_login_retry_backoff_max: Duration
        = Span::long_ms(0), Duration::from_secs(10);

    /// Token endpoint URL, or the `file:` URL of a token.
    "sasl.oauthbearer.token.endpoint.url" => pub sasl_oauthbearer_token_endpoint_url: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// OAuth scope to request.
    "sasl.oauthbearer.scope" => pub sasl_oauthbearer_scope: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// OAuth client id.
    "sasl.oauthbearer.client.credentials.client.id" => pub sasl_oauthbearer_client_id: Option<String> as Option<&str>
        = Optional(Text::ANY), None;

    /// OAuth client secret.
    "sasl.oauthbearer.client.credentials.client.secret" => pub sasl_oauthbearer_client_secret: Option<Secret> as Option<&Secret>
        = Password, None;

    /// Whether the client id and secret are URL-encoded (RFC 6749, section 2.3.1). If unset,
    /// Strimzi's handler encodes them.
    "sasl.oauthbearer.header.urlencode" => pub sasl_oauthbearer_header_urlencode: bool = Flag, false;

    /// The claim that holds a token's scope. Only the broker's setting has an effect.
    "sasl.oauthbearer.scope.claim.name" => pub sasl_oauthbearer_scope_claim_name: String as &str
        = Text::ANY, "scope".to_owned();

    /// The claim that holds a token's subject. Only the broker's setting has an effect.
    "sasl.oauthbearer.sub.claim.name" => pub sasl_oauthbearer_sub_claim_name: String as &str
        = Text::ANY, "sub".to_owned();

    /// SASL extensions, as `name=value,name=value` (librdkafka).
    "sasl.oauthbearer.extensions" => pub(crate) oauthbearer_extensions: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// Selects the OAuth grant by the name of its Java class.
    "sasl.oauthbearer.jwt.retriever.class" => pub(crate) jwt_retriever: Retriever = RETRIEVERS, Retriever::Default;

    /// The OAuth grant (librdkafka).
    "sasl.oauthbearer.grant.type" => pub(crate) grant_type: GrantType = GRANT_TYPES, GrantType::ClientCredentials;

    /// File with a signed assertion. Overrides the other assertion keys.
    "sasl.oauthbearer.assertion.file" => pub(crate) assertion_file: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// PEM file with the key that signs assertions.
    "sasl.oauthbearer.assertion.private.key.file" => pub(crate) assertion_key_file: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// The signing key, as PEM text (librdkafka).
    "sasl.oauthbearer.assertion.private.key.pem" => pub(crate) assertion_key_pem: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;

    /// Passphrase of the signing key.
    "sasl.oauthbearer.assertion.private.key.passphrase" => pub(crate) assertion_key_passphrase: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;

    /// Signature algorithm of assertions.
    "sasl.oauthbearer.assertion.algorithm" => pub(crate) assertion_algorithm: SigningAlgorithm
        = ALGORITHMS, SigningAlgorithm::Rs256;

    /// The assertion's issuer.
    "sasl.oauthbearer.assertion.claim.iss" => pub(crate) assertion_issuer: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// The assertion's subject.
    "sasl.oauthbearer.assertion.claim.sub" => pub(crate) assertion_subject: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// The assertion's audience.
    "sasl.oauthbearer.assertion.claim.aud" => pub(crate) assertion_audience: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// The assertion's lifetime.
    "sasl.oauthbearer.assertion.claim.exp.seconds" => pub(crate) assertion_lifetime: Duration
        = Span::int_seconds(), Duration::from_secs(300);

    /// How far the assertion's `nbf` is backdated.
    "sasl.oauthbearer.assertion.claim.nbf.seconds" => pub(crate) assertion_backdate: Duration
        = Span::int_seconds(), Duration::from_secs(60);

    /// Whether each assertion has a random `jti`. Keycloak requires it.
    "sasl.oauthbearer.assertion.claim.jti.include" => pub(crate) assertion_includes_id: bool = LibrdkafkaFlag, false;

    /// JSON file with the assertion's `header` and `payload`. Its claims override the claim keys.
    "sasl.oauthbearer.assertion.template.file" => pub(crate) assertion_template: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// A template whose claims the claim keys override (librdkafka).
    "sasl.oauthbearer.assertion.jwt.template.file" => pub(crate) assertion_jwt_template: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// File or directory with the CAs of the token endpoint (librdkafka); defaults to the system
    /// trust store.
    "https.ca.location" => pub(crate) https_ca_location: Option<String> as Option<&str>
        = OrEmpty(Optional(Text::ANY)), None;

    /// The CAs of the token endpoint, as PEM text (librdkafka).
    "https.ca.pem" => pub(crate) https_ca_pem: Option<Secret> as Option<&Secret>
        = OrEmpty(Password), None;
}

impl ConsumerConfig {
    /// Resets the endpoint, the grant and the credentials. The scope, extensions, CAs and timing
    /// stay.
    pub(super) fn clear_oidc_client(&mut self) {
        let defaults = Self::default();
        for key in KEYS {
            let group = key
                .name
                .strip_prefix("sasl.oauthbearer.")
                .and_then(|name| name.split('.').next());
            if let (Some("assertion" | "client" | "grant" | "jwt" | "token"), Slot::Field(field)) =
                (group, &key.slot)
            {
                (field.copy)(&defaults, self);
                self.forget(key.name);
            }
        }
    }

    pub(crate) fn set_oidc_client(&mut self, url: &str, id: &str, secret: &str) {
        self.tokens.sasl_oauthbearer_token_endpoint_url = Some(url.to_owned());
        self.tokens.sasl_oauthbearer_client_id = Some(id.to_owned());
        self.tokens.sasl_oauthbearer_client_secret = Some(Secret::new(secret));
        self.given.extend([
            "sasl.oauthbearer.token.endpoint.url",
            "sasl.oauthbearer.client.credentials.client.id",
            "sasl.oauthbearer.client.credentials.client.secret",
        ]);
    }
}
