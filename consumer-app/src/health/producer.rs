//! The health of an application's producer.

use std::time::Duration;

use producer_actor::ProduceError;
use producer_actor::intake::Status;

use super::HealthStatus::{Degraded, NotReady};
use super::reports::GRACE;
use super::{Health, Problem, ProblemKind};
use crate::reports::STALL;

fn lasting<T>(condition: Option<(Duration, T)>) -> Option<(u64, T)> {
    condition
        .filter(|(time, _)| *time >= GRACE)
        .map(|(time, detail)| (time.as_secs(), detail))
}

const fn kind_of(error: Option<&ProduceError>) -> ProblemKind {
    match error {
        Some(ProduceError::Connection { .. }) => ProblemKind::Unreachable,
        Some(error) if error.unwritable_topic().is_some() => ProblemKind::TopicUnavailable,
        _ => ProblemKind::WritesFailing,
    }
}

impl Health {
    /// A problem of one partition or broker leaves the others working, so it only degrades the
    /// health.
    pub(crate) fn of_producer(status: Status) -> Self {
        if let Some(error) = status.fatal_error {
            return Self::down(ProblemKind::TransactionsStalled, error);
        }
        let mut problems = Vec::new();
        let mut add = |kind, message: String| problems.push(Problem::new(kind, Degraded, message));
        if let Some((seconds, error)) = lasting(status.failing) {
            add(
                kind_of(Some(&error)),
                format!("records have been retried for {seconds} s: {error}"),
            );
        } else if let Some(time) = status
            .throttle
            .filter(|time| Some(*time).max(status.oldest_record) >= Some(GRACE))
        {
            add(
                ProblemKind::WritesFailing,
                producer_actor::RetriedError::Throttled(time).to_string(),
            );
        } else if let Some((seconds, node)) = lasting(status.silent) {
            add(
                ProblemKind::Unreachable,
                format!(
                    "broker {node} has not responded for {seconds} s; it is stalled, or the link to it is down or slow"
                ),
            );
        } else if let Some((seconds, failure)) = lasting(status.failed) {
            add(
                kind_of(failure.cause.error()),
                format!(
                    "the records for {} have failed for {seconds} s: {}",
                    failure.topic, failure.cause
                ),
            );
        } else if let Some(age) = status.oldest_record.filter(|age| *age >= STALL) {
            add(
                ProblemKind::WritesFailing,
                format!(
                    "a record has waited for {} s behind others; the brokers or the network are slower than the senders",
                    age.as_secs()
                ),
            );
        }
        if let Some(time) = status.blocked.filter(|time| *time >= GRACE) {
            add(
                ProblemKind::MemoryHeld,
                format!(
                    "a sender has waited for {} s for room in buffer.memory",
                    time.as_secs()
                ),
            );
        }
        problems.extend(
            lasting(status.transaction_error)
                .map(|(_, error)| Problem::new(ProblemKind::TransactionsStalled, NotReady, error)),
        );
        problems.extend(
            status
                .is_closing
                .then(|| Problem::new(ProblemKind::Stopping, NotReady, "the producer is closing")),
        );
        Self::new(problems)
    }
}
