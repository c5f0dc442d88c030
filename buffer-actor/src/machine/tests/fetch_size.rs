//! Tests of the fetch size and timing after a truncated batch or an eviction.

use super::*;

/// Responds to partition 0 with 1,000 bytes of whole batches and the beginning of a batch of `size`
/// bytes.
fn truncate(world: &mut World, grant: &Grant, present: u32, size: u32) {
    let batch = TruncatedBatch::if_large(world.ids[0], 1000, present as usize, size as usize);
    world.machine.truncated(grant.ticket, Vec::from_iter(batch));
    world.done(grant, vec![data(&grant.asks[0], 1, 1000 + present)]);
    world.take();
}

/// The limits of the next request, by partition.
fn next_request(world: &mut World) -> (Grant, Vec<i32>) {
    let grant = world.reserve(Lane::Session).unwrap();
    let size_of = |id| Some(grant.asks.iter().find(|ask| ask.partition == id)?.max_bytes);
    let sizes = world.ids.iter().copied().filter_map(size_of).collect();
    (grant, sizes)
}

/// Responds to partition 0 with one batch, which the reader takes.
fn serve(world: &mut World, grant: &Grant, bytes: u32) {
    let ask = grant.asks.iter().find(|ask| ask.partition == world.ids[0]);
    world.done(grant, vec![data(ask.unwrap(), 1, bytes)]);
    world.take();
}

#[test]
fn fetch_after_a_long_truncated_batch_has_room_for_it_and_little_more() {
    let (mut world, first) = World::fetching(2);
    truncate(&mut world, &first, 700_000, 800_000);
    let (second, sizes) = next_request(&mut world);
    assert_eq!(sizes, [900_000, 1 << 20]);
    // This response does not show what follows the large batch.
    serve(&mut world, &second, 800_000);
    assert_eq!(next_request(&mut world).1, [100_000, 1 << 20]);
}

#[test]
fn fetches_regain_their_size_after_eight_without_waste() {
    let (mut world, first) = World::fetching(1);
    truncate(&mut world, &first, 700_000, 800_000);
    let small = (0..20).take_while(|_| {
        let (grant, sizes) = next_request(&mut world);
        serve(&mut world, &grant, 1000);
        sizes != [1 << 20]
    });
    assert_eq!(small.count(), 8);
}

#[test]
fn short_truncated_batch_does_not_reduce_the_fetch_size() {
    let (mut world, first) = World::fetching(2);
    truncate(&mut world, &first, 10_000, 800_000);
    assert_eq!(next_request(&mut world).1, [1 << 20; 2]);
}

#[test]
fn false_size_of_a_truncated_batch_does_not_raise_the_fetch_size() {
    let (mut world, first) = World::fetching(2);
    truncate(&mut world, &first, 700_000, u32::MAX);
    assert_eq!(next_request(&mut world).1, [1 << 20; 2]);
}

#[test]
fn evicted_partition_whose_batches_exceed_its_share_is_fetched_only_after_its_lease_has_ended() {
    let config = BufferConfig {
        buffer_memory: 2 << 20,
        ..config()
    };
    let mut world = World::new(config, 2);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![data(&first.asks[0], 1, 600_000)]);
    world.machine.charge(1 << 20);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let second = world.reserve(Lane::Session).unwrap();
    assert_eq!(world.machine.counters().dropped_paused, 1);
    world.fail(&second);
    world.release(600_000 + (1 << 20));

    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    let third = world.reserve(Lane::Session).unwrap();
    world.done(&third, vec![data(&third.asks[0], 1, 600_000)]);
    assert_eq!(world.take().len(), 1);
    assert_eq!(world.reserve(Lane::Session), None);
    assert!(!world.machine.take_would_wait());
    assert!(grant(world.request(Vec::new(), Vec::new(), None)).is_some());
}
