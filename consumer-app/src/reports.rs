//! What a processor and the partition streams report about themselves. The health and the metrics
//! read these types, and so need to import neither.

mod handlers;
mod processor_metrics;
mod registry;
mod streams;

use std::time::Duration;

pub(crate) use self::handlers::{
    Bounds, GivenUp, HandlerReport, Handlers, TransactionWait, Unfinished,
};
pub use self::processor_metrics::{
    HandlerTime, ProcessorMetrics, RouteMetrics, TransactionMetrics, UnfinishedRecord,
};
pub(crate) use self::registry::{Registry, TransactionTimes};
pub(crate) use self::streams::Stuck;

/// Work that has made no progress for this long has stalled, however often the cause has changed.
pub(crate) const STALL: Duration = Duration::from_secs(30);
