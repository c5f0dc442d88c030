//! The order in which a route's partitions get its slots.

use std::time::Duration;

use slab::Slab;

use super::partition::Partition;

/// A claim to a slot. The lowest is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    pub(super) running: usize,
    pub(super) slot_time: Duration,
    pub(super) partition: usize,
}

/// A binary heap in which each partition knows its [place](Partition::turn), because every call changes a turn twice.
#[derive(Debug, Default)]
pub(super) struct Turns(Vec<Turn>);

impl Turns {
    pub(super) fn first(&self) -> Option<&Turn> {
        self.0.first()
    }

    /// The partitions, in no order.
    pub(super) fn partitions(&self) -> impl Iterator<Item = usize> {
        self.0.iter().map(|turn| turn.partition)
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds or replaces a partition's turn.
    pub(super) fn set<T>(&mut self, turn: Turn, partitions: &mut Slab<Partition<T>>) {
        let place = partitions[turn.partition].turn.unwrap_or_else(|| {
            self.0.push(turn);
            self.0.len() - 1
        });
        self.sift(turn, place, partitions);
    }

    pub(super) fn remove<T>(&mut self, id: usize, partitions: &mut Slab<Partition<T>>) {
        if let Some(place) = partitions[id].turn.take()
            && let Some(last) = self.0.pop()
            && place < self.0.len()
        {
            self.sift(last, place, partitions);
        }
    }

    /// Stores `turn` where it belongs, above or below the vacant `place`.
    fn sift<T>(&mut self, turn: Turn, mut place: usize, partitions: &mut Slab<Partition<T>>) {
        loop {
            let parent = place.checked_sub(1).map(|index| index / 2);
            let children = 2 * place + 1..self.0.len().min(2 * place + 3);
            let next = parent.filter(|parent| turn < self.0[*parent]).or_else(|| {
                let lowest = children.min_by_key(|child| self.0[*child])?;
                (self.0[lowest] < turn).then_some(lowest)
            });
            self.0[place] = next.map_or(turn, |next| self.0[next]);
            partitions[self.0[place].partition].turn = Some(place);
            let Some(next) = next else { return };
            place = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::RouteId;
    use super::*;
    use kafka_types::TopicPartition;

    #[test]
    fn the_first_turn_is_the_lowest() {
        let partition = |id| {
            Partition::<()>::new(
                TopicPartition::new("t", id),
                0,
                RouteId::ONLY,
                crate::queue::Queue::new(crate::queue::Claim::OnArrival),
            )
        };
        let mut partitions = Slab::from_iter((0..20).map(partition).enumerate());
        let (mut turns, mut model) = (Turns::default(), BTreeMap::new());
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            // Changing the first turn makes the others surface.
            let first = turns.first().filter(|_| random.bool());
            let partition = first.map_or(random.usize(..20), |turn| turn.partition);
            if random.u8(..3) == 0 {
                turns.remove(partition, &mut partitions);
                model.remove(&partition);
            } else {
                let (running, slot_time) =
                    (random.usize(..3), Duration::from_secs(random.u64(..9)));
                let turn = Turn {
                    running,
                    slot_time,
                    partition,
                };
                turns.set(turn, &mut partitions);
                model.insert(partition, turn);
            }
            assert_eq!(
                (turns.first(), turns.len()),
                (model.values().min(), model.len())
            );
        }
    }
}
