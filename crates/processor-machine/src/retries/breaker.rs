//! Decides whether an ordinary failure is its record's fault, or part of an outage that the handler
//! has not marked.
//!
//! The evidence is the order in which calls started. Failures of different records with no later
//! success open the breaker, and a later success closes it. A record that such a success has
//! overtaken is *singled out*: the dependency worked while it failed. Its retries do not open the
//! breaker, and the next records of its key count as one. Otherwise the poison records that remain
//! after a backlog would keep each other from becoming dead letters.
//!
//! A handler that filters records succeeds during an outage too. It can [say so](Contact::None).
//! Even if it does not, a success that returned at once is no evidence against a failure that had
//! to wait.
//!
//! A failure is *ordinary* if the handler has not marked its cause. The *dependency* is the service
//! that a route's handler calls. A *route* is a set of partitions that share a handler and its
//! limits. A *suspect* is a key with a singled-out record.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::budget::RetryBudget;
use super::verdict::Circumstances;
use super::{Dependency, EndedCall, PartitionRetries};
use crate::Contact;
use crate::queue::{OrderKey, PendingRecord};

/// The failing records that open the breaker. With default settings, they occur within one record's
/// attempts even at one record per second. Records of one key count too, or an outage would drain a
/// topic with few keys into the dead-letter topic.
const RECORDS: usize = 3;

const MAX_SUSPECTS: usize = 64;

/// If the breaker was open for this long, the failures until then single no record out. A new owner
/// waits as long for evidence.
const LONG_OUTAGE: Duration = Duration::from_secs(10);

/// The evidence expires after this time without a failing record.
const IDLE: Duration = Duration::from_secs(60);

/// A partition and a key in it.
type Key = (usize, OrderKey);

#[derive(Debug, PartialEq, Eq)]
enum FailureSource {
    /// One record, which stays the same if its partition is revoked and assigned again.
    Record(TopicPartition, i64),
    /// All records of a key that has had a singled-out record.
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
    /// The failure would use the last attempt, but other records are about to show whether this is
    /// an outage.
    Undecided,
    /// The dependency is at fault, so the failure uses no attempt.
    Outage,
}

/// The latest failure of a record or a suspect.
#[derive(Debug)]
struct Failure {
    of: FailureSource,
    /// The number of the failed call.
    call: u64,
    /// The call has waited for something, so it has probably used the dependency.
    has_waited: bool,
    at: Instant,
}

/// The evidence of one route. It orders events by the numbers of their calls, which start at 1.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// The failures that no success has followed; at most [`RECORDS`].
    run: Vec<Failure>,
    /// The latest keys with a singled-out record and no success since. All failures of such a key
    /// count as one.
    suspects: VecDeque<Key>,
    /// `None` while the breaker is closed.
    opened_at: Option<Instant>,
    /// The number of the latest successful call, except those that did without the dependency.
    last_success: u64,
    /// The number of the latest successful call that must have used the dependency.
    last_proof: u64,
    /// The number of the successful call that ended the latest long outage.
    recovery: u64,
}

impl Breaker {
    pub(super) const fn is_open(&self) -> bool {
        self.opened_at.is_some()
    }

    /// Judges the failure of a call with one record, and opens the breaker if enough records fail.
    fn failed<T>(
        &mut self,
        partition: &PartitionRetries,
        record: &mut PendingRecord<T>,
        call: &EndedCall,
    ) -> Blame {
        let now = call.ended;
        let has_waited = call.contact == Contact::Likely;
        let call = call.number;
        // A call that started before the latest long outage ended belongs to that outage.
        if call <= self.recovery {
            return Blame::Outage;
        }
        // Only the record's failures since that outage count. Without any failure, the field is 0.
        if record.attempts().first_call <= self.recovery {
            record.failed_mut().attempts.first_call = call;
        }
        if self.is_open() {
            return Blame::Outage;
        }
        let key = record.key.map(|key| (partition.id, key));
        let suspect = key.filter(|key| self.suspects.contains(key));
        // A success that returned at once is no evidence against a failure that had to wait.
        let evidence = if has_waited {
            self.last_proof
        } else {
            self.last_success
        };
        // A later call has succeeded while this record kept failing, so the record is singled out.
        if record.attempts().first_call < evidence {
            if let Some(key) = key
                && suspect.is_none()
            {
                self.suspects.truncate(MAX_SUSPECTS - 1);
                self.suspects.push_front(key);
            }
            return Blame::Record;
        }
        let of = match suspect {
            Some(key) => FailureSource::Suspect(key),
            None => FailureSource::Record(partition.name.clone(), record.receipt.offset),
        };
        // Each record or suspect counts once, with its latest failure.
        self.run.retain(|failure| failure.of != of);
        self.run.push(Failure {
            of,
            call,
            has_waited,
            at: now,
        });
        if self.run.len() < RECORDS {
            return Blame::Undecided;
        }
        self.opened_at = Some(now);
        Blame::Outage
    }

    /// Drops the failures that a successful call disproves, which may close the breaker. Returns
    /// whether a long outage has ended.
    #[inline]
    pub(super) fn succeeded(&mut self, call: &EndedCall, budget: &RetryBudget) -> bool {
        let now = call.ended;
        if call.contact == Contact::None {
            return false;
        }
        self.last_success = self.last_success.max(call.number);
        if call.needs_dependency {
            self.last_proof = self.last_proof.max(call.number);
        }
        // Failures expire. Otherwise, if a handler waits only when it fails, its poison records
        // would add up over days.
        let is_current = |failure: &Failure| match self.opened_at {
            Some(_) => budget.failing_keys() > 0,
            None => now < failure.at + IDLE,
        };
        // The success disproves neither a later call's failure, nor a current one that had to wait
        // if the success may have done without the dependency.
        self.run.retain(|failure| {
            failure.call > call.number
                || (failure.has_waited && !call.needs_dependency && is_current(failure))
        });
        if self.run.len() >= RECORDS {
            return false;
        }
        let opened_at = self.opened_at.take();
        let was_long = opened_at.is_some_and(|at| now >= at + LONG_OUTAGE);
        if was_long {
            self.recovery = call.number;
            self.suspects.clear();
        }
        was_long
    }

    /// Stops suspecting the key of a record that has succeeded in the partition `id`.
    #[inline]
    pub(super) fn key_succeeded(&mut self, id: usize, key: Option<OrderKey>) {
        if !self.suspects.is_empty() {
            self.suspects
                .retain(|(partition, suspect)| *partition != id || Some(*suspect) != key);
        }
    }
}

impl Dependency {
    /// Judges the ordinary failure of a call that begins with `record`. `last` says why blaming the
    /// record would give it up.
    pub(super) fn blame<T>(
        &mut self,
        partition: &PartitionRetries,
        record: &mut PendingRecord<T>,
        circumstances: &Circumstances,
        last: Option<Last>,
    ) -> Blame {
        let Some(breaker) = &mut self.breaker else {
            return Blame::Record;
        };
        // A batch is no evidence, because one record can make it fail.
        let blame = match circumstances.records {
            1 => breaker.failed(partition, record, &circumstances.call),
            _ if breaker.is_open() => Blame::Outage,
            _ => Blame::Record,
        };
        if blame != Blame::Undecided {
            return blame;
        }
        // A commit keeps the deadline but not the breaker, so after a restart the other partitions'
        // records must get time to arrive.
        let grace = self.policy.retry_for.unwrap_or_default().min(LONG_OUTAGE);
        let received = circumstances.received_at;
        let is_new = received.is_some_and(|at| circumstances.call.ended < at + grace);
        let is_overtaken = record.attempts().first_call < breaker.last_success;
        match last {
            Some(Last::Deadline) if is_new => Blame::Undecided,
            // No later call has succeeded yet, but first attempts are waiting or running. Their
            // outcomes will show whether this is an outage.
            Some(_) if !is_overtaken && circumstances.has_first_attempts => Blame::Undecided,
            Some(_) | None => Blame::Record,
        }
    }
}
