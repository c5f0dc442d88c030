//! The rules for whether an offset belongs to a topic, or to a deleted one of the same name
//! (KIP-516). No clock, no I/O.
//!
//! Trusting an offset of the deleted topic skips records, and distrusting one of the new topic
//! repeats them.

use std::time::Duration;

use crate::messages::IdChange;
use crate::shared::CommitBinding;

/// For how long the id of an unassigned topic is remembered. A topic can be recreated during a
/// rebalance, which can take the default `max.poll.interval.ms`.
pub const TOPIC_ID_RETENTION: Duration = Duration::from_secs(300);

/// For how long the offsets of an unassigned partition are remembered. They must still be known
/// when a change of the topic's id is noticed.
pub(crate) const OFFSET_RETENTION: Duration = TOPIC_ID_RETENTION.saturating_mul(2);

/// A change of an assigned topic's id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Recreation {
    pub(crate) change: IdChange,
    /// A Fetch of one of its partitions has succeeded under this assignment.
    pub(crate) was_fetched: bool,
    pub(crate) binding: CommitBinding,
}

/// What happens to a partition's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The position belongs to the new topic, and stays.
    Resume,
    /// The group's offset is looked up again. The coordinator may have returned it just before
    /// deleting it, or another member may have committed it to the new topic.
    LookUpAgain(Trust),
    Reset,
}

/// Where the partitions start after a failover to another cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Restart {
    /// At the group's offsets in that cluster, as a consumer that has just started would.
    AtCommit,
    /// The consumer has no group.
    AtLogStart,
}

/// Which result of the second lookup belongs to the new topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trust {
    /// The member knows no more than one that has just started.
    AsFirstLookup,
    /// Commits carry the topic's id.
    Any,
    /// A late commit by name may have stored any offset that the deleted topic had.
    Unseen,
}

impl Trust {
    /// `seen` is the highest offset that the member knew the deleted partition to have. Another
    /// member may have read and committed more since, so the log is allowed to have doubled.
    pub(crate) fn accepts(self, offset: i64, seen: Option<i64>) -> bool {
        self != Self::Unseen || seen.is_some_and(|seen| offset > seen.saturating_mul(2))
    }
}

impl Recreation {
    /// Whether the consumer may have read the deleted topic, so that the offsets which it knows
    /// from there are stale.
    pub(crate) fn was_read(self) -> bool {
        self.change != IdChange::AroundAssignment || self.was_fetched
    }

    /// `is_at_commit` says that the position is the group's offset, and that no Fetch has succeeded
    /// from there.
    pub(crate) fn step(self, is_at_commit: bool) -> Step {
        match (self.was_read(), is_at_commit, self.binding) {
            (true, false, _) => Step::Reset,
            (false, false, _) => Step::Resume,
            (_, true, CommitBinding::ById) => Step::LookUpAgain(Trust::Any),
            (true, true, CommitBinding::ByName) => Step::LookUpAgain(Trust::Unseen),
            (false, true, CommitBinding::ByName) => Step::LookUpAgain(Trust::AsFirstLookup),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CommitBinding::{ById, ByName};
    use super::IdChange::{AroundAssignment, WhileAssigned};
    use super::Step::{LookUpAgain, Reset, Resume};
    use super::*;

    #[test]
    fn every_recreation_has_its_step() {
        let unread = [
            Resume,
            Resume,
            LookUpAgain(Trust::Any),
            LookUpAgain(Trust::AsFirstLookup),
        ];
        let resetting = [
            Reset,
            Reset,
            LookUpAgain(Trust::Any),
            LookUpAgain(Trust::Unseen),
        ];
        for (change, was_fetched, steps) in [
            (AroundAssignment, false, unread),
            (AroundAssignment, true, resetting),
            (WhileAssigned, false, resetting),
            (WhileAssigned, true, resetting),
        ] {
            let cases = [(false, ById), (false, ByName), (true, ById), (true, ByName)];
            for ((is_at_commit, binding), step) in cases.into_iter().zip(steps) {
                let case = Recreation {
                    change,
                    was_fetched,
                    binding,
                };
                assert_eq!(case.step(is_at_commit), step, "{case:?}");
            }
        }
    }

    #[test]
    fn a_commit_by_name_is_trusted_only_far_beyond_the_deleted_log() {
        let accepted = [None, Some(5), Some(4)].map(|seen| Trust::Unseen.accepts(10, seen));
        assert_eq!(accepted, [false, false, true]);
    }
}
