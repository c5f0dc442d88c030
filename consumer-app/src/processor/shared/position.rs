//! Keeps the trackers in step with the consumer's position.
//!
//! A partition's *tracker* knows which of its records are finished, and so what may be committed. A
//! *jump* is a change of the position that no record explains: a reset, a seek, a truncation or a
//! new topic id. *Restored ranges* are the finished offsets that the previous owner has listed in
//! its commit metadata.

use buffer_actor::{JumpCause, PartitionState};
use tracing::warn;

use super::{Shared, State};
use crate::TopicPartition;

/// Passes a jump of the consumer's position to the tracker. Returns false while the new position is
/// being looked up.
pub(crate) fn follow_jump(state: &mut State, partition: &PartitionState) -> bool {
    if !state.commits.unchecked.is_empty() {
        check_log_end(state, partition);
    }
    let Some(jump) = partition.take_jump() else {
        return true;
    };
    let Some(to) = jump.to else { return false };
    // Kafka has deleted the group's offset with the former topic, so the position must be committed
    // even if it has the same value.
    if jump.cause == JumpCause::NewTopic {
        state.commits.stored.remove(partition.name());
    }
    state
        .scheduler
        .follow(partition.name(), to.into(), jump.cause);
    true
}

/// Compares a new partition's restored ranges with its log end, once that is known. Ranges beyond
/// the end describe another log, and would make the processor skip records.
#[cold]
fn check_log_end(state: &mut State, partition: &PartitionState) {
    let name = partition.name();
    if let Some(end) = partition.first_log_end()
        && state.commits.unchecked.remove(name)
        && state.scheduler.check_log_end(name, end.into())
    {
        warn!(partition = %name, log_end = end.offset, "the commit metadata lists records beyond the log end, as after a failover to a mirror; delivering all records from the committed offset");
    }
}

/// Brings a partition's tracker up to date for a commit. Returns false if it has nothing to commit:
/// during a lookup of the position, the tracker's offsets may name other records.
pub(crate) fn synchronise(shared: &Shared, name: &TopicPartition) -> bool {
    let partition = shared.consumer.ports.shared.owned(name);
    partition.is_some_and(|partition| shared.with(|state| follow_jump(state, &partition)))
}

/// The partitions that a periodic commit must examine, in ascending order. The caller must
/// [`synchronise`] each, and report those whose commit fails to the scheduler.
pub(crate) fn take_uncommitted(shared: &Shared) -> Vec<TopicPartition> {
    let jumps = shared.consumer.ports.shared.jumps();
    let mut partitions = shared.with(|state| {
        let mut changed = state.scheduler.take_uncommitted();
        // Some partition's position has jumped. One without records reveals that only to
        // `synchronise`, so all partitions are examined.
        if state.commits.jumps != jumps {
            state.commits.jumps = jumps;
            return state.assignments.keys().cloned().collect();
        }
        // A lowered metadata limit rises with time, so these commits may now list more ranges.
        changed.extend(state.commits.limited().cloned());
        changed
    });
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}
