//! Delivers each partition through a stream of its own.
//!
//! The [`driver`] polls the consumer whenever the application polls the outer stream. It delivers a
//! partition's records only while that partition's stream is waiting, into the stream's [`slot`];
//! until then they stay leased. Commits carry only stored offsets, and a stream stores its position
//! when it requests the next item, so that no commit covers an item that another task is still
//! processing. [`handover`] makes a revocation wait for the streams, and [`stuck`] finds those that
//! make no progress.

mod driver;
mod handover;
mod slot;
mod stuck;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, FusedStream, Stream, StreamExt};
use kafka_types::TopicPartition;

use self::driver::Driver;
use self::slot::Slot;
use crate::{Consumer, ConsumerHandle, Records, Result};

impl Consumer {
    /// Converts the consumer into a stream that yields a [`PartitionStream`] for each partition
    /// that is assigned to it, like rdkafka's `split_partition_queue`. A slow partition then does
    /// not delay the others.
    ///
    /// **Keep polling this stream.** It does the work of [`poll`](Self::poll): it fills the
    /// partitions' streams, runs rebalances and counts for `max.poll.interval.ms`. It yields the
    /// errors of `poll` and continues, and it ends after [`Error::Failed`](crate::Error::Failed) or
    /// a close through a [`handle`](Self::handle). Dropping it drops the consumer.
    ///
    /// A revocation or a close ends a partition's stream, and waits up to `drain_timeout` for you
    /// to drop it. That wait is limited to half of `max.poll.interval.ms`, and the streams that
    /// stay continue during it. The [`RebalanceListener`](crate::RebalanceListener) and the last
    /// automatic commit follow.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use futures_util::StreamExt;
    ///
    /// # async fn example(consumer: consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer.subscribe(["orders"]).await?;
    /// let mut partitions = consumer.into_partition_streams(Duration::from_secs(30));
    /// while let Some(partition) = partitions.next().await {
    ///     let mut partition = match partition {
    ///         Ok(partition) => partition,
    ///         Err(error) if error.needs_operator() => return Err(error),
    ///         Err(_) => continue,
    ///     };
    ///     tokio::spawn(async move {
    ///         while let Some(records) = partition.next().await {
    ///             println!("{} records of {}", records.len(), partition.topic_partition());
    ///         }
    ///     });
    /// }
    /// # Ok(()) }
    /// ```
    #[doc(alias = "split_partition_queue")]
    pub fn into_partition_streams(
        self,
        drain_timeout: Duration,
    ) -> impl Stream<Item = Result<PartitionStream>> + Send + Unpin + 'static {
        let driver = Driver::new(self, drain_timeout);
        let streams = stream::unfold(driver, async |mut driver| {
            let item = driver.next().await?;
            Some((item, driver))
        });
        streams.fuse().boxed()
    }
}

/// The records of one partition during one assignment; see [`Consumer::into_partition_streams`].
///
/// An item has up to `max.poll.records` records. With `enable.partition.eof`, it may hold only
/// [`partition_eofs`](Records::partition_eofs). The stream ends when the partition is revoked, lost
/// or unassigned, or when the consumer closes. Dropping the future of `next` loses no record.
///
/// Requesting an item marks the previous one as processed, unless `enable.auto.offset.store=false`.
/// Automatic commits and [`commit`](crate::ConsumerHandle::commit) cover only such items.
///
/// If the stream is dropped before its end, as when its task panics, the consumer yields a new one
/// after a second, which repeats the unprocessed records. It does not while you have
/// [paused](crate::ConsumerHandle::pause) the partition. The new stream honours a seek, also one
/// from another thread. If the first unprocessed record has been deleted, it resumes at the log
/// start.
#[must_use = "a partition's records are delivered only while its stream is polled"]
pub struct PartitionStream {
    slot: Arc<Slot>,
    consumer: ConsumerHandle,
    has_ended: bool,
}

impl PartitionStream {
    /// The partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        self.slot.partition().name()
    }

    /// Like [`ConsumerHandle::store_next_offset`], for this assignment of the partition only. A
    /// late call therefore cannot move the offset of a later assignment back. It works after the
    /// end of the stream, until the partition is released.
    ///
    /// # Errors
    /// As that method.
    pub fn store_next_offset(&self, next_offset: i64) -> Result<()> {
        let partition = self.topic_partition();
        let owned = self.consumer.ports.shared.owned(partition);
        let own = owned.filter(|owned| Arc::ptr_eq(owned, self.slot.partition()));
        self.consumer.store_next_in(partition, own, next_offset)
    }
}

impl Stream for PartitionStream {
    type Item = Records;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Records>> {
        let polled = self.slot.poll_next(task.waker());
        self.has_ended = matches!(polled, Poll::Ready(None));
        polled
    }
}

impl FusedStream for PartitionStream {
    fn is_terminated(&self) -> bool {
        self.has_ended
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        self.slot.mark_dropped();
    }
}

impl std::fmt::Debug for PartitionStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PartitionStream")
            .field(self.topic_partition())
            .finish()
    }
}
