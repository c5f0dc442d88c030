//! A partition's log with the producer's state, by the rules of Kafka's `ProducerStateManager`.

use kafka_types::ErrorCode;

use super::protocol::{Batch, Marker, Sequence};
use super::records::{Record, RecordSet};

/// A leader recognizes a retry among this many batches.
const RETAINED_BATCHES: usize = 5;

/// What a `read_committed` consumer does with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Visibility {
    Visible,
    /// The producer's next marker in this partition decides.
    Undecided,
    Aborted,
}

#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct Entry {
    pub(super) record: Record,
    /// The records that were appended together with it, and itself.
    batch: RecordSet,
    pub(super) sequence: Option<Sequence>,
    pub(super) visibility: Visibility,
}

/// All that a leader remembers of a batch. It does not include the records.
#[derive(Debug, Clone, Copy, Hash)]
struct Retained {
    first: i32,
    last: i32,
    offset: usize,
}

/// Markers take no offsets here.
#[derive(Debug, Clone, Default, Hash)]
pub(super) struct Log {
    entries: Vec<Entry>,
    /// `None` while the producer is unknown.
    epoch: Option<i16>,
    retained: Vec<Retained>,
}

impl Log {
    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The records of the first batch that has this one. It is empty if the record is not in the
    /// log.
    pub(super) fn batch_of(&self, record: Record) -> RecordSet {
        let entry = self.entries.iter().find(|it| it.record == record);
        entry.map(|it| it.batch).unwrap_or_default()
    }

    /// Whether the producer has written with this epoch since its last marker. The leader then
    /// skips the coordinator.
    pub(super) fn has_open_transaction(&self, epoch: i16) -> bool {
        let last = self.entries.last();
        self.epoch == Some(epoch) && last.is_some_and(|it| it.visibility == Visibility::Undecided)
    }

    /// Returns the base offset, which for a duplicate is that of the earlier batch.
    pub(super) fn append(
        &mut self,
        batch: Batch,
        visibility: Visibility,
    ) -> Result<usize, ErrorCode> {
        let offset = self.entries.len();
        if let Some(sequence) = batch.sequence {
            let (first, last) = (
                sequence.number,
                sequence.after(batch.records.len() - 1).number,
            );
            let is_same = |it: &&Retained| (it.first, it.last) == (first, last);
            if self.epoch == Some(sequence.epoch)
                && let Some(duplicate) = self.retained.iter().find(is_same)
            {
                return Ok(duplicate.offset);
            }
            self.check(sequence)?;
            self.adopt(sequence.epoch);
            if self.retained.len() == RETAINED_BATCHES {
                self.retained.remove(0);
            }
            self.retained.push(Retained {
                first,
                last,
                offset,
            });
        }
        let entries = batch.numbered().map(|(record, sequence)| Entry {
            record,
            batch: batch.records,
            sequence,
            visibility,
        });
        self.entries.extend(entries);
        Ok(offset)
    }

    /// Appends a transaction's input offsets, which have an epoch but no sequence number.
    pub(super) fn append_offsets(&mut self, epoch: i16, record: Record) -> Result<(), ErrorCode> {
        if Some(epoch) < self.epoch {
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        self.adopt(epoch);
        self.entries.push(Entry {
            record,
            batch: RecordSet::from_iter([record]),
            sequence: None,
            visibility: Visibility::Undecided,
        });
        Ok(())
    }

    /// A marker decides all of the producer's undecided records, whatever their epoch.
    pub(super) fn write_marker(&mut self, epoch: i16, marker: Marker) {
        self.adopt(epoch);
        for entry in &mut self.entries {
            if entry.visibility == Visibility::Undecided {
                entry.visibility = match marker {
                    Marker::Commit => Visibility::Visible,
                    Marker::Abort => Visibility::Aborted,
                };
            }
        }
    }

    fn check(&self, sequence: Sequence) -> Result<(), ErrorCode> {
        let expected = match self.epoch {
            // The producer's earlier records may have been deleted, so any sequence number is
            // accepted.
            None => return Ok(()),
            Some(epoch) if sequence.epoch < epoch => return Err(ErrorCode::INVALID_PRODUCER_EPOCH),
            Some(epoch) if sequence.epoch > epoch => 0,
            Some(_) => self.retained.last().map_or(0, |it| it.last + 1),
        };
        match sequence.number == expected {
            true => Ok(()),
            false => Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER),
        }
    }

    fn adopt(&mut self, epoch: i16) {
        if self.epoch < Some(epoch) {
            self.epoch = Some(epoch);
            self.retained.clear();
        }
    }
}
