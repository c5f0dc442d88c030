//! Marks single records as processed.

use std::ptr;
use std::sync::Arc;

use buffer_actor::{CommittedOffset, PartitionState};
use coordinator_actor::{GroupError, OffsetAndMetadata};
use kafka_types::TopicPartition;

use super::ConsumerHandle;
use crate::error::{Error, Result};
use crate::message::{Committable, Place};
use crate::status::Mode;

impl ConsumerHandle {
    /// Marks `record` and all earlier records of its partition as processed, like rdkafka's
    /// `store_offset_from_message`. The next commit, automatic or manual, carries the offset after
    /// it. Requires `enable.auto.offset.store=false`. Sends no request and does not allocate. The
    /// last call for a partition wins, so store its records in order. Once the last delivered
    /// record is stored, commits also pass the transaction markers and aborted records after it,
    /// except under [`ConsumerConfig::librdkafka`](crate::ConsumerConfig::librdkafka).
    ///
    /// ```no_run
    /// # async fn example(mut consumer: consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for record in &consumer.poll(std::time::Duration::from_secs(1)).await? {
    ///     println!("{:?}", record.value());
    ///     consumer.store_offset(&record)?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`GroupError::NotAssigned`] if the member has released the partition since the record was
    /// delivered; [`Error::OffsetBeyondPosition`]; [`Error::AutoOffsetStore`];
    /// [`GroupError::NoGroup`]; [`Error::Closed`].
    pub fn store_offset(&self, record: &impl Committable) -> Result<()> {
        self.check_manual_store()?;
        self.store_record(record.place()).map(drop)
    }

    /// Like [`store_offset`](Self::store_offset), without the record. `next_offset` is the offset
    /// of the last processed record plus one.
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // A worker has finished all records up to and including offset 41.
    /// consumer.store_next_offset(&TopicPartition::new("orders", 0), 42)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`store_offset`](Self::store_offset), and [`Error::NegativeOffset`].
    pub fn store_next_offset(&self, partition: &TopicPartition, next_offset: i64) -> Result<()> {
        self.store_next_in(partition, self.ports.shared.owned(partition), next_offset)
    }

    /// Stores an offset in `state`, which is `None` if the partition's assignment has ended.
    pub(crate) fn store_next_in(
        &self,
        partition: &TopicPartition,
        state: Option<Arc<PartitionState>>,
        next_offset: i64,
    ) -> Result<()> {
        self.check_manual_store()?;
        if next_offset < 0 {
            return Err(Error::NegativeOffset {
                partition: partition.clone(),
                offset: next_offset,
            });
        }
        let next = CommittedOffset {
            offset: next_offset,
            leader_epoch: None,
        };
        self.store(partition, state, next)
    }

    /// Commits `record` and all earlier records of its partition, like rdkafka's `commit_message`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for record in &consumer.poll(Duration::from_secs(1)).await? {
    ///     println!("processing offset {}", record.offset());
    ///     consumer.commit_record(&record).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`commit_offsets`](Self::commit_offsets), and [`Error::OffsetBeyondPosition`].
    pub fn commit_record(
        &self,
        // The future would capture a generic type, and with it the lifetime of a `Record`.
        record: &dyn Committable,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let record = record.place();
        let sent = self.store_record(record).map(|next| {
            let next = OffsetAndMetadata {
                leader_epoch: next.leader_epoch,
                ..next.offset.into()
            };
            self.commit_offsets([(record.partition.clone(), next)])
        });
        async move { sent?.await }
    }

    fn check_manual_store(&self) -> Result<()> {
        if self.config.enable_auto_offset_store() {
            return Err(Error::AutoOffsetStore);
        }
        Ok(())
    }

    fn store_record(&self, record: Place<'_>) -> Result<CommittedOffset> {
        let partition = record.partition;
        // A record of an earlier assignment could undo what another member has committed since.
        let state = self
            .ports
            .shared
            .owned(partition)
            .filter(|state| record.assignment.is_some_and(|own| ptr::eq(own, &**state)));
        let mut next = CommittedOffset {
            offset: record.offset.saturating_add(1),
            leader_epoch: record.leader_epoch,
        };
        if !self.config.commits_like_librdkafka()
            && let Some(state) = &state
        {
            next = state.after_markers(next);
        }
        self.store(partition, state, next)?;
        Ok(next)
    }

    fn store(
        &self,
        partition: &TopicPartition,
        state: Option<Arc<PartitionState>>,
        next: CommittedOffset,
    ) -> Result<()> {
        let group = self.config.group_id().ok_or(GroupError::NoGroup)?;
        // A listener may still store and commit the partitions that a close revokes. Partition
        // streams cannot tell when that revocation begins, so they may store before it too.
        let is_draining = |state: &Arc<PartitionState>| {
            state.is_revoked()
                || (self.ports.streams.is_in_use() && self.ports.status.mode() == Mode::Subscribed)
        };
        match state {
            _ if self.ports.status.is_closed() && !state.as_ref().is_some_and(is_draining) => {
                Err(Error::Closed)
            }
            Some(state) if state.store(next) => Ok(()),
            Some(_) => Err(Error::OffsetBeyondPosition {
                partition: partition.clone(),
                offset: next.offset,
            }),
            None => Err(GroupError::NotAssigned {
                group: group.into(),
                partition: partition.clone(),
            }
            .into()),
        }
    }
}
