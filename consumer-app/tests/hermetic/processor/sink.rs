//! `run_sink`: when it writes, and what follows a failed write.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{BadRecords, Outage, Permanent, with_state};
use test_broker::ShareRecordState::Accepted;

use super::share_group::worker;
use super::*;
use crate::share::{attempts, in_state};
use crate::support::run;

const HOUR: Duration = Duration::from_secs(3600);

/// The rows of the successful writes, and the size of every write.
#[derive(Clone, Default)]
pub(super) struct Store {
    pub(super) rows: Journal,
    writes: Arc<Mutex<Vec<usize>>>,
}

impl Store {
    pub(super) fn writes(&self) -> Vec<usize> {
        self.writes.lock().unwrap().clone()
    }

    /// Runs a sink whose writes take 10 ms and are atomic.
    pub(super) fn start(
        &self,
        processor: Processor,
        (records, wait): (usize, Duration),
        check: impl Fn(&[Delivery]) -> Handled + Send + Sync + 'static,
    ) -> Service {
        let (stop, stopped) = oneshot::channel();
        let handle = processor.handle();
        let write = with_state(
            (self.clone(), Arc::new(check)),
            async |(store, check), rows: Vec<Delivery>| {
                store.writes.lock().unwrap().push(rows.len());
                sleep(SECOND / 100).await;
                check(&rows).map(|()| rows.iter().for_each(|row| store.rows.add(row)))
            },
        );
        let task = spawn_local(
            processor
                .local()
                .shutdown_on(stopped)
                .run_sink(records, wait, write),
        );
        let journal = self.rows.clone();
        Service {
            journal,
            handle,
            stop,
            task,
        }
    }
}

pub(super) fn accept(_: &[Delivery]) -> Handled {
    Ok(())
}

pub(super) fn reject_if(condition: bool) -> Handled {
    if condition {
        Err("constraint violated".into())
    } else {
        Ok(())
    }
}

#[test]
fn full_batches_span_partitions_and_repeat_keys() {
    run(async {
        let (broker, store) = (keyed(6, 1750, 5), Store::default());
        let service = store.start(processor(&broker), (2000, SECOND * 2), accept);
        until(|| store.rows.len() == 10_500).await;
        assert_eq!(store.writes(), [2000, 2000, 2000, 2000, 2000, 500]);
        let rows = service.stop().await;
        for partition in 0..6 {
            assert_eq!(rows.offsets(partition), Vec::from_iter(0..1750_i64));
            assert_eq!(committed(&broker, partition), 1750);
        }
    });
}

/// redpanda-data/connect #1169.
#[test]
fn the_wait_begins_with_the_oldest_record_also_after_a_rest() {
    run(async {
        let (broker, store) = (broker(2), Store::default());
        let _service = store.start(processor(&broker), (100, SECOND * 10), accept);
        for writes in 0..2 {
            sleep(SECOND * 60).await;
            for second in 0..9 {
                append(&broker, second % 2, [0], 1);
                sleep(SECOND).await;
            }
            assert_eq!(store.writes().len(), writes);
            sleep(SECOND * 2).await;
            assert_eq!(store.writes()[writes..], [9]);
        }
    });
}

#[test]
fn the_byte_limit_and_a_full_memory_end_a_batch() {
    run(async {
        let (broker, store) = (broker(1), Store::default());
        for size in [999, 999, 999, 999, 9000, 999, 999, 999] {
            append(&broker, 0, [0], size);
        }
        let _service = store.start(
            processor(&broker).max_batch_bytes(3100),
            (100, HOUR),
            accept,
        );
        sleep(SECOND * 30).await;
        assert_eq!(store.writes(), [3, 1, 1]);
    });
    run(async {
        let (broker, store) = (broker(3), Store::default());
        for batch in 0..90 {
            append(&broker, batch % 3, 0..10, 10_000);
        }
        let small = member(&broker)
            .set("buffer.memory", "4194304")
            .processor(["t"]);
        let _service = store.start(small, (100_000, HOUR), accept);
        until(|| store.rows.len() > 700).await;
        assert!(store.writes().len() <= 10, "{:?}", store.writes());
    });
}

/// redpanda-data/connect #4009, turbolytics/sql-flow #183 and PostHog/posthog #35113.
#[test]
fn revocations_and_shutdowns_flush_and_then_commit() {
    for (key, value) in PROTOCOLS {
        println!("{key}={value}");
        run(async {
            let (broker, store) = (keyed(4, 10, 2), Store::default());
            let start = || {
                store.start(
                    member(&broker).set(key, value).processor(["t"]),
                    (1000, HOUR),
                    accept,
                )
            };
            let first = start();
            sleep(SECOND * 20).await;
            assert_eq!(store.rows.len(), 0);
            let second = start();
            sleep(SECOND * 20).await;
            assert!(store.rows.len() >= 20);
            (0..4).for_each(|partition| append(&broker, partition, (10..20).map(|key| key % 2), 1));
            sleep(SECOND).await;
            first.stop().await;
            second.stop().await;
            store.rows.assert_once_and_in_key_order(4, 20, 2);
            assert!((0..4).all(|partition| committed(&broker, partition) == 20));
        });
    }
}

#[test]
fn halving_finds_the_bad_records_and_keeps_the_key_order() {
    run(async {
        let (broker, store) = (with_dead_letters(keyed(2, 2048, 8)), Store::default());
        let is_bad =
            |row: &Delivery| [(0, 0), (1, 1500)].contains(&(row.partition(), row.offset()));
        let sink = processor(&broker).dead_letter_topic("dead");
        let service = store.start(sink, (4096, SECOND), move |rows| {
            reject_if(rows.iter().any(is_bad))
        });
        until(|| (0..2).all(|partition| committed(&broker, partition) == 2048)).await;
        assert_eq!((letters(&broker), store.rows.len()), (2, 4094));
        assert!(store.writes().len() <= 60, "{:?}", store.writes());
        for (partition, bad) in [(0, 0), (1, 1500)] {
            let mut actual = service.journal.offsets(partition);
            let mut expected = Vec::from_iter((0..2048).filter(|offset| *offset != bad));
            actual.sort_by_key(|offset| offset % 8);
            expected.sort_by_key(|offset| offset % 8);
            assert_eq!(actual, expected);
        }
    });
}

#[test]
fn named_records_need_no_search() {
    // In the last case the indexes are not in the batch.
    for (are_others_written, shift, expected) in [
        (false, 0, Some(vec![100, 97])),
        (true, 0, Some(vec![100])),
        (true, 100, None),
    ] {
        run(async {
            let (broker, store) = (with_dead_letters(keyed(1, 100, 100)), Store::default());
            let sink = processor(&broker).dead_letter_topic("dead");
            let service = store.start(sink, (100, SECOND), move |rows| {
                let bad = rows
                    .iter()
                    .enumerate()
                    .filter(|(_, row)| row.offset() % 40 == 5);
                let none = if are_others_written {
                    BadRecords::others_written()
                } else {
                    BadRecords::nothing_written()
                };
                let named = bad.clone().fold(none, |named, (index, _)| {
                    named.with(index + shift, Permanent::new("malformed"))
                });
                match bad.count() {
                    0 => Ok(()),
                    _ => Err(anyhow::Error::new(named).into()),
                }
            });
            until(|| committed(&broker, 0) == 100).await;
            assert_eq!(
                (letters(&broker), service.handle.metrics().succeeded),
                (3, 97)
            );
            match expected {
                Some(writes) => assert_eq!(store.writes(), writes),
                None => assert_eq!(store.rows.len(), 97),
            }
        });
    }
}

#[test]
fn a_named_record_that_stops_the_sink_is_not_overtaken() {
    run(async {
        let (broker, store) = (keyed(1, 10, 1), Store::default());
        let service = store.start(processor(&broker), (10, SECOND), |rows| {
            let index = rows.iter().position(|row| row.offset() == 4);
            index.map_or(Ok(()), |index| {
                Err(BadRecords::nothing_written()
                    .with(index, Permanent::new("malformed"))
                    .into())
            })
        });
        let error = service.error().await;
        assert!(
            matches!(error, ProcessorError::RecordFailed { offset: 4, .. }),
            "{error}"
        );
        assert_eq!(
            (store.rows.offsets(0), committed(&broker, 0)),
            (vec![0, 1, 2, 3], 4)
        );
    });
}

sweep!(an_outage_costs_few_writes_and_no_letter);
fn an_outage_costs_few_writes_and_no_letter(sweep: &Sweep) {
    for is_marked in sweep.one_of([true, false]) {
        run(async {
            let (broker, store) = (with_dead_letters(keyed(3, 1000, 50)), Store::default());
            let start = Instant::now();
            let end = start + SECOND * 600;
            let sink = processor(&broker)
                .circuit_breaker()
                .dead_letter_topic("dead");
            let service = store.start(sink, (1000, SECOND), move |_| match Instant::now() < end {
                true if is_marked => Err(Outage::new("down").into()),
                is_down => reject_if(is_down),
            });
            if !is_marked {
                // The breaker needs three records that have failed alone. Each takes one search,
                // which halves 1,000 records ten times, beside the retries of the earlier ones.
                until(|| service.handle.metrics().is_breaker_open).await;
                let (elapsed, writes) = (start.elapsed(), store.writes());
                assert!(writes.len() <= 40, "{writes:?}");
                assert!(elapsed < SECOND * 10, "{elapsed:?}");
            }
            let searching = store.writes().len();
            sleep((end - SECOND).duration_since(Instant::now())).await;
            let writes = store.writes();
            assert!(writes.len() - searching <= 30, "{writes:?}");
            assert_eq!(writes.iter().all(|size| *size == 1000), is_marked);
            until(|| (0..3).all(|partition| committed(&broker, partition) == 1000)).await;
            assert_eq!(letters(&broker), 0);
            service
                .stop()
                .await
                .assert_once_and_in_key_order(3, 1000, 50);
        });
    }
}

#[test]
fn a_stuck_key_does_not_shrink_the_other_batches() {
    run(async {
        let (broker, store) = (keyed(1, 1000, 1), Store::default());
        let sink = processor(&broker)
            .max_attempts(1000)
            .retry_backoff(SECOND / 10, HOUR);
        let _service = store.start(sink, (100, SECOND * 50), |rows| {
            reject_if(rows[0].offset() == 0)
        });
        sleep(SECOND * 500).await;
        for key in 1..=100 {
            append(&broker, 0, [key], 1);
            sleep(SECOND / 10).await;
        }
        sleep(SECOND).await;
        assert_eq!((store.writes().last(), store.rows.len()), (Some(&100), 100));
    });
}

#[test]
fn a_share_group_fills_batches_and_flushes_at_the_stop() {
    run(async {
        let (broker, store) = (keyed(1, 250, 1), Store::default());
        let service = store.start(worker(&broker), (100, HOUR), accept);
        sleep(SECOND * 100).await;
        assert_eq!(store.writes(), [100, 100]);
        service.stop().await;
        assert_eq!(store.writes(), [100, 100, 50]);
        assert_eq!(
            (in_state(&broker, Accepted).len(), attempts(&broker)),
            (250, 250)
        );
    });
}

#[test]
fn until_end_does_not_wait_for_the_last_batch_to_fill() {
    run(async {
        let (broker, store) = (keyed(3, 50, 5), Store::default());
        let service = store.start(processor(&broker).until_end(), (100, HOUR), accept);
        timeout(SECOND * 60, service.task)
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        assert_eq!(store.writes(), [100, 50]);
    });
}

#[test]
fn a_share_group_keeps_acquiring_beside_a_failing_record() {
    run(async {
        let (broker, store) = (keyed(1, 300, 1), Store::default());
        let sink = worker(&broker).retry_for(HOUR);
        let _service = store.start(sink, (50, SECOND), |rows| {
            reject_if(rows.iter().any(|row| row.offset() == 3))
        });
        until(|| store.rows.len() == 299).await;
    });
}

#[test]
fn a_share_group_does_not_wait_for_an_outage_at_the_stop() {
    run(async {
        let (broker, store) = (keyed(1, 10, 1), Store::default());
        let service = store.start(worker(&broker), (10, SECOND), |_| {
            Err(Outage::new("down").retry_after(HOUR).into())
        });
        sleep(SECOND * 30).await;
        let began = Instant::now();
        service.stop().await;
        assert!(began.elapsed() < SECOND * 10);
    });
}

#[test]
fn full_partitions_do_not_starve_the_others() {
    run(async {
        let (broker, store) = (broker(4), Store::default());
        for batch in 0..300 {
            append(&broker, batch % 3, 0..10, 10_000);
        }
        let small = member(&broker)
            .set("buffer.memory", "8388608")
            .processor(["t"]);
        let _service = store.start(small.rate_limit(1, SECOND), (10, SECOND), accept);
        sleep(SECOND * 20).await;
        append(&broker, 3, [0], 1);
        sleep(SECOND * 70).await;
        let written = [0, 1, 2, 3].map(|partition| store.rows.offsets(partition).len());
        assert!(
            written[..3].iter().all(|rows| *rows >= 100) && written[3] == 1,
            "{written:?}"
        );
    });
}

#[test]
fn later_records_of_a_key_wait_for_the_letter_of_a_named_one() {
    run(async {
        let (broker, store) = (with_dead_letters(keyed(1, 3, 1)), Store::default());
        let produce = test_broker::Fault::delay(SECOND * 20).on(test_broker::ApiKey::Produce);
        broker.inject(produce);
        let _service = store.start(
            processor(&broker).dead_letter_topic("dead"),
            (3, SECOND),
            |rows| {
                let index = rows.iter().position(|row| row.offset() == 1);
                index.map_or(Ok(()), |index| {
                    Err(BadRecords::nothing_written()
                        .with(index, Permanent::new("malformed"))
                        .into())
                })
            },
        );
        sleep(SECOND * 15).await;
        assert_eq!(store.rows.offsets(0), [0]);
        until(|| store.rows.offsets(0) == [0, 2]).await;
    });
}

#[test]
fn a_fast_store_that_hangs_above_a_size_rarely_gets_that_size() {
    run(async {
        let (broker, timeouts) = (keyed(4, 2000, 2000), Counter::default());
        let sink = processor(&broker)
            .handler_timeout(SECOND * 2)
            .retry_for(HOUR);
        let counted = timeouts.clone();
        spawn_local(sink.run_sink(800, SECOND, move |rows: Vec<Delivery>| {
            counted.count_if(rows.len() > 150);
            async move {
                sleep(SECOND / 10).await;
                hang_if(rows.len() > 150).await
            }
        }));
        until(|| (0..4).all(|partition| committed(&broker, partition) == 2000)).await;
        // Three halvings reach a size that works, and one more attempt shows that the size was the
        // cause.
        assert_eq!(timeouts.get(), 4);
    });
}

#[test]
fn a_size_that_times_out_is_rarely_tried_and_a_hang_does_not_keep_the_batches_small() {
    // In the first case, two halvings reach a size that works. Twice that size is tried at once,
    // and again after each maximum backoff.
    for (millis_per_row, hang, most_timeouts, largest) in [(10, 0, 4, 200), (1, 100, 60, 500)] {
        run(async {
            let (broker, end) = (keyed(1, 5000, 5000), Instant::now() + SECOND * hang);
            let (sizes, calls) = (Arc::new(Mutex::new(Vec::new())), Counter::default());
            let (stored, started) = (Arc::clone(&sizes), calls.clone());
            let sink = processor(&broker)
                .handler_timeout(SECOND * 2)
                .retry_for(HOUR);
            spawn_local(sink.run_sink(500, SECOND, move |rows: Vec<Delivery>| {
                let stored = Arc::clone(&stored);
                started.count_if(true);
                async move {
                    hang_if(Instant::now() < end).await?;
                    sleep(SECOND / 1000 * millis_per_row * rows.len() as u32).await;
                    stored.lock().unwrap().push(rows.len());
                    Handled::Ok(())
                }
            }));
            until(|| committed(&broker, 0) == 5000).await;
            let sizes = sizes.lock().unwrap();
            assert!(
                calls.get() - sizes.len() <= most_timeouts,
                "{} {sizes:?}",
                calls.get()
            );
            assert!(
                (largest / 2..=largest).contains(sizes.iter().max().unwrap()),
                "{sizes:?}"
            );
        });
    }
}
