//! The path from an assignment to records: when each offset is fetched, and what a poll returns.

use std::time::Duration;

use consumer_app::{Error, Records, TopicPartition};
use test_broker::{ApiKey, BatchBuilder, Fault, ResponseError, SessionCacheConfig, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::traffic::{
    count, fetch_offset_of, fetch_offsets, fetches, session_fetches, wait_for_fetch_at,
};
use crate::support::{
    broker, broker_of, broker_with, configured, consumer, delay_next_fetch, fill_each, offsets,
    offsets_of, partitions, poll, produce, produce_batches, produce_many, read, reader_of, run,
    settle, tp,
};

/// Appends one batch with offsets 1, 2 and 3.
fn append_a(broker: &TestBroker) {
    let batch = BatchBuilder::new().base_offset(1);
    let batch = batch.record("a1").record("a2").record("a3");
    broker.append_raw("t", 0, &batch.build()).unwrap();
}

#[test]
fn a_poll_after_a_seek_delivers_records_and_advances_the_position() {
    run(async {
        let broker = broker(1);
        append_a(&broker);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        consumer.seek(&tp(0), 0).await.unwrap();
        assert_eq!(offsets(&poll(&mut consumer).await), [1, 2, 3]);
        assert_eq!(consumer.position(&tp(0)), Some(4));
    });
}

#[test]
fn the_next_offset_is_fetched_as_soon_as_data_is_buffered() {
    run(async {
        let broker = broker(1);
        append_a(&broker);
        let mut consumer = configured(&broker, &[("max.poll.records", "2")]);
        consumer.assign_at([(tp(0), 1)]).await.unwrap();
        // The next Fetch is sent before the first poll.
        wait_for_fetch_at(&broker, &tp(0), 4).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [1, 2]);
        assert_eq!(consumer.position(&tp(0)), Some(3));
        assert_eq!(offsets(&poll(&mut consumer).await), [3]);
        assert_eq!(consumer.position(&tp(0)), Some(4));
        produce(&broker, 0, 2);
        assert_eq!(offsets(&poll(&mut consumer).await), [4, 5]);
        assert_eq!(consumer.position(&tp(0)), Some(6));
        assert_eq!(fetch_offsets(&broker, &tp(0)), [1, 4, 6]);
    });
}

#[test]
fn each_node_keeps_one_fetch_in_flight_across_polls() {
    run(async {
        let broker = broker_of(2, 2);
        produce(&broker, 0, 3);
        produce(&broker, 1, 3);
        let mut consumer = reader_of(&broker, 2, &[("max.poll.records", "2")]).await;
        wait_for_fetch_at(&broker, &tp(0), 3).await;
        wait_for_fetch_at(&broker, &tp(1), 3).await;
        for _ in 0..3 {
            assert_eq!(poll(&mut consumer).await.len(), 2);
            // Each node has completed the Fetch at offset 0, and holds the one at offset 3 as a
            // long poll.
            assert_eq!(count(&broker, 1, ApiKey::Fetch), 2);
            assert_eq!(count(&broker, 2, ApiKey::Fetch), 2);
        }
    });
}

#[test]
fn a_poll_returns_max_poll_records_with_the_next_fetch_already_sent() {
    run(async {
        let broker = broker_with(&[500]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 500).await;
        assert_eq!(poll(&mut consumer).await.len(), 500);
    });
}

#[test]
fn unfetchable_or_buffered_partitions_do_not_block_their_node() {
    run(async {
        let broker = broker(4);
        // Partition 0 stays buffered, 1 waits for its offset reset, 2 has no leader, and 3 keeps
        // receiving records.
        produce(&broker, 0, 5);
        broker.inject(
            Fault::error(ResponseError::OffsetNotAvailable)
                .on(ApiKey::ListOffsets)
                .partition("t", 1),
        );
        broker.remove_leader("t", 2).unwrap();
        let _consumer = reader_of(&broker, 4, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 5).await;
        for round in 1..=50 {
            produce(&broker, 3, 1);
            wait_for_fetch_at(&broker, &tp(3), round).await;
        }
        let named = |partition| !fetch_offsets(&broker, &tp(partition)).is_empty();
        assert!(!named(1) && !named(2));
        assert!(
            session_fetches(&broker)
                .iter()
                .all(|(_, f)| f.forgotten.is_empty())
        );
    });
}

#[test]
fn unassigning_drops_buffered_records_and_frees_their_memory() {
    run(async {
        let broker = broker_with(&[3, 3]);
        let mut consumer = reader_of(&broker, 2, &[("max.poll.records", "2")]).await;
        wait_for_fetch_at(&broker, &tp(0), 3).await;
        wait_for_fetch_at(&broker, &tp(1), 3).await;
        consumer.assign([tp(1)]).await.unwrap();
        let mut returned = Vec::new();
        while returned.len() < 3 {
            let records = poll(&mut consumer).await;
            assert!(offsets_of(&records, 0).is_empty());
            returned.extend(offsets(&records));
        }
        produce(&broker, 1, 1);
        assert_eq!(read(&mut consumer, 1).await, [3]);
        assert_eq!(consumer.assignment(), [tp(1)]);
        // The reader still holds records when the last partition is unassigned.
        produce(&broker, 1, 100);
        assert_eq!(poll(&mut consumer).await.len(), 2);
        consumer.assign(partitions(0)).await.unwrap();
        let nothing = consumer.poll(Duration::ZERO).await;
        assert!(matches!(nothing, Err(Error::NothingAssigned)));
        settle().await;
        assert_eq!(consumer.metrics().await.unwrap().memory_used, 0);
    });
}

#[test]
fn a_partition_unassigned_during_a_fetch_delivers_nothing() {
    run(async {
        let broker = broker_with(&[3, 0]);
        delay_next_fetch(&broker, Duration::from_millis(200));
        let mut consumer = reader_of(&broker, 2, &[]).await;
        wait_for_fetch_at(&broker, &tp(0), 0).await;
        consumer.assign([tp(1)]).await.unwrap();
        produce(&broker, 1, 1);
        let records = poll(&mut consumer).await;
        assert_eq!(
            (offsets_of(&records, 0), offsets_of(&records, 1)),
            (vec![], vec![0])
        );
        assert!(poll(&mut consumer).await.is_empty());
    });
}

#[test]
fn a_response_survives_a_reassignment_only_if_its_partition_was_kept() {
    for (kept, expected) in [(true, vec![0, 3]), (false, vec![0, 0, 3])] {
        run(async {
            let broker = broker_with(&[3, 0]);
            delay_next_fetch(&broker, Duration::from_millis(200));
            let mut consumer = reader_of(&broker, 1, &[]).await;
            wait_for_fetch_at(&broker, &tp(0), 0).await;
            if !kept {
                consumer.assign(partitions(0)).await.unwrap();
            }
            consumer.assign(partitions(2)).await.unwrap();
            assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
            assert!(poll(&mut consumer).await.is_empty());
            assert_eq!(fetch_offsets(&broker, &tp(0)), expected, "kept: {kept}");
        });
    }
}

#[test]
fn a_partition_without_a_position_does_not_hold_up_the_others() {
    run(async {
        let broker = broker_with(&[5, 0]);
        broker.inject(
            Fault::error(ResponseError::OffsetNotAvailable)
                .on(ApiKey::ListOffsets)
                .partition("t", 1),
        );
        let mut consumer = reader_of(&broker, 2, &[]).await;
        let records = poll(&mut consumer).await;
        assert_eq!(offsets_of(&records, 0), [0, 1, 2, 3, 4]);
        assert_eq!(consumer.position(&tp(1)), None);
    });
}

/// In a fetch session the broker rotates the partitions (KAFKA-12330). Without a session, the
/// client must do so.
#[test]
fn without_a_session_a_partition_that_returned_data_is_listed_last() {
    run(async {
        let mut cache = SessionCacheConfig::default();
        cache.slots = 0;
        let broker = TestBroker::builder()
            .topic("t", 3)
            .session_cache(cache)
            .start_in_memory()
            .unwrap();
        fill_each(&broker, 0..3, 6, 1000);
        let mut consumer = reader_of(&broker, 3, &[("fetch.max.bytes", "1100")]).await;
        read(&mut consumer, 18).await;
        let mut former: Option<Vec<(TopicPartition, i64)>> = None;
        let mut turns = 0;
        for (_, fetch) in fetches(&broker) {
            if fetch.partitions.len() != 3 {
                continue;
            }
            let named = fetch.partitions.iter();
            let now: Vec<_> = named
                .map(|p| (p.partition.clone(), p.fetch_offset))
                .collect();
            for (partition, offset) in former.iter().flatten() {
                if fetch_offset_of(&fetch, partition) > Some(*offset) {
                    assert_eq!(now.last().unwrap().0, *partition);
                    turns += 1;
                }
            }
            former = Some(now);
        }
        assert!(turns >= 10, "{turns}");
    });
}

#[test]
fn a_batch_larger_than_every_limit_is_delivered() {
    for limit in ["0", "1"] {
        run(async {
            let broker = broker_with(&[1]);
            produce_batches(&broker, 0, 1, 1_000_000);
            produce(&broker, 0, 1);
            let settings = [
                ("max.partition.fetch.bytes", limit),
                ("fetch.max.bytes", limit),
            ];
            let mut consumer = reader_of(&broker, 1, &settings).await;
            assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
        });
    }
}

#[test]
fn an_oversized_batch_that_is_not_first_arrives_in_a_later_response() {
    run(async {
        let broker = broker(2);
        produce_batches(&broker, 0, 1, 10_000);
        produce_batches(&broker, 1, 1, 500_000);
        broker.inject(Fault::delay(Duration::from_millis(100)).on(ApiKey::Fetch));
        let mut consumer = reader_of(&broker, 2, &[("fetch.max.bytes", "100000")]).await;
        let first = poll(&mut consumer).await;
        assert_eq!(
            (offsets_of(&first, 0), offsets_of(&first, 1)),
            (vec![0], vec![])
        );
        let sent = broker.counters().record_bytes_sent;
        assert!(sent <= 100_000, "{sent}");
        assert_eq!(offsets_of(&poll(&mut consumer).await, 1), [0]);
    });
}

#[test]
fn an_empty_topic_costs_one_request_per_max_wait() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        for _ in 0..12 {
            assert!(poll(&mut consumer).await.is_empty());
        }
        // 60 s contain about 120 long polls of 500 ms (`fetch.max.wait.ms`).
        let requests = count(&broker, 1, ApiKey::Fetch);
        assert!((118..=122).contains(&requests), "{requests}");
        let connections = broker.counters().connections_accepted;
        assert!(connections <= 3, "{connections}");
    });
}

#[test]
fn records_are_consumed_in_the_order_produced() {
    run(async {
        let broker = broker(1);
        for batch in 0..10 {
            let values = (0..10).map(|record| format!("{}", batch * 10 + record));
            broker.produce("t", 0, values).unwrap();
        }
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let mut delivered = Delivered::default();
        while delivered.records < 100 {
            let records = poll(&mut consumer).await;
            for record in &records {
                let value = String::from_utf8(record.value().unwrap().to_vec()).unwrap();
                assert_eq!(value, record.offset().to_string());
            }
            delivered.take(&records);
        }
        assert_eq!(consumer.position(&tp(0)), Some(100));
    });
}

#[test]
fn one_poll_can_return_100_000_records() {
    run(async {
        let broker = broker(1);
        produce_many(&broker, 0, 100, 1000);
        let settings = [
            ("max.poll.records", "100000"),
            ("max.partition.fetch.bytes", "16777216"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        let records = poll(&mut consumer).await;
        assert_eq!(offsets(&records), (0..100_000).collect::<Vec<_>>());
    });
}

#[test]
fn hundreds_of_topics_with_249_character_names_are_read() {
    run(async {
        let broker = broker_of(2, 1);
        let names: Vec<String> = (0..300).map(|n| format!("{n:0>249}")).collect();
        for name in &names {
            broker.create_topic(name, 1).unwrap();
            broker.produce(name, 0, [name.as_str()]).unwrap();
        }
        let mut consumer = consumer(&broker);
        let all = names
            .iter()
            .map(|name| TopicPartition::new(name.as_str(), 0));
        consumer.assign(all).await.unwrap();
        let mut seen = Vec::new();
        while seen.len() < 300 {
            let records = poll(&mut consumer).await;
            assert!(!records.is_empty());
            for record in &records {
                assert_eq!(record.value(), Some(record.topic().as_bytes()));
                seen.push(record.topic().to_owned());
            }
        }
        seen.sort_unstable();
        assert_eq!(seen, names);
    });
}

fn next(records: &Records) -> Vec<(TopicPartition, i64)> {
    let next = records.next_offsets().into_iter();
    next.map(|(partition, next)| (partition, next.offset))
        .collect()
}

#[test]
fn a_poll_returns_the_next_offset_of_each_partition_that_it_advanced() {
    run(async {
        let broker = broker_with(&[3, 0, 0]);
        let mut consumer = consumer(&broker);
        consumer
            .assign_at([(tp(0), 1), (tp(1), 0), (tp(2), 0)])
            .await
            .unwrap();
        let records = poll(&mut consumer).await;
        assert_eq!(offsets(&records), [1, 2]);
        assert_eq!(next(&records), [(tp(0), 3)]);
        // Each result lists only its own offsets, so that it can be committed while later records
        // are still being processed.
        produce(&broker, 1, 2);
        assert_eq!(next(&poll(&mut consumer).await), [(tp(1), 2)]);
        assert_eq!(next(&records), [(tp(0), 3)]);
    });
}

#[test]
fn invalid_assignments_and_polls_without_an_assignment_are_errors() {
    run(async {
        let broker = broker(1);
        let mut consumer = consumer(&broker);
        let nothing = |result| matches!(result, Err(Error::NothingAssigned));
        assert!(nothing(consumer.poll(Duration::ZERO).await));
        consumer.assign([tp(0)]).await.unwrap();
        assert!(poll(&mut consumer).await.is_empty());
        consumer.assign(partitions(0)).await.unwrap();
        assert!(nothing(consumer.poll(Duration::ZERO).await));
        assert!(consumer.assignment().is_empty());
        let blank = consumer.assign([TopicPartition::new(" ", 0)]).await;
        assert!(matches!(blank, Err(Error::BlankTopic)));
        let negative = consumer.assign_at([(tp(0), -1)]).await;
        assert!(matches!(
            negative,
            Err(Error::NegativeOffset { offset: -1, .. })
        ));
        assert!(consumer.assignment().is_empty());
    });
}
