//! Decides when the offsets of owned partitions are committed again, so that they do not expire. It
//! has no clock and does no I/O.
//!
//! Under KIP-848, and in a group without members, the broker counts an offset's retention, which
//! can be one minute, from its last commit. It deletes an older offset as soon as the group is
//! empty or has dropped the topic. No timer of a process can guard that alone, because the process
//! may end first. An offset that is not recent is therefore due with each commit of all partitions.
//! A member with many partitions postpones that for the [`omission_period`], or until it leaves.
//! The processor commits only what has changed, so it has rounds of renewal: at each assignment,
//! periodically, and on request.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

/// An offset that was committed this recently needs no renewal, so a busy partition costs none, and
/// frequent commits do not each carry all partitions.
const RECENT: Duration = Duration::from_secs(1);

/// The longest time for which a renewal delays a commit's result or a close, and after which a
/// lookup's response is too old to write back.
pub(crate) const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Each partition lengthens the omission period by this much, so that a member renews 100 offsets
/// per second until the period reaches its limit.
const OMISSION_PER_PARTITION: Duration = Duration::from_millis(10);

/// A third of the shortest retention, so that an offset outlasts one failed renewal.
const LONGEST_OMISSION: Duration = Duration::from_secs(20);

/// How long the commits of a member with this many partitions omit an unchanged offset after its
/// commit began.
pub(crate) fn omission_period(partitions: usize) -> Duration {
    let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
    (OMISSION_PER_PARTITION * partitions).clamp(RECENT, LONGEST_OMISSION)
}

/// How the offsets of a round are committed, which decides the least time until the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RenewalKind {
    /// An OffsetCommit request, which is sent as often as Java's automatic commit.
    Commit,
    /// A transaction under KIP-848, which costs more.
    Transaction,
    /// A transaction in a classic group. The group needs it only if it drops a topic, because it
    /// otherwise counts the retention from when it became empty (KIP-211).
    ClassicTransaction,
}

impl RenewalKind {
    const fn interval(self) -> Duration {
        Duration::from_secs(match self {
            Self::Commit => 5,
            Self::Transaction => 10,
            Self::ClassicTransaction => 3600,
        })
    }
}

/// When each partition's offset is due for renewal.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RenewalSchedule {
    /// The time of the next round; `None` until the first assignment.
    due: Option<Instant>,
    /// The caller's count of assignments when the latest round began.
    takeovers: u64,
    /// When each partition was last committed under its current assignment.
    committed_at: BTreeMap<TopicPartition, Instant>,
}

impl RenewalSchedule {
    /// Notes a commit or a renewal of the partition's offset.
    pub fn committed(&mut self, partition: &TopicPartition, now: impl Into<Instant>) {
        self.committed_at.insert(partition.clone(), now.into());
    }

    /// Forgets a partition that is no longer owned.
    pub fn forget(&mut self, partition: &TopicPartition) {
        self.committed_at.remove(partition);
    }

    pub(crate) fn retain(&mut self, is_owned: impl Fn(&TopicPartition) -> bool) {
        self.committed_at.retain(|partition, _| is_owned(partition));
    }

    pub(crate) fn has_committed(&self, partition: &TopicPartition) -> bool {
        self.committed_at.contains_key(partition)
    }

    /// Whether the partition's offset has been committed since shortly before `time`, so that it
    /// needs no renewal.
    pub fn is_recent(&self, partition: &TopicPartition, time: impl Into<Instant>) -> bool {
        self.recent_until(partition) > Some(time.into())
    }

    pub(crate) fn recent_until(&self, partition: &TopicPartition) -> Option<Instant> {
        self.committed_at.get(partition).map(|at| *at + RECENT)
    }

    /// Makes a round due at once.
    pub fn request(&mut self, now: impl Into<Instant>) {
        self.due = Some(now.into());
    }

    /// Makes the next round due after a backoff at the latest.
    pub fn failed(&mut self, now: impl Into<Instant>) {
        self.due = self.due.min(Some(now.into() + RETRY_BACKOFF));
    }

    /// Whether a round is due. `takeovers` is a count that rises with each assignment.
    pub fn is_round_due(&self, takeovers: u64, now: impl Into<Instant>) -> bool {
        takeovers != self.takeovers || self.due.is_some_and(|due| due <= now.into())
    }

    /// Begins a round if one is due, and returns those of the `owned` partitions whose offsets the
    /// caller must renew now.
    pub fn take_due<'a>(
        &mut self,
        kind: RenewalKind,
        takeovers: u64,
        owned: impl ExactSizeIterator<Item = &'a TopicPartition>,
        now: impl Into<Instant>,
    ) -> Vec<TopicPartition> {
        let now = now.into();
        if !self.is_round_due(takeovers, now) {
            return Vec::new();
        }
        let interval = kind.interval().max(omission_period(owned.len()));
        self.takeovers = takeovers;
        self.due = Some(now + interval);
        let old = owned.filter(|partition| !self.is_recent(partition, now));
        old.cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_or_a_failure_brings_the_next_round_forward() {
        let (mut schedule, now) = (RenewalSchedule::default(), actor_kit::now());
        schedule.take_due(RenewalKind::Transaction, 1, [].iter(), now);
        assert!(!schedule.is_round_due(1, now + RETRY_BACKOFF));
        schedule.failed(now);
        assert!(schedule.is_round_due(1, now + RETRY_BACKOFF) && !schedule.is_round_due(1, now));
        schedule.request(now);
        assert!(schedule.is_round_due(1, now));
    }

    #[test]
    fn rounds_of_a_large_assignment_are_rarer_but_well_within_the_shortest_retention() {
        for (partitions, seconds) in [(1, 5), (500, 5), (1_000, 10), (10_000, 20)] {
            let owned = Vec::from_iter((0..partitions).map(|at| TopicPartition::new("t", at)));
            let (mut schedule, now) = (RenewalSchedule::default(), actor_kit::now());
            assert_eq!(
                schedule.take_due(RenewalKind::Commit, 1, owned.iter(), now),
                owned
            );
            let is_due = |after: &u64| schedule.is_round_due(1, now + Duration::from_secs(*after));
            assert_eq!((0..60).find(is_due), Some(seconds));
        }
    }
}
