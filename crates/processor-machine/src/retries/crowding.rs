//! Makes room in a partition that failures have nearly filled.
//!
//! A record is *stuck* if it has failed, or waits for a key that is failing. Stuck records cost the
//! healthy ones nothing until they exhaust the partition's memory or its commit metadata. A
//! partition is *crowded* when they are about to keep it from admitting or committing.
//!
//! The retry budget alone would let that happen whenever records fail faster than it retries them.
//! While other calls succeed, a crowded partition therefore *hurries* its oldest retry if that
//! record's end is near: the retry starts next, and needs no permit.
//!
//! With [`WhenFull::GiveUp`], it otherwise *sacrifices* its oldest failed record whose key has been
//! failing for [`GRACE`]: it hurries that, even out of a backoff, and makes the call the record's
//! last. Giving the record up without a call would lose those that an outage has left behind,
//! although they would succeed by now.
//!
//! A *permit* is the retry budget's consent to one call that is likely to fail. A key's *onset* is
//! its first failure since its last success. A record is *staged* from the end of its last handler
//! call until its outputs are durable. A *slot* is the right to run one of a route's concurrent
//! handler calls.

mod failures;
mod relief;

use std::time::{Duration, Instant};

use self::failures::GiveUpStatus;
pub(super) use self::failures::{Failures, LoneFailure};
pub(super) use self::relief::Relief;
use super::breaker::Blame;
use super::{EndedCall, Fault, Mark, PartitionRetries, Retries};
use crate::RouteId;
use crate::commit_metadata::room_for_holes;
use crate::queue::{Batch, PendingRecord, Queue};

/// Stuck records crowd a partition at this fraction of its commit metadata. The rest is for the
/// records that pass them.
const METADATA_PART: (usize, usize) = (3, 4);

/// The stuck records of all partitions may take one part in this many of the memory. A member then
/// has room for those of another member too. It must read all of them before a record can succeed.
const STUCK_MEMORY_PARTS: u64 = 3;

/// Stuck records are the reason why a partition is full if they are this fraction of its records.
const FULL_PART: (usize, usize) = (2, 3);

/// A record's end is near if it has at most this many attempts left. Many more are a way to wait
/// for a recovery, like a deadline.
const FEW_ATTEMPTS: u32 = 16;

/// No record is given up early until its key has been failing for this long, so a shorter outage
/// costs none. The price is that a partition must hold the failures of this time, or else wait.
const GRACE: Duration = Duration::from_secs(10);

/// What a route does when failures are about to fill a partition.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhenFull {
    /// Each record keeps its attempts and its deadline, and later records wait for room.
    #[default]
    Wait,
    /// The oldest failed records are given up.
    GiveUp,
}

/// The room that failed records can fill.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Space {
    /// The memory for the unfinished records of all partitions.
    pub(crate) bytes: u64,
    /// The length of one partition's commit metadata.
    pub(crate) metadata: usize,
}

/// What a partition holds at present.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Occupancy {
    /// The records in memory, including the staged ones.
    pub(crate) records: usize,
    /// The memory that those records take.
    pub(crate) bytes: u64,
    /// The staged records that wait for an unfinished one.
    pub(crate) staged: usize,
    /// The number of offsets from the oldest unfinished record to the position.
    pub(crate) span: u64,
    /// Memory or the commit metadata keeps the partition from taking records.
    pub(crate) is_full: bool,
    /// Outputs fill the memory, and keep the partition's records from starting.
    pub(crate) is_gated: bool,
    /// The partition is assigned, and is not being handed back.
    pub(crate) needs_room: bool,
    /// The number of partitions that share the memory.
    pub(crate) partitions: usize,
}

/// The result of [`Retries::relieve`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relieved {
    /// The partition's next retry is hurried.
    Hurried,
    /// The partition would make room if a call succeeded, so it should take records even into a
    /// small room. The caller reports that change, and then calls [`Retries::await_success`].
    AwaitsSuccess,
    Unchanged,
}

/// When a key began to fail.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Onset {
    /// The number of the latest call that had started by then.
    latest_call: u64,
    /// The first of the ordinary failures that have followed each other until now; `None` if the
    /// key's latest failure was of another kind.
    errors_since: Option<Instant>,
}

/// What is known about a call of one record that has failed, and will be retried.
#[derive(Debug, Clone, Copy)]
pub(super) struct Setback<'a> {
    pub(super) fault: Fault<'a>,
    /// Whether the failure counts as the record's fault or as an outage.
    pub(super) blame: Blame,
    pub(super) attempts_left: u32,
    /// The rest of the record's retry deadline.
    pub(super) time_left: Option<Duration>,
    pub(super) call: EndedCall,
    /// The number of the latest call that has started.
    pub(super) latest_call: u64,
}

/// Why a crowded partition hurries no retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// No waiting record may end yet.
    NoRecord,
    /// A record could end, but only once another call has succeeded.
    NoSuccess,
}

/// A retry to hurry, and the calls that it is likely to cause.
struct Hurried<T> {
    batch: Batch<T>,
    calls: u32,
}

impl Occupancy {
    /// The memory of this many `stuck` records, and of the staged ones that wait for them. Each is
    /// taken to have the partition's average size.
    fn stuck_bytes(&self, stuck: usize) -> u64 {
        let stuck = (stuck + self.staged) as u64;
        self.bytes.saturating_mul(stuck) / self.records.max(1) as u64
    }
}

impl PartitionRetries {
    /// Whether the partition has failed records, or had some at the latest
    /// [`request_room`](Retries::request_room). That call can be left out otherwise.
    #[inline]
    pub(crate) const fn may_be_crowded(&self) -> bool {
        !self.failures.is_empty() || self.stuck_bytes > 0
    }

    /// Whether the partition would make room if a call succeeded.
    #[inline]
    pub(crate) const fn awaits_success(&self) -> bool {
        self.failures.awaits_success
    }

    /// Ends the wait for a success, and returns whether there was one. Call it before measuring the
    /// [`Occupancy`]: a partition that awaits a success is content with less room, which must not
    /// make it seem less crowded.
    pub(crate) const fn stop_awaiting_success(&mut self) -> bool {
        std::mem::replace(&mut self.failures.awaits_success, false)
    }

    /// The failed records that are not sacrificed, and the records that wait for a failing key.
    const fn stuck_records<T>(&self, queue: &Queue<T>) -> usize {
        self.failures.staying() + queue.behind_failures()
    }
}

impl<T> Retries<T> {
    /// Notes since when the failed record's key has been failing, from when the record's retry may
    /// be hurried, and whether the record may be sacrificed.
    pub(super) fn note_setback(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        record: &mut PendingRecord<T>,
        setback: &Setback<'_>,
    ) {
        if self.space.is_none() {
            return;
        }
        let now = setback.call.ended;
        let failures = &mut partition.failures;
        let own = failures.get(record).map(|failure| failure.onset);
        let mut onset = queue.onset(record).or(own).unwrap_or(Onset {
            latest_call: setback.latest_call,
            errors_since: None,
        });
        // A failure that the handler has explained suggests no bad record, so the grace begins
        // again with the key's next ordinary one.
        if setback.fault.is_ordinary() {
            onset.errors_since.get_or_insert(now);
        } else {
            onset.errors_since = None;
        }
        // After a reported outage, only a later success shows that the dependency works.
        if setback.fault.mark == Some(Mark::Outage) {
            onset.latest_call = setback.latest_call;
        }
        queue.key_failed(record, onset);
        let dependency = &mut self.routes[partition.route.index()];
        dependency.relief.failed(&setback.call);
        // `ends_from` is the time from which the record's end is near.
        let ends_from = match setback.blame {
            Blame::Record if setback.attempts_left <= FEW_ATTEMPTS => Some(now),
            // With many attempts left, only the retry deadline can end the record soon.
            Blame::Record => setback.time_left.and_then(|left| now.checked_add(left)),
            // The failure is not known to be the record's fault, so it brings the end no nearer.
            Blame::Undecided | Blame::Outage => None,
        };
        let status = match (dependency.policy.when_full, onset.errors_since) {
            (WhenFull::GiveUp, Some(since)) => GiveUpStatus::Expendable(since + GRACE),
            (WhenFull::GiveUp, None) | (WhenFull::Wait, _) => GiveUpStatus::Protected,
        };
        let failure = LoneFailure {
            assignment: failures.assignment,
            onset,
            ends_from,
            status,
        };
        failures.set(record, failure);
    }

    /// Whether this many `stuck` records are about to keep their partition from admitting or
    /// committing.
    fn is_crowded(&self, stuck: usize, occupancy: &Occupancy) -> bool {
        let Some(space) = self.space else {
            return false;
        };
        // Each stuck record can be a gap between the ranges that the commit metadata lists.
        let metadata = space.metadata * METADATA_PART.0 / METADATA_PART.1;
        if room_for_holes(metadata, stuck, occupancy.span) == 0 {
            return true;
        }
        // Outputs that wait for a stuck record keep the partition's other records from starting.
        if occupancy.staged > 0 && occupancy.is_gated {
            return true;
        }
        if occupancy.is_full {
            let waiting = stuck + occupancy.staged;
            return waiting * FULL_PART.1 >= occupancy.records.max(1) * FULL_PART.0;
        }
        let most = space.bytes / STUCK_MEMORY_PARTS;
        // A partition with less than an equal part has not caused the shortage, and giving its
        // records up would free little.
        let equal_part = most / occupancy.partitions as u64;
        self.stuck_bytes >= most && occupancy.stuck_bytes(stuck) >= equal_part
    }

    /// Counts the partition's stuck records, and lets it wait for its turn to hurry a retry if they
    /// crowd it. `has_awaited_success` is the result of
    /// [`stop_awaiting_success`](PartitionRetries::stop_awaiting_success).
    pub(crate) fn request_room(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &Queue<T>,
        occupancy: &Occupancy,
        has_awaited_success: bool,
    ) {
        self.stuck_bytes -= std::mem::take(&mut partition.stuck_bytes);
        if partition.failures.is_empty() {
            return;
        }
        let stuck = partition.stuck_records(queue);
        partition.stuck_bytes = occupancy.stuck_bytes(stuck);
        self.stuck_bytes += partition.stuck_bytes;
        // A partition hurries one retry at a time.
        if queue.hurried_retry().is_none()
            && (queue.has_retry() || partition.failures.has_candidates())
            && self.is_crowded(stuck, occupancy)
        {
            partition.failures.awaits_success = has_awaited_success;
            let relief = &mut self.routes[partition.route.index()].relief;
            relief.join(partition.id);
        }
    }

    /// The id of the route's next crowded partition, if its turn to [`relieve`](Self::relieve) has
    /// come. The partition may have been removed since it joined the line, and its id reused.
    #[inline]
    pub(crate) fn next_crowded(&mut self, route: RouteId, now: Instant) -> Option<usize> {
        self.routes[route.index()].relief.take_turn(now)
    }

    /// Hurries one retry of the partition, if it is still crowded and has a record that may end.
    /// The route has this many `slots`.
    pub(crate) fn relieve(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        occupancy: &Occupancy,
        slots: u32,
        now: Instant,
    ) -> Relieved {
        let stuck = partition.stuck_records(queue);
        if queue.hurried_retry().is_some() || !self.is_crowded(stuck, occupancy) {
            return Relieved::Unchanged;
        }
        let found = match self.take_ending(partition, queue, now) {
            // If neither way finds a record, `NoSuccess` prevails, because a success would help.
            Err(obstacle) if occupancy.needs_room => {
                let sacrificed = self.sacrifice(partition, queue, now);
                sacrificed.map_err(|other| other.max(obstacle))
            }
            found => found,
        };
        match found {
            Ok(Hurried { batch, calls }) => {
                let relief = &mut self.routes[partition.route.index()].relief;
                relief.hurried(batch.first.slot_time() * calls, slots, now);
                queue.hurry(batch);
                Relieved::Hurried
            }
            Err(Obstacle::NoSuccess) => {
                partition.failures.awaits_success = true;
                Relieved::AwaitsSuccess
            }
            Err(Obstacle::NoRecord) => Relieved::Unchanged,
        }
    }

    /// Keeps the partition out of the line until a call has succeeded, or the partition changes.
    pub(crate) fn await_success(&mut self, partition: &PartitionRetries) {
        let relief = &mut self.routes[partition.route.index()].relief;
        relief.await_success(partition.id);
    }

    /// Takes the oldest retry that is due, if its record's end is near and a later call has
    /// succeeded. In a full outage, hurrying would only add dead letters.
    fn take_ending(
        &self,
        partition: &PartitionRetries,
        queue: &mut Queue<T>,
        now: Instant,
    ) -> Result<Hurried<T>, Obstacle> {
        let number = queue.oldest_retry().ok_or(Obstacle::NoRecord)?.number;
        let failure = queue
            .retry_of(number)
            .and_then(|batch| partition.failures.get(&batch.first))
            .filter(|failure| failure.ends_from.is_some_and(|at| at <= now))
            .ok_or(Obstacle::NoRecord)?;
        let relief = &self.routes[partition.route.index()].relief;
        if !relief.has_overtaken(failure.onset) {
            return Err(Obstacle::NoSuccess);
        }
        let batch = queue.take_retry(number).ok_or(Obstacle::NoRecord)?;
        Ok(Hurried { batch, calls: 1 })
    }

    /// Takes the oldest record that may be given up early, if a success pays for it.
    fn sacrifice(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        now: Instant,
    ) -> Result<Hurried<T>, Obstacle> {
        let dependency = &mut self.routes[partition.route.index()];
        let failures = &mut partition.failures;
        let waiting = |number, due| match self.backoffs.get(&(due, number)) {
            Some((_, batch)) => Some(batch),
            None => queue.retry_of(number),
        };
        let is_waiting = |number, due| waiting(number, due).is_some();
        let Some((number, due)) = failures.oldest_candidate(now, is_waiting) else {
            // Nothing else may happen in a full partition until a long backoff ends.
            if let Some(end) = failures.next_grace_end() {
                dependency.relief.await_grace(partition.id, end);
            }
            return Err(Obstacle::NoRecord);
        };
        let mut failure = waiting(number, due)
            .and_then(|batch| failures.get(&batch.first))
            .ok_or(Obstacle::NoRecord)?;
        // A record is paid for only once.
        if failure.status != GiveUpStatus::Sacrificed {
            // An open breaker takes the failures for an outage, unless a later call has succeeded.
            if dependency.is_breaker_open() && !dependency.relief.has_overtaken(failure.onset) {
                return Err(Obstacle::NoSuccess);
            }
            let is_paid = dependency.relief.spend();
            if !is_paid {
                return Err(Obstacle::NoSuccess);
            }
            failure.status = GiveUpStatus::Sacrificed;
        }
        let mut batch = self
            .take_backoff(due, number)
            .or_else(|| queue.take_retry(number))
            .ok_or(Obstacle::NoRecord)?;
        failures.set(&mut batch.first, failure);
        // The next record of its key will probably fail too.
        Ok(Hurried { batch, calls: 2 })
    }
}
