//! An `Outage` of many keys is probed, and does not hold up the keys that succeed.

use actor_kit::{Sweep, sweep};
use consumer_app::health::{HealthStatus, ProblemKind};
use consumer_app::processor::{BadRecords, Outage, Permanent};

use super::*;
use crate::support::log::logged;
use crate::support::run;

/// The default maximum backoff.
const BACKOFF: Duration = Duration::from_secs(30);

sweep!(long, a_ten_minute_outage_is_probed_and_summarised);
fn a_ten_minute_outage_is_probed_and_summarised(sweep: &Sweep) {
    for (topics, partitions) in sweep.one_of([(1, 1), (1, 4), (1, 400), (20, 2)]) {
        let (log, failed) = logged(|| {
            run(async {
                let names: Vec<_> = (0..topics).map(|index| format!("t{index}")).collect();
                let broker = broker(1);
                for name in &names {
                    broker.create_topic(name, partitions).unwrap();
                    let keys = 0..i64::from(20_000 / topics / partitions);
                    (0..partitions)
                        .for_each(|index| append_to(&broker, name, index, keys.clone(), 10));
                }
                let (failed, end) = (Counter::default(), Instant::now() + SECOND * 600);
                let counter = failed.clone();
                let service = Service::start(member(&broker).processor(&names), move |_| {
                    down_if(counter.count_if(Instant::now() < end))
                });
                sleep(SECOND * 600 + BACKOFF).await;
                assert_eq!(service.stop().await.len(), 20_000);
                failed.get()
            })
        });
        let lines = log.lines().count();
        println!(
            "{topics} topics of {partitions} partitions: {failed} failed calls, {lines} lines"
        );
        assert!(
            failed <= 10 * 600 && lines <= 100,
            "{failed} calls, {lines} lines"
        );
        assert!(log.contains("down"), "{log}");
    }
}

sweep!(all_backlogs_of_a_batch_handler_resume_within_one_backoff);
fn all_backlogs_of_a_batch_handler_resume_within_one_backoff(sweep: &Sweep) {
    for (topics, partitions, size) in sweep.one_of([(1, 4, 300), (1, 40, 300), (12, 1, 100)]) {
        run(async {
            let names = Vec::from_iter((0..topics).map(|index| format!("t{index}")));
            let broker = broker(1);
            for name in &names {
                broker.create_topic(name, partitions).unwrap();
                for index in 0..partitions {
                    append_to(&broker, name, index, 0..700, 1);
                }
            }
            let end = Instant::now() + SECOND * 60;
            let processor = member(&broker).processor(&names).local();
            let handle = processor.handle();
            let _task = spawn_local(processor.run_batches(size, move |_| async move {
                down_if(Instant::now() < end).await?;
                sleep(SECOND / 5).await;
                Ok::<_, BoxError>(())
            }));
            sleep(SECOND * 65 + BACKOFF).await;
            let records = topics * partitions * 700;
            assert_eq!(handle.metrics().succeeded, records as u64);
        });
    }
}

sweep!(bad_records_in_the_probes_do_not_prolong_an_outage);
fn bad_records_in_the_probes_do_not_prolong_an_outage(sweep: &Sweep) {
    type Rejection = fn(usize) -> BoxError;
    let rejections: [Rejection; 3] = [
        |_| Permanent::new("bad").into(),
        |index| {
            BadRecords::others_written()
                .with(index, Permanent::new("bad"))
                .into()
        },
        |index| BadRecords::others_written().with(index, "bad").into(),
    ];
    for rejection in sweep.one_of(rejections) {
        run(async {
            let broker = keyed(6, 700, 700);
            let end = Instant::now() + SECOND * 60;
            let processor = processor(&broker).skip_failed();
            let handle = processor.handle();
            let _task = spawn_local(processor.run_batches(
                300,
                move |records: Vec<Delivery>| async move {
                    down_if(Instant::now() < end).await?;
                    match records
                        .iter()
                        .position(|record| record.offset() % 350 == 10)
                    {
                        Some(index) => Err(rejection(index)),
                        None => Handled::Ok(()),
                    }
                },
            ));
            sleep(SECOND * 70 + BACKOFF).await;
            assert_eq!(handle.metrics().succeeded, 6 * 698);
        });
    }
}

/// A dependency that is starting up may return other errors than while it was down.
#[test]
fn ordinary_errors_of_the_probes_do_not_end_an_outage() {
    run(async {
        let broker = keyed(6, 200, 200);
        let began = Instant::now();
        let failed = Counter::default();
        let counter = failed.clone();
        let processor = processor(&broker).skip_failed();
        let service = Service::start(processor, move |_| {
            let elapsed = began.elapsed();
            let is_down = elapsed < SECOND * 20;
            let is_starting = counter.count_if(!is_down && elapsed < SECOND * 30);
            async move {
                down_if(is_down).await?;
                fail_if(is_starting).await
            }
        });
        sleep(SECOND * 30).await;
        assert!(failed.get() <= 10 * 10 + 1, "{} calls", failed.get());
        sleep(BACKOFF * 2).await;
        assert_eq!(service.stop().await.len(), 1200);
    });
}

sweep!(keys_that_succeed_continue_during_an_outage_of_others);
fn keys_that_succeed_continue_during_an_outage_of_others(sweep: &Sweep) {
    type IsDown = fn(i32, i64) -> bool;
    // Which records fail, how many succeed, and how many of the failing ones may be tried.
    let cases: [(IsDown, usize, usize); 5] = [
        (|partition, _| partition > 0, 5000, 2000),
        (|_, offset| offset % 2 == 0, 10_000, 10_000),
        (|_, offset| offset % 2 == 1, 10_000, 10_000),
        (|_, offset| offset % 10 != 5, 2000, 18_000),
        (|_, offset| offset < 3000, 8000, 12_000),
    ];
    for (index, (is_down, healthy, most)) in sweep.one_of(cases.into_iter().enumerate()) {
        run(async {
            let broker = keyed(4, 5000, 5000);
            let failed = Counter::default();
            let counter = failed.clone();
            let service = Service::start(processor(&broker), move |record| {
                down_if(counter.count_if(is_down(record.partition(), record.offset())))
            });
            sleep(SECOND * 20).await;
            assert_eq!(service.journal.len(), healthy, "case {index}");
            sleep(SECOND * 100).await;
            let (keys, calls) = (service.handle.metrics().failing_keys, failed.get());
            // After the last success, each key is retried once, and then there are only probes.
            assert!(
                keys <= most && calls <= 2 * keys + 10 * 120,
                "case {index}: {calls} calls for {keys} keys"
            );
        });
    }
}

actor_kit::long_test!(a_topic_that_recovers_resumes_while_another_stays_down);
fn a_topic_that_recovers_resumes_while_another_stays_down() {
    run(async {
        let broker = keyed(50, 100, 100);
        broker.create_topic("b", 2).unwrap();
        (0..2).for_each(|partition| append_to(&broker, "b", partition, 0..1000, 1));
        let end = Instant::now() + SECOND * 200;
        let service = Service::start(member(&broker).processor(["t", "b"]), move |record| {
            down_if(record.topic() == "t" || Instant::now() < end)
        });
        sleep(SECOND * 200 + BACKOFF).await;
        assert_eq!(service.journal.len(), 2000);
    });
}

actor_kit::long_test!(a_new_key_is_tried_within_one_backoff_of_a_lasting_outage);
fn a_new_key_is_tried_within_one_backoff_of_a_lasting_outage() {
    run(async {
        let broker = keyed(20, 100, 100);
        let service = Service::start(processor(&broker), |record| down_if(record.offset() < 100));
        sleep(SECOND * 300).await;
        append(&broker, 13, [1000], 1);
        sleep(BACKOFF).await;
        assert_eq!(service.journal.offsets(13), [100]);
    });
}

#[test]
fn a_batch_that_met_an_outage_is_retried_whole() {
    for keys in [10_000, 7] {
        run(async {
            let broker = broker(1);
            for first in (0..10_000).step_by(500) {
                append(
                    &broker,
                    0,
                    (first..first + 500).map(|offset| offset % keys),
                    10,
                );
            }
            let (journal, succeeded) = (Journal::default(), Counter::default());
            let (entries, counter) = (journal.clone(), succeeded.clone());
            let end = Instant::now() + SECOND * 15;
            let processor = processor(&broker).concurrency(4);
            spawn_local(processor.run_batches(500, move |batch| {
                assert!(batch.is_sorted_by_key(Delivery::offset));
                let is_up = counter.count_if(Instant::now() >= end);
                batch
                    .iter()
                    .filter(|_| is_up)
                    .for_each(|record| entries.add(record));
                down_if(!is_up)
            }));
            until(|| committed(&broker, 0) == 10_000).await;
            journal.assert_once_and_in_key_order(1, 10_000, keys);
            assert!(succeeded.get() <= 25, "{} calls", succeeded.get());
        });
    }
}

#[test]
fn batches_are_large_again_after_an_outage_with_ordinary_errors() {
    for has_breaker in [false, true] {
        run(async {
            let broker = with_dead_letters(keyed(2, 1000, 500));
            let (journal, succeeded) = (Journal::default(), Counter::default());
            let (entries, counter) = (journal.clone(), succeeded.clone());
            let end = Instant::now() + SECOND * 15;
            let mut processor = processor(&broker)
                .concurrency(4)
                .retry_for(SECOND * 3600)
                .dead_letter_topic("dead");
            if has_breaker {
                processor = processor.circuit_breaker();
            }
            spawn_local(processor.run_batches(500, move |batch| {
                let (is_up, entries) = (counter.count_if(Instant::now() >= end), entries.clone());
                async move {
                    sleep(SECOND / 20).await;
                    sink::reject_if(!is_up)?;
                    batch.iter().for_each(|record| entries.add(record));
                    Handled::Ok(())
                }
            }));
            until(|| (0..2).all(|partition| committed(&broker, partition) == 1000)).await;
            journal.assert_once_and_in_key_order(2, 1000, 500);
            assert_eq!(letters(&broker), 0);
            assert!(succeeded.get() <= 200, "{} calls", succeeded.get());
        });
    }
}

#[test]
fn one_stuck_key_degrades_the_health_and_shows_the_committed_lag() {
    run(async {
        let broker = keyed(1, 1, 1);
        let service = Service::start(processor(&broker), |record| down_if(record.offset() == 0));
        for key in 1..60 {
            append(&broker, 0, [key], 1);
            sleep(SECOND).await;
        }
        let consumer = service.handle.consumer().await.unwrap();
        let health = consumer.health().await;
        assert_eq!(health.status, HealthStatus::Degraded, "{health}");
        let partition = &consumer.snapshot().await.unwrap().partitions[0];
        assert_eq!(
            (partition.lag, partition.committed_lag),
            (Some(0), Some(60))
        );
    });
}

#[test]
fn an_outage_of_all_keys_fails_readiness() {
    run(async {
        let broker = keyed(1, 1000, 1000);
        let service = Service::start(processor(&broker), |record| {
            down_if(!(1..10).contains(&record.offset()))
        });
        sleep(SECOND * 90).await;
        let health = service.handle.consumer().await.unwrap().health().await;
        assert_eq!(health.status, HealthStatus::NotReady, "{health}");
    });
}

/// Appends distinct keys to six partitions for some minutes. Returns the longest wait of the
/// records for which the handler succeeds.
async fn longest_healthy_wait<F: Future<Output = Handled> + Send + 'static>(
    broker: &TestBroker,
    processor: Processor,
    (per_second, seconds): (i64, i64),
    call: fn(i64) -> F,
) -> Duration {
    let (start, longest) = (
        Instant::now() + SECOND * 10,
        Arc::new(Mutex::new(Duration::ZERO)),
    );
    let waits = Arc::clone(&longest);
    let _service = Service::start(processor, move |record| {
        let key: i64 = str::from_utf8(record.key().unwrap())
            .unwrap()
            .parse()
            .unwrap();
        let wait = start.elapsed() - SECOND * (key / per_second) as u32;
        let waits = Arc::clone(&waits);
        async move {
            call(key).await?;
            let mut longest = waits.lock().unwrap();
            *longest = wait.max(*longest);
            Ok(())
        }
    });
    tokio::time::sleep_until(start).await;
    for second in 0..seconds {
        append(
            broker,
            second as i32 % 6,
            second * per_second..(second + 1) * per_second,
            1,
        );
        sleep(SECOND).await;
    }
    *longest.lock().unwrap()
}

sweep!(other_keys_continue_while_one_in_a_hundred_times_out);
fn other_keys_continue_while_one_in_a_hundred_times_out(sweep: &Sweep) {
    async fn call(key: i64) -> Handled {
        sleep(SECOND / 20).await;
        hang_if(key % 100 == 0).await
    }
    for is_marked in sweep.one_of([false, true]) {
        run(async {
            let (broker, traffic) = (broker(6), (25, 200));
            let processor = processor(&broker).concurrency(16);
            let wait = if is_marked {
                let marked = |key| async move {
                    timeout(SECOND * 30, call(key)).await.map_err(Outage::new)?
                };
                longest_healthy_wait(&broker, processor, traffic, marked).await
            } else {
                let processor = processor.handler_timeout(SECOND * 30).skip_failed();
                longest_healthy_wait(&broker, processor, traffic, call).await
            };
            assert!(wait < SECOND, "{wait:?}");
        });
    }
}

sweep!(long, retries_leave_a_rate_limit_to_the_healthy_records);
fn retries_leave_a_rate_limit_to_the_healthy_records(sweep: &Sweep) {
    for is_marked in sweep.one_of([true, false]) {
        run(async {
            let (broker, traffic) = (broker(6), (15, 300));
            let processor = processor(&broker)
                .rate_limit(25, SECOND)
                .retry_for(SECOND * 3600);
            let wait = match is_marked {
                true => {
                    longest_healthy_wait(&broker, processor, traffic, |key| down_if(key % 5 == 0))
                        .await
                }
                false => {
                    longest_healthy_wait(&broker, processor, traffic, |key| fail_if(key % 5 == 0))
                        .await
                }
            };
            assert!(wait < SECOND * 2, "{wait:?}");
        });
    }
}

#[test]
fn one_partition_of_many_recovers_within_about_a_backoff() {
    run(async {
        let (broker, end) = (keyed(120, 2, 2), Instant::now() + SECOND * 120);
        let service = Service::start(processor(&broker), move |record| {
            down_if(record.partition() != 77 || Instant::now() < end)
        });
        sleep(SECOND * 123 + BACKOFF).await;
        assert_eq!(service.journal.len(), 2);
    });
}

#[test]
fn the_report_of_failing_calls_does_not_lapse_between_their_timeouts() {
    run(async {
        // Twelve records hang together in the sixteen slots.
        let broker = keyed(1, 12, 12);
        let processor = processor(&broker)
            .handler_timeout(SECOND * 10)
            .retry_for(SECOND * 3600);
        let service = Service::start(processor, |_| hang_if(true));
        let consumer = service.handle.consumer().await.unwrap();
        sleep(SECOND * 16).await;
        for _ in 0..8 {
            let health = consumer.health().await;
            let mut kinds = health.problems.iter().map(|problem| problem.kind);
            assert!(
                kinds.any(|kind| kind == ProblemKind::FailingCalls),
                "{health}"
            );
            sleep(SECOND / 2).await;
        }
    });
}

#[test]
fn the_health_says_when_failing_calls_hold_most_slots() {
    for (one_in, is_reported) in [(2, true), (400, false)] {
        run(async {
            let (broker, end) = (keyed(1, 4000, 4000), Instant::now() + SECOND * 60);
            let processor = processor(&broker)
                .handler_timeout(SECOND * 10)
                .retry_for(SECOND * 3600);
            let service = Service::start(processor, move |record| async move {
                sleep(SECOND / 2).await;
                hang_if(record.offset() % one_in == 0 && Instant::now() < end).await
            });
            let consumer = service.handle.consumer().await.unwrap();
            for (second, is_expected) in [(40, is_reported), (15, is_reported), (5 + 30, false)] {
                sleep(SECOND * second).await;
                let health = consumer.health().await;
                let mut kinds = health.problems.iter().map(|problem| problem.kind);
                assert_eq!(
                    kinds.any(|kind| kind == ProblemKind::FailingCalls),
                    is_expected,
                    "{health}"
                );
            }
        });
    }
}

/// The records per partition of [`backlog`].
const BACKLOG: i64 = 1000;

/// Two partitions with one key each, which together exceed the memory of a [`small_member`].
fn backlog() -> TestBroker {
    let broker = broker(2);
    for partition in 0..2 {
        for _ in 0..BACKLOG / 20 {
            append(&broker, partition, [0; 20], 2000);
        }
    }
    broker
}

fn small_member(broker: &TestBroker) -> ConsumerBuilder {
    member(broker).set("buffer.memory", "2097152")
}

fn members(broker: &TestBroker) -> usize {
    broker.group("g").map_or(0, |group| group.members.len())
}

sweep!(a_paused_partition_that_is_revoked_and_returns_resumes_after_the_outage);
/// franz-go #1272.
fn a_paused_partition_that_is_revoked_and_returns_resumes_after_the_outage(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        println!("{key}={value}");
        run(async {
            let (broker, journal) = (backlog(), Journal::default());
            let end = Instant::now() + SECOND * 120;
            let start = || {
                let processor = small_member(&broker).set(key, value).processor(["t"]);
                Service::sharing(&journal, processor, move |_| down_if(Instant::now() < end))
            };
            let resident = start();
            sleep(SECOND * 30).await;
            let guest = start();
            sleep(SECOND * 30).await;
            assert_eq!(members(&broker), 2);
            guest.stop().await;
            until(|| (0..2).all(|partition| committed(&broker, partition) == BACKLOG)).await;
            resident.stop().await;
            journal.assert_once_and_in_key_order(2, BACKLOG, 1);
        });
    }
}

/// sarama #1739.
#[test]
fn a_partition_added_beside_stuck_ones_is_handled_and_committed() {
    for (key, value) in PROTOCOLS {
        println!("{key}={value}");
        run(async {
            let broker = backlog();
            let processor = small_member(&broker)
                .set(key, value)
                .set("metadata.max.age.ms", "10000")
                .processor(["t"]);
            let service = Service::start(processor, |record| down_if(record.partition() < 2));
            sleep(SECOND * 30).await;
            broker.add_partitions("t", 3).unwrap();
            append(&broker, 2, [0; 50], 1);
            until(|| committed(&broker, 2) == 50).await;
            assert_eq!(service.stop().await.offsets(2), Vec::from_iter(0..50_i64));
            assert!((0..2).all(|partition| committed(&broker, partition) <= 0));
        });
    }
}
