//! The order in which a route's partitions get its slots, and how many each may take.
//!
//! Turns divide the slots among the partitions that have a record ready, so one that has caught up
//! loses all its slots. If the calls of another partition then hang, its next record waits for
//! their timeout. No call is interrupted, so the slots must be kept free before a hang begins. The
//! [allowance](SlotClaims::allowance) does that.
//!
//! A *route* is a set of partitions that share a handler and its limits. A *slot* is the right to
//! run one of a route's concurrent handler calls. A partition has *caught up* if it has started all
//! its records, and it then counts as having *traffic* for a while.

pub(super) mod current;

use std::time::{Duration, Instant};

/// For how long a partition that has caught up is expected to receive more records, and a success
/// at half of the slots counts.
const RECENT: Duration = Duration::from_secs(10);

/// Stands for the partitions that have had no record yet. They may stay idle, so they get no
/// reserve.
pub(super) const UNSEEN: usize = usize::MAX;

/// One in this many slots is spare, rounded to the nearest number. A route with fewer than 8 slots
/// has none, and limits no partition.
const SPARE_PARTS: usize = 16;

pub(super) const fn half(slots: usize) -> usize {
    slots.div_ceil(2)
}

pub(super) const fn spare(slots: usize) -> usize {
    (slots + SPARE_PARTS / 2) / SPARE_PARTS
}

/// A partition's claim to the next slot. The lowest is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SlotClaim {
    /// The slots that the partition uses.
    pub(super) running: usize,
    /// For how long the partition has used slots.
    pub(super) slot_time: Duration,
    pub(super) partition: usize,
}

/// The claims of a route's partitions: a binary heap that knows the place of each partition,
/// because every call changes a claim twice.
#[derive(Debug, Default)]
pub(super) struct SlotClaims {
    heap: Vec<SlotClaim>,
    /// Each partition's index in `heap`. A sift moves many claims, and would miss the CPU cache for
    /// each if the partitions held their places.
    places: Vec<Option<u32>>,
    /// The two partitions that have caught up last, the later one first. One of them differs from
    /// any partition that wants a slot. Each has the time until which it counts as having traffic.
    caught_up: [Option<(usize, Instant)>; 2],
    /// By partition: until when it may take more than half of the slots.
    proven_until: Vec<Option<Instant>>,
    /// When the route's latest call started. Traffic and successes expire by this time and not by
    /// the clock, or a pause would hand the other slots to a partition that hangs.
    pub(super) last_start: Option<Instant>,
    /// Some partitions may have records that their first response has yet to bring.
    pub(super) has_new_partitions: bool,
}

impl SlotClaims {
    /// The calls that the partition may run, if others leave it `available` of the `slots`. While
    /// another partition has traffic, it takes more than half only after a success at that load,
    /// and leaves the `reserve` to partitions with fewer calls than that.
    #[inline]
    pub(super) fn allowance(
        &self,
        id: usize,
        slots: usize,
        available: usize,
        reserve: usize,
    ) -> usize {
        let expected = self
            .caught_up
            .iter()
            .flatten()
            .find(|(other, until)| *other != id && Some(*until) > self.last_start);
        let reserve = match expected {
            // No other partition has traffic.
            None => return available,
            Some((UNSEEN, _)) => 0,
            Some(_) => reserve,
        };
        let is_proven = self.proven_until.get(id) > Some(&self.last_start);
        let most = if is_proven {
            available
        } else {
            available.min(half(slots))
        };
        most.min(reserve.max(available.saturating_sub(reserve)))
    }

    /// Notes the start of a call. The first one after an assignment begins the time in which slots
    /// stay free for the new partitions.
    #[inline]
    pub(super) fn started(&mut self, now: Instant) {
        self.last_start = Some(now);
        if self.has_new_partitions {
            self.has_new_partitions = false;
            self.caught_up(UNSEEN, now);
        }
    }

    /// Notes that the partition has started all its records, so that slots stay free for its next
    /// ones.
    pub(super) fn caught_up(&mut self, id: usize, now: Instant) {
        let previous = self.caught_up[0].replace((id, now + RECENT));
        if previous.is_some_and(|(other, _)| other != id) {
            self.caught_up[1] = previous;
        }
    }

    pub(super) const fn expect_no_traffic(&mut self) {
        self.caught_up = [None; 2];
        self.has_new_partitions = false;
    }

    /// Lets the partition take more than half of the slots for a while, after a success at that
    /// load.
    pub(super) fn succeeded_at_half(&mut self, id: usize, now: Instant) {
        if self.proven_until.len() <= id {
            self.proven_until.resize(id + 1, None);
        }
        self.proven_until[id] = Some(now + RECENT);
    }

    /// Limits the partition to half of the slots again, while others have traffic.
    pub(super) fn failed(&mut self, id: usize) {
        if let Some(until) = self.proven_until.get_mut(id) {
            *until = None;
        }
    }

    pub(super) fn first(&self) -> Option<&SlotClaim> {
        self.heap.first()
    }

    /// The partitions, in no order.
    pub(super) fn partitions(&self) -> impl Iterator<Item = usize> {
        self.heap.iter().map(|claim| claim.partition)
    }

    pub(super) const fn len(&self) -> usize {
        self.heap.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }

    /// Adds or replaces a partition's claim.
    #[inline]
    pub(super) fn set(&mut self, claim: SlotClaim) {
        if self.places.len() <= claim.partition {
            self.places.resize(claim.partition + 1, None);
        }
        match self.places[claim.partition] {
            Some(place) if self.heap[place as usize] == claim => {}
            Some(place) => self.sift(claim, place as usize),
            None => {
                self.heap.push(claim);
                self.sift(claim, self.heap.len() - 1);
            }
        }
    }

    pub(super) fn remove(&mut self, id: usize) {
        let Some(place) = self.places.get_mut(id).and_then(Option::take) else {
            return;
        };
        let Some(last) = self.heap.pop() else { return };
        // The last claim fills the gap, unless it was the removed one.
        if (place as usize) < self.heap.len() {
            self.sift(last, place as usize);
        }
    }

    /// Stores `claim` where it belongs, above or below the vacant `place`.
    fn sift(&mut self, claim: SlotClaim, mut place: usize) {
        let heap = &mut self.heap[..];
        let places = &mut self.places[..];
        loop {
            let parent = place.saturating_sub(1) / 2;
            let child = 2 * place + 1;
            let next = match heap.get(child..) {
                _ if place > 0 && claim < heap[parent] => parent,
                Some([left, right, ..]) if right < left && *right < claim => child + 1,
                Some([left, ..]) if *left < claim => child,
                _ => break,
            };
            heap[place] = heap[next];
            places[heap[place].partition] = Some(place as u32);
            place = next;
        }
        heap[place] = claim;
        places[claim.partition] = Some(place as u32);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_first_claim_is_the_lowest() {
        let mut claims = SlotClaims::default();
        let mut model = BTreeMap::new();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            // Changing the first claim makes the others surface.
            let first = claims.first().filter(|_| random.bool());
            let partition = first.map_or(random.usize(..20), |claim| claim.partition);
            if random.u8(..3) == 0 {
                claims.remove(partition);
                model.remove(&partition);
            } else {
                let running = random.usize(..3);
                let slot_time = Duration::from_secs(random.u64(..9));
                let claim = SlotClaim {
                    running,
                    slot_time,
                    partition,
                };
                claims.set(claim);
                model.insert(partition, claim);
            }
            assert_eq!(
                (claims.first(), claims.len()),
                (model.values().min(), model.len())
            );
        }
    }
}
