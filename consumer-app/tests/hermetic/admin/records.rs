//! `delete_records` and `delete_records_of_topics`.

use std::collections::BTreeMap;

use consumer_app::TopicPartition;
use consumer_app::admin::DeleteBefore::{self, End, Offset};
use futures_util::{StreamExt, stream};
use test_broker::{ApiKey, Fault, Link, TestBroker};
use tokio::time::sleep;

use super::{SECOND, assert_fails, lose_response, receivers, start};
use crate::support::{broker_of, broker_with, older_broker, produce, produce_each, run};

const API: ApiKey = ApiKey::DeleteRecords;

fn log_start(broker: &TestBroker, partition: i32) -> i64 {
    broker.offsets("t", partition).unwrap().log_start_offset
}

#[test]
fn only_the_listed_records_are_deleted_in_every_version() {
    for version in 0..=2 {
        run(async {
            let broker = older_broker(3, API, version..=version);
            produce_each(&broker, 0..3, 10);
            let admin = start(&broker);
            let starts = admin.delete_records("t", [(0, Offset(4)), (2, End)]).await;
            assert_eq!(starts.unwrap(), [(0, 4), (2, 10)].into());
            assert_eq!(admin.delete_records("t", [(0, 1)]).await.unwrap()[&0], 4);
            assert!(
                admin
                    .delete_records("t", [(0, End); 0])
                    .await
                    .unwrap()
                    .is_empty()
            );
            assert_eq!([0, 1, 2].map(|index| log_start(&broker, index)), [4, 0, 10]);
        });
    }
}

#[test]
fn a_thousand_partitions_take_four_requests_per_leader() {
    run(async {
        let broker = broker_of(3, 1000);
        let deleted = start(&broker).delete_records("t", (0..1000).map(|index| (index, End)));
        assert_eq!(deleted.await.unwrap().len(), 1000);
        let apis = [ApiKey::Metadata, ApiKey::ListOffsets, API];
        assert_eq!(apis.map(|api| receivers(&broker, api).len()), [8, 3, 3]);
    });
}

#[test]
fn an_invalid_list_deletes_nothing() {
    run(async {
        let broker = broker_with(&[10, 10]);
        for (entry, cause) in [
            ((1, -1), "negative"),
            ((0, 6), "twice"),
            ((2, 0), "number of partitions"),
            ((-1, 0), "number of partitions"),
        ] {
            let result = start(&broker).delete_records("t", [(0, 5), entry]).await;
            assert_fails(result, &[&format!("topic t: partition {}", entry.0), cause]);
        }
        assert!(receivers(&broker, API).is_empty());
    });
}

#[test]
fn a_final_rejection_is_not_retried_with_a_leaderless_partition() {
    run(async {
        let broker = broker_with(&[10, 10]);
        broker.remove_leader("t", 0).unwrap();
        let admin = start(&broker);
        let delete = || admin.delete_records("t", [(0, 1), (1, 11)]);
        assert_fails(delete().await, &["partition 1", "OFFSET_OUT_OF_RANGE"]);
        admin
            .set_topic_config("t", [("cleanup.policy", "compact")])
            .await
            .unwrap();
        assert_fails(delete().await, &["POLICY_VIOLATION", "cleanup.policy"]);
        assert_eq!(receivers(&broker, API).len(), 2);
    });
}

#[test]
fn only_the_partition_that_awaits_a_leader_is_retried() {
    run(async {
        let broker = broker_of(3, 2);
        produce_each(&broker, 0..2, 10);
        broker.remove_leader("t", 1).unwrap();
        let deleted = start(&broker).delete_records("t", [(0, End), (1, Offset(10))]);
        sleep(10 * SECOND).await;
        produce(&broker, 0, 5);
        broker.move_leader("t", 1, 3).unwrap();
        assert_eq!(deleted.await.unwrap(), [(0, 10), (1, 10)].into());
        assert_eq!(receivers(&broker, API), [1, 3]);
    });
}

#[test]
fn a_retried_or_late_deletion_up_to_the_end_keeps_newer_records() {
    for fault in [Fault::silence().after_applying(), Fault::delay(35 * SECOND)] {
        run(async {
            let broker = broker_with(&[10]);
            broker.inject(fault.on(API).times(1));
            let deleted = start(&broker).delete_records("t", [(0, End)]);
            sleep(SECOND).await;
            produce(&broker, 0, 5);
            assert_eq!(deleted.await.unwrap()[&0], 10);
            sleep(10 * SECOND).await;
            assert_eq!(receivers(&broker, API).len(), 2);
            assert_eq!(log_start(&broker, 0), 10);
        });
    }
}

#[test]
fn a_retry_spares_a_new_topic_of_the_same_name() {
    run(async {
        let broker = broker_with(&[10]);
        lose_response(&broker, API);
        let deleted = start(&broker).delete_records("t", [(0, 5)]);
        sleep(SECOND).await;
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 10);
        assert_fails(deleted.await, &["topic t", "recreated"]);
        assert_eq!(log_start(&broker, 0), 0);
    });
}

#[test]
fn nothing_is_deleted_unless_every_end_is_known_in_time() {
    let rejection = Fault::error(test_broker::ResponseError::LeaderNotAvailable);
    for (fault, cause) in [
        (Fault::silence().times(1), "no response"),
        (rejection, "LEADER_NOT_AVAILABLE"),
    ] {
        run(async {
            let broker = broker_of(3, 2);
            broker.inject(fault.on(ApiKey::ListOffsets).node(2));
            let result = start(&broker)
                .delete_records("t", [(0, End), (1, End)])
                .await;
            assert_fails(
                result,
                &["nothing was deleted", "partition 1", "10s", cause],
            );
            assert!(receivers(&broker, API).is_empty());
        });
    }
}

#[test]
fn ends_are_found_despite_slow_handshakes_and_a_silent_bootstrap_server() {
    run(async {
        let broker = broker_of(3, 3);
        produce(&broker, 2, 10);
        broker.set_link(Link::default().round_trip(SECOND / 10));
        broker.freeze_node(1).unwrap();
        // Ten round trips, which is more than TLS and SASL take.
        broker.inject(Fault::delay(SECOND).on(ApiKey::ApiVersions));
        let starts = start(&broker).delete_records("t", [(2, End)]).await;
        assert_eq!(starts.unwrap()[&2], 10);
    });
}

#[test]
fn a_topic_that_is_recreated_while_the_leader_connects_is_spared() {
    for before in [End, Offset(5)] {
        run(async {
            let broker = broker_of(3, 2);
            broker.inject(Fault::delay(3 * SECOND).on(ApiKey::ApiVersions).node(2));
            let deleted = start(&broker).delete_records("t", [(1, before)]);
            sleep(SECOND).await;
            broker.recreate_topic("t").unwrap();
            produce(&broker, 1, 10);
            assert_fails(deleted.await, &["recreated"]);
            assert_eq!(log_start(&broker, 1), 0);
        });
    }
}

#[test]
fn a_timeout_at_the_leader_points_to_its_followers() {
    run(async {
        let broker = broker_with(&[10]);
        broker.inject(Fault::error(test_broker::ResponseError::RequestTimedOut).on(API));
        assert_fails(
            start(&broker).delete_records("t", [(0, 5)]).await,
            &["REQUEST_TIMED_OUT", "follower"],
        );
    });
}

/// A leader that does not know the topic's current id could return the end of its predecessor.
#[test]
fn an_end_is_looked_up_only_at_a_leader_that_confirms_the_topic() {
    run(async {
        let broker = broker_of(3, 2);
        let stale = Fault::error(test_broker::ResponseError::UnknownTopicOrPartition);
        broker.inject(stale.on(ApiKey::Metadata).topic("t").node(2));
        let result = start(&broker).delete_records("t", [(1, End)]).await;
        assert_fails(result, &["UNKNOWN_TOPIC_OR_PARTITION"]);
        assert!(receivers(&broker, ApiKey::ListOffsets).is_empty());
    });
}

/// Returns three brokers that wait for their followers as Kafka does, and the names of their
/// topics. Each topic has three partitions with two records.
fn replicated_topics(count: usize) -> (TestBroker, Vec<String>) {
    let broker = TestBroker::builder()
        .nodes(3)
        .replication_factor(3)
        .replica_fetch_wait(SECOND / 2)
        .start_in_memory()
        .unwrap();
    broker.set_link(Link::default().round_trip(SECOND / 10));
    let topics = Vec::from_iter((0..count).map(|number| format!("topic-{number}")));
    for topic in &topics {
        broker.create_topic(topic, 3).unwrap();
        for partition in 0..3 {
            broker.produce(topic, partition, ["a", "b"]).unwrap();
        }
    }
    (broker, topics)
}

#[test]
fn the_lookup_of_an_end_does_not_wait_behind_the_deletions_of_other_calls() {
    run(async {
        let (broker, topics) = replicated_topics(50);
        let admin = start(&broker);
        let empty = |topic: &String| admin.delete_records(topic, [(0, End), (1, End), (2, End)]);
        let mut results = stream::iter(&topics).map(empty).buffer_unordered(40);
        while let Some(starts) = results.next().await {
            assert_eq!(starts.unwrap(), [(0, 2), (1, 2), (2, 2)].into());
        }
        assert_eq!(broker.counters().connections_accepted, 6);
    });
}

/// Starts to empty a partition of ten records. Just before the deletion arrives, a leader takes
/// over whose high watermark is still 6.
async fn empty_during_an_election(
    broker: &TestBroker,
) -> impl Future<Output = consumer_app::Result<BTreeMap<i32, i64>>> + use<> {
    produce(broker, 0, 6);
    produce(broker, 0, 4);
    broker.inject(Fault::delay(2 * SECOND).on(API).times(1));
    let deleted = start(broker).delete_records("t", [(0, End)]);
    sleep(SECOND).await;
    broker.truncate("t", 0, 6).unwrap();
    broker.hold_high_watermark("t", 0, true).unwrap();
    produce(broker, 0, 4);
    broker.move_leader("t", 0, 2).unwrap();
    deleted
}

#[test]
fn a_deletion_up_to_the_end_waits_for_the_high_watermark_of_a_new_leader() {
    run(async {
        let broker = broker_of(2, 1);
        let deleted = empty_during_an_election(&broker).await;
        sleep(3 * SECOND).await;
        produce(&broker, 0, 5);
        broker.hold_high_watermark("t", 0, false).unwrap();
        assert_eq!(deleted.await.unwrap()[&0], 10);
        assert_eq!(log_start(&broker, 0), 10);
    });
}

#[test]
fn an_end_that_the_new_leader_never_reaches_is_a_retriable_error() {
    run(async {
        let broker = broker_of(2, 1);
        let deleted = empty_during_an_election(&broker).await;
        let result = deleted.await;
        assert!(result.as_ref().unwrap_err().is_retriable());
        assert_fails(result, &["OFFSET_NOT_AVAILABLE", "check the replicas"]);
        assert_eq!(log_start(&broker, 0), 0);
    });
}

/// Lists the three partitions of each topic, with the same offset.
fn all_partitions(topics: &[String], before: DeleteBefore) -> Vec<(TopicPartition, DeleteBefore)> {
    let mut offsets = Vec::new();
    for topic in topics {
        for index in 0..3 {
            offsets.push((TopicPartition::new(topic.as_str(), index), before));
        }
    }
    offsets
}

#[test]
fn many_topics_take_as_few_requests_as_one() {
    run(async {
        let (broker, topics) = replicated_topics(140);
        let mut offsets = all_partitions(&topics, End);
        offsets[4].1 = Offset(1);
        let (unlisted, _) = offsets.pop().unwrap();
        let deleted = start(&broker).delete_records_of_topics(offsets.clone());
        let starts = deleted.await.unwrap();

        assert_eq!(starts.len(), offsets.len());
        let log_start = |name: &TopicPartition| {
            let offsets = broker.offsets(name.topic(), name.partition()).unwrap();
            offsets.log_start_offset
        };
        for (name, before) in &offsets {
            let expected = if *before == End { 2 } else { 1 };
            assert_eq!(
                (starts[name], log_start(name)),
                (expected, expected),
                "{name}"
            );
        }
        assert_eq!(log_start(&unlisted), 0);
        let apis = [ApiKey::Metadata, ApiKey::ListOffsets, API];
        assert_eq!(apis.map(|api| receivers(&broker, api).len()), [8, 3, 3]);
    });
}

#[test]
fn an_invalid_entry_is_named_and_spares_the_other_topics() {
    run(async {
        let (broker, topics) = replicated_topics(2);
        let admin = start(&broker);
        for (topic, index, offset, expected) in [
            ("topic-1", 0, 1, "topic-1: partition 0: it is listed twice"),
            (
                "topic-1",
                3,
                -1,
                "topic-1: partition 3: the offset is negative",
            ),
            (
                "topic-1",
                3,
                0,
                "topic-1: partition 3: DeleteRecords failed: UNKNOWN_TOPIC",
            ),
            ("unknown", 0, 0, "unknown: Metadata failed: UNKNOWN_TOPIC"),
            ("with space", 0, 0, "with space"),
        ] {
            let mut offsets = all_partitions(&topics, Offset(1));
            offsets.push((TopicPartition::new(topic, index), Offset(offset)));
            assert_fails(admin.delete_records_of_topics(offsets).await, &[expected]);
        }
        assert!(receivers(&broker, API).is_empty());
    });
}

#[test]
fn a_call_without_partitions_sends_nothing() {
    run(async {
        let broker = broker_of(1, 1);
        let deleted = start(&broker).delete_records_of_topics(all_partitions(&[], End));
        assert!(deleted.await.unwrap().is_empty());
        sleep(SECOND).await;
        assert_eq!(broker.counters().requests, 0);
    });
}

#[test]
fn a_failure_names_the_topic_that_has_caused_it() {
    use test_broker::ResponseError::{LeaderNotAvailable, TopicAuthorizationFailed};

    for (api, error, expected) in [
        (API, TopicAuthorizationFailed, "Delete ACL"),
        (API, LeaderNotAvailable, "LEADER_NOT_AVAILABLE"),
        (
            ApiKey::ListOffsets,
            LeaderNotAvailable,
            "nothing was deleted",
        ),
    ] {
        run(async {
            let (broker, topics) = replicated_topics(3);
            broker.inject(Fault::error(error).on(api).partition("topic-1", 2));
            let deleted = start(&broker).delete_records_of_topics(all_partitions(&topics, End));
            assert_fails(deleted.await, &["topic topic-1", "partition 2", expected]);
        });
    }
}

#[test]
fn a_retry_for_several_topics_spares_one_that_was_recreated() {
    run(async {
        let (broker, topics) = replicated_topics(2);
        broker.inject(Fault::silence().on(API).times(3));
        let deleted = start(&broker).delete_records_of_topics(all_partitions(&topics, End));
        sleep(5 * SECOND).await;
        broker.recreate_topic("topic-1").unwrap();
        broker.produce("topic-1", 0, ["a", "b"]).unwrap();
        assert_fails(deleted.await, &["topic topic-1", "recreated"]);
        assert_eq!(broker.offsets("topic-1", 0).unwrap().log_start_offset, 0);
    });
}
