//! Registers polled records with their partition's tracker, and queues them.
//!
//! The *overdraft* is the one record that the processor may hold beyond its memory budget. A
//! *deferred* record is an overdraft that was dropped from memory, and will be read again. The
//! *tracker* knows which of a partition's records are unfinished, and gives each a numbered
//! *receipt*. A small record is *packed*: its bytes are copied into a *segment*, the buffer that
//! the tracker has for many records. A record is *staged* from the end of its last handler call
//! until its outputs are durable.

use std::sync::Arc;
use std::time::Instant;

use kafka_types::TopicPartition;
use record_batch::Record;

use super::Overdraft;
use crate::fingerprint::Keyed;
use crate::queue::{OrderKey, PendingRecord, UNLIMITED};
use crate::scheduler::{Scheduler, Work};
use crate::segments::Contents;
use crate::tracker::Position;

/// The memory that a packed record takes besides its data until it is staged: its entry, and its
/// places in half-full collections.
const PACKED_OVERHEAD: u64 = 352;

/// A polled record.
#[non_exhaustive]
pub struct Arrival<T> {
    /// The caller's record.
    pub record: T,
    /// The record's offset.
    pub offset: i64,
    /// The leader epoch of the record's batch.
    pub leader_epoch: Option<i32>,
    /// The record's key; `None` if the record needs no order.
    pub key: Option<OrderKey>,
    /// What the record counts against the budget.
    pub bytes: u64,
    /// A shared handle to the record, from which a commit reads the key if the record is stuck.
    pub keyed: Option<Arc<dyn Keyed>>,
}

impl<T> Arrival<T> {
    /// The record at `offset`.
    pub const fn new(
        record: T,
        offset: i64,
        leader_epoch: Option<i32>,
        key: Option<OrderKey>,
        bytes: u64,
    ) -> Self {
        Self {
            record,
            offset,
            leader_epoch,
            key,
            bytes,
            keyed: None,
        }
    }
}

/// A polled record, which is either copied into a segment or has its own allocation.
#[doc(hidden)]
pub enum Incoming<'a, T> {
    /// A record of at most [`LARGEST_PACKED`](crate::LARGEST_PACKED) bytes. Its `T` is the default;
    /// see [`Scheduler::packed`].
    Packed(Record<'a>, Option<OrderKey>),
    Own(Arrival<T>),
}

impl<T> Scheduler<T> {
    /// Queues the record for which [`oversized`](Self::oversized) has just returned
    /// [`Overdraw`](crate::Oversized::Overdraw).
    pub fn admit_overdraft(
        &mut self,
        name: &TopicPartition,
        mut arrival: Arrival<T>,
        now: Instant,
    ) {
        let Some(&id) = self.by_name.get(name) else {
            return;
        };
        // The record counts as 0 bytes in the budget, and the overdraft keeps its size.
        let bytes = std::mem::take(&mut arrival.bytes);
        if let Some(number) = self.enqueue(id, Incoming::Own(arrival), now) {
            self.overdraft = Some(Overdraft {
                partition: id,
                number,
                bytes,
                retry_at: None,
                is_passed: false,
            });
        }
        self.partitions[id].assigned.served = self.sequence;
        self.refresh(id);
    }

    /// Queues records of an assigned partition, except those that need no handler call.
    pub fn admit(
        &mut self,
        name: &TopicPartition,
        arrivals: impl IntoIterator<Item = Arrival<T>>,
        now: Instant,
    ) {
        self.admit_all(name, arrivals.into_iter().map(Incoming::Own), now);
    }

    /// Like [`admit`](Self::admit), for records that may be packed into segments.
    ///
    /// A deferred record keeps its entry from the overdraft, which has no room for its bytes.
    /// `copy` gives it its own allocation.
    #[doc(hidden)]
    pub fn admit_packed<'a>(
        &mut self,
        name: &TopicPartition,
        records: impl IntoIterator<Item = Incoming<'a, T>>,
        mut copy: impl FnMut(Record<'a>) -> Arrival<T>,
        now: Instant,
    ) where
        T: Default,
    {
        self.blank = Some(T::default);
        let deferred = self
            .by_name
            .get(name)
            .and_then(|&id| self.partitions[id].assigned.deferred);
        let deferred = deferred.map(|record| record.receipt.offset);
        let records = records.into_iter().map(|incoming| match incoming {
            Incoming::Packed(record, _) if Some(record.offset()) == deferred => {
                Incoming::Own(copy(record))
            }
            incoming => incoming,
        });
        self.admit_all(name, records, now);
    }

    /// The partition and the first record of a call that has just been handed out, if that record
    /// is packed.
    #[doc(hidden)]
    #[inline]
    pub fn packed(&self, work: &Work<T>) -> Option<(&TopicPartition, Record<'_>)> {
        let partition = &self.partitions[work.owner.partition];
        let stored = partition.tracker()?.get(work.first.receipt.number)?;
        match stored.contents() {
            Contents::Packed(record) => Some((&partition.name, record)),
            Contents::Own(_) => None,
        }
    }

    /// Queues the records of one partition, and notes that it has had its turn.
    fn admit_all<'a>(
        &mut self,
        name: &TopicPartition,
        arrivals: impl Iterator<Item = Incoming<'a, T>>,
        now: Instant,
    ) {
        if let Some(&id) = self.by_name.get(name) {
            if let Some(tracker) = &mut self.partitions[id].assigned.tracker {
                // The segments allocate room for all of the records at once.
                tracker.unfinished.expected = arrivals.size_hint().0;
            }
            for incoming in arrivals {
                self.enqueue(id, incoming, now);
            }
            let assigned = &mut self.partitions[id].assigned;
            if let Some(tracker) = &mut assigned.tracker {
                // The budget does not count unused capacity.
                tracker.unfinished.trim();
            }
            assigned.served = self.sequence;
            self.refresh(id);
        }
    }

    /// Registers one record with the tracker and queues it. Returns its number, or `None` if it
    /// needs no call.
    #[inline]
    fn enqueue(&mut self, id: usize, incoming: Incoming<'_, T>, now: Instant) -> Option<u64> {
        let (arrival, packed) = match incoming {
            Incoming::Own(arrival) => (arrival, None),
            Incoming::Packed(record, key) => {
                let offset = record.offset();
                let epoch = record.leader_epoch();
                let bytes = record.packed_size() as u64 + PACKED_OVERHEAD;
                let arrival = Arrival::new(self.blank?(), offset, epoch, key, bytes);
                (arrival, Some(record))
            }
        };
        let partition = &mut self.partitions[id];
        // With `until_end`, the records from the partition's end on are dropped.
        if arrival.offset >= partition.bound() {
            return None;
        }
        let tracker = partition.assigned.tracker.as_mut()?;
        // The partition's next record has been admitted, so it no longer waits for the overdraft.
        partition.assigned.claim = None;
        let offset = arrival.offset;
        let deferred = &mut partition.assigned.deferred;
        let mut deferred = deferred.take_if(|record| record.receipt.offset <= offset);
        // An operator may be waiting to withdraw the deferred record.
        if deferred.is_some() {
            self.revision += 1;
        }
        // The consumer has passed the deferred offset without a record, so compaction has removed
        // it.
        if let Some(compacted) = deferred.take_if(|record| record.receipt.offset < offset) {
            tracker.finish(compacted.receipt);
        }
        let contents = packed.map_or(Contents::Own(arrival.keyed), Contents::Packed);
        let receipt = match deferred {
            Some(record) => record.receipt,
            None => {
                // The receipt's number must be higher than those of all partitions so far.
                tracker.receptions = tracker.receptions.max(self.sequence);
                let position = Position::new(offset, arrival.leader_epoch);
                tracker.add(position, arrival.key, contents, now)?
            }
        };
        self.sequence = receipt.number.max(self.sequence + 1);
        let mut record = PendingRecord::new(arrival.record, receipt, arrival.key, arrival.bytes);
        // A deferred record continues with the attempts that it had used as the overdraft.
        if let Some(earlier) = deferred {
            record.resume(earlier.attempts);
            record.batch_limit = if record.is_isolated() { 1 } else { UNLIMITED };
        }
        self.budget.charge(&mut partition.bytes, record.bytes);
        partition.pending += 1;
        partition.queue.arrive(record);
        Some(receipt.number)
    }
}
