//! The retry budget, which pays for the calls that are likely to fail.
//!
//! A partition needs a [`Permit`] for each retry, and for each first attempt that follows a failed
//! one. It waits for that in a [`Line`], and joins it again after each call, so partitions take
//! turns. In [`Line::Share`] a short retry passes the long ones, as it does within its partition.
//!
//! ```text
//!                   in an outage: a success's credit, or a probe
//! first attempt ──▶ Line::Outage ──────────────────────────────▶ granted
//! retry ──────────▶ Line::Outage ──▶ Line::Share ──────────────▶ granted
//!                                    its part of the slots
//! ```
//!
//! The terms of this module:
//!
//! - A *probe* is a call that tests whether an outage has ended.
//! - A *route* is a set of partitions that share a handler and its limits.
//! - A *slot* is the right to run one of a route's concurrent handler calls.
//! - The *dependency* is the service that a route's handler calls.
//! - A *sink* is a handler that stores batches with records of any partitions, and its calls are
//!   *writes*.
//! - A record is *fresh* if it waits for its first attempt, and no earlier record of its key blocks
//!   it.
//! - A key is *failing* if its latest call has met an outage.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::{Duration, Instant};

use actor_kit::earlier;

use super::due::{Rank, Ranks};
use super::pacing::{Probes, RetryShare, Slots};
use super::{EndedCall, OUTAGE_FAILURES, PartitionRetries, Retries, RetryBackoff};
use crate::queue::{PendingRecord, Queue};
use crate::{Contact, RouteId};

/// The first attempts for which a successful record pays. A topic keeps its speed while one new
/// record in 16 succeeds.
const CREDIT_PER_SUCCESS: u32 = 16;

/// The most first attempts that a topic saves. A partition in which that many have failed in a row
/// is down, and gets no credit.
const MAX_CREDIT: u32 = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Attempt {
    First,
    Retry,
}

/// What pays for the calls in a [`Line::Outage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Payer {
    /// The topic's credit pays, and without that the calls wait for a probe.
    CreditOrProbe,
    /// The partition is down, so its calls start only as probes.
    Probe,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Line {
    /// The retries that wait for their part of the slots.
    #[default]
    Share,
    /// The calls of one topic that is in an outage. The probes rotate through these lines. The
    /// first field is the topic's id.
    Outage(usize, Payer, Attempt),
}

/// A route's backoff and its number of slots, which space its probes.
type Pace = (RetryBackoff, u32);

/// A line, and the position in it.
type Place = (Line, Rank);

/// A partition's right to one call of a kind of [`Attempt`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Permit {
    #[default]
    Unwanted,
    Waiting(Place),
    Granted,
}

/// A partition's part of the budget.
#[derive(Debug, Default)]
pub(super) struct Permits {
    /// The partition's first attempts that have failed in its topic's outage, since its latest
    /// success.
    failures: u32,
    /// The permit for each kind of [`Attempt`].
    permits: [Permit; 2],
    /// The partition has been granted a probe, and none of its calls has ended since.
    has_probe: bool,
}

/// How a call that has not succeeded as a whole counts, if it was a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The call has stored a record, or the handler has blamed one of its batch as `Permanent`.
    /// Each step of the search for that record would otherwise need a probe.
    Succeeded,
    Failed,
}

/// Which kinds of call a partition could start, if it had the permit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Waiting {
    pub(crate) first_attempt: bool,
    pub(crate) retry: bool,
}

/// A partition whose turn in a line has come. The caller passes it to [`Retries::grant`].
#[derive(Debug)]
pub(crate) struct BudgetTurn {
    pub(crate) partition: usize,
    line: TurnLine,
}

#[derive(Debug)]
enum TurnLine {
    /// The partition has left a [`Line::Outage`].
    Outage { attempt: Attempt, is_probe: bool },
    /// The partition is the first in [`Line::Share`].
    Share(Place),
}

impl PartitionRetries {
    /// Whether the partition has failed first attempts, or has or awaits a permit.
    #[inline]
    pub(crate) const fn uses_permits(&self) -> bool {
        self.is_failing() || !matches!(self.permits.permits, [Permit::Unwanted, Permit::Unwanted])
    }

    /// Whether a first attempt has met the topic's outage since the partition's latest success.
    pub(crate) const fn is_failing(&self) -> bool {
        self.permits.failures > 0
    }

    /// Whether most of the partition's first attempts fail. A probe then takes the newest record,
    /// because the oldest are the most likely to fail in the same way.
    pub(crate) const fn is_probing(&self) -> bool {
        self.permits.failures >= OUTAGE_FAILURES || !self.allows_first_attempt()
    }

    /// A first attempt needs a permit only after a failed one, so it is allowed unless the
    /// partition waits for that permit.
    pub(crate) const fn allows_first_attempt(&self) -> bool {
        !matches!(self.permits.permits, [Permit::Waiting(_), _])
    }

    pub(crate) const fn allows_retry(&self) -> bool {
        matches!(self.permits.permits, [_, Permit::Granted])
    }

    /// Uses up the permit for a call that starts, if one was granted.
    #[inline]
    pub(crate) fn spend(&mut self, attempt: Attempt) {
        let permit = &mut self.permits.permits[attempt as usize];
        if *permit == Permit::Granted {
            *permit = Permit::Unwanted;
        }
    }

    /// Counts records whose first attempts have met an outage, so that the next ones need a permit.
    pub(crate) const fn first_attempts_failed(&mut self, records: u32) {
        self.permits.failures = self.permits.failures.saturating_add(records);
    }
}

impl Permits {
    pub(super) const fn forget_failures(&mut self) {
        self.failures = 0;
    }
}

/// A topic with failing keys. It has an outage while they are at least [`OUTAGE_FAILURES`].
#[derive(Debug, Default)]
struct Topic {
    failing_keys: u32,
    outage_began: Option<Instant>,
    /// The calls of each kind of [`Attempt`] that successes have paid for. A success pays for a
    /// retry of every failing key, since any of them may need what has recovered.
    credit: [u32; 2],
}

/// The budget of one route.
#[derive(Debug, Default)]
pub(super) struct RetryBudget {
    /// The topics with failing keys, by their ids.
    topics: BTreeMap<usize, Topic>,
    /// The partition at each place.
    waiting: BTreeMap<Place, usize>,
    /// Gives each partition that joins a line its position.
    ranks: Ranks,
    /// Spaces the retries of [`Line::Share`].
    share: RetryShare,
    /// Set from the start of an outage until no key fails.
    probes: Option<Probes>,
    /// The line that had the latest probe.
    probed: Line,
    /// The topics whose lines may advance.
    unblocked: Vec<usize>,
}

impl RetryBudget {
    pub(super) fn failing_keys(&self) -> usize {
        let counts = self.topics.values().map(|topic| topic.failing_keys);
        counts.sum::<u32>() as usize
    }

    /// The topic's state, if it has an outage.
    fn outage(&mut self, topic: usize) -> Option<&mut Topic> {
        self.topics
            .get_mut(&topic)
            .filter(|topic| topic.failing_keys >= OUTAGE_FAILURES)
    }

    /// Counts another failing key of the topic `index`, which may begin an outage.
    fn key_failed(&mut self, index: usize, now: Instant) {
        let topic = self.topics.entry(index).or_default();
        topic.failing_keys += 1;
        if topic.failing_keys == OUTAGE_FAILURES {
            topic.outage_began = Some(now);
            topic.credit = [0; 2];
            let probes = self.probes.get_or_insert(Probes::new(now));
            probes.outage_began(now);
        }
    }

    /// Notes that a key of the topic `index` is no longer failing.
    #[cold]
    pub(super) fn key_left(&mut self, index: usize) {
        let topic = self.topics.entry(index).or_default();
        if topic.failing_keys == OUTAGE_FAILURES {
            // The topic's outage ends, so its waiting calls need no credit.
            self.unblocked.push(index);
        }
        topic.failing_keys -= 1;
        if topic.failing_keys == 0 {
            self.topics.remove(&index);
            if self.topics.is_empty() {
                self.probes = None;
            }
        }
    }

    /// Gives the partition's topic the credit for one successful record.
    #[cold]
    fn earn(&mut self, partition: &mut PartitionRetries, call: &EndedCall) {
        let index = partition.topic;
        if let Some(topic) = self.outage(index) {
            // A call that started before the outage does not show that the dependency works.
            if Some(call.started) < topic.outage_began {
                return;
            }
            let first = topic.credit[Attempt::First as usize] + CREDIT_PER_SUCCESS;
            topic.credit = [first.min(MAX_CREDIT), topic.failing_keys];
            self.unblocked.push(index);
        }
        if let Some(probes) = &mut self.probes {
            probes.succeeded();
            if partition.permits.has_probe {
                probes.probe_succeeded();
            }
        }
        partition.permits.has_probe = false;
    }

    /// Puts the partition `id` into a line. It can pass the partitions with a higher `cost`.
    fn join(&mut self, line: Line, id: usize, cost: u64) -> Permit {
        let place = (line, self.ranks.join(cost));
        self.waiting.insert(place, id);
        Permit::Waiting(place)
    }

    fn first_in(&self, line: Line) -> Option<(Place, usize)> {
        let places = (line, Rank::FIRST)..=(line, Rank::LAST);
        let (place, id) = self.waiting.range(places).next()?;
        Some((*place, *id))
    }

    /// Returns whether the call needs no probe: its topic has no outage, or has credit, which this
    /// spends.
    fn pay(&mut self, topic: usize, payer: Payer, attempt: Attempt) -> bool {
        let Some(outage) = self.outage(topic) else {
            return true;
        };
        let credit = &mut outage.credit[attempt as usize];
        if payer == Payer::Probe || *credit == 0 {
            return false;
        }
        *credit -= 1;
        true
    }

    /// The permit of a call that has passed [`Line::Outage`]. A retry must still wait for its part
    /// of the slots.
    fn paid<T>(&mut self, attempt: Attempt, id: usize, queue: &Queue<T>) -> Permit {
        match attempt {
            Attempt::First => Permit::Granted,
            Attempt::Retry => self.join(Line::Share, id, queue.next_retry_cost()),
        }
    }

    /// Makes the partition join or leave the lines, so that it waits for exactly the permits that
    /// it needs.
    #[cold]
    fn request<T>(&mut self, partition: &mut PartitionRetries, queue: &Queue<T>, waiting: Waiting) {
        let id = partition.id;
        let topic = partition.topic;
        if self.outage(topic).is_none() {
            partition.permits.forget_failures();
        }
        let payer = if partition.permits.failures < MAX_CREDIT {
            Payer::CreditOrProbe
        } else {
            Payer::Probe
        };
        let wants_first = partition.is_failing() && waiting.first_attempt;
        let wants_retry = waiting.retry;
        // Delayed records return to their sink's queue, where the permit for its next write covers
        // them.
        let rejoins = queue.next_retry().is_some_and(|record| record.is_delayed);
        for (attempt, is_wanted) in [(Attempt::First, wants_first), (Attempt::Retry, wants_retry)] {
            let permit = &mut partition.permits.permits[attempt as usize];
            let rejoins = rejoins && attempt == Attempt::Retry;
            let line = Line::Outage(topic, payer, attempt);
            match *permit {
                // A shorter retry has become the partition's next one.
                Permit::Waiting(place @ (Line::Share, rank))
                    if is_wanted && self.ranks.would_precede(queue.next_retry_cost(), rank) =>
                {
                    self.waiting.remove(&place);
                    *permit = self.paid(attempt, id, queue);
                    continue;
                }
                // The partition is in the right line, and keeps its place.
                Permit::Waiting(place) if is_wanted && [line, Line::Share].contains(&place.0) => {
                    continue;
                }
                Permit::Granted if is_wanted && !rejoins => continue,
                // The permit is no longer wanted, or the payer has changed.
                Permit::Waiting(place) => {
                    self.waiting.remove(&place);
                }
                _ => {}
            }
            *permit = if !is_wanted {
                Permit::Unwanted
            } else if rejoins || self.pay(topic, payer, attempt) {
                self.paid(attempt, id, queue)
            } else {
                self.join(line, id, 0)
            };
        }
    }

    /// Takes the next partition out of a [`Line::Outage`], if credit or a probe pays for it.
    /// Returns its id, the kind of attempt, and whether that is a probe.
    fn next_paid(&mut self, pace: Pace, now: Instant) -> Option<(usize, Attempt, bool)> {
        // The calls that need no probe come first.
        while let Some(&topic) = self.unblocked.last() {
            for payer in [Payer::CreditOrProbe, Payer::Probe] {
                for attempt in [Attempt::First, Attempt::Retry] {
                    if let Some((place, id)) = self.first_in(Line::Outage(topic, payer, attempt))
                        && self.pay(topic, payer, attempt)
                    {
                        self.waiting.remove(&place);
                        return Some((id, attempt, false));
                    }
                }
            }
            self.unblocked.pop();
        }
        if self.next_probe(pace)? > now {
            return None;
        }
        let after = |line| {
            self.waiting
                .range((Excluded((line, Rank::LAST)), Unbounded))
                .next()
        };
        // The probe goes to the next line in order. `Line::Share` sorts first, so the line after it
        // begins the rotation again.
        let (&place, &id) = after(self.probed).or_else(|| after(Line::Share))?;
        let Line::Outage(.., attempt) = place.0 else {
            return None;
        };
        self.probed = place.0;
        self.waiting.remove(&place);
        Some((id, attempt, true))
    }

    /// When the next probe is due, if a partition waits for one.
    fn next_probe(&self, (backoff, slots): Pace) -> Option<Instant> {
        let ((line, _), _) = self.waiting.last_key_value()?;
        // `Line::Share` sorts first, so no partition waits for a probe if it is the last line.
        if *line == Line::Share {
            return None;
        }
        Some(self.probes.as_ref()?.next(backoff, slots))
    }

    /// When the next permit is due.
    #[inline]
    pub(super) fn next_permit(
        &self,
        backoff: RetryBackoff,
        slots: impl FnOnce() -> Slots,
    ) -> Option<Instant> {
        if self.waiting.is_empty() {
            return None;
        }
        let slots = slots();
        let has_retry = self.first_in(Line::Share).is_some();
        let retry = if has_retry {
            self.share.next(slots)
        } else {
            None
        };
        earlier(retry, self.next_probe((backoff, slots.count)))
    }

    /// Notes a record of `topic` whose failed call has held a slot for `time`. With `is_outage`,
    /// its key counts as failing.
    pub(super) fn failed<T>(
        &mut self,
        topic: usize,
        record: &mut PendingRecord<T>,
        is_outage: bool,
        time: Duration,
        now: Instant,
    ) {
        self.share.begin(now);
        let was_outage = std::mem::replace(&mut record.failed_mut().is_in_outage, is_outage);
        match (was_outage, is_outage) {
            (false, true) => self.key_failed(topic, now),
            (true, false) => self.key_left(topic),
            _ => {}
        }
        if is_outage && let Some(probes) = &mut self.probes {
            probes.failed(time);
        }
    }

    /// Notes a successful record. `capacity` is the number of records that can be in the route's
    /// calls at once.
    #[inline]
    pub(super) fn succeeded<T>(
        &mut self,
        partition: &mut PartitionRetries,
        record: &PendingRecord<T>,
        call: &EndedCall,
        capacity: usize,
    ) {
        if record.retries() > 0 {
            let capacity = u32::try_from(capacity).unwrap_or(u32::MAX);
            self.share.succeeded(record.slot_time(), capacity);
        }
        partition.permits.forget_failures();
        // In an outage, a success earns credit unless it did without the dependency.
        if self.probes.is_some() && call.contact != Contact::None {
            self.earn(partition, call);
        }
    }

    /// The partition whose turn it is, first in the lines of outages and then in [`Line::Share`].
    #[cold]
    fn next_turn(&mut self, pace: Pace, now: Instant) -> Option<BudgetTurn> {
        if let Some((partition, attempt, is_probe)) = self.next_paid(pace, now) {
            let line = TurnLine::Outage { attempt, is_probe };
            return Some(BudgetTurn { partition, line });
        }
        let (place, partition) = self.first_in(Line::Share)?;
        let line = TurnLine::Share(place);
        Some(BudgetTurn { partition, line })
    }
}

impl<T> Retries<T> {
    /// Updates the permits that the partition waits for. This can be left out while the partition
    /// neither [uses permits](PartitionRetries::uses_permits) nor has a due retry.
    pub(crate) fn request_permits(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &Queue<T>,
        waiting: Waiting,
    ) {
        let budget = &mut self.routes[partition.route.index()].budget;
        budget.request(partition, queue, waiting);
    }

    /// Notes a call of the partition that has not succeeded as a whole, in case it was a probe.
    pub(crate) fn end_probe(&mut self, partition: &mut PartitionRetries, result: ProbeResult) {
        let was_probe = std::mem::take(&mut partition.permits.has_probe);
        if !was_probe || result == ProbeResult::Failed {
            return;
        }
        partition.permits.forget_failures();
        if let Some(probes) = &mut self.routes[partition.route.index()].budget.probes {
            probes.probe_succeeded();
        }
    }

    /// The route's next partition that may get a permit. `slots` is called only if one waits.
    #[inline]
    pub(crate) fn next_turn(
        &mut self,
        route: RouteId,
        slots: impl FnOnce() -> Slots,
        now: Instant,
    ) -> Option<BudgetTurn> {
        let dependency = &mut self.routes[route.index()];
        let budget = &mut dependency.budget;
        if budget.waiting.is_empty() {
            budget.unblocked.clear();
            return None;
        }
        budget.next_turn((dependency.policy.backoff, slots().count), now)
    }

    /// Serves the partition of `turn`. Returns `false` if nothing pays for its retry yet. No other
    /// partition of the route can then be served either.
    #[cold]
    pub(crate) fn grant(
        &mut self,
        turn: BudgetTurn,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        slots: Slots,
        now: Instant,
    ) -> bool {
        let dependency = &mut self.routes[partition.route.index()];
        let batch_size = dependency.policy.batch_size;
        let budget = &mut dependency.budget;
        let permits = &mut partition.permits.permits;
        match turn.line {
            TurnLine::Outage { attempt, is_probe } => {
                let records = match attempt {
                    Attempt::First => queue.fresh().min(batch_size),
                    Attempt::Retry => queue.next_retries(batch_size).count(),
                };
                permits[attempt as usize] = budget.paid(attempt, partition.id, queue);
                if is_probe && let Some(probes) = &mut budget.probes {
                    probes.sent(u32::try_from(records).unwrap_or(u32::MAX), now);
                    partition.permits.has_probe = true;
                }
            }
            TurnLine::Share(place) => {
                let records = queue.next_retries(batch_size);
                let time = records.map(PendingRecord::slot_time).sum();
                let is_paid = budget.share.take(time, slots, now);
                if !is_paid {
                    return false;
                }
                budget.ranks.serve(place.1, budget.waiting.len());
                budget.waiting.remove(&place);
                // Records that return to their sink's queue need no call of their own, and thus no
                // permit.
                permits[Attempt::Retry as usize] = if queue.rejoin(batch_size) {
                    Permit::Unwanted
                } else {
                    Permit::Granted
                };
            }
        }
        true
    }
}
