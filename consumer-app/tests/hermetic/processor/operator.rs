//! An operator skips one stuck record, or writes it as a dead letter.

use consumer_app::processor::{ControlError, DeadLetter, DeadLetterSink, Outage, Output};
use futures_util::{FutureExt, StreamExt};
use test_broker::ShareRecordState::{Accepted, Rejected};

use super::share_group::worker;
use super::*;
use crate::share::in_state;
use crate::support::{run, tp};

#[test]
fn a_record_is_given_up_whether_it_hangs_backs_off_or_waits() {
    for (hangs, is_letter, is_paused) in [
        (true, false, false),
        (true, true, true),
        (false, true, false),
        (false, false, true),
    ] {
        run(async {
            let broker = with_dead_letters(keyed(1, 12, 3));
            let service = Service::start(
                processor(&broker).dead_letter_topic("dead"),
                move |record| async move {
                    hang_if(hangs && record.offset() == 1).await?;
                    down_if(record.offset() == 1).await
                },
            );
            let handle = &service.handle;
            sleep(SECOND * 100).await;
            let stuck = &handle.metrics().oldest_unfinished[0];
            assert_eq!(
                (stuck.offset, stuck.last_error.as_deref()),
                (1, (!hangs).then_some("down"))
            );
            if is_paused {
                handle.pause().unwrap();
            }
            for offset in [7, 1] {
                match is_letter {
                    true => handle.dead_letter(&tp(0), offset).await.unwrap(),
                    false => handle.skip(&tp(0), offset).await.unwrap(),
                }
            }
            for (partition, offset) in [(0, 1), (0, 2), (0, 12), (0, -1), (1, 1)] {
                let result = handle.skip(&tp(partition), offset).await;
                assert!(matches!(result, Err(ControlError::NotUnfinished { .. })));
            }
            handle.resume().unwrap();
            until(|| committed(&broker, 0) == 12).await;
            let metrics = handle.metrics();
            let expected = if is_letter { (2, 0) } else { (0, 2) };
            assert_eq!((letters(&broker), metrics.skipped), expected);
            assert_eq!(
                (
                    metrics.held_bytes,
                    metrics.failing_keys,
                    metrics.routes[0].running
                ),
                (0, 0, 0)
            );
            let mut offsets = service.journal.offsets(0);
            offsets.sort_unstable();
            assert_eq!(offsets, [0, 2, 3, 4, 5, 6, 8, 9, 10, 11]);
        });
    }
}

#[test]
fn one_record_of_a_stuck_batch_is_skipped_and_the_others_keep_their_order() {
    for (is_sink, hangs) in [(false, false), (false, true), (true, false), (true, true)] {
        run(async {
            let (broker, journal) = (keyed(1, 10, 1), Journal::default());
            let (processor, entries) = (processor(&broker), journal.clone());
            let handle = processor.handle();
            let handler = move |rows: Vec<Delivery>| {
                let entries = entries.clone();
                async move {
                    let is_stuck = rows.iter().any(|row| row.offset() == 0);
                    hang_if(is_stuck && hangs).await?;
                    if is_stuck {
                        return Err(Outage::new("down").into());
                    }
                    rows.iter().for_each(|row| entries.add(row));
                    Handled::Ok(())
                }
            };
            let _task = match is_sink {
                true => spawn_local(processor.run_sink(10, SECOND, handler)),
                false => spawn_local(processor.run_batches(10, handler)),
            };
            sleep(SECOND * 100).await;
            let refused = handle.dead_letter(&tp(0), 0).await;
            assert_eq!(refused, Err(ControlError::NoDeadLetters));
            handle.skip(&tp(0), 0).await.unwrap();
            until(|| committed(&broker, 0) == 10).await;
            assert_eq!(journal.offsets(0), Vec::from_iter(1..10_i64));
        });
    }
}

#[test]
fn a_request_for_a_dead_letter_returns_the_result_of_the_one_that_replaces_it() {
    struct SlowTable(Journal);
    impl DeadLetterSink for SlowTable {
        async fn write(&self, letter: DeadLetter) -> Handled {
            sleep(SECOND * 5).await;
            self.0.add(&letter.record);
            Ok(())
        }
    }
    for (has_topic, is_skipped) in [(true, false), (true, true), (false, false), (false, true)] {
        run(async {
            let broker = with_dead_letters(keyed(1, 1, 1));
            broker.remove_leader("dead", 0).unwrap();
            let table = Journal::default();
            let processor = match has_topic {
                true => processor(&broker).dead_letter_topic("dead"),
                false => processor(&broker).dead_letter_sink(SlowTable(table.clone())),
            };
            let service = Service::start(processor, |_| hang_if(true));
            let handle = &service.handle;
            until(|| handle.metrics().in_flight == 1).await;
            let partition = tp(0);
            let first = handle.dead_letter(&partition, 0);
            let second = async {
                sleep(SECOND).await;
                handle.dead_letter(&partition, 0).await
            };
            let end = async {
                sleep(SECOND * 2).await;
                if is_skipped {
                    handle.skip(&partition, 0).await.unwrap();
                    sleep(SECOND).await;
                }
                broker.move_leader("dead", 0, broker.node_ids()[0]).unwrap();
            };
            let (first, second, ()) = tokio::join!(first, second, end);
            until(|| committed(&broker, 0) == 1).await;
            let stored = letters(&broker) + table.len() as i64;
            let expected = match is_skipped {
                true => (Err(ControlError::NotWritten), 0),
                false => (Ok(()), 1),
            };
            assert_eq!(first, second);
            assert_eq!((first, stored), expected);
        });
    }
}

#[test]
fn a_dropped_request_continues_although_its_callers_runtime_is_idle() {
    run(async {
        let broker = keyed(1, 3, 1);
        let service = Service::start(processor(&broker), |record| hang_if(record.offset() == 0));
        until(|| service.handle.metrics().in_flight == 1).await;
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let idle = builder.enable_time().build().unwrap();
        let context = idle.enter();
        assert_eq!(service.handle.skip(&tp(0), 0).now_or_never(), None);
        drop(context);
        until(|| committed(&broker, 0) == 3).await;
        assert_eq!(service.journal.offsets(0), [1, 2]);
        idle.shutdown_background();
    });
}

#[test]
fn a_skip_finishes_the_record_of_a_deleted_topic_that_holds_a_key() {
    for (hangs, new_records) in [(false, 2), (false, 10), (true, 2), (true, 10)] {
        run(async {
            let broker = keyed(1, 6, 1);
            let service = Service::start(processor(&broker), move |record| async move {
                let is_stuck = record.offset() == 5 && record.value().unwrap().len() == 1;
                hang_if(is_stuck && hangs).await?;
                down_if(is_stuck).await
            });
            until(|| committed(&broker, 0) == 5).await;
            broker.recreate_topic("t").unwrap();
            append(&broker, 0, (0..new_records).map(|_| 0), 2);
            sleep(SECOND * 20).await;
            assert_eq!(service.handle.metrics().oldest_unfinished[0].offset, 0);
            service.handle.skip(&tp(0), 5).await.unwrap();
            until(|| service.journal.len() == 5 + new_records).await;
            until(|| committed(&broker, 0) == new_records as i64).await;
        });
    }
}

#[test]
fn a_skip_of_a_deleted_topics_record_does_not_interrupt_the_new_one_at_its_offset() {
    struct SlowTable(Journal);
    impl DeadLetterSink for SlowTable {
        async fn write(&self, letter: DeadLetter) -> Handled {
            sleep(SECOND * 30).await;
            self.0.add(&letter.record);
            Ok(())
        }
    }
    run(async {
        let broker = with_dead_letters(keyed(1, 1, 1));
        let table = Journal::default();
        let processor = processor(&broker).dead_letter_sink(SlowTable(table.clone()));
        let handle = processor.handle();
        let _task = spawn_local(processor.run_transform(async |record: Delivery| {
            let is_old = record.value().unwrap().len() == 1;
            hang_if(is_old).await?;
            let too_large = Output::to("dead").value(vec![0_u8; 2 << 20]);
            Ok::<_, BoxError>(vec![too_large])
        }));
        until(|| handle.metrics().in_flight == 1).await;
        broker.recreate_topic("t").unwrap();
        append(&broker, 0, (0..1).map(|_| 1), 2);
        sleep(SECOND * 20).await;
        assert_eq!(table.len(), 0);
        handle.skip(&tp(0), 0).await.unwrap();
        until(|| committed(&broker, 0) == 1).await;
        assert_eq!(table.offsets(0), [0]);
    });
}

#[test]
fn an_error_is_not_reported_for_another_topics_record_at_its_offset() {
    struct Reasons(tokio::sync::mpsc::UnboundedSender<String>);
    impl DeadLetterSink for Reasons {
        async fn write(&self, letter: DeadLetter) -> Handled {
            self.0.send(letter.failure.to_string()).unwrap();
            Ok(())
        }
    }
    for old_one_fails in [true, false] {
        run(async {
            let broker = keyed(1, 1, 1);
            let (sender, mut reasons) = tokio::sync::mpsc::unbounded_channel();
            let processor = processor(&broker).dead_letter_sink(Reasons(sender));
            let service = Service::start(processor, move |record| async move {
                let is_old = record.value().unwrap().len() == 1;
                hang_if(is_old != old_one_fails).await?;
                down_if(true).await
            });
            sleep(SECOND * 5).await;
            broker.recreate_topic("t").unwrap();
            append(&broker, 0, (0..1).map(|_| 1), 2);
            sleep(SECOND * 60).await;
            let new_one = &service.handle.metrics().oldest_unfinished[0];
            assert_eq!(new_one.last_error.is_none(), old_one_fails);
            service.handle.dead_letter(&tp(0), 0).await.unwrap();
            let reason = reasons.recv().await.unwrap();
            assert_eq!(reason.contains("down"), old_one_fails, "{reason}");
        });
    }
}

#[test]
fn the_error_of_a_deleted_topics_record_does_not_hide_that_of_a_new_one() {
    for new_offset in [0, 1] {
        run(async {
            let broker = keyed(1, 1, 1);
            let service = Service::start(processor(&broker), move |record| async move {
                if record.value().unwrap().len() == 1 {
                    return Err(Outage::new("old").into());
                }
                down_if(record.offset() == new_offset).await
            });
            sleep(SECOND * 5).await;
            broker.recreate_topic("t").unwrap();
            append(&broker, 0, 1..3, 2);
            sleep(SECOND * 30).await;
            for _ in 0..60 {
                sleep(SECOND).await;
                let new_one = &service.handle.metrics().oldest_unfinished[0];
                assert_eq!(new_one.offset, new_offset);
                assert_eq!(new_one.last_error.as_deref(), Some("down"));
            }
        });
    }
}

#[test]
fn a_share_group_rejects_a_skipped_record() {
    run(async {
        let broker = keyed(1, 3, 1);
        let service = Service::start(worker(&broker), |record| hang_if(record.offset() == 1));
        until(|| in_state(&broker, Accepted) == [0, 2]).await;
        service.handle.skip(&tp(0), 1).await.unwrap();
        until(|| in_state(&broker, Rejected) == [1]).await;
    });
}

#[test]
fn a_delivery_that_a_stream_holds_cannot_be_skipped() {
    run(async {
        let broker = keyed(1, 1, 1);
        let processor = processor(&broker);
        let handle = processor.handle();
        let mut stream = processor.stream().await.unwrap();
        let held = stream.next().await.unwrap().unwrap();
        let result = handle.skip(&tp(0), 0).await;
        assert!(matches!(
            result,
            Err(ControlError::StillRunning { offset: 0, .. })
        ));
        held.ack();
        until(|| committed(&broker, 0) == 1).await;
    });
}
