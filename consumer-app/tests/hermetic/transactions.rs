//! Transactions (KIP-98): under `read_committed`, aborted and open transactions are not delivered,
//! and cause no errors or extra requests.

mod ends;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use consumer_app::Consumer;
use record_batch::Compression;
use test_broker::{ApiKey, BatchBuilder, Fault, TestBroker};

use crate::support::crafted::{self, FETCH_BY_NAME};
use crate::support::traffic::{fetch_offsets, fetches};
use crate::support::vectors;
use crate::support::{
    broker, broker_with, configured, offsets, older_broker, poll, produce, read, reader_of, run, tp,
};

async fn committed(broker: &TestBroker, from: i64) -> Consumer {
    isolated(broker, from, "read_committed").await
}

async fn isolated(broker: &TestBroker, from: i64, level: &str) -> Consumer {
    let consumer = configured(broker, &[("isolation.level", level)]);
    consumer.assign_at([(tp(0), from)]).await.unwrap();
    consumer
}

/// Builds transactional batches and markers with consecutive offsets.
struct Log {
    next: i64,
    bytes: BytesMut,
}

impl Log {
    fn at(next: i64) -> Self {
        Self {
            next,
            bytes: BytesMut::new(),
        }
    }

    fn data(mut self, producer: i64, values: &[&str]) -> Self {
        let batch = BatchBuilder::new()
            .base_offset(self.next)
            .producer(producer, 0, 0)
            .transactional();
        let batch = values
            .iter()
            .fold(batch, |batch, value| batch.record(*value));
        self.bytes.extend(batch.build());
        self.next += values.len() as i64;
        self
    }

    fn end(mut self, producer: i64, commit: bool) -> Self {
        let marker = BatchBuilder::end_transaction(producer, 0, commit).base_offset(self.next);
        self.bytes.extend(marker.build());
        self.next += 1;
        self
    }

    fn append_to(self, broker: &TestBroker) -> Bytes {
        let bytes = self.bytes.freeze();
        broker.append_raw("t", 0, &bytes).unwrap();
        bytes
    }
}

async fn values(consumer: &mut Consumer, end: i64) -> Vec<String> {
    let mut values = Vec::new();
    while consumer.position(&tp(0)) != Some(end) {
        let records = poll(consumer).await;
        let texts = records.iter().filter_map(|record| record.value());
        values.extend(texts.map(|text| String::from_utf8(text.to_vec()).unwrap()));
    }
    values
}

#[test]
fn a_marker_without_its_transactions_data_is_skipped() {
    run(async {
        let broker = broker(1);
        broker
            .append_raw("t", 0, &vectors::named("ABORT").bytes)
            .unwrap();
        produce(&broker, 0, 1);
        let mut consumer = committed(&broker, 7).await;
        assert_eq!(read(&mut consumer, 1).await, [8]);
        // Retention deletes this transaction's data but not its marker. The records after the
        // marker are delivered.
        Log::at(9)
            .data(5, &["gone"])
            .end(5, false)
            .append_to(&broker);
        broker.delete_records("t", 0, 10).unwrap();
        produce(&broker, 0, 3);
        let mut consumer = committed(&broker, 10).await;
        assert_eq!(read(&mut consumer, 3).await, [11, 12, 13]);
    });
}

#[test]
fn a_response_without_a_record_ends_the_poll_early() {
    for aborted in [false, true] {
        run(async {
            let broker = broker(1);
            let log = Log::at(0);
            let log = if aborted {
                log.data(5, &["a", "b"])
            } else {
                log
            };
            log.end(5, false).append_to(&broker);
            let end = broker.offsets("t", 0).unwrap().log_end_offset;
            let mut consumer = committed(&broker, 0).await;
            let started = tokio::time::Instant::now();
            assert!(poll(&mut consumer).await.is_empty());
            assert!(started.elapsed().as_millis() < 100, "returns early");
            assert_eq!(consumer.position(&tp(0)), Some(end));
        });
    }
}

#[test]
fn interleaved_transactions_deliver_only_committed_records() {
    run(async {
        let broker = broker(1);
        Log::at(0)
            .data(1, &["commit1-1"])
            .data(2, &["abort2-1"])
            .data(1, &["commit1-2"])
            .end(2, false)
            .end(1, true)
            .data(2, &["commit2-1"])
            .end(2, true)
            .append_to(&broker);
        let mut consumer = committed(&broker, 0).await;
        let returned = values(&mut consumer, 7).await;
        assert_eq!(returned, ["commit1-1", "commit1-2", "commit2-1"]);
        // An open transaction holds back all later records.
        Log::at(7)
            .data(3, &["open"])
            .data(1, &["later"])
            .end(1, true)
            .append_to(&broker);
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(consumer.position(&tp(0)), Some(7));
        Log::at(10).end(3, false).append_to(&broker);
        assert_eq!(values(&mut consumer, 11).await, ["later"]);
    });
}

#[test]
fn only_read_uncommitted_delivers_aborted_records_in_any_codec() {
    for codec in [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ] {
        run(async {
            let broker = broker(1);
            let data = BatchBuilder::new()
                .base_offset(4)
                .compression(codec)
                .producer(5, 0, 0)
                .transactional()
                .record("a")
                .record("b")
                .record("c");
            broker.append_raw("t", 0, &data.build()).unwrap();
            Log::at(7).end(5, false).append_to(&broker);
            let mut reader = committed(&broker, 4).await;
            assert!(poll(&mut reader).await.is_empty());
            assert_eq!(reader.position(&tp(0)), Some(8));
            let mut reader = isolated(&broker, 4, "read_uncommitted").await;
            assert_eq!(read(&mut reader, 3).await, [4, 5, 6]);
            assert!(poll(&mut reader).await.is_empty());
            assert_eq!(reader.position(&tp(0)), Some(8));
        });
    }
}

/// Redpanda has been seen to return the aborted transactions out of offset order.
#[test]
fn the_list_of_aborted_transactions_may_come_in_any_order() {
    for list in [[(9, 0), (5, 4)], [(5, 4), (9, 0)]] {
        run(async {
            let broker = older_broker(1, ApiKey::Fetch, 4..=FETCH_BY_NAME);
            let log = Log::at(0).data(9, &["a", "b", "c"]).end(9, false);
            let log = log.data(5, &["d", "e", "f"]).end(5, false);
            let bytes = log.append_to(&broker);
            let list = list.map(|(id, first)| crafted::aborted(id, first)).to_vec();
            let entry = crafted::partition_data(0, 8)
                .with_records(Some(bytes))
                .with_aborted_transactions(Some(list));
            let response = crafted::fetch_response(0, vec![entry]);
            broker.inject(
                Fault::answer_body(crafted::body(&response, FETCH_BY_NAME))
                    .on(ApiKey::Fetch)
                    .times(1),
            );
            let mut consumer = committed(&broker, 0).await;
            assert_eq!(values(&mut consumer, 8).await, Vec::<String>::new());
            assert_eq!(fetch_offsets(&broker, &tp(0))[..2], [0, 8]);
        });
    }
}

#[test]
fn a_large_aborted_transaction_is_skipped_without_an_error() {
    run(async {
        let broker = broker(1);
        let value = "x".repeat(1000);
        let mut log = Log::at(0);
        for _ in 0..100 {
            log = log.data(5, &[value.as_str(); 10]);
        }
        log.end(5, false).append_to(&broker);
        produce(&broker, 0, 1);
        let settings = [
            ("isolation.level", "read_committed"),
            ("max.partition.fetch.bytes", "10000"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        let mut returned = Vec::new();
        while consumer.position(&tp(0)) != Some(1002) {
            returned.extend(offsets(&poll(&mut consumer).await));
        }
        assert_eq!(returned, [1001]);
        assert_eq!(consumer.known_end(&tp(0)), Some(1002));
    });
}

#[test]
fn a_second_abort_marker_does_not_hide_a_later_commit() {
    run(async {
        let broker = broker(1);
        Log::at(0)
            .data(5, &["aborted"])
            .end(5, false)
            .end(5, false)
            .data(5, &["committed"])
            .end(5, true)
            .append_to(&broker);
        let mut consumer = committed(&broker, 0).await;
        assert_eq!(values(&mut consumer, 5).await, ["committed"]);
    });
}

#[test]
fn the_position_passes_aborted_records_and_reading_continues() {
    run(async {
        let broker = broker(1);
        let mut log = Log::at(0);
        for _ in 0..20 {
            log = log.data(5, &["aborted"]);
        }
        log.end(5, false).append_to(&broker);
        let mut consumer = committed(&broker, 0).await;
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(consumer.position(&tp(0)), Some(21));
        produce(&broker, 0, 21);
        assert_eq!(read(&mut consumer, 21).await, (21..42).collect::<Vec<_>>());
        assert_eq!(consumer.position(&tp(0)), Some(42));
    });
}

#[test]
fn an_emptied_control_batch_is_skipped() {
    run(async {
        let broker = broker_with(&[1]);
        // Compaction has left only the batch header of a marker.
        let marker = BatchBuilder::end_transaction(5, 0, true)
            .base_offset(1)
            .build();
        let mut emptied = BytesMut::from(&marker[..61]);
        emptied[8..12].copy_from_slice(&49_i32.to_be_bytes());
        emptied[57..61].copy_from_slice(&0_i32.to_be_bytes());
        record_batch::produced::write_crc(&mut emptied).unwrap();
        let behind = BatchBuilder::new().base_offset(2).record("behind").build();
        let bytes = Bytes::from([&emptied[..], &behind[..]].concat());
        for level in ["read_committed", "read_uncommitted"] {
            let fault = broker.inject(Fault::records(bytes.clone()).partition("t", 0).times(1));
            let mut consumer = isolated(&broker, 1, level).await;
            let mut returned = Vec::new();
            while returned.is_empty() {
                returned = offsets(&poll(&mut consumer).await);
            }
            assert_eq!(returned, [2], "{level}");
            broker.remove_fault(fault);
        }
    });
}

#[test]
fn every_fetch_carries_the_isolation_level() {
    run(async {
        let broker = broker_with(&[1]);
        for (level, sent) in [("read_committed", 1), ("read_uncommitted", 0)] {
            broker.clear_requests();
            let mut consumer = isolated(&broker, 0, level).await;
            read(&mut consumer, 1).await;
            assert!(
                fetches(&broker)
                    .iter()
                    .all(|(_, fetch)| fetch.isolation_level == sent)
            );
            consumer.close(Duration::from_secs(10)).await.unwrap();
        }
    });
}

/// A pause returns the reader's batches to the buffer. They are later read again from their start,
/// including the markers.
#[test]
fn committed_records_are_not_treated_as_aborted_after_a_pause() {
    run(async {
        let broker = broker(1);
        Log::at(0)
            .data(5, &["gone"])
            .end(5, false)
            .data(5, &["a", "b"])
            .data(5, &["c"])
            .end(5, true)
            .append_to(&broker);
        let settings = [
            ("isolation.level", "read_committed"),
            ("max.poll.records", "1"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        assert_eq!(read(&mut consumer, 1).await, [2]);
        consumer.pause(&[tp(0)]).await.unwrap();
        assert!(poll(&mut consumer).await.is_empty());
        consumer.resume(&[tp(0)]).await.unwrap();
        assert_eq!(values(&mut consumer, 6).await, ["b", "c"]);
    });
}

/// While the second fetch connection serves a partition, the session keeps that partition at a
/// placeholder offset. During an open transaction this must not be the high watermark, because a
/// broker responds at once to a `read_committed` Fetch there.
#[test]
fn an_open_transaction_does_not_end_the_long_polls_of_others() {
    run(async {
        let broker = broker(2);
        Log::at(0)
            .data(1, &["committed"])
            .end(1, true)
            .data(5, &["open"])
            .append_to(&broker);
        // Without latency, a busy loop would stop the paused clock.
        broker.inject(Fault::delay(Duration::from_millis(1)).on(ApiKey::Fetch));
        let mut consumer = reader_of(&broker, 2, &[("isolation.level", "read_committed")]).await;
        assert_eq!(read(&mut consumer, 1).await, [0]);
        let begun = tokio::time::Instant::now();
        broker.clear_requests();
        while begun.elapsed() < Duration::from_secs(10) {
            consumer.seek(&tp(0), 0).await.unwrap();
            assert_eq!(read(&mut consumer, 1).await, [0]);
            consumer.poll(Duration::from_millis(900)).await.unwrap();
        }
        // Each second has one seek, the Fetch for it, and short polls on the second connection
        // until the session's long poll ends.
        let requests = fetches(&broker).len();
        assert!(requests <= 150, "{requests} requests in 10 s");
    });
}

#[test]
fn fetches_that_one_poll_delivers_together_keep_their_aborted_transactions() {
    run(async {
        let broker = broker(1);
        let mut consumer = committed(&broker, 0).await;
        for (index, value) in (0..).zip(["a", "aborted", "b", "aborted", "c"]) {
            Log::at(2 * index)
                .data(7, &[value])
                .end(7, value != "aborted")
                .append_to(&broker);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 4, 8]);
        assert_eq!(consumer.position(&tp(0)), Some(10));
    });
}

/// Under `read_committed`, Kafka responds at once to a Fetch beyond the last stable offset.
#[test]
fn position_beyond_the_last_stable_offset_causes_no_busy_loop() {
    // Ten seconds hold 100 backoffs, and 20 long polls. A seek adds a few short polls.
    for (level, most) in [("read_committed", 150), ("read_uncommitted", 50)] {
        for (partitions, seeks) in [(1, false), (1, true), (2, false), (2, true)] {
            run(async {
                let broker = broker(partitions);
                Log::at(0).data(1, &["open"]).append_to(&broker);
                // Without latency, a busy loop would stop the paused clock.
                broker.inject(Fault::delay(Duration::from_millis(5)).on(ApiKey::Fetch));
                let mut consumer =
                    reader_of(&broker, partitions, &[("isolation.level", level)]).await;
                if seeks {
                    consumer.poll(Duration::from_secs(1)).await.unwrap();
                }
                consumer.seek(&tp(0), 1).await.unwrap();
                broker.clear_requests();
                assert!(
                    consumer
                        .poll(Duration::from_secs(10))
                        .await
                        .unwrap()
                        .is_empty()
                );
                let requests = fetches(&broker).len();
                assert!(
                    requests <= most,
                    "{level}, {partitions}, {seeks}: {requests} requests"
                );
                Log::at(1)
                    .data(2, &["next"])
                    .end(2, true)
                    .end(1, true)
                    .append_to(&broker);
                assert_eq!(read(&mut consumer, 1).await, [1]);
            });
        }
    }
}
