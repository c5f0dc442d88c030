//! How a transaction reacts to the coordinators' responses, including the decision whether the producer has been replaced.

use std::time::Instant;

use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::failure::{Failure, is_fenced};
use super::{Call, Request, Response, Step, Transactions};
use crate::machine::writer::Writer;
use crate::machine::{CONCURRENT_BACKOFF, Effect, Protocol};
use crate::{FatalError, TransactionError};

impl Transactions {
    pub(in crate::machine) fn responded(
        &mut self,
        now: Instant,
        writer: &mut Writer,
        response: Result<Response, WireError>,
    ) {
        let Some(call) = self.in_flight.take() else {
            return;
        };
        self.record_evidence(&call, &response);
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
                None
            }
            Ok(Response::Done) => None,
            // EndTxn would commit the records even if an offset was rejected, so every partition's code counts.
            Ok(Response::Partitions(codes)) => {
                let rejected = call.request.rejected(&codes);
                for (partition, code) in &rejected {
                    if *code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                        writer.cluster.topics.remove(partition.topic());
                    }
                }
                Failure::of_partitions(&call, rejected)
            }
            Ok(Response::Error(code)) if is_fenced(code) && self.step > Step::Commit => {
                return self.fenced(now, writer);
            }
            Ok(Response::Error(code)) => Some(Failure::of_code(&call, code)),
            Err(source) => {
                writer.cluster.avoid(&call.peer);
                self.forget_coordinator(&call);
                let is_lookup = call.request.api() == ApiKey::FindCoordinator;
                if is_lookup && !writer.tried_all_peers(self.failures) {
                    Some(Failure::Retry(source))
                } else {
                    Some(Failure::of_wire(source))
                }
            }
        };
        match failure {
            None => self.succeeded(writer),
            Some(Failure::Retry(error)) => self.back_off(now, writer, &call, error),
            Some(Failure::End(error)) => match self.step {
                // There may be nothing to abort. InitProducerId shows whether the failure lasts.
                Step::Abort => self.start_init(),
                Step::Init => self.stop(writer, error),
                _ => self.fail(writer, error),
            },
        }
    }

    fn record_evidence(&mut self, call: &Call, response: &Result<Response, WireError>) {
        let Some(evidence) = self.active.as_mut().map(|active| &mut active.evidence) else {
            return;
        };
        evidence.lost_response |=
            response.is_err() && call.request.api() != ApiKey::FindCoordinator;
        let code = match response {
            Ok(Response::Error(code)) => Some(*code),
            _ => None,
        };
        match call.request {
            // Even NOT_COORDINATOR can follow the write of the decision.
            Request::End { commit: true, .. } => {
                evidence.may_have_committed |= !code.is_some_and(|code| {
                    is_fenced(code)
                        || matches!(
                            code,
                            ErrorCode::CONCURRENT_TRANSACTIONS
                                | ErrorCode::INVALID_TXN_STATE
                                | ErrorCode::INVALID_PRODUCER_ID_MAPPING
                        )
                });
            }
            Request::Init(..) => {
                evidence.init_was_concurrent |= code == Some(ErrorCode::CONCURRENT_TRANSACTIONS)
            }
            _ => {}
        }
    }

    fn succeeded(&mut self, writer: &mut Writer) {
        let is_v1 = self.is_v1();
        let Some(active) = self.active.as_mut().filter(|_| self.step != Step::Init) else {
            self.needs_init = false;
            return self.finish(writer);
        };
        active.evidence.opened |= self.step.is_running();
        match self.step {
            Step::Abort => self.start_init(),
            Step::Commit => {
                // Version 1 keeps the epoch, so a delayed request would act on the next transaction (KAFKA-17754).
                let must_fence = is_v1 && active.evidence.lost_response;
                self.finish(writer);
                if must_fence {
                    self.start_init();
                }
            }
            _ if active.error.is_some() => {}
            Step::AddPartitions => {
                self.start_writing(writer);
            }
            Step::AddOffsets => {
                self.enter(Step::CommitOffsets);
            }
            Step::CommitOffsets => {
                self.enter(Step::Flush);
            }
            Step::Idle | Step::Route | Step::Flush | Step::Init => {}
        }
    }

    const fn start_init(&mut self) {
        self.needs_init = true;
        self.enter(Step::Init);
    }

    fn is_v1(&self) -> bool {
        self.session
            .is_some_and(|session| session.protocol == Protocol::V1)
    }

    /// Handles a newer epoch at the coordinator, which has either timed the transaction out or given the id to a successor.
    ///
    /// Recent coordinators accept the previous epoch in InitProducerId only after a timeout. Older ones reject it in both
    /// cases. But a timeout adds one to the epoch, whereas a successor that finds a transaction open adds two, so only after a
    /// timeout is the next epoch accepted.
    fn fenced(&mut self, now: Instant, writer: &mut Writer) {
        let is_v1 = self.is_v1();
        if let Some(active) = &mut self.active {
            let evidence = &mut active.evidence;
            let is_overdue = now - active.started >= self.config.timeout;
            // InitProducerId would abort a successor's transaction, so it is sent only if ours may have timed out.
            if self.step == Step::Abort && (evidence.opened || is_overdue) {
                return self.start_init();
            }
            let stayed_open = evidence.opened && !evidence.may_have_committed;
            let may_have_stayed_open =
                is_overdue && evidence.lost_response && !evidence.init_was_concurrent;
            if self.step == Step::Init
                && is_v1
                && !evidence.assumed_timeout
                && (stayed_open || may_have_stayed_open)
            {
                evidence.assumed_timeout = true;
                return self.start_init();
            }
        }
        self.is_fenced = true;
        self.stop(writer, TransactionError::Fatal(FatalError::Fenced));
    }

    /// Fails every call, because the producer cannot obtain a session.
    fn stop(&mut self, writer: &mut Writer, error: TransactionError) {
        if let Some(active) = &mut self.active {
            active.error = Some(error.clone());
        }
        self.finish(writer);
        let calls = self.calls.drain(..);
        writer
            .effects
            .extend(calls.map(|(call, _)| Effect::CompleteTransaction(call, Err(error.clone()))));
    }

    fn back_off(&mut self, now: Instant, writer: &mut Writer, call: &Call, error: WireError) {
        let backoff = match error {
            WireError::Rejected {
                code: ErrorCode::CONCURRENT_TRANSACTIONS,
                ..
            } => CONCURRENT_BACKOFF,
            _ => {
                self.forget_coordinator(call);
                if self.failures == 0 {
                    writer.effects.push(Effect::RetryingCoordinator(error));
                }
                writer.config.retry
            }
        };
        self.retry_at = Some(now + backoff.delay(self.failures, writer.jitter.next()));
        self.failures = self.failures.saturating_add(1);
    }

    fn forget_coordinator(&mut self, call: &Call) {
        match call.request {
            Request::CommitOffsets(..) | Request::FindGroupCoordinator(_) => {
                self.group_coordinator = None
            }
            _ => self.coordinator = None,
        }
    }
}
