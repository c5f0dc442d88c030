//! Partition streams whose tasks die or stall, and whose partitions fail.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use consumer_app::{Error, PartitionStream};
use futures_util::{FutureExt, StreamExt};
use test_broker::{ApiKey, Fault};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::{COMMITS, DRAIN, LONG, Split, next};
use crate::group::support::{Protocol, automatic, committed, each, manual, member_id};
use crate::support::log::logged;
use crate::support::{
    broker, broker_of, broker_with, builder, fill_each, offsets, produce, produce_batches,
    produce_many, read, reader_of, run, tp,
};

/// In rdkafka, dropping a partition's queue stops that partition silently.
#[test]
fn a_dropped_stream_is_replaced_from_its_first_unprocessed_record() {
    for (stores_automatically, expected) in [(true, [4, 5]), (false, [1, 2])] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker_with(&[8]);
                let builder = automatic(&broker, Protocol::Consumer)
                    .enable_auto_offset_store(stores_automatically);
                let mut split = Split::subscribed(builder);
                let mut stream = split.stream().await;
                for expected in [[0, 1], [2, 3], [4, 5]] {
                    assert_eq!(next(&mut stream).await, expected);
                }
                if !stores_automatically {
                    split.handle.store_next_offset(&tp(0), 1).unwrap();
                }
                sleep(COMMITS).await;
                drop(stream);
                let mut stream = split.stream().await;
                assert_eq!(next(&mut stream).await, expected);

                split.handle.pause([&tp(0)]).await.unwrap();
                drop(stream);
                sleep(COMMITS).await;
                assert!(split.streams.is_empty());
                assert_eq!(committed(&broker, 0), Some(expected[0]));
                split.handle.resume([&tp(0)]).await.unwrap();
                assert_eq!(next(&mut split.stream().await).await, expected);
            });
        });
        assert_eq!(log.matches("was dropped").count(), 2, "{log}");
    }
}

#[test]
fn a_replacement_repeats_the_last_item_without_a_group() {
    for stores_automatically in [true, false] {
        run(async {
            let broker = broker_with(&[8]);
            let builder = builder(&broker).enable_auto_offset_store(stores_automatically);
            let mut split = Split::assigned(builder.set("max.poll.records", "2"), 1);
            let mut stream = split.stream().await;
            assert_eq!(next(&mut stream).await, [0, 1]);
            assert_eq!(next(&mut stream).await, [2, 3]);
            drop(stream);
            assert_eq!(next(&mut split.stream().await).await, [2, 3]);
        });
    }
}

#[test]
fn stalled_streams_do_not_starve_the_others_of_memory() {
    run(async {
        let broker = broker(9);
        fill_each(&broker, 1..9, 40, 50_000);
        let mut split = Split::assigned(builder(&broker).set("buffer.memory", "2097152"), 9);
        let mut healthy = split.stream().await;
        let mut stalled = Vec::new();
        for _ in 1..9 {
            stalled.push(split.stream().await);
        }
        sleep(Duration::from_secs(1)).await;
        produce_batches(&broker, 0, 200, 50_000);
        let read_all = async |stream: &mut PartitionStream, count| {
            let mut read = Vec::new();
            while read.len() < count {
                read.extend(next(stream).await);
            }
            assert_eq!(read, Vec::from_iter(0..count as i64));
        };
        read_all(&mut healthy, 200).await;
        assert!(split.handle.metrics().await.unwrap().paused_fetches_dropped > 0);
        assert_eq!(split.handle.paused(), []);

        // The application's own pause outlasts the stall.
        let mut paused = stalled.pop().unwrap();
        split
            .handle
            .pause([paused.topic_partition()])
            .await
            .unwrap();
        assert!(timeout(COMMITS, paused.next()).await.is_err());
        // A call that fails as a whole leaves the partitions to the consumer.
        assert!(split.handle.pause([&tp(1), &tp(99)]).await.is_err());
        for stream in &mut stalled {
            read_all(stream, 40).await;
        }
    });
}

#[test]
fn a_partition_error_reaches_the_outer_stream_while_the_others_continue() {
    run(async {
        let broker = broker_with(&[3, 3]);
        let mut split = Split::assigned(builder(&broker).set("auto.offset.reset", "none"), 2);
        split.handle.seek(&tp(0), 1).await.unwrap();
        split.handle.seek(&tp(1), 99).await.unwrap();
        let (mut healthy, _failed) = (split.stream().await, split.stream().await);
        assert_eq!(next(&mut healthy).await, [1, 2]);
        sleep(Duration::from_secs(2)).await;
        split.handle.close(LONG).await.unwrap();
        let errors = split.task.await.unwrap();
        assert!(
            !errors.is_empty() && errors.iter().all(|error| error.to_string().contains("t-1")),
            "{errors:?}"
        );
    });
}

/// A poll loop receives the records before a corrupt batch first, so that it can seek past the
/// batch on the error.
#[test]
fn an_error_waits_until_the_stream_has_processed_the_earlier_records() {
    run(async {
        let broker = broker(1);
        produce_many(&broker, 0, 3, 3);
        let mut probe = reader_of(&broker, 1, &[]).await;
        read(&mut probe, 9).await;
        let size = usize::try_from(broker.counters().record_bytes_sent).unwrap() / 3;
        broker.inject(
            Fault::flip_records(size + 70, 0x40)
                .partition("t", 0)
                .times(1),
        );
        probe.close(LONG).await.unwrap();

        let consumer = reader_of(&broker, 1, &[]).await;
        let handle = consumer.handle();
        let mut outer = consumer.into_partition_streams(DRAIN);
        let mut stream = outer.next().await.unwrap().unwrap();
        spawn_local(async move {
            while let Some(Err(Error::CorruptBatch {
                partition, source, ..
            })) = outer.next().await
            {
                handle
                    .seek(&partition, source.step_over().unwrap())
                    .await
                    .unwrap();
            }
        });
        assert!(stream.next().now_or_never().is_none());
        sleep(COMMITS).await;
        assert_eq!(next(&mut stream).await, [0, 1, 2]);
        assert_eq!(next(&mut stream).await, [6, 7, 8]);
    });
}

#[test]
fn a_truncation_waits_until_the_stream_has_processed_the_earlier_records() {
    for is_dropped in [false, true] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 2, 2);
            let mut split = Split::assigned(builder(&broker), 1);
            let mut stream = split.stream().await;
            assert!(stream.next().now_or_never().is_none());
            sleep(Duration::from_secs(1)).await;
            broker.truncate("t", 0, 2).unwrap();
            broker.move_leader("t", 0, 2).unwrap();
            sleep(COMMITS).await;
            assert_eq!(next(&mut stream).await, [0, 1, 2, 3]);
            if is_dropped {
                drop(stream);
                assert_eq!(next(&mut split.stream().await).await, [0, 1]);
            } else {
                produce(&broker, 0, 1);
                assert_eq!(next(&mut stream).await, [2]);
            }
        });
    }
}

/// The log is truncated to offset 4 after six records were delivered, and then the task dies.
#[test]
fn a_replacement_repeats_the_unstored_records_that_survive_a_truncation() {
    for (stored, reads_on, first) in [(1, false, 1), (1, true, 1), (6, false, 4), (6, true, 4)] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 3, 2);
            let mut split = Split::subscribed(
                automatic(&broker, Protocol::Consumer).enable_auto_offset_store(false),
            );
            let mut stream = split.stream().await;
            for expected in [[0, 1], [2, 3], [4, 5]] {
                assert_eq!(next(&mut stream).await, expected);
            }
            stream.store_next_offset(stored).unwrap();
            assert!(timeout(COMMITS, stream.next()).await.is_err());
            broker.truncate("t", 0, 4).unwrap();
            broker.move_leader("t", 0, 2).unwrap();
            sleep(COMMITS).await;
            if reads_on {
                produce(&broker, 0, 4);
                assert_eq!(next(&mut stream).await, [4, 5]);
                assert_eq!(next(&mut stream).await, [6, 7]);
            }
            drop(stream);
            let mut stream = split.stream().await;
            produce(&broker, 0, 1);
            assert_eq!(
                next(&mut stream).await[0],
                first,
                "stored {stored}, reads on: {reads_on}"
            );
        });
    }
}

/// A seek to the deleted records would reset the position again.
#[test]
fn a_replacement_after_a_reset_repeats_only_the_records_after_it() {
    run(async {
        let broker = broker(1);
        let builder = automatic(&broker, Protocol::Consumer).enable_auto_offset_store(false);
        let mut split = Split::subscribed(builder.set("auto.offset.reset", "latest"));
        let mut stream = split.stream().await;
        assert!(timeout(COMMITS, stream.next()).await.is_err());
        produce(&broker, 0, 2);
        assert_eq!(next(&mut stream).await, [0, 1]);
        produce_many(&broker, 0, 2, 2);
        broker.delete_records("t", 0, 4).unwrap();
        assert_eq!(next(&mut stream).await, [4, 5]);
        drop(stream);
        assert_eq!(next(&mut split.stream().await).await, [4, 5]);
    });
}

#[test]
fn a_replacement_applies_a_truncation_that_the_dropped_item_had_delayed() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 4, 2);
        let mut split = Split::subscribed(automatic(&broker, Protocol::Consumer));
        let mut stream = split.stream().await;
        for first in [0, 2, 4, 6] {
            assert_eq!(next(&mut stream).await, [first, first + 1]);
        }
        broker.truncate("t", 0, 4).unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        produce_many(&broker, 0, 3, 2);
        sleep(COMMITS).await;
        drop(stream);
        assert_eq!(next(&mut split.stream().await).await, [4, 5]);
    });
}

#[test]
fn a_commit_that_is_acknowledged_after_a_seek_back_does_not_move_a_replacement() {
    run(async {
        let broker = broker_with(&[6]);
        let mut split =
            Split::subscribed(manual(&broker, Protocol::Consumer).enable_auto_offset_store(false));
        let mut stream = split.stream().await;
        for first in [0, 2, 4] {
            assert_eq!(next(&mut stream).await, [first, first + 1]);
        }
        stream.store_next_offset(6).unwrap();
        broker.inject(
            Fault::delay(Duration::from_secs(3))
                .on(ApiKey::OffsetCommit)
                .times(1),
        );
        let commit = split.handle.commit();
        sleep(Duration::from_secs(1)).await;
        split.handle.seek(&tp(0), 0).await.unwrap();
        for first in [0, 2, 4] {
            assert_eq!(next(&mut stream).await, [first, first + 1]);
        }
        commit.await.unwrap();
        drop(stream);
        assert_eq!(next(&mut split.stream().await).await, [0, 1]);
    });
}

#[test]
fn a_replacement_waits_for_a_reset_that_may_leave_the_unstored_records() {
    run(async {
        let broker = broker(1);
        let builder = automatic(&broker, Protocol::Consumer).enable_auto_offset_store(false);
        let mut split = Split::subscribed(builder.set("auto.offset.reset", "latest"));
        let mut stream = split.stream().await;
        assert!(timeout(COMMITS, stream.next()).await.is_err());
        produce_many(&broker, 0, 2, 2);
        assert_eq!(next(&mut stream).await, [0, 1]);
        assert_eq!(next(&mut stream).await, [2, 3]);
        broker.inject(Fault::delay(COMMITS).on(ApiKey::ListOffsets).times(1));
        broker.truncate("t", 0, 2).unwrap();
        assert!(timeout(COMMITS / 2, stream.next()).await.is_err());
        drop(stream);
        assert_eq!(next(&mut split.stream().await).await, [0, 1]);
    });
}

/// In Vector, the late drop of a revoked partition's queue removed the wake-up of its successor.
#[test]
fn dropping_a_lost_stream_does_not_disturb_its_successor() {
    each(|protocol| async move {
        let broker = broker_with(&[2]);
        let mut split = Split::subscribed(automatic(&broker, protocol));
        let mut lost = split.stream().await;
        assert_eq!(next(&mut lost).await, [0, 1]);
        assert!(broker.expel_member("g", &member_id(&broker)));
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [0, 1]);
        let waiting = spawn_local(async move { next(&mut stream).await });
        sleep(COMMITS).await;
        drop(lost);
        sleep(COMMITS).await;
        produce(&broker, 0, 1);
        assert_eq!(waiting.await.unwrap(), [2]);
        assert!(split.streams.is_empty());
    });
}

#[test]
fn a_replacement_does_not_undo_a_seek() {
    for (target, reads_on) in [(2, false), (2, true), (6, false), (6, true)] {
        run(async {
            let broker = broker_with(&[10]);
            let mut split = Split::subscribed(
                automatic(&broker, Protocol::Consumer).enable_auto_offset_store(false),
            );
            let mut stream = split.stream().await;
            assert_eq!(next(&mut stream).await, [0, 1]);
            assert_eq!(next(&mut stream).await, [2, 3]);
            split.handle.seek(&tp(0), target).await.unwrap();
            if reads_on {
                assert_eq!(next(&mut stream).await, [target, target + 1]);
            }
            drop(stream);
            assert_eq!(next(&mut split.stream().await).await, [target, target + 1]);
        });
    }
}

#[test]
fn the_stream_of_a_deleted_topic_ends_while_a_throttled_one_continues() {
    each(|protocol| async move {
        let broker = broker_with(&[4]);
        broker.create_topic("u", 1).unwrap();
        broker.inject(
            Fault::throttle(Duration::from_secs(3))
                .on(ApiKey::Fetch)
                .times(30),
        );
        let consumer = automatic(&broker, protocol)
            .set("allow.auto.create.topics", "false")
            .spawn_local()
            .unwrap();
        consumer.subscribe(["t", "u"]).await.unwrap();
        let mut split = Split::of(consumer);
        let (read, open) = (
            Rc::new(RefCell::new(Vec::new())),
            Rc::new(RefCell::new(BTreeMap::new())),
        );
        let reading = async {
            while let Some(mut stream) = split.streams.recv().await {
                let (read, open) = (Rc::clone(&read), Rc::clone(&open));
                let topic = stream.topic_partition().topic().to_owned();
                open.borrow_mut().insert(topic.clone(), true);
                spawn_local(async move {
                    while let Some(records) = stream.next().await {
                        read.borrow_mut().extend(offsets(&records));
                    }
                    open.borrow_mut().insert(topic, false);
                });
            }
        };
        let deleting = async {
            sleep(LONG).await;
            broker.delete_topic("u").unwrap();
            produce(&broker, 0, 4);
            sleep(2 * LONG).await;
            assert_eq!(
                *open.borrow(),
                [("t".into(), true), ("u".into(), false)].into()
            );
            split.handle.close(LONG).await.unwrap();
        };
        tokio::join!(reading, deleting);
        assert_eq!(*read.borrow(), Vec::from_iter(0..8));
        assert_eq!(committed(&broker, 0), Some(8));
    });
}
