//! Chooses the partitions of a topic's records without a key.
//!
//! Such records stick to one partition for a *turn*, so that they form large batches. As in Java
//! (KIP-794), the partitions get equal numbers of bytes, and one that falls behind gets fewer.
//! Equal numbers of turns would give the slowest broker the most (KAFKA-10888).
//!
//! Java changes the partition after every `batch.size` bytes. This producer's default is 60 times
//! as large, so a slow stream would stay in one partition for minutes or hours.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

/// Each partition's [lead](Spread::leads) halves in this time. Otherwise a slow stream would stay
/// in one partition until that had made up for an earlier burst.
const HALF_LIFE: Duration = Duration::from_secs(1);

/// How well a partition would serve another record. The greatest is the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PartitionRank {
    /// The partition's own latest attempt has failed.
    Failing,
    /// The partition has no leader, or its leader is failing or throttles the producer.
    Unavailable,
    /// The leader's response is overdue.
    Silent,
    /// The partition's oldest record has waited for much longer than the topic's fastest leader
    /// needs.
    Behind,
    /// Nothing is known to delay the partition.
    Prompt,
}

/// Whether records still stick to the current partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StickyState {
    /// The turn continues, and has placed this many bytes.
    Running(usize),
    /// The turn has placed this many bytes, but the next record must check the partition's rank
    /// again.
    Unconfirmed(usize),
    /// The next record begins a new turn.
    Ended,
}

#[derive(Debug)]
pub(super) struct Spread {
    /// The partition of the latest turn.
    current: usize,
    turn: StickyState,
    /// How many more bytes each partition has received than the one that was chosen last had. It is
    /// empty until the first record.
    leads: Vec<usize>,
    /// When the leads were last halved.
    halved_at: Instant,
}

impl Spread {
    /// The first turn is that of the partition after `random`.
    pub(super) const fn new(now: Instant, random: usize) -> Self {
        Self {
            current: random,
            turn: StickyState::Ended,
            leads: Vec::new(),
            halved_at: now,
        }
    }

    /// Places a record of `bytes` in the current turn. Returns `None` if the turn has ended, has
    /// placed `batch_size` bytes or is unconfirmed. The caller must then use `choose`.
    pub(super) fn continue_turn(&mut self, bytes: usize, batch_size: usize) -> Option<i32> {
        match self.turn {
            StickyState::Running(placed) if placed < batch_size.max(1) => {
                Some(self.place(placed, bytes))
            }
            _ => None,
        }
    }

    /// Places a record of `bytes` in one of `count` partitions. An unconfirmed turn with fewer than
    /// `batch_size` bytes continues, unless another partition has a better rank. Otherwise the best
    /// partition gets a new turn.
    pub(super) fn choose(
        &mut self,
        now: Instant,
        bytes: usize,
        (count, batch_size): (usize, usize),
        rank_of: impl Fn(usize) -> PartitionRank,
    ) -> i32 {
        self.leads.resize(count, 0);
        self.fade(now);
        let unfinished = match self.turn {
            StickyState::Unconfirmed(placed) if placed < batch_size && self.current < count => {
                Some((placed, rank_of(self.current)))
            }
            _ => None,
        };
        // No rank is better, so the other partitions need not be rated.
        if let Some((placed, PartitionRank::Prompt)) = unfinished {
            return self.place(placed, bytes);
        }
        let (best, best_rank) = self.best(rank_of);
        if let Some((placed, _)) = unfinished.filter(|(_, own)| *own >= best_rank) {
            return self.place(placed, bytes);
        }
        // A partition that is passed over loses its share, so that it is not flooded when it
        // recovers.
        let level = self.leads[best];
        if level > 0 {
            for lead in &mut self.leads {
                *lead = lead.saturating_sub(level);
            }
        }
        self.current = best;
        self.place(0, bytes)
    }

    /// Halves the leads once for each `HALF_LIFE` that has passed.
    fn fade(&mut self, now: Instant) {
        let halvings = (now - self.halved_at).div_duration_f32(HALF_LIFE) as u32;
        if halvings > 0 {
            for lead in &mut self.leads {
                *lead = lead.unbounded_shr(halvings);
            }
            self.halved_at = now;
        }
    }

    /// Among the partitions with the best rank, the next one with the fewest bytes.
    fn best(&self, rank_of: impl Fn(usize) -> PartitionRank) -> (usize, PartitionRank) {
        let count = self.leads.len();
        let first = (self.current % count + 1) % count;
        let rank = |index: usize| (rank_of(index), Reverse(self.leads[index]));
        let mut best = first;
        let mut best_rank = rank(first);
        for index in (first + 1..count).chain(0..first) {
            // No partition can be better than a prompt one without a lead.
            if best_rank == (PartitionRank::Prompt, Reverse(0)) {
                break;
            }
            // A partition is rated only if it could win with the rank `Prompt`.
            if (PartitionRank::Prompt, Reverse(self.leads[index])) > best_rank
                && let own = rank(index)
                && own > best_rank
            {
                best = index;
                best_rank = own;
            }
        }
        (best, best_rank.0)
    }

    /// Counts a record of `bytes` for the current turn, which has `placed` bytes so far, and
    /// returns the turn's partition.
    fn place(&mut self, placed: usize, bytes: usize) -> i32 {
        self.turn = StickyState::Running(placed + bytes);
        self.leads[self.current] += bytes;
        self.current as i32
    }

    /// The partition of the latest record.
    pub(super) fn latest(&self) -> Option<i32> {
        (self.current < self.leads.len()).then_some(self.current as i32)
    }

    /// Makes the next record check the rank of its partition.
    pub(super) const fn doubt_turn(&mut self) {
        self.turn = match self.turn {
            // `take_back` has left this turn empty, because its partition had no room.
            StickyState::Running(0) => StickyState::Ended,
            StickyState::Running(placed) => StickyState::Unconfirmed(placed),
            other => other,
        };
    }

    /// Takes back the latest record, which has found no room. The next one tries another partition.
    /// If that has no room either, the turn stays there until [`doubt_turn`](Self::doubt_turn) is
    /// called, so that rejections do not each cost a search.
    pub(super) fn take_back(&mut self, bytes: usize) {
        if let StickyState::Running(placed) = self.turn {
            self.leads[self.current] -= bytes;
            self.turn = match placed - bytes {
                0 => StickyState::Running(0),
                _ => StickyState::Ended,
            };
        }
    }

    /// Ends the turn of this partition, whose batch has been sent.
    pub(super) fn end_turn(&mut self, partition: Option<usize>) {
        if partition == Some(self.current) {
            self.turn = StickyState::Ended;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn rejected_records_cause_one_search_until_the_turn_is_doubted() {
        let now = actor_kit::now();
        let visits = Cell::new(0);
        let mut spread = Spread::new(now, 0);
        let rank_of = |_| {
            visits.set(visits.get() + 1);
            PartitionRank::Unavailable
        };
        let mut tried = Vec::new();
        for _ in 0..3 {
            for _ in 0..100 {
                let partition = spread.continue_turn(10, 1_000);
                tried.push(
                    partition.unwrap_or_else(|| spread.choose(now, 10, (50, 1_000), rank_of)),
                );
                spread.take_back(10);
            }
            spread.doubt_turn();
        }
        tried.dedup();
        assert_eq!((tried, visits.get()), (vec![1, 2, 3], 3 * 50));
    }
}
