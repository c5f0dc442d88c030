//! The watchdog reports partitions that are fetchable but in no request. That is a bug in this
//! client, and without a warning it would look like a partition without traffic.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::NodeId;

use crate::ids::PartitionId;
use crate::machine::Unasked;

/// How many checks the watchdog runs within its limit, the time for which a fetchable partition may
/// go without a request.
const CHECKS_PER_LIMIT: u32 = 4;

/// Detects partitions that are fetchable but get no Fetch request. It checks all partitions on a
/// timer, so that it adds no cost to a fetch.
#[derive(Debug)]
pub(crate) struct Watchdog {
    limit: Duration,
    next: Option<Instant>,
    suspects: BTreeMap<PartitionId, Suspect>,
    /// When the throttle time of each throttling broker ends.
    throttled: BTreeMap<NodeId, Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Suspect {
    /// When the watchdog first found the partition fetchable but in no Fetch request.
    since: Instant,
    is_reported: bool,
}

/// A partition that has been fetchable without a request for too long, and for which the watchdog
/// logs a warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) unasked: Unasked,
    /// A lower bound on the time for which the partition has had no request.
    pub(crate) lasted: Duration,
}

impl Watchdog {
    /// Creates a watchdog that reports a partition after it has had no request for between `limit`
    /// and 1.5 times `limit`.
    pub(crate) const fn new(limit: Duration) -> Self {
        Self {
            limit,
            next: None,
            suspects: BTreeMap::new(),
            throttled: BTreeMap::new(),
        }
    }

    /// When the next check is due; `None` while nothing is assigned.
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.next
    }

    /// Starts the periodic checks if partitions are assigned, and stops them otherwise.
    pub(crate) fn arm(&mut self, now: Instant, is_assigned: bool) {
        if !is_assigned {
            self.next = None;
            self.suspects.clear();
        } else if self.next.is_none() {
            self.plan(now);
        }
    }

    /// Records that the broker `node` throttles the client until `until`, so that its partitions
    /// are not reported for lacking requests meanwhile.
    pub(crate) fn throttled(&mut self, node: NodeId, until: Instant) {
        let end = self.throttled.entry(node).or_insert(until);
        *end = until.max(*end);
    }

    /// Schedules the watchdog's next check. No timer is set if the interval is so long that it
    /// overflows the clock.
    fn plan(&mut self, now: Instant) {
        self.next = now.checked_add(self.limit / CHECKS_PER_LIMIT);
    }

    /// Records which partitions are now fetchable but in no request. Returns those that have been
    /// in that state for at least the watchdog's time limit and were not reported before.
    pub(crate) fn check(&mut self, now: Instant, unasked: Vec<Unasked>) -> Vec<Finding> {
        self.plan(now);
        let before = std::mem::take(&mut self.suspects);
        let mut findings = Vec::new();
        self.throttled.retain(|_, until| *until >= now);
        for unasked in unasked {
            if self.throttled.contains_key(&unasked.node) {
                continue;
            }
            let mut suspect = before.get(&unasked.partition).copied().unwrap_or(Suspect {
                since: now,
                is_reported: false,
            });
            let lasted = now.saturating_duration_since(suspect.since);
            let partition = unasked.partition;
            if lasted >= self.limit && !suspect.is_reported {
                suspect.is_reported = true;
                findings.push(Finding { unasked, lasted });
            }
            self.suspects.insert(partition, suspect);
        }
        findings
    }

    /// How many partitions have been fetchable without a Fetch request for longer than the
    /// watchdog's time limit, as of the last check.
    pub(crate) fn count(&self) -> usize {
        self.suspects
            .values()
            .filter(|suspect| suspect.is_reported)
            .count()
    }
}

#[cfg(test)]
mod tests {
    use kafka_types::TopicPartition;

    use super::*;
    use crate::machine::Reason;

    const LIMIT: Duration = Duration::from_secs(40);

    fn start() -> Instant {
        actor_kit::now()
    }

    fn unasked(slot: u32) -> Unasked {
        Unasked {
            partition: PartitionId::new(slot, 1),
            name: TopicPartition::new("t", slot as i32),
            node: NodeId(1),
            offset: 7,
            reason: Reason::NextRequest,
        }
    }

    /// Runs the watchdog for `seconds` simulated seconds. `seen` supplies the partitions that are
    /// in no Fetch request at a given second. Returns each warning as its second, its partition and
    /// the time without a request.
    fn watch(seconds: u64, seen: impl Fn(u64) -> Vec<Unasked>) -> Vec<(u64, u32, Duration)> {
        let begin = start();
        let mut watchdog = Watchdog::new(LIMIT);
        watchdog.arm(begin, true);
        let mut found = Vec::new();
        while let Some(at) = watchdog.poll_timeout()
            && at <= begin + Duration::from_secs(seconds)
        {
            let second = (at - begin).as_secs();
            for finding in watchdog.check(at, seen(second)) {
                let slot = finding.unasked.name.partition() as u32;
                found.push((second, slot, finding.lasted));
            }
        }
        found
    }

    #[test]
    fn watchdog_reports_a_partition_once_soon_after_it_has_gone_unfetched_for_too_long() {
        let found = watch(400, |_| vec![unasked(3)]);
        assert_eq!(found, [(50, 3, LIMIT)]);
        assert!(50 <= LIMIT.as_secs() * 3 / 2);
    }

    #[test]
    fn fetch_request_restarts_the_watchdogs_timer_for_its_partition() {
        let found = watch(400, |second| match second {
            40 => vec![],
            _ => vec![unasked(3)],
        });
        assert_eq!(found, [(90, 3, LIMIT)]);
        assert_eq!(
            watch(4_000, |second| if second % 40 == 0 {
                vec![]
            } else {
                vec![unasked(3)]
            }),
            []
        );
    }

    #[test]
    fn watchdog_times_each_partition_separately_and_counts_those_that_stay_unfetched() {
        let begin = start();
        let mut watchdog = Watchdog::new(LIMIT);
        let at = |seconds| begin + Duration::from_secs(seconds);
        watchdog.check(at(0), vec![unasked(1), unasked(2)]);
        watchdog.check(at(20), vec![unasked(2), unasked(3)]);
        assert_eq!(watchdog.count(), 0);
        let findings: Vec<_> = watchdog.check(at(45), vec![unasked(2), unasked(3)]);
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].unasked, unasked(2));
        assert_eq!(watchdog.count(), 1);
        watchdog.check(at(55), vec![unasked(3)]);
        assert_eq!(watchdog.count(), 0);
        watchdog.check(at(60), vec![unasked(3)]);
        assert_eq!(watchdog.count(), 1);
    }

    #[test]
    fn watchdog_sets_no_timer_without_an_assignment() {
        let begin = start();
        let mut watchdog = Watchdog::new(LIMIT);
        watchdog.arm(begin, false);
        assert_eq!(watchdog.poll_timeout(), None);
        watchdog.arm(begin, true);
        let first = watchdog.poll_timeout();
        watchdog.arm(begin + Duration::from_secs(1), true);
        assert_eq!(watchdog.poll_timeout(), first);
        watchdog.check(begin, vec![unasked(1)]);
        watchdog.check(begin + LIMIT, vec![unasked(1)]);
        assert_eq!(watchdog.count(), 1);
        watchdog.arm(begin + LIMIT, false);
        assert_eq!((watchdog.poll_timeout(), watchdog.count()), (None, 0));
    }

    #[test]
    fn watchdog_sets_no_timer_if_its_time_limit_overflows_the_clock() {
        let begin = start();
        let beyond = begin + Duration::MAX / 4;
        let mut watchdog = Watchdog::new(Duration::MAX);
        watchdog.arm(beyond, true);
        watchdog.check(beyond, Vec::new());
        assert_eq!(watchdog.poll_timeout(), None);
    }
}
