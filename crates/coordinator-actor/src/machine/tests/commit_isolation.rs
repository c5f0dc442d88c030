//! Tests that neither a deleted topic nor an oversized OffsetCommit request makes the commits of
//! other partitions fail.

use super::*;

/// Offsets for one partition each of the topics `t` and `u`, with their topic ids.
fn of_both_topics() -> BoundOffsets {
    let mut both = bound(offsets(&[("t-0", 10)]), Some(id("t")));
    both.extend(bound(offsets(&[("u-0", 20)]), Some(id("u"))));
    both
}

/// Offsets of 8 partitions, each with 4,000 bytes of metadata.
fn large(offset: i64) -> BoundOffsets {
    let next = OffsetAndMetadata {
        metadata: "m".repeat(4000),
        ..offset.into()
    };
    bound(
        (0..8)
            .map(|index| (TopicPartition::new("t", index), next.clone()))
            .collect(),
        None,
    )
}

#[test]
fn recreating_a_topic_fails_the_queued_commit_only_for_that_topics_partitions() {
    let mut world = World::member(eager(), &["t-0", "u-0"]);
    let call = world.commit_bound(of_both_topics());
    world.respond_code("OffsetCommit", ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    let mut recreated = ClusterSnapshot::clone(&cluster(&["t", "u"]));
    recreated.topics.get_mut("t").unwrap().topic = Arc::new(Topic {
        name: "t".into(),
        id: id("new"),
    });
    world.see(Arc::new(recreated));
    world.pass(Duration::from_secs(1));
    assert_eq!(world.commit_ok(), offsets(&[("u-0", 20)]));
    assert!(matches!(
        world.committed[&call],
        Err(GroupError::TopicRecreated { .. })
    ));
}

#[test]
fn a_commit_rejected_with_unknown_topic_id_refreshes_metadata_and_fails_after_2_seconds_of_retries()
{
    let mut world = World::member(eager(), &["t-0", "u-0"]);
    let first = world.commit_bound(of_both_topics());
    for _ in 0..2 {
        world.respond_code("OffsetCommit", ErrorCode::UNKNOWN_TOPIC_ID);
        assert!(!world.committed.contains_key(&first));
        world.pass(Duration::from_secs(1));
    }
    world.respond_code("OffsetCommit", ErrorCode::UNKNOWN_TOPIC_ID);
    assert!(world.committed[&first].is_err());
    let second = world.commit_bound(of_both_topics());
    world.respond_code("OffsetCommit", ErrorCode::UNKNOWN_TOPIC_ID);
    assert!(world.committed[&second].is_err());
    assert_eq!((world.count("OffsetCommit"), world.refreshes), (4, 4));
}

/// After a request is rejected as too large, commits are split into smaller requests. A minute
/// later, a commit of the original size is sent in one request again.
#[test]
fn a_commit_that_the_broker_rejects_as_too_large_is_retried_in_smaller_requests() {
    for code in [
        ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
        ErrorCode::UNKNOWN_SERVER_ERROR,
    ] {
        let mut world = World::new(eager());
        let first = world.commit_bound(large(1));
        world.find();
        world.respond_code("OffsetCommit", code);
        // The oversized commit is split into two requests of four partitions. A newer commit of all
        // eight partitions must not starve the four that were deferred.
        let second = world.commit_bound(large(2));
        let mut stored = world.commit_ok();
        assert_eq!(stored.len(), 4);
        stored.extend(world.commit_ok());
        assert_eq!(stored.len(), 8);
        assert!(world.committed[&first].is_ok() && !world.committed.contains_key(&second));
        world.commit_ok();
        assert!(world.committed[&second].is_ok());
        world.pass(Duration::from_secs(60));
        world.commit_bound(large(3));
        assert_eq!(world.commit_ok().len(), 8);
    }
}
