//! How a transaction reacts to the coordinators' responses.
//!
//! `Step` describes the steps, and the module `abort` the order of those after a failure. A
//! *session* is the producer id and epoch that the coordinator has assigned. A *successor* is
//! another instance that has acquired the transactional id.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::failure::{RequestFailure, is_fenced, may_be_too_large};
use super::{Active, Call, Evidence, Request, Response, Step, Transactions};
use crate::machine::writer::Writer;
use crate::machine::{CONCURRENT_BACKOFF, Effect, Protocol, Session, Wire};
use crate::{AbortCause, FatalError, TransactionError, Verdict};

/// CONCURRENT_TRANSACTIONS is logged after this many retries, which take a few seconds. Fewer are
/// normal between two transactions.
const LASTING_CONCURRENCY: u32 = 200;

impl Transactions {
    /// Handles the result of the request in flight: continues, retries the request, or fails the
    /// transaction.
    pub(in crate::machine) fn responded(&mut self, writer: &mut Writer, response: Wire<Response>) {
        let Some(call) = self.in_flight.take() else {
            return;
        };
        self.record_evidence(&call, &response);
        // A known broker has responded, so later lookups need not fall back to the bootstrap
        // servers.
        if response.is_ok()
            && call.peer.node.is_some()
            && call.request.api() == ApiKey::FindCoordinator
        {
            writer.cluster.lookup_succeeded();
        }
        let failure = match response {
            Ok(Response::Coordinator(peer)) => {
                match call.request {
                    Request::FindGroupCoordinator(group) => {
                        self.group_coordinator = Some((group, peer))
                    }
                    _ => self.coordinator = Some(peer),
                }
                return;
            }
            Ok(Response::Session(session)) => {
                self.session = Some(session);
                self.is_epoch_stale = false;
                None
            }
            Ok(Response::Done) => None,
            // EndTxn would commit the records even if an offset was rejected, so every partition's
            // code counts.
            Ok(Response::Partitions(codes)) => {
                let rejected = call.request.rejected(&codes);
                if self.step == Step::CheckEpoch && rejected.values().copied().any(is_fenced) {
                    return self.fenced(writer);
                }
                if self.split_offsets(&call.request, &rejected) {
                    return;
                }
                // The topic may have been deleted, so its next record must look it up again.
                for (partition, code) in &rejected {
                    if *code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                        writer.forget_topic(partition.topic());
                    }
                }
                let denial = match call.request {
                    Request::AddPartitions(..) => self.partitions_denied(writer, &rejected),
                    _ => None,
                };
                if let Some(cause) = denial {
                    let error = TransactionError::Aborted(AbortCause::Transient(cause));
                    Some(RequestFailure::End(error))
                } else {
                    let feed = self.active.as_ref().map(|active| active.feed);
                    RequestFailure::of_partitions(&call, feed, rejected)
                }
            }
            // The steps after `Commit` settle a failure, and must find out who has raised the
            // epoch. In an earlier step, the same code only makes the transaction fail.
            Ok(Response::Error(code)) if is_fenced(code) && self.step > Step::Commit => {
                return self.fenced(writer);
            }
            Ok(Response::Error(code)) => Some(RequestFailure::of_code(&call, code)),
            Err(source) => {
                writer.cluster.avoid(&call.peer);
                self.forget_coordinator(&call);
                let is_lookup = call.request.api() == ApiKey::FindCoordinator;
                // One misconfigured broker must not fail the call, so even a permanent error is
                // retried at the others.
                if is_lookup && !writer.tried_all_peers(self.failures) {
                    Some(RequestFailure::Retry(source))
                } else {
                    Some(RequestFailure::of_wire(source))
                }
            }
        };
        if let Some(RequestFailure::End(error)) = &failure {
            self.limit_if_fatal(writer, error);
        }
        match failure {
            None => self.succeeded(writer, call.request),
            Some(RequestFailure::Retry(error)) => {
                self.back_off(writer, &call, error);
                // A successor may take over during the backoff, so the epoch is checked again
                // before the next InitProducerId.
                if self.step == Step::Fence {
                    self.step = Step::CheckEpoch;
                }
            }
            Some(RequestFailure::End(error)) => match self.step {
                // There may be nothing to abort. InitProducerId shows whether the failure lasts.
                Step::Abort | Step::AwaitMarkers | Step::CheckEpoch => self.start_init(),
                // The coordinator has no aborted transaction at the next epoch. `fenced` probes
                // only once, and now draws its conclusion.
                Step::Probe if matches!(error, TransactionError::Aborted(_)) => self.fenced(writer),
                Step::Probe | Step::Fence | Step::Init => self.stop(writer, error),
                _ => self.fail(writer, error),
            },
        }
    }

    /// Halves a TxnOffsetCommit request that may be too large as a whole, and returns whether it
    /// did. The rejection has left the transaction open, and the halves still commit together.
    fn split_offsets(
        &mut self,
        request: &Request,
        rejected: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> bool {
        let (Request::CommitOffsets(_, _, sent), Some(active)) = (request, &mut self.active) else {
            return false;
        };
        // The size fails every partition that has no error of its own, such as an unknown topic.
        let is_too_large = sent.len() > 1
            && rejected.len() == sent.len()
            && rejected.values().copied().any(may_be_too_large);
        if !is_too_large {
            return false;
        }
        let Some(middle) = sent.keys().nth(sent.len() / 2) else {
            return false;
        };
        let mut first = BTreeMap::clone(sent);
        let second = first.split_off(middle);
        active.offsets.pop();
        active.offsets.extend([second, first].map(Arc::new));
        true
    }

    /// Notes what a request and its result show about the transaction's state at the coordinator.
    fn record_evidence(&mut self, call: &Call, response: &Result<Response, WireError>) {
        let Some(Active { evidence, .. }) = &mut self.active else {
            return;
        };
        evidence.lost_response |=
            response.is_err() && call.request.api() != ApiKey::FindCoordinator;
        let may_have_applied = match response {
            Ok(Response::Error(code)) => !had_no_effect(*code),
            Ok(Response::Partitions(codes)) => !codes.values().copied().any(had_no_effect),
            _ => true,
        };
        match call.request {
            Request::AddPartitions(..) | Request::AddOffsets(..) => {
                evidence.may_have_opened |= may_have_applied
            }
            Request::CommitOffsets(..) => evidence.lost_write |= response.is_err(),
            Request::End { session, commit } => {
                evidence.may_have_ended |= may_have_applied;
                evidence.may_have_committed |= commit && may_have_applied;
                // In version 1, the same responses follow a commit and a delayed InitProducerId.
                if let (Protocol::V2, Ok(response)) = (session.protocol, response) {
                    evidence.note_end(commit, response);
                }
            }
            _ => {}
        }
    }

    /// Moves on after the success of the current step's request.
    fn succeeded(&mut self, writer: &mut Writer, request: Request) {
        let is_v1 = self.is_v1();
        if matches!(self.step, Step::Fence | Step::Init) {
            // If a successor may have got the same epoch, a second InitProducerId moves past it.
            self.needs_init = match &mut self.active {
                Some(active) => std::mem::take(&mut active.evidence.may_share_epoch),
                None => false,
            };
            if self.needs_init {
                self.start_init();
            } else {
                self.finish(writer);
            }
            return;
        }
        let Some(active) = &mut self.active else {
            return;
        };
        if self.step.is_running() {
            active.evidence.opened = true;
            active.caller.note_progress(writer.now);
        }
        if let Request::AddPartitions(..) | Request::AddOffsets(..) = request {
            // `Step::CheckEpoch` repeats this request.
            active.evidence.last_add = Some(request.clone());
        }
        if self.step == Step::Abort {
            // `Step::AwaitMarkers` repeats this request.
            active.evidence.abort = Some(request.clone());
        }
        if let Request::AddPartitions(_, partitions) = request
            && self.step.is_running()
        {
            writer.announced.get_or_insert_default().extend(partitions);
            if writer.has_records() {
                active.may_write(writer.now);
            }
            // Entering the same step again resets its backoff.
            self.enter(self.step);
            return;
        }
        match self.step {
            // The two steps share one backoff, which `enter` would reset.
            Step::CheckEpoch => self.step = Step::Fence,
            Step::Abort if is_v1 => self.start_init(),
            // In version 2, the abort has returned a new epoch. InitProducerId would wait for the
            // markers too, but a new coordinator would fence its retry (KAFKA-20357).
            Step::Abort => {
                self.enter(Step::AwaitMarkers);
            }
            Step::AwaitMarkers => self.finish(writer),
            Step::Probe => {
                // The abort has succeeded at the next epoch, so InitProducerId must name that one.
                self.session = self.session.map(Session::with_next_epoch);
                self.start_init();
            }
            // Version 1 keeps the epoch, so a delayed request would act on the next transaction
            // (KAFKA-17754).
            Step::Commit if is_v1 && active.evidence.lost_response => self.start_init(),
            Step::Commit => self.finish(writer),
            // The transaction has failed while the request was in flight. Its next step is the
            // drain.
            _ if active.error.is_some() => {}
            Step::AddOffsets => {
                self.enter(Step::CommitOffsets);
            }
            Step::CommitOffsets => {
                active.offsets.pop();
                self.enter(Step::CommitOffsets);
            }
            _ => {}
        }
    }

    pub(super) fn start_init(&mut self) {
        self.needs_init = true;
        self.enter(Step::Init);
    }

    pub(super) fn is_v1(&self) -> bool {
        self.session
            .is_some_and(|session| session.protocol == Protocol::V1)
    }

    /// Like [`stop`](Self::stop), and also fails all later calls.
    pub(super) fn stop_permanently(&mut self, writer: &mut Writer, error: FatalError) {
        self.stopped_by = Some(error.clone());
        self.stop(writer, TransactionError::Fatal(error));
    }

    /// Fails every call, because the producer cannot obtain a session.
    fn stop(&mut self, writer: &mut Writer, error: TransactionError) {
        // A transaction without an error has committed. An earlier fatal error is kept, because it
        // may have caused this one.
        if let Some(active) = &mut self.active
            && let Some(first) = &mut active.error
            && !matches!(first, TransactionError::Fatal(_))
        {
            *first = error.clone();
        }
        self.finish(writer);
        self.dismiss(writer, &error, |_, _| true);
    }

    /// Delays the next attempt after a retriable failure. The coordinator is looked up again,
    /// unless it was only busy with the previous transaction.
    fn back_off(&mut self, writer: &mut Writer, call: &Call, error: WireError) {
        self.last_error = Some(error.clone());
        self.failing_since.get_or_insert(writer.now);
        let backoff = match error {
            WireError::Rejected {
                code: ErrorCode::CONCURRENT_TRANSACTIONS,
                ..
            } => {
                if let Some(active) = &mut self.active {
                    active.evidence.blocked = Some(call.request.api());
                }
                if self.failures == LASTING_CONCURRENCY {
                    writer.effects.push(Effect::RetryingCoordinator(error));
                }
                CONCURRENT_BACKOFF
            }
            _ => {
                self.forget_coordinator(call);
                if self.failures == 0 {
                    writer.effects.push(Effect::RetryingCoordinator(error));
                }
                writer.config.retry
            }
        };
        let delay = backoff.delay(self.failures, writer.jitter.next());
        self.retry_at = Some(writer.now + delay);
        self.failures = self.failures.saturating_add(1);
    }

    /// Makes the next request look up the coordinator that `call` was meant for.
    fn forget_coordinator(&mut self, call: &Call) {
        match call.request {
            Request::CommitOffsets(..) | Request::FindGroupCoordinator(_) => {
                self.group_coordinator = None
            }
            _ => self.coordinator = None,
        }
    }
}

impl Evidence {
    /// Recognizes the coordinator's own abort in the responses to EndTxn, in protocol version 2.
    fn note_end(&mut self, is_commit: bool, response: &Response) {
        match (is_commit, response) {
            // The coordinator rejects the commit of a transaction that it has aborted.
            (true, Response::Error(ErrorCode::INVALID_TXN_STATE)) => {
                self.verdict = Verdict::Aborted
            }
            // Since KAFKA-20785, that abort has the same code as a successor. But a successor
            // fences our following abort too.
            (true, Response::Error(code)) if is_fenced(*code) => self.is_commit_fenced = true,
            // The abort was not fenced, so the newer epoch was not a successor's.
            (false, Response::Session(_) | Response::Error(ErrorCode::INVALID_TXN_STATE))
                if self.is_commit_fenced =>
            {
                self.verdict = Verdict::Aborted;
            }
            _ => {}
        }
    }
}

/// Whether the coordinator has certainly not applied the request. Even NOT_COORDINATOR can follow
/// its write.
const fn had_no_effect(code: ErrorCode) -> bool {
    is_fenced(code)
        || matches!(
            code,
            ErrorCode::CONCURRENT_TRANSACTIONS
                | ErrorCode::INVALID_TXN_STATE
                | ErrorCode::INVALID_PRODUCER_ID_MAPPING
        )
}
