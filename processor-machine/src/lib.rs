//! The decisions of `consumer-app`'s processor.

mod budget;
mod commit_metadata;
mod handler_time;
mod queue;
mod scheduler;
mod sorted;
#[cfg(test)]
mod tests;
mod tracker;
mod wall_time;

pub use commit_metadata::{Finished, MAX_METADATA_LENGTH, Unreadable};
pub use handler_time::HandlerTime;
pub use queue::{Job, OrderKey};
pub use scheduler::{
    Arrival, Chain, Contact, Control, Cut, Drain, Fault, Finish, Limits, Lookup, MAX_ROUTES, Mark,
    Next, OldestRecord, Outcome, Oversized, Progress, Quota, Rate, RecordResult, Remains, Report,
    Retry, RouteId, RouteLimits, RouteReport, RouteSet, Scheduler, Selection, Source, Staged, Stop,
    Verdict, Wait, Withdrawal, Work, WriteLimits, output_bytes,
};
pub use tracker::{Checkpoint, Position, Receipt, Tracker};
pub use wall_time::WallTime;
