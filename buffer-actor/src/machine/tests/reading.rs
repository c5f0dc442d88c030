//! Tests of the reader's takes and leases.

use super::*;

#[test]
fn a_take_waits_for_the_first_data_and_ends_empty_at_its_deadline() {
    let (mut world, first) = World::fetching(1);
    let second = Duration::from_secs(1);
    assert_eq!(
        answer(world.request(Vec::new(), Vec::new(), Some(second))),
        None
    );
    let items = answer(world.done(&first, vec![data(&first.asks[0], 3, 30)])).unwrap();
    assert_eq!(spans(&world, &items), [(0, 0, 3)]);
    assert_eq!(
        answer(world.request(Vec::new(), Vec::new(), Some(second))),
        None
    );
    assert_eq!(answer(world.wait_for_deadline(second)), Some(Vec::new()));
}

#[test]
fn waiting_reader_receives_all_partitions_of_a_response_at_once() {
    let (mut world, first) = World::fetching(3);
    world.request(Vec::new(), Vec::new(), Some(Duration::from_secs(1)));
    let replies = first.asks.iter().map(|ask| data(ask, 3, 30)).collect();
    let effects = world.done(&first, replies);
    assert!(
        !effects.contains(&Effect::Changed),
        "the lease has all records, so no notification is needed"
    );
    let items = answer(effects).unwrap();
    assert_eq!(spans(&world, &items), [(0, 0, 3), (1, 0, 3), (2, 0, 3)]);
}

#[test]
fn i8_waking_the_reader_before_it_waits_for_records_makes_its_next_take_return_at_once() {
    let wait = Some(Duration::from_secs(1));
    let wake = |world: &mut World| world.run(|machine, _, effects| machine.wake_reader(effects));
    let mut world = World::new(config(), 1);
    // `wake_reader` makes a take that is already waiting return at once, without records.
    world.request(Vec::new(), Vec::new(), wait);
    assert_eq!(answer(wake(&mut world)), Some(Vec::new()));
    // `wake_reader` is now called while no take is waiting. The reader may already have sent its
    // next take without noticing the event, so that take must return at once.
    assert_eq!(wake(&mut world), [Effect::Changed]);
    let effects = world.request(Vec::new(), Vec::new(), wait);
    assert_eq!(answer(effects), Some(Vec::new()));
    // One call of `wake_reader` ends only one take, so the next take waits normally.
    let effects = world.request(Vec::new(), Vec::new(), wait);
    assert_eq!(answer(effects), None);
}

#[test]
fn i6_partition_gets_no_second_lease_while_the_reader_has_not_received_the_first() {
    let mut world = World::new(config(), 1);
    let wait = Some(Duration::from_secs(1));
    let fetch = |world: &mut World| {
        let asked = world.reserve(Lane::Session).unwrap();
        world.done(&asked, vec![data(&asked.asks[0], 5, 50)])
    };
    // The buffer's response to this take is its second, because `World::new` has already sent one
    // take. The `received` counts below depend on that.
    world.request(Vec::new(), Vec::new(), wait);
    let first = answer(fetch(&mut world)).unwrap();
    assert_eq!(spans(&world, &first), [(0, 0, 5)]);
    fetch(&mut world);
    // This simulates a cancelled poll: the buffer has sent a lease, but the reader sends its next
    // take before it has received that lease.
    let take = |world: &mut World, received, holding: Vec<PartitionId>| {
        let effects = world.run(|machine, now, effects| {
            let request = TakeRequest {
                id: TakeId(9),
                received,
                holding,
                returned: Vec::new(),
                until: None,
            };
            machine.take(now, request, effects);
        });
        answer(effects).unwrap()
    };
    assert_eq!(
        take(&mut world, 1, Vec::new()),
        [],
        "these records would overtake the lease that the reader has not received"
    );
    // The reader has now received the results of both takes, and still has unread records from the
    // first lease.
    let id = world.ids[0];
    assert_eq!(take(&mut world, 3, vec![id]), []);
    let items = take(&mut world, 4, Vec::new());
    assert_eq!(spans(&world, &items), [(0, 5, 10)]);
    // After the reader is dropped, its replacement starts with no take results received and no
    // records held.
    world.run(|machine, _, effects| machine.reader_gone(effects));
    fetch(&mut world);
    assert_eq!(take(&mut world, 0, Vec::new()).len(), 1);
}

#[test]
fn new_take_makes_the_waiting_take_return_empty() {
    let mut world = World::new(config(), 1);
    let wait = Some(Duration::from_secs(1));
    world.request(Vec::new(), Vec::new(), wait);
    let effects = world.request(Vec::new(), Vec::new(), wait);
    assert_eq!(
        effects,
        [Effect::Answer(TakeId(2), Lease { items: Vec::new() })]
    );
}

#[test]
fn lease_contains_at_most_one_completed_fetch_per_partition() {
    let mut world = World::new(config(), 3);
    for _ in 0..2 {
        let asked = world.reserve(Lane::Session).unwrap();
        let replies = asked.asks.iter().map(|ask| data(ask, 5, 50)).collect();
        world.done(&asked, replies);
    }
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 5), (1, 0, 5), (2, 0, 5)]);
    // The reader still holds records of partition 0, so it gets no second fetch of that partition.
    let holding = vec![world.ids[0]];
    let items = answer(world.request(holding, Vec::new(), None)).unwrap();
    assert_eq!(spans(&world, &items), [(1, 5, 10), (2, 5, 10)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 5, 10)]);
}

#[test]
fn reader_is_notified_only_once_of_new_records_until_it_takes_them() {
    let (mut world, first) = World::fetching(2);
    world.done(&first, vec![data(&first.asks[0], 5, 50)]);
    world.take();
    let hot = world.reserve(Lane::Session).unwrap();
    // New records of a partition cause no notification while the reader still has unread records of
    // that partition.
    let effects = world.done(&hot, vec![data(&hot.asks[0], 5, 50)]);
    assert!(!effects.contains(&Effect::Changed));
    world.now += Duration::from_millis(5);
    let quiet = world.reserve(Lane::Session).unwrap();
    let effects = world.done(&quiet, vec![data(&quiet.asks[1], 1, 10)]);
    assert!(effects.contains(&Effect::Changed));
    let again = world.reserve(Lane::Session).unwrap();
    let effects = world.done(&again, vec![data(&again.asks[1], 1, 10)]);
    assert!(
        !effects.contains(&Effect::Changed),
        "the reader has not taken since the last notification"
    );
    // More records arrive less than a millisecond after the previous notification. Notifications
    // are limited to one per millisecond, so the next one is postponed.
    let holding = world.ids.clone();
    world.request(holding[..1].to_vec(), Vec::new(), None);
    world.request(holding[..1].to_vec(), Vec::new(), None);
    world.request(holding[..1].to_vec(), Vec::new(), None);
    let more = world.reserve(Lane::Session).unwrap();
    let effects = world.done(&more, vec![data(&more.asks[1], 1, 10)]);
    assert!(!effects.contains(&Effect::Changed));
    let effects = world.wait_for_deadline(Duration::from_millis(1));
    assert!(effects.contains(&Effect::Changed));
}

#[test]
fn paused_records_are_kept_and_delivered_after_resume_without_a_fetch() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 5, 50)]);
    let Item::Data(completed) = world.take().remove(0) else {
        panic!("records")
    };
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    // The partition is paused, so the reader hands its undelivered records back to the buffer.
    let items = answer(world.request(Vec::new(), vec![completed.clone()], None)).unwrap();
    assert_eq!(items, []);
    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    assert_eq!(world.take(), [Item::Data(completed)]);
}

#[test]
fn seek_discards_earlier_records_that_the_reader_returns_to_the_buffer_unread() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 5, 50)]);
    let Item::Data(completed) = world.take().remove(0) else {
        panic!("records")
    };
    world.seek_to(0, 2);
    assert_eq!(
        answer(world.request(Vec::new(), vec![completed], None)),
        Some(Vec::new())
    );
}

#[test]
fn i8_records_fetched_after_a_seek_are_delivered_even_if_the_reader_learns_of_the_seek_late() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 5, 50)]);
    world.take();
    // The reader sent its take before it learned of the seek, so the take still says that it has
    // unread records of the partition.
    let holding = vec![world.ids[0]];
    world.seek_to(0, 0);
    world.request(holding, Vec::new(), None);
    let again = world.reserve(Lane::Session).unwrap();
    world.done(&again, vec![data(&again.asks[0], 5, 50)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 5)]);
    let more = world.reserve(Lane::Session).unwrap();
    world.done(&more, vec![data(&more.asks[0], 5, 50)]);
    let items = world.take();
    assert_eq!(
        spans(&world, &items),
        [(0, 5, 10)],
        "the reader no longer holds a lease"
    );
}

#[test]
fn i8_seek_and_pause_notify_the_reader() {
    let mut world = World::new(config(), 2);
    let effects = world.seek_to(0, 2);
    assert!(effects.contains(&Effect::Changed));
    world.take();
    let effects = world.run(|machine, _, effects| {
        machine.pause([&tp(1)], true, effects).unwrap();
    });
    assert!(effects.contains(&Effect::Changed));
}

#[test]
fn i6_seek_pause_or_reassignment_notifies_the_reader_even_if_it_was_just_notified_of_new_records() {
    // The reader checks for changes and then sends its take. It would miss a seek, pause or
    // reassignment between those two steps, unless each of them causes a new notification.
    let change: [fn(&mut World) -> Effects<u32>; 3] = [
        |world| world.seek_to(0, 2),
        |world| world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap()),
        |world| {
            world.run(|machine, now, effects| {
                machine.assign(now, [(tp(1), Start::Offset(0))], effects);
            })
        },
    ];
    for change in change {
        let (mut world, first) = World::fetching(2);
        let effects = world.done(&first, vec![data(&first.asks[1], 1, 10)]);
        assert!(
            effects.contains(&Effect::Changed),
            "new records notify the reader"
        );
        assert!(change(&mut world).contains(&Effect::Changed));
        // A reader whose take is waiting is notified of a seek too, because a lease with stale
        // records may already have been sent to it.
        world.request(Vec::new(), Vec::new(), None);
        world.request(Vec::new(), Vec::new(), Some(Duration::from_secs(1)));
        let again = world.seek_to(1, 7);
        assert!(again.contains(&Effect::Changed));
    }
}

#[test]
fn seek_or_pause_of_an_unassigned_partition_returns_an_error_and_changes_nothing() {
    let mut world = World::new(config(), 1);
    let mut effects = Vec::new();
    let now = world.now;
    assert_eq!(
        world.machine.seek(now, &tp(7), 1, &mut effects),
        Err(NotAssigned(tp(7)))
    );
    let names = [tp(0), tp(7)];
    assert!(world.machine.pause(&names, true, &mut effects).is_err());
    assert_eq!(effects, [], "all or nothing");
}

/// The reader holds valid records while a later fetch brings a corrupt batch. A pause hands the
/// valid records back to the buffer, and they must still be delivered after the resume.
#[test]
fn records_before_a_corrupt_batch_are_still_delivered_after_pause_and_resume() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    let Item::Data(held) = world.take().remove(0) else {
        panic!("records")
    };
    let second = world.reserve(Lane::Session).unwrap();
    let mut flawed = data(&second.asks[0], 5, 50);
    flawed.fetched.as_mut().unwrap().flaw = Flaw::Corrupt;
    world.done(&second, vec![flawed]);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    let left = Completed { from: 3, ..held };
    world.request(Vec::new(), vec![left], None);
    world.run(|machine, _, effects| machine.pause([&tp(0)], false, effects).unwrap());
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 3, 10)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 10, 15)]);
}
