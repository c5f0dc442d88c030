//! Applications that commit each record, and do not wait for the result.

use std::time::Duration;

use futures_util::FutureExt;
use test_broker::{ApiKey, Fault};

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
        // The actor rejects an unassigned partition without a request, so a result shows that it has read the commit.
        let commits = Vec::from_iter((0..5_000).map(|_| consumer.commit_offsets([(tp(9), 1)])));
        assert_eq!(poll(&mut consumer).await.len(), 1);
        let results = commits
            .into_iter()
            .map(|commit| tokio::task::unconstrained(commit).now_or_never());
        let unread = results.filter(Option::is_none).count();
        assert!(unread <= 1_024, "{unread}");
    });
}
