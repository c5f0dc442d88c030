//! Reads and changes the positions of assigned partitions.

use std::future::Future;

use buffer_actor::ResetTo;
use buffer_actor::messages::{AwaitPosition, NoPosition, Seek, SeekTo};
use coordinator_actor::OffsetAndMetadata;
use kafka_types::TopicPartition;

use super::ConsumerHandle;
use crate::backlog::{END, open_transaction};
use crate::error::{Error, Result};
use crate::facade::read_limit;

impl ConsumerHandle {
    /// The next offset to deliver; `None` if the consumer does not own the partition or is looking
    /// up its position. Reads local state.
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// if let Some(next) = consumer.position(&TopicPartition::new("orders", 0)) {
    ///     println!("the next poll continues at {next}");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.ports.shared.owned(partition)?.offsets().given
    }

    /// The high watermark in the latest Fetch response. While the partition is paused or waits for
    /// memory, it is looked up every `lag.refresh.interval.ms`. `None` until the first of those
    /// after the assignment. Reads local state.
    pub fn known_end(&self, partition: &TopicPartition) -> Option<i64> {
        let state = self.ports.shared.get(partition)?;
        state.known_end(END)
    }

    /// Whether the consumer has delivered all records that it can read. A transaction that was open
    /// at the last assignment or seek must end first, because committed records may follow it.
    ///
    /// `None` if the partition is not assigned, or until a Fetch response reports its end after the
    /// last assignment, reset or seek (except a forward seek within the buffered records). Does not
    /// wait, and does not need `enable.partition.eof`;
    /// [`Records::partition_eofs`](crate::Records::partition_eofs) reports the same condition as an
    /// event.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let assigned = consumer.assignment();
    /// let is_caught_up = !assigned.is_empty()
    ///     && assigned.iter().all(|partition| consumer.is_at_end(partition) == Some(true));
    /// # Ok(()) }
    /// ```
    pub fn is_at_end(&self, partition: &TopicPartition) -> Option<bool> {
        self.ports
            .shared
            .get(partition)?
            .is_at_end(read_limit(&self.config))
    }

    /// Whether the partition can deliver nothing until an open transaction ends.
    #[doc(hidden)]
    pub fn waits_for_transaction(&self, partition: &TopicPartition) -> bool {
        let limit = read_limit(&self.config);
        let state = self.ports.shared.get(partition);
        state.is_some_and(|state| open_transaction(&state, limit).is_some())
    }

    /// Offsets from the position to the [`known_end`](Self::known_end); Java's `currentLag`. `None`
    /// while either is unknown. Reads local state.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let known_lag: u64 = consumer
    ///     .assignment()
    ///     .iter()
    ///     .filter_map(|partition| consumer.current_lag(partition))
    ///     .sum();
    /// # Ok(()) }
    /// ```
    pub fn current_lag(&self, partition: &TopicPartition) -> Option<u64> {
        let end = self.known_end(partition)?;
        let position = self.position(partition)?;
        // The position can exceed the known end, for example after a seek.
        Some(u64::try_from(end.saturating_sub(position)).unwrap_or(0))
    }

    /// Like [`position`](Self::position), but waits up to `default.api.timeout.ms` for the lookup.
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let orders = TopicPartition::new("orders", 0);
    /// consumer.assign([orders.clone()]).await?;
    /// println!("starting at {}", consumer.await_position(&orders).await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::NoPosition`].
    pub fn await_position(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<i64>> + Send + 'static + use<> {
        let request = AwaitPosition {
            partition: partition.clone(),
            limit: self.config.default_api_timeout(),
        };
        // As a command, the request is handled after an earlier seek and before a later poll.
        let found = self.command(&self.ports.buffer, request);
        async move { Ok(found.await??) }
    }

    /// Sets the position of an assigned partition. Later polls continue from `offset`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer, failed: consumer_app::Record<'_>) -> consumer_app::Result<()> {
    /// // The next poll redelivers the failed record and those after it.
    /// consumer.seek(failed.topic_partition(), failed.offset()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// A target up to the end of the latest poll's records is validated against a new leader's log.
    /// If an unclean election has removed the record before it, polls continue from the divergence
    /// offset instead, so that no new record is skipped. To have any other target validated, use
    /// [`seek_with_epoch`](Self::seek_with_epoch).
    ///
    /// # Errors
    /// [`Error::NegativeOffset`]; [`Error::NoPosition`] if the partition is not assigned.
    pub fn seek(
        &self,
        partition: &TopicPartition,
        offset: i64,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.seek_offset(partition, offset, SeekTo::Offset(offset))
    }

    /// Like [`seek`](Self::seek), for externally stored offsets. Pass the
    /// [`leader_epoch`](crate::Record::leader_epoch) of the record before `offset`. If an unclean
    /// leader election has truncated the log below `offset`, the consumer detects it before
    /// delivering a record (KIP-320). It continues at the divergence offset or, with
    /// `auto.offset.reset=none`, `poll` returns
    /// [`PartitionError::LogTruncated`](crate::PartitionError::LogTruncated).
    ///
    /// ```
    /// # use consumer_app::TopicPartition;
    /// # async fn example(consumer: &consumer_app::Consumer, last_offset: i64, last_epoch: i32) -> consumer_app::Result<()> {
    /// // The database holds the offset and the leader epoch of the last processed record.
    /// let orders = TopicPartition::new("orders", 0);
    /// consumer.seek_with_epoch(&orders, last_offset + 1, last_epoch).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`seek`](Self::seek).
    pub fn seek_with_epoch(
        &self,
        partition: &TopicPartition,
        offset: i64,
        leader_epoch: i32,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let to = SeekTo::Behind(offset, leader_epoch);
        self.seek_offset(partition, offset, to)
    }

    /// Like [`seek_with_epoch`](Self::seek_with_epoch), for an offset from
    /// [`committed`](Self::committed) or your own store; without a leader epoch, like
    /// [`seek`](Self::seek). As in Java, the metadata is ignored, and a later
    /// [`commit`](Self::commit) does not include it.
    ///
    /// ```no_run
    /// # async fn example(consumer: consumer_app::Consumer) -> consumer_app::Result<()> {
    /// # let orders = consumer_app::TopicPartition::new("orders", 0);
    /// // Return to the group's committed offset.
    /// if let Some(committed) = &consumer.committed([&orders]).await?[&orders] {
    ///     consumer.seek_with_metadata(&orders, committed).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`seek`](Self::seek).
    pub fn seek_with_metadata(
        &self,
        partition: &TopicPartition,
        to: &OffsetAndMetadata,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let target = match to.leader_epoch {
            Some(epoch) => SeekTo::Behind(to.offset, epoch),
            None => SeekTo::Offset(to.offset),
        };
        self.seek_offset(partition, to.offset, target)
    }

    fn seek_offset(
        &self,
        partition: &TopicPartition,
        offset: i64,
        to: SeekTo,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let rejection = (offset < 0).then(|| Error::NegativeOffset {
            partition: partition.clone(),
            offset,
        });
        let sent = match rejection {
            Some(error) => Err(error),
            None => {
                let partition = partition.clone();
                Ok(self.command(&self.ports.buffer, Seek { partition, to }))
            }
        };
        async move { Ok(sent?.await?.map_err(NoPosition::from)?) }
    }

    /// Seeks to the log start offset and returns it.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for partition in consumer.assignment() {
    ///     let start = consumer.seek_to_beginning(&partition).await?;
    ///     println!("replaying {partition} from {start}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::NoPosition`] if the partition is not assigned or the offset was not found within
    /// `default.api.timeout.ms`.
    pub fn seek_to_beginning(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<i64>> + Send + 'static + use<> {
        self.seek_to(partition, ResetTo::Earliest)
    }

    /// Seeks to the current end offset and returns it. Records produced after this completes are
    /// delivered.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // Skip the backlog.
    /// for partition in consumer.assignment() {
    ///     consumer.seek_to_end(&partition).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`seek_to_beginning`](Self::seek_to_beginning).
    pub fn seek_to_end(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<i64>> + Send + 'static + use<> {
        self.seek_to(partition, ResetTo::Latest)
    }

    fn seek_to(
        &self,
        partition: &TopicPartition,
        end: ResetTo,
    ) -> impl Future<Output = Result<i64>> + Send + 'static + use<> {
        let seek = Seek {
            partition: partition.clone(),
            to: SeekTo::End(end),
        };
        let sought = self.command(&self.ports.buffer, seek);
        // This waits for the offset that the seek looks up.
        let found = self.await_position(partition);
        async move {
            sought.await?.map_err(NoPosition::from)?;
            found.await
        }
    }
}
