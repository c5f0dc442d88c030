//! One stream per partition: its lifetime, its commits, and its independence of the other streams.

mod faults;
mod handover;
mod health;
mod progress;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, ConsumerBuilder, ConsumerHandle, Error, PartitionStream, Records};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use super::support::{
    Listener, Protocol, Tally, automatic, committed, each, each_of, manual, member_id, members,
};
use crate::support::log::logged;
use crate::support::{
    broker, broker_with, builder, offsets, partitions, produce, produce_each, read, run, tp,
};

const DRAIN: Duration = Duration::from_secs(20);
const LONG: Duration = Duration::from_secs(60);
/// A time in which several automatic commits take place.
const COMMITS: Duration = Duration::from_secs(12);

/// A consumer whose outer stream is polled by a task, which passes the partitions' streams to the
/// test.
struct Split {
    handle: ConsumerHandle,
    streams: mpsc::UnboundedReceiver<PartitionStream>,
    /// Returns the errors, once the outer stream has ended.
    task: JoinHandle<Vec<Error>>,
}

impl Split {
    fn of(consumer: Consumer) -> Self {
        let (handle, (sender, streams)) = (consumer.handle(), mpsc::unbounded_channel());
        let mut outer = consumer.into_partition_streams(DRAIN);
        let task = spawn_local(async move {
            let mut errors = Vec::new();
            while let Some(next) = outer.next().await {
                match next {
                    Ok(stream) => drop(sender.send(stream)),
                    Err(error) => errors.push(error),
                }
            }
            errors
        });
        Self {
            handle,
            streams,
            task,
        }
    }

    /// Subscribes to `t`, with items of up to two records.
    fn subscribed(builder: ConsumerBuilder) -> Self {
        let consumer = builder.set("max.poll.records", "2").spawn_local().unwrap();
        drop(consumer.subscribe(["t"]));
        Self::of(consumer)
    }

    fn assigned(builder: ConsumerBuilder, count: i32) -> Self {
        let consumer = builder.spawn_local().unwrap();
        drop(consumer.assign(partitions(count)));
        Self::of(consumer)
    }

    async fn stream(&mut self) -> PartitionStream {
        timeout(LONG, self.streams.recv())
            .await
            .expect("no stream")
            .unwrap()
    }
}

async fn item(stream: &mut PartitionStream) -> Option<Records> {
    timeout(LONG, stream.next())
        .await
        .expect("neither an item nor the end")
}

async fn next(stream: &mut PartitionStream) -> Vec<i64> {
    offsets(&item(stream).await.expect("the stream has ended"))
}

#[test]
fn no_commit_covers_an_item_before_the_next_is_requested() {
    each(|protocol| async move {
        let broker = broker_with(&[6, 6]);
        let mut split = Split::subscribed(automatic(&broker, protocol));
        let (mut fast, mut slow) = (split.stream().await, split.stream().await);
        assert_eq!(
            (fast.topic_partition(), slow.topic_partition()),
            (&tp(0), &tp(1))
        );
        assert_eq!(next(&mut slow).await, [0, 1]);
        assert_eq!(next(&mut slow).await, [2, 3]);
        for expected in [[0, 1], [2, 3], [4, 5]] {
            assert_eq!(next(&mut fast).await, expected);
        }
        assert!(timeout(COMMITS, fast.next()).await.is_err());
        assert_eq!(
            (committed(&broker, 0), committed(&broker, 1)),
            (Some(6), Some(2))
        );
        split.handle.commit().await.unwrap();
        assert_eq!(committed(&broker, 1), Some(2));
    });
}

#[test]
fn a_cancelled_request_loses_nothing_and_its_item_is_not_committed() {
    each(|protocol| async move {
        let broker = broker_with(&[4]);
        let mut split = Split::subscribed(automatic(&broker, protocol));
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [0, 1]);
        assert!(stream.next().now_or_never().is_none());
        sleep(COMMITS).await;
        assert_eq!(committed(&broker, 0), Some(2));
        assert_eq!(next(&mut stream).await, [2, 3]);

        // This item reaches the stream's slot, but the application does not receive it before the
        // close.
        produce(&broker, 0, 2);
        assert!(stream.next().now_or_never().is_none());
        sleep(COMMITS).await;
        let closed = split.handle.close(LONG);
        sleep(Duration::from_secs(1)).await;
        assert!(item(&mut stream).await.is_none());
        assert!(item(&mut stream).await.is_none());
        drop(stream);
        closed.await.unwrap();
        assert_eq!(committed(&broker, 0), Some(4));
    });
}

#[test]
fn a_revocation_ends_the_stream_and_waits_for_its_drop_before_the_listener_and_the_commit() {
    each(|protocol| async move {
        let (broker, listener) = (broker_with(&[6]), Listener::default());
        let mut split =
            Split::subscribed(automatic(&broker, protocol).rebalance_listener(listener.clone()));
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [0, 1]);
        assert!(listener.calls().contains(&("assigned", vec![0])));
        let closed = split.handle.close(LONG);
        sleep(DRAIN / 4).await;
        assert!(item(&mut stream).await.is_none());
        sleep(DRAIN / 4).await;
        assert_eq!((members(&broker), listener.calls()), (1, vec![]));

        let begin = Instant::now();
        drop(stream);
        closed.await.unwrap();
        assert!(split.task.await.unwrap().is_empty());
        assert!(begin.elapsed() < Duration::from_secs(1));
        assert_eq!(listener.calls(), [("revoked", vec![0])]);
        assert_eq!((members(&broker), committed(&broker, 0)), (0, Some(2)));
    });
}

#[test]
fn offsets_that_are_stored_after_the_end_of_a_stream_are_committed() {
    each(|protocol| async move {
        let broker = broker_with(&[6]);
        let mut split =
            Split::subscribed(automatic(&broker, protocol).enable_auto_offset_store(false));
        let mut stream = split.stream().await;
        let unacknowledged = item(&mut stream).await.unwrap();
        assert_eq!(next(&mut stream).await, [2, 3]);
        sleep(COMMITS).await;
        split.handle.unsubscribe().await.unwrap();
        assert!(item(&mut stream).await.is_none());
        sleep(DRAIN / 2).await;
        assert_eq!(committed(&broker, 0), None);
        split
            .handle
            .store_offset(&unacknowledged.iter().last().unwrap())
            .unwrap();
        drop(stream);
        sleep(Duration::from_secs(2)).await;
        assert_eq!((members(&broker), committed(&broker, 0)), (0, Some(2)));
    });
}

#[test]
fn a_stream_that_is_not_dropped_delays_a_rebalance_only_for_the_drain_timeout() {
    let (log, ()) = logged(|| {
        each(|protocol| async move {
            let broker = broker_with(&[4, 4]);
            let mut one = Split::subscribed(automatic(&broker, protocol));
            let mut stuck = [one.stream().await, one.stream().await];
            for stream in &mut stuck {
                assert_eq!(next(stream).await, [0, 1]);
            }
            let begin = Instant::now();
            let mut two = Split::subscribed(automatic(&broker, protocol));
            let mut moved = two.stream().await;
            assert!(
                (DRAIN..2 * DRAIN).contains(&begin.elapsed()),
                "{:?}",
                begin.elapsed()
            );
            assert_eq!(next(&mut moved).await, [0, 1]);
            let index = moved.topic_partition().partition() as usize;
            assert!(item(&mut stuck[index]).await.is_none());
        });
    });
    assert!(
        log.contains("not dropped within the drain timeout"),
        "{log}"
    );
}

#[test]
fn the_stream_of_a_partition_that_stays_outlasts_an_incremental_rebalance() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let broker = broker(2);
        let mut one = Split::subscribed(manual(&broker, protocol));
        let streams = [one.stream().await, one.stream().await];
        let tasks = streams.map(|mut stream| spawn_local(async move { stream.next().await }));
        let mut two = Split::subscribed(manual(&broker, protocol));
        let moved = two.stream().await.topic_partition().partition();
        produce_each(&broker, 0..2, 1);
        for (partition, task) in (0..).zip(tasks) {
            assert_eq!(task.await.unwrap().is_none(), partition == moved);
        }
        assert!(one.streams.is_empty());
    });
}

#[test]
fn the_stream_of_a_lost_partition_ends_without_delaying_the_rejoin() {
    each(|protocol| async move {
        let (broker, listener) = (broker_with(&[4]), Listener::default());
        let builder = automatic(&broker, protocol).rebalance_listener(listener.clone());
        let mut split = Split::subscribed(builder);
        let mut lost = split.stream().await;
        assert_eq!(next(&mut lost).await, [0, 1]);
        let begin = Instant::now();
        assert!(broker.expel_member("g", &member_id(&broker)));
        let mut again = split.stream().await;
        assert!(begin.elapsed() < DRAIN);
        assert!(listener.calls().contains(&("lost", vec![0])));
        assert!(item(&mut lost).await.is_none());
        assert_eq!(next(&mut again).await, [0, 1]);
    });
}

sweep!(members_that_join_and_leave_process_each_record_once_with_one_stream_per_partition);
/// Other clients have had two streams for one partition after a quick revocation and assignment.
fn members_that_join_and_leave_process_each_record_once_with_one_stream_per_partition(
    sweep: &Sweep,
) {
    each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
        let broker = broker_with(&[300; 6]);
        let (tally, open) = (
            Rc::new(RefCell::new(Tally::default())),
            Rc::new(RefCell::new([false; 6])),
        );
        let start = || {
            let Split {
                handle,
                mut streams,
                ..
            } = Split::subscribed(automatic(&broker, protocol));
            let (tally, open) = (Rc::clone(&tally), Rc::clone(&open));
            let member = spawn_local(async move {
                let mut tasks = Vec::new();
                while let Some(mut stream) = streams.recv().await {
                    let index = stream.topic_partition().partition() as usize;
                    assert!(
                        !std::mem::replace(&mut open.borrow_mut()[index], true),
                        "a second stream"
                    );
                    let (tally, open) = (Rc::clone(&tally), Rc::clone(&open));
                    tasks.push(spawn_local(async move {
                        while let Some(records) = stream.next().await {
                            sleep(Duration::from_millis(fastrand::u64(..1_000))).await;
                            tally.borrow_mut().take(&records);
                        }
                        open.borrow_mut()[index] = false;
                    }));
                }
                futures_util::future::try_join_all(tasks).await.unwrap();
            });
            (handle, member)
        };
        let mut running = std::collections::VecDeque::from([start(), start()]);
        for _ in 0..10 {
            running.push_back(start());
            sleep(Duration::from_millis(fastrand::u64(..12_000))).await;
            let (handle, member) = running.pop_front().unwrap();
            handle.close(LONG).await.unwrap();
            member.await.unwrap();
        }
        sleep(5 * LONG).await;
        assert_eq!(
            (tally.borrow().different(), tally.borrow().repeated()),
            (1_800, vec![])
        );
        assert!(running.iter().all(|(_, member)| !member.is_finished()));
    });
}

#[test]
fn streams_follow_a_manual_assignment_and_end_with_the_outer_stream() {
    run(async {
        let broker = broker(3);
        let mut split = Split::assigned(builder(&broker), 2);
        let (mut first, mut second) = (split.stream().await, split.stream().await);
        sleep(Duration::from_millis(100)).await;
        let begin = Instant::now();
        split.handle.assign([tp(1), tp(2)]).await.unwrap();
        assert!(item(&mut first).await.is_none());
        let mut third = split.stream().await;
        assert_eq!(
            (third.topic_partition(), begin.elapsed()),
            (&tp(2), Duration::ZERO)
        );
        produce(&broker, 1, 1);
        assert_eq!(next(&mut second).await, [0]);
        split.task.abort();
        assert!(item(&mut second).await.is_none() && item(&mut third).await.is_none());
    });
}

#[test]
fn a_seek_discards_an_item_that_the_stream_has_not_returned() {
    run(async {
        let broker = broker_with(&[10]);
        let mut split = Split::subscribed(automatic(&broker, Protocol::Consumer));
        let mut stream = split.stream().await;
        assert!(stream.next().now_or_never().is_none());
        sleep(COMMITS).await;
        split.handle.seek(&tp(0), 7).await.unwrap();
        assert_eq!(next(&mut stream).await, [7, 8]);
    });
}

#[test]
fn each_stream_reports_the_end_of_its_own_partition() {
    each(|protocol| async move {
        let broker = broker_with(&[3, 0]);
        let mut split = Split::subscribed(automatic(&broker, protocol).enable_partition_eof(true));
        for (partition, expected) in [(0, vec![0, 1, 2]), (1, vec![])] {
            let (mut stream, mut read) = (split.stream().await, Vec::new());
            let eof = loop {
                let records = item(&mut stream).await.unwrap();
                read.extend(offsets(&records));
                if let [eof] = records.partition_eofs() {
                    break eof.clone();
                }
            };
            assert_eq!(
                (eof.partition, eof.offset),
                (tp(partition), expected.len() as i64)
            );
            assert_eq!(read, expected);
        }
    });
}

#[test]
fn an_idle_stream_commits_its_position_as_a_poll_loop_does() {
    run(async {
        let broker = broker_with(&[5]);
        let mut split = Split::subscribed(
            automatic(&broker, Protocol::Eager).set("auto.offset.reset", "latest"),
        );
        assert!(timeout(COMMITS, split.stream().await.next()).await.is_err());
        assert_eq!(committed(&broker, 0), Some(5));
    });
}

#[test]
fn a_consumer_that_has_polled_continues_in_streams() {
    each(|protocol| async move {
        let broker = broker_with(&[8]);
        let mut consumer = automatic(&broker, protocol)
            .set("max.poll.records", "2")
            .spawn_local()
            .unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut consumer, 4).await, [0, 1, 2, 3]);
        let mut split = Split::of(consumer);
        let mut stream = split.stream().await;
        sleep(COMMITS).await;
        assert_eq!(committed(&broker, 0), Some(2));
        assert_eq!(next(&mut stream).await, [4, 5]);
        sleep(COMMITS).await;
        assert_eq!(committed(&broker, 0), Some(4));
    });
}

#[test]
fn a_seek_discards_an_end_of_partition_signal_and_a_replacement_repeats_it() {
    run(async {
        let broker = broker_with(&[3]);
        let builder = builder(&broker)
            .set("auto.offset.reset", "latest")
            .enable_partition_eof(true);
        let mut split = Split::assigned(builder, 1);
        let stream = split.stream().await;
        sleep(COMMITS).await;
        drop(stream);
        let mut stream = split.stream().await;
        assert_eq!(
            item(&mut stream).await.unwrap().partition_eofs()[0].offset,
            3
        );
        split.handle.seek(&tp(0), 3).await.unwrap();
        sleep(COMMITS).await;
        split.handle.seek(&tp(0), 1).await.unwrap();
        assert_eq!(next(&mut stream).await, [1, 2]);
    });
}

#[test]
fn after_unsubscribe_the_streams_are_drained_before_nothing_assigned_is_reported() {
    each(|protocol| async move {
        let broker = broker_with(&[3]);
        let consumer = automatic(&broker, protocol).spawn_local().unwrap();
        let handle = consumer.handle();
        handle.subscribe(["t"]).await.unwrap();
        let mut outer = consumer.into_partition_streams(DRAIN);
        let mut stream = outer.next().await.unwrap().unwrap();
        let task = spawn_local(async move {
            assert_eq!(next(&mut stream).await, [0, 1, 2]);
            handle.unsubscribe().await.unwrap();
            sleep(DRAIN / 2).await;
            assert!(item(&mut stream).await.is_none());
        });
        assert!(matches!(
            outer.next().await,
            Some(Err(Error::NothingAssigned))
        ));
        assert!(task.is_finished());
        drop(outer);
        sleep(COMMITS).await;
        assert_eq!(committed(&broker, 0), Some(3));
    });
}

#[test]
fn a_stream_stores_offsets_throughout_a_close_but_not_into_a_later_assignment() {
    each(|protocol| async move {
        let broker = broker_with(&[8]);
        let mut split =
            Split::subscribed(automatic(&broker, protocol).enable_auto_offset_store(false));
        let mut lost = split.stream().await;
        assert_eq!(next(&mut lost).await, [0, 1]);
        assert!(broker.expel_member("g", &member_id(&broker)));
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [0, 1]);
        assert_eq!(next(&mut stream).await, [2, 3]);

        let closed = split.handle.close(LONG);
        split.handle.store_next_offset(&tp(0), 3).unwrap();
        stream.store_next_offset(4).unwrap();
        assert!(lost.store_next_offset(2).is_err());
        drop(stream);
        closed.await.unwrap();
        assert_eq!(committed(&broker, 0), Some(4));
        assert!(matches!(
            split.handle.store_next_offset(&tp(0), 4),
            Err(Error::Closed)
        ));
    });
}

/// A sweep of this many streams comes only every 2 s.
#[test]
fn an_idle_stream_among_many_is_reviewed_soon_after_a_seek_or_a_drop() {
    const PARTITIONS: i32 = 2_000;
    run(async {
        let broker = broker(PARTITIONS);
        produce(&broker, 0, 10);
        let builder = builder(&broker)
            .group_id("g")
            .set("enable.auto.commit", "false");
        let mut split = Split::assigned(builder, PARTITIONS);
        let mut tasks = Vec::new();
        for _ in 0..PARTITIONS {
            tasks.push(spawn_local(split.stream().await.for_each(async |_| {})));
        }
        sleep(Duration::from_secs(3)).await;
        split.handle.pause([&tp(0)]).await.unwrap();
        for offset in 1..=4 {
            split.handle.seek(&tp(0), offset).await.unwrap();
            sleep(Duration::from_millis(600)).await;
            split.handle.commit().await.unwrap();
            assert_eq!(committed(&broker, 0), Some(offset));
        }
        for partition in 1..=4 {
            tasks[partition as usize].abort();
            let stream = timeout(Duration::from_millis(1_600), split.stream())
                .await
                .unwrap();
            assert_eq!(stream.topic_partition(), &tp(partition));
            spawn_local(stream.for_each(async |_| {}));
        }
    });
}
