//! Decides which partitions to pause.
//!
//! Records that a partition cannot take yet occupy the consumer's buffer. A pause lets the buffer
//! drop them when another partition needs the memory, at the price of fetching them again. A
//! partition is therefore paused only if it has stalled, or if it keeps the buffer from fetching
//! for a partition that would make better use of it.
//!
//! A review visits the partitions that have changed, which is enough to resume in time. It visits
//! all when a [`Sweep`] is due, and when something has changed that concerns all.
//!
//! The terms of this module:
//!
//! - The *overdraft* is the one record that the processor may hold beyond its memory budget.
//! - A *deferred* record is an overdraft that was dropped from memory, and will be read again.
//! - A partition's *share* is its own part of the memory budget.
//! - A *route* is a set of partitions that share a handler and its limits.
//! - A *slot* is the right to run one of a route's concurrent handler calls.
//! - A *hold* is a time in which a route starts no call.
//! - A partition's *lease* is its fetched records that the consumer has ready to deliver.
//! - An *intake round* is one pass in which the processor takes records from the consumer.
//! - A *sink* is a handler that stores batches with records of any partitions, and its calls are
//!   *writes*.
//! - A partition is *full* if its memory or its commit metadata lets it take no record.
//! - A partition is *delayed* while its next record is younger than its route's delay.
//! - A partition *advances* when one of its records needs no further call, when it starts a first
//!   attempt that follows no failure, or when a write takes its records. Its *silence* is the time
//!   for which it has not advanced, or zero if it only waits for a slot.

use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::changes::{List, Sweep};
use super::partition::Partition;
use super::rounds::Backlog;
use super::route::Route;
use super::wait::Wait;
use super::{RouteId, RouteSet, Scheduler};

/// A full partition that has not advanced for this long has stalled.
const STALL: Duration = Duration::from_secs(5);

/// A partition is slower than another if its calls take this many times as long, and at least
/// [`SLOWER_CALL`].
const SLOWER_FACTOR: u32 = 8;
const SLOWER_CALL: Duration = Duration::from_millis(5);

/// A batch above one part in this many of the memory is worth dropping only if its partition will
/// not fetch it again within [`STALL`].
const LARGE_BATCH: u64 = 8;

/// A partition with less work than this in the processor will soon free its memory in the buffer
/// without a pause.
const SUPPLY: Duration = Duration::from_secs(1);

/// For how long the buffer may be unable to fetch for a partition that lacks records, before others
/// are paused for it.
mod patience {
    use std::time::Duration;

    /// The starved partition's calls are faster than those of the full ones, and it has a lag.
    pub(super) const LAGGING: Duration = Duration::from_millis(200);
    /// The starved partition's calls are faster, but it was at the log end, so it may have no
    /// records anyway.
    pub(super) const CAUGHT_UP: Duration = Duration::from_secs(1);
    /// The starved partition's topic has had no record yet, so the time of its calls is unknown.
    pub(super) const UNUSED: Duration = Duration::from_secs(3);
    /// The starved partition's calls take as long as the others', so a pause gains only fairness.
    pub(super) const EQUAL: Duration = Duration::from_secs(60);

    pub(super) const ALL: [Duration; 4] = [LAGGING, CAUGHT_UP, UNUSED, EQUAL];
}

/// A lack of memory that keeps the buffer from fetching.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Shortage {
    /// The time since the buffer last fetched anything.
    pub lasted: Duration,
    /// Whether earlier pauses have made the buffer drop many records, compared with those that it
    /// has fetched since.
    pub has_evicted_much: bool,
}

impl Shortage {
    /// A shortage that has `lasted` this long.
    pub const fn new(lasted: Duration, has_evicted_much: bool) -> Self {
        Self {
            lasted,
            has_evicted_much,
        }
    }
}

/// What a review has left for the next one.
#[derive(Debug, Default)]
pub(super) struct Reviews {
    /// The partitions to pause (`true`) and to resume (`false`), in order.
    pub(super) commands: Vec<(TopicPartition, bool)>,
    /// Decides when a review visits all partitions.
    sweep: Sweep,
    conditions: Conditions,
    pressure: Pressure,
    /// The latest review has paused a partition during a shortage, which may not have been enough.
    has_relieved: bool,
    /// A partition has a lease, is paused, or has a deferred record.
    has_backlog: bool,
}

/// What the decisions about all partitions depend on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Conditions {
    /// The bytes of each partition's share.
    share: u64,
    /// The configured slots of all routes together.
    slots: usize,
    /// The routes that are paused or held.
    stopped: RouteSet,
    /// The overdraft has been in a call or a write for at least [`STALL`].
    is_overdraft_stalled: bool,
}

/// The reasons that a shortage gives for pausing; none by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Pressure {
    /// How many kinds of [`patience`] the shortage has outlasted.
    outlasted: usize,
    /// The routes with idle slots.
    idle: RouteSet,
}

impl Route {
    const fn has_idle_slots(&self) -> bool {
        self.running < self.concurrency() && self.slot_claims.is_empty()
    }

    /// The time of a call, if the wait for a rate limit, a hold or a pause counts as part of it.
    fn effective_call_time(&self, measured: Duration, now: Instant) -> Duration {
        let wait = match self.own_wait() {
            None => Duration::ZERO,
            Some(Wait::Hold(until) | Wait::StoreDown(until)) => {
                until.saturating_duration_since(now)
            }
            Some(_) => Duration::MAX,
        };
        measured.max(self.pace()).max(wait)
    }
}

/// What is known about the *starved* partitions: they lack records, and the buffer has no memory to
/// fetch for them. Other partitions are paused for their sake.
#[derive(Default)]
struct Starved {
    /// A starved partition has waited long enough to justify pausing any other.
    is_urgent: bool,
    /// Handlers are idle while a starved partition has a lag, and keeping them busy is worth
    /// fetching records again.
    wastes_slots: bool,
    /// The shortest call time among the starved partitions.
    fastest: Option<Duration>,
    /// The topics of starved partitions whose call time is unknown.
    untried_topics: Vec<usize>,
}

impl Starved {
    /// Finds the partitions that have lacked records for longer than their [`patience`].
    fn find<T>(
        scheduler: &Scheduler<T>,
        shortage: Shortage,
        is_caught_up: impl Fn(&TopicPartition) -> bool,
        now: Instant,
    ) -> Self {
        let mut starved = Self::default();
        let topic_of = |id: &usize| scheduler.partitions[*id].topic;
        // The partitions are visited by topic, because one without a call time gets its topic's
        // mean.
        let sorted = Vec::from_iter(scheduler.by_name.values().copied());
        for partitions in sorted.chunk_by(|one, next| topic_of(one) == topic_of(next)) {
            let index = topic_of(&partitions[0]);
            let route = scheduler.route_of(partitions[0]);
            // The records of a paused route would only wait.
            if route.is_paused() {
                continue;
            }
            let times = partitions
                .iter()
                .filter_map(|id| scheduler.partitions[*id].call_time);
            let count = times.clone().count() as u32;
            let topic_call_time = times.sum::<Duration>().checked_div(count);
            for &id in partitions {
                let partition = &scheduler.partitions[id];
                // The partition wants records and has hardly any, and the consumer has none for it.
                let lacks_records = partition.assigned.backlog == Backlog::None
                    && !partition.assigned.is_paused
                    && partition.queue.len() < route.batch_size.max(2)
                    && !partition.retries.is_probing()
                    && scheduler.wants_records(id);
                if !lacks_records {
                    continue;
                }
                let measured = partition.call_time.or(topic_call_time);
                let call_time = measured.map(|time| route.effective_call_time(time, now));
                let patience = match (is_caught_up(&partition.name), call_time) {
                    (false, _) if route.has_idle_slots() && !route.is_stopped() => {
                        // If the batches of equally fast partitions do not fit together, each pause
                        // drops what another needs next.
                        starved.wastes_slots = !shortage.has_evicted_much;
                        patience::LAGGING
                    }
                    (false, _) => patience::LAGGING,
                    (true, Some(_)) => patience::CAUGHT_UP,
                    (true, None) => patience::UNUSED,
                };
                starved.is_urgent |= shortage.lasted >= patience::EQUAL;
                if shortage.lasted < patience {
                    continue;
                }
                match call_time {
                    Some(time) => starved.fastest = Some(starved.fastest.unwrap_or(time).min(time)),
                    None if starved.untried_topics.last() == Some(&index) => {}
                    None => starved.untried_topics.push(index),
                }
            }
        }
        starved
    }

    /// Whether the memory that the partition occupies in the buffer should go to the starved ones.
    /// `memory` is the processor's whole budget.
    fn need_memory_of<T>(
        &self,
        partition: &Partition<T>,
        route: &Route,
        memory: u64,
        now: Instant,
    ) -> bool {
        // The mean call time counts, so that one long call does not make a partition slow. The mean
        // covers only calls that have ended, so the silence replaces it if no call has ended yet,
        // or if the partition has not advanced for `STALL`.
        let silence = partition.silence(now);
        let call_time = match partition.call_time {
            Some(mean) if silence < STALL => mean,
            _ => silence,
        };
        let call_time = route.effective_call_time(call_time, now);
        let is_faster = |other: Duration| call_time >= other.saturating_mul(SLOWER_FACTOR);
        // A starved topic without a call time counts as faster, because it needs records before it
        // can be measured. The partition's own topic does not, because its calls are likely to be
        // as slow.
        let has_untried = self.untried_topics.iter().any(|id| *id != partition.topic);
        let is_slower =
            (self.fastest.is_some_and(is_faster) || has_untried) && call_time >= SLOWER_CALL;
        // `supply` estimates how long the partition's records in the processor will keep it busy.
        let rounds =
            u32::try_from(partition.pending / partition.running.max(1)).unwrap_or(u32::MAX);
        let supply = call_time.saturating_mul(rounds.max(1));
        if self.is_urgent {
            true
        } else if partition.batch_bytes > memory / LARGE_BATCH {
            // The consumer has partly delivered a large fetched batch, which a pause may drop.
            // Fetching it again is costly, so the partition must be able to do without it for long.
            is_slower && supply >= STALL
        } else if partition.is_delayed() {
            // A delayed partition frees its memory only as fast as its records were produced,
            // however fast its calls are.
            self.fastest.is_some() || !self.untried_topics.is_empty()
        } else {
            is_slower || (self.wastes_slots && supply >= SUPPLY)
        }
    }
}

impl Reviews {
    /// Whether something has happened since the previous review that can change the decision about
    /// any partition. It also stores the present state for the next review.
    fn has_changed_for_all(
        &mut self,
        all: &[Route],
        share: u64,
        shortage: Option<Shortage>,
        is_overdraft_stalled: bool,
    ) -> bool {
        let routes = |is_included: fn(&Route) -> bool| {
            let ids = (0..all.len()).map(RouteId);
            RouteSet::from_iter(ids.filter(|id| is_included(&all[id.0])))
        };
        let conditions = Conditions {
            share,
            slots: all.iter().map(|route| route.limits.concurrency).sum(),
            stopped: routes(Route::is_stopped),
            is_overdraft_stalled,
        };
        let pressure = shortage.map_or_else(Pressure::default, |shortage| Pressure {
            outlasted: patience::ALL.partition_point(|time| *time <= shortage.lasted),
            idle: routes(Route::has_idle_slots),
        });

        let is_new = conditions != self.conditions;
        let is_pressing = pressure != self.pressure && pressure != Pressure::default();
        let has_relieved = std::mem::take(&mut self.has_relieved);
        self.conditions = conditions;
        self.pressure = pressure;
        has_relieved || is_new || is_pressing
    }
}

impl<T> Partition<T> {
    /// Whether failures have kept the partition's oldest record for long. Such a partition need not
    /// be silent: a sink's search finishes a few records with each write, and a full partition
    /// starts another record whenever its share grows.
    fn is_held_by_failures(&self, id: usize, route: &Route, is_full: bool, now: Instant) -> bool {
        let oldest = || self.tracker()?.oldest();
        (self.has_failed_writes(id, route) || (self.assigned.last_error.is_some() && is_full))
            && oldest().is_some_and(|(_, since)| now >= since + STALL)
    }
}

impl<T> Scheduler<T> {
    /// Returns the partitions to pause (`true`) and to resume (`false`) before the next round, in
    /// order. They come in groups, because each command makes the buffer reconsider its requests.
    pub fn take_pauses(&mut self) -> Vec<(Vec<TopicPartition>, bool)> {
        self.is_intake_due = false;
        let commands = std::mem::take(&mut self.reviews.commands);
        let mut groups: Vec<(Vec<TopicPartition>, bool)> = Vec::new();
        for (name, is_paused) in commands {
            match groups.last_mut() {
                Some((names, is_group_paused)) if *is_group_paused == is_paused => names.push(name),
                _ => groups.push((vec![name], is_paused)),
            }
        }
        groups
    }

    /// Queues a pause or a resume for `take_pauses`, if it changes the partition's state.
    pub(super) fn set_paused(&mut self, id: usize, is_paused: bool) {
        let partition = &mut self.partitions[id];
        if partition.assigned.is_paused != is_paused {
            partition.assigned.is_paused = is_paused;
            self.reviews
                .commands
                .push((partition.name.clone(), is_paused));
            self.is_intake_due = true;
            self.changes.add_to(List::Waiters, id);
        }
    }

    /// Whether, as of the latest [`review`](Self::review), reviews and rounds have something to do
    /// although no new record arrives.
    pub const fn has_backlog(&self) -> bool {
        self.overdraft.is_some() || self.reviews.has_backlog
    }

    /// Reconsiders the pauses; call it periodically. `is_caught_up` says whether a partition was at
    /// the log end in its last Fetch response.
    pub fn review(
        &mut self,
        now: Instant,
        shortage: Option<Shortage>,
        is_caught_up: impl Fn(&TopicPartition) -> bool,
    ) {
        let size = self.size();
        let is_sweep = self.reviews.sweep.is_due(size);
        if is_sweep {
            self.restore_shares();
        }
        // An overdraft that now fits is admitted again as an ordinary record, so that its
        // partition's other keys can start.
        if let Some(overdraft) = self.overdraft
            && self.fits(overdraft.partition, overdraft.bytes.saturating_mul(2))
        {
            self.defer_overdraft();
        }
        let is_overdraft_stalled = self.overdraft.is_some_and(|overdraft| {
            let holder = &self.partitions[overdraft.partition];
            holder.is_busy() && holder.silence(now) >= STALL
        });
        let reviews = &mut self.reviews;
        let share = self.budget.share();
        let has_changed =
            reviews.has_changed_for_all(&self.routes, share, shortage, is_overdraft_stalled);
        let visits_all = has_changed || is_sweep;
        let starved = match shortage {
            Some(shortage) if visits_all => Some(Starved::find(self, shortage, is_caught_up, now)),
            _ => None,
        };
        let ids = self.unsettled(visits_all);
        self.changes.retain(List::Review, |_| false);
        if visits_all {
            self.reviews.has_backlog = false;
        }
        for id in ids {
            let partition = &mut self.partitions[id];
            partition.compact(&mut self.budget);
            // A deferred record has no timer. The reviews end its backoff, so its partition stays
            // on their list until then.
            if let Some(deferred) = &mut partition.assigned.deferred {
                deferred.retry_at.take_if(|due| *due <= now);
            }
            let partition = &self.partitions[id];
            let is_in_backoff = partition.is_deferred_in_backoff();
            if is_in_backoff {
                self.changes.add_to(List::Review, id);
            }
            if partition.has_ended() {
                // The records after the partition's end would occupy the buffer for good.
                if partition.assigned.backlog != Backlog::None {
                    self.set_paused(id, true);
                }
            } else if partition.records() == 0
                && !self.route_of(id).is_stopped()
                && !is_in_backoff
                && !partition.is_delayed()
                && !is_overdraft_stalled
            {
                // Only a partition with a lease can get the overdraft, and a pause would end the
                // lease.
                self.set_paused(id, false);
            } else if partition.assigned.is_open
                && partition.assigned.backlog != Backlog::None
                && !self.wants_records(id)
            {
                // The consumer holds records that the partition cannot take now.
                let is_delayed_long = partition.assigned.delay.until >= Some(now + STALL);
                let is_full = self.is_full(id);
                let route = self.route_of(id);
                let is_held =
                    || is_delayed_long || partition.is_held_by_failures(id, route, is_full, now);
                let has_stalled = (is_full && partition.silence(now) >= STALL)
                    || (shortage.is_some() && is_held());
                let holds_up = |starved: &Starved| {
                    starved.need_memory_of(partition, route, self.limits.bytes, now)
                };
                if has_stalled || starved.as_ref().is_some_and(holds_up) {
                    self.reviews.has_relieved |= starved.is_some() && !partition.assigned.is_paused;
                    self.set_paused(id, true);
                }
            }
            // The compaction or the end of a backoff may have let the partition continue.
            self.derive(id);
            self.changes.add_to(List::Waiters, id);
            let assigned = &self.partitions[id].assigned;
            self.reviews.has_backlog |= assigned.backlog != Backlog::None
                || assigned.is_paused
                || assigned.deferred.is_some();
        }
    }

    /// Enlarges shares that were reduced because partitions were assigned while the others held too
    /// much.
    fn restore_shares(&mut self) {
        if self.budget.is_share_reduced(self.partitions.len()) {
            let budget = self.divide_budget();
            if budget.share() > self.budget.share() {
                self.budget = budget;
            }
        }
    }
}
