//! Keys of tokens that are asked for at a provider, when `sasl.mechanism` is `OAUTHBEARER`.

use std::time::Duration;

use super::ConsumerConfig;
use super::feature::Feature;
use super::key::{ConfigKey, Field, Nature, Slot};
use super::kind::{Flag, Kind, Number, Optional, Password, Shown, Span, Text};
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

    /// Connect timeout for the token endpoint.
    "sasl.login.connect.timeout.ms" => pub sasl_login_connect_timeout: Option<Duration>
        = Optional(Span::int_ms(0)), None;

    /// Read timeout for the token endpoint.
    "sasl.login.read.timeout.ms" => pub sasl_login_read_timeout: Option<Duration>
        = Optional(Span::int_ms(0)), None;

    /// Initial backoff for token requests; doubles with each failure.
    "sasl.login.retry.backoff.ms" => pub sasl_login_retry_backoff: Duration
        = Span::long_ms(0), Duration::from_millis(100);

    /// Maximum backoff for token requests.
    "sasl.login.retry.backoff.max.ms" => pub sasl_login_retry_backoff_max: Duration
        = Span::long_ms(0), Duration::from_secs(10);

    /// Token endpoint URL.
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

    /// Whether the client id and secret are URL-encoded (RFC 6749, section 2.3.1).
    "sasl.oauthbearer.header.urlencode" => pub sasl_oauthbearer_header_urlencode: bool = Flag, false;

    /// The claim of a token that holds its scope.
    "sasl.oauthbearer.scope.claim.name" => pub sasl_oauthbearer_scope_claim_name: String as &str
        = Text::ANY, "scope".to_owned();

    /// The claim of a token that holds its subject.
    "sasl.oauthbearer.sub.claim.name" => pub sasl_oauthbearer_sub_claim_name: String as &str
        = Text::ANY, "sub".to_owned();
}
