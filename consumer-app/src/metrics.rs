//! The consumer's metrics: snapshots, definitions and export.
//!
//! [`ConsumerHandle::metrics`](crate::ConsumerHandle::metrics) returns [`Metrics`], a snapshot.
//! [`crate::guide::metrics`] lists every metric.
//!
//! | to | use |
//! |---|---|
//! | read one value | the fields of [`Metrics`] and of its parts, such as [`PartitionMetrics`] |
//! | read all values under the Java client's names | [`Metrics::iter`], and [`Metrics::iter_nodes`] for those of each broker |
//! | describe the metrics without a consumer | [`definitions`] and [`node_definitions`] |
//! | export to the `metrics` crate | `ConsumerHandle::export_metrics` or a `MetricsExporter`, with the feature `metrics` |
//!
//! Within the parts, [`Sampled`] holds recent values, [`Timing`] an operation's count and latency,
//! and [`Portion`] counts of records and bytes. A processor has
//! [`ProcessorMetrics`](crate::processor::ProcessorMetrics) too, and a producer has
//! [`ProducerMetrics`](crate::producer::ProducerMetrics).

// Each actor keeps its own counters, so fetching and polling never call a metrics library. An
// unknown value is absent, because NaN or -1 would corrupt sums. The metrics per broker have their
// own iterator, because the released enum `MetricScope` cannot gain a variant.

#[cfg(feature = "metrics")]
mod export;
#[cfg(any(feature = "inspector", feature = "metrics"))]
pub(crate) mod processor;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

pub use buffer_actor::{ConsumedCounts, Portion, Sampled};
pub use coordinator_actor::{GroupCounts, Timing};
pub use session_actor::FetchSamples;

#[cfg(feature = "metrics")]
pub use self::export::MetricsExporter;
pub use self::snapshot::{Metrics, PartitionMetrics};
#[cfg(any(test, feature = "metrics"))]
use self::table::all_definitions;
pub use self::table::{
    MetricDefinition, MetricKind, MetricScope, MetricValue, definitions, node_definitions,
};
pub use crate::counters::application::{ListenerMetrics, PollMetrics};
pub use crate::counters::network::NetworkMetrics;
