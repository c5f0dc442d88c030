//! Decides whether an ordinary failure is its record's fault, or part of an outage that the handler has not marked.
//!
//! The evidence is the order in which calls started. Failures of different records with no later success open the breaker, and a later
//! success closes it. A record that such a success has overtaken is *singled out*: the dependency worked while it failed. Its retries
//! do not open the breaker, and the next records of its key count as one. Otherwise the poison records that remain after a backlog
//! would keep each other from becoming dead letters.
//!
//! A handler that filters records succeeds during an outage too. It can [say so](Contact::None). Even if it does not, successes that
//! return at once stop counting while they alternate with failures that had to wait, and while every call that waits fails.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use slab::Slab;

use super::partition::Partition;
use super::route::Route;
use super::work::{Call, Contact, Purpose};
use super::{RouteId, Scheduler, Work};
use crate::queue::{Job, OrderKey};

/// The failing records that open the breaker. With default settings, they occur within one record's attempts even at one record per
/// second. Records of one key count too, or an outage would drain a topic with few keys into the dead-letter topic.
const RECORDS: usize = 3;

const MAX_SUSPECTS: usize = 64;

/// If the breaker was open for this long, the failures until then single no record out.
const LONG_OUTAGE: Duration = Duration::from_secs(10);

/// An open breaker closes after this time without any record.
const IDLE: Duration = Duration::from_secs(60);

/// For how long a new owner retries a record whose deadline has passed, unless other records show that it is at fault.
const GRACE: Duration = Duration::from_secs(10);

/// The doubt that a failure adds if it follows an immediate success; each such success removes 1. It therefore grows while more than a
/// quarter of the records fail.
const DOUBT_PER_FAILURE: u16 = 3;

/// Immediate successes are ignored from the first value, and the doubt is capped at the second.
const DOUBT: (u16, u16) = (6, 768);

/// Immediate successes are also ignored while this many unfinished records have failed after a wait, and no call that waited has
/// succeeded. Failing records block their keys, so a backlog can have any number of filtered records after the last failure.
const UNPROVEN: usize = 2 * RECORDS;

/// A partition and a key in it.
type Key = (usize, OrderKey);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failing {
    /// One record, by its sequence number.
    Record(u64),
    Suspect(Key),
}

/// Why an attempt is the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Last {
    /// `retry_for` has passed, possibly under an earlier owner.
    Deadline,
    /// The attempts are used up, or no further one is possible.
    Attempt,
}

/// Whose fault a failed call is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The failure uses an attempt.
    Record,
    /// The failure would use the last attempt, but other records are about to show whether this is an outage.
    Undecided,
    /// The dependency is at fault, so the failure uses no attempt.
    Outage,
}

/// The evidence of one route. It orders events by the numbers of their calls, which start at 1.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// The latest failure of each record or suspect that no success has followed; at most [`RECORDS`].
    run: Vec<(Failing, u64)>,
    /// The latest keys with a singled-out record and no success since.
    suspects: VecDeque<Key>,
    opened_at: Option<Instant>,
    idle_since: Option<Instant>,
    last_success: u64,
    /// The latest success that was not immediate, or was a retry.
    last_proof: u64,
    /// How strongly the immediate successes look like filtered records.
    doubt: u16,
    /// The immediate successes that no failure has followed yet.
    unpaired: u8,
    /// The sequence numbers of the unfinished records whose first attempt has failed after a wait since `last_proof`.
    unproven: BTreeSet<u64>,
    /// The success that ended the latest long outage.
    recovery: u64,
}

impl Breaker {
    pub(super) const fn is_open(&self) -> bool {
        self.opened_at.is_some()
    }

    fn failed<T>(&mut self, partition: usize, job: &mut Job<T>, call: u64, now: Instant) -> Blame {
        if call <= self.recovery {
            return Blame::Outage;
        }
        if job.first_failure <= self.recovery {
            job.first_failure = call;
        }
        if self.is_open() {
            return Blame::Outage;
        }
        let key = job.key.map(|key| (partition, key));
        let suspect = key.filter(|key| self.suspects.contains(key));
        if job.first_failure < self.last_evidence() {
            if let (Some(key), None) = (key, suspect) {
                self.suspects.truncate(MAX_SUSPECTS - 1);
                self.suspects.push_front(key);
            }
            return Blame::Record;
        }
        let failing = suspect.map_or(Failing::Record(job.sequence), Failing::Suspect);
        self.run.retain(|(other, _)| *other != failing);
        self.run.push((failing, call));
        if self.run.len() < RECORDS {
            return Blame::Undecided;
        }
        self.opened_at = Some(now);
        Blame::Outage
    }

    /// Filtered records return before the failures beside them do, so their successes are doubted in hindsight too. A few failures among
    /// many successes do not cause that, or poison records at the end of a log would wait for good.
    fn last_evidence(&self) -> u64 {
        let is_doubted = self.doubt >= DOUBT.0 && 2 * self.doubt > u16::from(self.unpaired);
        match is_doubted || self.unproven.len() >= UNPROVEN {
            true => self.last_proof,
            false => self.last_success,
        }
    }

    fn weigh_failure(&mut self, call: &Call, sequence: u64) {
        if call.purpose != Purpose::Retry && call.contact == Contact::Likely {
            // After a restart, only the failing records of an outage remain. The next filtered record must not count as a recovery.
            let most = match self.unpaired {
                0 => self.doubt.max(DOUBT.0 + DOUBT_PER_FAILURE),
                _ => DOUBT.1,
            };
            self.unpaired = self.unpaired.saturating_sub(1);
            self.unproven.insert(sequence);
            self.doubt = (self.doubt + DOUBT_PER_FAILURE).min(most);
        }
    }

    // Out of line, so that a record pays only a check while no call fails.
    #[cold]
    #[inline(never)]
    fn withdraw(&mut self, sequence: u64) {
        self.unproven.remove(&sequence);
    }

    /// Returns whether the success shows that the dependency works. A record that has failed before does need the dependency.
    fn weigh_success(&mut self, call: &Call) -> bool {
        match call.contact {
            Contact::None => false,
            Contact::Unlikely if call.purpose != Purpose::Retry => {
                self.doubt = self.doubt.saturating_sub(1);
                self.unpaired = self.unpaired.saturating_add(1);
                self.doubt < DOUBT.0 && self.unproven.len() < UNPROVEN
            }
            Contact::Unlikely | Contact::Likely => {
                (self.doubt, self.unpaired) = (0, 0);
                if !self.unproven.is_empty() {
                    self.unproven.clear();
                }
                self.last_proof = self.last_proof.max(call.number);
                true
            }
        }
    }

    /// Returns whether a long outage has ended.
    fn succeeded(&mut self, call: u64, now: Instant) -> bool {
        self.last_success = self.last_success.max(call);
        self.run.retain(|(_, failure)| *failure > call);
        let opened_at = self.opened_at.take_if(|_| self.run.len() < RECORDS);
        let was_long = opened_at.is_some_and(|at| now >= at + LONG_OUTAGE);
        if was_long {
            self.recovery = call;
            self.suspects.clear();
        }
        was_long
    }
}

impl Route {
    pub(super) fn is_breaker_open(&self) -> bool {
        self.breaker.as_ref().is_some_and(Breaker::is_open)
    }

    /// Judges the ordinary failure of a call that has [returned](Scheduler::returned). `last` says why blaming the record would give it up.
    pub(super) fn blame<T>(
        &mut self,
        work: &mut Work<T>,
        partition: &Partition<T>,
        last: Option<Last>,
        now: Instant,
    ) -> Blame {
        let Some(breaker) = &mut self.breaker else {
            return Blame::Record;
        };
        breaker.weigh_failure(&work.call, work.first.sequence);
        // A batch is no evidence, because one record can make it fail.
        let blame = match work.call.records {
            1 => breaker.failed(work.owner.partition, &mut work.first, work.call.number, now),
            _ if breaker.is_open() => Blame::Outage,
            _ => Blame::Record,
        };
        // Filtered records return first, before any failure can cast doubt on them.
        let is_unproven = blame == Blame::Record
            && work.call.records == 1
            && work.call.contact == Contact::Likely
            && breaker.last_proof < work.first.first_failure;
        if blame != Blame::Undecided && !is_unproven {
            return blame;
        }
        // A commit keeps the deadline but not the breaker, so after a restart the other partitions' records must get time to arrive.
        let tracker = partition.tracker();
        let received = tracker.and_then(|tracker| tracker.received_at(work.first.receipt.offset));
        let grace = self.retry_for.unwrap_or_default().min(GRACE);
        match last {
            Some(Last::Deadline) if received.is_some_and(|at| now < at + grace) => Blame::Undecided,
            Some(_) if !is_unproven && self.fresh + self.first_attempts > 0 => Blame::Undecided,
            // If one key alternates between filtered and failing records, the next filtered one must not end the run.
            Some(_) if !is_unproven && work.call.contact == Contact::Likely => {
                breaker.doubt = breaker.doubt.max(DOUBT.0 + 1);
                Blame::Record
            }
            Some(_) | None => Blame::Record,
        }
    }

    /// The record is being given up or has left the scheduler, so it blocks no key, and no retry of it can show a recovery.
    #[inline]
    pub(super) fn withdraw_evidence<T>(&mut self, job: &Job<T>) {
        if let Some(breaker) = &mut self.breaker
            && !breaker.unproven.is_empty()
        {
            breaker.withdraw(job.sequence);
        }
    }

    /// Returns whether the success has ended a long outage.
    #[inline]
    pub(super) fn call_succeeded(&mut self, call: &Call, now: Instant) -> bool {
        self.breaker.as_mut().is_some_and(|breaker| {
            breaker.weigh_success(call) && breaker.succeeded(call.number, now)
        })
    }

    #[inline]
    pub(super) fn key_succeeded<T>(&mut self, id: usize, job: &Job<T>) {
        if let Some(breaker) = &mut self.breaker
            && !breaker.suspects.is_empty()
        {
            breaker
                .suspects
                .retain(|(partition, key)| (*partition, Some(*key)) != (id, job.key));
        }
    }

    /// Closes an open breaker whose route has no record left. No success could close it, so the health would report an outage for good.
    pub(super) fn close_unfounded_breaker<T>(
        &mut self,
        own: RouteId,
        partitions: &Slab<Partition<T>>,
    ) {
        if self.is_breaker_open() && !has_records(own, partitions) {
            self.breaker = Some(Breaker::default());
        }
    }

    /// Closes the breaker after a revocation of all records, but not at once: an eager rebalance returns them within seconds.
    pub(super) fn review_breaker<T>(
        &mut self,
        own: RouteId,
        partitions: &Slab<Partition<T>>,
        now: Instant,
    ) {
        if let Some(breaker) = &mut self.breaker {
            let is_idle = breaker.is_open() && !has_records(own, partitions);
            breaker.idle_since = is_idle.then(|| breaker.idle_since.unwrap_or(now));
            if breaker.idle_since.is_some_and(|since| now >= since + IDLE) {
                *breaker = Breaker::default();
            }
        }
    }
}

fn has_records<T>(route: RouteId, partitions: &Slab<Partition<T>>) -> bool {
    partitions.iter().any(|(_, partition)| {
        partition.route == route && (partition.jobs > 0 || partition.assigned.deferred.is_some())
    })
}

impl<T> Scheduler<T> {
    /// Retries what failed during the outage at once. Poison records are singled out only while others are still succeeding.
    #[cold]
    pub(super) fn retry_all(&mut self, route: RouteId) {
        let partitions = &self.partitions;
        let waiting = self.backoffs.extract(|id, batch| {
            partitions[id].route == route && batch.first.is_in_outage && !batch.first.has_delay
        });
        for (id, batch) in waiting {
            self.partitions[id].queue.push_retry(batch);
            self.refresh(id);
        }
        self.update_outages(|outages, context| outages.end_all(context, route));
        self.routes[route.0].dispatch().recovered(self, route);
    }
}
