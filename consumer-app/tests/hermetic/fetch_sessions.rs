//! Incremental fetch sessions (KIP-227), checked against the broker's request log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use test_broker::{ApiKey, Fault, ResponseError, SessionCacheConfig, TestBroker};

use crate::support::crafted::{self, FETCH_BY_NAME};
use crate::support::delivered::Delivered;
use crate::support::traffic::{
    count, fetch_offset_of, fetches, redundant_session_entries, session_fetches, sessions,
    wait_for_fetch_at,
};
use crate::support::{
    broker, broker_of, broker_with, consumer, offsets, offsets_of, older_broker, partitions, poll,
    produce, produce_batches, read, reader_of, run, settle, tp,
};

/// Reproduces the pattern of KAFKA-17182: polls are small, the application is busy between them,
/// and responses arrive at any moment.
#[test]
fn a_slow_application_keeps_one_stable_session_per_node() {
    run(async {
        let broker = broker_of(2, 10);
        let mut random = fastrand::Rng::with_seed(17182);
        let mut consumer = reader_of(&broker, 10, &[("max.poll.records", "5")]).await;
        let mut delivered = Delivered::default();
        let mut produced = 0;
        while broker.counters().fetch_requests < 1000 {
            for _ in 0..random.usize(0..4) {
                let count = random.usize(1..10);
                produce(&broker, random.i32(0..10), count);
                produced += count;
                tokio::time::sleep(Duration::from_micros(random.u64(0..3000))).await;
            }
            delivered.take(
                &consumer
                    .poll(Duration::from_millis(random.u64(0..5)))
                    .await
                    .unwrap(),
            );
        }
        delivered.read_to(&mut consumer, produced).await;
        let histories = sessions(&broker);
        assert_eq!(histories.len(), 2);
        for (node, history) in &histories {
            assert_eq!(
                (history.ids.len(), history.full_requests),
                (1, 1),
                "node {node}"
            );
            assert!(
                history.forgotten.is_empty(),
                "node {node}: {:?}",
                history.forgotten
            );
            assert!(
                history.increments >= 400,
                "node {node}: {}",
                history.increments
            );
            let epochs = session_fetches(&broker).into_iter();
            let epochs: Vec<i32> = epochs
                .filter(|(at, _)| at == node)
                .map(|(_, fetch)| fetch.session_epoch)
                .collect();
            let last = i32::try_from(epochs.len()).unwrap();
            assert_eq!(epochs, (0..last).collect::<Vec<_>>(), "node {node}");
        }
        assert_eq!(redundant_session_entries(&broker), 0);
        assert_eq!(consumer.metrics().await.unwrap().sessions_lost, 0);
    });
}

/// Whatever the application does to some partitions, the others never leave their session.
#[test]
fn undisturbed_partitions_never_leave_their_session() {
    run(async {
        let broker = broker_of(2, 10);
        let mut random = fastrand::Rng::with_seed(227);
        let mut consumer = reader_of(&broker, 10, &[("max.poll.records", "7")]).await;
        let handle = consumer.handle();
        for _ in 0..800 {
            produce(&broker, random.i32(0..10), random.usize(1..20));
            // Only partitions 6 to 9 are paused, sought, moved or failed.
            let hit = tp(random.i32(6..10));
            match random.u8(0..8) {
                0 => handle.pause([&hit]).await.unwrap(),
                1 => handle.resume([&hit]).await.unwrap(),
                2 => handle.seek(&hit, 0).await.unwrap(),
                3 => broker
                    .move_leader("t", hit.partition(), random.i32(1..3))
                    .unwrap(),
                4 => {
                    broker.inject(
                        Fault::error(ResponseError::UnknownServerError)
                            .on(ApiKey::Fetch)
                            .partition("t", hit.partition())
                            .times(1),
                    );
                }
                _ => {}
            }
            let wait = Duration::from_millis(random.u64(0..8));
            consumer.poll(wait).await.unwrap();
        }
        let histories = sessions(&broker);
        let forgotten: BTreeSet<i32> = histories
            .values()
            .flat_map(|history| history.forgotten.iter().map(|gone| gone.partition()))
            .collect();
        assert!(forgotten.iter().all(|&gone| gone >= 6), "{forgotten:?}");
        assert!(!forgotten.is_empty());
        for history in histories.values() {
            assert_eq!((history.ids.len(), history.full_requests), (1, 1));
        }
    });
}

#[test]
fn an_unassigned_partition_leaves_the_session_until_reassigned() {
    run(async {
        let broker = broker(3);
        let mut consumer = reader_of(&broker, 3, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 0).await;
        consumer.assign([tp(0)]).await.unwrap();
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [0]);
        settle().await;
        let last = session_fetches(&broker).pop().unwrap().1;
        assert_eq!((last.session_epoch, last.forgotten.len()), (1, 2));
        assert!(last.forgotten.contains(&tp(1)) && last.forgotten.contains(&tp(2)));
        produce(&broker, 1, 5);
        assert!(poll(&mut consumer).await.is_empty());
        consumer.assign(partitions(2)).await.unwrap();
        assert_eq!(read(&mut consumer, 5).await, [0, 1, 2, 3, 4]);
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [1]);
        settle().await;
        let again = session_fetches(&broker);
        let named = again
            .iter()
            .any(|(_, f)| f.session_epoch > 1 && fetch_offset_of(f, &tp(1)).is_some());
        assert!(named, "{again:?}");
    });
}

/// Records of a partition that was forgotten or never requested are not delivered.
#[test]
fn records_of_an_unrequested_partition_are_not_delivered() {
    run(async {
        let broker = older_broker(2, ApiKey::Fetch, 4..=FETCH_BY_NAME);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 0).await;
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [0]);
        let (_, last) = session_fetches(&broker).pop().unwrap();
        // The next Fetch response contains a record of the unassigned partition 1.
        let unrequested = crafted::with_record(crafted::partition_data(1, 9), 0, "of partition 1");
        let response = crafted::fetch_response(last.session_id, vec![unrequested]);
        let fault = Fault::answer_body(crafted::body(&response, FETCH_BY_NAME))
            .on(ApiKey::Fetch)
            .times(1);
        broker.inject(fault);
        produce(&broker, 0, 2);
        assert_eq!(read(&mut consumer, 2).await, [1, 2]);
        produce(&broker, 0, 1);
        assert_eq!(read(&mut consumer, 1).await, [3]);
        // The consumer rejects that response, and replaces the session with a full request.
        let full: Vec<_> = session_fetches(&broker)
            .into_iter()
            .filter(|(_, fetch)| fetch.session_epoch == 0)
            .map(|(_, fetch)| fetch.session_id)
            .collect();
        assert_eq!(full, [0, last.session_id]);
        assert_eq!(consumer.position(&tp(1)), None);
    });
}

#[test]
fn a_full_response_must_list_exactly_the_requested_partitions() {
    // The first response lacks partition 1, and the second adds the unrequested partition 2.
    for wrong in [vec![0], vec![0, 1, 2]] {
        run(async {
            let broker = older_broker(3, ApiKey::Fetch, 4..=FETCH_BY_NAME);
            produce(&broker, 0, 3);
            produce(&broker, 1, 3);
            let entries = wrong.iter().map(|&partition| {
                crafted::with_record(crafted::partition_data(partition, 1), 0, "false")
            });
            let response = crafted::fetch_response(77, entries.collect());
            broker.inject(
                Fault::answer_body(crafted::body(&response, FETCH_BY_NAME))
                    .on(ApiKey::Fetch)
                    .times(1),
            );
            let mut consumer = reader_of(&broker, 2, &[]).await;
            let mut delivered = Delivered::default();
            while delivered.records < 6 {
                let records = poll(&mut consumer).await;
                assert!(
                    records
                        .iter()
                        .all(|record| record.value() != Some(b"false"))
                );
                delivered.take(&records);
            }
            let begun: Vec<_> = session_fetches(&broker)
                .into_iter()
                .filter(|(_, fetch)| fetch.session_epoch == 0)
                .map(|(_, fetch)| fetch.session_id)
                .collect();
            assert_eq!(begun, [0, 0], "{wrong:?}");
        });
    }
}

#[test]
fn session_creation_backs_off_while_the_broker_has_no_slot() {
    run(async {
        let mut cache = SessionCacheConfig::default();
        cache.slots = 0;
        let broker = TestBroker::builder()
            .topic("t", 2)
            .session_cache(cache)
            .start_in_memory()
            .unwrap();
        let mut consumer = reader_of(&broker, 2, &[]).await;
        for round in 0..60 {
            produce(&broker, round % 2, 1);
            assert_eq!(poll(&mut consumer).await.len(), 1);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let all = fetches(&broker);
        assert!(all.iter().all(|(_, fetch)| fetch.session_id == 0));
        let begun = all.iter().filter(|(_, fetch)| fetch.session_epoch == 0);
        // The consumer requests a session after 0, 1, 3, 7, 15 and 31 s.
        assert_eq!(begun.count(), 6);
        let named = |fetch: &test_broker::FetchSummary| fetch.partitions.len();
        let full = all.iter().filter(|(_, fetch)| named(fetch) == 2).count();
        assert!(full >= 60, "{full}");
    });
}

#[test]
fn an_incremental_fetch_lists_only_changed_partitions() {
    run(async {
        let broker = broker(2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 0).await;
        produce(&broker, 1, 1);
        read(&mut consumer, 1).await;
        for count in [4, 2] {
            produce(&broker, 0, count);
            read(&mut consumer, count).await;
            // The sleep lets one long poll pass without new records.
            tokio::time::sleep(Duration::from_millis(700)).await;
        }
        let all = session_fetches(&broker);
        let named: Vec<Vec<(i32, i64)>> = all
            .iter()
            .map(|(_, fetch)| {
                let partitions = fetch.partitions.iter();
                partitions
                    .map(|p| (p.partition.partition(), p.fetch_offset))
                    .collect()
            })
            .filter(|named: &Vec<_>| !named.is_empty())
            .collect();
        let expected: [&[(i32, i64)]; 4] = [&[(0, 0), (1, 0)], &[(1, 1)], &[(0, 4)], &[(0, 6)]];
        assert_eq!(named, expected);
        assert_eq!((all[0].1.session_id, all[0].1.session_epoch), (0, 0));
        let id = all[1].1.session_id;
        assert!(id > 0 && all[1..].iter().all(|(_, fetch)| fetch.session_id == id));
    });
}

/// After each error the next request is a full one. It closes the old session, unless the error was
/// `FETCH_SESSION_ID_NOT_FOUND`.
#[test]
fn each_session_error_starts_a_new_session() {
    let closes_old = true;
    for (error, closes, refreshes) in [
        (ResponseError::InvalidFetchSessionEpoch, closes_old, false),
        (ResponseError::FetchSessionIdNotFound, false, false),
        (ResponseError::FetchSessionTopicIdError, closes_old, true),
        (ResponseError::UnknownServerError, closes_old, false),
    ] {
        run(async {
            let broker = broker_with(&[1, 0]);
            let mut consumer = reader_of(&broker, 2, &[]).await;
            read(&mut consumer, 1).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            let metadata = count(&broker, 1, ApiKey::Metadata);
            let (_, last) = session_fetches(&broker).pop().unwrap();
            broker.inject(Fault::error(error).on(ApiKey::Fetch).times(1));
            produce(&broker, 1, 3);
            assert_eq!(read(&mut consumer, 3).await, [0, 1, 2], "{error:?}");
            produce(&broker, 0, 1);
            assert_eq!(read(&mut consumer, 1).await, [1], "{error:?}");
            let full: Vec<_> = session_fetches(&broker)
                .into_iter()
                .map(|(_, fetch)| fetch)
                .filter(|fetch| fetch.session_epoch == 0)
                .collect();
            assert_eq!(full.len(), 2, "{error:?}");
            let closed = if closes { last.session_id } else { 0 };
            assert_eq!(
                (full[1].session_id, full[1].partitions.len()),
                (closed, 2),
                "{error:?}"
            );
            // A metadata refresh waits for `retry.backoff.ms` after the previous one.
            tokio::time::sleep(Duration::from_secs(1)).await;
            let refreshed = count(&broker, 1, ApiKey::Metadata) > metadata;
            assert_eq!(refreshed, refreshes, "{error:?}");
        });
    }
}

#[test]
fn faults_of_a_session_cost_one_request_each_and_no_record() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 0).await;
        let mut delivered = Delivered::default();
        for round in 1..=12 {
            // The pending long poll returns the record, so the fault hits the request after it.
            match round {
                2 => Some(Fault::error(ResponseError::InvalidFetchSessionEpoch)),
                5 => Some(Fault::error(ResponseError::FetchSessionIdNotFound)),
                8 => Some(Fault::close()),
                _ => None,
            }
            .map(|fault| broker.inject(fault.on(ApiKey::Fetch).times(1)));
            produce(&broker, 0, 1);
            delivered.take(&poll(&mut consumer).await);
            assert_eq!(delivered.records, round);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        // There is one request per record, one pending long poll, and one extra request per fault.
        assert_eq!(count(&broker, 1, ApiKey::Fetch), 12 + 1 + 3);
    });
}

#[test]
fn a_lost_response_is_fetched_again_in_a_new_session() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 1).await;
        settle().await;
        let (_, last) = session_fetches(&broker).pop().unwrap();
        broker.inject(Fault::close().on(ApiKey::Fetch).after_applying().times(1));
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        produce(&broker, 0, 3);
        assert_eq!(read(&mut consumer, 3).await, [2, 3, 4]);
        let all = session_fetches(&broker);
        let full: Vec<_> = all.iter().filter(|(_, f)| f.session_epoch == 0).collect();
        assert_eq!(full.len(), 2);
        assert_eq!(full[1].1.session_id, last.session_id);
        assert_eq!(fetch_offset_of(&full[1].1, &tp(0)), Some(2));
    });
}

#[test]
fn the_session_of_a_node_without_assigned_partitions_is_closed() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        wait_for_fetch_at(&broker, &tp(1), 0).await;
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(broker.counters().fetch_sessions, 2);
        consumer.assign([tp(0)]).await.unwrap();
        settle().await;
        assert_eq!(broker.node_counters(2).unwrap().fetch_sessions, 0);
        assert_eq!(broker.node_counters(1).unwrap().fetch_sessions, 1);
        produce(&broker, 1, 1);
        consumer.assign(partitions(2)).await.unwrap();
        assert_eq!(offsets_of(&poll(&mut consumer).await, 1), [0]);
    });
}

/// KIP-219: a throttling broker returns an empty response, and the client must send nothing for the
/// throttle time.
#[test]
fn no_fetch_is_sent_during_the_throttle_time() {
    run(async {
        let broker = broker_with(&[3]);
        broker.inject(
            Fault::throttle(Duration::from_secs(3))
                .on(ApiKey::Fetch)
                .times(1),
        );
        let mut consumer = reader_of(&broker, 1, &[]).await;
        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
        let requests = broker.requests_of(ApiKey::Fetch);
        assert!(requests[1].time - requests[0].time >= Duration::from_secs(3));
        let again = requests[1].fetch().unwrap();
        assert_eq!((again.session_id, again.session_epoch), (0, 0));
        // Within a session, a throttled response advances the epoch and the session continues.
        settle().await;
        broker.inject(
            Fault::throttle(Duration::from_secs(2))
                .on(ApiKey::Fetch)
                .times(1),
        );
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        produce(&broker, 0, 2);
        assert_eq!(read(&mut consumer, 2).await, [4, 5]);
        assert_eq!(sessions(&broker)[&1].full_requests, 2);
    });
}

/// A second consumer's larger session evicts the smaller, older one from the only cache slot.
#[test]
fn an_evicted_session_loses_no_record() {
    run(async {
        let mut cache = SessionCacheConfig::default();
        cache.slots = 1;
        cache.shards = 1;
        cache.min_eviction_age = Duration::from_millis(100);
        let broker = TestBroker::builder()
            .topic("t", 4)
            .session_cache(cache)
            .start_in_memory()
            .unwrap();
        let mut small = reader_of(&broker, 1, &[]).await;
        produce(&broker, 0, 2);
        let mut delivered = Delivered::default();
        delivered.take(&poll(&mut small).await);
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut large = reader_of(&broker, 4, &[]).await;
        assert_eq!(poll(&mut large).await.len(), 2);
        assert_eq!(broker.counters().sessions_evicted, 1);
        for _ in 0..20 {
            produce(&broker, 0, 3);
            delivered.take(&poll(&mut small).await);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        delivered.read_to(&mut small, 62).await;
        assert_eq!(read(&mut large, 60).await.len(), 60);
        assert_eq!(small.metrics().await.unwrap().sessions_lost, 1);
        // The two consumers do not keep evicting each other.
        assert_eq!(broker.counters().sessions_evicted, 1);
    });
}

#[test]
fn a_moved_partition_is_forgotten_by_its_topic_id() {
    run(async {
        let broker = TestBroker::builder()
            .nodes(2)
            .topic("t", 1)
            .topic("u", 1)
            .start_in_memory()
            .unwrap();
        let u = consumer_app::TopicPartition::new("u", 0);
        let mut consumer = consumer(&broker);
        consumer.assign([tp(0), u.clone()]).await.unwrap();
        produce(&broker, 0, 4);
        read(&mut consumer, 4).await;
        settle().await;
        assert_eq!(broker.leader("t", 0).unwrap().0, Some(1));
        broker.move_leader("t", 0, 2).unwrap();
        produce(&broker, 0, 2);
        assert_eq!(read(&mut consumer, 2).await, [4, 5]);
        broker.produce("u", 0, ["more"]).unwrap();
        read(&mut consumer, 1).await;
        settle().await;
        let all = session_fetches(&broker);
        let forgotten: Vec<_> = all
            .iter()
            .flat_map(|(node, f)| f.forgotten.iter().map(move |gone| (*node, gone.clone())))
            .collect();
        // The request log resolves topic ids to names, so this fails if the forgotten topic has a
        // zero id.
        assert_eq!(forgotten, [(1, tp(0))]);
        let moved: Vec<_> = all.iter().filter(|(node, _)| *node == 2).collect();
        assert_eq!(fetch_offset_of(&moved[0].1, &tp(0)), Some(4));
        assert!(
            broker
                .requests_of(ApiKey::Fetch)
                .iter()
                .all(|r| r.api_version >= 13)
        );
    });
}

/// Brokers may evict a session after 120 s without a request. The consumer sends keep-alive
/// requests while its buffer is full.
#[test]
fn a_session_outlives_ten_minutes_in_which_the_application_does_not_poll() {
    run(async {
        let broker = broker(2);
        produce_batches(&broker, 0, 60, 100_000);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert_eq!(poll(&mut consumer).await.len(), 10);
        tokio::time::sleep(Duration::from_secs(600)).await;
        produce(&broker, 1, 1);
        let mut returned: BTreeMap<i32, usize> = BTreeMap::new();
        while returned.values().sum::<usize>() < 51 {
            let records = poll(&mut consumer).await;
            for offset in offsets(&records) {
                assert!(offset < 60);
            }
            for record in &records {
                *returned.entry(record.partition()).or_default() += 1;
            }
        }
        let metrics = consumer.metrics().await.unwrap();
        assert!((9..=11).contains(&metrics.session_touches), "{metrics:?}");
        let history = &sessions(&broker)[&1];
        assert_eq!((history.ids.len(), history.full_requests), (1, 1));
        assert_eq!((metrics.sessions_lost, history.forgotten.len()), (0, 0));
    });
}
