//! The records that a poll returns, as borrowed views.

mod held;

use std::collections::BTreeMap;
use std::sync::Arc;

use buffer_actor::{CommittedOffset, FetchEpoch, PartitionEof, PartitionState};
use bytes::Bytes;
use coordinator_actor::OffsetAndMetadata;
use kafka_types::TopicPartition;
use record_batch::{
    BatchRun, DecodedBatch, Headers, OwnedRecord, RecordCursor, RunBatches, TimestampType,
};
use smallvec::SmallVec;

pub(crate) use self::held::HeldToken;

/// A record that borrows from its batch. It is `Copy` and does not allocate.
///
/// [Record types](crate#record-types) compares it with the others.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub(crate) state: &'a PartitionState,
    buffer: &'a Bytes,
    pub(crate) inner: record_batch::Record<'a>,
}

impl<'a> Record<'a> {
    /// The topic.
    pub fn topic(&self) -> &'a str {
        self.state.name().topic()
    }

    /// The partition index.
    pub fn partition(&self) -> i32 {
        self.state.name().partition()
    }

    /// Topic and partition.
    pub const fn topic_partition(&self) -> &'a TopicPartition {
        self.state.name()
    }

    /// The offset in the partition.
    pub fn offset(&self) -> i64 {
        self.inner.offset()
    }

    /// Unix time in milliseconds, or -1 if absent; see [`timestamp_type`](Self::timestamp_type).
    pub fn timestamp(&self) -> i64 {
        self.inner.timestamp()
    }

    /// Whether the producer or the broker set the timestamp.
    pub fn timestamp_type(&self) -> TimestampType {
        self.inner.timestamp_type()
    }

    /// The epoch of the leader that appended it, if its format has one (KIP-320).
    pub fn leader_epoch(&self) -> Option<i32> {
        self.inner.leader_epoch()
    }

    /// The key; `None` is null, as distinct from empty.
    pub fn key(&self) -> Option<&'a [u8]> {
        self.inner.key()
    }

    /// The value; `None` is null (a tombstone in a compacted topic), as distinct from empty.
    pub fn value(&self) -> Option<&'a [u8]> {
        self.inner.value()
    }

    /// The headers, parsed lazily, in order and including duplicate names.
    pub fn headers(&self) -> Headers<'a> {
        self.inner.headers()
    }

    /// Copies the record, so that it does not retain its batch.
    pub fn to_owned(self) -> OwnedRecord {
        self.inner.to_owned()
    }

    /// The value as shared bytes, without a copy. They retain the batch's buffer, which counts
    /// against `buffer.memory`; prefer [`to_owned`](Self::to_owned) for long-lived records.
    pub fn value_bytes(&self) -> Option<Bytes> {
        Some(self.buffer.slice_ref(self.inner.value()?))
    }
}

impl std::fmt::Debug for Record<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Record")
            .field("partition", &format_args!("{}", self.state.name()))
            .field("offset", &self.offset())
            .field("key", &self.key().map(|key| key.len()))
            .field("value", &self.value().map(|value| value.len()))
            .finish()
    }
}

/// Consecutive records of one partition that share a buffer.
#[derive(Debug, Clone)]
pub(crate) struct Chunk {
    pub(crate) state: Arc<PartitionState>,
    pub(crate) span: Span,
}

/// The records of a [`Chunk`].
#[derive(Debug, Clone)]
pub(crate) enum Span {
    /// Some records of one batch.
    Batch {
        batch: DecodedBatch,
        from: RecordCursor,
        to: RecordCursor,
    },
    /// Whole small batches.
    Run(BatchRun),
}

impl Chunk {
    pub(crate) fn len(&self) -> usize {
        match &self.span {
            Span::Batch { from, to, .. } => to.index().saturating_sub(from.index()),
            Span::Run(run) => run.records,
        }
    }

    /// The decompressed size of these records.
    pub(crate) fn bytes(&self) -> usize {
        match &self.span {
            Span::Batch { from, to, .. } => to.bytes().saturating_sub(from.bytes()),
            Span::Run(run) => run.record_bytes,
        }
    }
}

/// A poll's move of one partition's position.
#[derive(Debug, Clone)]
pub(crate) struct Advance {
    pub(crate) state: Arc<PartitionState>,
    /// Shows whether a seek has followed the delivery.
    pub(crate) epoch: FetchEpoch,
    pub(crate) next: CommittedOffset,
}

/// A saved length of [`Records`], for counting or removing later additions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Mark {
    chunks: usize,
    len: usize,
    bytes: usize,
}

/// The records of one poll, grouped by partition and in offset order.
///
/// They can outlive the consumer, move to other threads and be iterated repeatedly. They count
/// against `buffer.memory` until dropped.
#[derive(Debug, Clone, Default)]
pub struct Records {
    /// At the log end, a poll returns one chunk.
    chunks: SmallVec<[Chunk; 1]>,
    len: usize,
    bytes: usize,
    next_offsets: SmallVec<[Advance; 1]>,
    pub(crate) eofs: Vec<PartitionEof>,
    pub(crate) held: Option<HeldToken>,
}

impl Records {
    pub(crate) fn push(&mut self, chunk: Chunk) {
        self.len += chunk.len();
        self.bytes += chunk.bytes();
        self.chunks.push(chunk);
    }

    /// The timestamp of the first record since `mark`.
    pub(crate) fn timestamp_at(&self, mark: Mark) -> Option<i64> {
        Some(
            RecordsIter::over(&self.chunks[mark.chunks..])
                .next()?
                .timestamp(),
        )
    }

    /// The first record, and the assignment under which it was delivered.
    pub(crate) fn first(&self) -> Option<(&Arc<PartitionState>, Record<'_>)> {
        Some((&self.chunks.first()?.state, self.iter().next()?))
    }

    /// Saves the current length.
    pub(crate) fn mark(&self) -> Mark {
        Mark {
            chunks: self.chunks.len(),
            len: self.len,
            bytes: self.bytes,
        }
    }

    /// Removes the records that were pushed after `mark`.
    pub(crate) fn truncate(&mut self, mark: Mark) {
        self.chunks.truncate(mark.chunks);
        self.len = mark.len;
        self.bytes = mark.bytes;
    }

    /// The number and the bytes of the records that were pushed after `mark`.
    pub(crate) const fn pushed_since(&self, mark: Mark) -> (usize, usize) {
        (self.len - mark.len, self.bytes - mark.bytes)
    }

    /// Records that this poll moved a partition's position to `next`, after a batch of
    /// `leader_epoch`. A poll calls it at most once per partition.
    pub(crate) fn moved(
        &mut self,
        state: &Arc<PartitionState>,
        epoch: FetchEpoch,
        next: i64,
        leader_epoch: Option<i32>,
    ) {
        let next = CommittedOffset {
            offset: next,
            leader_epoch,
        };
        let state = Arc::clone(state);
        self.next_offsets.push(Advance { state, epoch, next });
    }

    /// Whether this poll moved a position, even without a record: past control batches, or batches
    /// emptied by compaction.
    pub(crate) fn has_moved(&self) -> bool {
        !self.next_offsets.is_empty()
    }

    /// The record count.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no records, as after a poll that timed out or only skipped transaction
    /// markers or compacted batches.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All records.
    pub fn iter(&self) -> RecordsIter<'_> {
        RecordsIter::over(&self.chunks)
    }

    /// The offsets to commit once these records are processed (KIP-1094). Includes each partition
    /// that this poll advanced, even if only past transaction markers or compacted offsets. Omits
    /// the others, whose earlier records may still be in progress.
    pub fn next_offsets(&self) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
        let moved = self.next_offsets.iter();
        moved
            .map(|Advance { state, next, .. }| {
                let next = OffsetAndMetadata {
                    leader_epoch: next.leader_epoch,
                    ..next.offset.into()
                };
                (state.name().clone(), next)
            })
            .collect()
    }

    /// Each partition that this poll has advanced, with the offset of its first record if it has
    /// one.
    pub(crate) fn advances(&self) -> impl Iterator<Item = (&Advance, Option<i64>)> {
        let firsts = self
            .chunks
            .chunks(1)
            .rev()
            .filter_map(|chunk| RecordsIter::over(chunk).next());
        let mut first_offsets = BTreeMap::new();
        first_offsets.extend(firsts.map(|record| (record.topic_partition(), record.offset())));
        self.next_offsets
            .iter()
            .map(move |advance| (advance, first_offsets.get(advance.state.name()).copied()))
    }

    /// With `enable.partition.eof=true`, the partitions that are
    /// [at their end](crate::ConsumerHandle::is_at_end). Handle them after the records of this
    /// poll, which may have none.
    ///
    /// A partition is reported once each time it reaches the end: after its assignment, even if it
    /// is empty, after a seek, and after further records. A paused partition is reported when it is
    /// resumed. This is rdkafka's `KafkaError::PartitionEOF`, but not an error. An empty poll does
    /// not imply the end: the broker may be slow or throttle the client.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let mut unfinished = consumer.partitions_for("orders").await?;
    /// consumer.assign(unfinished.clone()).await?;
    /// while !unfinished.is_empty() {
    ///     let records = consumer.poll(std::time::Duration::from_secs(1)).await?;
    ///     for record in &records {
    ///         println!("{:?}", record.value());
    ///     }
    ///     for eof in records.partition_eofs() {
    ///         unfinished.retain(|partition| *partition != eof.partition);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn partition_eofs(&self) -> &[PartitionEof] {
        &self.eofs
    }

    /// Splits the records by partition, for parallel work.
    pub fn by_partition(self) -> impl Iterator<Item = PartitionRecords> {
        let mut partitions: Vec<PartitionRecords> = Vec::new();
        for chunk in self.chunks {
            match partitions.last_mut() {
                Some(last) if last.partition == *chunk.state.name() => last.chunks.push(chunk),
                _ => partitions.push(PartitionRecords {
                    partition: chunk.state.name().clone(),
                    chunks: vec![chunk],
                    _held: self.held.clone(),
                }),
            }
        }
        partitions.into_iter()
    }
}

impl<'a> IntoIterator for &'a Records {
    type Item = Record<'a>;
    type IntoIter = RecordsIter<'a>;

    fn into_iter(self) -> RecordsIter<'a> {
        self.iter()
    }
}

impl Records {
    /// Converts records that all belong to `partition`.
    pub(crate) fn into_partition(self, partition: TopicPartition) -> PartitionRecords {
        PartitionRecords {
            partition,
            chunks: self.chunks.into_vec(),
            _held: self.held,
        }
    }
}

/// Iterates over [`Records`].
#[derive(Debug, Clone)]
pub struct RecordsIter<'a> {
    chunks: std::slice::Iter<'a, Chunk>,
    /// The remaining batches of the current chunk.
    run: RunBatches<'a>,
    current: Option<Current<'a>>,
}

#[derive(Clone)]
struct Current<'a> {
    state: &'a PartitionState,
    buffer: &'a Bytes,
    records: record_batch::Records<'a>,
}

/// Omits the buffer, whose data must not reach a log.
impl std::fmt::Debug for Current<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Current")
            .field("partition", &self.state.name())
            .field("records", &self.records)
            .finish_non_exhaustive()
    }
}

impl<'a> RecordsIter<'a> {
    pub(crate) fn over(chunks: &'a [Chunk]) -> Self {
        Self {
            chunks: chunks.iter(),
            run: RunBatches::default(),
            current: None,
        }
    }

    /// Moves to the next batch. It is not inlined, so that the rest of `next` is small enough for
    /// the caller's loop.
    #[inline(never)]
    fn advance(&mut self) -> Option<()> {
        if let Some(current) = &mut self.current
            && let Some(records) = self.run.next()
        {
            current.records = records;
            return Some(());
        }
        let chunk = self.chunks.next()?;
        let (buffer, records) = match &chunk.span {
            Span::Batch { batch, from, to } => (batch.bytes(), batch.records_between(*from, *to)),
            Span::Run(run) => {
                self.run = run.batches();
                (run.bytes(), self.run.next()?)
            }
        };
        self.current = Some(Current {
            state: &chunk.state,
            buffer,
            records,
        });
        Some(())
    }
}

impl<'a> Iterator for RecordsIter<'a> {
    type Item = Record<'a>;

    // A function call would pass each record through memory, which costs more than all other work
    // per record.
    #[inline(always)]
    fn next(&mut self) -> Option<Record<'a>> {
        loop {
            if let Some(current) = &mut self.current
                && let Some(inner) = current.records.next()
            {
                return Some(Record {
                    state: current.state,
                    buffer: current.buffer,
                    inner,
                });
            }
            self.advance()?;
        }
    }
}

/// The records of one partition of a poll. `Send + Sync + 'static`.
#[derive(Debug, Clone)]
pub struct PartitionRecords {
    partition: TopicPartition,
    chunks: Vec<Chunk>,
    _held: Option<HeldToken>,
}

impl PartitionRecords {
    /// The partition.
    pub const fn topic_partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The records in offset order.
    pub fn iter(&self) -> RecordsIter<'_> {
        RecordsIter::over(&self.chunks)
    }

    /// The record count.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Chunk::len).sum()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
