//! Fetching from followers (KIP-392), and the leader hints in error responses (KIP-951).

use std::time::Duration;

use consumer_app::{Consumer, Metrics, TopicPartition};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::traffic::{count, fetch_offset_of, fetches};
use crate::support::{builder, poll, produce, produce_many, read, reader_of, run, settle, tp};

/// Three nodes in racks `a`, `b` and `c`, and a partition with a replica on each, led by node 1.
fn racks() -> TestBroker {
    let mut broker = TestBroker::builder()
        .nodes(3)
        .replication_factor(3)
        .rack_aware_replica_selector(true)
        .topic("t", 1);
    for (node, rack) in [(1, "a"), (2, "b"), (3, "c")] {
        broker = broker.rack(node, rack);
    }
    broker.start_in_memory().expect("a broker")
}

fn consumer_in(broker: &TestBroker, rack: &str, max_age_ms: &str) -> Consumer {
    builder(broker)
        .set("client.rack", rack)
        .set("metadata.max.age.ms", max_age_ms)
        .spawn_local()
        .expect("a consumer")
}

/// Returns the nodes that received a Fetch for partition 0, in order and without consecutive
/// repeats.
fn fetched_nodes(broker: &TestBroker) -> Vec<i32> {
    let all = fetches(broker);
    let named = all
        .iter()
        .filter(|(_, fetch)| fetch_offset_of(fetch, &tp(0)).is_some());
    let mut nodes: Vec<i32> = named.map(|(node, _)| *node).collect();
    nodes.dedup();
    nodes
}

/// Returns the nodes that have sent records.
fn served(broker: &TestBroker) -> Vec<i32> {
    let nodes = broker.node_ids().into_iter();
    nodes
        .filter(|&node| broker.node_counters(node).unwrap().fetches_with_records > 0)
        .collect()
}

#[test]
fn a_consumer_reads_from_the_follower_in_its_rack() {
    run(async {
        let broker = racks();
        let mut consumer = consumer_in(&broker, "c", "300000");
        consumer.assign([tp(0)]).await.unwrap();
        let mut delivered = Delivered::default();
        for round in 1..=20 {
            produce(&broker, 0, 5);
            delivered.read_to(&mut consumer, 5 * round).await;
        }
        assert_eq!(served(&broker), [3]);
        assert_eq!(fetched_nodes(&broker), [1, 3]);
        // ListOffsets always goes to the leader.
        assert_eq!(count(&broker, 3, ApiKey::ListOffsets), 0);
    });
}

#[test]
fn a_consumer_without_a_follower_in_its_rack_reads_from_the_leader() {
    for rack in ["", "a", "nowhere"] {
        run(async {
            let broker = racks();
            let mut consumer = consumer_in(&broker, rack, "300000");
            consumer.assign([tp(0)]).await.unwrap();
            produce(&broker, 0, 5);
            read(&mut consumer, 5).await;
            assert_eq!(fetched_nodes(&broker), [1], "{rack:?}");
        });
    }
}

/// Returns the values of the metric `preferred-read-replica`. As in the Java client, -1 means the
/// leader.
fn preferred_read_replicas(metrics: &Metrics) -> Vec<(Option<i32>, f64)> {
    let all = metrics.iter();
    let named = all.filter(|metric| metric.definition.name() == "preferred-read-replica");
    named
        .map(|metric| (metric.partition, metric.value))
        .collect()
}

/// The consumer starts at the leader, is redirected to a follower, and returns to the leader after
/// an error.
#[test]
fn the_metrics_show_the_preferred_read_replica() {
    run(async {
        let broker = racks();
        let mut consumer = consumer_in(&broker, "b", "300000");
        consumer.assign([tp(0)]).await.unwrap();
        let replicas = async |consumer: &Consumer| {
            let metrics = consumer.metrics().await.unwrap();
            let shown = metrics.partitions[&tp(0)].preferred_read_replica;
            let values = preferred_read_replicas(&metrics);
            assert_eq!(values, [(Some(0), f64::from(shown.unwrap_or(-1)))]);
            shown
        };
        assert_eq!(replicas(&consumer).await, None);
        produce(&broker, 0, 5);
        read(&mut consumer, 5).await;
        assert_eq!(replicas(&consumer).await, Some(2));
        // The follower rejects the Fetch. The leader is silenced so that it cannot redirect the
        // consumer again.
        broker.inject(
            Fault::error(ResponseError::ReplicaNotAvailable)
                .on(ApiKey::Fetch)
                .node(2)
                .partition("t", 0),
        );
        let silent = broker.inject(Fault::silence().on(ApiKey::Fetch).node(1));
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(replicas(&consumer).await, None);
        broker.remove_fault(silent);

        consumer.assign(None::<TopicPartition>).await.unwrap();
        let metrics = consumer.metrics().await.unwrap();
        assert_eq!(preferred_read_replicas(&metrics), []);
        // A new assignment starts at the leader.
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(replicas(&consumer).await, None);
    });
}

/// When the preferred replica expires, the consumer fetches from the leader, which redirects it
/// again.
#[test]
fn the_preferred_replica_expires_after_metadata_max_age() {
    run(async {
        let broker = racks();
        let mut consumer = consumer_in(&broker, "b", "10000");
        consumer.assign([tp(0)]).await.unwrap();
        let mut delivered = Delivered::default();
        for round in 1..=35 {
            produce(&broker, 0, 1);
            delivered.read_to(&mut consumer, round).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(fetched_nodes(&broker), [1, 2, 1, 2, 1, 2, 1, 2]);
        assert_eq!(served(&broker), [2]);
    });
}

/// The leader has offsets 0 to 99, and the follower falls back to offset 50. The leader serves the
/// records that the follower lacks.
#[test]
fn a_follower_that_lags_behind_does_not_reset_the_position() {
    run(async {
        let broker = racks();
        produce_many(&broker, 0, 10, 10);
        let mut consumer = consumer_in(&broker, "b", "300000");
        consumer.assign([tp(0)]).await.unwrap();
        let mut delivered = Delivered::default();
        delivered.read_to(&mut consumer, 100).await;
        assert_eq!(served(&broker), [2]);
        settle().await;
        // The consumer's position is now out of range at the follower.
        broker.hold_follower("t", 0, 2, Some(50)).unwrap();
        broker.clear_requests();
        produce(&broker, 0, 10);
        delivered.read_to(&mut consumer, 110).await;
        assert_eq!(served(&broker), [1, 2]);
        let lookups = [1, 2, 3].map(|node| count(&broker, node, ApiKey::ListOffsets));
        assert_eq!(lookups, [0, 0, 0], "a position was reset");
        // The follower catches up, and the leader redirects the consumer to it again.
        broker.hold_follower("t", 0, 2, None).unwrap();
        broker.clear_requests();
        produce(&broker, 0, 10);
        delivered.read_to(&mut consumer, 120).await;
        produce(&broker, 0, 10);
        delivered.read_to(&mut consumer, 130).await;
        assert_eq!(fetched_nodes(&broker).last(), Some(&2));
    });
}

#[test]
fn errors_of_a_follower_lead_back_to_the_leader() {
    for error in [
        ResponseError::OffsetNotAvailable,
        ResponseError::NotLeaderOrFollower,
        ResponseError::ReplicaNotAvailable,
        ResponseError::UnknownTopicId,
    ] {
        run(async {
            let broker = racks();
            let mut consumer = consumer_in(&broker, "b", "300000");
            consumer.assign([tp(0)]).await.unwrap();
            produce(&broker, 0, 5);
            let mut delivered = Delivered::default();
            delivered.read_to(&mut consumer, 5).await;
            broker.clear_requests();
            let fault = Fault::error(error)
                .on(ApiKey::Fetch)
                .node(2)
                .partition("t", 0);
            broker.inject(fault.times(1));
            produce(&broker, 0, 5);
            delivered.read_to(&mut consumer, 10).await;
            // The pending long poll returned the previous records, so the fault hits the next
            // request.
            produce(&broker, 0, 5);
            delivered.read_to(&mut consumer, 15).await;
            let requests = fetched_nodes(&broker);
            assert!(requests.contains(&1), "{error:?}: {requests:?}");
        });
    }
}

/// When the follower dies, its request in flight is lost and the leader serves the records.
#[test]
fn the_leader_serves_records_until_a_dead_follower_restarts() {
    run(async {
        let broker = racks();
        let mut consumer = consumer_in(&broker, "b", "300000");
        consumer.assign([tp(0)]).await.unwrap();
        let mut delivered = Delivered::default();
        let mut produced = 0;
        for round in 0..10 {
            if round % 2 == 0 {
                broker.kill_node(2).await.unwrap();
            } else {
                broker.restart_node(2).await.unwrap();
            }
            for _ in 0..5 {
                produce(&broker, 0, 2);
                produced += 2;
                let begun = tokio::time::Instant::now();
                delivered.read_to(&mut consumer, produced).await;
                let waited = begun.elapsed();
                assert!(waited < Duration::from_secs(3), "round {round}: {waited:?}");
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        }
        assert_eq!(served(&broker), [1, 2]);
        assert_eq!(fetched_nodes(&broker).last(), Some(&2));
    });
}

/// A leader keeps redirecting to an unresponsive follower until that follower leaves the ISR.
#[test]
fn reading_resumes_when_a_frozen_follower_leaves_the_isr() {
    run(async {
        let broker = racks();
        let settings = [("client.rack", "b"), ("request.timeout.ms", "5000")];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        produce(&broker, 0, 5);
        let mut delivered = Delivered::default();
        delivered.read_to(&mut consumer, 5).await;
        settle().await;
        broker.clear_requests();
        broker.freeze_node(2).unwrap();
        produce(&broker, 0, 5);
        for _ in 0..6 {
            delivered.take(&poll(&mut consumer).await);
        }
        // The redirects do not cause a busy loop at the leader.
        let requests = count(&broker, 1, ApiKey::Fetch);
        assert!((1..=20).contains(&requests), "{requests}");
        broker.kill_node(2).await.unwrap();
        let begun = tokio::time::Instant::now();
        delivered.read_to(&mut consumer, 10).await;
        let waited = begun.elapsed();
        assert!(waited < Duration::from_secs(7), "{waited:?}");
    });
}

/// After a leader change, the consumer lets the new leader choose the read replica.
#[test]
fn the_consumer_keeps_reading_from_its_rack_across_leader_changes() {
    run(async {
        let broker = racks();
        let mut consumer = consumer_in(&broker, "c", "300000");
        consumer.assign([tp(0)]).await.unwrap();
        let mut delivered = Delivered::default();
        for (round, leader) in [2, 1, 2, 3, 1].into_iter().enumerate() {
            broker.move_leader("t", 0, leader).unwrap();
            for batch in 1..=3 {
                produce(&broker, 0, 5);
                delivered
                    .read_to(&mut consumer, 15 * round + 5 * batch)
                    .await;
            }
        }
        assert_eq!(served(&broker), [3]);
    });
}

/// From Fetch v16 on, the error response contains the new leader and its address, so the consumer
/// does not wait for metadata.
#[test]
fn a_leader_hint_is_used_without_waiting_for_metadata() {
    for version in [15, 17] {
        run(async {
            let broker = TestBroker::builder()
                .nodes(3)
                .topic("t", 2)
                .api_versions(ApiKey::Fetch, 4..=version)
                .start_in_memory()
                .unwrap();
            let mut consumer = builder(&broker).spawn_local().unwrap();
            consumer
                .assign(crate::support::partitions(2))
                .await
                .unwrap();
            produce(&broker, 0, 1);
            read(&mut consumer, 1).await;
            settle().await;
            // No broker responds to Metadata from here on.
            let silent = broker.inject(Fault::silence().on(ApiKey::Metadata));
            broker.clear_requests();
            broker.move_leader("t", 0, 3).unwrap();
            produce(&broker, 0, 3);
            let begun = tokio::time::Instant::now();
            let polled = consumer.poll(Duration::from_secs(1)).await.unwrap();
            if version < 16 {
                assert!(polled.is_empty());
                broker.remove_fault(silent);
                return;
            }
            assert_eq!(crate::support::offsets(&polled), [1, 2, 3]);
            assert_eq!(begun.elapsed(), Duration::ZERO);
            // Node 1 completed its pending long poll with the hint, and received no further Fetch.
            assert_eq!(fetched_nodes(&broker), [3]);
            // The consumer still refreshes its metadata, after the backoff.
            tokio::time::sleep(Duration::from_secs(1)).await;
            let requests = [1, 2, 3].map(|node| count(&broker, node, ApiKey::Metadata));
            assert!(requests.iter().sum::<usize>() >= 1);
        });
    }
}

/// A re-elected leader returns its new epoch together with `FENCED_LEADER_EPOCH`.
#[test]
fn a_leader_epoch_hint_is_used_without_waiting_for_metadata() {
    run(async {
        let broker = crate::support::broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        settle().await;
        broker.inject(Fault::silence().on(ApiKey::Metadata));
        broker.bump_leader_epoch("t", 0).unwrap();
        produce(&broker, 0, 3);
        let begun = tokio::time::Instant::now();
        assert_eq!(read(&mut consumer, 3).await, [1, 2, 3]);
        assert_eq!(begun.elapsed(), Duration::ZERO);
    });
}
