//! The streams that stay while a revoked one is drained.

use consumer_app::PartitionStream;
use futures_util::{FutureExt, StreamExt};
use test_broker::TestBroker;
use tokio::time::{Instant, sleep, timeout};

use super::{COMMITS, DRAIN, Split, item, next};
use crate::group::support::{Listener, Protocol, automatic, committed, each_of, manual, member_id};
use crate::support::{broker_with, produce, tp};

/// Starts a second member while both streams hold an item. Returns it, the stream that stays, and
/// the revoked one.
async fn revoke_one(
    broker: &TestBroker,
    protocol: Protocol,
    one: &mut Split,
) -> (Split, PartitionStream, PartitionStream) {
    let mut streams = [one.stream().await, one.stream().await];
    for stream in &mut streams {
        assert_eq!(next(stream).await, [0, 1]);
    }
    let two = Split::subscribed(automatic(broker, protocol));
    while one.handle.assignment().len() == 2 {
        sleep(DRAIN / 100).await;
    }
    if one.handle.assignment() == [tp(1)] {
        streams.reverse();
    }
    let [kept, revoked] = streams;
    (two, kept, revoked)
}

#[test]
fn a_stream_that_stays_continues_while_a_revoked_one_is_drained_and_committed() {
    for commits_on_revoke in [false, true] {
        each_of(&Protocol::INCREMENTAL, |protocol| async move {
            let (broker, mut listener) = (broker_with(&[2, 2]), Listener::default());
            listener.commits_on_revoke = commits_on_revoke;
            let builder = if commits_on_revoke { manual } else { automatic };
            let builder = builder(&broker, protocol).rebalance_listener(listener.clone());
            let mut one = Split::subscribed(builder);
            let (mut two, mut kept, mut revoked) = revoke_one(&broker, protocol, &mut one).await;
            let [stays, moves] =
                [&kept, &revoked].map(|stream| stream.topic_partition().partition());
            listener.calls();
            produce(&broker, moves, 1);
            for offset in 2..12 {
                produce(&broker, stays, 1);
                let next = timeout(DRAIN / 20, next(&mut kept)).await;
                assert_eq!(next.unwrap(), [offset]);
                sleep(DRAIN / 20).await;
            }
            one.handle.commit().await.unwrap();
            assert_eq!(committed(&broker, stays), Some(11));
            assert_eq!(committed(&broker, moves), Some(0));
            assert!(listener.calls().is_empty() && two.streams.is_empty());

            assert!(item(&mut revoked).await.is_none());
            drop(revoked);
            sleep(DRAIN / 1000).await;
            assert_eq!(listener.calls()[0], ("revoked", vec![moves]));
            assert_eq!(committed(&broker, moves), Some(2));
            assert_eq!(next(&mut two.stream().await).await, [2]);
        });
    }
}

#[test]
fn a_close_during_a_drain_commits_both_streams() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let broker = broker_with(&[2, 2]);
        let mut one = Split::subscribed(automatic(&broker, protocol));
        let (_two, kept, revoked) = revoke_one(&broker, protocol, &mut one).await;
        let closed = one.handle.close(3 * DRAIN);
        for mut stream in [revoked, kept] {
            sleep(DRAIN / 4).await;
            assert!(item(&mut stream).await.is_none());
        }
        closed.await.unwrap();
        assert_eq!([0, 1].map(|index| committed(&broker, index)), [Some(2); 2]);
    });
}

#[test]
fn a_removal_during_a_drain_stops_the_stream_that_stayed_and_keeps_the_order_of_the_calls() {
    each_of(&Protocol::INCREMENTAL, |protocol| async move {
        let (broker, listener) = (broker_with(&[2, 2]), Listener::default());
        let builder = automatic(&broker, protocol).rebalance_listener(listener.clone());
        let mut one = Split::subscribed(builder);
        sleep(COMMITS).await;
        let id = member_id(&broker);
        let (_two, mut kept, revoked) = revoke_one(&broker, protocol, &mut one).await;
        listener.calls();
        assert!(broker.expel_member("g", &id));
        sleep(DRAIN / 2).await;
        produce(&broker, kept.topic_partition().partition(), 1);
        assert!(kept.next().now_or_never().flatten().is_none());
        drop(revoked);
        assert!(item(&mut kept).await.is_none());
        sleep(COMMITS).await;
        let calls = listener.calls();
        let names = Vec::from_iter(calls.iter().map(|(name, _)| *name));
        assert_eq!(names[..3], ["revoked", "lost", "assigned"]);
    });
}

/// Two tasks would otherwise work on one partition at once.
#[test]
fn a_manual_assignment_during_a_drain_delivers_only_after_it() {
    each_of(&Protocol::ALL, |protocol| async move {
        let broker = broker_with(&[4]);
        let mut split = Split::subscribed(automatic(&broker, protocol));
        let mut held = split.stream().await;
        assert_eq!(next(&mut held).await, [0, 1]);
        let begin = Instant::now();
        drop(split.handle.unsubscribe());
        sleep(DRAIN / 4).await;
        split.handle.assign([tp(0)]).await.unwrap();
        next(&mut split.stream().await).await;
        assert!(begin.elapsed() >= DRAIN);
    });
}
