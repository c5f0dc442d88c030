//! A processor's part of the snapshot, and its problems.

use std::cmp::Reverse;
use std::time::Duration;

use processor_machine::OverloadSignal;
use producer_actor::RetriedError;
use serde::Serialize;

use super::HealthStatus::{Degraded, NotReady};
use super::reports::{GRACE, Reports};
use super::snapshot::millis;
use super::{Problem, ProblemKind};
use crate::error::abridged;
use crate::reports::{HandlerReport, RouteMetrics, STALL, TransactionMetrics, TransactionWait};

/// The number of routes that one problem names.
const ROUTES_SHOWN: usize = 10;

/// A rebalance can abort a few transactions in a row. With their backoff, this many take about 5 s.
const LASTING_ABORTS: u64 = 10;

/// A failing broker counts after as long.
const LASTING_START: Duration = Duration::from_secs(5);

/// Whether a snapshot includes the handlers' errors, which may quote a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorText {
    Hidden,
    Shown,
}

/// The work of a [processor](crate::processor). Its counts are those of
/// [`ProcessorMetrics`](crate::processor::ProcessorMetrics).
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ProcessorSnapshot {
    /// Records in a handler, or being written as dead letters.
    pub in_flight: usize,
    /// Records that wait for a handler or for an earlier record.
    pub waiting: usize,
    /// Records in retry backoff.
    pub retrying: usize,
    /// The memory of all those records.
    pub held_bytes: u64,
    /// Total records handled successfully.
    pub succeeded: u64,
    /// Total failed calls for which a retry was scheduled.
    pub retries: u64,
    /// Total records skipped.
    pub skipped: u64,
    /// Total dead letters written.
    pub dead_letters: u64,
    /// Keys whose latest call counted as an outage.
    pub failing_keys: usize,
    /// Total handler calls that have ended.
    pub calls: u64,
    /// The total duration of those calls.
    #[serde(rename = "handler_time_ms", serialize_with = "millis")]
    pub handler_time: Duration,
    /// Its routes. A processor without routes has one, with an empty name.
    pub routes: Vec<RouteSnapshot>,
    /// The records that hold back a commit and are stuck or have failed, oldest first.
    pub blocking: Vec<BlockingRecord>,
    /// Its transactions, if it is exactly-once.
    pub transactions: Option<TransactionMetrics>,
}

/// The state of one route of a processor.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct RouteSnapshot {
    /// Its topic or pattern.
    pub name: String,
    /// Handler calls that are running.
    pub running: usize,
    /// The limit on those calls.
    pub concurrency: usize,
    /// The maximum of an adaptive limit, or else the same.
    pub max_concurrency: usize,
    /// With a delay, the seconds until the next record is due; `None` if none is waiting.
    pub next_due_seconds: Option<f64>,
    /// Whether the application has paused it.
    pub is_paused: bool,
    /// Whether its circuit breaker is open.
    pub is_breaker_open: bool,
}

/// The lowest unfinished record of a partition, if it is stuck or a call for it has failed. In a
/// share group, a stuck record takes precedence.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct BlockingRecord {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// The time since the processor received it.
    #[serde(rename = "age_ms", serialize_with = "millis")]
    pub age: Duration,
    /// Whether it has held back commits for 30 s.
    pub is_stuck: bool,
    /// Whether a call for it has failed.
    pub has_failed: bool,
    /// The error of that call. It may quote the record, so only an inspector with
    /// `show_handler_errors` includes it.
    pub last_error: Option<String>,
}

impl ProcessorSnapshot {
    pub(super) fn new(handlers: &HandlerReport, errors: ErrorText) -> Option<Self> {
        let metrics = handlers.metrics.as_ref()?;
        let blocking = metrics.oldest_unfinished.iter().map(|record| {
            let unfinished = handlers.unfinished.get(&record.partition);
            let stuck = unfinished.filter(|record| record.is_stuck);
            let (offset, age) = match stuck {
                Some(stuck) => (stuck.offset, stuck.age),
                None => (record.offset, record.age),
            };
            // Only the error of the lowest unfinished record is known.
            let error = if offset == record.offset {
                record.last_error.as_ref()
            } else {
                None
            };
            let last_error = if errors == ErrorText::Shown {
                error.cloned()
            } else {
                None
            };
            BlockingRecord {
                topic: record.partition.topic().to_owned(),
                partition: record.partition.partition(),
                offset,
                age,
                is_stuck: stuck.is_some(),
                has_failed: error.is_some(),
                last_error,
            }
        });
        let mut blocking: Vec<_> = blocking
            .filter(|record| record.is_stuck || record.has_failed)
            .collect();
        blocking.sort_by_key(|record| Reverse(record.age));
        let routes = metrics.routes.iter().map(|route| RouteSnapshot {
            name: route.name.clone(),
            running: route.running,
            concurrency: route.concurrency,
            max_concurrency: route.max_concurrency,
            next_due_seconds: route.next_due.map(|rest| rest.as_secs_f64()),
            is_paused: route.is_paused,
            is_breaker_open: route.is_breaker_open,
        });
        Some(Self {
            in_flight: metrics.in_flight,
            waiting: metrics.waiting,
            retrying: metrics.retrying,
            held_bytes: metrics.held_bytes,
            succeeded: metrics.succeeded,
            retries: metrics.retries,
            skipped: metrics.skipped,
            dead_letters: metrics.dead_letters,
            failing_keys: metrics.failing_keys,
            calls: metrics.handler_time.count(),
            handler_time: metrics.handler_time.sum(),
            routes: routes.collect(),
            blocking,
            transactions: metrics.transactions.clone(),
        })
    }
}

/// The problems of a processor. A restart would end a pause and reset a breaker, so neither may
/// fail liveness.
pub(super) fn problems(reports: &Reports) -> impl Iterator<Item = Problem> {
    let handlers = &reports.handlers;
    // Names the routes that `is_affected` accepts; `None` if there are none.
    let subject = |is_affected: &dyn Fn(&RouteMetrics) -> bool| {
        let routes = handlers.metrics.as_ref()?.routes.iter();
        let affected = routes.filter(|route| is_affected(route));
        let names: Vec<_> = affected.map(|route| route.name.as_str()).collect();
        match names[..] {
            [] => None,
            [""] => Some("the processor".to_owned()),
            [name] => Some(format!("the route {name}")),
            _ => Some(format!("the routes {}", abridged(&names, ROUTES_SHOWN))),
        }
    };
    let breaker = subject(&|route| route.is_breaker_open).map(|subject| {
        let message =
            format!("the circuit breaker is open for {subject}; probes test for recovery");
        Problem::new(ProblemKind::BreakerOpen, Degraded, message)
    });
    let pause = subject(&|route| route.is_paused).map(|subject| {
        let message = format!("the application has paused {subject}");
        Problem::new(ProblemKind::Paused, Degraded, message)
    });
    let is_crowded = |route: &RouteMetrics| {
        route
            .crowded_since
            .is_some_and(|since| reports.now >= since + GRACE)
    };
    let failing = subject(&is_crowded).map(|subject| {
        let message = format!(
            "calls that fail or time out hold most slots of {subject}; check the dependency, or shorten handler_timeout"
        );
        Problem::new(ProblemKind::FailingCalls, Degraded, message)
    });
    let strain = |route: &RouteMetrics| {
        let floor = route.floor?;
        (reports.now >= floor.since + GRACE).then_some(floor.cause)
    };
    let mut routes = handlers.metrics.iter().flat_map(|metrics| &metrics.routes);
    let floor = routes.find_map(strain).and_then(|cause| {
        let subject = subject(&|route| strain(route) == Some(cause))?;
        Some(at_floor(&subject, cause))
    });
    let transactions = handlers
        .metrics
        .as_ref()
        .and_then(|metrics| metrics.transactions.as_ref());
    let aborts = transactions
        .filter(|found| found.consecutive_aborts >= LASTING_ABORTS)
        .map(|found| {
            let count = found.consecutive_aborts;
            let cause = found.last_abort.as_deref().unwrap_or_default();
            let message = format!("the last {count} transactions did not commit: {cause}");
            Problem::new(ProblemKind::TransactionsAborting, Degraded, message)
        });
    let unavailable = transactions
        .and_then(|found| found.unavailable_output.as_ref())
        .map(|cause| {
            let message = format!("finished records wait for a transaction, because {cause}");
            Problem::new(ProblemKind::TransactionsStalled, Degraded, message)
        });
    let stall = handlers
        .transaction_wait
        .and_then(|wait| stall(wait, handlers.retried_error.as_ref()));
    let stall = match aborts {
        Some(_) => stall,
        None => stall.or_else(|| no_commit(reports, transactions?)),
    };
    let writes = if transactions.is_none() {
        failing_writes(handlers)
    } else {
        None
    };
    breaker
        .or_else(|| outage(reports))
        .into_iter()
        .chain(failing)
        .chain(pause)
        .chain(floor)
        .chain(aborts)
        .chain(stall)
        .chain(unavailable)
        .chain(writes)
}

/// Reports a lasting outage of the handler's dependency. A share group acquires nothing during an
/// outage, so its partitions can stall without a stuck record.
fn outage(reports: &Reports) -> Option<Problem> {
    let since = reports.handlers.outage_since?;
    let time = reports.now.saturating_duration_since(since);
    if time < STALL || super::bounds::holds_outputs(&reports.handlers) {
        return None;
    }
    let message = format!(
        "the handler has reported an outage for {} s, and no record has succeeded; check its dependency",
        time.as_secs()
    );
    Some(Problem::new(ProblemKind::HandlerOutage, Degraded, message))
}

fn at_floor(subject: &str, cause: OverloadSignal) -> Problem {
    let at_one = |cause: &str| format!("the concurrency of {subject} stays at 1, because {cause}");
    let message = match cause {
        OverloadSignal::Slow(target) => format!(
            "most calls of {subject} take longer than {target:?}, also at a lower concurrency; check the dependency, or raise the call time of adaptive_concurrency"
        ),
        OverloadSignal::TimedOut => at_one("calls exceed handler_timeout"),
        _ => at_one("the handler keeps returning Overloaded"),
    };
    Problem::new(ProblemKind::ConcurrencyAtMinimum, Degraded, message)
}

/// Names the topic that keeps a record from finishing although its handler has returned.
fn failing_writes(handlers: &HandlerReport) -> Option<Problem> {
    let error = handlers.retried_error.as_ref()?;
    let is_stuck = handlers.unfinished.values().any(|record| record.is_stuck);
    is_stuck.then(|| {
        let message = format!("outputs or dead letters are being retried: {error}");
        Problem::new(ProblemKind::WritesFailing, Degraded, message)
    })
}

/// Reports a few slow aborts in a row, which reach neither the limit on their number nor that on
/// one transaction's time. It also reports a slow transaction that prolongs a stall which has begun
/// for another reason. A commit whose confirmation came late has not interrupted the stall that
/// readers see, so that delay counts too.
fn no_commit(reports: &Reports, transactions: &TransactionMetrics) -> Option<Problem> {
    let mut still = reports.standing_still.iter();
    let is_stalled = still.any(|name| reports.handlers.unfinished.contains_key(name));
    let since = reports.transactions.uncommitted_since?;
    let time = reports.now.saturating_duration_since(since);
    let confirmation = reports.transactions.confirmation;
    if time + confirmation < STALL && !(is_stalled && time >= GRACE) {
        return None;
    }
    let seconds = time.as_secs();
    let mut causes = String::new();
    if confirmation >= GRACE {
        let seconds = confirmation.as_secs();
        causes += &format!("; the coordinators took {seconds} s to confirm the last commit");
    }
    if transactions.consecutive_aborts > 0
        && let Some(cause) = &transactions.last_abort
    {
        causes += &format!("; last abort: {cause}");
    }
    if let Some(error) = &reports.handlers.retried_error {
        causes += &format!("; last error: {error}");
    }
    let message = format!("no transaction has committed for {seconds} s{causes}");
    Some(Problem::new(
        ProblemKind::TransactionsStalled,
        Degraded,
        message,
    ))
}

fn stall(wait: TransactionWait, error: Option<&RetriedError>) -> Option<Problem> {
    let (since, limit, severity, subject) = match wait {
        TransactionWait::ProducerId(since) => (
            since,
            LASTING_START,
            NotReady,
            "InitProducerId has not succeeded",
        ),
        TransactionWait::Outcome(since) => (
            since,
            STALL,
            Degraded,
            "a transaction has been neither committed nor aborted",
        ),
    };
    let time = actor_kit::now().saturating_duration_since(since);
    (time >= limit).then(|| {
        const ADVICE: &str =
            "check the transaction coordinator and the replicas of __transaction_state";
        let detail = match error {
            Some(error @ (RetriedError::Produce(_) | RetriedError::Throttled(_))) => {
                format!("last error: {error}")
            }
            Some(error) => format!("last error: {error}; {ADVICE}"),
            None => ADVICE.to_owned(),
        };
        let message = format!("{subject} for {} s; {detail}", time.as_secs());
        Problem::new(ProblemKind::TransactionsStalled, severity, message)
    })
}
