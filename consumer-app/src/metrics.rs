//! The consumer's metrics: snapshots, definitions and export.

#[cfg(feature = "metrics")]
mod export;
#[cfg(any(feature = "inspector", feature = "metrics"))]
pub(crate) mod processor;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

#[cfg(feature = "metrics")]
pub use self::export::MetricsExporter;
pub use self::snapshot::{Metrics, PartitionMetrics};
#[cfg(any(test, feature = "metrics"))]
use self::table::all_definitions;
pub use self::table::{
    MetricDefinition, MetricKind, MetricScope, MetricValue, definitions, node_definitions,
};
