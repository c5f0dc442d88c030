//! Compares the metrics with the requests that the broker received and the records that the
//! application read.

#[cfg(feature = "metrics")]
mod export;
mod network;

use std::time::Duration;

use consumer_app::{Consumer, MetricScope, Metrics, TopicPartition, metric_definitions};
use record_batch::Compression;
use test_broker::{ApiKey, BatchBuilder, Fault};

use crate::support::{
    broker, broker_of, broker_with, configured, consumer, fill_each, partitions, poll, produce,
    produce_batches, produce_each, read, reader_of, run, settle, tp,
};

const FETCH: &str = "consumer-fetch-manager-metrics";

async fn metrics(consumer: &Consumer) -> Metrics {
    consumer.metrics().await.unwrap()
}

/// A metric of the whole consumer.
fn value(metrics: &Metrics, name: &str) -> Option<f64> {
    metrics.get(FETCH, name)
}

/// A metric of a partition of topic `t`.
fn of_partition(metrics: &Metrics, name: &str, partition: i32) -> Option<f64> {
    let sought = |metric: &consumer_app::MetricValue<'_>| {
        metric.definition.name() == name && metric.partition == Some(partition)
    };
    metrics.iter().find(sought).map(|metric| metric.value)
}

/// The Java consumer (4.4) reports 20 records and 191 bytes after reading `v1` to `v20` from the
/// console producer.
#[test]
fn records_and_bytes_consumed_are_what_the_java_client_counts() {
    for codec in [Compression::None, Compression::Lz4, Compression::Zstd] {
        for max_poll_records in ["1", "7", "500"] {
            run(async {
                let broker = broker(1);
                let values = (1..=20).map(|value| format!("v{value}"));
                broker.produce_compressed("t", 0, codec, values).unwrap();
                let mut consumer =
                    reader_of(&broker, 1, &[("max.poll.records", max_poll_records)]).await;
                read(&mut consumer, 20).await;
                let metrics = metrics(&consumer).await;
                assert_eq!(value(&metrics, "records-consumed-total"), Some(20.0));
                assert_eq!(value(&metrics, "bytes-consumed-total"), Some(191.0));
                assert_eq!(value(&metrics, "records-per-request-avg"), Some(20.0));
                assert_eq!(metrics.topics["t"].total.records, 20);
            });
        }
    }
}

#[test]
fn batches_count_when_they_are_decoded() {
    run(async {
        let broker = broker(1);
        let values = (1..=20).map(|value| format!("v{value}"));
        broker.produce("t", 0, values).unwrap();
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let batches = consumer.poll_batches(Duration::from_secs(5)).await.unwrap();
        assert_eq!(metrics(&consumer).await.records_consumed(), 0);
        for batches in batches.into_partitions() {
            batches.decode().unwrap();
        }
        let metrics = metrics(&consumer).await;
        assert_eq!(metrics.records_consumed(), 20);
        assert_eq!(metrics.bytes_consumed(), 191);
    });
}

/// The totals still include a partition's records after it is unassigned.
#[test]
fn totals_outlive_an_assignment() {
    run(async {
        let broker = broker_with(&[5, 3]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 5).await;
        consumer.assign([tp(1)]).await.unwrap();
        read(&mut consumer, 3).await;
        consumer.assign(None::<TopicPartition>).await.unwrap();
        let metrics = metrics(&consumer).await;
        assert_eq!(metrics.records_consumed(), 8);
        assert!(metrics.partitions.is_empty());
    });
}

#[test]
fn fetches_are_counted_as_the_broker_counts_them() {
    run(async {
        let broker = broker_of(2, 4);
        fill_each(&broker, 0..4, 10, 1000);
        let mut consumer = reader_of(&broker, 4, &[]).await;
        read(&mut consumer, 40).await;
        assert!(poll(&mut consumer).await.is_empty());
        let metrics = metrics(&consumer).await;
        let requests = broker.requests_of(ApiKey::Fetch).len() as u64;
        assert_eq!(metrics.fetch_requests, requests);
        // One long poll is still pending at each node.
        assert_eq!(metrics.fetch_responses, requests - 2);
        assert_eq!(
            value(&metrics, "fetch-total"),
            Some((requests - 2) as f64),
            "{metrics:?}"
        );
        assert!(metrics.fetch.latency.max.unwrap() >= 500.0, "{metrics:?}");
        // No batch is fetched twice or discarded, so the only overhead is the framing.
        let ratio = value(&metrics, "bytes-fetched-per-byte-consumed").unwrap();
        assert!((1.0..1.1).contains(&ratio), "{ratio}");
        assert!(value(&metrics, "messages-per-response").unwrap() > 0.0);
    });
}

/// The size is recorded once per response, however many partitions it has. Java records it when the
/// partitions are drained, and this client when the response arrives.
#[test]
fn the_size_of_a_response_is_recorded_once() {
    run(async {
        let broker = broker(4);
        produce_each(&broker, 0..4, 10);
        let mut consumer = reader_of(&broker, 4, &[]).await;
        read(&mut consumer, 40).await;
        let metrics = metrics(&consumer).await;
        let size = metrics.fetch.size;
        assert_eq!(size.count, metrics.data_bearing_responses);
        let stored: f64 = metrics
            .topics
            .values()
            .map(|topic| topic.total.fetched_bytes as f64)
            .sum();
        assert_eq!(size.sum, stored);
    });
}

#[test]
fn lag_is_unknown_until_a_fetch_and_then_counts_unread_records() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "3")]).await;
        assert_eq!(
            of_partition(&metrics(&consumer).await, "records-lag", 0),
            None
        );
        assert_eq!(value(&metrics(&consumer).await, "records-lag-max"), None);
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(
            of_partition(&metrics(&consumer).await, "records-lag", 0),
            Some(0.0)
        );
        produce(&broker, 0, 200);
        assert_eq!(poll(&mut consumer).await.len(), 3);
        let metrics = metrics(&consumer).await;
        assert_eq!(of_partition(&metrics, "records-lag", 0), Some(197.0));
        assert_eq!(value(&metrics, "records-lag-max"), Some(197.0));
    });
}

#[test]
fn the_lag_includes_an_open_transaction() {
    run(async {
        let broker = broker_with(&[5]);
        let open = BatchBuilder::new()
            .producer(7, 0, 0)
            .transactional()
            .base_offset(5);
        let open = (0..5).fold(open, |batch, _| batch.record("not committed yet"));
        broker.append_raw("t", 0, &open.build()).unwrap();
        let mut lags = Vec::new();
        for isolation in ["read_committed", "read_uncommitted"] {
            let settings = [("isolation.level", isolation), ("max.poll.records", "2")];
            let mut consumer = reader_of(&broker, 1, &settings).await;
            assert_eq!(poll(&mut consumer).await.len(), 2);
            lags.push(of_partition(&metrics(&consumer).await, "records-lag", 0));
            read(&mut consumer, 3).await;
            lags.push(of_partition(&metrics(&consumer).await, "records-lag", 0));
        }
        assert_eq!(lags[..2], [Some(8.0), Some(5.0)]);
        assert_eq!(lags[2], Some(8.0));
    });
}

#[test]
fn lead_is_counted_from_the_log_start_and_its_minimum_stays() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "3")]).await;
        assert!(poll(&mut consumer).await.is_empty());
        let before = metrics(&consumer).await;
        assert_eq!(of_partition(&before, "records-lead", 0), Some(0.0));
        produce(&broker, 0, 10);
        assert_eq!(poll(&mut consumer).await.len(), 3);
        let after = metrics(&consumer).await;
        assert_eq!(of_partition(&after, "records-lead", 0), Some(3.0));
        assert_eq!(of_partition(&after, "records-lead-min", 0), Some(0.0));
        assert_eq!(value(&after, "records-lead-min"), Some(0.0));
    });
}

#[test]
fn throttle_times_are_averaged() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        for millis in [100, 200, 300, 400] {
            let throttle = Fault::throttle(Duration::from_millis(millis));
            broker.inject(throttle.on(ApiKey::Fetch).times(1));
            assert!(poll(&mut consumer).await.is_empty());
        }
        let metrics = metrics(&consumer).await;
        let throttle = metrics.fetch.throttle;
        assert_eq!(throttle.max, Some(400.0));
        assert_eq!(throttle.sum, 1000.0);
        assert_eq!(value(&metrics, "fetch-throttle-time-max"), Some(400.0));
        assert_eq!(
            value(&metrics, "fetch-throttle-time-avg"),
            Some(1000.0 / throttle.count as f64)
        );
    });
}

/// The position is beyond the last known end offset, as it can be after a truncation.
#[test]
fn lag_is_never_below_zero() {
    run(async {
        let broker = broker_with(&[100]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 100).await;
        consumer.seek(&tp(0), 120).await.unwrap();
        let metrics = metrics(&consumer).await;
        assert_eq!(of_partition(&metrics, "records-lag", 0), Some(0.0));
    });
}

#[test]
fn deleted_records_do_not_count_as_lag() {
    run(async {
        let broker = broker_with(&[1000]);
        broker.delete_records("t", 0, 1000).unwrap();
        let mut consumer = consumer(&broker);
        consumer.assign_at([(tp(0), 1000)]).await.unwrap();
        assert!(poll(&mut consumer).await.is_empty());
        consumer.seek(&tp(0), 10).await.unwrap();
        let metrics = metrics(&consumer).await;
        assert_eq!(of_partition(&metrics, "records-lag", 0), Some(0.0));
        assert_eq!(of_partition(&metrics, "records-lead", 0), Some(0.0));
    });
}

/// A partition without a position or an end offset has no lag metric, and does not affect the
/// maximum.
#[test]
fn an_unknown_lag_is_left_out() {
    run(async {
        let broker = broker_with(&[29, 0]);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "1")]).await;
        poll(&mut consumer).await;
        consumer.assign(partitions(2)).await.unwrap();
        let metrics = metrics(&consumer).await;
        assert_eq!(of_partition(&metrics, "records-lag", 1), None);
        assert_eq!(value(&metrics, "records-lag-max"), Some(28.0));
    });
}

/// The metrics stay in range before the first connection, and after pauses, seeks and unassignments
/// have dropped buffered records.
#[test]
fn no_value_is_huge_and_memory_returns_to_zero() {
    run(async {
        let broker = broker(3);
        let mut consumer = configured(&broker, &[("max.poll.records", "5")]);
        let is_sane = |metrics: &Metrics| {
            for metric in metrics.iter() {
                let value = metric.value;
                let is_leader =
                    metric.definition.name() == "preferred-read-replica" && value == -1.0;
                assert!(is_leader || (0.0..1e15).contains(&value), "{metric:?}");
            }
        };
        is_sane(&metrics(&consumer).await);
        fill_each(&broker, 0..3, 50, 1000);
        consumer.assign(partitions(3)).await.unwrap();
        let mut random = fastrand::Rng::with_seed(68);
        for _ in 0..1000 {
            let partition = tp(random.i32(0..3));
            let is_assigned = consumer.assignment().contains(&partition);
            match random.u8(0..6) {
                0 if is_assigned => consumer.pause([&partition]).await.unwrap(),
                1 if is_assigned => consumer.resume([&partition]).await.unwrap(),
                2 if is_assigned => {
                    let offset = random.i64(0..50);
                    consumer.seek(&partition, offset).await.unwrap();
                }
                3 => consumer
                    .assign((0..3).filter(|_| random.bool()).map(tp))
                    .await
                    .unwrap(),
                _ => {
                    let _ = consumer.poll(Duration::from_millis(1)).await;
                }
            }
            is_sane(&metrics(&consumer).await);
        }
        consumer.assign(None::<TopicPartition>).await.unwrap();
        // The next poll drops the records that the reader still holds.
        let _ = consumer.poll(Duration::ZERO).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let metrics = metrics(&consumer).await;
        assert_eq!(value(&metrics, "buffer-memory-used"), Some(0.0));
        assert_eq!(
            value(&metrics, "buffer-memory-free"),
            Some(metrics.memory_limit as f64)
        );
    });
}

#[test]
fn the_time_at_the_prefetch_limit_is_measured() {
    run(async {
        let broker = broker(1);
        produce_batches(&broker, 0, 200, 10_000);
        let settings = [
            ("max.partition.fetch.bytes", "100000"),
            ("max.poll.records", "1"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        poll(&mut consumer).await;
        let fresh = metrics(&consumer).await;
        tokio::time::sleep(Duration::from_secs(7)).await;
        let slept = metrics(&consumer).await;
        let name = "read-ahead-depleted-seconds-total";
        let rested = value(&slept, name).unwrap() - value(&fresh, name).unwrap();
        assert!((6.9..=7.1).contains(&rested), "{rested}");
        assert_eq!(slept.budget_depleted, Duration::ZERO);
        read(&mut consumer, 199).await;
        settle().await;
        let drained = metrics(&consumer).await;
        tokio::time::sleep(Duration::from_secs(7)).await;
        let after = metrics(&consumer).await;
        assert_eq!(after.credit_depleted, drained.credit_depleted);
    });
}

#[test]
fn the_time_with_a_full_budget_is_measured() {
    run(async {
        let broker = broker(4);
        fill_each(&broker, 0..4, 40, 100_000);
        let mut consumer = reader_of(&broker, 4, &[("buffer.memory", "1048576")]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let full = metrics(&consumer).await;
        tokio::time::sleep(Duration::from_secs(7)).await;
        let slept = metrics(&consumer).await;
        let waited = slept.budget_depleted - full.budget_depleted;
        assert_eq!(waited, Duration::from_secs(7), "{slept:?}");
        read(&mut consumer, 160).await;
        settle().await;
        let drained = metrics(&consumer).await;
        tokio::time::sleep(Duration::from_secs(7)).await;
        let after = metrics(&consumer).await;
        assert_eq!(after.budget_depleted, drained.budget_depleted);
    });
}

#[test]
fn polls_are_timed() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        assert_eq!(metrics(&consumer).await.polls.since_last, None);
        // The application spends half of each second in a poll.
        for _ in 0..5 {
            let polled = consumer.poll(Duration::from_millis(500)).await.unwrap();
            assert!(polled.is_empty());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        // A poll that is cancelled while it waits counts too.
        tokio::select! {
            _ = consumer.poll(Duration::from_secs(60)) => panic!("nothing was produced"),
            () = tokio::time::sleep(Duration::from_millis(500)) => {}
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
        let _ = consumer.poll(Duration::ZERO).await.unwrap();
        let metrics = metrics(&consumer).await;
        let group = "consumer-metrics";
        assert_eq!(metrics.polls.time_between.count, 6);
        assert_eq!(metrics.get(group, "time-between-poll-avg"), Some(1000.0));
        assert_eq!(metrics.get(group, "time-between-poll-max"), Some(1000.0));
        assert_eq!(metrics.get(group, "poll-idle-ratio-avg"), Some(0.5));
        assert_eq!(metrics.get(group, "last-poll-seconds-ago"), Some(0.0));
    });
}

/// After records have been read, each entry of `metric_definitions` has one value per client, topic
/// or partition, according to its scope.
#[test]
fn every_defined_metric_has_its_values() {
    run(async {
        let broker = broker_with(&[10, 0]);
        let mut consumer = reader_of(&broker, 2, &[("client.id", "billing")]).await;
        read(&mut consumer, 10).await;
        for _ in 0..2 {
            assert!(poll(&mut consumer).await.is_empty());
        }
        let metrics = metrics(&consumer).await;
        for definition in metric_definitions() {
            if definition.group() == "consumer-coordinator-metrics" {
                // This consumer has no group.
                continue;
            }
            let same =
                |other: &consumer_app::MetricValue<'_>| std::ptr::eq(other.definition, definition);
            let values: Vec<_> = metrics.iter().filter(same).collect();
            let expected = match definition.scope() {
                _ if definition.name().starts_with("share-") => 0,
                _ if definition.name() == "records-committed-lag" => 0,
                MetricScope::Client | MetricScope::Topic => 1,
                // Partition 1 has delivered no records, so it has no average.
                MetricScope::Partition if definition.name() == "records-lag-avg" => 1,
                MetricScope::Partition => 2,
            };
            assert_eq!(values.len(), expected, "{definition:?}");
            assert!(values.iter().all(|value| value.client_id == "billing"));
        }
        let coordinator = metrics
            .iter()
            .filter(|metric| metric.definition.group() == "consumer-coordinator-metrics");
        assert_eq!(coordinator.count(), 0);
    });
}
