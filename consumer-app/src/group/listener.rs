//! The listener through which an application reacts to a rebalance.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use buffer_actor::PartitionState;
use coordinator_actor::{GroupMetadata, OffsetAndMetadata, Offsets, RebalanceEvent};
use kafka_types::TopicPartition;
use metadata_actor::ListedOffset;

use crate::error::Result;
use crate::handle::ConsumerHandle;

/// Callbacks for assignment changes; see
/// [`ConsumerBuilder::rebalance_listener`](crate::ConsumerBuilder::rebalance_listener).
///
/// They run inside [`poll`](crate::Consumer::poll) and [`close`](crate::Consumer::close), between
/// the last record of the old assignment and the first of the new one. As in Java, the poll waits
/// for them beyond its timeout, and a call that exceeds `max.poll.interval.ms` removes the member
/// from the group. If the poll is dropped, the next one continues the same call.
///
/// ```
/// use consumer_app::{RebalanceContext, RebalanceListener, TopicPartition};
///
/// struct Flush;
///
/// impl RebalanceListener for Flush {
///     async fn revoked(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
///         // Flush the results for these partitions before the commit.
///         if let Err(error) = context.commit().await {
///             eprintln!("not committed: {error}; {partitions:?} will be redelivered");
///         }
///     }
/// }
/// ```
pub trait RebalanceListener: Send + Sync + 'static {
    /// Called with the newly assigned partitions, possibly none. You can seek them here.
    fn assigned(
        &self,
        context: &RebalanceContext,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = ()> + Send {
        let _ = (context, partitions);
        async {}
    }

    /// Called before these partitions are released. No more of their records are delivered, but you
    /// can still commit.
    ///
    /// `close` calls it too. A [`commit`](RebalanceContext::commit) then covers **the whole last
    /// batch, even if its processing failed**. To avoid that, [store
    /// offsets](ConsumerHandle::store_offset) or seek back before closing.
    fn revoked(
        &self,
        context: &RebalanceContext,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = ()> + Send {
        let _ = (context, partitions);
        async {}
    }

    /// Called after removal from the group. Another member may already own these partitions, so
    /// commits fail. Calls [`revoked`](Self::revoked) by default.
    fn lost(
        &self,
        context: &RebalanceContext,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = ()> + Send {
        self.revoked(context, partitions)
    }
}

/// The operations available to a [`RebalanceListener`].
#[derive(Debug, Clone)]
pub struct RebalanceContext {
    handle: ConsumerHandle,
    /// The partitions that are being revoked or were lost.
    revoked: Arc<[Arc<PartitionState>]>,
}

impl RebalanceContext {
    pub(super) fn new(handle: ConsumerHandle, revoked: Vec<Arc<PartitionState>>) -> Self {
        Self {
            handle,
            revoked: revoked.into(),
        }
    }

    /// The assigned partitions, unordered.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.handle.assignment()
    }

    /// The next offset to deliver, also for a partition being revoked; `None` during its lookup.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        let revoked = self.revoked.iter().find(|state| state.name() == partition);
        match revoked {
            Some(state) => state.offsets().given,
            None => self.handle.position(partition),
        }
    }

    /// As [`ConsumerHandle::commit`], including partitions being revoked.
    ///
    /// # Errors
    /// As that method.
    pub fn commit(&self) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.handle.commit()
    }

    /// As [`ConsumerHandle::commit_offsets`].
    ///
    /// # Errors
    /// As that method.
    pub fn commit_offsets(
        &self,
        offsets: Offsets,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.handle.commit_offsets(offsets)
    }

    /// As [`ConsumerHandle::committed`].
    ///
    /// # Errors
    /// As that method.
    pub fn committed<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, Option<OffsetAndMetadata>>>>
    + Send
    + 'static
    + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.handle.committed(partitions)
    }

    /// As [`ConsumerHandle::group_metadata`], which has the member id.
    ///
    /// # Errors
    /// As that method.
    pub fn group_metadata(
        &self,
    ) -> impl Future<Output = Result<GroupMetadata>> + Send + 'static + use<> {
        self.handle.group_metadata()
    }

    /// As [`ConsumerHandle::beginning_offsets`].
    ///
    /// # Errors
    /// As that method.
    pub fn beginning_offsets<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.handle.beginning_offsets(partitions)
    }

    /// As [`ConsumerHandle::end_offsets`].
    ///
    /// # Errors
    /// As that method.
    pub fn end_offsets<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.handle.end_offsets(partitions)
    }

    /// As [`ConsumerHandle::offsets_for_times`].
    ///
    /// # Errors
    /// As that method.
    pub fn offsets_for_times<I>(
        &self,
        times: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, Option<ListedOffset>>>>
    + Send
    + 'static
    + use<I>
    where
        I: IntoIterator<Item = (TopicPartition, i64)>,
    {
        self.handle.offsets_for_times(times)
    }

    /// As [`ConsumerHandle::seek`].
    ///
    /// # Errors
    /// As that method.
    pub fn seek(
        &self,
        partition: &TopicPartition,
        offset: i64,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.handle.seek(partition, offset)
    }

    /// As [`ConsumerHandle::seek_with_epoch`].
    ///
    /// # Errors
    /// As that method.
    pub fn seek_with_epoch(
        &self,
        partition: &TopicPartition,
        offset: i64,
        leader_epoch: i32,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.handle.seek_with_epoch(partition, offset, leader_epoch)
    }

    /// As [`ConsumerHandle::seek_with_metadata`].
    ///
    /// # Errors
    /// As that method.
    pub fn seek_with_metadata(
        &self,
        partition: &TopicPartition,
        to: &OffsetAndMetadata,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.handle.seek_with_metadata(partition, to)
    }

    /// As [`ConsumerHandle::seek_to_beginning`].
    ///
    /// # Errors
    /// As that method.
    pub fn seek_to_beginning(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<i64>> + Send + 'static + use<> {
        self.handle.seek_to_beginning(partition)
    }

    /// As [`ConsumerHandle::seek_to_end`].
    ///
    /// # Errors
    /// As that method.
    pub fn seek_to_end(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<i64>> + Send + 'static + use<> {
        self.handle.seek_to_end(partition)
    }

    /// As [`ConsumerHandle::pause`].
    ///
    /// # Errors
    /// As that method.
    pub fn pause<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.handle.pause(partitions)
    }

    /// As [`ConsumerHandle::resume`].
    ///
    /// # Errors
    /// As that method.
    pub fn resume<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.handle.resume(partitions)
    }
}

/// A listener call in progress. It outlives a dropped poll.
pub(crate) type Callback = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A type-erased [`RebalanceListener`].
pub(crate) trait Callbacks: Send + Sync {
    /// Returns the work that must precede [`call`](Self::call), such as the drain of revoked
    /// partitions. Unlike the call, it runs while polls deliver records, so the partitions that
    /// stay are not delayed. The event is confirmed only after both.
    ///
    /// No record is delivered between its end and the call. For an `Assigned` event, the poll's
    /// receiver must decline the records of the new partitions until then.
    fn prepare(self: Arc<Self>, _event: &RebalanceEvent) -> Option<Callback> {
        None
    }

    /// Runs inside a poll, which delivers nothing meanwhile.
    fn call(self: Arc<Self>, context: RebalanceContext, event: RebalanceEvent) -> Callback;
}

impl<L: RebalanceListener> Callbacks for L {
    fn call(self: Arc<Self>, context: RebalanceContext, event: RebalanceEvent) -> Callback {
        Box::pin(async move {
            match event {
                RebalanceEvent::Checkpoint => {}
                RebalanceEvent::Assigned(partitions) => self.assigned(&context, &partitions).await,
                RebalanceEvent::Revoked(partitions) => self.revoked(&context, &partitions).await,
                RebalanceEvent::Lost(partitions) => self.lost(&context, &partitions).await,
            }
        })
    }
}
