//! Applications that commit each record, and do not wait for the result.

use std::time::Duration;

use consumer_app::Consumer;
use consumer_app::testing::Link;
use futures_util::FutureExt;
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::time::sleep;

use super::support::{Protocol, commits_of, each, joined, joins, manual};
use crate::support::{broker_with, poll, run, settle, tp};

#[test]
fn thousands_of_commits_share_a_request_and_the_awaited_ones_get_their_results() {
    const COUNT: i64 = 3_000;
    each(|protocol| async move {
        let broker = broker_with(&[COUNT as usize]);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        broker.inject(Fault::delay(Duration::from_secs(2)).on(ApiKey::OffsetCommit));
        let (joins_before, mut awaited) = (joins(&broker), Vec::new());
        while consumer.position(&tp(0)) != Some(COUNT) {
            for record in &poll(&mut consumer).await {
                match record.offset() % 100 {
                    0 => awaited.push(consumer.commit_record(&record)),
                    1..50 => drop(consumer.commit()),
                    _ => drop(consumer.commit_record(&record)),
                }
            }
        }
        consumer.close(Duration::from_secs(30)).await.unwrap();
        for commit in awaited {
            commit.await.unwrap();
        }
        assert_eq!(commits_of(&broker, 0), [1, COUNT]);
        assert_eq!(joins(&broker), joins_before);
    });
}

#[test]
fn a_poll_waits_while_the_actors_are_far_behind_the_commits() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = joined(manual(&broker, Protocol::Eager), 1).await;
        poll(&mut consumer).await;
        settle().await;
        // The actor rejects an unassigned partition without a request, so a result shows that it
        // has read the commit.
        let commits = Vec::from_iter((0..5_000).map(|_| consumer.commit_offsets([(tp(9), 1)])));
        assert_eq!(poll(&mut consumer).await.len(), 1);
        let results = commits
            .into_iter()
            .map(|commit| tokio::task::unconstrained(commit).now_or_never());
        let unread = results.filter(Option::is_none).count();
        assert!(unread <= 1_024, "{unread}");
    });
}

/// Commits the offsets from 1 to `last` over a slow link, so that all but the first are queued.
fn queue_commits(broker: &TestBroker, consumer: &Consumer, last: i64) {
    broker.set_link(Link::default().round_trip(Duration::from_millis(100)));
    for offset in 1..=last {
        drop(consumer.commit_offsets([(tp(0), offset)]));
    }
}

#[test]
fn lookups_of_committed_offsets_see_all_earlier_commits() {
    each(|protocol| async move {
        let broker = broker_with(&[0]);
        let consumer = joined(manual(&broker, protocol), 1).await;

        queue_commits(&broker, &consumer, 5);
        let listed = consumer.committed([&tp(0)]).await.unwrap();
        assert_eq!(listed[&tp(0)].as_ref().unwrap().offset, 5);

        queue_commits(&broker, &consumer, 9);
        let all = consumer.all_committed().await.unwrap();
        assert_eq!(all[&tp(0)].as_ref().unwrap().offset, 9);
    });
}

#[test]
fn a_lookup_of_committed_offsets_returns_while_later_commits_keep_arriving() {
    each(|protocol| async move {
        let broker = broker_with(&[0]);
        let consumer = joined(manual(&broker, protocol), 1).await;
        queue_commits(&broker, &consumer, 5);
        let lookup = consumer.committed([&tp(0)]);
        let later_commits = async {
            for offset in 6..1_000 {
                drop(consumer.commit_offsets([(tp(0), offset)]));
                sleep(Duration::from_millis(10)).await;
            }
        };

        let found = tokio::select! {
            found = lookup => found.unwrap(),
            () = later_commits => panic!("the lookup has waited for later commits"),
        };

        assert!(found[&tp(0)].as_ref().unwrap().offset >= 5);
    });
}

#[test]
fn an_assigned_partition_starts_at_the_last_of_the_earlier_commits() {
    run(async {
        let broker = broker_with(&[20, 0]);
        let mut consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
        consumer.assign([tp(1)]).await.unwrap();
        settle().await;

        queue_commits(&broker, &consumer, 5);
        consumer.assign([tp(0)]).await.unwrap();

        assert_eq!(consumer.recv().await.unwrap().offset(), 5);
    });
}

#[test]
fn a_close_fails_if_the_commit_that_it_waits_for_is_rejected() {
    each(|protocol| async move {
        let broker = broker_with(&[20]);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        crate::support::read(&mut consumer, 20).await;
        let denied = Fault::error(test_broker::ResponseError::GroupAuthorizationFailed);
        broker.inject(denied.on(ApiKey::OffsetCommit));
        drop(consumer.commit());
        let error = consumer.close(Duration::from_secs(10)).await.unwrap_err();
        assert!(error.to_string().contains("t-0"), "{error}");
    });
}
