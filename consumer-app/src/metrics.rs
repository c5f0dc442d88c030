//! The consumer's metrics: snapshots, definitions and export.
//!
//! Each actor keeps its own counters, so fetching and polling never call a metrics library. An unknown value is absent,
//! because NaN or -1 would corrupt sums. The metrics per broker have their own iterator, because the released enum
//! `MetricScope` cannot gain a variant.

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
