//! Chooses the partitions of a topic's records without a key.
//!
//! The partitions take *turns*, in rotation. A turn ends after [`turn_bytes`] or [`TURN_TIME`], and
//! the rotation skips the partitions that are less [available](Availability) than others.
//!
//! As in Java (KIP-794), a turn does not depend on when its batch is sent. Otherwise the slowest
//! broker would get the most records (KAFKA-10888).

use std::time::{Duration, Instant};

/// Java's turn is its `batch.size`, and this is the default of that. This producer's default is 60
/// times as large, which would give a consumer the records of a steady stream in large bursts.
const TURN_BYTES: usize = 16 << 10;

/// A turn may have this fraction of the producer's backlog.
const TURNS_PER_BACKLOG: usize = 16;

/// A partition is rated only when its turn begins. Without a limit in time, a slow stream would
/// stay for long in a partition that has failed since.
const TURN_TIME: Duration = Duration::from_millis(100);

/// A broker gets no further turns once it has owed a response for this long.
pub(super) const OVERDUE: Duration = Duration::from_millis(500);

/// The bytes after which a turn ends, while the producer holds `backlog` bytes.
///
/// A backlog shows that the brokers limit the rate. Short turns would then lower it further, since
/// each partition's batch would stay small and wait for long.
pub(super) fn turn_bytes(backlog: usize, batch_size: usize) -> usize {
    let part = backlog / TURNS_PER_BACKLOG;
    part.min(batch_size).max(TURN_BYTES)
}

/// Whether a partition can take records now. The greatest is the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Availability {
    /// The partition has no leader, or the latest attempt for it or for its leader has failed.
    Failing,
    /// The leader has been silent, or throttles the producer, for seconds. That can be true of
    /// every leader on a slow link, so such a partition is still better than a failing one.
    Stalled,
    /// The leader's response is overdue.
    Overdue,
    /// Senders wait for room in the partition, and a record without a key must not pass them.
    Awaited,
    /// The leader throttles the producer briefly.
    Throttled,
    Available,
}

/// The current partition's turn.
#[derive(Debug)]
struct Turn {
    bytes: usize,
    ends_at: Instant,
}

/// The result of a search that has rated every partition, because none was available.
#[derive(Debug)]
struct Shortage {
    best: Availability,
    valid_until: Instant,
}

#[derive(Debug)]
pub(super) struct Spread {
    /// The partition of the latest turn.
    current: usize,
    /// `None` if the next record begins a turn.
    turn: Option<Turn>,
    /// This keeps an outage of the whole topic from costing a search of all partitions for each
    /// turn, and so for each record that finds no room.
    shortage: Option<Shortage>,
}

impl Spread {
    /// The first turn is that of the partition after `random`.
    pub(super) const fn new(random: usize) -> Self {
        Self {
            current: random,
            turn: None,
            shortage: None,
        }
    }

    /// Places a record of `bytes` in one of `count` partitions. `count` must not be zero. The turn
    /// ends once it has `limit` bytes.
    pub(super) fn place(
        &mut self,
        now: Instant,
        bytes: usize,
        limit: usize,
        count: usize,
        availability: impl Fn(usize) -> Availability,
    ) -> usize {
        // The topic may have been recreated with fewer partitions.
        if let Some(turn) = &mut self.turn
            && turn.bytes < limit
            && now < turn.ends_at
            && self.current < count
        {
            turn.bytes += bytes;
            return self.current;
        }
        self.current = self.next_partition(now, count, availability);
        let ends_at = now + TURN_TIME;
        self.turn = Some(Turn { bytes, ends_at });
        self.current
    }

    /// The next partition in the rotation among those with the best availability.
    fn next_partition(
        &mut self,
        now: Instant,
        count: usize,
        availability: impl Fn(usize) -> Availability,
    ) -> usize {
        let sufficient = match &self.shortage {
            Some(shortage) if now < shortage.valid_until => shortage.best,
            _ => Availability::Available,
        };
        let first = (self.current % count + 1) % count;
        let mut best_partition = first;
        let mut best = Availability::Failing;
        for partition in (first..count).chain(0..first) {
            let own = availability(partition);
            if own >= sufficient {
                return partition;
            }
            if own > best {
                best_partition = partition;
                best = own;
            }
        }
        let valid_until = now + TURN_TIME;
        self.shortage = Some(Shortage { best, valid_until });
        best_partition
    }

    /// Makes the next record begin a turn.
    pub(super) const fn end_turn(&mut self) {
        self.turn = None;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::Availability::{Available, Failing, Overdue};
    use super::*;

    #[test]
    fn the_rotation_has_only_the_partitions_with_the_best_availability() {
        let now = actor_kit::now();
        for (partitions, expected) in [
            ([Available, Overdue, Failing, Available], [3, 0, 3, 0]),
            ([Failing, Overdue, Overdue, Failing], [1, 2, 1, 2]),
            ([Failing; 4], [1, 2, 3, 0]),
        ] {
            let mut spread = Spread::new(0);
            let chosen = [(); 4].map(|()| spread.place(now, 10, 10, 4, |it| partitions[it]));
            assert_eq!(chosen, expected);
        }
    }

    #[test]
    fn an_outage_costs_one_search_of_all_partitions_and_a_recovery_is_noticed() {
        let now = actor_kit::now();
        let visits = Cell::new(0);
        let mut spread = Spread::new(0);
        for _ in 0..100 {
            spread.place(now, 10, TURN_BYTES, 1_000, |_| {
                visits.set(visits.get() + 1);
                Failing
            });
            spread.end_turn();
        }
        assert_eq!(visits.get(), 1_000 + 99);
        let recovered = |partition| if partition == 7 { Available } else { Failing };
        assert_eq!(
            spread.place(now + TURN_TIME, 10, TURN_BYTES, 1_000, recovered),
            7
        );
    }
}
