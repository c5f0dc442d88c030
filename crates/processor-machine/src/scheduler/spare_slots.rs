//! Keeps a route's last slots free for partitions that have traffic but no backlog.
//!
//! Turns divide the slots among the partitions that have a record ready, so one that has caught up loses all its slots. If the calls
//! of another partition then hang, its next record waits for their timeout. No call is interrupted, so the slots must be kept free
//! before a hang begins. While another partition has traffic, a partition therefore takes more than half of the slots only after a
//! success at that load, and never the last few.

use std::time::{Duration, Instant};

use super::turns::Turn;

/// For how long a partition that has caught up is expected to receive more records.
const EXPECTED: Duration = Duration::from_secs(10);

/// One in this many slots is spare, rounded to the nearest number. A route with fewer than 8 slots has none.
const FRACTION: usize = 16;

#[derive(Debug, Default)]
pub(super) struct SpareSlots {
    /// The two partitions that have caught up last, the later one first. One of them differs from any partition that wants a slot.
    caught_up: [Option<(usize, Instant)>; 2],
    /// The partition whose latest call has succeeded while it had half of the slots.
    proven: Option<usize>,
}

impl SpareSlots {
    /// The partition has started all its records.
    pub(super) fn caught_up(&mut self, partition: usize, now: Instant) {
        let previous = self.caught_up[0].replace((partition, now + EXPECTED));
        if previous.is_some_and(|(other, _)| other != partition) {
            self.caught_up[1] = previous;
        }
    }

    /// A call of the partition has succeeded, as one of `calls`.
    #[inline]
    pub(super) fn succeeded(&mut self, partition: usize, calls: usize, slots: usize) {
        match calls >= slots.div_ceil(2) {
            true => self.proven = Some(partition),
            false => self.forget(partition),
        }
    }

    /// Withdraws the partition's proof: its latest call was no success at half of the slots.
    #[inline]
    pub(super) fn forget(&mut self, partition: usize) {
        self.proven.take_if(|proven| *proven == partition);
    }

    #[inline]
    pub(super) fn expire(&mut self, now: Instant) {
        for entry in &mut self.caught_up {
            entry.take_if(|(_, until)| *until <= now);
        }
    }

    /// Whether the `free` ones of a route's `slots` are kept from the partition whose `turn` it is.
    #[inline]
    pub(super) fn are_kept_from(&self, turn: &Turn, free: usize, slots: usize) -> bool {
        let (partition, calls) = (turn.partition, turn.running);
        let spare = (slots + FRACTION / 2) / FRACTION;
        let is_unproven = spare > 0 && calls >= slots.div_ceil(2) && self.proven != Some(partition);
        let mut expected = self.caught_up.iter().flatten();
        (is_unproven || free <= spare && calls >= spare)
            && expected.any(|(other, _)| *other != partition)
    }
}
