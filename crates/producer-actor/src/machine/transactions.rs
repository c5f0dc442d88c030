//! Runs transactions, one at a time, with at most one request to a coordinator in flight.
//!
//! ```text
//! Idle -> Route -> AddPartitions -> AddOffsets -> CommitOffsets -> Flush -> Commit -> Idle
//!                  \------------------ any failure --------------------------/
//!                                  -> Drain -> Abort -> Init -> Idle
//! ```
//!
//! Protocol version 2 skips the two `Add` steps. The writer sends its batches from the end of `AddPartitions` on, and the
//! offsets follow them. Every failure ends with InitProducerId, which succeeds only when the transaction is settled, and
//! whose new epoch fences delayed requests to the coordinator. The abort comes first because older coordinators fence a
//! producer whose own InitProducerId finds its transaction open. [`abort`] describes `Drain`, and the steps that can
//! replace `Abort`. These steps are retried indefinitely, unless there has been a fatal error.

mod abort;
mod blocking;
mod failure;
mod open;
mod requests;
mod responses;
mod timeouts;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, Peer, TopicPartition};
use kafka_wire::WireError;

use self::blocking::Caller;
pub(crate) use self::open::Ending;
pub(crate) use self::requests::{Call, Request, Response};
use super::writer::Writer;
use super::{CallId, Effect, Protocol, Session};
use crate::{
    AbortCause, Cause, FatalError, InputOffset, Member, Transaction, TransactionConfig,
    TransactionError, Unavailable,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Idle,
    /// Waits for the partitions of all records. The broker knows nothing of the transaction yet.
    Route,
    /// Takes parcels and announces their partitions, in place of `Route` and `AddPartitions`.
    Open,
    AddPartitions,
    AddOffsets,
    CommitOffsets,
    /// Waits for the acknowledgement of all records.
    Flush,
    /// Repeats EndTxn until the coordinator reports a result. An abort would hide whether an earlier attempt has committed.
    Commit,
    /// Waits for the responses to the Produce requests of a transaction that has failed.
    Drain,
    Abort,
    /// Repeats an `Add` request, which succeeds only while the epoch is the producer's.
    CheckEpoch,
    /// Sends InitProducerId while the transaction is open, so that the coordinator aborts it with a higher epoch.
    Fence,
    /// Repeats the abort with the next epoch, to find out who fenced the producer.
    Probe,
    Init,
}

impl Step {
    /// Whether the transaction may still commit.
    fn is_running(self) -> bool {
        (Self::Route..=Self::Commit).contains(&self)
    }
}

/// What a call needs.
#[derive(Debug)]
enum Job {
    Session,
    Whole(Transaction),
    /// With the time of the call.
    Open(Instant),
}

/// How a transaction gets its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Feed {
    List,
    /// It is open, and has had no parcel. Its timeout has not begun.
    Unused,
    Parcels,
    /// Its commit has been requested.
    Complete,
}

/// The current transaction.
#[derive(Debug)]
struct Active {
    call: CallId,
    caller: Caller,
    /// `None` without offsets.
    member: Option<Member>,
    feed: Feed,
    /// The offsets that the group coordinator has yet to accept, with one entry per request. The last is sent next.
    offsets: Vec<Arc<BTreeMap<TopicPartition, InputOffset>>>,
    partitions: Vec<TopicPartition>,
    /// No later than the start of the coordinator's timeout.
    started: Instant,
    is_flushed: bool,
    /// The first failure.
    error: Option<TransactionError>,
    /// The first fatal error, and when it becomes the result although the transaction has not been settled.
    fatal: Option<(FatalError, Instant)>,
    evidence: Evidence,
}

impl Active {
    fn new(call: CallId, feed: Feed, now: Instant) -> Self {
        Self {
            call,
            caller: Caller::WithoutDeadline,
            member: None,
            feed,
            offsets: Vec::new(),
            partitions: Vec::new(),
            started: now,
            is_flushed: false,
            error: None,
            fatal: None,
            evidence: Evidence::default(),
        }
    }
}

/// What the responses have shown about the transaction's state at the coordinator.
#[derive(Debug, Default)]
struct Evidence {
    /// A write succeeded, so the transaction was open.
    opened: bool,
    /// AddPartitionsToTxn or AddOffsetsToTxn may have opened it.
    may_have_opened: bool,
    /// A request got no response, so it may still arrive.
    lost_response: bool,
    /// That request was Produce or TxnOffsetCommit.
    lost_write: bool,
    /// The latest AddPartitionsToTxn or AddOffsetsToTxn that succeeded. Protocol version 2 has neither.
    last_add: Option<Request>,
    /// An EndTxn may have committed.
    may_have_committed: bool,
    /// An EndTxn may have committed or aborted.
    may_have_ended: bool,
    /// This request met CONCURRENT_TRANSACTIONS.
    blocked: Option<ApiKey>,
    has_probed: bool,
    /// The probed epoch may be a successor's. The coordinator would then give both instances the same next epoch, taking one
    /// request for a retry of the other, so the epoch is bumped twice.
    may_share_epoch: bool,
}

#[derive(Debug)]
pub(super) struct Transactions {
    config: TransactionConfig,
    /// The calls after the current one.
    calls: VecDeque<(CallId, Job)>,
    /// The suspects of the isolating transactions among them.
    suspects: BTreeMap<CallId, Vec<Unavailable>>,
    active: Option<Active>,
    /// An application's transaction whose outcome is unknown, until its handle is dropped. The handle's owner may still have to rewind
    /// the inputs, and a transaction that began earlier could commit offsets beyond them.
    unsettled: Option<CallId>,
    step: Step,
    session: Option<Session>,
    /// Whether the session needs a new epoch before the next transaction.
    needs_init: bool,
    /// InitProducerId must not name the session's epoch, which the coordinator has rejected.
    is_epoch_stale: bool,
    /// The producer was fenced or has abandoned an abort, so every later call fails with this error.
    stopped_by: Option<FatalError>,
    coordinator: Option<Peer>,
    group_coordinator: Option<(Arc<str>, Peer)>,
    in_flight: Option<Call>,
    retry_at: Option<Instant>,
    /// Consecutive failures of the current step.
    failures: u32,
    last_error: Option<WireError>,
    failing_since: Option<Instant>,
}

impl Transactions {
    pub(super) const fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            calls: VecDeque::new(),
            suspects: BTreeMap::new(),
            active: None,
            unsettled: None,
            step: Step::Idle,
            session: None,
            needs_init: true,
            is_epoch_stale: false,
            stopped_by: None,
            coordinator: None,
            group_coordinator: None,
            in_flight: None,
            retry_at: None,
            failures: 0,
            last_error: None,
            failing_since: None,
        }
    }

    pub(super) fn enqueue(&mut self, call: CallId, transaction: Option<Transaction>) {
        self.calls
            .push_back((call, transaction.map_or(Job::Session, Job::Whole)));
    }

    pub(super) fn isolate(&mut self, call: CallId, suspects: Vec<Unavailable>) {
        let calls = &self.calls;
        (self.suspects).retain(|id, _| calls.iter().any(|(waiting, _)| waiting == id));
        self.suspects.insert(call, suspects);
    }

    pub(super) fn cancel(&mut self, call: CallId) {
        self.calls.retain(|(id, _)| *id != call);
    }

    pub(super) fn revoke(&mut self, writer: &mut Writer) {
        let error = TransactionError::Aborted(AbortCause::Revoked);
        self.calls.retain(|(call, job)| {
            let is_kept = matches!(job, Job::Session);
            writer
                .effects
                .extend((!is_kept).then(|| Effect::CompleteTransaction(*call, Err(error.clone()))));
            is_kept
        });
        if self.step <= Step::CommitOffsets {
            self.fail(writer, error);
        }
    }

    pub(super) fn next_timeout(&self, writer: &Writer) -> Option<Instant> {
        let next = self.retry_at.into_iter().chain(self.deadline(writer)).min();
        let next = next.filter(|_| self.in_flight.is_none());
        actor_kit::earlier(next, self.blocked_until(writer))
    }

    pub(super) fn advance(&mut self, now: Instant, writer: &mut Writer) {
        self.retry_at.take_if(|at| *at <= now);
        loop {
            self.follow_parcels(now, writer);
            self.take_output_results(now, writer);
            self.unblock(now, writer);
            if self.in_flight.is_some() {
                return;
            }
            self.expire(now, writer);
            if !self.take_step(now, writer) {
                return;
            }
        }
    }

    fn take_output_results(&mut self, now: Instant, writer: &mut Writer) {
        let Some(active) = &mut self.active else {
            return;
        };
        if std::mem::take(&mut writer.acknowledged) {
            active.evidence.opened = true;
            active.caller.note_progress(now);
        }
        active.evidence.lost_write |= std::mem::take(&mut writer.lost_response);
        active.evidence.lost_response |= active.evidence.lost_write;
        if std::mem::take(&mut writer.met_concurrent) {
            active.evidence.blocked = Some(ApiKey::Produce);
        }
        match writer.results.pop() {
            Some((_, Ok(()))) => match writer.rejection().cloned() {
                Some(first) => self.fail(
                    writer,
                    TransactionError::Aborted(AbortCause::Message(first)),
                ),
                None => active.is_flushed = true,
            },
            Some((_, Err(failure))) => {
                let error = failure::of_output(&self.config.id, failure);
                self.limit_if_fatal(now, writer, &error);
                self.fail(writer, error);
            }
            None => {}
        }
    }

    /// Records why the transaction cannot commit, and stops its writes.
    fn fail(&mut self, writer: &mut Writer, error: TransactionError) {
        if let Some(active) = &mut self.active {
            match active.feed {
                Feed::List => writer.withdraw(active.call),
                _ => writer.fail_all_parcels(&Cause::Aborted),
            }
            writer.set_session(None);
            active.error.get_or_insert(match error {
                TransactionError::Aborted(_) if active.evidence.may_have_committed => {
                    TransactionError::Unknown
                }
                error => error,
            });
        }
    }

    /// Moves to the next step and returns `true`, or else sends the current step's request if it is due.
    fn take_step(&mut self, now: Instant, writer: &mut Writer) -> bool {
        let (Some(active), Some(session)) = (&mut self.active, self.session) else {
            return self.take_step_between_transactions(now, writer);
        };
        let (producer, is_v2) = (session.producer, session.protocol == Protocol::V2);
        let request = match self.step {
            step if active.error.is_some()
                && (step <= Step::Route || active.feed == Feed::Unused) =>
            {
                self.finish(writer);
                return true;
            }
            step if step.is_running() && active.error.is_some() => return self.enter(Step::Drain),
            Step::Idle | Step::Route => {
                let is_ready = !writer.lacks_leader() && writer.throttled_until().is_none();
                let Some(partitions) = writer.partitions().filter(|_| is_ready) else {
                    return false;
                };
                (active.partitions, active.started) = (partitions, now);
                return self.enter(Step::AddPartitions);
            }
            Step::Open if active.feed == Feed::Complete && !writer.has_calls() => {
                active.is_flushed = true;
                return self.enter(Step::AddOffsets);
            }
            Step::Open => {
                active.partitions = writer.unannounced();
                if active.partitions.is_empty() {
                    return false;
                }
                Request::AddPartitions(producer, active.partitions.clone())
            }
            Step::AddPartitions if is_v2 || active.partitions.is_empty() => {
                return self.start_writing(now, writer);
            }
            Step::AddPartitions => Request::AddPartitions(producer, active.partitions.clone()),
            Step::AddOffsets => match active
                .member
                .as_ref()
                .filter(|_| !active.offsets.is_empty())
            {
                None => return self.enter(Step::Flush),
                Some(_) if is_v2 => return self.enter(Step::CommitOffsets),
                Some(member) => Request::AddOffsets(producer, Arc::clone(&member.group_id)),
            },
            // A broker verifies one request of a transaction at a time, and fails the other with a retriable error.
            Step::CommitOffsets if !active.is_flushed => return false,
            Step::CommitOffsets => match active.offsets.last().zip(active.member.clone()) {
                Some((next, member)) => Request::CommitOffsets(session, member, Arc::clone(next)),
                None => return self.enter(Step::Flush),
            },
            // The broker would commit without the missing records.
            Step::Flush => return active.is_flushed && self.enter(Step::Commit),
            Step::Commit => Request::End {
                session,
                commit: true,
            },
            Step::Drain => {
                // After a fatal error, the abort needs all of the time that is left.
                let may_wait = active.fatal.is_none() && now - active.started < self.config.timeout;
                let next = active
                    .evidence
                    .after_drain(writer.has_batch_in_flight(producer), may_wait);
                return next.is_some_and(|step| self.enter(step));
            }
            Step::CheckEpoch => match active.evidence.last_add.clone() {
                Some(add) => add,
                None => return self.enter(Step::Abort),
            },
            Step::Abort => Request::End {
                session,
                commit: false,
            },
            Step::Probe => Request::End {
                session: session.with_next_epoch(),
                commit: false,
            },
            Step::Fence | Step::Init => Request::Init(
                Some(producer).filter(|_| !self.is_epoch_stale),
                self.config.timeout,
            ),
        };
        self.send(now, writer, request);
        false
    }

    fn take_step_between_transactions(&mut self, now: Instant, writer: &mut Writer) -> bool {
        if self.step == Step::Init {
            if self.calls.is_empty() {
                return self.enter(Step::Idle);
            }
            let current = self
                .session
                .filter(|_| !self.is_epoch_stale)
                .map(|session| session.producer);
            self.send(now, writer, Request::Init(current, self.config.timeout));
            return false;
        }
        if self.needs_init && self.stopped_by.is_none() && !self.calls.is_empty() {
            return self.enter(Step::Init);
        }
        let Some((call, transaction)) = self.calls.pop_front_if(|_| self.unsettled.is_none())
        else {
            return false;
        };
        if let Some(error) = self.stopped_by.clone() {
            let result = Err(TransactionError::Fatal(error));
            writer
                .effects
                .push(Effect::CompleteTransaction(call, result));
            return true;
        }
        let result = match transaction {
            Job::Session => Ok(()),
            Job::Open(_) => return self.begin_open(now, writer, call),
            // The group coordinator would accept these as the values of a consumer outside the group.
            Job::Whole(Transaction { member, .. })
                if member.generation < 0 || member.member_id.is_empty() =>
            {
                Err(TransactionError::Aborted(AbortCause::Membership(
                    ErrorCode::UNKNOWN_MEMBER_ID,
                )))
            }
            Job::Whole(Transaction {
                messages, offsets, ..
            }) if messages.is_empty() && offsets.is_empty() => Ok(()),
            Job::Whole(Transaction {
                messages,
                member,
                offsets,
            }) => {
                if let Some(suspects) = self.suspects.remove(&call) {
                    writer.begin_watch(call, suspects, self.config.timeout);
                }
                writer.throttle_time = Duration::ZERO;
                writer.enqueue(now, call, messages);
                self.active = Some(Active {
                    member: Some(member),
                    offsets: requests::by_identification(offsets),
                    ..Active::new(call, Feed::List, now)
                });
                return self.enter(Step::Route);
            }
        };
        writer
            .effects
            .push(Effect::CompleteTransaction(call, result));
        true
    }

    /// Returns `true`, for [`take_step`](Self::take_step).
    fn enter(&mut self, step: Step) -> bool {
        (self.step, self.failures, self.retry_at, self.last_error) = (step, 0, None, None);
        self.failing_since = None;
        true
    }

    fn start_writing(&mut self, now: Instant, writer: &mut Writer) -> bool {
        writer.writes_began(now);
        writer.set_session(self.session);
        self.enter(Step::AddOffsets)
    }

    /// Ends the current transaction.
    fn finish(&mut self, writer: &mut Writer) {
        writer.set_session(None);
        if let Some(active) = &self.active {
            let report = writer.end_watch(active.started);
            (writer.effects).extend(report.map(|report| Effect::Report(active.call, report)));
        }
        self.report(writer, None);
        self.active = None;
        self.enter(Step::Idle);
    }

    /// Returns the current transaction's first error, or else `doubt`, unless its caller has a result already.
    fn report(&mut self, writer: &mut Writer, doubt: Option<TransactionError>) {
        let Some(active) = &mut self.active else {
            return;
        };
        if std::mem::replace(&mut active.caller, Caller::Returned) == Caller::Returned {
            return;
        }
        let result = active.error.clone().or(doubt).map_or(Ok(()), Err);
        if active.feed != Feed::List && matches!(result, Err(TransactionError::Unknown)) {
            self.unsettled = Some(active.call);
        }
        writer
            .effects
            .push(Effect::CompleteTransaction(active.call, result));
    }

    /// Whether a transaction has begun, and is not known to have ended at its coordinator.
    pub(super) const fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Sends `request` to its coordinator, or looks that coordinator up.
    fn send(&mut self, now: Instant, writer: &mut Writer, request: Request) {
        if self.retry_at.is_some() {
            return;
        }
        let (coordinator, lookup) = match &request {
            Request::CommitOffsets(_, Member { group_id, .. }, _) => {
                let known = self
                    .group_coordinator
                    .as_ref()
                    .filter(|(group, _)| group == group_id);
                (
                    known.map(|(_, peer)| peer),
                    Request::FindGroupCoordinator(Arc::clone(group_id)),
                )
            }
            _ => (
                self.coordinator.as_ref(),
                Request::FindTransactionCoordinator,
            ),
        };
        let (peer, request) = match coordinator {
            Some(peer) => (Some(peer.clone()), request),
            None => (writer.next_peer(), lookup),
        };
        // The abort waits for this response, so the request must not outlast the transaction.
        let remaining = self
            .deadline(writer)
            .map_or(Duration::MAX, |deadline| deadline - now);
        self.in_flight = peer.map(|peer| Call {
            peer,
            id: Arc::clone(&self.config.id),
            request,
            timeout: writer.config.request_timeout.min(remaining),
        });
        writer
            .effects
            .extend(self.in_flight.clone().map(Effect::Coordinate));
    }
}
