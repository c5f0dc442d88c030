//! Commits, and what the end of a consumer commits.

use std::pin::pin;
use std::time::Duration;

use consumer_app::{Error, GroupError, RebalanceContext, RebalanceListener};
use futures_util::{StreamExt, stream};
use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Rebalance};
use rdkafka::error::RDKafkaErrorCode;

use super::*;

#[tokio::test]
async fn a_commit_covers_only_the_received_records() -> Result<()> {
    let pair = Pair::after(100, MANUAL_COMMITS).await?;
    assert_eq!(pair.commit().await?, both(&[(0, 100)]));
    Ok(())
}

#[tokio::test]
async fn a_stream_of_recv_commits_only_the_yielded_records() -> Result<()> {
    let mut pair = Pair::after(0, MANUAL_COMMITS).await?;
    assert_eq!(in_time(pair.old.stream().take(100).count()).await, 100);
    {
        let messages = stream::unfold(&mut pair.new, async |c| Some((c.recv().await, c)));
        assert_eq!(in_time(pin!(messages).take(100).count()).await, 100);
    }
    assert_eq!(pair.commit().await?, both(&[(0, 100)]));
    Ok(())
}

#[tokio::test]
async fn a_commit_after_poll_differs_by_covering_the_whole_batch() -> Result<()> {
    let mut pair = Pair::after(0, MANUAL_COMMITS).await?;
    in_time(pair.old.recv()).await?;
    let records = in_time(async {
        loop {
            match pair.new.poll(PATIENCE).await {
                Ok(records) if records.is_empty() => {}
                result => break result,
            }
        }
    });
    let polled = records.await?.len() as i64;
    assert!(polled > 1);
    assert_eq!(pair.commit().await?, [[(0, 1)], [(0, polled)]]);
    Ok(())
}

#[tokio::test]
async fn an_asynchronous_commit_covers_the_records_before_the_call() -> Result<()> {
    let mut pair = Pair::after(100, MANUAL_COMMITS).await?;
    drop(pair.new.commit());
    pair.old.commit_consumer_state(CommitMode::Async)?;
    // librdkafka reads the offsets on its own thread, so this request waits until it has.
    pair.old.committed(PATIENCE)?;
    pair.receive(100..110).await?;
    assert_eq!(pair.close().await?, both(&[(0, 100)]));
    Ok(())
}

#[tokio::test]
async fn the_commit_of_a_record_covers_no_later_one() -> Result<()> {
    let mut pair = Pair::after(49, MANUAL_COMMITS).await?;
    let old = in_time(pair.old.recv()).await?;
    let new = in_time(pair.new.recv()).await?;
    in_time(pair.old.recv()).await?;
    in_time(pair.new.recv()).await?;
    pair.old.commit_message(&old, CommitMode::Sync)?;
    pair.new.commit_record(&new).await?;
    assert_eq!(pair.topic.committed()?, both(&[(0, 50)]));
    Ok(())
}

#[tokio::test]
async fn closing_completes_an_asynchronous_commit_of_each_record() -> Result<()> {
    let mut pair = Pair::after(0, MANUAL_COMMITS).await?;
    for _ in 0..RECORDS - 1 {
        let old = in_time(pair.old.recv()).await?;
        pair.old.commit_message(&old, CommitMode::Async)?;
        let new = in_time(pair.new.recv()).await?;
        drop(pair.new.commit_record(&new));
    }
    assert_eq!(pair.close().await?, both(&[(0, RECORDS - 1)]));
    Ok(())
}

#[tokio::test]
async fn listed_offsets_are_committed_unchanged_also_beyond_the_position() -> Result<()> {
    let pair = Pair::after(100, MANUAL_COMMITS).await?;
    for next in [70, 500] {
        let list = pair.topic.list(&[(0, Offset::Offset(next))])?;
        pair.old.commit(&list, CommitMode::Sync)?;
        let offsets = [(pair.topic.partition(0), next)];
        pair.new.commit_offsets(offsets).await?;
        assert_eq!(pair.topic.committed()?, both(&[(0, next)]));
    }
    Ok(())
}

#[tokio::test]
async fn a_member_differs_by_rejecting_a_commit_with_an_unassigned_partition() -> Result<()> {
    let (pair, other) = (Pair::after(100, MANUAL_COMMITS).await?, Topic::empty()?);
    let mut list = pair.topic.list(&[(0, Offset::Offset(100))])?;
    list.add_partition_offset(&other.name, 1, Offset::Offset(7))?;
    pair.old.commit(&list, CommitMode::Sync)?;
    let offsets = [(pair.topic.partition(0), 100), (other.partition(1), 7)];
    let error = pair.new.commit_offsets(offsets).await.unwrap_err();
    assert!(
        matches!(&error, Error::Group(cause) if matches!(**cause, GroupError::NotAssigned { .. })),
        "{error}"
    );
    assert_eq!(pair.topic.committed()?, [vec![(0, 100), (1, 7)], vec![]]);
    Ok(())
}

#[tokio::test]
async fn a_consumer_without_a_subscription_commits_any_partition() -> Result<()> {
    let pair = Pair::unassigned(Topic::filled()?, MANUAL_COMMITS)?;
    let list = pair.topic.list(&[(0, Offset::Offset(7))])?;
    pair.old.commit(&list, CommitMode::Sync)?;
    let offsets = [(pair.topic.partition(0), 7)];
    pair.new.commit_offsets(offsets).await?;
    assert_eq!(pair.close().await?, both(&[(0, 7)]));
    Ok(())
}

#[tokio::test]
async fn a_commit_without_offsets_differs_by_succeeding() -> Result<()> {
    let pair = Pair::after(100, MANUAL_STORES).await?;
    let error = pair
        .old
        .commit_consumer_state(CommitMode::Sync)
        .unwrap_err();
    assert_eq!(error.rdkafka_error_code(), Some(RDKafkaErrorCode::NoOffset));
    pair.new.commit().await?;
    assert_eq!(pair.close().await?, both(&[]));
    Ok(())
}

#[tokio::test]
async fn closing_commits_the_received_records() -> Result<()> {
    let pair = Pair::after(100, &[]).await?;
    assert_eq!(pair.close().await?, both(&[(0, 100)]));
    Ok(())
}

#[tokio::test]
async fn dropping_differs_by_leaving_the_last_record_uncommitted() -> Result<()> {
    let Pair { old, new, topic } = Pair::after(100, &[]).await?;
    let handle = new.handle();
    drop((old, new));
    // The drop does not wait for its commit.
    handle.close(PATIENCE).await?;
    let [old, new] = topic.committed()?;
    // rdkafka also commits the records that its `Drop` happens to discard.
    assert!(matches!(old[..], [(0, 100..=RECORDS)]), "{old:?}");
    assert_eq!(new, [(0, 99)]);
    Ok(())
}

#[tokio::test]
async fn a_periodic_commit_differs_by_leaving_the_last_record_uncommitted() -> Result<()> {
    let pair = Pair::after(100, &[("auto.commit.interval.ms", "100")]).await?;
    let expected = [[(0, 100)], [(0, 99)]];
    in_time(async {
        while pair.topic.committed()? != expected {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        anyhow::Ok(())
    })
    .await?;
    // Several further intervals commit no more.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(pair.topic.committed()?, expected);
    Ok(())
}

#[tokio::test]
async fn unsubscribing_differs_by_leaving_the_last_record_unless_a_commit_precedes_it() -> Result<()>
{
    for (commits_first, committed) in [(false, 99), (true, 100)] {
        let pair = Pair::after(100, &[]).await?;
        pair.old.pause(&pair.old.assignment()?)?;
        pair.old.unsubscribe();
        if commits_first {
            pair.new.commit().await?;
        }
        pair.new.unsubscribe().await?;
        assert_eq!(pair.close().await?, [[(0, 100)], [(0, committed)]]);
    }
    Ok(())
}

struct CommitOnRevocation;

impl ClientContext for CommitOnRevocation {}

impl ConsumerContext for CommitOnRevocation {
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Revoke(_) = rebalance {
            let committed = consumer.commit_consumer_state(CommitMode::Sync);
            committed.expect("a commit");
        }
    }
}

impl RebalanceListener for CommitOnRevocation {
    async fn revoked(&self, context: &RebalanceContext, _: &[TopicPartition]) {
        context.commit().await.expect("a commit");
    }
}

#[tokio::test]
async fn a_commit_in_a_revocation_covers_the_received_records() -> Result<()> {
    let topic = Topic::filled()?;
    let (old, new) = topic.configure(MANUAL_COMMITS)?;
    let old: StreamConsumer<_> = old.create_with_context(CommitOnRevocation)?;
    let mut new = new
        .rebalance_listener(CommitOnRevocation)
        .build_blocking()?;
    old.subscribe(&[&topic.name])?;
    new.subscribe([&topic.name]).await?;
    for _ in 0..100 {
        in_time(old.recv()).await?;
        in_time(new.recv()).await?;
    }
    stop(old)?;
    new.close(PATIENCE).await?;
    assert_eq!(topic.committed()?, both(&[(0, 100)]));
    Ok(())
}
