//! The consumer's metrics: snapshots, definitions and export.

pub(crate) mod application;
#[cfg(feature = "metrics")]
mod export;
#[cfg(any(feature = "inspector", feature = "metrics"))]
pub(crate) mod processor;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

pub use self::application::{ListenerMetrics, PollMetrics};
#[cfg(feature = "metrics")]
pub use self::export::MetricsExporter;
pub(crate) use self::snapshot::Sources;
pub use self::snapshot::{Metrics, PartitionMetrics};
pub use self::table::{MetricDefinition, MetricKind, MetricScope, MetricValue, definitions};
