//! What the health reports when a processor reaches a limit.

mod readme;

use consumer_app::health::ProblemKind;

use super::*;
use crate::support::run;

async fn has(service: &Service, kind: ProblemKind) -> bool {
    let health = service.handle.consumer().await.unwrap().health().await;
    health.problems.iter().any(|problem| problem.kind == kind)
}

actor_kit::long_test!(the_health_reports_while_a_twentieth_of_the_records_is_given_up);
fn the_health_reports_while_a_twentieth_of_the_records_is_given_up() {
    for (one_in, is_reported) in [(2, true), (10, true), (20, true), (40, false)] {
        run(async {
            let broker = with_dead_letters(broker(1));
            let processor = processor(&broker)
                .circuit_breaker()
                .dead_letter_topic("dead");
            let service = Service::start(processor, move |record| {
                fail_if(record.offset() < 800 && record.offset() % one_in == 0)
            });
            for second in 0..70 {
                append(&broker, 0, second * 20..(second + 1) * 20, 1);
                sleep(SECOND).await;
                if (20..40).contains(&second) {
                    let has_problem = has(&service, ProblemKind::RecordsGivenUp).await;
                    assert_eq!(has_problem, is_reported, "1 in {one_in}, {second} s");
                }
            }
            assert!(!has(&service, ProblemKind::RecordsGivenUp).await);
        });
    }
}

#[test]
fn the_health_reports_full_commit_metadata_until_it_has_room() {
    for guarantee in [std::convert::identity, Processor::exactly_once] {
        run(async {
            let broker =
                pipeline::cluster(TestBroker::builder().offset_metadata_max_bytes(24), 1, 0);
            append(&broker, 0, 0..100, 1);
            let end = Instant::now() + SECOND * 45;
            let service = pipeline::start(guarantee(processor(&broker)), move |record| {
                down_if(record.offset() % 10 == 1 && Instant::now() < end)
            });
            sleep(SECOND * 40).await;
            assert!(has(&service, ProblemKind::CommitMetadataFull).await);
            until(|| committed(&broker, 0) == 100).await;
            assert!(!has(&service, ProblemKind::CommitMetadataFull).await);
        });
    }
}

#[test]
fn the_health_reports_a_key_that_fills_the_memory_but_not_a_backlog() {
    for (keys, is_reported) in [(1, true), (500, false)] {
        run(async {
            let broker = broker(1);
            (0..500).for_each(|index| append(&broker, 0, [index % keys], 3000));
            let processor = member(&broker)
                .set("buffer.memory", "1048576")
                .processor(["t"]);
            let service = Service::start(processor.concurrency(2), async |_| {
                sleep(SECOND * 7 / 10).await;
                Ok(())
            });
            sleep(SECOND * 40).await;
            for _ in 0..5 {
                sleep(SECOND).await;
                assert_eq!(
                    has(&service, ProblemKind::PartitionMemoryFull).await,
                    is_reported
                );
            }
        });
    }
}

/// Later records have overtaken the hanging ones, and another partition has caught up. Neither
/// shows that work is possible.
#[test]
fn a_member_is_not_ready_while_all_its_slots_hang() {
    for member in [processor, share_group::worker] {
        for (partitions, slots, is_ready) in [(1, 4, false), (2, 4, false), (2, 5, true)] {
            run(async {
                let broker = broker(partitions);
                append(&broker, 0, 0..40, 1);
                let service = Service::start(
                    member(&broker).concurrency(slots),
                    async |record: Delivery| {
                        sleep(SECOND * 50 * u32::from(record.offset() % 10 == 5)).await;
                        Ok(())
                    },
                );
                let consumer = service.handle.consumer().await.unwrap();
                for expected in [true, is_ready, true] {
                    sleep(SECOND * 20).await;
                    let health = consumer.health().await;
                    assert_eq!(
                        (health.is_live(), health.is_ready()),
                        (true, expected),
                        "{partitions} partitions, {slots} slots: {health}"
                    );
                }
            });
        }
    }
}
