//! Decides which telemetry request is next, and when. It has no clock and no I/O.
//!
//! The first request is GetTelemetrySubscriptions. The caller reports the outcome of each request
//! to `handle_subscription`, `handle_push` or `handle_failure`, and follows the [`Next`] that it
//! receives. Delays count from the response, because a broker rejects a request that comes less
//! than an interval after the previous one. The `random` arguments supply the jitter.

use std::time::Duration;

use actor_kit::Backoff;
use kafka_protocol::messages::{GetTelemetrySubscriptionsResponse, PushTelemetryResponse};
use kafka_types::ErrorCode;
use uuid::Uuid;

/// Kafka's default `interval.ms`. As in Java, it replaces an interval that is not positive.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(300);
/// The smallest `interval.ms` that Kafka accepts.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The backoff after a request without a response. It is long, so that telemetry adds little to an
/// outage.
const BACKOFF: Backoff = Backoff {
    base: Duration::from_secs(1),
    max: DEFAULT_INTERVAL,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// Send GetTelemetrySubscriptions after this delay.
    Subscribe(Duration),
    /// Send PushTelemetry after this delay.
    Push(Duration),
    /// Send nothing more, because of this error.
    Stop(ErrorCode),
}

/// Whether a counter reports its increase since the previous push, or its total.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Temporality {
    Delta,
    Cumulative,
}

/// The metrics that the brokers request.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) id: i32,
    prefixes: Vec<String>,
    pub(super) temporality: Temporality,
    /// The size limit of a payload.
    pub(super) max_bytes: usize,
}

impl Subscription {
    /// Whether a metric is requested. The schema specifies the empty prefix for all metrics, but
    /// Kafka sends `*`.
    pub(super) fn includes(&self, name: &str) -> bool {
        let mut prefixes = self.prefixes.iter();
        prefixes.any(|prefix| prefix == "*" || name.starts_with(prefix))
    }
}

#[derive(Debug)]
pub(super) struct Machine {
    /// Nil until a broker has assigned one.
    instance_id: Uuid,
    /// `None` while no metric is requested.
    subscription: Option<Subscription>,
    interval: Duration,
    /// The consecutive requests without a response.
    failures: u32,
}

impl Machine {
    pub(super) const fn new() -> Self {
        Self {
            instance_id: Uuid::nil(),
            subscription: None,
            interval: DEFAULT_INTERVAL,
            failures: 0,
        }
    }

    pub(super) const fn instance_id(&self) -> Uuid {
        self.instance_id
    }

    pub(super) const fn subscription(&self) -> Option<&Subscription> {
        self.subscription.as_ref()
    }

    pub(super) fn handle_subscription(
        &mut self,
        response: GetTelemetrySubscriptionsResponse,
        random: u64,
    ) -> Next {
        self.failures = 0;
        let throttle = millis(response.throttle_time_ms).unwrap_or_default();
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => {}
            code if is_fatal(code) => return Next::Stop(code),
            _ => return Next::Subscribe(self.interval.max(throttle)),
        }
        // A response to a client that has an id may carry the nil id.
        if self.instance_id.is_nil() {
            self.instance_id = response.client_instance_id;
        }
        self.interval = millis(response.push_interval_ms)
            .unwrap_or(DEFAULT_INTERVAL)
            .max(MIN_INTERVAL);
        if response.requested_metrics.is_empty() || self.instance_id.is_nil() {
            return Next::Subscribe(self.interval.max(throttle));
        }
        self.subscription = Some(Subscription {
            id: response.subscription_id,
            prefixes: response
                .requested_metrics
                .iter()
                .map(ToString::to_string)
                .collect(),
            temporality: if response.delta_temporality {
                Temporality::Delta
            } else {
                Temporality::Cumulative
            },
            max_bytes: response.telemetry_max_bytes.try_into().unwrap_or(0),
        });
        // The first push follows after 0.5 to 1.5 intervals, which spreads the clients that started
        // together.
        let permille = 500 + (random % 1_001) as u32;
        Next::Push((self.interval * permille / 1_000).max(throttle))
    }

    /// Handles the response to a push whose payload had `sent` bytes.
    pub(super) fn handle_push(&mut self, response: &PushTelemetryResponse, sent: usize) -> Next {
        self.failures = 0;
        let throttle = millis(response.throttle_time_ms).unwrap_or_default();
        match ErrorCode(response.error_code) {
            code if is_fatal(code) => {
                self.subscription = None;
                return Next::Stop(code);
            }
            ErrorCode::UNKNOWN_SUBSCRIPTION_ID | ErrorCode::UNSUPPORTED_COMPRESSION_TYPE => {
                self.subscription = None;
                return Next::Subscribe(throttle);
            }
            // The broker's limit is lower than the one that it announced. The same payload would
            // fail each time (KAFKA-21077).
            ErrorCode::TELEMETRY_TOO_LARGE => {
                if let Some(subscription) = &mut self.subscription {
                    subscription.max_bytes = sent / 2;
                }
            }
            _ => {}
        }
        Next::Push(self.interval.max(throttle))
    }

    /// Handles a request without a response. A subscription is valid on every broker, so it is
    /// kept.
    pub(super) fn handle_failure(&mut self, random: u64) -> Next {
        let backoff = BACKOFF.delay(self.failures, random);
        self.failures = self.failures.saturating_add(1);
        match self.subscription {
            Some(_) => Next::Push(backoff.max(self.interval)),
            None => Next::Subscribe(backoff),
        }
    }
}

/// Whether an error ends the telemetry, as it does in Java. INVALID_RECORD means that the broker's
/// plugin has failed.
fn is_fatal(code: ErrorCode) -> bool {
    [
        ErrorCode::INVALID_REQUEST,
        ErrorCode::INVALID_RECORD,
        ErrorCode::UNSUPPORTED_VERSION,
    ]
    .contains(&code)
}

/// Converts a positive number of milliseconds.
fn millis(ms: i32) -> Option<Duration> {
    u64::try_from(ms)
        .ok()
        .filter(|ms| *ms > 0)
        .map(Duration::from_millis)
}
