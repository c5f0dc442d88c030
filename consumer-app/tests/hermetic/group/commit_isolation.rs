//! One partition's failure, or the size of a commit, does not hold up the other partitions.

use std::time::Duration;

use consumer_app::{GroupError, OffsetAndMetadata};
use test_broker::{ApiKey, Fault, ProducerRecord, ResponseError, TestBroker};
use tokio::time::Instant;

use super::support::{
    Protocol, committed, each, group_error, joined, manual, member_id, owns, request_count,
};
use crate::support::{broker, partitions, produce, read, run};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_deleted_or_denied_topic_does_not_slow_a_loop_that_commits_after_each_poll() {
    for is_deleted in [true, false] {
        run(async {
            let builder = TestBroker::builder().auto_create_topics(false);
            let broker = builder
                .topic("t", 1)
                .topic("u", 1)
                .start_in_memory()
                .unwrap();
            broker.produce("u", 0, [ProducerRecord::new("u")]).unwrap();
            produce(&broker, 0, 1);
            let mut consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
            let assignment = ["t", "u"].map(|topic| consumer_app::TopicPartition::new(topic, 0));
            consumer.assign(assignment.clone()).await.unwrap();
            read(&mut consumer, 2).await;
            consumer.pause([&assignment[1]]).await.unwrap();
            consumer.poll(SECOND * 2).await.unwrap();
            if is_deleted {
                broker.delete_topic("u").unwrap();
            } else {
                let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
                broker.inject(denied.on(ApiKey::OffsetCommit).partition("u", 0));
            }
            let began = Instant::now();
            for offset in 1..=30 {
                let offsets = [(assignment[0].clone(), offset), (assignment[1].clone(), 1)];
                let error = group_error(consumer.commit_offsets(offsets).await);
                assert!(
                    matches!(&error, GroupError::OffsetRefused { partition, .. } if *partition == assignment[1]),
                    "{error}"
                );
                assert_eq!(committed(&broker, 0), Some(offset));
            }
            assert!(began.elapsed() < SECOND * 5, "{:?}", began.elapsed());
        });
    }
}

#[test]
fn a_commit_that_exceeds_the_brokers_batch_size_is_split() {
    for (limit, most_requests) in [(1_048_588, 2), (65_536, 45)] {
        run(async {
            let builder = TestBroker::builder().max_commit_bytes(limit);
            let broker = builder.topic("t", 300).start_in_memory().unwrap();
            let consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
            let next = OffsetAndMetadata {
                metadata: "m".repeat(4096),
                ..7.into()
            };
            let offsets = partitions(300).into_iter().map(|name| (name, next.clone()));
            consumer.commit_offsets(offsets).await.unwrap();
            let stored = broker.committed_offsets("g");
            assert_eq!(stored.len(), 300);
            assert!(
                stored
                    .values()
                    .all(|stored| stored.metadata == next.metadata)
            );
            let requests = request_count(&broker, ApiKey::OffsetCommit);
            assert!(requests <= most_requests, "{requests}");
        });
    }
}

#[test]
fn a_commit_that_meets_a_deleted_group_fails_like_that_of_a_removed_member() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        consumer.poll(SECOND).await.unwrap();
        broker.inject(
            Fault::error(ResponseError::GroupIdNotFound)
                .on(ApiKey::OffsetCommit)
                .times(1),
        );
        assert!(broker.expel_member("g", &member_id(&broker)));
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
        consumer.poll(SECOND).await.unwrap();
        owns(&mut consumer, 1).await;
        consumer.commit().await.unwrap();
    });
}
