//! The member id and generation that the application passes to its transactional producer
//! (KIP-447). They belong to the generation in which the application's current records were
//! delivered.
//!
//! A rebalance can finish between two polls. If it revoked partitions, the application may still
//! commit offsets for them until it polls. It must use the old generation for that, or the broker
//! would accept offsets of partitions that another member owns.

use std::time::Instant;

use crate::model::{GroupMetadata, LastPoll};

#[derive(Debug)]
pub(super) struct KnownIdentity {
    known: GroupMetadata,
    /// The new member id and generation that the application will see after its next poll, and the
    /// time at which they changed.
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

    /// Records the time of the application's last poll. If the member id or generation changed
    /// before that poll, the application gets the new values from now on when it requests its group
    /// metadata.
    pub(super) fn polled(&mut self, last: LastPoll) {
        self.last_poll = last;
        let next = self.next.take_if(|(at, _)| has_polled(last, *at));
        if let Some((_, identity)) = next {
            self.known = identity;
        }
    }

    /// Records a new member id and generation. If partitions were revoked (at `revoked_at`) since
    /// the last poll, the application sees the new values only after its next poll. A subscribed
    /// member that was removed from the group keeps its old values until it has rejoined, so that
    /// the broker rejects its transactional commits.
    pub(super) fn change(
        &mut self,
        now: Instant,
        revoked_at: Option<Instant>,
        identity: GroupMetadata,
        is_subscribed: bool,
    ) {
        let is_member = identity.generation_id >= 0;
        let has_all = revoked_at.is_none_or(|at| has_polled(self.last_poll, at));
        // The application gets the new generation without waiting for its next poll in two cases:
        // no partition was revoked since the last poll, or the consumer was not a member before. In
        // both cases it cannot be processing records of partitions that it no longer owns.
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

    /// The member id and generation that the application sees, as of its last poll.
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
    fn after_a_revocation_the_group_metadata_keeps_the_old_generation_until_the_next_poll() {
        let start = actor_kit::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut known = KnownIdentity::new(member(-1), start);
        let mut change = |polled, revoked: Option<u64>, now, generation, is_subscribed| {
            known.polled(polled);
            known.change(at(now), revoked.map(at), member(generation), is_subscribed);
            known.get().generation_id
        };
        assert_eq!(change(LastPoll::At(at(0)), None, 0, 0, true), 0);
        // A new generation is visible to the application at once during a poll, or if nothing was
        // revoked since the last poll.
        assert_eq!(change(LastPoll::Until(at(9)), Some(1), 1, 1, true), 1);
        assert_eq!(change(LastPoll::At(at(2)), Some(1), 3, 2, true), 2);
        // After a revocation between two polls, the new generation stays hidden until the next
        // poll.
        assert_eq!(change(LastPoll::At(at(2)), Some(3), 3, 3, true), 2);
        // Generation 3 began before the last poll, and generation 4 after it with a revocation, so
        // the application sees generation 3.
        assert_eq!(change(LastPoll::At(at(6)), Some(7), 7, 4, true), 3);
        // After the member is removed from the group, the application still sees the old generation
        // until the member has rejoined.
        assert_eq!(change(LastPoll::At(at(6)), Some(7), 8, -1, true), 3);
        assert_eq!(change(LastPoll::Until(at(9)), Some(7), 9, 5, true), 5);
        // A member that has unsubscribed has no generation.
        assert_eq!(change(LastPoll::At(at(9)), Some(7), 10, -1, false), -1);
    }

    #[test]
    fn after_a_rebalance_with_a_revocation_the_next_poll_updates_the_generation_in_the_group_metadata()
     {
        let start = actor_kit::now();
        let later = start + Duration::from_secs(1);
        let mut known = KnownIdentity::new(member(1), start);
        known.change(later, Some(later), member(2), true);
        assert_eq!(known.get().generation_id, 1);
        known.polled(LastPoll::At(later));
        assert_eq!(known.get().generation_id, 2);
    }
}
