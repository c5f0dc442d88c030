//! How a transaction reacts to the results of its records.
//!
//! An *isolating* transaction reports the records and partitions that have made it fail. Only such
//! a transaction has a *monitor*, which finds them. It continues to write after a *rejected*
//! record, which is one that is itself the cause of its failure.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, TopicPartition};

use super::{Active, Transactions, failure};
use crate::machine::writer::{Event, Settled, Writer};
use crate::{AbortCause, Cause, ProduceError, SendFailure, TransactionError, TransientCause};

const EXPIRED: &str =
    "a record was not acknowledged within delivery.timeout.ms or the timeout of close";

impl Active {
    /// The first record that an isolating transaction has found to be invalid.
    pub(super) fn rejection(&self) -> Option<&SendFailure> {
        self.report.rejected.first()
    }
}

impl Transactions {
    /// Applies an event of the writer to the current transaction.
    pub(in crate::machine) fn observe(&mut self, writer: &mut Writer, event: &Event) {
        let Some(Active {
            evidence, report, ..
        }) = &mut self.active
        else {
            return;
        };
        match event {
            Event::Settled(settled) => self.settled(writer, settled),
            Event::Responded(throttle) => report.throttle_time += *throttle,
            Event::Acknowledged => report.requests += 1,
            Event::ResponseLost => {
                evidence.lost_write = true;
                evidence.lost_response = true;
            }
            Event::MetConcurrent => evidence.blocked = Some(ApiKey::Produce),
            Event::Retried => report.has_retried = true,
        }
    }

    /// Handles the result of some records. A failure makes the transaction abort, because the
    /// broker would commit it without them.
    fn settled(&mut self, writer: &mut Writer, settled: &Settled) {
        let Some(active) = &mut self.active else {
            return;
        };
        let is_rejected = match &mut active.monitor {
            Some(monitor) => monitor.settled(writer, settled, &mut active.report),
            None => false,
        };
        if settled.result.is_ok() {
            active.evidence.opened = true;
            active.caller.note_progress(writer.now);
        }
        if active.error.is_some() {
            return;
        }
        let error = match settled.cause() {
            Some(Cause::Write(error) | Cause::InDoubt(error)) if !is_rejected => {
                // An application's records have receipts, and no index in a list of the caller's.
                let listed = settled.runs.first().filter(|run| run.receipts.is_none());
                let index = listed.map_or(0, |run| run.indices.first());
                failure::of_output(&self.config.id, SendFailure::new(index, *error.clone()))
            }
            // The record has expired, or the producer is closing.
            Some(_) if !is_rejected => {
                TransactionError::Aborted(AbortCause::Incomplete(EXPIRED.into()))
            }
            // An isolating transaction with a rejected record fails only once all its records have
            // their results.
            _ => match active.rejection() {
                Some(first) if !writer.has_records() => {
                    TransactionError::Aborted(AbortCause::Message(first.clone()))
                }
                _ => return,
            },
        };
        self.limit_if_fatal(writer, &error);
        self.fail(writer, error);
    }

    /// Treats the partitions that AddPartitionsToTxn has denied as if Produce had. Returns the
    /// cause of the abort; `None` if none was denied, or if the denial is fatal.
    pub(super) fn partitions_denied(
        &mut self,
        writer: &mut Writer,
        rejected: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> Option<TransientCause> {
        let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        let monitor = self.active.as_mut()?.monitor.as_mut();
        let denied = rejected.iter().filter(|(_, own)| **own == code);
        let denied = Vec::from_iter(denied.map(|(partition, _)| {
            let error = ProduceError::from_code(&partition.shared_topic(), code, None);
            let queue = writer.queues.find(partition.topic(), partition.partition());
            (queue, error)
        }));
        // The topic's policy can make denied records wait, or let an isolating transaction report
        // them as rejected.
        let is_fatal = |(_, error): &(_, ProduceError)| {
            !(writer.is_retried(error) || (writer.is_rejection(error) && monitor.is_some()))
        };
        if denied.is_empty() || denied.iter().any(is_fatal) {
            return None;
        }
        for (id, error) in denied {
            // A request of an earlier transaction still owns the queue, and its response will
            // report the same.
            if let Some(id) = id
                && !writer.queues[id].pipeline.is_in_flight()
            {
                writer.retry_or_fail(id, error);
            }
        }
        // A revocation may already have withdrawn the records.
        let api = ApiKey::AddPartitionsToTxn;
        let blamed = monitor.and_then(|monitor| monitor.blame(writer));
        Some(blamed.unwrap_or(TransientCause::Rejected { api, code }))
    }
}
