//! `until_end` and `redrive`.

use actor_kit::{Sweep, sweep};
use consumer_app::OffsetReset;
use consumer_app::processor::Permanent;
use test_broker::{ApiKey, BatchBuilder, Fault};

use super::*;
use crate::support::pipes::{CuttablePipe, Pipe};
use crate::support::{broker_of, run};

async fn complete(service: Service) -> Journal {
    timeout(SECOND * 300, service.task)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
    service.journal
}

#[test]
fn it_stops_at_the_ends_of_the_assignment_while_records_keep_arriving() {
    for (key, value) in PROTOCOLS {
        run(async {
            let broker = keyed(3, 1200, 7);
            let bounded = || member(&broker).set(key, value).processor(["t"]).until_end();
            let service = Service::start(bounded(), async |_| {
                sleep(SECOND / 10).await;
                Ok(())
            });
            until(|| service.journal.len() > 0).await;
            (0..3).for_each(|partition| append(&broker, partition, 0..5, 1));
            complete(service)
                .await
                .assert_once_and_in_key_order(3, 1200, 7);
            assert!((0..3).all(|partition| committed(&broker, partition) == 1200));
            for expected in [15, 0] {
                assert_eq!(
                    complete(Service::start(bounded(), succeed)).await.len(),
                    expected
                );
            }
        });
    }
}

#[test]
fn a_fetch_that_crosses_the_end_is_cut_there() {
    run(async {
        let broker = keyed(1, 10, 10);
        broker.inject(Fault::delay(SECOND * 20).on(ApiKey::Fetch).times(1));
        let service = Service::start(processor(&broker).until_end(), succeed);
        sleep(SECOND * 10).await;
        append(&broker, 0, 0..10, 1);
        assert_eq!(
            (complete(service).await.len(), committed(&broker, 0)),
            (10, 10)
        );
    });
}

/// twmb/kcl #64, FLINK-34470 and risingwavelabs/risingwave #25121.
#[test]
fn transaction_markers_and_empty_partitions_reach_their_end() {
    for isolation in ["read_committed", "read_uncommitted"] {
        run(async {
            let broker = broker(4);
            for (partition, commits) in [(0, true), (1, false)] {
                let batch = BatchBuilder::new()
                    .producer(1, 0, 0)
                    .transactional()
                    .record(ProducerRecord::new("a"));
                let marker = BatchBuilder::end_transaction(1, 0, commits).base_offset(1);
                for batch in [batch, marker] {
                    broker.append_raw("t", partition, &batch.build()).unwrap();
                }
            }
            append(&broker, 2, 0..5, 1);
            broker.delete_records("t", 2, 5).unwrap();
            let bounded = member(&broker)
                .set("isolation.level", isolation)
                .processor(["t"]);
            let handled = complete(Service::start(bounded.until_end(), succeed)).await;
            assert_eq!(
                handled.len(),
                if isolation == "read_committed" { 1 } else { 2 }
            );
            assert_eq!(
                [0, 1, 2, 3].map(|partition| committed(&broker, partition)),
                [2, 2, 5, 0]
            );
        });
    }
}

/// evolution-gaming/kafka-flow #849.
#[test]
fn a_log_that_shrinks_below_the_end_or_the_commit_is_read_to_its_new_end() {
    run(async {
        let broker = broker(1);
        (0..10).for_each(|_| append(&broker, 0, 0..10, 1));
        broker.inject(Fault::delay(SECOND * 20).on(ApiKey::Fetch).times(1));
        let service = Service::start(processor(&broker).until_end(), succeed);
        sleep(SECOND * 10).await;
        broker.truncate("t", 0, 50).unwrap();
        assert_eq!(complete(service).await.len(), 50);
        broker.truncate("t", 0, 20).unwrap();
        complete(Service::start(processor(&broker).until_end(), succeed)).await;
        assert_eq!(committed(&broker, 0), 20);
    });
}

#[test]
fn it_waits_for_failing_records_and_brokers_and_needs_no_partition() {
    run(async {
        let broker = keyed(1, 10, 10);
        let (end, began) = (Instant::now() + SECOND * 200, Instant::now());
        let fault = broker.inject(Fault::close().on(ApiKey::ListOffsets));
        let bounded = || processor(&broker).until_end();
        let journal = Journal::default();
        let members = [(); 2].map(|()| {
            Service::sharing(&journal, bounded(), move |record| {
                down_if(record.offset() == 3 && Instant::now() < end)
            })
        });
        sleep(SECOND * 100).await;
        assert!(members.iter().all(|member| !member.task.is_finished()));
        broker.remove_fault(fault);
        for member in members {
            complete(member).await;
        }
        assert!(began.elapsed() >= SECOND * 200);
        assert_eq!((journal.len(), committed(&broker, 0)), (10, 10));
        let latest = member(&broker)
            .group_id("new")
            .auto_offset_reset(OffsetReset::Latest);
        assert_eq!(
            complete(Service::start(latest.processor(["t"]).until_end(), succeed))
                .await
                .len(),
            0
        );
    });
}

/// A second crash leaves a member that is owed half of the partitions when the first one's session
/// expires.
#[test]
fn a_job_that_is_restarted_after_crashes_finishes_the_partitions_of_its_predecessors() {
    for (key, value) in PROTOCOLS {
        for crashes in [1, 2] {
            println!("{key}={value}, {crashes} crashes");
            run(async {
                let broker = keyed(2, 10, 10);
                for _ in 0..crashes {
                    let network = CuttablePipe::new(Pipe::new(&broker));
                    let builder = member(&broker).set(key, value);
                    let builder = builder.connector(Arc::<CuttablePipe>::clone(&network));
                    let job =
                        Service::start(builder.processor(["t"]).until_end(), |_| hang_if(true));
                    sleep(SECOND * 14).await;
                    network.cut_all();
                    job.task.abort();
                }
                let job = member(&broker).set(key, value).processor(["t"]).until_end();
                assert_eq!(complete(Service::start(job, succeed)).await.len(), 20);
            });
        }
    }
}

sweep!(a_member_waits_for_the_partitions_of_others_and_takes_them_over);
fn a_member_waits_for_the_partitions_of_others_and_takes_them_over(sweep: &Sweep) {
    for is_stuck in sweep.one_of([false, true]) {
        run(async {
            let broker = keyed(1, 10, 10);
            let processor = || {
                member(&broker)
                    .set("group.protocol", "consumer")
                    .processor(["t"])
            };
            let owner = Service::start(processor(), move |_| hang_if(is_stuck));
            sleep(SECOND * 10).await;
            let job = Service::start(processor().until_end(), succeed);
            sleep(SECOND * 30).await;
            assert_eq!(job.task.is_finished(), !is_stuck);
            sleep(SECOND * 300).await;
            assert_eq!(job.task.is_finished(), !is_stuck);
            owner.stop().await;
            assert_eq!(complete(job).await.len(), if is_stuck { 10 } else { 0 });
        });
    }
}

/// spring-kafka #1918 and #1994.
#[test]
fn a_redrive_restores_the_origin_and_its_letters_neither_grow_nor_loop() {
    run(async {
        let broker = with_dead_letters(broker(3));
        let records = (0..4).map(|index| {
            ProducerRecord::new("v")
                .key("k")
                .header("own", "1")
                .timestamp(1000 + index)
        });
        broker.produce("t", 2, records).unwrap();
        let reject = async |record: Delivery| match record.offset() {
            0 => Ok(()),
            _ => Err(Permanent::new("malformed").into()),
        };
        complete(Service::start(
            processor(&broker).until_end().dead_letter_topic("dead"),
            reject,
        ))
        .await;
        let forged = ProducerRecord::new("v")
            .header("__dlq.errors.topic", "t")
            .header("__dlq.errors.offset", "x");
        broker.produce("dead", 0, [forged.timestamp(7)]).unwrap();
        for round in 0..3 {
            let seen = Arc::new(Mutex::new(Vec::new()));
            let redrive = member(&broker)
                .group_id("redrive")
                .processor(["dead"])
                .redrive();
            let calls = Arc::clone(&seen);
            complete(Service::start(
                redrive.dead_letter_topic("dead"),
                move |record| {
                    let place = format!("{}@{}", record.topic_partition(), record.offset());
                    calls.lock().unwrap().push((
                        place,
                        record.timestamp(),
                        record.headers().into_iter().count(),
                    ));
                    async move {
                        match (record.topic(), record.offset()) {
                            ("t", 2 | 3) => Err(Permanent::new("still malformed").into()),
                            _ => Ok(()),
                        }
                    }
                },
            ))
            .await;
            let mut seen = seen.lock().unwrap().clone();
            seen.sort();
            let seen: Vec<_> = seen
                .iter()
                .map(|(place, time, headers)| (place.as_str(), *time, *headers))
                .collect();
            let all = [
                ("dead-0@3", 7, 2),
                ("t-2@1", 1001, 8),
                ("t-2@2", 1002, 8),
                ("t-2@3", 1003, 8),
            ];
            assert_eq!(seen, all[if round == 0 { 0 } else { 2 }..]);
            assert_eq!(letters(&broker), 6 + 2 * round);
        }
    });
}

#[test]
fn a_truncation_after_the_end_does_not_move_the_commit() {
    run(async {
        let broker = broker_of(2, 1);
        append(&broker, 0, 0..10, 1);
        broker.inject(Fault::delay(SECOND * 20).on(ApiKey::Fetch).times(1));
        let service = Service::start(processor(&broker).until_end(), async |_| {
            sleep(SECOND * 60).await;
            Ok(())
        });
        sleep(SECOND * 10).await;
        (0..2).for_each(|_| append(&broker, 0, 0..10, 1));
        sleep(SECOND * 20).await;
        broker.truncate("t", 0, 20).unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        append(&broker, 0, 0..20, 1);
        assert_eq!(
            (complete(service).await.len(), committed(&broker, 0)),
            (10, 10)
        );
    });
}

#[test]
fn a_job_ends_although_the_last_batches_of_its_log_are_gone() {
    run(async {
        let broker = keyed(1, 3, 3);
        append(&broker, 0, [0], 1);
        assert_eq!(broker.remove_batches("t", 0, &[3]).unwrap(), 1);
        let job = Service::start(processor(&broker).until_end(), succeed);
        until(|| job.task.is_finished()).await;
        assert_eq!((job.stop().await.len(), committed(&broker, 0)), (3, 3));
    });
}
