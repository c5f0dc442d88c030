//! The decisions of `consumer-app`'s processor, as a state machine without locks, clocks or I/O.
//! Applications use `consumer_app::processor`, which keeps a [`Scheduler`] behind a lock, calls the
//! handlers and sends the commits.
//!
//! # A record's states
//!
//! ```text
//!           admit               start               settle
//! consumer ──────▶ waiting ───────────▶ running ─────────────────────────────▶ finished
//!                    ▲                   │   │                                    ▲
//!       end_backoffs │            failed │   │ stage         select     committed │
//!                    └───── in backoff ◀─┘   └──────▶ staged ◀──────▶ in a transaction
//!                                                            aborted
//! ```
//!
//! A record is *unfinished* in every state but the last, and no commit passes an unfinished record.
//! A record waits until the earlier ones of its key have left the first three states, and then
//! until no [`Wait`] applies. A record with outputs is staged until they are durable. A revocation
//! discards the records in every state, and the next owner reads them again.
//!
//! # An example
//!
//! Offsets 0 and 2 have one key, and offset 1 another. The first call fails. Only offset 2 waits
//! for its retry, and the commit lists offset 1 as finished, so that a restart would not repeat it.
//!
//! ```
//! use std::time::Duration;
//!
//! use actor_kit::{Backoff, Jitter};
//! use kafka_types::TopicPartition;
//! use processor_machine::*;
//!
//! let backoff = Backoff { base: Duration::from_secs(1), max: Duration::from_secs(30) };
//! let mut scheduler = Scheduler::new(Limits::new(1 << 20, 500), [RouteLimits::new(16, backoff)], Jitter::new(1));
//! let orders = TopicPartition::new("orders", 0);
//! let route = RouteId::ONLY;
//! let now = actor_kit::now();
//! scheduler.assign([(orders.clone(), route, Tracker::default())]);
//!
//! let records = [(0, 7, "debit"), (1, 8, "refund"), (2, 7, "credit")];
//! let arrivals = records.map(|(offset, key, record)| Arrival::new(record, offset, None, Some(OrderKey::new(key)), 100));
//! scheduler.admit(&orders, arrivals, now);
//!
//! let debit = scheduler.start(route, now).unwrap();
//! let refund = scheduler.start(route, now).unwrap();
//! assert!(scheduler.start(route, now).is_none());
//!
//! scheduler.settle(refund, Outcome::Succeeded, now);
//! let fault = Fault::new("the account is locked", None, None, WallTime::from_nanos(0));
//! assert_eq!(scheduler.failed(debit, fault, now).next, Next::Backoff);
//! assert_eq!(scheduler.wait(&orders), Some(Wait::Backoff));
//!
//! let commit = scheduler.tracker(&orders).unwrap().checkpoint().unwrap();
//! assert_eq!((commit.position.offset, commit.finished.ranges[0].clone()), (0, 1..2));
//!
//! let later = scheduler.next_retry().unwrap();
//! scheduler.end_backoffs(later);
//! for expected in ["debit", "credit"] {
//!     let work = scheduler.start(route, later).unwrap();
//!     assert_eq!(work.first.record, expected);
//!     scheduler.settle(work, Outcome::Succeeded, later);
//! }
//! assert_eq!(scheduler.tracker(&orders).unwrap().checkpoint().unwrap().position.offset, 3);
//! ```
//!
//! # Where a decision is made
//!
//! | question | type | files in `src` |
//! |---|---|---|
//! | Why does a call not start? A new reason is a new variant; its file lists the steps | [`Wait`] | `scheduler/wait.rs` |
//! | How many calls may run at once? | [`OverloadSignal`] | `scheduler/route.rs`, `scheduler/adaptive.rs`; per partition `scheduler/turns.rs` |
//! | Which records does a call get? | [`Work`] | `scheduler/dispatch.rs`, `queue.rs` |
//! | When does a sink write, and how is a failed batch divided? | `Batching` | `batching.rs`; its events come from `scheduler/batches.rs` |
//! | What follows a failed call? | [`Verdict`] | `retries.rs`, `retries/verdict.rs`; `scheduler/failures.rs` calls them |
//! | Which retries make room in a partition that failures fill? | `Retries::relieve` | `retries/crowding.rs` |
//! | For how many calls does a partition keep its turn? | `Scheduler::keep_turn` | `scheduler/turns/current.rs` |
//! | Where is an unfinished record, and in which state? | [`Receipt`] | `segments.rs`, `state.rs` |
//! | How many records may a partition take? | [`Quota`] | `scheduler/admission.rs`, `budget.rs`, `scheduler/pauses.rs` |
//! | Which of them are old enough? | [`Due`] | `scheduler/delay.rs` |
//! | Which partitions does a round, a review or a commit visit? | [`Sweep`] | `scheduler/changes.rs`, `scheduler/rounds.rs`, `scheduler/waiters.rs` |
//! | What still starts before a partition is handed back? | [`Drain`] | `scheduler/drain.rs` |
//! | When does a record with outputs finish, without transactions? | `Scheduler::acknowledged` | `scheduler/staging/acknowledgements.rs`, `scheduler/staging/chains.rs` |
//! | What may be committed? | [`Tracker`] | `tracker.rs`, `commit_metadata.rs` |
//! | What does a transaction take, and what follows its abort? | [`TransactionPlanner`] | `planner.rs`, `scheduler/staging/selection.rs`, `scheduler/staging/gates.rs` |
//!
//! A delay belongs to the smallest thing that caused it. A backoff holds one key, slow outputs one
//! partition, an outage one topic and [`Control::Pause`] one route. A *route* is a set of topics
//! with one handler, and its *slots* are the calls that may run at once.

mod batching;
mod budget;
mod commit_metadata;
mod fingerprint;
mod handler_time;
mod index;
mod laggards;
mod planner;
mod queue;
mod released;
mod retries;
mod scheduler;
mod seen_metadata;
mod segments;
mod sorted;
mod state;
#[cfg(test)]
mod tests;
mod tracker;
mod wall_time;

pub use batching::{RecordResult, WriteLimits};
pub use commit_metadata::{Finished, LONGEST_METADATA, MAX_METADATA_LENGTH, Unreadable};
pub use fingerprint::Keyed;
pub use handler_time::HandlerTime;
pub use laggards::Laggards;
pub use planner::{
    Conclusion, Ending, NextTransaction, Rejection, RejectionCause, TopicIdCheck,
    TransactionPlanner,
};
pub use queue::{OrderKey, PendingRecord};
pub use released::{Job, Planner, Staged, Strain, output_bytes};
pub use scheduler::{
    Allowed, Arrival, Chain, Contact, Control, Cut, Drain, Due, Fault, Floor, Incoming, Intent,
    LastDeliveries, Limits, LogId, LogView, Lookup, MAX_ROUTES, Mark, Next, OldestRecord, Outcome,
    OverloadSignal, Oversized, Progress, Quota, Rate, RecordId, Refill, Remains, Report, Retry,
    RouteId, RouteLimits, RouteReport, RouteSet, Scheduler, Selection, Shortage, SlowPartitions,
    Source, Stop, Sweep, Taken, Verdict, Wait, WhenFull, Withdrawal, Work, Written,
};
pub use segments::{LARGEST_PACKED, Receipt};
pub use state::{Finish, Outputs};
pub use tracker::{Checkpoint, Commit, Position, Tracker};
pub use wall_time::WallTime;
