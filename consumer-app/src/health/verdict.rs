//! The result of a health check.

use std::cmp::Reverse;
use std::fmt;

use serde::Serialize;

use crate::Error;

/// The health of a consumer at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Health {
    /// The severity of the worst problem.
    pub status: HealthStatus,
    /// The problems, worst first.
    pub problems: Vec<Problem>,
}

/// The severity of a consumer's problems, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthStatus {
    /// Live and ready.
    Healthy,
    /// Live and ready, but part of the work is failing.
    Degraded,
    /// Live, but unable to consume. A restart would not help.
    NotReady,
    /// Neither live nor ready: the consumer does not recover by itself.
    Down,
}

/// One reason why a consumer is not healthy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// The category of the problem.
    pub kind: ProblemKind,
    /// The status that this problem alone causes.
    pub severity: HealthStatus,
    /// The cause, for people to read.
    pub message: String,
}

/// The category of a consumer's problem.
///
/// Trouble becomes a problem only after a grace period, so that reconnects and leader moves go
/// unreported:
///
/// | trouble | is reported |
/// |---|---|
/// | requests to a broker fail | after 5 s |
/// | a partition has a retriable error | after four attempts |
/// | a partition's fetches fail, while the broker or the error keeps changing | after 30 s |
/// | a response is still arriving; the message gives its size and rate | after 20 s |
/// | a fetch fails for a partition that has already made no progress during 30 s of health checks | at once |
/// | a record or a transaction is unfinished in such a partition | once it is 5 s old |
///
/// Failures are observed on the consumer's own requests. While nothing is fetched, an outage shows
/// only when a heartbeat, a lookup or a metadata refresh fails. The health does not repeat the
/// error that has stopped a processor, because that may quote a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemKind {
    /// It was closed or dropped.
    Closed,
    /// An actor has panicked or does not respond, or its arbiter has stopped.
    Failed,
    /// A fatal error, such as fencing, has ended the group membership.
    GroupFailed,
    /// The application has not polled for `max.poll.interval.ms`.
    NotPolling,
    /// There is neither a subscription nor an assignment.
    NothingAssigned,
    /// No broker has responded yet.
    Connecting,
    /// The member is not in its group yet, or has been removed from it.
    Joining,
    /// The processor is shutting down.
    Stopping,
    /// Metadata requests keep failing.
    Unreachable,
    /// Joins, heartbeats or lookups of committed offsets keep failing.
    GroupUnavailable,
    /// Commits keep failing.
    CommitsFailing,
    /// A subscribed topic does not exist or may not be read.
    TopicUnavailable,
    /// Partitions are [stalled](super::PartitionStatus::is_stalled).
    PartitionsStalled,
    /// Records that the application holds use all of `buffer.memory`.
    MemoryHeld,
    /// A broker has recently throttled a ShareFetch and discarded its records, so the share
    /// consumer has slowed down.
    ShareFetchThrottled,
    /// The processor has not started yet.
    Starting,
    /// With `ready.when.caught.up`: records from before the start are still unprocessed.
    CatchingUp,
    /// The application has paused the processor or one of its routes.
    Paused,
    /// The circuit breaker of the processor or of one of its routes is open.
    BreakerOpen,
    /// An exactly-once processor's transactions keep being aborted.
    TransactionsAborting,
    /// An exactly-once processor cannot obtain its producer id, has attempted transactions for 30 s
    /// without a commit, or has outputs for an unavailable partition.
    TransactionsStalled,
    /// A job with `until_end` has made no progress for 20 s, because it waits for another member, a
    /// topic or an open transaction.
    WaitingForEnd,
    /// A rebalance has lasted for 30 s, because it waits for another member, or for this member to
    /// hand over or take over partitions. If a slow poll loop delays a rebalance, only the waiting
    /// members report this.
    Rebalancing,
    /// A processor has a stuck record while its outputs or dead letters are being retried.
    WritesFailing,
    /// A share session has kept failing for 20 s, although it works in between. Each failure can
    /// spend delivery attempts.
    ShareSessionsFailing,
    /// The adaptive concurrency of the processor or of one of its routes has stayed at 1 for 5 s,
    /// or has missed its call time for that long although a lower limit was tried.
    ConcurrencyAtMinimum,
    /// The processor's handler has reported an outage for 30 s, and no record has succeeded
    /// meanwhile.
    HandlerOutage,
    /// At least a twentieth of the processor's recent records were skipped or became dead letters,
    /// and at least three within 20 s. It is also reported if `give_up_when_full` has given a
    /// record up.
    RecordsGivenUp,
    /// A partition's commit metadata cannot list all finished records. A restart repeats them;
    /// under exactly-once, their outputs wait.
    CommitMetadataFull,
    /// Records that have waited 30 s for their keys fill a partition's memory, so its other keys
    /// wait although slots are free.
    PartitionMemoryFull,
    /// Calls that fail or time out have used more than half of the slots of the processor or of one
    /// of its routes for 5 s. A call that hangs counts once it has timed out, so the problem begins
    /// and ends about one `handler_timeout` late.
    FailingCalls,
    /// A partition has waited for 30 s at one open transaction of any producer.
    OpenTransaction,
}

impl Health {
    pub(super) fn new(mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| Reverse(problem.severity));
        let status = problems
            .first()
            .map_or(HealthStatus::Healthy, |worst| worst.severity);
        Self { status, problems }
    }

    /// The health of a consumer whose snapshot failed with `error`.
    pub(crate) fn stopped(error: Error) -> Self {
        match error {
            Error::Closed => Self::down(ProblemKind::Closed, error),
            _ => Self::down(ProblemKind::Failed, error),
        }
    }

    #[cfg(feature = "inspector")]
    pub(crate) fn starting() -> Self {
        let kind = ProblemKind::Starting;
        let message = "the processor has not started yet";
        Self::new(vec![Problem::new(kind, HealthStatus::NotReady, message)])
    }

    pub(crate) fn down(kind: ProblemKind, message: impl ToString) -> Self {
        Self::new(vec![Problem::new(kind, HealthStatus::Down, message)])
    }

    /// For a liveness probe: false if the process should be restarted. A broker outage does not
    /// make it false.
    pub fn is_live(&self) -> bool {
        self.status < HealthStatus::Down
    }

    /// For a readiness probe: whether the consumer can receive records.
    pub fn is_ready(&self) -> bool {
        self.status < HealthStatus::NotReady
    }
}

impl Problem {
    pub(super) fn new(kind: ProblemKind, severity: HealthStatus, message: impl ToString) -> Self {
        Self {
            kind,
            severity,
            message: message.to_string(),
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.status {
            HealthStatus::Healthy => "healthy",
            HealthStatus::Degraded => "degraded",
            HealthStatus::NotReady => "not ready",
            HealthStatus::Down => "down",
        })?;
        self.problems
            .iter()
            .try_for_each(|problem| write!(f, "; {}", problem.message))
    }
}
