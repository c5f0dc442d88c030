//! Stored offsets.

use consumer_app::Error;

use super::*;

#[tokio::test]
async fn a_stored_record_is_committed_without_the_later_ones() -> Result<()> {
    let mut pair = Pair::after(49, MANUAL_STORES).await?;
    (pair.old).store_offset_from_message(&in_time(pair.old.recv()).await?)?;
    let message = in_time(pair.new.recv()).await?;
    pair.new.store_offset(&message)?;
    pair.receive(50..100).await?;
    assert_eq!(pair.close().await?, both(&[(0, 50)]));
    Ok(())
}

#[tokio::test]
async fn the_port_of_store_offset_adds_one() -> Result<()> {
    let pair = Pair::after(100, MANUAL_STORES).await?;
    pair.old.store_offset(&pair.topic.name, 0, 49)?;
    (pair.new).store_next_offset(&pair.topic.partition(0), 49 + 1)?;
    assert_eq!(pair.commit().await?, both(&[(0, 50)]));
    Ok(())
}

#[tokio::test]
async fn the_port_of_store_offsets_adds_nothing() -> Result<()> {
    let pair = Pair::after(100, MANUAL_STORES).await?;
    (pair.old).store_offsets(&pair.topic.list(&[(0, Offset::Offset(49))])?)?;
    pair.new.store_next_offset(&pair.topic.partition(0), 49)?;
    assert_eq!(pair.commit().await?, both(&[(0, 49)]));
    Ok(())
}

#[tokio::test]
async fn the_last_store_wins_although_it_is_lower() -> Result<()> {
    let pair = Pair::after(100, MANUAL_STORES).await?;
    for offset in [79, 49] {
        pair.old.store_offset(&pair.topic.name, 0, offset)?;
        (pair.new).store_next_offset(&pair.topic.partition(0), offset + 1)?;
    }
    assert_eq!(pair.commit().await?, both(&[(0, 50)]));
    Ok(())
}

#[tokio::test]
async fn a_store_beyond_the_position_differs_by_failing() -> Result<()> {
    let pair = Pair::after(100, MANUAL_STORES).await?;
    (pair.old).store_offsets(&pair.topic.list(&[(0, Offset::Offset(500))])?)?;
    let stored = pair.new.store_next_offset(&pair.topic.partition(0), 500);
    assert!(
        matches!(stored, Err(Error::OffsetBeyondPosition { .. })),
        "{stored:?}"
    );
    assert_eq!(pair.close().await?, [vec![(0, 500)], vec![]]);
    Ok(())
}

#[tokio::test]
async fn a_store_differs_by_failing_while_offsets_are_stored_automatically() -> Result<()> {
    let pair = Pair::after(100, &[]).await?;
    pair.old.store_offset(&pair.topic.name, 0, 49)?;
    let stored = pair.new.store_next_offset(&pair.topic.partition(0), 50);
    assert!(matches!(stored, Err(Error::AutoOffsetStore)), "{stored:?}");
    assert_eq!(pair.close().await?, [[(0, 50)], [(0, 100)]]);
    Ok(())
}

#[tokio::test]
async fn closing_differs_by_keeping_the_later_commit_of_a_record() -> Result<()> {
    let mut pair = Pair::after(49, MANUAL_STORES).await?;
    pair.old.store_offset(&pair.topic.name, 0, 29)?;
    pair.new.store_next_offset(&pair.topic.partition(0), 30)?;
    (pair.old).commit_message(&in_time(pair.old.recv()).await?, CommitMode::Sync)?;
    let message = in_time(pair.new.recv()).await?;
    pair.new.commit_record(&message).await?;
    assert_eq!(pair.close().await?, [[(0, 30)], [(0, 50)]]);
    Ok(())
}

#[tokio::test]
async fn closing_differs_by_keeping_the_later_commit_of_a_list() -> Result<()> {
    let pair = Pair::after(100, MANUAL_STORES).await?;
    pair.old.store_offset(&pair.topic.name, 0, 29)?;
    pair.new.store_next_offset(&pair.topic.partition(0), 30)?;
    (pair.old).commit(
        &pair.topic.list(&[(0, Offset::Offset(50))])?,
        CommitMode::Sync,
    )?;
    (pair.new)
        .commit_offsets([(pair.topic.partition(0), 50)])
        .await?;
    assert_eq!(pair.close().await?, [[(0, 30)], [(0, 50)]]);
    Ok(())
}
