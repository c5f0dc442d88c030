//! Tests of the fetch sizes under a divided budget.

use super::*;

/// Four fetches of each of two partitions fill the budget.
const SHARE: i32 = 50_000;

fn divided() -> World {
    let mut world = World::empty(BufferConfig {
        buffer_memory: 8 * SHARE as u64,
        ..config()
    });
    world
        .machine
        .sizes
        .divide_budget(crate::WaitingTopics::new(|_| true));
    world.assign(2);
    world.take();
    world
}

fn next_size(world: &mut World) -> i32 {
    world.reserve(Lane::Session).unwrap().asks[0].max_bytes
}

/// Fills a fetch of partition 0 with `preceding` bytes of whole batches and the beginning of a
/// batch of `size` bytes.
fn truncate(world: &mut World, preceding: usize, size: usize) {
    let grant = world.reserve(Lane::Session).unwrap();
    let batch = TruncatedBatch::if_large(world.ids[0], preceding, SHARE as usize - preceding, size);
    world.machine.truncated(grant.ticket, Vec::from_iter(batch));
    world.done(&grant, vec![data(&grant.asks[0], 1, SHARE as u32)]);
    world.take();
}

#[test]
fn fetch_ends_just_after_a_batch_unless_it_holds_many_of_different_sizes() {
    for (preceding, size, expected) in [
        (38_400, 19_200, 2 * 19_200 + 1_200),
        (38_000, 19_200, 2 * 19_200 + 1_200),
        (45_000, 19_200, 19_200 + 61),
        (200, 49_990, SHARE),
        (48_000, 5_000, SHARE),
    ] {
        let mut world = divided();
        truncate(&mut world, preceding, size);
        assert_eq!(next_size(&mut world), expected, "{preceding}, {size}");
    }
}

#[test]
fn fetch_after_a_seek_has_the_full_share() {
    let mut world = divided();
    truncate(&mut world, 45_000, 19_200);
    world.seek_to(0, 100);
    assert_eq!(next_size(&mut world), SHARE);
}
