//! A batch in wire format, and the callers that wait for its records.
//!
//! A record is encoded when it is appended. Each attempt adds only the header, so a retry sends the
//! same bytes.
//!
//! A *set* is the records that one caller waits for: those of a `send_all` call or of a processor's
//! transaction, or an application's consecutive records for one partition. A [`Run`] is the part of
//! a set that is consecutive in one batch.
//!
//! An application gets a *receipt* for each record, which is the future of its result. An *output*
//! is a record that a processor writes for an input record, which the output's *ticket* names. All
//! outputs with tickets form one set. A *list* is the records of a `send_all` call or of a
//! processor's transaction.

mod encoded;
mod indices;
#[cfg(any(test, feature = "test-fuzz"))]
#[cfg_attr(
    not(feature = "test-fuzz"),
    expect(unreachable_pub, reason = "the feature exports the check")
)]
pub(crate) mod rebuilds;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use record_batch::Compression;
use record_batch::encode::{BatchFields, HEADER_BYTES, write_record};

pub(crate) use self::encoded::Encoded;
pub use self::encoded::FailedRecord;
pub(crate) use self::indices::Indices;
use super::CallId;
use super::chunks::{BatchPool, Chunks, Growth};
use super::pipeline::Sent;
use super::queue::Queue;
use crate::intake::results::Promise;
use crate::{Placement, Ticket, View};

/// The memory of a batch, of a run and of a set's receipts, apart from the records. It includes the
/// spare room in their lists, and the queue that a batch may have to itself. A list of runs starts
/// with room for four.
const BATCH_OVERHEAD: usize =
    size_of::<Batch>() + size_of::<Sent>() + 4 * size_of::<Run>() + size_of::<Queue>();
const RUN_OVERHEAD: usize = 2 * size_of::<Run>();
const RECEIPTS_OVERHEAD: usize = 256;

/// The records of a run share the deadline of the first, so they expire at most this much too
/// early.
const RUN_TIME: Duration = Duration::from_millis(10);

/// Records of one set that have no result yet, and that are consecutive in their batch.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub(crate) set: CallId,
    /// An application's receipts. Without them, the set is a list or a processor's outputs.
    pub(crate) receipts: Option<Arc<Promise>>,
    /// The indices of the records in the set. An output's index is that of its ticket in the batch.
    pub(crate) indices: Indices,
    /// The index of the first record in the batch.
    pub(crate) position: usize,
    /// When the first record was admitted. The deadline and the linger count from then.
    pub(crate) admitted: Instant,
    /// How the records' partition is chosen. Their bytes do not say that, and the records may have
    /// to move to another partition or be returned with an error.
    pub(super) placement: Placement,
    /// Whether the caller has set the timestamps.
    is_timestamped: bool,
    /// Whether this run has the last record of its set, so that another record may extend the set.
    /// It is `false` once the run has been divided or moved to another batch.
    pub(super) ends_set: bool,
}

impl Run {
    pub(crate) const fn count(&self) -> usize {
        self.indices.len()
    }

    /// Whether these are an application's records, which are written at most once. Any other may be
    /// repeated, because its caller promises at-least-once delivery.
    pub(super) const fn is_at_most_once(&self) -> bool {
        self.receipts.is_some()
    }

    /// Whether the records of `next` are recent enough for this run, and have the same properties
    /// apart from those in their bytes.
    pub(super) fn takes(&self, next: &Self) -> bool {
        self.placement == next.placement
            && self.is_timestamped == next.is_timestamped
            && next.admitted < self.admitted + RUN_TIME
    }

    /// A run of only the record that follows the first `skipped` ones.
    fn single(&self, skipped: usize) -> Self {
        Self {
            indices: Indices::single(self.indices.at(skipped)),
            position: self.position + skipped,
            receipts: self.receipts.clone(),
            ends_set: false,
            ..*self
        }
    }
}

/// A record that is to be appended to a batch.
pub(super) struct Entry<'a> {
    /// The record. Its timestamp is always set.
    pub(super) record: View<'a>,
    /// A run of only this record. `Batch::push` sets its position.
    pub(super) run: Run,
    /// Set for a processor's output.
    pub(super) ticket: Option<Ticket>,
}

impl<'a> Entry<'a> {
    /// The record at `index` in `set`. `wall` is the time in milliseconds since 1970.
    pub(super) fn new(
        mut record: View<'a>,
        set: CallId,
        index: usize,
        (now, wall): super::Time,
    ) -> Self {
        let run = Run {
            set,
            receipts: None,
            indices: Indices::single(index),
            position: 0,
            admitted: now,
            placement: record.placement,
            is_timestamped: record.timestamp.is_some(),
            ends_set: false,
        };
        record.timestamp.get_or_insert(wall);
        Self {
            record,
            run,
            ticket: None,
        }
    }
}

/// Identifies a batch. A rebuild creates batches with new ids, so an id always stands for the same
/// records once its batch is closed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BatchId(u64);

impl BatchId {
    pub(super) const fn successor(self) -> Self {
        Self(self.0 + 1)
    }
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    id: BatchId,
    /// The records without a result, in order. The others stay in the bytes until the batch is
    /// rebuilt.
    runs: VecDeque<Run>,
    /// The ticket of each of a processor's outputs in this batch, so that an output needs no run of
    /// its own.
    tickets: Vec<Ticket>,
    /// Whether some records in the bytes have a result already, and so belong to no run.
    has_gaps: bool,
    /// The encoded records, without the batch's header.
    chunks: Chunks,
    /// The fields of the header, which is encoded for each attempt.
    fields: BatchFields,
    /// The size of the records before compression.
    uncompressed_bytes: usize,
    /// The memory that is counted for this batch apart from the bytes of its records.
    overhead: usize,
    /// The batch's bytes, once the errors of its failed records refer to them.
    shared_with_errors: Option<Arc<Encoded>>,
    /// Whether the batch takes no further record.
    pub(super) is_closed: bool,
}

impl Batch {
    pub(super) fn new(pool: &mut BatchPool) -> Self {
        Self {
            id: pool.next_id(),
            ..Self::default()
        }
    }

    /// Stands in for the batch of a record that fails before it is encoded.
    pub(super) fn without_records(ticket: Option<Ticket>) -> Self {
        Self {
            tickets: Vec::from_iter(ticket),
            ..Self::default()
        }
    }

    pub(super) const fn id(&self) -> BatchId {
        self.id
    }

    pub(super) const fn runs(&self) -> &VecDeque<Run> {
        &self.runs
    }

    /// The number of records in the bytes.
    pub(super) const fn len(&self) -> usize {
        self.fields.record_count as usize
    }

    /// Whether some records in the bytes have a result already, because they have expired or were
    /// withdrawn or rejected.
    pub(super) const fn has_gaps(&self) -> bool {
        self.has_gaps
    }

    pub(super) const fn size(&self) -> usize {
        HEADER_BYTES + self.chunks.len()
    }

    pub(super) const fn uncompressed_size(&self) -> usize {
        HEADER_BYTES + self.uncompressed_bytes
    }

    /// What the batch counts against `buffer.memory`. A compressed batch counts with its original
    /// size, which a rebuild or the return of its records needs again.
    pub(super) fn memory(&self) -> usize {
        self.overhead + self.chunks.capacity().max(self.uncompressed_bytes)
    }

    /// Whether a record of `size` bytes may be appended.
    pub(super) const fn has_room(&self, size: usize, limit: usize) -> bool {
        !self.is_closed && self.size() + size <= limit
    }

    /// The most memory that an application's record of `size` bytes adds to `batch`, or takes in a
    /// new one. A record that `starts_set` also needs a run and the state of the set's receipts.
    pub(super) fn cost(batch: Option<&Self>, size: usize, starts_set: bool) -> usize {
        let buffers = match batch {
            Some(batch) => batch.chunks.growth(size),
            None => BATCH_OVERHEAD + size,
        };
        if starts_set {
            buffers + RUN_OVERHEAD + RECEIPTS_OVERHEAD
        } else {
            buffers
        }
    }

    /// Counts the memory of a run that one of this batch's records will need once it moves to its
    /// partition, and returns that memory. A batch without a partition can fill only half of
    /// `buffer.memory`, which leaves enough for the spare room in the lists.
    pub(super) const fn reserve_run(&mut self) -> usize {
        self.overhead += size_of::<Run>();
        size_of::<Run>()
    }

    /// Encodes a record at the end of the batch. It extends the last run if possible, and otherwise
    /// begins a new one.
    pub(super) fn push(&mut self, pool: &mut BatchPool, entry: Entry<'_>) {
        let record = entry.record;
        let mut run = entry.run;
        let fields = &mut self.fields;
        let timestamp = record.timestamp.unwrap_or_default();
        let at = fields.record_count;
        if at == 0 {
            fields.base_timestamp = timestamp;
            fields.max_timestamp = timestamp;
            self.overhead = BATCH_OVERHEAD;
        }
        fields.max_timestamp = fields.max_timestamp.max(timestamp);
        fields.last_offset_delta = at;
        fields.record_count = at + 1;
        let delta = timestamp.wrapping_sub(fields.base_timestamp);
        // Only a processor's output has a ticket. `Growth` explains why its buffers differ.
        let growth = match entry.ticket {
            Some(_) => Growth::Blocks,
            None => Growth::Doubling,
        };
        let put = self.chunks.appender(pool, record.size(), growth);
        write_record(put, delta, at, record.key, record.value, record.headers);
        self.uncompressed_bytes = self.chunks.len();

        // An output's index is that of its ticket in this batch, so it changes with each rebuild.
        if let Some(ticket) = entry.ticket {
            run.indices = Indices::single(self.tickets.len());
            self.tickets.push(ticket);
        }
        let index = run.indices.first();
        if let Some(last) = self.runs.back_mut()
            && last.set == run.set
            && last.indices.last() < index
            && last.takes(&run)
        {
            self.overhead += last.indices.push(index);
            return;
        }
        self.overhead += RUN_OVERHEAD;
        // A new run that ends its set is also the set's first, so the receipts are counted here.
        if run.ends_set {
            self.overhead += RECEIPTS_OVERHEAD;
        }
        run.position = at as usize;
        self.runs.push_back(run);
    }

    /// Removes the runs that are to get a result.
    pub(super) fn take_where(&mut self, is_taken: impl Fn(&Run) -> bool) -> Vec<Run> {
        let (taken, kept): (Vec<_>, _) = self.runs.drain(..).partition(is_taken);
        self.runs = kept.into();
        self.taken(taken)
    }

    /// Like [`take_where`](Self::take_where), but stops at the first run that stays.
    pub(super) fn take_while(&mut self, is_taken: impl Fn(&Run) -> bool) -> Vec<Run> {
        let count = self.runs.iter().take_while(|run| is_taken(run)).count();
        let taken = self.runs.drain(..count).collect();
        self.taken(taken)
    }

    /// Removes the runs of the first `count` records that have no result.
    pub(super) fn take_first(&mut self, count: usize) -> Vec<Run> {
        self.separate();
        let taken = self.runs.drain(..count.min(self.runs.len())).collect();
        self.taken(taken)
    }

    pub(super) fn take_all(&mut self) -> Vec<Run> {
        let taken = std::mem::take(&mut self.runs).into();
        self.taken(taken)
    }

    /// Removes the outputs with these tickets.
    pub(super) fn take_outputs(&mut self, tickets: &BTreeSet<Ticket>) -> Vec<Run> {
        let is_wanted = Vec::from_iter(self.tickets.iter().map(|own| tickets.contains(own)));
        if !is_wanted.contains(&true) {
            return Vec::new();
        }
        self.separate();
        self.take_where(|run| run.set == CallId::OUTPUTS && is_wanted[run.indices.first()])
    }

    /// Whether all its records are a processor's outputs.
    pub(super) const fn has_only_outputs(&self) -> bool {
        self.tickets.len() == self.len()
    }

    /// The tickets of the outputs that have no result, in order.
    pub(super) fn pending_tickets(&self) -> impl Iterator<Item = Ticket> {
        self.runs.iter().flat_map(|run| self.tickets(run)).copied()
    }

    /// The tickets of a run that is or was in this batch; none unless it has a processor's outputs.
    pub(super) fn tickets(&self, run: &Run) -> &[Ticket] {
        match run.set {
            CallId::OUTPUTS => &self.tickets[run.indices.first()..=run.indices.last()],
            _ => &[],
        }
    }

    /// Gives each record a run of its own, so that any of them can be taken.
    pub(super) fn separate(&mut self) {
        let parts = |run: Run| (0..run.count()).map(move |skipped| run.single(skipped));
        self.runs = self.runs.drain(..).flat_map(parts).collect();
    }

    /// Notes that `runs` have been removed, and returns them. A batch with gaps takes no further
    /// record.
    const fn taken(&mut self, runs: Vec<Run>) -> Vec<Run> {
        if !runs.is_empty() {
            self.has_gaps = true;
        }
        if self.has_gaps {
            self.is_closed = true;
        }
        runs
    }

    /// Decodes the records of `runs`, which are or were in this batch, in order.
    pub(super) fn read<'a>(
        &self,
        topic: &Arc<str>,
        runs: impl IntoIterator<Item = &'a Run>,
        mut visit: impl FnMut(Entry<'_>),
    ) {
        let decoded = encoded::decode(&self.fields, &self.chunks.parts());
        let mut records = decoded.records();
        let mut position = 0;
        for run in runs {
            // The records between two runs are skipped.
            let own = records.by_ref().skip(run.position - position);
            for (index, stored) in (0..run.count()).zip(own) {
                let record = View {
                    topic,
                    placement: run.placement,
                    timestamp: Some(stored.timestamp()),
                    key: stored.key(),
                    value: stored.value(),
                    headers: &encoded::headers(&stored),
                };
                let run = run.single(index);
                let ticket = self.tickets(&run).first().copied();
                visit(Entry {
                    record,
                    run,
                    ticket,
                });
            }
            position = run.position + run.count();
        }
    }

    /// Puts the records that have no result into closed batches of at most `limit` bytes. The first
    /// gets at most `first` records.
    pub(super) fn rebuild(self, pool: &mut BatchPool, limit: usize, first: usize) -> Vec<Self> {
        let mut batches = Vec::new();
        let mut last = Self::new(pool);
        // The topic is not part of the encoded record, so an empty name will do.
        self.read(&Arc::default(), &self.runs, |entry| {
            let is_first_full = batches.is_empty() && last.len() == first;
            if last.len() > 0 && (is_first_full || !last.has_room(entry.record.size(), limit)) {
                let full = std::mem::replace(&mut last, Self::new(pool));
                batches.push(full);
            }
            last.push(pool, entry);
        });
        if last.len() > 0 {
            batches.push(last);
        }
        for batch in &mut batches {
            batch.is_closed = true;
        }
        self.recycle(pool);
        batches
    }

    /// A batch with only the records of `runs`, which have been taken from this one.
    pub(super) fn copy(&self, pool: &mut BatchPool, runs: &[Run]) -> Self {
        let mut copy = Self::new(pool);
        self.read(&Arc::default(), runs, |entry| copy.push(pool, entry));
        copy
    }

    /// Closes the batch, and returns its bytes without copying them.
    pub(super) fn encoded(&mut self) -> Arc<Encoded> {
        if let Some(encoded) = &self.shared_with_errors {
            return Arc::clone(encoded);
        }
        let (fields, records) = self.share();
        let encoded = Arc::new(Encoded::new(fields, records));
        self.shared_with_errors = Some(Arc::clone(&encoded));
        encoded
    }

    /// The codec is the only attribute that a batch stores. The transactional flag is added to each
    /// transmission.
    pub(super) const fn is_compressed(&self) -> bool {
        self.fields.attributes != 0
    }

    /// Replaces the records with their compressed form.
    pub(super) fn set_compressed(
        &mut self,
        pool: &mut BatchPool,
        codec: Compression,
        bytes: Vec<u8>,
    ) {
        self.fields.attributes = codec.id().into();
        self.shared_with_errors = None;
        let uncompressed = std::mem::replace(&mut self.chunks, bytes.into());
        uncompressed.recycle(pool);
    }

    /// Closes the batch, and returns the fields of its header and the buffers of its records.
    pub(super) fn share(&mut self) -> (BatchFields, Vec<Bytes>) {
        self.is_closed = true;
        (self.fields.clone(), self.chunks.share())
    }

    /// Returns the batch's buffers to the pool, except those to which a connection or an error
    /// still refers.
    pub(super) fn recycle(self, pool: &mut BatchPool) {
        // This reference would keep the buffers from being reused.
        drop(self.shared_with_errors);
        self.chunks.recycle(pool);
    }
}
