//! Decides when a transaction has run out of time, and names the cause.

use std::time::{Duration, Instant};

use kafka_types::ErrorCode;

use super::{Evidence, Feed, Step, Transactions};
use crate::machine::Effect;
use crate::machine::writer::Writer;
use crate::{AbortCause, FatalError, RetriedError, TransactionError, TransientCause};

/// For how long a transaction that cannot commit may look for further rejected records, at most. Its readers wait meanwhile.
const SEARCH_TIME: Duration = Duration::from_secs(5);

impl Transactions {
    /// When the running transaction is aborted, its drain ends, or the abort after a fatal error is abandoned. A missing topic has its
    /// own deadline, whose error names it. A throttle that precedes the transaction does not count against it.
    pub(super) fn deadline(&self, writer: &Writer) -> Option<Instant> {
        if let Some((_, deadline)) = self.fatal() {
            return Some(*deadline);
        }
        let is_excused = || match writer.is_watched() {
            true => writer.throttled_until().is_some(),
            false => writer.awaits_topic(),
        };
        if self.step == Step::Drain {
            return self
                .active
                .as_ref()?
                .started
                .checked_add(self.config.timeout);
        }
        let is_timed = (Step::Route..Step::Commit).contains(&self.step);
        if !is_timed || (self.step == Step::Route && is_excused()) {
            return None;
        }
        let limit = match writer.rejection() {
            Some(_) if self.step == Step::Route => Duration::ZERO,
            Some(_) => SEARCH_TIME.min(self.config.timeout / 2),
            None => self.config.timeout,
        };
        self.active
            .as_ref()
            .filter(|active| active.feed != Feed::Unused)?
            .started
            .checked_add(limit)
    }

    fn fatal(&self) -> Option<&(FatalError, Instant)> {
        self.active.as_ref()?.fatal.as_ref()
    }

    /// Limits the time that is left for settling the transaction, if `error` is its first fatal one. The cause of such an error may
    /// also block the abort, as a downgrade of `transaction.version` does. The coordinator then aborts at its own timeout.
    pub(super) fn limit_if_fatal(
        &mut self,
        now: Instant,
        writer: &mut Writer,
        error: &TransactionError,
    ) {
        if let (Some(active), TransactionError::Fatal(error)) = (&mut self.active, error)
            && active.fatal.is_none()
        {
            let limit = self.config.timeout.min(writer.config.request_timeout);
            active.fatal = Some((error.clone(), now + limit));
            writer.effects.push(Effect::Aborting(error.clone()));
        }
    }

    /// Ends what has reached its [`deadline`](Self::deadline), and an isolating transaction that should not wait for it.
    pub(super) fn expire(&mut self, now: Instant, writer: &mut Writer) {
        if let Some(active) = &mut self.active
            && self.step == Step::Route
            && let Some(until) = writer.throttled_until()
        {
            active.started = active.started.max(until);
        }
        let deadline = self.deadline(writer);
        let is_due = deadline.is_some_and(|deadline| deadline <= now);
        if let Some((error, _)) = self.fatal().filter(|_| is_due).cloned() {
            return self.stop_permanently(writer, error);
        }
        let is_running = self.step.is_running()
            && (self.active.as_ref()).is_some_and(|active| active.error.is_none());
        if !is_running {
            return;
        }
        let throttled_until = writer.throttled_until();
        let cause = if is_due {
            let cause = self.timeout_cause(writer);
            writer.blame_partitions(now);
            cause
        } else if let Some((until, deadline)) = throttled_until.zip(deadline)
            && until >= deadline
        {
            TransientCause::Throttled {
                timeout: self.config.timeout,
                throttle_time: writer.throttle_time,
            }
        } else if writer.has_lost_patience(now)
            && let Some(first) = writer.blame_partitions(now)
        {
            TransientCause::Unavailable(Box::new(first))
        } else {
            return;
        };
        // A topic that has been missing for too long has made the call fail.
        self.take_output_results(now, writer);
        let cause =
            (writer.rejection().cloned()).map_or(AbortCause::Transient(cause), AbortCause::Message);
        self.fail(writer, TransactionError::Aborted(cause));
    }

    pub(in crate::machine) fn retried_error(&self, writer: &Writer) -> Option<RetriedError> {
        // The failures of the abort must not hide its cause from a caller that stops waiting.
        let own = match self.fatal() {
            Some((FatalError::Produce(error), _)) => Some(RetriedError::Produce(error.clone())),
            Some((FatalError::Other { source }, _)) => {
                Some(RetriedError::Coordinator(source.clone()))
            }
            _ => self.last_error.clone().map(RetriedError::Coordinator),
        };
        own.or_else(|| writer.last_error().cloned().map(RetriedError::Produce))
            .or_else(|| {
                let time = writer.throttle().filter(|_| self.step.is_running())?;
                Some(RetriedError::Throttled(time))
            })
    }

    /// A transaction that only waited for its predecessor's markers is not too large, as a caller may conclude from a timeout.
    fn timeout_cause(&self, writer: &Writer) -> TransientCause {
        let (timeout, throttle_time) = (self.config.timeout, writer.throttle_time);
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
