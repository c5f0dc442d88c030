//! Tests of the fetch size and timing after a truncated batch or an eviction.

use super::*;

/// Responds to partition 0 with 1,000 bytes of whole batches and the beginning of a batch of `size` bytes.
fn truncate(world: &mut World, grant: &Grant, present: u32, size: u32) {
    let batch = TruncatedBatch::if_large(world.ids[0], 1000, present as usize, size as usize);
    world.machine.truncated(grant.ticket, Vec::from_iter(batch));
    world.done(grant, vec![data(&grant.asks[0], 1, 1000 + present)]);
    world.take();
}

fn fetch_sizes(world: &World) -> Vec<u64> {
    let sizes = world.ids.iter().map(|&id| world.machine.fetch_bytes(id));
    sizes.flatten().collect()
}

#[test]
fn fetch_after_a_long_truncated_batch_has_room_for_it_and_little_more() {
    let (mut world, first) = World::fetching(2);
    truncate(&mut world, &first, 700_000, 800_000);
    assert_eq!(fetch_sizes(&world), [900_000, 200_000]);
    // This response does not show what follows the large batch.
    let second = world.reserve(Lane::Session).unwrap();
    world.done(&second, vec![data(&second.asks[0], 1, 800_000)]);
    assert_eq!(fetch_sizes(&world), [100_000, 200_000]);
}

#[test]
fn short_truncated_batch_does_not_reduce_the_fetch_size() {
    let (mut world, first) = World::fetching(2);
    truncate(&mut world, &first, 10_000, 800_000);
    assert_eq!(fetch_sizes(&world), [1 << 20; 2]);
}

#[test]
fn false_size_of_a_truncated_batch_does_not_raise_the_fetch_size() {
    let (mut world, first) = World::fetching(2);
    truncate(&mut world, &first, 700_000, u32::MAX);
    assert_eq!(fetch_sizes(&world), [128 << 10, 256 << 10]);
}
