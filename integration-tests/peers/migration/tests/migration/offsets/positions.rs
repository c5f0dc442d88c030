//! Assignments, seeks and lookups.

use std::time::Duration;

use consumer_app::Error;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use super::*;

fn unassigned() -> Result<Pair> {
    Pair::unassigned(Topic::filled()?, MANUAL_COMMITS)
}

impl Pair {
    async fn seek(&self, to: i64) -> Result<()> {
        self.old
            .seek(&self.topic.name, 0, Offset::Offset(to), PATIENCE)?;
        Ok(self.new.seek(&self.topic.partition(0), to).await?)
    }

    fn assign_old(&self, offset: Offset) -> Result<()> {
        Ok(self.old.assign(&self.topic.list(&[(0, offset)])?)?)
    }
}

#[tokio::test]
async fn an_assignment_starts_at_its_offset_also_in_an_assigned_partition() -> Result<()> {
    let mut pair = unassigned()?;
    for start in [10, 200] {
        pair.assign_old(Offset::Offset(start))?;
        (pair.new)
            .assign_at([(pair.topic.partition(0), start)])
            .await?;
        pair.receive(start..start + 5).await?;
        assert_eq!(pair.commit().await?, both(&[(0, start + 5)]));
    }
    Ok(())
}

#[tokio::test]
async fn an_assignment_starts_at_the_committed_offset_or_at_the_beginning() -> Result<()> {
    let mut pair = Pair::after(100, MANUAL_COMMITS).await?;
    pair.commit().await?;
    let topic = pair.topic.clone();
    pair.close().await?;
    let partition = topic.partition(0);

    pair = Pair::unassigned(topic.clone(), &[])?;
    pair.assign_old(Offset::Stored)?;
    pair.new.assign([partition.clone()]).await?;
    pair.receive(100..105).await?;
    assert_eq!(pair.close().await?, both(&[(0, 105)]));

    pair = Pair::unassigned(topic, &[])?;
    pair.assign_old(Offset::Beginning)?;
    pair.new.assign([partition.clone()]).await?;
    pair.new.seek_to_beginning(&partition).await?;
    pair.receive(0..5).await?;
    assert_eq!(pair.close().await?, both(&[(0, 5)]));
    Ok(())
}

#[tokio::test]
async fn an_assignment_at_the_end_delivers_only_later_records() -> Result<()> {
    let mut pair = Pair::unassigned(Topic::filled()?, &[("enable.partition.eof", "true")])?;
    let partition = pair.topic.partition(0);
    pair.assign_old(Offset::End)?;
    let end = in_time(pair.old.recv()).await.map(drop);
    assert_eq!(end, Err(KafkaError::PartitionEOF(0)));
    pair.new.assign([partition.clone()]).await?;
    pair.new.seek_to_end(&partition).await?;
    let end = in_time(pair.new.recv()).await;
    assert!(matches!(end, Err(Error::PartitionEof(_))), "{end:?}");
    pair.topic.kafka.produce(pair.topic.spec(0, 10))?;
    pair.receive(RECORDS..RECORDS + 1).await?;
    assert_eq!(pair.close().await?, both(&[(0, RECORDS + 1)]));
    Ok(())
}

#[tokio::test]
async fn a_tail_starts_before_the_end_but_not_before_the_beginning() -> Result<()> {
    let topic = Topic::filled()?;
    let partition = topic.partition(0);
    topic.kafka.delete_records(&topic.name, 0, 300)?;
    for (tail, first) in [(10, RECORDS - 10), (900, 300)] {
        let mut pair = Pair::unassigned(topic.clone(), MANUAL_COMMITS)?;
        pair.assign_old(Offset::OffsetTail(tail))?;
        let beginning = pair.new.beginning_offsets([&partition]).await?[&partition];
        let end = pair.new.end_offsets([&partition]).await?[&partition];
        let start = (end - tail).max(beginning);
        pair.new.assign_at([(partition.clone(), start)]).await?;
        pair.receive(first..first + 5).await?;
        assert_eq!(pair.commit().await?, both(&[(0, first + 5)]));
    }
    Ok(())
}

#[tokio::test]
async fn an_incremental_assignment_keeps_the_other_positions() -> Result<()> {
    let mut pair = unassigned()?;
    let [first, second] = [0, 1].map(|partition| pair.topic.partition(partition));
    pair.topic.kafka.produce(pair.topic.spec(1, 10))?;
    (pair.old).incremental_assign(&pair.topic.list(&[(0, Offset::Stored)])?)?;
    pair.new.assign([first.clone()]).await?;
    pair.receive(0..RECORDS).await?;

    let added = pair.topic.list(&[(1, Offset::Offset(4))])?;
    pair.old.incremental_assign(&added)?;
    pair.new.assign([first.clone(), second.clone()]).await?;
    pair.new.seek(&second, 4).await?;
    pair.receive(4..6).await?;
    assert_eq!(pair.commit().await?, both(&[(0, RECORDS), (1, 6)]));

    pair.old.incremental_unassign(&added)?;
    pair.new.assign([first]).await?;
    pair.topic.kafka.produce(pair.topic.spec(0, 10))?;
    pair.receive(RECORDS..RECORDS + 2).await?;
    assert_eq!(pair.commit().await?, both(&[(0, RECORDS + 2), (1, 6)]));
    Ok(())
}

#[tokio::test]
async fn removing_an_assignment_differs_by_committing_nothing_unless_a_commit_precedes_it()
-> Result<()> {
    for (commits_first, committed) in [(false, vec![]), (true, vec![(0, 100)])] {
        let mut pair = Pair::unassigned(Topic::filled()?, &[])?;
        let [first, second] = [0, 1].map(|partition| pair.topic.partition(partition));
        let list = pair.topic.list(&[(0, Offset::Stored)])?;
        pair.old.incremental_assign(&list)?;
        pair.new.assign([first, second.clone()]).await?;
        pair.receive(0..100).await?;
        pair.old.incremental_unassign(&list)?;
        pair.old.unassign()?;
        if commits_first {
            pair.new.commit().await?;
        }
        pair.new.assign([second]).await?;
        pair.new.unsubscribe().await?;
        assert_eq!(pair.close().await?, [vec![(0, 100)], committed]);
    }
    Ok(())
}

#[tokio::test]
async fn a_forward_seek_moves_the_commit_only_once_a_record_is_received() -> Result<()> {
    let mut pair = Pair::after(100, MANUAL_COMMITS).await?;
    pair.seek(700).await?;
    assert_eq!(pair.commit().await?, both(&[(0, 100)]));
    pair.receive(700..705).await?;
    assert_eq!(pair.commit().await?, both(&[(0, 705)]));
    Ok(())
}

#[tokio::test]
async fn a_backward_seek_differs_by_limiting_the_next_commit() -> Result<()> {
    let pair = Pair::after(100, MANUAL_COMMITS).await?;
    pair.seek(10).await?;
    assert_eq!(pair.commit().await?, [[(0, 100)], [(0, 10)]]);
    Ok(())
}

#[tokio::test]
async fn a_replay_differs_by_moving_the_committed_offset_back() -> Result<()> {
    let mut pair = Pair::after(100, MANUAL_COMMITS).await?;
    assert_eq!(pair.commit().await?, both(&[(0, 100)]));
    pair.seek(10).await?;
    pair.receive(10..15).await?;
    let error = pair
        .old
        .commit_consumer_state(CommitMode::Sync)
        .unwrap_err();
    assert_eq!(error.rdkafka_error_code(), Some(RDKafkaErrorCode::NoOffset));
    pair.new.commit().await?;
    assert_eq!(pair.topic.committed()?, [[(0, 100)], [(0, 15)]]);
    Ok(())
}

#[tokio::test]
async fn a_pause_skips_no_record() -> Result<()> {
    let mut pair = Pair::after(50, MANUAL_COMMITS).await?;
    let (old, new) = (pair.old.assignment()?, pair.new.assignment());
    pair.old.pause(&old)?;
    pair.new.pause(&new).await?;
    let wait = Duration::from_millis(200);
    assert!(tokio::time::timeout(wait, pair.old.recv()).await.is_err());
    assert!(tokio::time::timeout(wait, pair.new.recv()).await.is_err());
    assert_eq!(pair.commit().await?, both(&[(0, 50)]));
    pair.old.resume(&old)?;
    pair.new.resume(&new).await?;
    pair.receive(50..100).await?;
    assert_eq!(pair.commit().await?, both(&[(0, 100)]));
    Ok(())
}

#[tokio::test]
async fn the_position_follows_the_last_received_record() -> Result<()> {
    let pair = Pair::after(100, MANUAL_COMMITS).await?;
    let partition = pair.topic.partition(0);
    pair.old.commit(&pair.old.position()?, CommitMode::Sync)?;
    let position = pair.new.position(&partition).context("no position")?;
    pair.new.commit_offsets([(partition, position)]).await?;
    assert_eq!(pair.topic.committed()?, both(&[(0, 100)]));
    Ok(())
}

#[tokio::test]
async fn the_position_differs_by_being_known_before_the_first_record() -> Result<()> {
    let pair = unassigned()?;
    let partition = pair.topic.partition(0);
    pair.assign_old(Offset::Offset(200))?;
    pair.new.assign_at([(partition.clone(), 200)]).await?;
    assert_eq!(first_offset(&pair.old.position()?)?, Offset::Invalid);
    assert_eq!(pair.new.position(&partition), Some(200));
    Ok(())
}

#[tokio::test]
async fn committed_offsets_are_read_back() -> Result<()> {
    let pair = Pair::after(100, MANUAL_COMMITS).await?;
    let [first, second] = [0, 1].map(|partition| pair.topic.partition(partition));
    assert_eq!(pair.commit().await?, both(&[(0, 100)]));
    let expected = [(0, Offset::Offset(100)), (1, Offset::Invalid)];
    let old = pair.old.committed(PATIENCE)?.to_topic_map();
    assert_eq!(old, pair.topic.list(&expected)?.to_topic_map());
    let listed = pair
        .old
        .committed_offsets(pair.old.assignment()?, PATIENCE)?;
    assert_eq!(listed.to_topic_map(), old);
    let new = pair.new.committed(&pair.new.assignment()).await?;
    let offset = |partition| new[partition].as_ref().map(|commit| commit.offset);
    assert_eq!((offset(&first), offset(&second)), (Some(100), None));

    let groups = pair.new.list_group_offsets().await?;
    for group in CLIENTS.map(|client| pair.topic.group(client)) {
        let listed = pair.old.fetch_group_list(Some(&group), PATIENCE)?;
        assert_eq!(listed.groups().len(), 1);
        assert_eq!(
            groups[group.as_str()],
            BTreeMap::from([(first.clone(), 100)])
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_timestamp_finds_the_same_start_or_none_after_the_last_record() -> Result<()> {
    const FIRST: i64 = 1_700_000_000_000;
    let topic = Topic::empty()?;
    (topic.kafka).alter_topic_configs(&topic.name, &[("retention.ms", Some("-1"))])?;
    topic.kafka.produce(ProduceSpec {
        first_timestamp: Some(FIRST),
        timestamp_step: 10,
        ..topic.spec(0, RECORDS)
    })?;
    let mut pair = Pair::unassigned(topic, MANUAL_COMMITS)?;
    let partition = pair.topic.partition(0);
    let find = async |time| {
        let times = pair.topic.list(&[(0, Offset::Offset(time))])?;
        let old = first_offset(&pair.old.offsets_for_times(times, PATIENCE)?)?;
        let new = pair
            .new
            .offsets_for_times([(partition.clone(), time)])
            .await?;
        anyhow::Ok((old, new[&partition].as_ref().map(|found| found.offset)))
    };
    assert_eq!(find(FIRST + 10 * RECORDS).await?, (Offset::End, None));
    let (old, new) = find(FIRST + 2995).await?;
    pair.assign_old(old)?;
    (pair.new)
        .assign_at([(partition, new.context("no offset")?)])
        .await?;
    pair.receive(300..305).await?;
    assert_eq!(pair.commit().await?, both(&[(0, 305)]));
    Ok(())
}
