//! Offset lookups (ListOffsets) and topic listings.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use consumer_app::{Consumer, Error, ErrorCode, ListedOffset, OffsetSpec, TopicPartition};
use test_broker::{ApiKey, BatchBuilder, Fault, ProducerRecord, ResponseError, TestBroker};
use tokio::time::{Instant, sleep};

use crate::support::pipes::{FarPipe, Pipe};
use crate::support::traffic::count;
use crate::support::{
    broker, broker_of, broker_with, builder, configured, consumer, partitions, produce,
    produce_batches, read, reader_of, run, settle, tp,
};

const ROUND_TRIP: Duration = Duration::from_millis(40);

/// Appends offsets 0 to 3 to partition 0, with the timestamps 20, 40, 60 and 80, in batches of two.
fn timed(broker: &TestBroker) {
    for times in [[20, 40], [60, 80]] {
        let records = times.map(|time| ProducerRecord::new("v").timestamp(time));
        broker.produce("t", 0, records).unwrap();
    }
}

#[test]
fn offsets_for_times_finds_the_first_record_at_or_after_the_time() {
    run(async {
        let broker = broker(2);
        timed(&broker);
        let consumer = consumer(&broker);
        for (time, expected) in [
            (0, Some((0, 20))),
            (20, Some((0, 20))),
            (21, Some((1, 40))),
            (60, Some((2, 60))),
            (80, Some((3, 80))),
            (81, None),
            (i64::MAX, None),
        ] {
            let found = consumer
                .offsets_for_times([(tp(0), time), (tp(1), time)])
                .await
                .unwrap();
            let expected = expected.map(|(offset, timestamp)| ListedOffset {
                offset,
                timestamp: Some(timestamp),
                leader_epoch: Some(0),
            });
            assert_eq!(found[&tp(0)], expected, "{time}");
            assert_eq!(found[&tp(1)], None, "{time}");
        }
        let error = consumer.offsets_for_times([(tp(0), -1)]).await.unwrap_err();
        assert!(
            matches!(error, Error::NegativeTimestamp { timestamp: -1, .. }),
            "{error}"
        );
    });
}

#[test]
fn list_offsets_supports_every_offset_spec() {
    run(async {
        let broker = broker(1);
        timed(&broker);
        let records = [ProducerRecord::new("late").timestamp(70)];
        broker.produce("t", 0, records).unwrap();
        broker.delete_records("t", 0, 1).unwrap();
        let consumer = consumer(&broker);
        for (spec, expected) in [
            (OffsetSpec::Earliest, Some((1, None))),
            (OffsetSpec::EarliestLocal, Some((1, None))),
            (OffsetSpec::Latest, Some((5, None))),
            (OffsetSpec::MaxTimestamp, Some((3, Some(80)))),
            (OffsetSpec::Timestamp(61), Some((3, Some(80)))),
            (OffsetSpec::LatestTiered, None),
        ] {
            let found = consumer.list_offsets([(tp(0), spec)]).await.unwrap()[&tp(0)];
            let found = found.map(|found| (found.offset, found.timestamp));
            assert_eq!(found, expected, "{spec:?}");
        }
    });
}

#[test]
fn beginning_and_end_offsets_span_nodes_whatever_the_isolation_level() {
    run(async {
        let broker = broker_of(3, 6);
        for partition in 0..6 {
            produce(&broker, partition, 3 + usize::try_from(partition).unwrap());
        }
        broker.delete_records("t", 2, 2).unwrap();
        let open = BatchBuilder::new().producer(7, 0, 0).transactional();
        let open = open.base_offset(8).record("not committed yet");
        broker.append_raw("t", 5, &open.build()).unwrap();
        for isolation in ["read_uncommitted", "read_committed"] {
            let consumer = configured(&broker, &[("isolation.level", isolation)]);
            let all = partitions(6);
            let begins = consumer.beginning_offsets(&all).await.unwrap();
            assert_eq!(begins.into_values().collect::<Vec<_>>(), [0, 0, 2, 0, 0, 0]);
            let ends = consumer.end_offsets(&all).await.unwrap();
            assert_eq!(ends.into_values().collect::<Vec<_>>(), [3, 4, 5, 6, 7, 9]);
        }
    });
}

#[test]
fn an_empty_lookup_sends_no_request() {
    run(async {
        let broker = broker(1);
        let consumer = consumer(&broker);
        let nothing: [&TopicPartition; 0] = [];
        assert!(consumer.end_offsets(nothing).await.unwrap().is_empty());
        assert!(consumer.list_offsets([]).await.unwrap().is_empty());
        settle().await;
        assert!(broker.requests().is_empty());
        let blank = TopicPartition::new(" ", 0);
        let error = consumer.end_offsets([&blank]).await.unwrap_err();
        assert!(matches!(error, Error::BlankTopic), "{error}");
    });
}

#[test]
fn a_failed_lookup_names_the_partition_and_the_cause() {
    run(async {
        let broker = broker(1);
        let settings = [
            ("default.api.timeout.ms", "20000"),
            ("allow.auto.create.topics", "false"),
        ];
        let consumer = configured(&broker, &settings);
        let unknown = [TopicPartition::new("none", 0), tp(1)];
        for partition in unknown {
            let error = consumer.end_offsets([&partition]).await.unwrap_err();
            let Error::OffsetsUnknown { partitions, error } = error else {
                panic!("{error}");
            };
            assert_eq!(partitions, [partition]);
            assert_eq!(error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        broker.freeze_node(1).unwrap();
        let begin = Instant::now();
        let error = consumer.end_offsets([&tp(0)]).await.unwrap_err();
        assert_eq!(begin.elapsed().as_secs(), 20);
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
    });
}

/// Lookups use the control connection, so neither a long poll nor a full buffer delays them.
#[test]
fn a_lookup_takes_one_round_trip_despite_a_full_buffer_and_a_long_poll() {
    run(async {
        let broker = broker(2);
        produce_batches(&broker, 0, 40, 100_000);
        let mut consumer = builder(&broker)
            .set("fetch.max.wait.ms", "30000")
            .set("buffer.memory", "1048576")
            .connector(Arc::new(FarPipe {
                pipe: Pipe::new(&broker),
                delay: ROUND_TRIP,
            }))
            .spawn_local()
            .unwrap();
        consumer.assign(partitions(2)).await.unwrap();
        read(&mut consumer, 1).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let lookups = count(&broker, 1, ApiKey::ListOffsets);
        for _ in 0..5 {
            let begin = Instant::now();
            assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 40);
            consumer.offsets_for_times([(tp(1), 5)]).await.unwrap();
            assert!(begin.elapsed() <= 2 * (ROUND_TRIP + Duration::from_millis(5)));
        }
        assert_eq!(
            count(&broker, 1, ApiKey::ListOffsets),
            lookups + 10,
            "one round trip each"
        );
    });
}

#[test]
fn a_lookup_follows_a_leader_that_moved() {
    run(async {
        let broker = broker_of(2, 1);
        produce(&broker, 0, 3);
        let consumer = consumer(&broker);
        assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 3);
        broker.move_leader("t", 0, 2).unwrap();
        assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 3);
        broker.inject(
            Fault::error(ResponseError::OffsetNotAvailable)
                .on(ApiKey::ListOffsets)
                .times(3),
        );
        assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 3);
    });
}

/// KIP-1106: the reset compares the records' timestamps with the current time.
#[test]
fn a_reset_by_duration_begins_at_the_first_record_that_is_not_older() {
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap();
    let now = i64::try_from(now.as_millis()).unwrap();
    let hour = 3_600_000;
    for (duration, begins) in [("P2D", 0), ("PT90M", 1), ("PT30M", 2), ("PT1M", 3)] {
        run(async {
            let broker = broker(1);
            let ages = [24 * hour, hour, hour / 6];
            let records = ages.map(|age| ProducerRecord::new("v").timestamp(now - age));
            broker.produce("t", 0, records).unwrap();
            let reset = format!("by_duration:{duration}");
            let consumer = reader_of(&broker, 1, &[("auto.offset.reset", &reset)]).await;
            assert_eq!(
                consumer.await_position(&tp(0)).await.unwrap(),
                begins,
                "{duration}"
            );
        });
    }
}

#[test]
fn all_topics_are_listed_with_their_leaders_and_replicas() {
    run(async {
        let broker = broker_of(2, 2);
        broker.create_topic("u", 1).unwrap();
        broker.remove_leader("u", 0).unwrap();
        let consumer = consumer(&broker);
        let topics = consumer.list_topics().await.unwrap();
        let names: Vec<_> = topics.keys().map(|name| &**name).collect();
        assert_eq!(names, ["t", "u"]);
        let leaders: Vec<_> = topics["t"]
            .partitions
            .values()
            .map(|info| info.leader)
            .collect();
        assert_eq!(leaders, [Some(1), Some(2)]);
        assert_eq!(topics["u"].partitions[&0].leader, None);
        assert!(!topics["t"].internal);
        assert!(topics["t"].partitions[&0].replicas.contains(&1));
        // Listing topics once does not start periodic metadata refreshes.
        broker.clear_requests();
        tokio::time::sleep(Duration::from_secs(900)).await;
        assert_eq!(broker.requests().len(), 0);
        broker.create_topic("v", 1).unwrap();
        assert_eq!(consumer.list_topics().await.unwrap().len(), 3);
    });
}

/// A broker rejects a ListOffsets request that contains a partition twice.
#[test]
fn concurrent_lookups_of_one_partition_use_separate_requests() {
    run(async {
        let broker = broker_with(&[3]);
        let consumer = consumer(&broker);
        // The assignment's position lookup and both calls all wait for the same metadata.
        drop(consumer.assign([tp(0)]));
        let all = [tp(0)];
        let (begin, end) =
            tokio::join!(consumer.beginning_offsets(&all), consumer.end_offsets(&all));
        assert_eq!(begin.unwrap(), [(tp(0), 0)].into());
        assert_eq!(end.unwrap(), [(tp(0), 3)].into());
    });
}

#[test]
fn partitions_for_an_unassigned_topic_uses_fresh_metadata() {
    run(async {
        let broker = broker(1);
        let consumer = consumer(&broker);
        assert_eq!(consumer.partitions_for("t").await.unwrap().len(), 1);
        broker.add_partitions("t", 8).unwrap();
        assert_eq!(consumer.partitions_for("t").await.unwrap().len(), 8);
    });
}

#[test]
fn the_first_use_of_a_topic_waits_for_no_backoff_even_beside_a_missing_topic() {
    for has_missing in [false, true] {
        run(async {
            let broker = TestBroker::builder()
                .auto_create_topics(false)
                .start_in_memory()
                .unwrap();
            let mut consumer = configured(&broker, &[("group.id", "g")]);
            if has_missing {
                consumer.subscribe(["absent"]).await.unwrap();
                consumer.poll(Duration::from_secs(10)).await.unwrap();
            }
            let began = Instant::now();
            for index in 0..30 {
                let name = TopicPartition::new(format!("new-{index}"), 0);
                broker.create_topic(name.topic(), 2).unwrap();
                match index % 3 {
                    0 => drop(consumer.partitions_for(name.topic()).await.unwrap()),
                    1 if !has_missing => {
                        consumer.assign([name.clone()]).await.unwrap();
                        consumer.await_position(&name).await.unwrap();
                    }
                    _ => drop(consumer.end_offsets([&name]).await.unwrap()),
                }
            }
            assert!(
                began.elapsed() < Duration::from_millis(500),
                "{:?}",
                began.elapsed()
            );
        });
    }
}

/// Returns a consumer whose lookup has just failed, because the topic was deleted.
async fn after_deletion(broker: &TestBroker) -> Consumer {
    let consumer = configured(broker, &[("allow.auto.create.topics", "false")]);
    consumer.end_offsets([&tp(0)]).await.unwrap();
    broker.delete_topic("t").unwrap();
    consumer.end_offsets([&tp(0)]).await.unwrap_err();
    consumer
}

#[test]
fn every_lookup_of_a_deleted_topic_retries_for_four_seconds() {
    run(async {
        let broker = broker(1);
        let consumer = after_deletion(&broker).await;
        let begun = Instant::now();
        let error = consumer.end_offsets([&tp(0)]).await.unwrap_err();
        assert!(
            error.to_string().contains("UNKNOWN_TOPIC_OR_PARTITION"),
            "{error}"
        );
        let seconds = begun.elapsed().as_secs();
        assert!((4..6).contains(&seconds), "{seconds} s on the paused clock");
    });
}

#[test]
fn later_lookup_finds_a_topic_that_has_yet_to_reach_the_broker() {
    for delay in [190, 600, 2500].map(Duration::from_millis) {
        run(async {
            let broker = broker(1);
            let consumer = after_deletion(&broker).await;
            let lookup = tokio::spawn(consumer.end_offsets([&tp(0)]));
            sleep(delay).await;
            broker.create_topic("t", 1).unwrap();
            assert_eq!(lookup.await.unwrap().unwrap()[&tp(0)], 0);
        });
    }
}

#[test]
fn response_from_before_a_topics_creation_fails_no_later_lookup() {
    run(async {
        let broker = broker(1);
        let consumer = after_deletion(&broker).await;
        let delay = Fault::delay(Duration::from_secs(1)).on(ApiKey::Metadata);
        broker.inject(delay.after_applying().times(1));
        // The cached metadata has no leader for this partition.
        let earlier = tokio::spawn(consumer.end_offsets([&tp(1)]));
        sleep(ROUND_TRIP).await;
        broker.create_topic("t", 2).unwrap();
        assert_eq!(consumer.end_offsets([&tp(1)]).await.unwrap()[&tp(1)], 0);
        earlier.await.unwrap().unwrap();
    });
}

#[test]
fn topic_that_has_existed_again_gets_a_new_grace_period() {
    run(async {
        let broker = broker(1);
        let consumer = after_deletion(&broker).await;
        broker.create_topic("t", 2).unwrap();
        consumer.end_offsets([&tp(1)]).await.unwrap();
        broker.delete_topic("t").unwrap();
        let lookup = tokio::spawn(consumer.end_offsets([&tp(1)]));
        sleep(Duration::from_secs(1)).await;
        broker.create_topic("t", 2).unwrap();
        lookup.await.unwrap().unwrap();
    });
}

#[test]
fn many_lookups_of_a_deleted_topic_share_one_backoff() {
    run(async {
        let broker = broker(1);
        let consumer = after_deletion(&broker).await;
        broker.clear_requests();
        for _ in 0..200 {
            tokio::spawn(consumer.end_offsets([&tp(0)]));
            sleep(Duration::from_millis(5)).await;
        }
        // One second has ten backoffs, less their jitter.
        assert!(count(&broker, broker.node_ids()[0], ApiKey::Metadata) <= 13);
    });
}
