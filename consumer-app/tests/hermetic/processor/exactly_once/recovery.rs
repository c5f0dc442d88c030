//! Unknown outcomes, lost memberships, rejected metadata and recreated input topics.

use std::collections::BTreeSet;

use actor_kit::{Sweep, sweep};
use consumer_app::processor::{ControlError, Output};
use tokio::time::sleep_until;

use super::*;
use crate::processor::pipeline::start_with;

fn aborts(service: &Service) -> u64 {
    service.handle.metrics().transactions.unwrap().aborts
}

#[test]
fn t03_the_records_of_an_aborted_transaction_commit_without_another_call() {
    for version in VERSIONS {
        run(async {
            let broker = versioned(version, 2, 20);
            let fault = Fault::error(ResponseError::IllegalGeneration).on(ApiKey::TxnOffsetCommit);
            broker.inject(fault.times(3));
            let service = start(pipeline(member(&broker)), succeed);
            complete(&broker, 2, 20).await;
            // The inspector's page reads these names.
            let snapshot = service
                .handle
                .consumer()
                .await
                .unwrap()
                .snapshot()
                .await
                .unwrap();
            let json = serde_json::to_value(snapshot).unwrap();
            let counts = ["commits", "aborts", "fenced", "consecutive_aborts"]
                .map(|name| json["processor"]["transactions"][name].as_u64());
            assert_eq!(counts, [commits(&broker), 3, 3, 0].map(Some));
            assert_eq!(service.stop().await.len(), 40);
        });
    }
}

sweep!(t06_the_committed_offsets_decide_an_unknown_outcome);
fn t06_the_committed_offsets_decide_an_unknown_outcome(sweep: &Sweep) {
    for (version, is_applied) in sweep.one_in(3, [(1, false), (1, true), (2, false), (2, true)]) {
        run(async {
            let broker = versioned(version, 2, 10);
            let service = start(pipeline(member(&broker)), succeed);
            complete(&broker, 2, 10).await;
            let fault = Fault::error(ResponseError::TransactionAbortable).on(ApiKey::EndTxn);
            let fault = if is_applied {
                fault.after_applying()
            } else {
                fault
            };
            broker.inject(fault.times(1));
            let lookup = broker.inject(Fault::close().on(ApiKey::OffsetFetch));
            (0..2).for_each(|partition| extend(&broker, partition, 10..20));
            // The lookup outlasts its own timeout, and nothing is retried meanwhile.
            sleep(SECOND * 100).await;
            assert!(broker.fault_hits(lookup) > 1);
            broker.clear_faults();
            complete(&broker, 2, 20).await;
            assert_eq!(aborts(&service), u64::from(!is_applied));
            assert_eq!(service.stop().await.len(), 40);
        });
    }
}

actor_kit::long_test!(
    t10_rejected_metadata_is_shortened_by_withholding_outputs_but_never_below_what_is_stored
);
fn t10_rejected_metadata_is_shortened_by_withholding_outputs_but_never_below_what_is_stored() {
    run(async {
        let (broker, began) = (versioned(2, 1, 0), Instant::now());
        append(&broker, 0, 0..200, 1);
        let at = move |seconds| sleep_until(began + SECOND * seconds);
        let reject_once = || {
            let fault = Fault::error(ResponseError::OffsetMetadataTooLarge);
            broker.inject(fault.on(ApiKey::TxnOffsetCommit).times(1));
        };
        let length = || broker.committed("g", "t", 0).unwrap().metadata.len();
        reject_once();
        // Every seventh record is held up and separates two ranges. The keys differ, so no entry
        // can replace those.
        let processor = pipeline(member(&broker)).concurrency(100);
        let service = start(processor, move |record| async move {
            at(match record.offset() {
                0 => 150,
                offset if offset % KEYS == 0 => 200,
                _ => 0,
            })
            .await;
            Ok(())
        });
        let withheld = || service.handle.metrics().transactions.unwrap().uncommitted;
        at(20).await;
        let (short, visible_then) = (length(), visible(&broker).len());
        assert!(withheld() > 0 && visible_then > 0);
        at(140).await;
        assert_eq!(withheld(), 0);
        assert!(short <= length() / 2, "{short} of {}", length());
        reject_once();
        at(160).await;
        assert_eq!((committed(&broker, 0), aborts(&service)), (KEYS, 2));
        complete(&broker, 1, 200).await;
    });
}

#[test]
fn t11_a_partition_that_is_lost_and_returns_commits_only_the_results_of_new_calls() {
    for (key, value) in PROTOCOLS {
        println!("{key}={value}");
        run(async {
            let (broker, began) = (versioned(2, 1, KEYS), Instant::now());
            let processor = pipeline(member(&broker).set(key, value));
            let service = start(
                processor.commit_interval(SECOND * 30),
                move |_| async move {
                    if began.elapsed() >= SECOND * 10 {
                        sleep_until(began + SECOND * 100).await;
                    }
                    Ok(())
                },
            );
            sleep(SECOND * 10).await;
            let uncommitted = || service.handle.metrics().transactions.unwrap().uncommitted;
            assert_eq!(uncommitted(), KEYS as usize);
            let id = broker.group("g").unwrap().members[0].member_id.clone();
            assert!(broker.expel_member("g", &id));
            // The member is back and has run transactions, but its new calls have not returned.
            sleep(SECOND * 85).await;
            assert!(commits(&broker) > 0);
            assert_eq!((visible(&broker).len(), uncommitted()), (0, 0));
            complete(&broker, 1, KEYS).await;
            assert_eq!(service.stop().await.len(), 2 * KEYS as usize);
        });
    }
}

#[test]
fn t11_t15_a_member_that_is_removed_during_a_revocation_drops_its_results_and_rejoins() {
    for (key, value) in PROTOCOLS {
        println!("{key}={value}");
        run(async {
            let broker = versioned(2, 2, 50);
            let join = || pipeline(member(&broker).set(key, value));
            let members = || broker.group("g").unwrap().members;
            let first = start(join().commit_interval(SECOND * 100), succeed);
            until(|| first.journal.len() == 100).await;
            let id = members()[0].member_id.clone();
            let revocation = broker.inject(Fault::delay(SECOND).on(ApiKey::Produce).times(1));
            let _second = start(join(), succeed);
            until(|| broker.fault_hits(revocation) == 1).await;
            assert!(broker.expel_member("g", &id));
            // The final commit would otherwise be retried for 105 s.
            sleep(SECOND * 20).await;
            assert_eq!(members().len(), 2);
            assert!(aborts(&first) > 0);
            complete(&broker, 2, 50).await;
            first.stop().await;
        });
    }
}

/// The coordinator cannot tell this request from a successor's. The guide states the limit.
#[test]
fn t19_a_static_members_own_late_first_init_producer_id_stops_it_and_repeats_no_output() {
    for version in VERSIONS {
        run(async {
            let broker = versioned(version, 1, 10);
            broker.inject(
                Fault::delay(SECOND * 40)
                    .on(ApiKey::InitProducerId)
                    .times(1),
            );
            let instance = || {
                start(
                    pipeline(member(&broker).set("group.instance.id", "a")),
                    succeed,
                )
            };
            let first = instance();
            complete(&broker, 1, 10).await;
            extend(&broker, 0, 10..20);
            let error = first.error().await.to_string();
            assert!(error.contains("PRODUCER_FENCED"), "{error}");
            let _second = instance();
            complete(&broker, 1, 20).await;
        });
    }
}

#[test]
fn staged_records_of_a_deleted_topic_are_not_committed_to_its_successor() {
    run(async {
        let broker = versioned(2, 1, 50);
        let service = start(
            pipeline(member(&broker)).commit_interval(SECOND * 20),
            succeed,
        );
        until(|| service.journal.len() == 50).await;
        broker.recreate_topic("t").unwrap();
        extend(&broker, 0, 0..30);
        complete(&broker, 1, 30).await;
        assert_eq!(service.handle.metrics().held_bytes, 0);
        assert_eq!(service.stop().await.len(), 80);
    });
}

actor_kit::long_test!(a_restart_skips_nothing_of_a_topic_recreated_behind_a_full_buffer);
/// TxnOffsetCommit v5 names the topic without its id, and a full buffer sends no Fetch that would
/// reveal the change.
fn a_restart_skips_nothing_of_a_topic_recreated_behind_a_full_buffer() {
    for (is_paused, version) in [(false, 5), (true, 5), (false, 6), (true, 6)] {
        run(async {
            let builder = TestBroker::builder().api_versions(ApiKey::TxnOffsetCommit, 0..=version);
            let broker = cluster(builder, 1, 0);
            (0..50).for_each(|_| append(&broker, 0, [0; 100], 1000));
            let new_records = Arc::new(Mutex::new(BTreeSet::new()));
            let instance = || {
                let new_records = Arc::clone(&new_records);
                let processor = pipeline(member(&broker).set("buffer.memory", "2097152"));
                start(processor, move |record| {
                    if record.value().unwrap().len() == 1 {
                        new_records.lock().unwrap().insert(record.offset());
                    }
                    async {
                        sleep(SECOND).await;
                        Ok(())
                    }
                })
            };
            let first = instance();
            sleep(SECOND * 20).await;
            broker.recreate_topic("t").unwrap();
            append(&broker, 0, 1..201, 1);
            if is_paused {
                // The running call still commits its offset, and no transaction follows.
                first.handle.pause().unwrap();
            }
            sleep(SECOND * 10).await;
            first.stop().await;
            let _second = instance();
            until(|| committed(&broker, 0) == 200).await;
            assert_eq!(new_records.lock().unwrap().len(), 200);
        });
    }
}

#[test]
fn the_metadata_refreshes_end_after_the_last_transaction() {
    run(async {
        let broker = versioned(2, 1, 1);
        let _service = start(pipeline(member(&broker)), succeed);
        until(|| committed(&broker, 0) == 1).await;
        sleep(SECOND * 10).await;
        broker.clear_requests();
        sleep(SECOND * 100).await;
        assert_eq!(broker.requests_of(ApiKey::Metadata).len(), 0);
    });
}

#[test]
fn a_dead_letter_through_the_handle_returns_when_it_is_committed_or_dropped() {
    for is_committed in [true, false] {
        run(async {
            let broker = versioned(2, 1, 2);
            let processor = member(&broker).processor(["t"]).exactly_once_in_order();
            let service = start(processor.dead_letter_topic("dead"), |_| hang_if(true));
            let handle = service.handle.clone();
            until(|| handle.metrics().in_flight == 2).await;
            let partition = crate::support::tp(0);
            let mut letter = Box::pin(handle.dead_letter(&partition, 1));
            // The first record holds it back.
            timeout(SECOND * 20, &mut letter).await.unwrap_err();
            if is_committed {
                handle.skip(&partition, 0).await.unwrap();
                assert_eq!(letter.await, Ok(()));
                assert_eq!(handle.metrics().dead_letters, 1);
            } else {
                service.stop().await;
                assert_eq!(letter.await, Err(ControlError::NotWritten));
            }
            sleep(SECOND).await;
            assert_eq!(
                broker.records("dead").unwrap().len(),
                usize::from(is_committed)
            );
        });
    }
}

#[test]
fn two_requests_for_one_dead_letter_both_learn_of_its_commit() {
    run(async {
        let broker = versioned(2, 1, 2);
        let processor = member(&broker).processor(["t"]).exactly_once_in_order();
        let service = start(processor.dead_letter_topic("dead"), |_| hang_if(true));
        let handle = &service.handle;
        until(|| handle.metrics().in_flight == 2).await;
        let partition = crate::support::tp(0);
        let mut first = Box::pin(handle.dead_letter(&partition, 1));
        timeout(SECOND, &mut first).await.unwrap_err();
        let mut second = Box::pin(handle.dead_letter(&partition, 1));
        timeout(SECOND, &mut second).await.unwrap_err();
        handle.skip(&partition, 0).await.unwrap();
        assert_eq!((first.await, second.await), (Ok(()), Ok(())));
        sleep(SECOND).await;
        assert_eq!(broker.records("dead").unwrap().len(), 1);
    });
}

#[test]
fn t19_a_duplicate_that_the_group_rejects_does_not_fence_the_member() {
    run(async {
        let broker = versioned(2, 1, 10);
        let instance = || {
            let builder = member(&broker).set("group.protocol", "consumer");
            start(pipeline(builder.set("group.instance.id", "a")), succeed)
        };
        let first = instance();
        complete(&broker, 1, 10).await;
        let error = instance().error().await.to_string();
        assert!(error.contains("UNRELEASED_INSTANCE_ID"), "{error}");
        extend(&broker, 0, 10..20);
        complete(&broker, 1, 20).await;
        first.stop().await;
    });
}

#[test]
fn a_commit_that_is_confirmed_late_does_not_hide_a_stall_from_the_health() {
    run(async {
        let broker = versioned(2, 1, 5);
        let service = start(pipeline(member(&broker)), succeed);
        complete(&broker, 1, 5).await;
        let unconfirmed = Fault::error(ResponseError::CoordinatorNotAvailable).on(ApiKey::EndTxn);
        let unconfirmed = broker.inject(unconfirmed.after_applying());
        extend(&broker, 0, 5..10);
        sleep(SECOND).await;
        broker.inject(Fault::delay(SECOND * 9).on(ApiKey::Produce).times(1));
        extend(&broker, 0, 10..15);
        sleep(SECOND * 24).await;
        broker.remove_fault(unconfirmed);
        sleep(SECOND * 7).await;
        assert_eq!(committed(&broker, 0), 10);
        let consumer = service.handle.consumer().await.unwrap();
        let health = consumer.health().await.to_string();
        assert!(health.contains("no transaction has committed"), "{health}");
        complete(&broker, 1, 15).await;
        assert_eq!(consumer.health().await.to_string(), "healthy");
    });
}

/// kafka-python #2322, with metadata that is too large only in sum.
#[test]
fn offsets_that_exceed_the_batch_size_in_sum_commit_in_one_transaction() {
    for version in VERSIONS {
        run(async {
            let builder = TestBroker::builder().transaction_version(version);
            let broker = cluster(builder.max_commit_bytes(1500), 12, 200);
            let released = Instant::now() + SECOND * 20;
            let service = start(pipeline(member(&broker)), move |record| async move {
                if record.offset() == 0 {
                    tokio::time::sleep_until(released).await;
                }
                Ok(())
            });
            sleep(SECOND * 10).await;
            assert_outputs(&broker, 12, (0..200).filter(|offset| offset % KEYS != 0));
            let requests = broker.requests_of(ApiKey::TxnOffsetCommit).len();
            assert!(requests as u64 > commits(&broker));
            complete(&broker, 12, 200).await;
            assert_eq!(service.handle.metrics().transactions.unwrap().aborts, 0);
        });
    }
}

/// spring-kafka #1587 and KAFKA-6607: the last marker of a transactional input left a lag of 1.
#[test]
fn the_second_stage_of_a_pipeline_commits_past_the_markers() {
    run(async {
        let broker = versioned(2, 2, 100);
        broker.create_topic("last", 1).unwrap();
        let _first = start(pipeline(member(&broker)), uneven);
        let second = member(&broker).group_id("second").processor(["out"]);
        let _second = start_with(second.exactly_once(), async |_| {
            Ok(vec![Output::to("last")])
        });
        complete(&broker, 2, 100).await;
        for partition in 0..3 {
            let committed = broker.committed("second", "out", partition).unwrap();
            assert_eq!(
                committed.offset,
                broker.offsets("out", partition).unwrap().log_end_offset
            );
        }
        assert_eq!(
            broker.records("last").unwrap().len(),
            visible(&broker).len()
        );
    });
}
