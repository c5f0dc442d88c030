//! The records of a share consumer's poll.

use std::ops::Deref;
use std::sync::Arc;

use share_actor::Acquisition;

use crate::records::Chunk;
use crate::{Record, Records, RecordsIter};

/// Consecutive records with the same origin and delivery count.
#[derive(Debug, Clone)]
pub(super) struct Stretch {
    pub(super) acquisition: Arc<Acquisition>,
    delivery_count: u16,
    len: usize,
}

/// The records of one poll. They do not borrow the consumer, and count against `buffer.memory`
/// until dropped.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ShareRecords {
    pub(super) records: Records,
    stretches: Vec<Stretch>,
}

impl ShareRecords {
    pub(super) fn push(
        &mut self,
        chunk: Chunk,
        acquisition: &Arc<Acquisition>,
        delivery_count: u16,
    ) {
        self.stretches.push(Stretch {
            acquisition: Arc::clone(acquisition),
            delivery_count,
            len: chunk.len(),
        });
        self.records.push(chunk);
    }

    /// The record count.
    pub const fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether the poll timed out.
    pub const fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// All records.
    pub fn iter(&self) -> ShareRecordsIter<'_> {
        ShareRecordsIter {
            records: self.records.iter(),
            stretches: &self.stretches,
            taken: 0,
        }
    }
}

impl<'a> IntoIterator for &'a ShareRecords {
    type Item = ShareRecord<'a>;
    type IntoIter = ShareRecordsIter<'a>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Iterates over [`ShareRecords`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ShareRecordsIter<'a> {
    records: RecordsIter<'a>,
    /// The remaining stretches, none of which is empty.
    stretches: &'a [Stretch],
    /// The records taken from the first stretch.
    taken: usize,
}

impl<'a> Iterator for ShareRecordsIter<'a> {
    type Item = ShareRecord<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<ShareRecord<'a>> {
        let (stretch, rest) = self.stretches.split_first()?;
        self.taken += 1;
        if self.taken == stretch.len {
            self.stretches = rest;
            self.taken = 0;
        }
        Some(ShareRecord {
            record: self.records.next()?,
            stretch,
        })
    }
}

/// One delivery of a record. It dereferences to the borrowed [`Record`].
///
/// [Record types](crate#record-types) compares it with the others.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ShareRecord<'a> {
    record: Record<'a>,
    pub(super) stretch: &'a Stretch,
}

impl ShareRecord<'_> {
    /// How often the broker has delivered it to the group, from 1.
    pub const fn delivery_count(&self) -> u16 {
        self.stretch.delivery_count
    }

    /// A token to [acknowledge](super::ShareConsumer::acknowledge_receipt) this delivery after its
    /// records are dropped.
    pub fn receipt(&self) -> Receipt {
        Receipt {
            acquisition: Arc::clone(&self.stretch.acquisition),
            offset: self.offset(),
        }
    }

    /// Copies the record, so that it does not retain its batch.
    pub fn to_owned(self) -> crate::OwnedRecord {
        self.record.to_owned()
    }
}

impl<'a> Deref for ShareRecord<'a> {
    type Target = Record<'a>;

    fn deref(&self) -> &Record<'a> {
        &self.record
    }
}

/// Identifies one delivery of a record, without retaining its data. `Send + 'static`. A producer
/// returns a [`producer::Receipt`](crate::producer::Receipt) instead.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Receipt {
    pub(super) acquisition: Arc<Acquisition>,
    pub(super) offset: i64,
}
