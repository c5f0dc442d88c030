//! `--exit-at-end`: each partition is read up to the end offset that it had at the start, however
//! much is produced meanwhile.
//!
//! An idle timer would mistake a stalled broker for the end. A partition finishes early if its last
//! batches are gone, or if its log has become shorter. The leader must confirm the latter, because
//! a lagging replica looks the same.

use std::collections::BTreeMap;

use consumer_app::{Consumer, Error, GapCheck, PartitionEof, Result, TopicPartition};

use crate::log;

/// The partitions that have not been read to their ends.
#[derive(Debug)]
pub(super) struct Ends {
    open: BTreeMap<TopicPartition, i64>,
    gap: GapCheck,
}

impl Ends {
    pub(super) fn new(ends: impl IntoIterator<Item = (TopicPartition, i64)>) -> Self {
        Self {
            open: ends.into_iter().collect(),
            gap: GapCheck::default(),
        }
    }

    /// The offset at which printing stops; `i64::MIN` for a partition that is finished.
    pub(super) fn of(&self, partition: &TopicPartition) -> i64 {
        self.open.get(partition).copied().unwrap_or(i64::MIN)
    }

    /// Updates the ends after a poll has been printed. `moved` has the new positions, and `eofs`
    /// the end-of-partition signals.
    pub(super) async fn polled(
        &mut self,
        consumer: &Consumer,
        moved: &BTreeMap<TopicPartition, i64>,
        eofs: &[PartitionEof],
    ) -> Result<()> {
        for (partition, &next) in moved {
            // A partition that is being produced to may never signal its end.
            if next >= self.of(partition) {
                self.finish(consumer, partition).await?;
            }
        }
        for eof in eofs {
            if eof.offset >= self.of(&eof.partition) || self.has_shrunk(consumer, eof).await? {
                self.finish(consumer, &eof.partition).await?;
            }
        }
        if !moved.is_empty() {
            self.gap = GapCheck::default();
            return Ok(());
        }
        // A partition that starts at an open transaction signals no end, but kcat stops there.
        let mut reached = self.open.clone();
        reached.retain(|partition, end| {
            consumer.waits_for_transaction(partition) && consumer.position(partition) >= Some(*end)
        });
        for partition in reached.keys() {
            self.finish(consumer, partition).await?;
        }
        for (partition, position) in self.gap.check(consumer, self.open.keys()).await? {
            let end = self.of(&partition);
            log::note(format_args!(
                "{partition}: the broker has no records from offset {position} to the end, {end}"
            ));
            self.finish(consumer, &partition).await?;
        }
        Ok(())
    }

    /// Whether the log has become shorter. An early end signal may also come from a lagging
    /// replica, so this queries the leader.
    async fn has_shrunk(&self, consumer: &Consumer, eof: &PartitionEof) -> Result<bool> {
        let PartitionEof {
            partition, offset, ..
        } = eof;
        let ends = consumer.end_offsets([partition]).await?;
        let has_shrunk = ends.get(partition).is_some_and(|end| end <= offset);
        if has_shrunk {
            let former = self.of(partition);
            log::note(format_args!(
                "{partition}: the log was truncated or recreated; it ends at {offset}, not {former}"
            ));
        }
        Ok(has_shrunk)
    }

    /// Stops reading a partition.
    pub(super) async fn finish(
        &mut self,
        consumer: &Consumer,
        partition: &TopicPartition,
    ) -> Result<()> {
        self.open.remove(partition);
        unless_revoked(consumer.pause([partition]).await)
    }

    /// Whether all of this consumer's partitions have been read to their ends.
    pub(super) async fn are_reached(&self, consumer: &Consumer) -> Result<bool> {
        if self.open.is_empty() || consumer.subscription().is_none() {
            return Ok(self.open.is_empty());
        }
        if consumer
            .assignment()
            .iter()
            .any(|partition| self.open.contains_key(partition))
        {
            return Ok(false);
        }
        // The assignment may have been read while it changed. The metrics give a later view of it.
        let assigned = consumer.metrics().await?.partitions;
        if assigned.is_empty() {
            return self.are_committed(consumer).await;
        }
        Ok(!assigned
            .keys()
            .any(|partition| self.open.contains_key(partition)))
    }

    /// A member without partitions may still receive some, so it waits until the group has nothing
    /// left to read.
    async fn are_committed(&self, consumer: &Consumer) -> Result<bool> {
        // Before the first join there is no assignment to judge by.
        if consumer.group_metadata().await?.generation_id <= 0 {
            return Ok(false);
        }
        let committed = consumer.committed(self.open.keys()).await?;
        let starts = consumer.beginning_offsets(self.open.keys()).await?;
        Ok(self.open.iter().all(|(partition, end)| {
            let committed = committed.get(partition).and_then(Option::as_ref);
            committed.is_some_and(|next| next.offset >= *end)
                || starts.get(partition).is_some_and(|start| start >= end)
        }))
    }
}

/// Ignores the failure of a call for a partition that the group has just revoked.
pub(super) fn unless_revoked(result: Result<()>) -> Result<()> {
    match result {
        Err(Error::NoPosition(_)) => Ok(()),
        other => other,
    }
}
