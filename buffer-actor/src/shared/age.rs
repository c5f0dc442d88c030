//! The timestamps from which the age of a partition's next unprocessed record is derived.
//!
//! A poll notes at most two timestamps per partition, and a report notes the timestamp of the next
//! buffered batch. An offset between two noted ones gets the earlier one's timestamp.
//!
//! The *position*, `offsets.given`, is the next offset to deliver. The reader's *lease* is the
//! fetched records from which a poll is delivering.

use std::time::Duration;

use record_batch::{TimestampType, entries};
use smallvec::SmallVec;

use super::PartitionState;
use crate::model::Completed;
use crate::records::FetchedRecords;

/// The most timestamps that a partition keeps. Beyond that, the one whose neighbours are closest in
/// time is dropped. The error thus stays within about a sixteenth of the time that the unprocessed
/// records span.
const MAX_TIMESTAMPS: usize = 32;

/// The timestamps of some of a partition's unprocessed records, in milliseconds since 1970.
#[derive(Debug)]
pub(super) struct RecordTimestamps {
    /// Ascending offsets, each with the timestamp of the first record from there on.
    known: SmallVec<[(i64, i64); 2]>,
    /// The offset whose age was requested last, and the time of the first request for that offset.
    waiting: Option<(i64, i64)>,
    /// The target of a seek back and its timestamp, which serve until the record is fetched again.
    sought: Option<(i64, i64)>,
    /// The highest position before a seek back. The records below it exist, although they may not
    /// be fetched again yet.
    reached: i64,
}

impl RecordTimestamps {
    pub(super) const fn new() -> Self {
        Self {
            known: SmallVec::new_const(),
            waiting: None,
            sought: None,
            reached: 0,
        }
    }

    /// Returns the timestamps that remain valid after a seek from `from` back to `offset`. A record
    /// before all known ones is taken to be as old as the first of them.
    pub(super) fn rewound(&self, from: i64, offset: i64) -> Self {
        let nearest = self
            .before(offset)
            .or(self.sought.filter(|(sought, _)| *sought >= offset))
            .or(self.known.first().copied());
        Self {
            waiting: self.waiting,
            reached: self.reached.max(from),
            sought: nearest.map(|(_, timestamp)| (offset, timestamp)),
            ..Self::new()
        }
    }

    /// Adds the timestamp at `offset`, and drops those that serve only offsets below `unprocessed`.
    #[inline]
    pub(super) fn note(&mut self, offset: i64, timestamp: i64, unprocessed: i64) {
        // All earlier records are processed, so their timestamps are no longer needed.
        if unprocessed >= offset {
            self.known.clear();
        } else {
            self.make_room(offset, unprocessed);
        }
        self.known.push((offset, timestamp));
    }

    /// Drops the timestamps that no offset in `unprocessed..offset` needs, and one more if the list
    /// is still full.
    fn make_room(&mut self, offset: i64, unprocessed: i64) {
        let first = self.before(unprocessed).map_or(0, |(first, _)| first);
        self.known
            .retain(|(known, _)| (first..offset).contains(known));
        if self.known.len() >= MAX_TIMESTAMPS {
            // For each timestamp but the first and the last, the gap that its removal would leave.
            let gaps = self.known.windows(3).map(|three| {
                let (_, previous) = three[0];
                let (_, next) = three[2];
                previous.abs_diff(next)
            });
            if let Some((_, index)) = gaps.zip(1..).min() {
                self.known.remove(index);
            }
        }
    }

    /// The last known offset that does not exceed `offset`, with its timestamp.
    fn before(&self, offset: i64) -> Option<(i64, i64)> {
        self.known
            .iter()
            .copied()
            .rfind(|(known, _)| *known <= offset)
    }
}

impl Completed<FetchedRecords> {
    /// The timestamp with which the batch at `position` begins, according to its header. If the
    /// header does not have that, this is the batch's highest timestamp.
    #[doc(hidden)]
    pub fn timestamp_at(&self, position: i64) -> Option<i64> {
        let mut headers = entries(&self.data.bytes).map_while(|entry| Some(*entry.ok()?.header()));
        let header = headers.find(|header| !header.is_before(position))?;
        // With `LogAppendTime`, every record has the broker's time, which is in `max_timestamp`. In
        // a batch with a delete horizon, the log cleaner has overwritten `base_timestamp` with that
        // horizon (KIP-534).
        let is_base_unusable = header.timestamp_type() == TimestampType::LogAppendTime
            || header.delete_horizon().is_some();
        Some(if is_base_unusable {
            header.max_timestamp()
        } else {
            header.base_timestamp()
        })
    }
}

impl PartitionState {
    /// Notes the timestamp of the record at the position, unless a poll has noted it. The batch is
    /// sought in the reader's lease, and then in `queued`.
    pub(crate) fn note_position_timestamp(&self, queued: Option<&Completed<FetchedRecords>>) {
        let leased = self.lease().clone();
        let mut progress = self.lock();
        let Some(position) = progress.offsets.given else {
            return;
        };
        if let Some((known, _)) = progress.timestamps.before(position)
            && known == position
        {
            return;
        }
        let mut fetches = leased.iter().chain(queued);
        let next = fetches.find(|fetch| {
            self.is_valid(fetch.epoch) && (fetch.from..fetch.next).contains(&position)
        });
        progress.note_position_timestamp(next.and_then(|fetch| fetch.timestamp_at(position)));
    }

    /// The offset of the next record that the application has not processed or, if it stores
    /// offsets, not stored.
    #[doc(hidden)]
    pub fn next_unprocessed(&self) -> Option<i64> {
        self.lock().next_unprocessed()
    }

    /// The age at `now` of the record that waits at `offset`. The caller may know its `timestamp`.
    /// Both times are in milliseconds since 1970.
    ///
    /// The age is at least the time since the first call for this offset, so it also grows for a
    /// record that is not fetched yet, or whose timestamp is missing or in the future.
    #[doc(hidden)]
    pub fn age_at(&self, offset: i64, timestamp: Option<i64>, now: i64) -> Duration {
        let progress = &mut *self.lock();
        let is_delivered =
            Some(offset) < progress.offsets.given || offset < progress.timestamps.reached;
        let timestamps = &mut progress.timestamps;
        // An earlier record's timestamp stands in only for a record that was delivered. Any other
        // record may be much newer than the last one that was noted.
        let noted = timestamps
            .before(offset)
            .filter(|(known, _)| is_delivered || *known == offset)
            .or(timestamps.sought.filter(|(sought, _)| *sought == offset));
        // A negative timestamp means that the record has none.
        let timestamp = timestamp
            .or(noted.map(|(_, timestamp)| timestamp))
            .filter(|timestamp| *timestamp >= 0);
        let noticed = match timestamps.waiting {
            Some((waiting, noticed)) if waiting == offset => noticed,
            _ => now,
        };
        timestamps.waiting = Some((offset, noticed));
        let since = timestamp.map_or(noticed, |timestamp| timestamp.min(noticed));
        Duration::from_millis(now.saturating_sub(since).try_into().unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_offset_keeps_its_timestamp_in_bounded_memory() {
        let mut timestamps = RecordTimestamps::new();
        for offset in (0..10_000).step_by(10) {
            timestamps.note(offset, offset + 1, offset.min(25));
            assert!(timestamps.known.len() <= MAX_TIMESTAMPS);
        }
        assert_eq!(
            (timestamps.before(19), timestamps.before(25)),
            (None, Some((20, 21)))
        );
    }

    #[test]
    fn the_error_stays_a_fraction_of_the_unprocessed_time() {
        for behind in [50, 120, 1000] {
            let mut timestamps = RecordTimestamps::new();
            for offset in 0..3000 {
                let unprocessed = 0.max(offset - behind);
                timestamps.note(offset, offset, unprocessed);
                let error = unprocessed - timestamps.before(unprocessed).unwrap().1;
                assert!(error <= behind / 10, "{error} at {offset}, {behind} behind");
            }
        }
    }
}
