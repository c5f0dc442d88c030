//! Decodes the pushes with prost, which shares no code with the client's encoder.

use prost::Message;
use test_broker::{RequestSummary, TestBroker};

pub(super) const DELTA: i32 = 1;
pub(super) const CUMULATIVE: i32 = 2;

pub(super) struct Push {
    pub(super) node: i32,
    pub(super) instance_id: [u8; 16],
    pub(super) is_terminating: bool,
    pub(super) bytes: usize,
    /// The attributes, as `key=value` separated by commas.
    pub(super) resource: String,
    pub(super) points: Vec<Point>,
}

#[derive(Clone, Debug)]
pub(super) struct Point {
    pub(super) name: String,
    pub(super) attributes: String,
    /// `None` for a gauge.
    pub(super) temporality: Option<i32>,
    pub(super) since: u64,
    pub(super) at: u64,
    pub(super) value: f64,
}

impl Push {
    /// The only point of a series.
    pub(super) fn point(&self, name: &str, attributes: &str) -> &Point {
        let found = self
            .points
            .iter()
            .filter(|point| point.name == name && point.attributes == attributes);
        match found.collect::<Vec<_>>()[..] {
            [point] => point,
            ref others => panic!("{name} {attributes}: {others:?}"),
        }
    }
}

pub(super) fn pushes(broker: &TestBroker) -> Vec<Push> {
    let requests = broker
        .requests_of(test_broker::ApiKey::PushTelemetry)
        .into_iter();
    let pushes = requests.map(|request| {
        let RequestSummary::PushTelemetry {
            client_instance_id,
            terminating,
            metrics,
            ..
        } = request.summary
        else {
            panic!("not a push");
        };
        let data = MetricsData::decode(&metrics[..])
            .unwrap()
            .resource_metrics
            .unwrap_or_default();
        Push {
            node: request.node,
            instance_id: client_instance_id,
            is_terminating: terminating,
            bytes: metrics.len(),
            resource: text(&data.resource.unwrap_or_default().attributes),
            points: data
                .scope_metrics
                .unwrap_or_default()
                .metrics
                .into_iter()
                .flat_map(points)
                .collect(),
        }
    });
    pushes.collect()
}

fn points(metric: Metric) -> impl Iterator<Item = Point> {
    let temporality = metric.sum.as_ref().map(|sum| {
        assert!(sum.is_monotonic);
        sum.aggregation_temporality
    });
    let data = metric.sum.xor(metric.gauge).unwrap();
    data.data_points.into_iter().map(move |point| Point {
        name: metric.name.clone(),
        attributes: text(&point.attributes),
        temporality,
        since: point.start_time_unix_nano,
        at: point.time_unix_nano,
        value: point.as_double.unwrap(),
    })
}

fn text(attributes: &[KeyValue]) -> String {
    let pair =
        |pair: &KeyValue| format!("{}={}", pair.key, pair.value.as_ref().unwrap().string_value);
    attributes.iter().map(pair).collect::<Vec<_>>().join(",")
}

#[derive(Message)]
struct MetricsData {
    #[prost(message, tag = "1")]
    resource_metrics: Option<ResourceMetrics>,
}

#[derive(Message)]
struct ResourceMetrics {
    #[prost(message, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, tag = "2")]
    scope_metrics: Option<ScopeMetrics>,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<Metric>,
}

#[derive(Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, tag = "5")]
    gauge: Option<Data>,
    #[prost(message, tag = "7")]
    sum: Option<Data>,
}

/// A `Sum`, or a `Gauge`, which has only the first field.
#[derive(Message)]
struct Data {
    #[prost(message, repeated, tag = "1")]
    data_points: Vec<NumberDataPoint>,
    #[prost(int32, tag = "2")]
    aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Message)]
struct NumberDataPoint {
    #[prost(fixed64, tag = "2")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "3")]
    time_unix_nano: u64,
    #[prost(double, optional, tag = "4")]
    as_double: Option<f64>,
    #[prost(message, repeated, tag = "7")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Message)]
struct AnyValue {
    #[prost(string, tag = "1")]
    string_value: String,
}
