//! A handler call, as the scheduler hands it out and takes it back.
//!
//! A *route* is a set of partitions that share a handler and its limits. A *slot* is the right to
//! run one of a route's concurrent handler calls. A *sink* is a handler that stores batches with
//! records of any partitions, and its calls are *writes*. The *dependency* is the service that a
//! route's handler calls.

use std::time::{Duration, Instant};

use super::RouteId;
use crate::batching::Cause;
use crate::queue::{Batch, PendingRecord};
use crate::retries::EndedCall;
use crate::state::Finish;

/// The records of one handler call. They count as running until it is passed to
/// [`Scheduler::settle`](super::Scheduler::settle).
#[derive(Debug)]
#[non_exhaustive]
pub struct Work<T> {
    pub(super) call: Call,
    /// The partition of `first` and `rest`.
    pub(crate) owner: Owner,
    /// The call's first record.
    pub first: PendingRecord<T>,
    pub(super) rest: Vec<PendingRecord<T>>,
    /// The records of further partitions, in a sink's write.
    pub(super) others: Vec<(Owner, Batch<T>)>,
}

/// A partition and one period of owning it. A call that outlasts a revocation must not finish the
/// next period's records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Owner {
    pub(crate) partition: usize,
    /// How often the partition had been revoked when the call started.
    pub(super) revocations: u64,
}

/// The state of a call, apart from its records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Call {
    pub(super) route: RouteId,
    /// Later calls have higher numbers.
    pub(super) number: u64,
    pub(super) started: Instant,
    pub(super) purpose: Purpose,
    pub(super) records: usize,
    /// The records with which the call started. `records` becomes 1 if they are settled singly.
    pub(super) size: u32,
    /// The number of partitions that have records in the call.
    pub(super) partitions: u32,
    pub(super) stage: CallStage,
    /// The call's partition counts it as [detached](super::Scheduler::detach).
    pub(super) is_detached: bool,
    /// A rate limit has reserved the call.
    pub(super) is_metered: bool,
    /// The call's place in a [long turn](super::turns::current), from 1; 0 if it is in none.
    pub(super) turn_place: u32,
    /// See [`Work::wants_workers`].
    pub(super) wants_workers: bool,
    /// Set once the call has failed as a whole.
    pub(super) cause: Option<Cause>,
    /// The call repeats a part of a batch that has timed out.
    pub(super) repeats_timeout: bool,
    /// See [`Work::is_given_up_early`].
    pub(super) is_given_up_early: bool,
    pub(super) retry: Retry,
    pub(super) contact: Contact,
}

impl Call {
    #[inline]
    pub(super) fn new(
        route: RouteId,
        number: u64,
        purpose: Purpose,
        records: usize,
        started: Instant,
    ) -> Self {
        Self {
            route,
            number,
            started,
            purpose,
            records,
            size: u32::try_from(records).unwrap_or(u32::MAX),
            partitions: 1,
            stage: CallStage::InHandler,
            is_detached: false,
            is_metered: false,
            turn_place: 0,
            wants_workers: false,
            cause: None,
            repeats_timeout: false,
            is_given_up_early: false,
            retry: Retry::Backoff,
            contact: Contact::Likely,
        }
    }

    /// Describes the call for the failure policy.
    #[inline]
    pub(super) const fn ended(&self, now: Instant) -> EndedCall {
        EndedCall {
            number: self.number,
            started: self.started,
            ended: now,
            size: self.size,
            contact: self.contact,
            needs_dependency: self.needs_dependency(),
        }
    }

    /// Whether this value stands for one record of a call whose records have different results.
    pub(super) const fn is_divided(&self) -> bool {
        self.records < self.size as usize
    }

    /// Whether the call must have used the dependency: it has waited, or its record has failed
    /// before.
    pub(super) const fn needs_dependency(&self) -> bool {
        matches!(
            (self.contact, self.purpose),
            (Contact::Likely, _) | (Contact::Unlikely, Purpose::Retry)
        )
    }
}

/// How and when a call has ended.
#[derive(Clone, Copy)]
pub(super) struct CallEnd<'a> {
    pub(super) call: &'a Call,
    pub(super) outcome: Outcome,
    pub(super) now: Instant,
}

/// Whether a call has used the handler's dependency. Only then does its success show that the
/// dependency works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Contact {
    /// The call has waited for something.
    Likely,
    /// The call has returned without waiting. It may have blocked its thread instead.
    Unlikely,
    /// The handler has reported that it did without the dependency.
    None,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    FirstAttempt,
    Retry,
    /// The first write of its own for a record that a sink has named as faulty.
    Confirmation,
    /// An operator gives the record up; no handler is called.
    Dismissal,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallStage {
    InHandler,
    /// The handler has returned, and the slot is still taken, as for a dead letter.
    Returned,
    /// The slot is free while a sink stores a dead letter, but the call's outcome has yet to pace
    /// the route.
    Detached,
    /// The call has ended, or never had a slot.
    WithoutSlot,
}

/// When a failed call is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retry {
    /// After the route's backoff.
    Backoff,
    /// After the backoff, or after this time if that is sooner.
    Within(Duration),
    /// After this time, which the handler has chosen.
    After(Duration),
}

/// How a call has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The handler has returned `Ok`.
    Succeeded,
    /// The records were skipped or became dead letters.
    GivenUp,
    /// A record may be at fault, so a call with several is retried in parts.
    Failed,
    /// The handler has named the record as faulty, so it is retried alone.
    Named,
    /// A sink has named the record with an outage, so it joins a later write after a backoff of its
    /// own.
    Unavailable,
    /// No record is at fault, so the call is retried whole.
    Outage,
    /// Like `Outage`, but the route's lower limit is the remedy, so the call is no evidence of an
    /// outage.
    Overloaded,
    /// The call ended without a result. It is retried whole after the longest backoff, or in a
    /// sink's next write.
    Abandoned,
}

impl Outcome {
    /// Whether the records need no further call.
    pub(super) const fn is_finish(self) -> bool {
        matches!(self, Self::Succeeded | Self::GivenUp)
    }
}

impl Finish {
    /// The outcome of the call that ends a record in this way.
    pub const fn outcome(self) -> Outcome {
        match self {
            Self::Succeeded => Outcome::Succeeded,
            Self::Skipped | Self::DeadLettered => Outcome::GivenUp,
        }
    }
}

impl<T> Work<T> {
    pub(super) fn new(call: Call, owner: Owner, batch: Batch<T>) -> Self {
        Self {
            call,
            owner,
            first: batch.first,
            rest: batch.rest,
            others: Vec::new(),
        }
    }

    /// The route whose handler is called.
    pub const fn route(&self) -> RouteId {
        self.call.route
    }

    /// The number of records, which is at least 1.
    #[expect(clippy::len_without_is_empty, reason = "a call is never empty")]
    pub const fn len(&self) -> usize {
        self.call.records
    }

    /// Whether a rate limit waits for [`Scheduler::entered`](super::Scheduler::entered).
    pub const fn is_metered(&self) -> bool {
        self.call.is_metered
    }

    /// Whether this call keeps the route's other calls from starting until
    /// [`Scheduler::waited`](super::Scheduler::waited).
    pub const fn is_solo(&self) -> bool {
        self.call.turn_place > 0
    }

    /// Whether the call's start has changed nothing for the route's other partitions.
    #[doc(hidden)]
    pub const fn continues_turn(&self) -> bool {
        self.call.turn_place > 1
    }

    /// Whether the call's start has raised [`Scheduler::workers`](super::Scheduler::workers).
    pub const fn wants_workers(&self) -> bool {
        self.call.wants_workers
    }

    /// Whether the call's record is given up with attempts left, because its partition needs the
    /// room.
    #[doc(hidden)]
    pub const fn is_given_up_early(&self) -> bool {
        self.call.is_given_up_early
    }

    /// Reports what the call says about the dependency. The default is [`Contact::Likely`].
    pub const fn set_contact(&mut self, contact: Contact) {
        self.call.contact = contact;
    }

    /// Sets when the call is retried if it fails.
    pub const fn set_retry(&mut self, retry: Retry) {
        self.call.retry = retry;
    }

    /// All records, partition by partition.
    #[doc(alias = "records")]
    pub fn jobs(&self) -> impl Iterator<Item = &PendingRecord<T>> {
        let others = self.others.iter().flat_map(|(_, batch)| batch.records());
        std::iter::once(&self.first).chain(&self.rest).chain(others)
    }

    /// The first record of each partition but the first.
    pub fn other_heads(&self) -> impl Iterator<Item = &PendingRecord<T>> {
        self.others.iter().map(|(_, batch)| &batch.first)
    }

    pub(super) fn into_parts(self) -> impl Iterator<Item = (Owner, Batch<T>)> {
        let first = self.first;
        let rest = self.rest;
        std::iter::once((self.owner, Batch { first, rest })).chain(self.others)
    }
}
