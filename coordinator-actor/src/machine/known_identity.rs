//! The identity that the application passes to its transactional producer (KIP-447). It is that of the generation in
//! which the application's current records were delivered.
//!
//! A rebalance can finish between two polls. If it revoked partitions, the application may still commit offsets for
//! them until it polls. It must use the old generation for that, or the broker would accept offsets of partitions that
//! another member owns.

use std::time::Instant;

use crate::model::{GroupMetadata, LastPoll};

#[derive(Debug)]
pub(super) struct KnownIdentity {
    known: GroupMetadata,
    /// The identity that the next poll makes visible, and the time at which it changed.
    next: Option<(Instant, GroupMetadata)>,
    last_poll: LastPoll,
}

impl KnownIdentity {
    pub(super) const fn new(known: GroupMetadata, now: Instant) -> Self {
        Self {
            known,
            next: None,
            last_poll: LastPoll::At(now),
        }
    }

    /// Records the last poll, and applies a pending identity that changed before it.
    pub(super) fn polled(&mut self, last: LastPoll) {
        self.last_poll = last;
        let next = self.next.take_if(|(at, _)| has_polled(last, *at));
        if let Some((_, identity)) = next {
            self.known = identity;
        }
    }

    /// Records a new identity. `revoked_at` is the time of the last revocation. A member that is removed while
    /// subscribed keeps its old identity until it has a new one, so that the broker rejects its commits.
    pub(super) fn change(
        &mut self,
        now: Instant,
        revoked_at: Option<Instant>,
        identity: GroupMetadata,
        is_subscribed: bool,
    ) {
        let is_member = identity.generation_id >= 0;
        let has_all = revoked_at.is_none_or(|at| has_polled(self.last_poll, at));
        // A consumer that was not a member holds no records of an earlier generation.
        if is_member && (has_all || self.known.generation_id < 0) {
            self.next = None;
            self.known = identity;
        } else if is_member {
            self.next = Some((now, identity));
        } else if !is_subscribed {
            self.next = None;
            self.known = identity;
        }
    }

    /// The identity as of the last poll.
    pub(super) const fn get(&self) -> &GroupMetadata {
        &self.known
    }
}

fn has_polled(last_poll: LastPoll, since: Instant) -> bool {
    match last_poll {
        LastPoll::Until(_) => true,
        LastPoll::At(at) => at >= since,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn member(generation_id: i32) -> GroupMetadata {
        GroupMetadata {
            group_id: "g".into(),
            generation_id,
            member_id: "m".into(),
            group_instance_id: None,
        }
    }

    #[test]
    fn the_visible_identity_is_that_of_the_last_poll() {
        let start = actor_kit::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut known = KnownIdentity::new(member(-1), start);
        let mut change = |polled, revoked: Option<u64>, now, generation, is_subscribed| {
            known.polled(polled);
            known.change(at(now), revoked.map(at), member(generation), is_subscribed);
            known.get().generation_id
        };
        assert_eq!(change(LastPoll::At(at(0)), None, 0, 0, true), 0);
        // A change is visible at once during a poll, or if nothing was revoked since the last poll.
        assert_eq!(change(LastPoll::Until(at(9)), Some(1), 1, 1, true), 1);
        assert_eq!(change(LastPoll::At(at(2)), Some(1), 3, 2, true), 2);
        // After a revocation between polls, the change waits for the next poll.
        assert_eq!(change(LastPoll::At(at(2)), Some(3), 3, 3, true), 2);
        // With a poll between two rebalances, the first one's generation is visible.
        assert_eq!(change(LastPoll::At(at(6)), Some(7), 7, 4, true), 3);
        // A removed member keeps its generation until it has rejoined.
        assert_eq!(change(LastPoll::At(at(6)), Some(7), 8, -1, true), 3);
        assert_eq!(change(LastPoll::Until(at(9)), Some(7), 9, 5, true), 5);
        // A member that has unsubscribed has no generation.
        assert_eq!(change(LastPoll::At(at(9)), Some(7), 10, -1, false), -1);
    }

    #[test]
    fn a_poll_makes_the_new_generation_visible() {
        let start = actor_kit::now();
        let later = start + Duration::from_secs(1);
        let mut known = KnownIdentity::new(member(1), start);
        known.change(later, Some(later), member(2), true);
        assert_eq!(known.get().generation_id, 1);
        known.polled(LastPoll::At(later));
        assert_eq!(known.get().generation_id, 2);
    }
}
