//! Keys of monitoring: the lag, readiness and telemetry.

use std::time::Duration;

use super::ConsumerConfig;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Flag, Kind, OrMinusOne, Shown, Span};
use super::section::{returned, section};

section! {
    /// Monitoring.
    Monitoring in monitoring, None;

    /// How often the log end is looked up for partitions that are paused or wait for memory, so
    /// that their lag keeps growing.
    "lag.refresh.interval.ms" => pub lag_refresh_interval: Option<Duration>
        = OrMinusOne::new(Span::int_ms(100), "never"), Some(Duration::from_secs(10));

    /// Whether readiness waits until the records that the topics held at the start are processed,
    /// as a cache needs.
    "ready.when.caught.up" => pub ready_when_caught_up: bool = Flag, false;

    /// Whether the metrics that a broker requests are sent to it (KIP-714). Nothing is sent to a
    /// broker without a telemetry plugin.
    "enable.metrics.push" => pub enable_metrics_push: bool = Flag, true;
}
