//! Decides when a transaction has run out of time, and names the cause.
//!
//! Like Java, the producer repeats a commit until the coordinator reports a result, even beyond the
//! transaction's timeout.
//!
//! An *isolating* transaction reports the records and partitions that have made it fail, which its
//! *monitor* finds. In the step `Route`, a transaction waits for the partitions of its records, and
//! the brokers know nothing of it. In `Drain`, a failed one waits for its Produce responses.

use std::time::{Duration, Instant};

use kafka_types::ErrorCode;

use super::{Evidence, Feed, Step, Transactions};
use crate::machine::Effect;
use crate::machine::writer::Writer;
use crate::{AbortCause, FatalError, RetriedError, TransactionError, TransientCause};

/// The longest time for which a transaction that cannot commit looks for further rejected records.
/// `read_committed` consumers wait meanwhile.
const SEARCH_TIME: Duration = Duration::from_secs(5);

impl Transactions {
    /// When the running transaction is aborted, its drain ends, or the abort after a fatal error is
    /// abandoned. A missing topic has its own deadline, whose error names it. A throttle that
    /// precedes the transaction does not count against it.
    pub(super) fn deadline(&self, writer: &Writer) -> Option<Instant> {
        if let Some((_, deadline)) = self.fatal() {
            return Some(*deadline);
        }
        let active = self.active.as_ref()?;
        let is_excused = || match active.monitor {
            Some(_) => self.throttled_until(writer).is_some(),
            None => writer
                .queues
                .iter()
                .any(|queue| writer.retries_end(queue).is_some()),
        };
        if self.step == Step::Drain {
            return active.started.checked_add(self.config.timeout);
        }
        let is_timed = (Step::Route..Step::Commit).contains(&self.step);
        if !is_timed || (self.step == Step::Route && is_excused()) {
            return None;
        }
        // The timeout of an application's transaction begins with its first record.
        if active.feed == Feed::Unused {
            return None;
        }
        // A transaction with a rejected record cannot commit. If the brokers do not know it yet, it
        // ends at once. Otherwise it gets some time to find further such records.
        let limit = match active.rejection() {
            Some(_) if self.step == Step::Route => Duration::ZERO,
            Some(_) => SEARCH_TIME.min(self.config.timeout / 2),
            None => self.config.timeout,
        };
        active.started.checked_add(limit)
    }

    /// Until when a quota keeps the records of an isolating transaction from being sent.
    pub(super) fn throttled_until(&self, writer: &Writer) -> Option<Instant> {
        let monitor = self.active.as_ref()?.monitor.as_ref()?;
        monitor.throttled_until(writer)
    }

    fn fatal(&self) -> Option<&(FatalError, Instant)> {
        self.active.as_ref()?.fatal.as_ref()
    }

    /// Limits the time that is left for settling the transaction, if `error` is its first fatal
    /// one. The cause of such an error may also block the abort, as a downgrade of
    /// `transaction.version` does. The coordinator then aborts at its own timeout.
    pub(super) fn limit_if_fatal(&mut self, writer: &mut Writer, error: &TransactionError) {
        if let (Some(active), TransactionError::Fatal(error)) = (&mut self.active, error)
            && active.fatal.is_none()
        {
            // The caller learns of the error only after the abort, so the abort gets the time of
            // one request. It gets no more than the transaction's timeout, after which the
            // coordinator aborts by itself.
            let limit = self.config.timeout.min(writer.config.request_timeout);
            active.fatal = Some((error.clone(), writer.now + limit));
            // This effect only logs the error, so that it is visible while the caller still waits.
            writer.effects.push(Effect::Aborting(error.clone()));
        }
    }

    /// Ends what has reached its [`deadline`](Self::deadline), and an isolating transaction that
    /// should not wait for it.
    pub(super) fn expire(&mut self, writer: &mut Writer) {
        let throttled_until = self.throttled_until(writer);
        // The timeout begins only when a throttle that delays the transaction's start has ended.
        if let Some(active) = &mut self.active
            && self.step == Step::Route
            && let Some(until) = throttled_until
        {
            active.started = active.started.max(until);
        }
        let deadline = self.deadline(writer);
        let is_due = deadline.is_some_and(|deadline| deadline <= writer.now);
        // The abort after a fatal error has not succeeded in time, and is abandoned.
        if is_due && let Some((error, _)) = self.fatal().cloned() {
            return self.stop_permanently(writer, error);
        }
        let timed_out = is_due.then(|| self.timeout_cause(writer));
        let Some(active) = &mut self.active else {
            return;
        };
        if !self.step.is_running() || active.error.is_some() {
            return;
        }
        // A throttle that lasts until the deadline leaves no time for the remaining writes.
        let is_throttled = deadline.is_some() && throttled_until >= deadline;
        let mut unavailable = None;
        if let Some(monitor) = &mut active.monitor
            && (is_due || (!is_throttled && monitor.should_end(writer)))
        {
            unavailable = monitor.blame(writer);
        }
        let throttled = is_throttled.then_some(TransientCause::Throttled {
            timeout: self.config.timeout,
            throttle_time: active.report.throttle_time,
        });
        let cause = timed_out.or(throttled).or(unavailable);
        // If a topic has been missing for too long, the failure of its records comes first.
        if let Some(cause) = cause
            && writer.results.events.is_empty()
        {
            let error = TransactionError::Aborted(AbortCause::Transient(cause));
            self.fail(writer, error);
        }
    }

    /// What holds up the transaction: a request to a coordinator, or else a partition that is being
    /// retried, or else a quota.
    pub(in crate::machine) fn retried_error(&self, writer: &Writer) -> Option<RetriedError> {
        // The failures of the abort must not hide its cause from a caller that stops waiting.
        let own = match self.fatal() {
            Some((FatalError::Produce(error), _)) => Some(RetriedError::Produce(error.clone())),
            Some((FatalError::Other { source }, _)) => {
                Some(RetriedError::Coordinator(source.clone()))
            }
            _ => self.last_error.clone().map(RetriedError::Coordinator),
        };
        if own.is_some() {
            return own;
        }
        if let Some(error) = writer.last_error() {
            return Some(RetriedError::Produce(error.clone()));
        }
        if !self.step.is_running() {
            return None;
        }
        let (_, time) = writer.throttle()?;
        Some(RetriedError::Throttled(time))
    }

    /// Names the reason why the transaction has reached its timeout. A wait for its predecessor's
    /// markers or for a quota is reported as such, because a caller may conclude from a plain
    /// timeout that the transaction was too large.
    fn timeout_cause(&self, writer: &Writer) -> TransientCause {
        let timeout = self.config.timeout;
        let throttle_time = self
            .active
            .as_ref()
            .map_or(Duration::ZERO, |active| active.report.throttle_time);
        let last = self.retried_error(writer);
        let has_failure = !matches!(last, None | Some(RetriedError::Throttled(_)));
        match self.active.as_ref().map(|active| &active.evidence) {
            Some(&Evidence {
                blocked: Some(api),
                opened: false,
                ..
            }) => TransientCause::Rejected {
                api,
                code: ErrorCode::CONCURRENT_TRANSACTIONS,
            },
            _ if !has_failure && !throttle_time.is_zero() => TransientCause::Throttled {
                timeout,
                throttle_time,
            },
            _ => TransientCause::TimedOut {
                after: timeout,
                last: last.map(Box::new),
            },
        }
    }
}
