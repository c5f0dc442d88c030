//! A sink's trouble with some records delays no others, and neither does a slow output or dead
//! letter.

use std::collections::BTreeSet;

use consumer_app::health::{HealthStatus, PartitionStatus};
use consumer_app::processor::{BadRecords, Outage, RetryAfter};
use futures_util::FutureExt;

use super::sink::{Store, accept, reject_if};
use super::*;
use crate::support::run;

/// Rejects the whole write, and names the rows of partition 0 below `end`.
fn name_below(end: i64, error: fn() -> BoxError) -> impl Fn(&[Delivery]) -> Handled {
    move |rows| {
        let bad =
            (rows.iter().enumerate()).filter(|(_, row)| row.partition() == 0 && row.offset() < end);
        let bad = Vec::from_iter(bad.map(|(index, _)| index));
        let named = (bad.iter()).fold(BadRecords::nothing_written(), |named, index| {
            named.with(*index, error())
        });
        if bad.is_empty() {
            Ok(())
        } else {
            Err(named.into())
        }
    }
}

/// The time that the sink takes for `count` new keys in `partition`.
async fn time_for(broker: &TestBroker, store: &Store, partition: i32, count: i64) -> Duration {
    let (began, written) = (Instant::now(), store.rows.len());
    append(broker, partition, 1_000_000..1_000_000 + count, 1);
    until(|| store.rows.len() >= written + count as usize).await;
    began.elapsed()
}

#[test]
fn named_outages_and_delays_hold_only_their_keys() {
    let errors: [fn() -> BoxError; 3] = [
        || Outage::new("too many requests").into(),
        || {
            Outage::new("too many requests")
                .retry_after(SECOND * 600)
                .into()
        },
        || RetryAfter::new("locked", SECOND * 600).into(),
    ];
    for (error, failing) in errors
        .into_iter()
        .flat_map(|error| [(error, 1), (error, 100)])
    {
        run(async {
            let (broker, store) = (broker(2), Store::default());
            append(&broker, 0, 0..failing, 1);
            let _service = store.start(
                processor(&broker),
                (100, SECOND),
                name_below(failing, error),
            );
            sleep(SECOND * 100).await;
            for partition in [1, 0] {
                assert!(time_for(&broker, &store, partition, 300).await < SECOND * 3);
            }
            assert!(store.writes().len() < 25, "{:?}", store.writes());
        });
    }
}

#[test]
fn named_records_share_a_write_again_once_one_of_them_has_succeeded() {
    run(async {
        let (broker, store) = (broker(1), Store::default());
        append(&broker, 0, 0..1_000, 1);
        let named_once = Mutex::new(BTreeSet::new());
        let _service = store.start(processor(&broker), (1_000, SECOND), move |rows| {
            let mut named_once = named_once.lock().unwrap();
            let bad = (rows.iter().enumerate())
                .filter(|(_, row)| row.offset() % 5 == 1 && named_once.insert(row.offset()));
            let named = bad.fold(BadRecords::others_written(), |named, (index, _)| {
                named.with(index, "version conflict")
            });
            Ok(named.into_result()?)
        });
        until(|| committed(&broker, 0) == 1_000).await;
        assert_eq!(store.writes(), [1_000, 1, 199]);
    });
}

#[test]
fn a_sink_is_healthy_while_it_works_off_the_backlog_of_an_outage() {
    run(async {
        let (broker, end) = (broker(8), Instant::now() + SECOND * 100);
        (0..8).for_each(|partition| append(&broker, partition, 0..10, 1));
        let writes = Counter::default();
        let (sink, stored) = (
            processor(&broker).retry_backoff(SECOND, SECOND),
            writes.clone(),
        );
        let handle = sink.handle();
        spawn_local(sink.local().run_sink(10, SECOND, move |_| {
            let stored = stored.clone();
            async move {
                sleep(SECOND).await;
                match stored.count_if(Instant::now() >= end) {
                    true => Ok(()),
                    false => Err(Outage::new("unavailable")),
                }
            }
        }));
        let consumer = handle.consumer().await.unwrap();
        while Instant::now() < end - SECOND * 10 {
            sleep(SECOND).await;
            consumer.health().await;
        }
        assert_ne!(consumer.health().await.status, HealthStatus::Healthy);
        until(|| writes.get() > 0).await;
        let partitions = consumer.snapshot().await.unwrap().partitions;
        let queued =
            (partitions.iter()).filter(|found| found.status == PartitionStatus::HandlersBusy);
        assert_eq!(queued.count(), 7);
        while writes.get() < 8 {
            let health = consumer.health().await;
            assert_eq!(health.status, HealthStatus::Healthy, "{health}");
            sleep(SECOND / 2).await;
        }
    });
}

actor_kit::long_test!(a_backlog_that_is_named_with_an_outage_is_only_probed);
fn a_backlog_that_is_named_with_an_outage_is_only_probed() {
    run(async {
        let (broker, store) = (broker(2), Store::default());
        append(&broker, 0, 0..20_000, 1);
        let end = Instant::now() + SECOND * 600;
        let down = name_below(i64::MAX, || Outage::new("down").into());
        let _service = store.start(processor(&broker), (100, SECOND), move |rows| {
            if Instant::now() < end {
                down(rows)
            } else {
                Ok(())
            }
        });
        sleep(SECOND * 590).await;
        // Ten records per second, and a few shorter backoffs at the start.
        assert!(store.writes().len() < 590 / 10 + 10, "{:?}", store.writes());
        assert!(time_for(&broker, &store, 1, 300).await < SECOND * 3);
        sleep(SECOND * 60).await;
        assert_eq!(store.rows.len(), 20_300);
    });
}

#[test]
fn new_records_overtake_the_search_for_bad_ones() {
    for (has_breaker, partition) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        run(async {
            let (broker, store) = (with_dead_letters(broker(2)), Store::default());
            append(&broker, 0, 0..300, 1);
            let sink = processor(&broker).dead_letter_topic("dead");
            let sink = if has_breaker {
                sink.circuit_breaker()
            } else {
                sink
            };
            let _service = store.start(sink, (1000, SECOND), |rows| {
                reject_if(
                    rows.iter()
                        .any(|row| row.partition() == 0 && row.offset() < 300),
                )
            });
            sleep(SECOND * 10).await;
            let time = time_for(&broker, &store, partition, 100).await;
            assert!(time < SECOND * if has_breaker { 40 } else { 3 }, "{time:?}");
        });
    }
}

#[test]
fn a_backlog_takes_turns_with_the_other_partitions() {
    run(async {
        let (broker, store) = (broker(2), Store::default());
        append(&broker, 0, 0..5000, 1);
        let _service = store.start(
            processor(&broker).rate_limit(1, SECOND),
            (10, SECOND),
            accept,
        );
        sleep(SECOND * 20).await;
        append(&broker, 1, [0], 1);
        sleep(SECOND * 4).await;
        assert_eq!(store.rows.offsets(1), [0]);
    });
}

#[test]
fn a_drain_neither_starts_nor_awaits_a_write_that_cannot_end_in_time() {
    for (write_time, period) in [
        (SECOND * 2, SECOND),
        (SECOND * 9, SECOND),
        (SECOND, SECOND * 60),
    ] {
        run(async {
            let (broker, rows) = (keyed(4, 2000, 2000), Journal::default());
            let written = rows.clone();
            let sink = processor(&broker)
                .rate_limit(1, period)
                .shutdown_on(sleep(SECOND * 21));
            let began = Instant::now();
            let result = sink.run_sink(100, SECOND, move |batch: Vec<Delivery>| {
                batch.iter().for_each(|row| written.add(row));
                async move {
                    sleep(write_time).await;
                    Handled::Ok(())
                }
            });
            result.await.unwrap();
            let commits: i64 = (0..4).map(|partition| committed(&broker, partition)).sum();
            assert_eq!(commits, rows.len() as i64);
            assert!(began.elapsed() < SECOND * 33);
        });
    }
}

#[test]
fn letters_that_cannot_be_written_leave_the_slots_to_other_records() {
    for is_sink in [false, true] {
        run(async {
            let (broker, store) = (with_dead_letters(broker(2)), Store::default());
            broker.remove_leader("dead", 0).unwrap();
            append(&broker, 0, 0..20, 1);
            let processor = processor(&broker).max_attempts(1).dead_letter_topic("dead");
            let is_bad = |row: &Delivery| row.partition() == 0 && row.offset() < 20;
            let _service = match is_sink {
                true => store.start(processor, (100, SECOND), move |rows| {
                    reject_if(rows.iter().any(is_bad))
                }),
                false => Service::sharing(&store.rows, processor, move |record| {
                    fail_if(is_bad(&record))
                }),
            };
            sleep(SECOND * 30).await;
            for partition in [0, 1] {
                assert!(time_for(&broker, &store, partition, 100).await < SECOND * 3);
            }
            assert_eq!(committed(&broker, 0), 0);
        });
    }
}

#[test]
fn a_shutdown_during_a_revocation_ends_within_the_drain_timeout() {
    run(async {
        let broker = keyed(4, 2000, 2000);
        let start = |stop_after| {
            let member = member(&broker).set("partition.assignment.strategy", "range");
            let sink = member
                .processor(["t"])
                .local()
                .shutdown_on(sleep(stop_after));
            spawn_local(sink.run_sink(100, SECOND, async |_| {
                sleep(SECOND * 3).await;
                Handled::Ok(())
            }))
        };
        let first = start(SECOND * 26);
        sleep(SECOND * 20).await;
        let _second = start(SECOND * 600);
        timeout(SECOND * 21, first).await.unwrap().unwrap().unwrap();
    });
}

#[test]
fn a_deleted_topic_does_not_cancel_a_write_that_it_shares() {
    for (key, value) in PROTOCOLS {
        run(async {
            let (broker, rows) = (keyed(1, 5, 5), Journal::default());
            broker.create_topic("doomed", 1).unwrap();
            append_to(&broker, "doomed", 0, 0..5, 1);
            let member = member(&broker)
                .set(key, value)
                .set("metadata.max.age.ms", "1000");
            let sink = member
                .set("allow.auto.create.topics", "false")
                .processor(["t", "doomed"]);
            let written = rows.clone();
            spawn_local(
                sink.local()
                    .run_sink(10, SECOND, move |batch: Vec<Delivery>| {
                        batch.iter().for_each(|row| written.add(row));
                        sleep(SECOND * 12).map(Handled::Ok)
                    }),
            );
            until(|| rows.len() == 10).await;
            broker.delete_topic("doomed").unwrap();
            until(|| committed(&broker, 0) == 5).await;
            assert_eq!(rows.len(), 10, "{value}");
        });
    }
}
