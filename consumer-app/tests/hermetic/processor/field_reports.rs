//! Situations from public bug reports of other clients, with our own inputs.

mod breakers;
mod retry_budgets;
mod retry_topics;

use actor_kit::{Sweep, sweep};
use consumer_app::processor::Permanent;
use test_broker::{ApiKey, Fault, ResponseError};

use super::*;
use crate::support::run;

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

async fn reject(_: Delivery) -> Handled {
    Err(Permanent::new("malformed").into())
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

sweep!(a_key_never_runs_twice_at_once_when_calls_outlast_the_drains_of_a_flapping_group);
/// Confluent parallel-consumer #843, through astubbs/parallel-consumer #517.
fn a_key_never_runs_twice_at_once_when_calls_outlast_the_drains_of_a_flapping_group(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        println!("{key}={value}");
        run(async {
            let broker = keyed(2, 24, 4);
            let (journal, overlaps) = (Journal::default(), Counter::default());
            let locks: Vec<_> = (0..8)
                .map(|_| Arc::new(tokio::sync::Mutex::new(())))
                .collect();
            let start = || {
                let (locks, overlaps) = (locks.clone(), overlaps.clone());
                let processor = member(&broker).set(key, value).processor(["t"]);
                Service::sharing(&journal, processor.drain_timeout(SECOND), move |record| {
                    let index = i64::from(record.partition()) * 4 + record.offset() % 4;
                    let lock = Arc::clone(&locks[usize::try_from(index).unwrap()]);
                    let guard = lock.try_lock_owned().ok();
                    overlaps.count_if(guard.is_none());
                    async move {
                        sleep(SECOND * 20).await;
                        drop(guard);
                        Ok(())
                    }
                })
            };
            let resident = start();
            for _ in 0..3 {
                sleep(SECOND * 13).await;
                let guest = start();
                sleep(SECOND * 13).await;
                guest.stop().await;
            }
            until(|| (0..2).all(|partition| committed(&broker, partition) == 24)).await;
            resident.stop().await;
            assert_eq!(overlaps.get(), 0);
            for partition in 0..2 {
                let mut offsets = journal.offsets(partition);
                offsets.sort_unstable();
                offsets.dedup();
                assert_eq!(offsets, Vec::from_iter(0..24_i64));
            }
        });
    }
}

/// Confluent parallel-consumer #597.
#[test]
fn a_processor_stopped_by_a_denied_commit_releases_its_partitions() {
    for (key, value) in PROTOCOLS {
        println!("{key}={value}");
        run(async {
            let broker = keyed(1, 10, 10);
            let start = || {
                let processor = member(&broker).set(key, value).processor(["t"]);
                Service::start(processor, succeed)
            };
            let first = start();
            until(|| committed(&broker, 0) == 10).await;
            let denied = Fault::error(ResponseError::GroupAuthorizationFailed);
            broker.inject(denied.on(ApiKey::OffsetCommit));
            append(&broker, 0, 0..5, 1);
            println!("{}", first.error().await);
            broker.clear_faults();
            let second = start();
            // Less than the session timeout, after which the broker would remove the first member itself.
            sleep(SECOND * 15).await;
            assert_eq!(committed(&broker, 0), 15);
            let mut offsets = second.stop().await.offsets(0);
            offsets.sort_unstable();
            assert_eq!(offsets, [10, 11, 12, 13, 14]);
        });
    }
}

/// spring-kafka #1700, with the partition count changing at run time.
#[test]
fn letters_follow_a_dead_letter_topic_that_is_recreated_with_fewer_partitions() {
    run(async {
        let broker = keyed(4, 1, 1);
        broker.create_topic("dlq", 4).unwrap();
        let letters = |partition| broker.offsets("dlq", partition).unwrap().log_end_offset;
        let service = Service::start(processor(&broker).dead_letter_topic("dlq"), reject);
        until(|| (0..4).all(|partition| committed(&broker, partition) == 1)).await;
        assert_eq!([0, 1, 2, 3].map(letters), [1, 1, 1, 1]);
        broker.delete_topic("dlq").unwrap();
        broker.create_topic("dlq", 3).unwrap();
        (0..4).for_each(|partition| append(&broker, partition, [0], 1));
        until(|| (0..4).all(|partition| committed(&broker, partition) == 2)).await;
        service.stop().await;
        assert_eq!([0, 1, 2].map(letters), [2, 1, 1]);
    });
}
