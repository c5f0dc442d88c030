//! Leaders that move, die, freeze and return, and metadata that is stale.

mod lower_epochs;

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use crate::support::crafted;
use crate::support::delivered::Delivered;
use crate::support::traffic::{count, fetch_offset_of, fetches, sessions, wait_for_fetch_at};
use crate::support::{
    broker, broker_of, partitions, poll, produce, read, reader_of, run, settle, tp,
};

/// Polls until `delivered` has counted `records` records, and fails after 300 s.
async fn read_to(consumer: &mut consumer_app::Consumer, delivered: &mut Delivered, records: usize) {
    let begun = tokio::time::Instant::now();
    while delivered.records < records {
        delivered.take(&poll(consumer).await);
        assert!(begun.elapsed() < Duration::from_secs(300), "{delivered:?}");
    }
}

#[test]
fn records_keep_arriving_when_a_leader_moves() {
    run(async {
        let broker = broker_of(3, 6);
        let mut consumer = reader_of(&broker, 6, &[]).await;
        let mut random = fastrand::Rng::with_seed(30);
        let mut delivered = Delivered::default();
        let mut produced = 0;
        for _ in 0..100 {
            let moved = random.i32(0..6);
            broker.move_leader("t", moved, random.i32(1..4)).unwrap();
            for _ in 0..random.usize(1..5) {
                produce(&broker, random.i32(0..6), 3);
                produced += 3;
            }
            let begun = tokio::time::Instant::now();
            read_to(&mut consumer, &mut delivered, produced).await;
            assert!(
                begun.elapsed() < Duration::from_secs(1),
                "{:?}",
                begun.elapsed()
            );
        }
        assert_eq!(consumer.metrics().await.unwrap().discarded_replies, 0);
    });
}

/// Records buffered from the old leader stay valid, so they are not fetched again from the new one.
#[test]
fn records_buffered_from_the_old_leader_are_delivered() {
    run(async {
        let broker = broker_of(2, 2);
        produce(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 10).await;
        broker.move_leader("t", 0, 2).unwrap();
        produce(&broker, 0, 5);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(read(&mut consumer, 15).await, (0..15).collect::<Vec<_>>());
        let requests: Vec<_> = fetches(&broker)
            .iter()
            .filter_map(|(node, fetch)| Some((*node, fetch_offset_of(fetch, &tp(0))?)))
            .collect();
        assert_eq!(requests[..2], [(1, 0), (1, 10)]);
        assert!(
            requests[2..].iter().all(|&(_, offset)| offset >= 10),
            "{requests:?}"
        );
        // One more Fetch may reach the old leader before the metadata is refreshed.
        assert!(
            requests[3..].iter().all(|&(node, _)| node == 2),
            "{requests:?}"
        );
    });
}

#[test]
fn requests_carry_the_leader_epoch_of_metadata() {
    run(async {
        let broker = broker(1);
        for _ in 0..99 {
            broker.bump_leader_epoch("t", 0).unwrap();
        }
        let mut consumer = reader_of(&broker, 1, &[]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        let epochs = |broker: &TestBroker| -> Vec<i32> {
            let all = fetches(broker);
            let named = all.iter().flat_map(|(_, fetch)| fetch.partitions.clone());
            named.map(|named| named.current_leader_epoch).collect()
        };
        assert!(epochs(&broker).iter().all(|&epoch| epoch == 99));
        // After a re-election, one Fetch is fenced and the next has the new epoch. No record is
        // lost.
        broker.bump_leader_epoch("t", 0).unwrap();
        produce(&broker, 0, 3);
        assert_eq!(read(&mut consumer, 3).await, [1, 2, 3]);
        assert_eq!(epochs(&broker).last(), Some(&100));
        assert!(count(&broker, 1, ApiKey::Metadata) <= 3);
    });
}

/// A lagging broker returns an older leader, and fewer partitions than the topic has.
#[test]
fn stale_metadata_does_not_restore_an_old_leader() {
    run(async {
        const VERSION: i16 = 9;
        let broker = TestBroker::builder()
            .nodes(2)
            .topic("t", 2)
            .api_versions(ApiKey::Metadata, 0..=VERSION)
            .start_in_memory()
            .unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        let mut consumer = reader_of(&broker, 2, &[("metadata.max.age.ms", "2000")]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        settle().await;
        let stale = MetadataResponse::default()
            .with_brokers(
                (1..3)
                    .map(|node| {
                        MetadataResponseBroker::default()
                            .with_node_id(BrokerId(node))
                            .with_host(StrBytes::from_string(format!("node-{node}")))
                            .with_port(9092)
                    })
                    .collect(),
            )
            .with_topics(vec![
                MetadataResponseTopic::default()
                    .with_name(Some(crafted::topic_name("t")))
                    .with_partitions(vec![
                        MetadataResponsePartition::default()
                            .with_partition_index(0)
                            .with_leader_id(BrokerId(1))
                            .with_leader_epoch(0),
                    ]),
            ]);
        broker.inject(
            Fault::answer_body(crafted::body(&stale, VERSION))
                .on(ApiKey::Metadata)
                .times(3),
        );
        broker.clear_requests();
        let mut delivered = Delivered::default();
        delivered.seek(&tp(0), 1);
        for round in 1..20 {
            produce(&broker, 0, 1);
            produce(&broker, 1, 1);
            read_to(&mut consumer, &mut delivered, 2 * round).await;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        assert!(count(&broker, 1, ApiKey::Metadata) + count(&broker, 2, ApiKey::Metadata) >= 3);
        let wrong = fetches(&broker)
            .iter()
            .any(|(node, f)| *node == 1 && fetch_offset_of(f, &tp(0)).is_some());
        assert!(!wrong, "the old leader received a Fetch");
    });
}

/// These old API versions have no leader epochs, but the consumer still follows a leader that
/// moves.
#[test]
fn leader_changes_are_followed_without_leader_epochs() {
    run(async {
        let broker = TestBroker::builder()
            .nodes(2)
            .topic("t", 2)
            .api_versions(ApiKey::Metadata, 0..=6)
            .api_versions(ApiKey::Fetch, 4..=8)
            .api_versions(ApiKey::ListOffsets, 1..=3)
            .start_in_memory()
            .unwrap();
        let mut consumer = reader_of(&broker, 2, &[]).await;
        let mut delivered = Delivered::default();
        for round in 1..=10 {
            broker
                .move_leader("t", 0, 1 + i32::try_from(round % 2).unwrap())
                .unwrap();
            produce(&broker, 0, 1);
            produce(&broker, 1, 1);
            let begun = tokio::time::Instant::now();
            read_to(&mut consumer, &mut delivered, 2 * round).await;
            assert!(
                begun.elapsed() < Duration::from_secs(1),
                "{:?}",
                begun.elapsed()
            );
        }
        let all = fetches(&broker);
        let mut named = all.iter().flat_map(|(_, fetch)| &fetch.partitions);
        assert!(named.all(|named| named.current_leader_epoch == -1));
    });
}

#[test]
fn partitions_that_are_added_can_be_assigned() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        // Partition 1 is assigned, but does not exist yet.
        let result = consumer.poll(Duration::from_secs(8)).await;
        assert!(
            matches!(&result, Err(error) if error.partition() == Some(&tp(1))),
            "{result:?}"
        );
        broker.add_partitions("t", 3).unwrap();
        produce(&broker, 1, 2);
        produce(&broker, 2, 2);
        let mut delivered = Delivered::default();
        delivered.seek(&tp(0), 1);
        while delivered.records < 2 {
            if let Ok(records) = consumer.poll(Duration::from_secs(1)).await {
                delivered.take(&records);
            }
        }
        consumer.assign(partitions(3)).await.unwrap();
        read_to(&mut consumer, &mut delivered, 4).await;
        assert_eq!(consumer.partitions_for("t").await.unwrap().len(), 3);
    });
}

/// Each of these errors is retried silently, and costs neither a record nor the fetch session.
#[test]
fn leadership_errors_are_retried_silently() {
    for error in [
        ResponseError::NotLeaderOrFollower,
        ResponseError::ReplicaNotAvailable,
        ResponseError::KafkaStorageError,
        ResponseError::FencedLeaderEpoch,
        ResponseError::UnknownLeaderEpoch,
        ResponseError::OffsetNotAvailable,
        ResponseError::UnknownServerError,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::UnknownTopicId,
        ResponseError::InconsistentTopicId,
    ] {
        run(async {
            let broker = broker(2);
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut delivered = Delivered::default();
            for round in 1..=10 {
                broker.inject(
                    Fault::error(error)
                        .on(ApiKey::Fetch)
                        .partition("t", 0)
                        .times(2),
                );
                produce(&broker, 0, 1);
                produce(&broker, 1, 1);
                let begun = tokio::time::Instant::now();
                read_to(&mut consumer, &mut delivered, 2 * round).await;
                let waited = begun.elapsed();
                assert!(waited < Duration::from_secs(4), "{error:?}: {waited:?}");
                settle().await;
                broker.clear_faults();
            }
            assert!(sessions(&broker)[&1].full_requests == 1, "{error:?}");
        });
    }
}

/// A partition without a leader does not stop the rest, and is read as soon as it has one.
#[test]
fn a_leaderless_partition_does_not_block_the_others() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        produce(&broker, 0, 1);
        let mut delivered = Delivered::default();
        read_to(&mut consumer, &mut delivered, 1).await;
        broker.remove_leader("t", 1).unwrap();
        broker.clear_requests();
        for round in 1..=30 {
            produce(&broker, 0, 1);
            read_to(&mut consumer, &mut delivered, 1 + round).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let requests = fetches(&broker)
            .iter()
            .filter(|(_, f)| fetch_offset_of(f, &tp(1)).is_some())
            .count();
        assert!(requests <= 40, "{requests}");
        broker.move_leader("t", 1, 1).unwrap();
        produce(&broker, 1, 1);
        let begun = tokio::time::Instant::now();
        read_to(&mut consumer, &mut delivered, 32).await;
        assert!(
            begun.elapsed() <= Duration::from_millis(2500),
            "{:?}",
            begun.elapsed()
        );
    });
}

/// The leader freezes with a Fetch pending, and the partition moves. The metadata refresh may go to
/// the frozen node too.
#[test]
fn reading_resumes_after_a_leader_freezes_during_a_fetch() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[("request.timeout.ms", "10000")]).await;
        produce(&broker, 0, 3);
        let mut delivered = Delivered::default();
        read_to(&mut consumer, &mut delivered, 3).await;
        settle().await;
        broker.freeze_node(1).unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        produce(&broker, 0, 3);
        produce(&broker, 1, 3);
        let begun = tokio::time::Instant::now();
        read_to(&mut consumer, &mut delivered, 9).await;
        // The limit allows one `request.timeout.ms` for the Fetch, a refresh that tries the frozen
        // node first, and a backoff.
        assert!(
            begun.elapsed() <= Duration::from_secs(13),
            "{:?}",
            begun.elapsed()
        );
        broker.unfreeze_node(1).unwrap();
        produce(&broker, 0, 1);
        read_to(&mut consumer, &mut delivered, 10).await;
    });
}

#[test]
fn a_temporarily_frozen_node_causes_no_error_or_lost_record() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        let mut delivered = Delivered::default();
        for round in 0..6 {
            let seconds = [1, 5, 20, 40, 90, 2][round];
            broker.freeze_node(1).unwrap();
            produce(&broker, 0, 2);
            produce(&broker, 1, 2);
            let other = 4 * round + 2;
            read_to(&mut consumer, &mut delivered, other).await;
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            broker.unfreeze_node(1).unwrap();
            // The longest freeze exceeds default.api.timeout.ms. The first successful Fetch
            // withdraws that error.
            crate::support::settle().await;
            read_to(&mut consumer, &mut delivered, other + 2).await;
        }
    });
}

/// With a second replica, a partition continues on another node. Without one, it waits for its node
/// to restart.
#[test]
fn no_record_is_lost_when_nodes_are_killed_and_restarted() {
    for replicas in [1, 2] {
        run(async {
            let broker = TestBroker::builder()
                .nodes(3)
                .replication_factor(replicas)
                .topic("t", 6)
                .start_in_memory()
                .unwrap();
            let mut consumer = reader_of(&broker, 6, &[]).await;
            let mut random = fastrand::Rng::with_seed(37);
            let mut delivered = Delivered::default();
            let mut produced = 0;
            for round in 0..30 {
                let node = random.i32(1..4);
                broker.kill_node(node).await.unwrap();
                for partition in 0..6 {
                    produce(&broker, partition, 2);
                    produced += 2;
                }
                if replicas == 2 {
                    let begun = tokio::time::Instant::now();
                    read_to(&mut consumer, &mut delivered, produced).await;
                    assert!(
                        begun.elapsed() < Duration::from_secs(3),
                        "{:?}",
                        begun.elapsed()
                    );
                } else {
                    delivered.take(&consumer.poll(Duration::from_secs(1)).await.unwrap());
                }
                tokio::time::sleep(Duration::from_millis(random.u64(0..3000))).await;
                broker.restart_node(node).await.unwrap();
                if replicas == 2 {
                    // The leaders are spread over all nodes again.
                    for partition in 0..6 {
                        broker
                            .move_leader("t", partition, 1 + (partition + round) % 3)
                            .unwrap();
                    }
                }
            }
            read_to(&mut consumer, &mut delivered, produced).await;
            assert!(poll(&mut consumer).await.is_empty());
        });
    }
}

/// During a reassignment, brokers before 2.4 return leader epochs in Metadata that they then reject
/// in a Fetch.
#[test]
fn leader_epochs_are_ignored_below_metadata_v9() {
    for (newest, epoch) in [(8, -1), (9, 3)] {
        run(async {
            let builder = TestBroker::builder().topic("t", 1);
            let broker = builder.api_versions(ApiKey::Metadata, 0..=newest);
            let broker = broker.start_in_memory().unwrap();
            for _ in 0..3 {
                broker.bump_leader_epoch("t", 0).unwrap();
            }
            produce(&broker, 0, 1);
            let mut consumer = reader_of(&broker, 1, &[]).await;
            assert_eq!(read(&mut consumer, 1).await, [0]);
            let (_, fetch) = fetches(&broker).remove(0);
            assert_eq!(fetch.partitions[0].current_leader_epoch, epoch);
        });
    }
}

sweep!(requests_back_off_however_many_partitions_fail);
fn requests_back_off_however_many_partitions_fail(sweep: &Sweep) {
    let count = sweep.size(60, 300);
    for (api, stagger) in [
        (ApiKey::Fetch, 0),
        (ApiKey::Fetch, 17),
        (ApiKey::ListOffsets, 0),
    ] {
        run(async {
            let builder = TestBroker::builder().nodes(3).request_log(200_000);
            let broker = builder.topic("t", count).start_in_memory().unwrap();
            let consumer = reader_of(&broker, count, &[]).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            broker.inject(
                Fault::error(ResponseError::NotLeaderOrFollower)
                    .on(api)
                    .topic("t"),
            );
            // A seek restarts a partition's backoff, so the partitions begin to fail at different
            // times.
            for partition in partitions(count) {
                drop(consumer.seek_to_end(&partition));
                tokio::time::sleep(Duration::from_millis(stagger)).await;
            }
            tokio::time::sleep(Duration::from_secs(10)).await;
            broker.clear_requests();
            tokio::time::sleep(Duration::from_secs(60)).await;
            let [metadata, retries] =
                [ApiKey::Metadata, api].map(|api| broker.requests_of(api).len());
            println!("{metadata} Metadata and {retries} {api:?} requests in a minute");
            assert!(metadata <= 90 && (150..=600).contains(&retries));
        });
    }
}
