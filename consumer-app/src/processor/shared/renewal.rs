//! Decides when the offsets of owned partitions are committed again, so that they do not expire. Both `commits` and
//! `transactions` obey it.
//!
//! Under KIP-848 the broker counts an offset's retention, which can be one minute, from its last commit. It deletes an older offset as
//! soon as the group is empty or has dropped the topic. No timer of a process can guard that alone, because the process may end
//! first. A renewal is therefore due at each assignment, periodically, and before partitions are released.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Shared, State};
use crate::TopicPartition;
use crate::config::GroupProtocol;

/// An offset that was committed this recently needs no renewal, so a busy partition costs none.
const RECENT: Duration = Duration::from_secs(1);

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct Renewal {
    /// `None` until the first assignment.
    due: Option<Instant>,
    /// The value of [`State::takeovers`] when the latest renewal began.
    takeovers: u64,
    /// When each partition was last committed under its current assignment.
    committed_at: BTreeMap<TopicPartition, Instant>,
}

impl Renewal {
    pub(crate) fn committed(&mut self, partition: &TopicPartition, now: Instant) {
        self.committed_at.insert(partition.clone(), now);
    }

    pub(crate) fn forget(&mut self, partition: &TopicPartition) {
        self.committed_at.remove(partition);
    }

    /// Whether the partition's offset has been committed since shortly before `time`.
    pub(crate) fn is_recent(&self, partition: &TopicPartition, time: Instant) -> bool {
        (self.committed_at.get(partition)).is_some_and(|at| *at + RECENT > time)
    }

    /// Makes a renewal due at once.
    pub(crate) const fn request(&mut self, now: Instant) {
        self.due = Some(now);
    }

    pub(crate) fn failed(&mut self, now: Instant) {
        self.due = self.due.min(Some(now + RETRY_BACKOFF));
    }

    fn is_due(&self, takeovers: u64, now: Instant) -> bool {
        takeovers != self.takeovers || self.due.is_some_and(|due| due <= now)
    }

    fn begin(&mut self, takeovers: u64, interval: Duration, now: Instant) -> bool {
        let is_due = self.is_due(takeovers, now);
        if is_due {
            (self.takeovers, self.due) = (takeovers, Some(now + interval));
        }
        is_due
    }
}

/// Plain commits follow Java's automatic ones. A transaction costs more, and a classic group needs it only if it drops a topic,
/// because it otherwise counts the retention from when it became empty (KIP-211).
fn interval(shared: &Shared) -> Duration {
    let is_classic = shared.consumer.config().group_protocol() == GroupProtocol::Classic;
    Duration::from_secs(match (shared.settings.is_transactional(), is_classic) {
        (false, _) => 5,
        (true, false) => 10,
        (true, true) => 3600,
    })
}

/// Completes when a renewal is due, which is independent of `commit_interval`. Cancel-safe.
pub(crate) async fn until_due(shared: &Shared) {
    let is_due =
        |state: &mut State| (state.commits.renewal).is_due(state.takeovers, Instant::now());
    while !shared.with_quietly(is_due) {
        sleep(CHECK_INTERVAL).await;
    }
}

/// The partitions whose offsets the caller must renew now, if any.
pub(crate) fn take_due(shared: &Shared) -> Vec<TopicPartition> {
    let (interval, now) = (interval(shared), Instant::now());
    shared.with_quietly(|state| {
        let renewal = &mut state.commits.renewal;
        if !renewal.begin(state.takeovers, interval, now) {
            return Vec::new();
        }
        let assigned = state.assignments.keys();
        let old = assigned.filter(|partition| !renewal.is_recent(partition, now));
        old.cloned().collect()
    })
}
