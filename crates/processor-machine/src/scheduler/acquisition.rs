//! Decides how many records a share group acquires, and from which partitions.
//!
//! Every acquisition spends a delivery attempt, so a record is acquired only if it can start. A
//! failing record keeps its lock but not its slot, or the failures of one partition would stop all.
//! Two rules keep such records from piling up, because each restart spends an attempt of all of
//! them:
//!
//! - A partition is *held back* after a run of failing records, until one of them finishes.
//! - Each record that begins to fail lowers the number of untried ones that may be acquired, and
//!   each success raises it. An outage of everything thus holds one set of calls, and one more
//!   record of each partition.
//!
//! A *slot* is the right to run one of a route's concurrent handler calls. A *route* is a set of
//! partitions that share a handler and its limits. A *sink* is a handler that stores batches with
//! records of any partitions, and its calls are *writes*. A record is *untried* until its first
//! call starts, *on trial* during that call, and *failing* once a call has ended without finishing
//! it. A partition's *allowance* is the number of slots that it may use.

mod exemption;
pub(super) mod last_deliveries;

use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::partition::Partition;
use super::rate::Limiter;
use super::route::Route;
use super::turns::{UNSEEN, half};
use super::{Outcome, RouteId, Scheduler, Wait};
use crate::index::Index;
use crate::queue::{Batch, PendingRecord};
use crate::retries::OUTAGE_FAILURES;

/// The shortest run of failing records that holds a partition back while others succeed.
const RUN: usize = OUTAGE_FAILURES as usize;

/// The failing records that one success makes up for.
const GROWTH: usize = 4;

/// A partition is slow if its calls take this long, and [`SLOW_FACTOR`] times as long as another
/// partition's.
const SLOW_CALL: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 4;

/// The unfinished records, of one partition or of all, that were in a failed call.
#[derive(Debug, Clone, Copy, Default)]
struct FailingCounts {
    records: usize,
    /// The failing records that no success has made up for.
    run: usize,
}

/// What a share group's calls have shown, in all partitions together. A consumer group spends no
/// delivery attempts, so it has no such state.
#[derive(Debug, Default)]
pub(super) struct Acquisition {
    failing: FailingCounts,
    latest_outcome: Option<Outcome>,
    /// The partitions with unfinished records. The scheduler keeps each partition that ever had a
    /// record, so a scan of all would make every poll pay for the idle ones.
    pub(super) occupied: Index<()>,
    /// The partitions, by the mean duration of their calls.
    pub(super) call_times: Index<Duration>,
}

/// What a share group knows about the records of one partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Acquired {
    failing: FailingCounts,
    /// The running records that are not failing.
    on_trial: usize,
    /// The partition's id.
    id: usize,
}

impl Acquired {
    pub(super) fn call_started<T>(&mut self, batch: &Batch<T>) {
        self.on_trial += batch.records().filter(|record| !record.is_failing).count();
    }
}

impl<T> Partition<T> {
    /// The records that wait for their first call.
    const fn untried(&self) -> usize {
        self.pending - self.acquired.failing.records - self.acquired.on_trial
    }

    /// Whether the partition's untried records wait for something other than a slot. Its due
    /// retries start before them, so after an outage they can wait for many calls, in which another
    /// partition's records would have had their turn. The other causes are unacknowledged outputs
    /// that fill its memory, and failed writes of a sink.
    fn waits_apart(&self, id: usize, route: &Route) -> bool {
        self.wait == Some(Wait::SideWrites)
            || self.has_failed_writes(id, route)
            || self.due_retries() >= route.capacity()
    }

    /// The failing records that wait for a slot, and not for the retry budget.
    fn due_retries(&self) -> usize {
        if self.retries.allows_retry() {
            self.queue.len().saturating_sub(self.untried())
        } else {
            // Without the retry budget's consent, only the failing records that are queued like
            // first attempts can start.
            self.queue.fresh().saturating_sub(self.untried())
        }
    }

    /// Whether the partition uses all slots of its allowance, while that is less than the route's
    /// slots.
    ///
    /// A poll cannot limit the records per partition, so one response can have a record for every
    /// slot. The records beyond the partition's allowance wait for its first success, and leave
    /// their slots to the other partitions.
    fn is_at_allowance(&self, route: &Route) -> bool {
        let slots = route.concurrency();
        let allowance = route.allowance(self.acquired.id, slots);
        // A detached call has returned its slot.
        let used = self.running - self.detached;
        allowance <= used && used < slots
    }
}

/// The partitions whose calls take much longer than another's. With equal turns at the broker, they
/// would collect nearly all slots.
#[derive(Debug)]
#[non_exhaustive]
pub struct SlowPartitions {
    /// The names of the slow partitions, the slowest last.
    pub names: Vec<TopicPartition>,
    /// The records that the slow partitions may add before they have half of the slots.
    pub room: usize,
}

/// The run of failing records, in all partitions together, that suggests an outage of everything.
fn tolerance(route: &Route) -> usize {
    route.capacity().max(RUN)
}

/// The calls that the route's pauses and the rate limits allow. `shared` is the limit of the whole
/// processor. A route that is *exempt* only finishes the last deliveries of a stop, so it takes no
/// records.
fn allowed_calls(route: &Route, shared: Option<&Limiter>) -> usize {
    if route.is_stopped() || route.is_exempt() {
        return 0;
    }
    let available = route.limiter.iter().chain(shared).map(Limiter::available);
    available.min().map_or(usize::MAX, |calls| calls as usize)
}

impl Acquisition {
    /// How many records the recent failures allow to be untried or on trial; `usize::MAX` if they
    /// set no limit.
    fn window(&self, route: &Route, is_breaker_open: bool) -> usize {
        let failing = self.failing;
        let latest_outcome = self.latest_outcome;
        let is_store_down = route.is_sink() && latest_outcome == Some(Outcome::Outage);
        // One record can make a whole batch fail, so only a reported outage leaves the others less
        // than half of one.
        let least = match latest_outcome {
            Some(Outcome::Outage | Outcome::Unavailable) => 1,
            _ => route.batch_size.div_ceil(2),
        };
        if is_store_down && failing.records > 0 {
            // A shutdown would release further records unwritten. An open breaker may be wrong,
            // which only another record can show.
            return if is_breaker_open { 1 } else { 0 };
        }
        if failing.run == 0 {
            return usize::MAX;
        }
        tolerance(route).saturating_sub(failing.run).max(least)
    }

    /// Counts the records that a call has made fail for the first time, or lets its success shorten
    /// the runs of failing records.
    pub(super) fn call_ended<T>(
        &mut self,
        acquired: &mut Acquired,
        route: &Route,
        batch: &mut Batch<T>,
        outcome: Outcome,
    ) {
        if outcome != Outcome::GivenUp {
            self.latest_outcome = Some(outcome);
        }
        if outcome == Outcome::Succeeded {
            acquired.failing.run = 0;
            // The cap lets a success widen the window at once, however long the run has been.
            let run = self.failing.run.min(tolerance(route));
            self.failing.run = run.saturating_sub(GROWTH * batch.len());
        }
        for record in batch.records_mut().filter(|record| !record.is_failing) {
            acquired.on_trial -= 1;
            if !outcome.is_finish() {
                record.is_failing = true;
                for failing in [&mut acquired.failing, &mut self.failing] {
                    failing.records += 1;
                    failing.run += 1;
                }
            }
        }
    }

    /// Stops counting a record that has finished or was discarded as failing.
    pub(super) fn removed<T>(&mut self, acquired: &mut Acquired, record: &mut PendingRecord<T>) {
        if std::mem::take(&mut record.is_failing) {
            for failing in [&mut acquired.failing, &mut self.failing] {
                failing.records -= 1;
                failing.run = failing.run.min(failing.records);
            }
        }
    }

    /// Updates the partition's entries in both indexes.
    pub(super) fn changed<T>(&mut self, id: usize, partition: &mut Partition<T>) {
        partition.acquired.id = id;
        self.occupied
            .set(id, (partition.records() > 0).then_some(()));
        self.call_times.set(id, partition.call_time);
    }

    pub(super) fn forget(&mut self, id: usize) {
        self.occupied.set(id, None);
        self.call_times.set(id, None);
    }
}

/// A share group has one route.
impl<T> Scheduler<T> {
    /// The partitions with unfinished records. A revoked partition may still be listed, which only
    /// costs a visit.
    fn occupied(&self) -> impl Iterator<Item = (usize, &Partition<T>)> {
        let ids = self
            .acquisition
            .iter()
            .flat_map(|acquisition| acquisition.occupied.iter());
        ids.map(|(_, id)| (*id, &self.partitions[*id]))
    }

    /// How many more records of a share group could start at once, or as soon as a retry has ended.
    pub fn vacancies(&self) -> usize {
        let route = &self.routes[RouteId::ONLY.0];
        let acquisition = self.acquisition.as_ref();
        let batch_size = route.batch_size;
        let mut on_trial = 0;
        let mut waiting = 0;
        let mut apart = 0;
        let mut due_retries = 0;
        for (id, partition) in self.occupied() {
            on_trial += partition.acquired.on_trial;
            // The records beyond a partition's allowance cannot take a free slot, so they do not
            // count.
            if partition.is_at_allowance(route) {
                continue;
            }
            due_retries += partition.due_retries();
            if partition.waits_apart(id, route) {
                apart += partition.untried();
            } else {
                waiting += partition.untried();
            }
        }
        // A due retry takes a free slot at once. Retries count for at most half of the slots, or no
        // new record would ever be acquired.
        let first_calls = route.first_attempts.min(on_trial);
        let retries = (route.running - first_calls + due_retries).min(route.concurrency() / 2);
        let slots = route.concurrency().saturating_sub(first_calls + retries);
        let calls = slots.min(allowed_calls(route, self.limiter.as_ref()));
        // The records that wait for something other than a slot likewise count for at most half.
        let room = calls
            .saturating_mul(batch_size)
            .saturating_sub(apart.min(route.capacity() / 2));
        let running = on_trial.min(route.first_attempts.saturating_mul(batch_size));
        let is_breaker_open = self.retries.is_breaker_open(RouteId::ONLY);
        let window = acquisition.map_or(usize::MAX, |own| own.window(route, is_breaker_open));
        // The records on trial and the waiting ones are already acquired.
        room.min(window.saturating_sub(running))
            .saturating_sub(waiting)
    }

    /// Notes how many records a share group's poll requests from a backlog, or 0 when the poll has
    /// ended. An adaptive limit counts their slots as in use.
    #[doc(hidden)]
    pub fn set_requested(&mut self, records: usize) {
        self.routes[RouteId::ONLY.0].requested = records;
    }

    /// Keeps slots free for the partitions of a share group that have had no record yet.
    #[doc(hidden)]
    pub fn expect_traffic(&mut self, now: Instant) {
        self.routes[RouteId::ONLY.0]
            .slot_claims
            .caught_up(UNSEEN, now);
    }

    /// The vacancies of a stream that waits for an item. Its real concurrency is unknown, so this
    /// at most doubles what it runs.
    pub fn stream_vacancies(&self) -> usize {
        let route = &self.routes[RouteId::ONLY.0];
        // A partition with a claim to a slot already has a record for the stream.
        if route.slot_claims.is_empty() {
            self.vacancies().min(route.running.max(1))
        } else {
            0
        }
    }

    /// The partitions of which a share group must acquire no records for now.
    pub fn held_back(&self) -> impl Iterator<Item = &TopicPartition> {
        let held = self.occupied().filter(|(id, _)| self.is_held_back(*id));
        held.map(|(_, partition)| &partition.name)
    }

    /// The partitions that should have more than half of the slots only while the others have no
    /// records. Returns `None` if there are none, or if the route keeps no slots free: it has too
    /// few, or its adaptive limit is below the maximum.
    pub fn slow_partitions(&self) -> Option<SlowPartitions> {
        let route = &self.routes[RouteId::ONLY.0];
        let times = &self.acquisition.as_ref()?.call_times;
        // No partition of a sink is slower than another, because they share their writes.
        if route.is_sink() || !route.has_allowances() || !route.is_at_maximum() {
            return None;
        }
        let limit = SLOW_CALL.max(times.first()?.0.saturating_mul(SLOW_FACTOR));
        let slow = || {
            times
                .range((limit, 0)..)
                .map(|(_, id)| &self.partitions[*id])
        };
        let names = Vec::from_iter(slow().map(|found| found.name.clone()));
        if names.is_empty() {
            return None;
        }
        let running = slow().map(|partition| partition.running).sum();
        let untried = slow().map(Partition::untried).sum();
        let slots = half(route.concurrency()).saturating_sub(running);
        let room = slots
            .saturating_mul(route.batch_size)
            .saturating_sub(untried);
        Some(SlowPartitions { names, room })
    }

    /// Whether every unfinished record of a share group's partition has been in a call that failed.
    pub fn is_only_retrying(&self, name: &TopicPartition) -> bool {
        self.get(name)
            .is_none_or(|found| found.pending == found.acquired.failing.records)
    }

    /// Whether a share group must acquire no records of the partition for now.
    pub(super) fn is_held_back(&self, id: usize) -> bool {
        let Some(acquisition) = &self.acquisition else {
            return false;
        };
        let partition = &self.partitions[id];
        let route = self.route_of(id);
        let budget = &self.budget;
        let failing = partition.acquired.failing;
        // In an outage of everything, one failing record holds its partition back. Otherwise the
        // run may reach the partition's part of the records that can be in calls.
        let longest_run = if acquisition.failing.run >= tolerance(route) {
            1
        } else {
            RUN.max(route.capacity() / self.partitions.len())
        };
        // The shares make up one half of the memory, so records that may stay for long must not
        // exceed the other half.
        let is_hoarding = (failing.records > 0 || partition.detached + partition.stage.count > 0)
            && partition.bytes >= budget.share()
            && budget.used() >= budget.free();
        // The partition's writes keep failing, and its first attempts depend on the retry budget.
        let has_failing_writes = failing.records > 0 && partition.retries.is_failing();
        failing.run >= longest_run
            || is_hoarding
            || partition.is_at_allowance(route)
            || has_failing_writes
            || (partition.untried() > 0 && partition.waits_apart(id, route))
    }
}

#[cfg(test)]
mod tests {
    use actor_kit::{Backoff, Jitter};

    use super::*;
    use crate::{Arrival, Limits, RouteLimits, Source, Tracker};

    fn share_group() -> Scheduler<()> {
        let limits = Limits {
            source: Source::ShareGroup,
            ..Limits::new(1 << 20, 1)
        };
        let base = Duration::from_secs(1);
        let max = Duration::from_secs(1);
        let route = RouteLimits::new(8, Backoff { base, max });
        Scheduler::new(limits, [route], Jitter::new(1))
    }

    #[test]
    fn a_poll_visits_no_partition_whose_records_have_finished() {
        for count in [50, 500] {
            let mut scheduler = share_group();
            let now = actor_kit::now();
            for partition in 0..count {
                let name = TopicPartition::new("jobs", partition);
                scheduler.assign([(name.clone(), RouteId::ONLY, Tracker::unordered())]);
                scheduler.admit(&name, [Arrival::new((), 0, None, None, 10)], now);
                assert_eq!(scheduler.acquisition.as_ref().unwrap().occupied.len(), 1);
                assert_eq!(scheduler.vacancies(), 7);
                let work = scheduler.start(RouteId::ONLY, now).unwrap();
                let duration = Duration::from_millis(if partition == 7 { 900 } else { 1 });
                scheduler.settle(work, Outcome::Succeeded, now + duration);
            }
            assert_eq!(scheduler.acquisition.as_ref().unwrap().occupied.len(), 0);
            let slow = scheduler.slow_partitions().unwrap();
            assert_eq!(slow.names, [TopicPartition::new("jobs", 7)]);
        }
    }
}
