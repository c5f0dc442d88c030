//! Decides which records share a call of `run_sink` or `run_batches`. A pure state machine.

mod partial_writes;

pub use self::partial_writes::RecordResult;
pub(crate) use self::partial_writes::sort_results;
