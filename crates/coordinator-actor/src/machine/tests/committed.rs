use super::*;

fn found(pairs: &[(&str, i64)]) -> Response {
    let found = offsets(pairs).into_iter();
    Response::OffsetFetch(Ok(found.map(|(name, at)| (name, Ok(Some(at)))).collect()))
}

#[test]
fn concurrent_lookups_of_committed_offsets_share_one_offset_fetch_request() {
    let mut world = World::new(eager());
    let first = world.fetch(&["t-0"]);
    let second = world.fetch(&["t-0", "t-1"]);
    world.look_up("t-1", 5);
    world.find();
    assert_eq!(world.count("OffsetFetch"), 1);
    world.respond("OffsetFetch", found(&[("t-0", 3), ("t-1", 4)]));
    assert_eq!(
        world.fetched[&first].as_ref().unwrap(),
        &offsets(&[("t-0", 3)])
    );
    assert_eq!(world.fetched[&second].as_ref().unwrap().len(), 2);
    assert_eq!(world.positions.len(), 1);
    assert_eq!(world.positions[0].1, FetchEpoch(5));
}

#[test]
fn a_request_for_committed_offsets_does_not_reuse_an_offset_fetch_that_was_sent_before_it() {
    let mut world = World::new(eager());
    world.look_up("t-0", 1);
    world.find();
    // A second lookup of the partition arrives while the first is in flight, as if the partition
    // had moved to another member and back.
    world.look_up("t-0", 2);
    let call = world.fetch(&["t-0"]);
    world.respond("OffsetFetch", found(&[("t-0", 3)]));
    assert!(world.positions.is_empty() && world.fetched.is_empty());
    world.respond("OffsetFetch", found(&[("t-0", 9)]));
    assert_eq!(world.positions[0].2.unwrap().offset, 9);
    assert_eq!(
        world.fetched[&call].as_ref().unwrap(),
        &offsets(&[("t-0", 9)])
    );
}

#[test]
fn partitions_missing_from_an_offset_fetch_response_are_requested_again_after_a_backoff() {
    let mut world = World::new(eager());
    world.look_up("t-0", 1);
    let call = world.fetch(&["t-1"]);
    world.find();
    world.respond("OffsetFetch", found(&[]));
    assert!(!world.is_in_flight("OffsetFetch"));
    world.pass(Duration::from_millis(120));
    world.respond("OffsetFetch", found(&[("t-0", 1), ("t-1", 2)]));
    assert!(world.fetched[&call].is_ok());
    assert_eq!(world.positions.len(), 1);
}

#[test]
fn offset_fetch_is_retried_after_an_unstable_offset_commit_error() {
    let mut world = World::new(eager());
    let call = world.fetch(&["t-0"]);
    world.find();
    let unstable = (part("t-0"), Err(ErrorCode::UNSTABLE_OFFSET_COMMIT));
    world.respond("OffsetFetch", Response::OffsetFetch(Ok([unstable].into())));
    world.pass(Duration::from_millis(120));
    world.respond("OffsetFetch", found(&[("t-0", 1)]));
    assert!(world.fetched[&call].is_ok());
}

#[test]
fn a_request_for_committed_offsets_never_hangs_whatever_error_offset_fetch_returns() {
    for code in -1..=120 {
        let code = ErrorCode(code);
        if code.is_ok() {
            continue;
        }
        for config in [eager(), consumer()] {
            let mut world = World::member(config, &["t-0"]);
            let call = world.fetch(&["t-0"]);
            world.look_up("t-0", 1);
            world.respond_code("OffsetFetch", code);
            world.assert_alive(&code.to_string());
            world.confirm();
            world.pass(Duration::from_secs(61));
            assert!(world.fetched.contains_key(&call), "{code}");
        }
    }
}

#[test]
fn a_failed_offset_fetch_is_not_retried_once_its_partition_has_been_revoked() {
    let mut world = World::member(cooperative(), &["t-0"]);
    world.look_up("t-0", 1);
    world.lose("OffsetFetch");
    world.unsubscribe();
    world.confirm();
    world.find();
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    world.pass(Duration::from_secs(5));
    assert_eq!(world.count("OffsetFetch"), 1);
}

#[test]
fn listing_all_committed_offsets_of_the_group_succeeds_while_offset_fetch_fails_for_one_partition()
{
    let mut world = World::new(eager());
    world.look_up("t-0", 1);
    world.find();
    let call = world.fetch_of(None);
    for _ in 0..3 {
        let is_for_all = matches!(
            world.last("OffsetFetch"),
            Request::OffsetFetch {
                partitions: None,
                ..
            }
        );
        if is_for_all {
            world.respond("OffsetFetch", found(&[("u-0", 7)]));
            break;
        }
        let rejected = (part("t-0"), Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
        world.respond("OffsetFetch", Response::OffsetFetch(Ok([rejected].into())));
        world.pass(Duration::from_secs(2));
    }
    assert_eq!(
        world.fetched[&call].as_ref().unwrap(),
        &offsets(&[("u-0", 7)])
    );
    // The lookup of the committed offset of `t-0`, which has been failing, is still retried after
    // the application's request for all committed offsets has finished.
    world.pass(Duration::from_secs(2));
    world.respond("OffsetFetch", found(&[("t-0", 3)]));
    assert_eq!(world.positions.len(), 1);
}

#[test]
fn lookups_wait_for_earlier_commits_and_their_retries_but_not_for_later_ones() {
    for config in [eager(), cooperative(), consumer()] {
        let mut world = World::member(config, &["t-0"]);
        world.commit(&[("t-0", 1)]);
        world.commit(&[("t-0", 2)]);
        world.fetch(&["t-0"]);
        world.fetch_of(None);
        world.look_up("t-0", 1);
        world.commit_ok();
        world.commit(&[("t-0", 3)]);
        world.respond_code("OffsetCommit", ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        world.pass(Duration::from_millis(120));
        world.commit(&[("t-0", 4)]);
        assert_eq!(world.count("OffsetFetch"), 0);

        assert_eq!(world.commit_ok(), offsets(&[("t-0", 3)]));
        assert!(world.is_in_flight("OffsetCommit"));
        world.respond("OffsetFetch", found(&[("t-0", 3)]));
        world.respond("OffsetFetch", found(&[("t-0", 3)]));
        assert_eq!(world.fetched.len(), 2);
        assert_eq!(world.positions.len(), 1);
    }
}

#[test]
fn a_lookup_that_waits_for_a_commit_does_not_use_the_response_to_another_lookup() {
    let mut world = World::member(eager(), &["t-0", "t-1"]);
    world.commit(&[("t-0", 1)]);
    let waiting = world.fetch(&["t-0", "t-1"]);
    world.look_up("t-0", 1);
    let unaffected = world.fetch(&["t-1"]);

    world.respond("OffsetFetch", found(&[("t-0", 0), ("t-1", 5)]));

    assert!(world.fetched.contains_key(&unaffected));
    assert!(!world.fetched.contains_key(&waiting));
    assert!(world.positions.is_empty());
}

#[test]
fn a_lookup_continues_when_an_earlier_commit_has_failed() {
    let mut world = World::member(eager(), &["t-0"]);
    let commit = world.commit(&[("t-0", 1)]);
    let lookup = world.fetch(&["t-0"]);

    world.respond_code("OffsetCommit", ErrorCode::OFFSET_METADATA_TOO_LARGE);
    world.respond("OffsetFetch", found(&[("t-0", 0)]));

    assert!(world.committed[&commit].is_err());
    assert!(world.fetched[&lookup].is_ok());
}

#[test]
fn a_lookup_waits_for_an_abandoned_commit_that_later_ones_supersede() {
    let mut world = World::new(eager());
    world.commit(&[("t-0", 1)]);
    world.fetch(&["t-0"]);
    let mut pruned = Vec::new();
    for offset in 2..200 {
        pruned.extend(world.machine.prune_commits(|_| true));
        world.commit(&[("t-0", offset)]);
    }
    assert!(pruned.len() > 100, "{}", pruned.len());

    world.find();
    assert_eq!(world.count("OffsetFetch"), 0);
    world.commit_ok();
    assert_eq!(world.count("OffsetFetch"), 1);
}
