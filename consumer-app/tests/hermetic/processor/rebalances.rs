use actor_kit::{Sweep, sweep};
use consumer_app::{RebalanceContext, RebalanceListener, TopicPartition};
use futures_util::StreamExt;
use test_broker::{ApiKey, Fault, ResponseError};

use super::*;
use crate::support::run;

const PROTOCOLS: [(&str, &str); 3] = [
    ("partition.assignment.strategy", "range"),
    ("partition.assignment.strategy", "cooperative-sticky"),
    ("group.protocol", "consumer"),
];

async fn work(_: Delivery) -> Handled {
    sleep(Duration::from_millis(fastrand::u64(..2000))).await;
    Ok(())
}

sweep!(p05_graceful_changes_and_rejected_commits_repeat_nothing);
fn p05_graceful_changes_and_rejected_commits_repeat_nothing(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        run(async {
            let (broker, journal) = (keyed(4, 700, 7), Journal::default());
            let join = || {
                Service::sharing(
                    &journal,
                    member(&broker).set(key, value).processor(["t"]),
                    work,
                )
            };
            let mut oldest = join();
            for _ in 0..6 {
                let next = join();
                broker.inject(
                    Fault::error(ResponseError::CoordinatorLoadInProgress)
                        .on(ApiKey::OffsetCommit)
                        .times(2),
                );
                sleep(Duration::from_millis(fastrand::u64(..20_000))).await;
                std::mem::replace(&mut oldest, next).stop().await;
            }
            assert!((1..2800).contains(&journal.len()));
            until(|| (0..4).all(|partition| committed(&broker, partition) == 700)).await;
            oldest.stop().await.assert_once_and_in_key_order(4, 700, 7);
        });
    }
}

actor_kit::long_test!(a_drain_continues_until_the_finished_offsets_fit_into_the_metadata);
fn a_drain_continues_until_the_finished_offsets_fit_into_the_metadata() {
    run(async {
        let (broker, journal) = (keyed(1, 4401, 2), Journal::default());
        let service = Service::sharing(&journal, processor(&broker), async |record| {
            if (record.offset(), record.attempt()) == (0, 1) {
                return Err("the drain begins during this backoff".into());
            }
            if record.offset() % 2 == 0 {
                sleep(SECOND / 200).await;
            }
            Ok(())
        });
        until(|| journal.offsets(0).contains(&4399)).await;
        assert!(journal.len() < 2400);
        // No entry can describe the waiting records of a key whose last record has finished.
        let partition = crate::support::tp(0);
        service.handle.skip(&partition, 4400).await.unwrap();
        assert!((2800..3000).contains(&service.stop().await.len()));
        let service = Service::sharing(&journal, processor(&broker), succeed);
        until(|| committed(&broker, 0) == 4401).await;
        service
            .stop()
            .await
            .assert_once_and_in_key_order(1, 4400, 2);
    });
}

#[test]
fn p06_p10_stuck_handlers_keep_the_membership_and_are_cancelled_at_a_revocation() {
    for (key, value) in PROTOCOLS {
        run(async {
            let broker = keyed(2, 100, 100);
            let new = || {
                member(&broker)
                    .set(key, value)
                    .set("max.poll.interval.ms", "10000")
                    .processor(["t"])
            };
            let running = Arc::new([(); 2].map(|()| tokio::sync::RwLock::new(())));
            let locks = Arc::clone(&running);
            let _stuck = Service::start(new(), move |record| {
                let locks = Arc::clone(&locks);
                async move {
                    let _running = locks[record.partition() as usize].read().await;
                    hang_if(true).await
                }
            });
            sleep(SECOND * 10).await;
            let before = broker.group("g").unwrap();
            sleep(SECOND * 60).await;
            assert_eq!(broker.group("g").unwrap().generation, before.generation);
            let second = Service::start(new().max_attempts(1), move |record| {
                assert!(running[record.partition() as usize].try_write().is_ok());
                succeed(record)
            });
            until(|| second.journal.len() == 100).await;
            let members = broker.group("g").unwrap().members;
            assert!(
                members
                    .iter()
                    .any(|member| member.member_id == before.members[0].member_id)
            );
        });
    }
}

#[test]
fn p04_a_result_from_an_earlier_assignment_changes_nothing() {
    run(async {
        let broker = keyed(1, 2, 1);
        let mut stream = processor(&broker).stream().await.unwrap();
        let stale = stream.next().await.unwrap().unwrap();
        assert!(broker.expel_member("g", &broker.group("g").unwrap().members[0].member_id));
        stale.cancelled().await;
        assert!(
            timeout(SECOND * 30, stream.next()).await.is_err(),
            "the key is still in use"
        );
        stale.ack();
        for offset in 0..2 {
            let delivery = stream.next().await.unwrap().unwrap();
            sleep(SECOND * 2).await;
            assert_eq!((delivery.offset(), committed(&broker, 0)), (offset, offset));
            delivery.ack();
        }
        until(|| committed(&broker, 0) == 2).await;
    });
}

#[test]
fn p11_shutdown_finishes_running_records_only_then_commits_and_leaves() {
    struct Revoked(TestBroker, std::sync::mpsc::Sender<i64>);
    impl RebalanceListener for Revoked {
        async fn revoked(&self, _: &RebalanceContext, _: &[TopicPartition]) {
            self.1.send(committed(&self.0, 0)).unwrap();
        }
    }
    run(async {
        let broker = keyed(1, 100, 100);
        let (sender, seen) = std::sync::mpsc::channel();
        let listening = member(&broker).rebalance_listener(Revoked(broker.clone(), sender));
        let service = Service::start(listening.processor(["t"]), async |_| {
            sleep(SECOND * 5).await;
            Ok(())
        });
        until(|| service.handle.metrics().in_flight == 16).await;
        assert_eq!(service.stop().await.len(), 16);
        assert_eq!(Vec::from_iter(seen.try_iter()), [16]);
        assert!(broker.group("g").unwrap().members.is_empty());
    });
}

#[test]
fn p11_shutdown_keeps_its_deadline_and_reports_a_failed_commit() {
    run(async {
        let broker = keyed(1, 2, 2);
        let service = Service::start(processor(&broker).drain_timeout(SECOND * 3), |record| {
            hang_if(record.offset() == 1)
        });
        until(|| service.journal.len() == 1).await;
        broker.freeze_node(1).unwrap();
        let began = Instant::now();
        drop(service.stop);
        let error = service.task.await.unwrap().unwrap_err().to_string();
        assert!(error.contains("timed out"), "{error}");
        assert!(
            began.elapsed() < SECOND * 13 + SECOND / 10,
            "{:?}",
            began.elapsed()
        );
    });
}

#[test]
fn a_dropped_processor_commits_what_is_finished_and_skips_nothing() {
    run(async {
        let broker = keyed(1, 10, 10);
        let careless = processor(&broker)
            .commit_interval(SECOND * 1000)
            .max_attempts(1)
            .skip_failed();
        let service = Service::start(careless, |record| hang_if(record.offset() == 4));
        until(|| service.journal.len() == 9).await;
        service.task.abort();
        assert_eq!(finish(&broker, 10).await, [4]);
    });
}

sweep!(p10_no_record_starts_after_the_session_may_have_expired);
fn p10_no_record_starts_after_the_session_may_have_expired(sweep: &Sweep) {
    for (key, value) in sweep.one_of(PROTOCOLS) {
        run(async {
            let broker = keyed(1, 150, 1);
            let service = Service::start(member(&broker).set(key, value).processor(["t"]), work);
            until(|| service.journal.len() > 5).await;
            broker.freeze_node(1).unwrap();
            sleep(SECOND * 47).await;
            let handled = service.journal.len();
            sleep(SECOND * 30).await;
            assert_eq!(service.journal.len(), handled, "{value}");
            broker.unfreeze_node(1).unwrap();
            until(|| committed(&broker, 0) == 150).await;
        });
    }
}

#[test]
fn p10_a_removal_cancels_handlers_while_a_revocation_is_draining() {
    for (key, value) in PROTOCOLS {
        run(async {
            let broker = keyed(2, 1, 1);
            let new = || {
                member(&broker)
                    .set(key, value)
                    .processor(["t"])
                    .drain_timeout(SECOND * 100)
                    .local()
            };
            let mut stream = new().stream().await.unwrap();
            let held =
                [stream.next().await, stream.next().await].map(|next| next.unwrap().unwrap());
            let first = broker.group("g").unwrap().members.remove(0);
            let _second = Service::start(new(), succeed);
            sleep(SECOND * 20).await;
            assert!(!held.iter().any(|record| record.is_cancelled()), "{value}");
            assert!(broker.expel_member("g", &first.member_id));
            sleep(SECOND * 6).await;
            assert!(held.iter().all(|record| record.is_cancelled()), "{value}");
        });
    }
}

#[test]
fn p11_a_removal_during_shutdown_is_an_error() {
    run(async {
        let broker = keyed(1, 1, 1);
        let service = Service::start(processor(&broker), |_| hang_if(true));
        until(|| committed(&broker, 0) == 0).await;
        drop(service.stop);
        assert!(broker.expel_member("g", &broker.group("g").unwrap().members[0].member_id));
        let error = service.task.await.unwrap().unwrap_err().to_string();
        assert!(error.contains("no longer in the group"), "{error}");
    });
}

#[test]
fn a_shutdown_that_overtakes_a_revocation_reports_its_own_commit() {
    run(async {
        let broker = keyed(2, 1, 1);
        let first = Service::start(processor(&broker), succeed);
        until(|| committed(&broker, 0) == 1 && committed(&broker, 1) == 1).await;
        let fault = broker.inject(Fault::silence().on(ApiKey::OffsetCommit));
        let _second = Service::start(processor(&broker), succeed);
        until(|| broker.fault_hits(fault) > 0).await;
        drop(first.stop);
        let error = first.task.await.unwrap().unwrap_err();
        assert!(error.to_string().contains("timed out"), "{error}");
    });
}

#[test]
fn a_topic_that_is_deleted_during_the_drain_does_not_fail_the_shutdown() {
    run(async {
        let broker = keyed(1, 1, 1);
        broker.create_topic("gone", 1).unwrap();
        let member = member(&broker).set("group.protocol", "consumer");
        let processor = member.processor(["t", "gone"]).drain_timeout(SECOND * 100);
        let service = Service::start(processor, async |_| {
            sleep(SECOND * 60).await;
            Ok(())
        });
        sleep(SECOND * 20).await;
        tokio::join!(service.stop(), async {
            sleep(SECOND).await;
            broker.delete_topic("gone").unwrap();
        });
        assert_eq!(committed(&broker, 0), 1);
    });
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

#[test]
fn a_cooperative_join_pauses_no_partition_for_a_second() {
    run(async {
        let (broker, journal) = (broker(6), Journal::default());
        broker.set_link(test_broker::Link::default().round_trip(SECOND / 500));
        let join = || {
            let builder = member(&broker)
                .set("partition.assignment.strategy", "cooperative-sticky")
                .set("heartbeat.interval.ms", "3000");
            Service::sharing(&journal, builder.processor(["t"]), succeed)
        };
        let mut services = Vec::new();
        for _ in 0..3 {
            services.push(join());
            sleep(SECOND * 10).await;
        }
        // One member revokes a partition. The others must learn of the second round.
        services.push(join());
        for round in 1..=14 {
            (0..6).for_each(|partition| append(&broker, partition, [0], 1));
            sleep(SECOND * 3 / 4).await;
            assert_eq!(journal.len(), round * 6);
        }
        assert!(services[3].handle.metrics().succeeded > 0);

        broker.clear_requests();
        sleep(SECOND * 9).await;
        assert_eq!(broker.requests_of(ApiKey::Heartbeat).len(), 4 * 3);
    });
}
