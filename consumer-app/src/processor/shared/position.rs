//! Keeps the trackers in step with the consumer's position.

use buffer_actor::PartitionState;

use super::{Shared, State};
use crate::TopicPartition;

/// Passes a jump of the consumer's position to the tracker. Returns false while the new position is being looked up.
pub(crate) fn follow_jump(state: &mut State, partition: &PartitionState) -> bool {
    let Some(jump) = partition.take_jump() else {
        return true;
    };
    let Some(to) = jump.to else { return false };
    state
        .scheduler
        .follow(partition.name(), to.into(), jump.cause);
    true
}

/// Brings a partition's tracker up to date for a commit. Returns false if it has nothing to commit: during a lookup of the position,
/// the tracker's offsets may name other records.
pub(crate) fn synchronise(shared: &Shared, name: &TopicPartition) -> bool {
    let partition = shared.consumer.ports.shared.owned(name);
    partition.is_some_and(|partition| shared.with(|state| follow_jump(state, &partition)))
}
