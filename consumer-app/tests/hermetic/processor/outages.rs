//! An `Outage` of many keys is probed, and does not hold up the keys that succeed.

use actor_kit::{Sweep, sweep};
use consumer_app::health::HealthStatus;

use super::*;
use crate::support::log::logged;
use crate::support::run;

/// The default maximum backoff.
const BACKOFF: Duration = Duration::from_secs(30);

sweep!(a_ten_minute_outage_is_probed_and_summarised);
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
            failed <= 2000 && lines <= 100,
            "{failed} calls, {lines} lines"
        );
        assert!(log.contains("down"), "{log}");
    }
}

sweep!(keys_that_succeed_continue_during_an_outage_of_others);
fn keys_that_succeed_continue_during_an_outage_of_others(sweep: &Sweep) {
    type IsDown = fn(i32, i64) -> bool;
    // Which records fail, how many succeed, and the most failed calls.
    let cases: [(IsDown, usize, usize); 5] = [
        (|partition, _| partition > 0, 5000, 500),
        (|_, offset| offset % 2 == 0, 10_000, 12_000),
        (|_, offset| offset % 2 == 1, 10_000, 12_000),
        (|_, offset| offset % 10 != 5, 2000, 20_000),
        (|_, offset| offset < 3000, 8000, 14_000),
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
            assert!(failed.get() <= most, "case {index}: {}", failed.get());
        });
    }
}

#[test]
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

#[test]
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
