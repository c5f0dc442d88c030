//! Runs transactions, one at a time, with at most one request to a coordinator in flight.
//!
//! ```text
//! Idle -> Route -> Open -> AddOffsets -> CommitOffsets -> Flush -> Commit -> Idle
//!                  \------------- any failure ------------------------/
//!                             -> Drain -> Abort -> Init or AwaitMarkers -> Idle
//! ```
//!
//! The writer sends its batches from `Open` on, and the offsets follow them. In protocol version 1,
//! each partition is first announced with AddPartitionsToTxn; version 2 needs neither that nor
//! `AddOffsets`.
//!
//! Every failure ends with a request that succeeds only when the transaction is settled, and with a
//! new epoch, which fences delayed requests to the coordinator. After a successful abort in version
//! 2, that request is a repetition of the abort. Otherwise it is InitProducerId. The abort comes
//! first because older coordinators fence a producer whose own InitProducerId finds its transaction
//! open. [`abort`] describes `Drain`, and the steps that can replace `Abort`. These steps are
//! retried indefinitely, unless there has been a fatal error.
//!
//! The *writer* batches and sends the records. A *session* is the producer id and epoch that the
//! coordinator has assigned, with the version of the protocol. A transaction is *settled* once it
//! is known to have ended at its coordinator. An *isolating* transaction reports the records and
//! partitions that have made it fail.

mod abort;
mod blocking;
mod failure;
mod monitor;
mod open;
mod outputs;
mod requests;
mod responses;
mod timeouts;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::earlier;
use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, Peer, TopicPartition};
use kafka_wire::WireError;

use self::blocking::Caller;
use self::monitor::WriteMonitor;
pub(crate) use self::open::Ending;
pub(crate) use self::requests::{Call, Request, Response};
use super::identity::Mode;
use super::writer::Writer;
use super::{CallId, Effect, Protocol, Session};
use crate::streak::Streak;
use crate::{
    AbortCause, Cause, FatalError, InputOffset, Member, Transaction, TransactionConfig,
    TransactionError, Unavailable, Verdict, WriteReport,
};

/// The steps are compared by their order, so the ones that can still commit come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Idle,
    /// Waits for the partitions of a list's records. The broker knows nothing of the transaction
    /// yet.
    Route,
    /// Takes an application's records, until it requests the commit.
    Open,
    /// Sends AddOffsetsToTxn, if the transaction has offsets and uses protocol version 1.
    AddOffsets,
    /// Sends TxnOffsetCommit, once all records have been acknowledged.
    CommitOffsets,
    /// Waits for the acknowledgement of all records.
    Flush,
    /// Repeats EndTxn until the coordinator reports a result. An abort would hide whether an
    /// earlier attempt has committed.
    Commit,
    /// Waits for the responses to the Produce requests of a transaction that has failed.
    Drain,
    /// Sends the EndTxn that aborts.
    Abort,
    /// Repeats that EndTxn, in protocol version 2. The coordinator changes nothing, and responds
    /// with CONCURRENT_TRANSACTIONS until the markers are written.
    AwaitMarkers,
    /// Repeats an `Add` request, which succeeds only while the epoch is the producer's.
    CheckEpoch,
    /// Sends InitProducerId while the transaction is open, so that the coordinator aborts it with a
    /// higher epoch.
    Fence,
    /// Repeats the abort with the next epoch, to find out who fenced the producer.
    Probe,
    /// Sends InitProducerId, to acquire the transactional id or to get a new epoch.
    Init,
}

impl Step {
    /// Whether the transaction may still commit.
    fn is_running(self) -> bool {
        (Self::Route..=Self::Commit).contains(&self)
    }
}

/// What a call of the transactional producer requests.
#[derive(Debug)]
pub(crate) enum TransactionCall {
    /// Only the acquisition of the transactional id.
    Session,
    /// A transaction whose records are all known. It is isolating if it has a list of suspects: the
    /// partitions that were unavailable in earlier transactions.
    Whole(Transaction, Option<Vec<Unavailable>>),
    /// An application's transaction, with the time of the call.
    Open(Instant),
}

/// How a transaction gets its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Feed {
    /// All records were known when the transaction began.
    List,
    /// An application's transaction is open, and has had no record. Its timeout has not begun.
    Unused,
    /// An application's transaction has records, and takes more.
    Filling,
    /// The application has requested the commit.
    Complete,
}

/// The current transaction.
#[derive(Debug)]
struct Active {
    call: CallId,
    /// Whether the caller still waits for the result, and since when.
    caller: Caller,
    /// The group member whose offsets the transaction commits; `None` without offsets.
    member: Option<Member>,
    feed: Feed,
    /// The offsets that the group coordinator has yet to accept, with one entry per request. The
    /// last is sent next.
    offsets: Vec<Arc<BTreeMap<TopicPartition, InputOffset>>>,
    /// The start of the transaction's timeout. It is no later than the start of the coordinator's.
    started: Instant,
    /// What the caller learns about the writes, together with the result.
    report: WriteReport,
    /// Finds the causes of a failure. Only an isolating transaction has one.
    monitor: Option<WriteMonitor>,
    /// The first failure.
    error: Option<TransactionError>,
    /// The first fatal error, and when it becomes the result although the transaction has not been
    /// settled.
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
            started: now,
            report: WriteReport::default(),
            monitor: None,
            error: None,
            fatal: None,
            evidence: Evidence::default(),
        }
    }

    /// Notes the time from which the writer may send batches, unless an earlier one is known.
    fn may_write(&mut self, since: Instant) {
        if let Some(monitor) = &mut self.monitor {
            monitor.writing_since.get_or_insert(since);
        }
    }
}

/// What the responses have shown about the transaction's state at the coordinator.
#[derive(Debug, Default)]
struct Evidence {
    /// A write succeeded, so the transaction was open.
    opened: bool,
    /// AddPartitionsToTxn or AddOffsetsToTxn may have opened the transaction.
    may_have_opened: bool,
    /// A request got no response, so it may still arrive.
    lost_response: bool,
    /// A Produce or TxnOffsetCommit request got no response, so it may still write.
    lost_write: bool,
    /// The latest AddPartitionsToTxn or AddOffsetsToTxn that succeeded. Protocol version 2 has
    /// neither.
    last_add: Option<Request>,
    /// The EndTxn that has aborted the transaction.
    abort: Option<Request>,
    /// An EndTxn may have committed.
    may_have_committed: bool,
    /// An EndTxn may have committed or aborted.
    may_have_ended: bool,
    /// The commit has met a newer epoch, which is a successor's or that of the coordinator's own
    /// abort.
    is_commit_fenced: bool,
    /// What the responses say about a commit that has failed.
    verdict: Verdict,
    /// The latest request that met CONCURRENT_TRANSACTIONS.
    blocked: Option<ApiKey>,
    /// Whether the transaction has been in [`Step::Probe`], which is tried only once.
    has_probed: bool,
    /// The probed epoch may be a successor's. The coordinator would then give both instances the
    /// same next epoch, taking one request for a retry of the other, so the epoch is bumped twice.
    may_share_epoch: bool,
}

#[derive(Debug)]
pub(super) struct Transactions {
    config: TransactionConfig,
    /// The calls after the current one.
    pub(super) calls: VecDeque<(CallId, TransactionCall)>,
    /// The current transaction, until it is settled. Its caller may have its result earlier.
    active: Option<Active>,
    /// An application's transaction whose outcome is unknown, until its handle is dropped. The
    /// handle's owner may still have to rewind the inputs, and a transaction that began earlier
    /// could commit offsets beyond them.
    unsettled: Option<CallId>,
    /// Since when the producer has waited for the brokers without progress; `None` while it is idle
    /// or waits for the application.
    stalled_since: Option<Instant>,
    step: Step,
    /// `None` until the first InitProducerId has succeeded.
    session: Option<Session>,
    /// Whether the session needs a new epoch before the next transaction.
    needs_init: bool,
    /// InitProducerId must not name the session's epoch, which the coordinator has rejected.
    is_epoch_stale: bool,
    /// The producer was fenced or has abandoned an abort, so every later call fails with this
    /// error.
    stopped_by: Option<FatalError>,
    /// The transaction coordinator; `None` if it must be looked up.
    coordinator: Option<Peer>,
    /// The group that was last looked up, and its coordinator.
    group_coordinator: Option<(Arc<str>, Peer)>,
    in_flight: Option<Call>,
    /// The end of the backoff before the next request.
    retry_at: Option<Instant>,
    /// Consecutive failures of the current step.
    failures: u32,
    /// The latest of those failures.
    last_error: Option<WireError>,
    /// The time of the first of those failures.
    failing_since: Option<Instant>,
    /// The transactions that have failed since the last commit.
    failed: Option<Streak<TransactionError>>,
}

impl Transactions {
    pub(super) const fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            calls: VecDeque::new(),
            active: None,
            unsettled: None,
            stalled_since: None,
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
            failed: None,
        }
    }

    /// Fails the waiting transactions, and the running one unless the group coordinator has
    /// accepted its offsets.
    pub(super) fn revoke(&mut self, writer: &mut Writer) {
        let error = TransactionError::Aborted(AbortCause::Revoked);
        self.dismiss(writer, &error, |_, kind| {
            !matches!(kind, TransactionCall::Session)
        });
        if self.step <= Step::CommitOffsets {
            self.fail(writer, error);
        }
    }

    /// Fails the running transaction, whose earlier records the new cluster lacks. The next one
    /// needs a session there.
    pub(super) fn cluster_changed(&mut self, writer: &mut Writer) {
        self.needs_init = true;
        // After `Flush`, no record is left to send, and the response to EndTxn decides.
        if (Step::Route..=Step::Flush).contains(&self.step) {
            let error = failure::transient(ApiKey::Produce, ErrorCode::UNKNOWN_PRODUCER_ID);
            self.fail(writer, error);
        }
    }

    /// Fails the selected calls among those that have not begun.
    fn dismiss(
        &mut self,
        writer: &mut Writer,
        error: &TransactionError,
        is_failed: impl Fn(CallId, &TransactionCall) -> bool,
    ) {
        self.calls.retain(|(call, kind)| {
            if !is_failed(*call, kind) {
                return true;
            }
            writer
                .effects
                .push(Effect::completed(*call, Err(error.clone())));
            false
        });
    }

    /// When a backoff, the transaction's time or an application's wait ends.
    pub(super) fn next_timeout(&self, writer: &Writer) -> Option<Instant> {
        let blocked_until = self.blocked_until(writer);
        if self.in_flight.is_some() {
            // No step is taken before the response, and the shell times the request out.
            return blocked_until;
        }
        let next_step = earlier(self.retry_at, self.deadline(writer));
        earlier(next_step, blocked_until)
    }

    /// Applies the timeouts, and takes one step if possible. Returns whether it has taken one. No
    /// step is taken while the writer has events that the transaction has not seen, because one of
    /// them may be a failure.
    pub(super) fn advance(&mut self, writer: &mut Writer) -> bool {
        self.retry_at.take_if(|at| *at <= writer.now);
        self.follow_records(writer);
        self.unblock(writer);
        if self.in_flight.is_some() || !writer.results.events.is_empty() {
            return false;
        }
        self.expire(writer);
        if !writer.results.events.is_empty() {
            return false;
        }
        self.take_step(writer)
    }

    /// Records why the transaction cannot commit, and stops its writes.
    fn fail(&mut self, writer: &mut Writer, error: TransactionError) {
        if let Some(active) = &mut self.active {
            writer.fail_where(|_| true, &Cause::Aborted);
            // Without a session, the writer sends no further batch.
            writer.identity.mode = Mode::Transactional(None);
            let error = match error {
                // An EndTxn without a result may have committed, so the caller must not assume an
                // abort.
                TransactionError::Aborted(_) if active.evidence.may_have_committed => {
                    TransactionError::Unknown
                }
                error => error,
            };
            active.error.get_or_insert(error);
        }
    }

    /// Moves to the next step and returns `true`, or else sends the current step's request if it is
    /// due.
    fn take_step(&mut self, writer: &mut Writer) -> bool {
        let (Some(active), Some(session)) = (&mut self.active, self.session) else {
            return self.take_step_between_transactions(writer);
        };
        let producer = session.producer;
        let is_v2 = session.protocol == Protocol::V2;
        let has_begun = self.step > Step::Route && active.feed != Feed::Unused;
        // In protocol version 1, these partitions need AddPartitionsToTxn before their first batch.
        let unannounced = writer.unannounced();
        let request = match self.step {
            // The brokers know nothing of the transaction, so there is nothing to abort.
            _ if active.error.is_some() && !has_begun => {
                self.finish(writer);
                return true;
            }
            step if step.is_running() && active.error.is_some() => return self.enter(Step::Drain),
            // The coordinator can end no transaction that includes a partition without a leader.
            Step::Idle | Step::Route => {
                let is_ready = monitor::pending(writer).all(|queue| match active.monitor {
                    Some(_) => writer.leader(queue).is_some(),
                    None => writer.cluster.has(&queue.destination),
                });
                // An isolating transaction also waits for the end of a throttle, which would use up
                // its time at the coordinator.
                if !is_ready || self.throttled_until(writer).is_some() {
                    return false;
                }
                return self.open(writer);
            }
            step if step.is_running() && !unannounced.is_empty() => {
                Request::AddPartitions(producer, unannounced)
            }
            Step::Open => {
                if self.takes_records() {
                    return false;
                }
                return self.enter(Step::AddOffsets);
            }
            Step::AddOffsets => match &active.member {
                Some(member) if !is_v2 && !active.offsets.is_empty() => {
                    Request::AddOffsets(producer, Arc::clone(&member.group_id))
                }
                _ => return self.enter(Step::CommitOffsets),
            },
            // A broker verifies one request of a transaction at a time, and fails the other with a
            // retriable error.
            Step::CommitOffsets if writer.has_records() && !active.offsets.is_empty() => {
                return false;
            }
            Step::CommitOffsets => match (active.offsets.last(), &active.member) {
                (Some(next), Some(member)) => {
                    Request::CommitOffsets(session, member.clone(), Arc::clone(next))
                }
                _ => return self.enter(Step::Flush),
            },
            // The broker would commit without the missing records.
            Step::Flush if writer.has_records() => return false,
            Step::Flush => return self.enter(Step::Commit),
            Step::Commit => Request::End {
                session,
                commit: true,
            },
            Step::Drain => {
                // After a fatal error, the abort needs all of the time that is left.
                let may_wait =
                    active.fatal.is_none() && writer.now - active.started < self.config.timeout;
                let is_writing = writer.has_batch_in_flight(producer);
                return match active.evidence.after_drain(is_writing, may_wait) {
                    Some(step) => self.enter(step),
                    None => false,
                };
            }
            Step::CheckEpoch => match active.evidence.last_add.clone() {
                Some(add) => add,
                None => return self.enter(Step::Abort),
            },
            Step::Abort => Request::End {
                session,
                commit: false,
            },
            Step::AwaitMarkers => match active.evidence.abort.clone() {
                Some(abort) => abort,
                None => return self.enter(Step::Abort),
            },
            Step::Probe => Request::End {
                session: session.with_next_epoch(),
                commit: false,
            },
            Step::Fence | Step::Init => self.init(),
        };
        self.send(writer, request);
        false
    }

    /// Acquires the transactional id if a call needs it, or else begins the next call. Returns
    /// whether the state has changed.
    fn take_step_between_transactions(&mut self, writer: &mut Writer) -> bool {
        if self.step == Step::Init {
            // The calls that needed the id have been cancelled or have failed.
            if self.calls.is_empty() {
                return self.enter(Step::Idle);
            }
            self.send(writer, self.init());
            return false;
        }
        if self.needs_init && self.stopped_by.is_none() && !self.calls.is_empty() {
            return self.enter(Step::Init);
        }
        // The application may still have to rewind the inputs of a transaction in doubt.
        if self.unsettled.is_some() {
            return false;
        }
        let Some((call, kind)) = self.calls.pop_front() else {
            return false;
        };
        let is_outsider = |member: &Member| member.generation < 0 || member.member_id.is_empty();
        let result = match (kind, self.stopped_by.clone()) {
            (_, Some(error)) => Err(TransactionError::Fatal(error)),
            (TransactionCall::Session, _) => Ok(()),
            (TransactionCall::Open(_), _) => {
                self.active = Some(Active::new(call, Feed::Unused, writer.now));
                writer.effects.push(Effect::Opened(call));
                return self.open(writer);
            }
            // The group coordinator would take these values for those of a consumer outside the
            // group, and accept the offsets without checking the membership.
            (TransactionCall::Whole(whole, _), _) if is_outsider(&whole.member) => {
                let cause = AbortCause::Membership(ErrorCode::UNKNOWN_MEMBER_ID);
                Err(TransactionError::Aborted(cause))
            }
            (TransactionCall::Whole(whole, _), _)
                if whole.offsets.is_empty() && whole.records() == 0 =>
            {
                Ok(())
            }
            (TransactionCall::Whole(whole, suspects), _) => {
                self.active = Some(Active {
                    monitor: suspects
                        .map(|suspects| WriteMonitor::begin(writer, suspects, self.config.timeout)),
                    member: Some(whole.member),
                    offsets: requests::by_identification(whole.offsets),
                    ..Active::new(call, Feed::List, writer.now)
                });
                writer.enqueue(call, &whole.messages, &whole.packed);
                return self.enter(Step::Route);
            }
        };
        writer.effects.push(Effect::completed(call, result));
        true
    }

    /// The InitProducerId request. It names the current epoch, unless the coordinator has rejected
    /// that.
    fn init(&self) -> Request {
        let current = match self.session {
            Some(session) if !self.is_epoch_stale => Some(session.producer),
            _ => None,
        };
        Request::Init(current, self.config.timeout)
    }

    /// Begins a step with a fresh backoff. Always returns `true`, which is the result of
    /// [`take_step`](Self::take_step) after a change of step.
    fn enter(&mut self, step: Step) -> bool {
        self.step = step;
        self.failures = 0;
        self.retry_at = None;
        self.last_error = None;
        self.failing_since = None;
        true
    }

    /// Lets the writer send the transaction's records, and starts the transaction's timeout. Always
    /// returns `true`, like `enter`.
    fn open(&mut self, writer: &mut Writer) -> bool {
        writer.identity.mode = Mode::Transactional(self.session);
        writer.announced = self.is_v1().then(BTreeSet::new);
        if let Some(active) = &mut self.active {
            active.started = writer.now;
            // In protocol version 1, the writes begin only after AddPartitionsToTxn.
            if writer.announced.is_none() {
                active.may_write(writer.now);
            }
        }
        self.enter(Step::Open)
    }

    /// Ends the current transaction, and sends its result unless the caller has one. An application
    /// whose result was in doubt gets the verdict now.
    fn finish(&mut self, writer: &mut Writer) {
        writer.identity.mode = Mode::Transactional(None);
        if let Some(active) = &mut self.active
            && let Some(monitor) = active.monitor.take()
        {
            monitor.end(writer, active.started, &mut active.report);
            // A transaction with a rejected record could not have committed, whatever has ended its
            // search for more.
            if let Some(first) = active.rejection().cloned()
                && let Some(TransactionError::Aborted(AbortCause::Transient(_))) = active.error
            {
                active.error = Some(TransactionError::Aborted(AbortCause::Message(first)));
            }
        }
        self.report(writer, None);
        if let Some(active) = self.active.take()
            && self.unsettled == Some(active.call)
        {
            let verdict = match active.error {
                None => Verdict::Committed,
                Some(_) => active.evidence.verdict,
            };
            writer.effects.push(Effect::Decided(active.call, verdict));
        }
        self.enter(Step::Idle);
    }

    /// Sends the current transaction's result to its caller, unless that has one already. The
    /// result is the first error, or else `doubt`, or else success.
    fn report(&mut self, writer: &mut Writer, doubt: Option<TransactionError>) {
        let Some(active) = &mut self.active else {
            return;
        };
        if active.caller == Caller::Returned {
            return;
        }
        active.caller = Caller::Returned;
        let error = active.error.clone().or(doubt);
        let now = writer.now;
        match &error {
            None => self.failed = None,
            // An abort that the application has requested is neither a success nor a failure.
            Some(TransactionError::Aborted(AbortCause::Requested)) => {}
            Some(error) => {
                let earlier = self.failed.take();
                self.failed = Some(Streak::after(earlier, now, now, error.clone()));
            }
        }
        active.report.is_in_doubt = match error {
            Some(TransactionError::Unknown) => true,
            Some(TransactionError::Fatal(_)) => active.evidence.may_have_committed,
            Some(TransactionError::Aborted(_)) | None => false,
        };
        // An application's next transaction must wait until this one's handle is dropped.
        if active.feed != Feed::List && active.report.is_in_doubt {
            self.unsettled = Some(active.call);
        }
        active.report.verdict = active.evidence.verdict;
        let result = error.map_or(Ok(()), Err);
        let report = std::mem::take(&mut active.report);
        writer.effects.push(Effect::CompleteTransaction(
            active.call,
            result,
            report.into(),
        ));
    }

    /// Whether a transaction has begun, and is not known to have ended at its coordinator.
    pub(super) const fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Sends `request` to its coordinator, or looks that coordinator up. It does nothing during a
    /// backoff.
    fn send(&mut self, writer: &mut Writer, request: Request) {
        if self.retry_at.is_some() {
            return;
        }
        let (coordinator, lookup) = match &request {
            Request::CommitOffsets(_, Member { group_id, .. }, _) => {
                let known = self
                    .group_coordinator
                    .as_ref()
                    .filter(|(group, _)| group == group_id);
                let lookup = Request::FindGroupCoordinator(Arc::clone(group_id));
                (known.map(|(_, peer)| peer.clone()), lookup)
            }
            _ => (
                self.coordinator.clone(),
                Request::FindTransactionCoordinator,
            ),
        };
        let (peer, request) = match coordinator {
            Some(peer) => (Some(peer), request),
            None => (writer.next_peer(), lookup),
        };
        // The abort waits for this response, so the request must not outlast the transaction.
        let remaining = self
            .deadline(writer)
            .map_or(Duration::MAX, |at| at - writer.now);
        self.in_flight = peer.map(|peer| Call {
            peer,
            id: Arc::clone(&self.config.id),
            request,
            timeout: writer.config.request_timeout.min(remaining),
        });
        if let Some(call) = &self.in_flight {
            writer.effects.push(Effect::Coordinate(call.clone()));
        }
    }
}
