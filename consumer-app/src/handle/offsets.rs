//! Offset lookups (ListOffsets) for any partitions, assigned or not.

use std::collections::BTreeMap;
use std::future::Future;

use kafka_types::TopicPartition;
use metadata_actor::{ListAvailableOffsets, ListOffsets, ListedOffset, OffsetSpec, OffsetsUnknown};

use super::ConsumerHandle;
use crate::error::{Error, Result};

impl ConsumerHandle {
    /// Looks up offsets of any partitions, without changing positions. `None` means no such offset:
    /// no record that recent, an empty log, or nothing in tiered storage. Uses a separate
    /// connection, so it never waits for a fetch. Retries moved or unavailable leaders for up to
    /// `default.api.timeout.ms`.
    ///
    /// ```no_run
    /// # async fn example(consumer: consumer_app::Consumer) -> consumer_app::Result<()> {
    /// use consumer_app::{OffsetSpec, TopicPartition};
    ///
    /// let orders = TopicPartition::new("orders", 0);
    /// let listed = consumer.list_offsets([(orders.clone(), OffsetSpec::MaxTimestamp)]).await?;
    /// if let Some(newest) = listed[&orders] {
    ///     println!("the newest record is at {}, of {:?}", newest.offset, newest.timestamp);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::OffsetsUnknown`] with the partitions and the broker's error;
    /// [`Error::Unreachable`]; [`Error::BlankTopic`].
    pub fn list_offsets<I>(
        &self,
        wanted: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, Option<ListedOffset>>>>
    + Send
    + 'static
    + use<I>
    where
        I: IntoIterator<Item = (TopicPartition, OffsetSpec)>,
    {
        let wanted: BTreeMap<_, _> = wanted.into_iter().collect();
        let is_blank = wanted
            .keys()
            .any(|partition| partition.topic().trim().is_empty());
        let request = (!is_blank && !wanted.is_empty()).then(|| {
            self.ports
                .lookups
                .send(&self.ports.metadata, ListOffsets(wanted))
        });
        let status = self.ports.status.clone();
        async move {
            match request {
                None if is_blank => Err(Error::BlankTopic),
                None => Ok(BTreeMap::new()),
                Some(request) => Ok(request.await.map_err(|_| status.gone())??),
            }
        }
    }

    /// Looks up one offset of each partition. The result omits partitions that take much longer
    /// than the first.
    pub(crate) async fn available_offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let wanted = partitions.iter().map(|name| (name.clone(), spec));
        let listed = self
            .list_available_offsets(wanted.collect())
            .await?
            .into_iter();
        Ok(listed
            .filter_map(|(name, listed)| Some((name, listed?.offset)))
            .collect())
    }

    /// Like [`list_offsets`](Self::list_offsets), but may omit partitions, so that one without a
    /// leader does not delay the others.
    pub(crate) async fn list_available_offsets(
        &self,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<BTreeMap<TopicPartition, Option<ListedOffset>>> {
        let request = self.ports.metadata.send(ListAvailableOffsets::new(wanted));
        Ok(request.await.map_err(|_| self.ports.status.gone())??)
    }

    /// The first offset of each partition; Java's `beginningOffsets`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let partitions = consumer.partitions_for("orders").await?;
    /// for (partition, offset) in consumer.beginning_offsets(&partitions).await? {
    ///     println!("{partition} starts at {offset}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`list_offsets`](Self::list_offsets).
    pub fn beginning_offsets<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.ends(partitions, OffsetSpec::Earliest)
    }

    /// Each partition's high watermark. Every record that was committed before the call lies before
    /// it.
    ///
    /// To *start* at the end, use [`seek_to_end`](Self::seek_to_end) or [`OffsetSpec::Latest`], which
    /// do not skip the first records of an open transaction. The latter is Java's `endOffsets`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let partitions = consumer.partitions_for("orders").await?;
    /// for (partition, offset) in consumer.end_offsets(&partitions).await? {
    ///     println!("{partition} ends at {offset}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`list_offsets`](Self::list_offsets).
    pub fn end_offsets<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.ends(partitions, OffsetSpec::HighWatermark)
    }

    fn ends<'a, I>(
        &self,
        partitions: I,
        end: OffsetSpec,
    ) -> impl Future<Output = Result<BTreeMap<TopicPartition, i64>>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        let wanted: Vec<_> = partitions
            .into_iter()
            .map(|partition| (partition.clone(), end))
            .collect();
        let listed = self.list_offsets(wanted);
        async move {
            let listed = listed.await?.into_iter();
            // Every log has a start and an end offset, so the filter drops nothing.
            Ok(listed
                .filter_map(|(partition, end)| Some((partition, end?.offset)))
                .collect())
        }
    }

    /// Finds each partition's first record, if any, at or after a Unix time in milliseconds; Java's
    /// `offsetsForTimes`.
    ///
    /// ```
    /// # async fn example(consumer: &consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // Replay everything since 2026-01-01T00:00:00Z.
    /// let since = 1_767_225_600_000;
    /// let times = consumer.assignment().into_iter().map(|partition| (partition, since));
    /// for (partition, found) in consumer.offsets_for_times(times).await? {
    ///     if let Some(first) = found {
    ///         consumer.seek(&partition, first.offset).await?;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`list_offsets`](Self::list_offsets), and [`Error::NegativeTimestamp`].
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
        let times: Vec<_> = times.into_iter().collect();
        // A broker would interpret a negative timestamp as a special lookup, such as the start or
        // the end of the log.
        let negative = times.iter().find(|(_, timestamp)| *timestamp < 0).cloned();
        let sent = match negative {
            Some((partition, timestamp)) => Err(Error::NegativeTimestamp {
                partition,
                timestamp,
            }),
            None => {
                let wanted = times.into_iter();
                Ok(self.list_offsets(
                    wanted
                        .map(|(partition, timestamp)| (partition, OffsetSpec::Timestamp(timestamp)))
                        .collect::<Vec<_>>(),
                ))
            }
        };
        async move { sent?.await }
    }
}

impl From<OffsetsUnknown> for Error {
    fn from(unknown: OffsetsUnknown) -> Self {
        match unknown {
            OffsetsUnknown::Refused(partitions, error) => {
                Self::OffsetsUnknown { partitions, error }
            }
            OffsetsUnknown::Unreachable(source) => Self::Unreachable { source },
        }
    }
}
