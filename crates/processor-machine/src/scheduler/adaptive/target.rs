//! Decides what a round's median means for the limit.
//!
//! The limit falls while calls miss the application's target, but only as long as that shortens
//! them. If half the limit leaves them as slow, the earlier limit returns, and their time becomes
//! the *baseline*, which replaces the target until a round meets it again.
//!
//! The *limit* is the number of concurrent handler calls, and a *slot* is the right to run one. A
//! *round* measures the median call time at one limit. The *dependency* is the service that the
//! handler calls. A *member* is one processor of the group, and all members may call the same
//! dependency. A *comparison* lowers the limit from that of a *reference* round to half of it, to
//! learn whether that shortens the calls.

use std::cmp::Ordering;
use std::time::Duration;

use super::round::Median;

/// The rounds after which half the limit is tried again. The member's own load could otherwise hide
/// that the dependency has recovered.
const RETEST_ROUNDS: u32 = 30;

#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    /// The limit may rise by up to this many slots, or by its smallest step.
    RaiseBy(usize),
    Keep,
    /// The limit falls to this many slots.
    Lower(usize),
    /// Lower limits than this one have not shortened the calls.
    Restore(usize),
}

/// The median call time at a number of slots.
#[derive(Debug, Clone, Copy)]
struct Point {
    slots: usize,
    median: Median,
}

/// The call time that lower limits have not shortened.
#[derive(Debug, Clone, Copy)]
struct Baseline {
    median: Median,
    /// The rounds since the baseline was measured.
    rounds: u32,
    /// The shortest call time of this backlog, and the most slots that have met it. Longer calls
    /// allow no more slots than those. Members that share a queue would otherwise take each other's
    /// load for the baseline, and outbid each other without end.
    best: Option<Point>,
}

#[derive(Debug, Default)]
pub(super) struct Target {
    /// The highest median that the application accepts.
    stated: Duration,
    baseline: Option<Baseline>,
    /// While the limit falls, the round with which half as many slots will be compared.
    reference: Option<Point>,
}

impl Baseline {
    /// Judges a round against the baseline. Returns `None` if the baseline must be measured again.
    /// `is_full` means that the round has used all slots of the limit.
    fn judge(&mut self, Point { slots, median }: Point, is_full: bool) -> Option<Change> {
        self.rounds += 1;
        // Unused slots show that the backlog has ended.
        if !is_full {
            self.best = None;
        }
        // The baseline is outdated if it is old, or if the calls have become clearly shorter or
        // more than twice as long.
        if self.rounds > RETEST_ROUNDS
            || self.median.is_longer_than(median)
            || median.low > 2 * self.median.high
        {
            return None;
        }
        if !is_full {
            return Some(Change::Keep);
        }
        let best = self.best.get_or_insert(Point {
            slots,
            median: self.median,
        });
        if best.median.is_longer_than(median) {
            best.median = median;
        }
        if median.is_longer_than(best.median) {
            // The calls may be waiting behind those of other members, so slots return in the
            // smallest steps, and never while the time grows.
            return Some(match slots.cmp(&best.slots) {
                Ordering::Greater => Change::Lower(best.slots),
                Ordering::Less if median.time <= self.median.time => Change::RaiseBy(0),
                Ordering::Less | Ordering::Equal => Change::Keep,
            });
        }
        if median.is_longer_than(self.median) {
            return Some(Change::Keep);
        }
        // These slots have not made the calls longer, so up to half as many more are tried.
        best.slots = best.slots.max(slots);
        Some(Change::RaiseBy(slots / 2))
    }
}

impl Target {
    pub(super) const fn new(stated: Duration) -> Self {
        Self {
            stated,
            baseline: None,
            reference: None,
        }
    }

    pub(super) const fn stated(&self) -> Duration {
        self.stated
    }

    /// Whether a baseline has replaced the application's target.
    pub(super) const fn is_unreachable(&self) -> bool {
        self.baseline.is_some()
    }

    /// Call it when the dependency has changed, so that the limit of an earlier round is not
    /// restored.
    pub(super) const fn cancel_comparison(&mut self) {
        self.reference = None;
    }

    /// Judges a round that has used this many `slots`. `is_full` means that the limit allowed no
    /// more.
    pub(super) fn judge(&mut self, slots: usize, is_full: bool, median: Median) -> Change {
        let point = Point { slots, median };
        let times = |factor| (slots as f64 * factor) as usize;
        // In a queue, the time is proportional to the slots, so this factor would just meet the
        // target.
        let room = self.stated.div_duration_f64(median.time);
        // A round that meets the target ends the baseline and the comparison. The limit may then
        // rise by 25 % to 100 %.
        if median.time <= self.stated {
            *self = Self::new(self.stated);
            return Change::RaiseBy(times(room.clamp(1.25, 2.0) - 1.0));
        }
        // Between comparisons, the baseline judges the round. If there is no baseline, or it is
        // outdated, a comparison begins below.
        if self.reference.is_none()
            && let Some(baseline) = &mut self.baseline
            && let Some(change) = baseline.judge(point, is_full)
        {
            return change;
        }
        let reference = match self.reference.take() {
            // The limit has yet to fall to half, so the comparison continues.
            Some(earlier) if slots > earlier.slots.div_ceil(2) => earlier,
            // Half the slots have left the calls as slow as before, so the limit is not the cause.
            // The earlier limit returns, and this call time becomes the baseline.
            Some(earlier)
                if !median.is_shorter_than(earlier.median)
                    && !median.is_longer_than(earlier.median) =>
            {
                let best = self.baseline.and_then(|baseline| baseline.best);
                self.baseline = Some(Baseline {
                    median,
                    rounds: 0,
                    best,
                });
                return Change::Restore(earlier.slots);
            }
            // This round becomes the reference of a new comparison. Either none was running, or
            // shorter calls show that a lower limit helps, or longer calls show that the dependency
            // has changed meanwhile.
            _ => point,
        };
        self.reference = Some(reference);
        // `fitting` is 90 % of the slots that would just meet the target, which leaves a margin. If
        // the target is unreachable, the limit falls straight to half of the reference. It falls no
        // further in either case, because the calls are compared at that half.
        let fitting = if self.is_unreachable() {
            0
        } else {
            // Rounding down would take the largest part from the member with the fewest slots.
            // Rounding to the nearest can give `slots` again, so at least one slot is subtracted.
            ((slots as f64 * 0.9 * room).round() as usize).min(slots.saturating_sub(1))
        };
        Change::Lower(fitting.max(reference.slots / 2))
    }
}
