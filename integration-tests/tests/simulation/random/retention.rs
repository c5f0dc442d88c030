//! The retention of the inputs, which passes records that the group has not committed.

use super::draw;
use super::inputs::TOPIC;
use super::world::{GROUP, World};

/// Whether retention has deleted the record at the group's committed offset.
pub(super) fn has_passed_commit(world: &World, partition: i32) -> bool {
    let offsets = world.broker.offsets(TOPIC, partition).unwrap();
    let committed = world.broker.committed(GROUP, TOPIC, partition);
    committed.is_some_and(|committed| committed.offset < offsets.log_start_offset)
}

/// Returns `None` if nothing is to be deleted. The record at `last` stays, because an application
/// that stores offsets needs it to commit the end.
pub(super) fn draw_log_start(world: &World, partition: i32, last: i64) -> Option<i64> {
    let log_start = world
        .broker
        .offsets(TOPIC, partition)
        .unwrap()
        .log_start_offset;
    let committed = world.broker.committed(GROUP, TOPIC, partition);
    let first = committed.map_or(0, |committed| committed.offset);
    // Repeated deletions would soon leave no record that the group must handle.
    if first < log_start || first >= last {
        return None;
    }
    Some(first + draw::size(1..=(last - first) as usize) as i64)
}
