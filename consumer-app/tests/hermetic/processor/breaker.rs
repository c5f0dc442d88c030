//! The circuit breaker tells outages from poison records.

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{Order, Permanent};

use super::share_group::worker;
use super::*;
use crate::support::run;

const OUTAGE: Duration = Duration::from_secs(600);

fn guarded(processor: Processor) -> Processor {
    processor.circuit_breaker().dead_letter_topic("dead")
}

/// At another offset in each partition, because poison that blocks all partitions at once looks
/// like an outage.
fn is_poison(record: &Delivery) -> bool {
    record.offset() % 50 == 7 + 10 * i64::from(record.partition())
}

sweep!(
    long,
    ten_minutes_of_plain_errors_write_no_letter_and_poison_follows_afterwards
);
fn ten_minutes_of_plain_errors_write_no_letter_and_poison_follows_afterwards(sweep: &Sweep) {
    type Settings = fn(&TestBroker) -> Processor;
    let cases: [(&str, Settings); 8] = [
        ("defaults", processor),
        ("one slot", |broker| processor(broker).concurrency(1)),
        ("many slots", |broker| processor(broker).concurrency(2000)),
        ("one attempt", |broker| processor(broker).max_attempts(1)),
        ("deadline", |broker| {
            processor(broker).retry_for(SECOND * 60)
        }),
        ("partition order", |broker| {
            processor(broker).order(Order::Partition)
        }),
        ("rate limit", |broker| {
            processor(broker).rate_limit(10, SECOND)
        }),
        ("share group", worker),
    ];
    for (name, settings) in sweep.one_of(cases) {
        println!("{name}");
        run(async {
            let (broker, failed) = (with_dead_letters(keyed(4, 200, 200)), Counter::default());
            let (end, calls) = (Instant::now() + OUTAGE, failed.clone());
            let service = Service::start(guarded(settings(&broker)), move |record| {
                let fails = calls.count_if(Instant::now() < end) || is_poison(&record);
                async move {
                    sleep(SECOND / 100).await;
                    fail_if(fails).await
                }
            });
            sleep(OUTAGE - SECOND).await;
            assert!(service.handle.metrics().is_breaker_open);
            assert_eq!(letters(&broker), 0);
            assert!(failed.get() <= 10 * 600, "{}", failed.get());
            until(|| service.journal.len() == 784).await;
            until(|| letters(&broker) == 16).await;
            assert!(!service.handle.metrics().is_breaker_open);
        });
    }
}

#[test]
fn timeouts_and_restarts_during_an_outage_write_no_letter() {
    run(async {
        let (broker, journal) = (with_dead_letters(keyed(1, 100, 100)), Journal::default());
        let end = Instant::now() + OUTAGE;
        let start = || {
            let processor = guarded(processor(&broker))
                .concurrency(1)
                .retry_for(SECOND * 30);
            Service::sharing(&journal, processor.handler_timeout(SECOND * 5), move |_| {
                hang_if(Instant::now() < end)
            })
        };
        while Instant::now() < end {
            let service = start();
            sleep(SECOND * 100).await;
            service.stop().await;
        }
        let _service = start();
        until(|| committed(&broker, 0) == 100).await;
        assert_eq!((letters(&broker), journal.len()), (0, 100));
    });
}

#[test]
fn an_outage_in_light_traffic_writes_no_letter() {
    run(async {
        let broker = with_dead_letters(broker(1));
        let outage = Instant::now() + SECOND * 20..Instant::now() + SECOND * 200;
        let service = Service::start(guarded(processor(&broker)), move |_| {
            fail_if(outage.contains(&Instant::now()))
        });
        for key in 0..250 {
            append(&broker, 0, [key], 1);
            sleep(SECOND).await;
        }
        until(|| committed(&broker, 0) == 250).await;
        assert_eq!((letters(&broker), service.journal.len()), (0, 250));
    });
}

#[test]
fn poison_becomes_letters_without_further_traffic() {
    type Poison = fn(i64) -> bool;
    // Scattered, clustered, one whole key, and the only record.
    let cases: [(i64, i64, Poison); 4] = [
        (200, 200, |offset| offset % 10 == 3),
        (200, 200, |offset| offset < 40),
        (200, 10, |offset| offset % 10 == 9),
        (1, 1, |_| true),
    ];
    for (count, keys, is_poison) in cases {
        run(async {
            let broker = with_dead_letters(keyed(1, count, keys));
            let _service = Service::start(guarded(processor(&broker)), move |record| {
                fail_if(is_poison(record.offset()))
            });
            until(|| committed(&broker, 0) == count).await;
            assert_eq!(
                letters(&broker),
                (0..count).filter(|offset| is_poison(*offset)).count() as i64
            );
        });
    }
}

actor_kit::long_test!(failures_at_the_log_end_wait_for_a_success_unless_they_are_permanent);
fn failures_at_the_log_end_wait_for_a_success_unless_they_are_permanent() {
    run(async {
        let broker = with_dead_letters(keyed(1, 6, 6));
        let service = Service::start(guarded(processor(&broker)), async |record| {
            match record.offset() {
                0..5 => Err("declined".into()),
                5 => Err(Permanent::new("malformed").into()),
                _ => Ok(()),
            }
        });
        sleep(OUTAGE).await;
        assert_eq!(
            (letters(&broker), service.handle.metrics().is_breaker_open),
            (1, true)
        );
        for key in 10..15 {
            append(&broker, 0, [key], 1);
            sleep(SECOND).await;
        }
        until(|| committed(&broker, 0) == 11).await;
        assert_eq!(letters(&broker), 6);
    });
}

sweep!(an_outage_over_one_or_two_keys_gives_up_at_most_two_records);
fn an_outage_over_one_or_two_keys_gives_up_at_most_two_records(sweep: &Sweep) {
    for keys in sweep.one_of([1, 2]) {
        run(async {
            let broker = with_dead_letters(keyed(1, 20, keys));
            let outage = Instant::now() + SECOND * 60..Instant::now() + SECOND * 60 + OUTAGE;
            // Both keys have had a poison record before.
            let service = Service::start(guarded(processor(&broker)), move |record| {
                fail_if(outage.contains(&Instant::now()) || [2, 9].contains(&record.offset()))
            });
            sleep(SECOND * 60).await;
            assert_eq!((committed(&broker, 0), letters(&broker)), (20, 2));
            append(&broker, 0, (0..300).map(|offset| offset % keys), 1);
            sleep(OUTAGE).await;
            until(|| committed(&broker, 0) == 320).await;
            assert!(letters(&broker) <= 2 + 2);
            assert_eq!(letters(&broker) + service.journal.len() as i64, 320);
        });
    }
}

#[test]
fn the_breaker_closes_when_its_failing_records_are_gone() {
    for is_given_up in [true, false] {
        run(async {
            let broker = with_dead_letters(keyed(1, 3, 3));
            let service = Service::start(guarded(processor(&broker)), |_| fail_if(true));
            until(|| service.handle.metrics().is_breaker_open).await;
            if is_given_up {
                let partition = consumer_app::TopicPartition::new("t", 0);
                for offset in 0..3 {
                    assert!(service.handle.metrics().is_breaker_open);
                    service
                        .handle
                        .dead_letter(&partition, offset)
                        .await
                        .unwrap();
                }
            } else {
                broker.create_topic("other", 1).unwrap();
                let consumer = service.handle.consumer().await.unwrap();
                consumer.subscribe(["other"]).await.unwrap();
            }
            until(|| !service.handle.metrics().is_breaker_open).await;
        });
    }
}

#[test]
fn a_restart_after_the_deadline_waits_for_the_other_partitions_as_evidence() {
    use test_broker::{ApiKey, Fault};
    run(async {
        let cluster = TestBroker::builder().nodes(3).topic("t", 3);
        let broker = with_dead_letters(cluster.start_in_memory().unwrap());
        for node in 1..=3 {
            append(&broker, node - 1, 0..5, 1);
            broker.inject(
                Fault::delay(SECOND * node as u32)
                    .on(ApiKey::Fetch)
                    .node(node),
            );
        }
        for _ in 0..3 {
            let processor = guarded(processor(&broker)).order(Order::Partition);
            let service = Service::start(processor.retry_for(SECOND * 30), |_| fail_if(true));
            sleep(SECOND * 60).await;
            service.stop().await;
        }
        assert_eq!(letters(&broker), 0);
    });
}

sweep!(long, filtered_records_do_not_hide_an_outage);
fn filtered_records_do_not_hide_an_outage(sweep: &Sweep) {
    // The handler that does not exclude them is recognised because they return at once.
    for (needed_every, is_excluded) in
        sweep.one_in(3, [(2, false), (3, false), (2, true), (5, true)])
    {
        run(async {
            let broker = with_dead_letters(broker(3));
            let end = Instant::now() + SECOND * 100;
            let service = Service::start(guarded(processor(&broker)), move |record| async move {
                let is_needed = record.offset() % needed_every == 0;
                if is_needed || is_excluded {
                    sleep(SECOND / 200).await;
                }
                if !is_needed && is_excluded {
                    record.exclude_from_breaker();
                }
                fail_if(is_needed && Instant::now() < end).await
            });
            for key in 0..600 {
                (0..3).for_each(|partition| append(&broker, partition, [key], 1));
                sleep(SECOND / 5).await;
            }
            until(|| (0..3).all(|partition| committed(&broker, partition) == 600)).await;
            assert_eq!(letters(&broker), 0, "{needed_every}, {is_excluded}");
            assert!(!service.handle.metrics().is_breaker_open);
        });
    }
}
