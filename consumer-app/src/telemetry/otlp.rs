//! Encodes the part of OpenTelemetry's `MetricsData` that KIP-714 uses: gauges and monotonic sums
//! of doubles, with string attributes. The field numbers are those of
//! `opentelemetry/proto/metrics/v1/metrics.proto`.
//!
//! `opentelemetry-proto` or prost's derive macro would add several crates to every service.

use std::time::{SystemTime, UNIX_EPOCH};

use super::machine::Temporality;

/// The most bytes that [`metrics_data`] adds to its resource and metrics: three tags and their
/// lengths.
pub(super) const ENVELOPE_BYTES: usize = 3 * (1 + 5);

/// A key and its value.
pub(super) type Attribute = (&'static str, String);

/// A `NumberDataPoint`.
pub(super) struct Point {
    pub(super) attributes: Vec<Attribute>,
    /// The start of a sum's period; `None` for a gauge.
    pub(super) since: Option<SystemTime>,
    pub(super) at: SystemTime,
    pub(super) value: f64,
}

/// Encodes a `Resource`.
pub(super) fn resource(attributes: &[Attribute]) -> Vec<u8> {
    Message::default().attributes(1, attributes).0
}

/// Encodes a `Metric` as an element of `ScopeMetrics.metrics`. Without a temporality it is a gauge.
pub(super) fn metric(name: &str, temporality: Option<Temporality>, points: &[Point]) -> Vec<u8> {
    let data = points.iter().fold(Message::default(), |data, point| {
        data.bytes(1, &data_point(point).0)
    });
    let metric = Message::default().bytes(1, name.as_bytes());
    let metric = match temporality {
        None => metric.bytes(5, &data.0),
        Some(temporality) => {
            let code = match temporality {
                Temporality::Delta => 1,
                Temporality::Cumulative => 2,
            };
            metric.bytes(7, &data.integer(2, code).integer(3, true.into()).0)
        }
    };
    Message::default().bytes(2, &metric.0).0
}

/// Encodes a `MetricsData` from a [`resource`] and the concatenated [`metric`]s.
pub(super) fn metrics_data(resource: &[u8], metrics: &[u8]) -> Vec<u8> {
    let resource_metrics = Message::default().bytes(1, resource).bytes(2, metrics);
    Message::default().bytes(1, &resource_metrics.0).0
}

fn data_point(point: &Point) -> Message {
    let start = point
        .since
        .map(|since| Message::default().fixed(2, nanos(since)));
    start
        .unwrap_or_default()
        .fixed(3, nanos(point.at))
        .fixed(4, point.value.to_bits())
        .attributes(7, &point.attributes)
}

fn nanos(time: SystemTime) -> u64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_nanos().try_into().unwrap_or(u64::MAX)
}

/// Protobuf's wire types.
#[derive(Clone, Copy)]
enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Delimited = 2,
}

/// A Protobuf message. Each method appends the field with the given number.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn integer(self, number: u8, value: u64) -> Self {
        self.tag(number, WireType::Varint).varint(value)
    }

    fn fixed(self, number: u8, value: u64) -> Self {
        self.tag(number, WireType::Fixed64)
            .raw(&value.to_le_bytes())
    }

    fn bytes(self, number: u8, value: &[u8]) -> Self {
        self.tag(number, WireType::Delimited)
            .varint(value.len() as u64)
            .raw(value)
    }

    /// Appends a `KeyValue` for each attribute.
    fn attributes(self, number: u8, attributes: &[Attribute]) -> Self {
        attributes.iter().fold(self, |message, (key, value)| {
            let any_value = Self::default().bytes(1, value.as_bytes());
            let pair = Self::default()
                .bytes(1, key.as_bytes())
                .bytes(2, &any_value.0);
            message.bytes(number, &pair.0)
        })
    }

    fn tag(self, number: u8, wire_type: WireType) -> Self {
        self.varint(u64::from(number) << 3 | wire_type as u64)
    }

    fn varint(mut self, mut value: u64) -> Self {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.raw(&[value as u8])
    }

    fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }
}
