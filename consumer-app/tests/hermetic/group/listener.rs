//! When a rebalance listener is called, with which partitions, and what it may do in a callback.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::{Consumer, RebalanceContext, RebalanceListener, TopicPartition};
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::sync::Semaphore;

use super::support::{
    Listener, Protocol, automatic, committed, each, each_of, joined, manual, member_id, members,
    owns, read,
};
use crate::support::{broker_with, offsets_of, settle, tp};

const STEP: Duration = Duration::from_millis(100);

async fn subscribed(broker: &TestBroker, protocol: Protocol, listener: &Listener) -> Consumer {
    let builder = manual(broker, protocol).set("max.poll.records", "1");
    let builder = builder.rebalance_listener(listener.clone());
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// Starts a broker with these record counts per partition, and subscribes a member whose listener
/// `configure` sets up.
async fn start(
    protocol: Protocol,
    records: &[usize],
    configure: impl FnOnce(&mut Listener),
) -> (TestBroker, Listener, Consumer) {
    let broker = broker_with(records);
    let mut listener = Listener::default();
    configure(&mut listener);
    let consumer = subscribed(&broker, protocol, &listener).await;
    (broker, listener, consumer)
}

#[test]
fn each_assignment_change_is_reported_once_and_in_order() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let (broker, listener, mut one) = start(protocol, &[0, 0], |_| {}).await;
        owns(&mut one, 2).await;
        one.poll(STEP).await.unwrap();
        assert_eq!(listener.calls(), [("assigned", vec![0, 1])]);
        let others = Listener::default();
        let mut two = subscribed(&broker, protocol, &others).await;
        for _ in 0..100 {
            one.poll(STEP).await.unwrap();
            two.poll(STEP).await.unwrap();
        }
        let kept = one.assignment()[0].partition();
        let moved = two.assignment()[0].partition();
        assert_eq!(kept + moved, 1);
        // `assigned` may be called with no partitions, but `revoked` never is.
        let calls = listener.calls();
        let changes: Vec<_> = calls.iter().filter(|(_, all)| !all.is_empty()).collect();
        assert_eq!(changes, [&("revoked", vec![moved])]);
        assert!(
            calls
                .iter()
                .all(|(what, all)| *what == "assigned" || !all.is_empty())
        );
        let calls = others.calls();
        assert_eq!(calls.last(), Some(&("assigned", vec![moved])), "{calls:?}");
        one.unsubscribe().await.unwrap();
        one.subscribe(["t"]).await.unwrap();
        settle().await;
        let _ = one.poll(STEP).await.unwrap();
        assert_eq!(listener.calls()[0], ("revoked", vec![kept]));
        two.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(others.calls().last(), Some(&("revoked", vec![moved])));
        let mut all = Vec::new();
        for _ in 0..100 {
            one.poll(STEP).await.unwrap();
            all.extend(listener.calls());
        }
        assert_eq!(one.assignment().len(), 2, "{all:?}");
    });
}

#[test]
fn a_seek_in_assigned_comes_before_the_first_record() {
    for drops_futures in [false, true] {
        each(|protocol| async move {
            let (broker, _listener, mut consumer) = start(protocol, &[10, 10], |listener| {
                listener.seeks_to = Some(7);
                listener.drops_futures = drops_futures;
            })
            .await;
            let mut received = read(&mut consumer, 6).await;
            received.sort();
            let expected = [0, 1].map(|p| [7, 8, 9].map(|offset| (tp(p), offset)));
            assert_eq!(received, expected.concat());
            // Offsets before the seek were never fetched.
            let fetched = crate::support::traffic::fetch_offsets(&broker, &tp(0));
            assert!(fetched.iter().all(|&offset| offset >= 7), "{fetched:?}");
        });
    }
}

#[test]
fn a_pause_in_assigned_comes_before_the_first_record() {
    each(|protocol| async move {
        let (_broker, _listener, mut consumer) =
            start(protocol, &[10], |listener| listener.pauses = true).await;
        for _ in 0..20 {
            assert!(consumer.poll(STEP).await.unwrap().is_empty());
        }
        assert_eq!(consumer.position(&tp(0)), Some(0));
        consumer.resume([&tp(0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [(tp(0), 0)]);
    });
}

#[test]
fn a_commit_in_revoked_is_stored_even_if_it_is_not_awaited() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let (broker, listener, mut one) = start(protocol, &[100, 100], |listener| {
            listener.commits_on_revoke = true;
            listener.drops_futures = true;
        })
        .await;
        read(&mut one, 40).await;
        let mut two = subscribed(&broker, protocol, &Listener::default()).await;
        while two.assignment().is_empty() {
            one.poll(STEP).await.unwrap();
            two.poll(STEP).await.unwrap();
        }
        let moved = two.assignment()[0].partition();
        let at = listener.positions()[0].expect("a position");
        assert!(at > 0);
        assert_eq!(committed(&broker, moved), Some(at), "{protocol:?}");
    });
}

#[test]
fn the_next_owner_starts_at_the_offset_committed_in_revoked() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let (broker, listener, mut one) = start(protocol, &[100, 100], |listener| {
            listener.commits_on_revoke = true
        })
        .await;
        read(&mut one, 40).await;
        let mut two = subscribed(&broker, protocol, &Listener::default()).await;
        let mut received = [Vec::new(), Vec::new()];
        for _ in 0..400 {
            for (member, received) in [&mut one, &mut two].into_iter().zip(&mut received) {
                let records = member.poll(STEP).await.unwrap();
                received.extend(records.iter().map(|r| (r.partition(), r.offset())));
            }
        }
        let moved = two.assignment()[0].partition();
        let at = listener.positions()[0].expect("a position");
        assert_eq!(listener.commits(), [Ok(())]);
        assert_eq!(committed(&broker, moved), Some(at));
        let others: Vec<_> = (at..100).map(|offset| (moved, offset)).collect();
        assert_eq!(received[1], others);
        // The first member receives no records of the moved partition after its revocation, and
        // reads the other one to its end.
        let own: Vec<_> = received[0].iter().filter(|(p, _)| *p != moved).collect();
        assert!(own.iter().map(|(_, offset)| *offset).is_sorted());
        assert!(
            received[0]
                .iter()
                .all(|(p, offset)| *p != moved || *offset < at)
        );
        assert_eq!(one.position(&tp(1 - moved)), Some(100));
    });
}

/// A member that was removed from the group has lost its partitions, and cannot commit their
/// offsets.
#[test]
fn lost_is_called_after_removal_from_the_group() {
    each(|protocol| async move {
        let (broker, listener, mut consumer) =
            start(protocol, &[5], |listener| listener.commits_on_revoke = true).await;
        read(&mut consumer, 2).await;
        listener.calls();
        assert!(broker.expel_member("g", &member_id(&broker)));
        // The next heartbeat reveals the removal. No record is delivered before `lost` has been
        // called.
        tokio::time::sleep(Duration::from_secs(6)).await;
        let records = consumer.poll(Duration::from_secs(5)).await.unwrap();
        assert_eq!(listener.calls(), [("lost", vec![0]), ("assigned", vec![0])]);
        assert_eq!(listener.positions(), [Some(2)]);
        let result = listener.commits().remove(0);
        assert!(result.unwrap_err().contains("no longer in the group"));
        assert_eq!(committed(&broker, 0), None);
        assert_eq!(offsets_of(&records, 0), [0]);
    });
}

#[test]
fn a_callback_continues_across_cancelled_polls() {
    each(|protocol| async move {
        let gate = Arc::new(Semaphore::new(0));
        let (_broker, listener, mut consumer) = start(protocol, &[3], |listener| {
            listener.gate = Some(Arc::clone(&gate))
        })
        .await;
        let mut ticks = 0;
        let first = loop {
            tokio::select! {
                records = consumer.poll(Duration::from_secs(60)) => break records.unwrap(),
                () = tokio::time::sleep(Duration::from_millis(10)) => {
                    ticks += 1;
                    if ticks == 500 {
                        gate.add_permits(1);
                    }
                    assert!(ticks < 600);
                }
            }
        };
        assert!(ticks >= 500);
        assert_eq!(listener.calls(), [("assigned", vec![0])]);
        assert_eq!(offsets_of(&first, 0), [0]);
        gate.add_permits(10);
    });
}

#[test]
fn close_calls_revoked_and_stores_its_commit() {
    each(|protocol| async move {
        let (broker, listener, mut consumer) =
            start(protocol, &[5], |listener| listener.commits_on_revoke = true).await;
        read(&mut consumer, 3).await;
        listener.calls();
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(listener.calls(), [("revoked", vec![0])]);
        assert_eq!(listener.commits(), [Ok(())]);
        assert_eq!(committed(&broker, 0), Some(3));
        assert!(members(&broker) == 0);
    });
}

/// The coordinator does not respond to the final commit, so the listener receives `lost` instead of
/// `revoked`.
#[test]
fn close_calls_lost_when_it_times_out() {
    each(|protocol| async move {
        let broker = broker_with(&[5]);
        let listener = Listener::default();
        let builder = automatic(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = joined(builder, 1).await;
        read(&mut consumer, 3).await;
        listener.calls();
        broker.inject(Fault::silence().on(ApiKey::OffsetCommit));
        consumer.close(Duration::from_secs(5)).await.unwrap_err();
        assert_eq!(listener.calls(), [("lost", vec![0])]);
    });
}

#[test]
fn close_from_another_task_lets_the_poll_in_progress_call_the_listener() {
    each(|protocol| async move {
        let (broker, listener, mut consumer) = start(protocol, &[0], |_| {}).await;
        owns(&mut consumer, 1).await;
        consumer.poll(STEP).await.unwrap();
        listener.calls();
        let handle = consumer.handle();
        let poll = tokio::task::spawn_local(async move {
            let result = consumer.poll(Duration::from_secs(600)).await.map(drop);
            (result, consumer)
        });
        tokio::time::sleep(Duration::from_secs(2)).await;
        let begun = tokio::time::Instant::now();
        handle.close(Duration::from_secs(5)).await.unwrap();
        assert!(begun.elapsed() < Duration::from_secs(2));
        let (result, _consumer) = poll.await.unwrap();
        assert!(
            matches!(result, Err(consumer_app::Error::Closed)),
            "{result:?}"
        );
        assert_eq!(listener.calls(), [("revoked", vec![0])]);
        assert!(members(&broker) == 0);
    });
}

/// The `revoked` callback never returns, but `close` keeps its timeout.
#[test]
fn close_keeps_its_timeout_when_the_listener_hangs() {
    each(|protocol| async move {
        let gate = Arc::new(Semaphore::new(1));
        let (_broker, _listener, mut consumer) =
            start(protocol, &[0], |listener| listener.gate = Some(gate)).await;
        owns(&mut consumer, 1).await;
        consumer.poll(STEP).await.unwrap();
        let begun = tokio::time::Instant::now();
        let closed = tokio::time::timeout(
            Duration::from_secs(30),
            consumer.close(Duration::from_secs(3)),
        );
        closed.await.expect("close returns").unwrap();
        assert!(
            begun.elapsed() <= Duration::from_millis(3_600),
            "{:?}",
            begun.elapsed()
        );
    });
}

/// The listener waits 45 s for its workers, and then commits their progress.
#[test]
fn close_waits_for_a_slow_listener_within_its_timeout() {
    each(|protocol| async move {
        let gate = Arc::new(Semaphore::new(1));
        let (broker, listener, mut consumer) = start(protocol, &[3], |listener| {
            listener.gate = Some(Arc::clone(&gate));
            listener.commits_on_revoke = true;
        })
        .await;
        owns(&mut consumer, 1).await;
        read(&mut consumer, 1).await;
        let workers = async {
            tokio::time::sleep(Duration::from_secs(45)).await;
            gate.add_permits(1);
        };
        let (closed, ()) = tokio::join!(consumer.close(Duration::from_secs(120)), workers);
        closed.unwrap();
        assert_eq!(listener.commits(), [Ok(())]);
        assert!(committed(&broker, 0).is_some());
    });
}

struct Panics(std::sync::atomic::AtomicBool);

impl RebalanceListener for Panics {
    async fn assigned(&self, _: &RebalanceContext, _: &[TopicPartition]) {
        let is_first = !self.0.swap(true, std::sync::atomic::Ordering::Relaxed);
        assert!(!is_first, "the listener is broken");
    }
}

/// An application that catches the panic can keep polling. The callback that panicked is not
/// repeated.
#[test]
fn the_consumer_stays_usable_after_a_listener_panics() {
    each(|protocol| async move {
        let broker = broker_with(&[3]);
        let builder = manual(&broker, protocol).rebalance_listener(Panics(false.into()));
        let consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let consumer = Arc::new(tokio::sync::Mutex::new(consumer));
        let polling = Arc::clone(&consumer);
        let polled = async move { polling.lock().await.poll(Duration::from_secs(5)).await };
        let unwound = tokio::task::spawn_local(polled).await;
        let mut consumer = consumer.lock().await;
        assert!(unwound.unwrap_err().is_panic());
        assert_eq!(read(&mut consumer, 3).await.len(), 3);
        consumer.commit().await.unwrap();
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(3));
    });
}

/// KIP-429: a blocked `revoked` callback delays the other members by at most
/// `max.poll.interval.ms`.
#[test]
fn a_slow_revoked_delays_the_group_only_until_the_rebalance_timeout() {
    each(|protocol| async move {
        let broker = broker_with(&[1000, 1000]);
        let gate = Arc::new(Semaphore::new(1));
        let listener = Listener {
            gate: Some(gate),
            ..Listener::default()
        };
        let builder = manual(&broker, protocol)
            .set("max.poll.interval.ms", "10000")
            .set("max.poll.records", "1")
            .rebalance_listener(listener.clone());
        let mut slow = builder.spawn_local().unwrap();
        slow.subscribe(["t"]).await.unwrap();
        read(&mut slow, 1).await;
        let polls = tokio::task::spawn_local(async move {
            let mut returned = 0;
            for _ in 0..300 {
                returned += slow.poll(STEP).await.unwrap().len();
            }
            returned
        });
        let mut quick = manual(&broker, protocol).spawn_local().unwrap();
        quick.subscribe(["t"]).await.unwrap();
        let begun = tokio::time::Instant::now();
        while quick.assignment().is_empty() {
            quick.poll(STEP).await.unwrap();
            assert!(begun.elapsed() < Duration::from_secs(30));
        }
        polls.abort();
    });
}

/// The member id, the generation, and the offsets of the log start, a timestamp and the log end.
type LookedUp = (String, i32, [i64; 3]);

/// Records what each callback can look up.
#[derive(Clone, Default)]
struct Inquisitive(Arc<std::sync::Mutex<Vec<LookedUp>>>);

impl RebalanceListener for Inquisitive {
    async fn assigned(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        let [partition] = partitions else { return };
        let member = context.group_metadata().await.unwrap();
        let times = context.offsets_for_times([(partition.clone(), 0)]);
        let offsets = [
            context.beginning_offsets(partitions).await.unwrap()[partition],
            times.await.unwrap()[partition].unwrap().offset,
            context.end_offsets(partitions).await.unwrap()[partition],
        ];
        let seen = (member.member_id.to_string(), member.generation_id, offsets);
        self.0.lock().unwrap().push(seen);
    }

    async fn revoked(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        self.assigned(context, partitions).await;
    }
}

#[test]
fn a_callback_can_look_up_the_member_id_and_the_log_ends() {
    each(|protocol| async move {
        let (broker, listener) = (broker_with(&[7]), Inquisitive::default());
        let builder = manual(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 7).await;
        let generation = consumer.group_metadata().await.unwrap().generation_id;
        let expected = (member_id(&broker), generation, [0, 0, 7]);
        consumer.close(Duration::from_secs(5)).await.unwrap();
        assert_eq!(*listener.0.lock().unwrap(), [expected.clone(), expected]);
    });
}

#[test]
fn no_record_follows_a_listener_that_outlasts_the_session() {
    struct Slow(TestBroker);
    impl RebalanceListener for Slow {
        async fn assigned(&self, _: &RebalanceContext, _: &[TopicPartition]) {
            tokio::time::sleep(Duration::from_secs(2)).await;
            self.0.set_coordinator_loading("g", true);
            tokio::time::sleep(Duration::from_secs(50)).await;
        }
    }
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let broker = broker_with(&[1000]);
        let builder = manual(&broker, protocol).rebalance_listener(Slow(broker.clone()));
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let began = tokio::time::Instant::now();
        while began.elapsed() < Duration::from_secs(52) {
            let polled = consumer.poll(Duration::from_secs(1)).await;
            assert_eq!(polled.map_or(0, |records| records.len()), 0);
        }
    });
}
