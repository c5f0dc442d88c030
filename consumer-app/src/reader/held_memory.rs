//! Watches how much memory the application holds in delivered records (KIP-81). Holding more than
//! half of `buffer.memory` logs a warning. Holding all of it makes polls without records fail with
//! [`Error::MemoryHeld`]. Held records never stop fetching, but they make the requests small.

use std::time::{Duration, Instant};

use buffer_actor::{Memory, SharedState};
use kafka_types::TopicPartition;
use tracing::warn;

use crate::error::Error;

/// Records that are dropped within this time were only being processed, and cause no warning.
const WARNING_DELAY: Duration = Duration::from_secs(1);
/// How long polls must find no records before one fails with [`Error::MemoryHeld`].
const ERROR_DELAY: Duration = Duration::from_secs(5);
/// The minimum time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The timers for the warning and the error.
#[derive(Debug, Default)]
pub(super) struct HeldMemoryWarning {
    /// The time since which more than half of the budget has been held.
    since: Option<Instant>,
    warned: Option<Instant>,
    /// The time of the first poll without records, or of the last error if that is later.
    empty_since: Option<Instant>,
}

impl HeldMemoryWarning {
    /// Records that `kept` of `limit` bytes are held. Returns whether a warning is due.
    fn observe(&mut self, now: Instant, kept: u64, limit: u64) -> bool {
        if kept <= limit / 2 {
            self.since = None;
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let warns = now >= self.warning_due(since);
        if warns {
            self.warned = Some(now);
        }
        warns
    }

    fn warning_due(&self, since: Instant) -> Instant {
        let reminder = self.warned.map(|warned| warned + WARNING_INTERVAL);
        (since + WARNING_DELAY).max(reminder.unwrap_or(since))
    }

    /// Records that a poll has found no records. Returns whether it must fail with
    /// [`Error::MemoryHeld`].
    fn is_error_due(&mut self, now: Instant, kept: u64, limit: u64) -> bool {
        let empty_since = *self.empty_since.get_or_insert(now);
        let is_due = kept >= limit && now >= empty_since + ERROR_DELAY;
        if is_due {
            self.empty_since = Some(now);
        }
        is_due
    }

    /// Restarts the error's timer, because a poll has a result.
    pub(super) const fn reset_error_timer(&mut self) {
        self.empty_since = None;
    }

    /// The time at which a waiting poll must wake up, because the warning or the error may be due.
    pub(super) fn next_check(&self, now: Instant) -> Option<Instant> {
        let since = self.since?;
        let error_due = self
            .empty_since
            .map(|empty_since| empty_since + ERROR_DELAY);
        let due = error_due.into_iter().chain([self.warning_due(since)]);
        // Past deadlines have already been checked, and would make the poll spin.
        due.filter(|&at| at > now).min()
    }

    /// Logs the warning if it is due.
    pub(super) fn warn_if_due(&mut self, now: Instant, memory: &Memory, shared: &SharedState) {
        let kept = memory.kept();
        let limit = memory.limit();
        if self.observe(now, kept, limit) {
            let partition = most_kept(shared);
            warn!(
                kept,
                limit,
                partition = partition.map(tracing::field::display),
                "the application holds more than half of buffer.memory in delivered records, mostly from this partition; \
                 drop them, copy them with to_owned, or raise buffer.memory"
            );
        }
    }

    /// Returns [`Error::MemoryHeld`] if it is due. Call it when a poll has found no records.
    pub(super) fn memory_held_error(
        &mut self,
        now: Instant,
        memory: &Memory,
        shared: &SharedState,
    ) -> Option<Error> {
        let kept = memory.kept();
        let limit = memory.limit();
        self.is_error_due(now, kept, limit)
            .then(|| Error::MemoryHeld {
                partition: most_kept(shared),
                kept,
                limit,
            })
    }
}

/// The assigned partition with the most bytes held. The reader's own part of them is assumed to be
/// small.
fn most_kept(shared: &SharedState) -> Option<TopicPartition> {
    let all = shared.all().into_iter();
    let kept = all.filter(|state| state.lent() > 0);
    let most = kept.max_by_key(|state| (state.lent(), std::cmp::Reverse(state.name().clone())));
    most.map(|state| state.name().clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 100;

    fn at(millis: u64) -> Instant {
        use std::sync::OnceLock;
        static START: OnceLock<Instant> = OnceLock::new();
        let start = *START.get_or_init(actor_kit::now);
        start + Duration::from_millis(millis)
    }

    #[test]
    fn holding_over_half_the_budget_for_a_second_warns_once_a_minute() {
        // Each row has the time in ms, the bytes held, and whether a warning is due.
        let table = [
            (0, 50, false),
            (100, 51, false),
            (1000, 90, false),
            // A brief drop below half restarts the delay.
            (1050, 20, false),
            (1100, 90, false),
            (2099, 90, false),
            (2100, 90, true),
            (3000, 90, false),
            (3100, 20, false),
            (3200, 90, false),
            (5000, 90, false),
            (62_099, 90, false),
            (62_100, 90, true),
        ];
        let mut watch = HeldMemoryWarning::default();
        for (millis, kept, is_due) in table {
            assert_eq!(
                watch.observe(at(millis), kept, LIMIT),
                is_due,
                "at {millis}"
            );
        }
    }

    #[test]
    fn holding_the_whole_budget_fails_after_five_seconds_without_records() {
        // Each row has the time in ms, the bytes held, and whether the error is due.
        let table = [
            (0, 100, false),
            (4999, 100, false),
            (5000, 99, false),
            (5001, 100, true),
            (5002, 100, false),
            (10_000, 100, false),
            (10_001, 100, true),
        ];
        let mut watch = HeldMemoryWarning::default();
        for (millis, kept, is_due) in table {
            assert_eq!(
                watch.is_error_due(at(millis), kept, LIMIT),
                is_due,
                "at {millis}"
            );
        }
        watch.reset_error_timer();
        assert!(
            !watch.is_error_due(at(60_000), 100, LIMIT),
            "a poll with records restarts the timer"
        );
    }

    #[test]
    fn a_waiting_poll_wakes_when_a_warning_or_error_is_due() {
        let mut watch = HeldMemoryWarning::default();
        assert_eq!(watch.next_check(at(0)), None);
        watch.is_error_due(at(0), 10, LIMIT);
        assert_eq!(watch.next_check(at(0)), None, "less than half is held");
        watch.observe(at(100), 80, LIMIT);
        assert_eq!(watch.next_check(at(100)), Some(at(1100)));
        assert!(watch.observe(at(1100), 80, LIMIT));
        assert_eq!(watch.next_check(at(1100)), Some(at(5000)));
        // The error is not due below the limit, and its past deadline must not keep waking the
        // poll.
        assert!(!watch.is_error_due(at(5000), 80, LIMIT));
        assert_eq!(watch.next_check(at(5000)), Some(at(61_100)));
    }
}
