//! A checker for each guarantee. It returns the first breach.

use std::collections::BTreeSet;
use std::time::Duration;

use consumer_app::producer::{AbortCause, Outcome, SendErrorKind, TransactionError};

use super::axes::{Caller, Connection, Ending, Fault, Memory, Refusal};
use super::run::{CALM, CLOSE_TIMEOUT, CLOSED_COMMIT, History, Logged, RECORDS, Send};
use crate::matrix::world::SECOND;

/// The resolution of Tokio's timer.
const TICK: Duration = Duration::from_millis(2);

pub(super) fn check(history: &History) -> Vec<String> {
    let checkers = [
        has_results,
        written_is_true,
        failures_are_true,
        keeps_order,
        flush_reports,
        bounds_memory,
        isolates,
        is_atomic,
        recovers,
    ];
    (1..)
        .zip(checkers)
        .filter_map(|(number, checker)| Some(format!("G{number}: {}", checker(history)?)))
        .collect()
}

impl History {
    fn copies(&self, index: usize) -> impl Iterator<Item = &Logged> {
        self.logs
            .iter()
            .flatten()
            .filter(move |logged| logged.send == index)
    }

    fn first(&self, is_breach: impl Fn(usize, &Send) -> bool) -> Option<String> {
        let (index, send) = self
            .sends
            .iter()
            .enumerate()
            .find(|(index, send)| is_breach(*index, send))?;
        Some(format!(
            "{send:?} has {:?}",
            Vec::from_iter(self.copies(index))
        ))
    }

    /// Whether sends or commits have been failing for longer than the health may wait, and none has
    /// succeeded meanwhile.
    pub(super) fn all_sends_fail_at(&self, time: Duration) -> bool {
        /// The health reports a failure that has lasted this long.
        const GRACE: Duration = Duration::from_secs(5);
        /// After a longer gap, the application has stopped sending. A sender that awaits the short
        /// deadline stays within it.
        const GAP: Duration = Duration::from_secs(7);
        let sends = self.sends.iter().filter(|send| send.admitted.is_some());
        let sends = sends.filter_map(|send| {
            send.result
                .as_ref()
                .map(|(at, result)| (*at, result.is_ok()))
        });
        let mut results = Vec::from_iter(
            sends
                .chain(self.commits.iter().copied())
                .filter(|(at, _)| *at <= time),
        );
        results.sort_unstable();
        let (mut since, mut latest) = (time, None);
        for (at, is_ok) in results.into_iter().rev() {
            if is_ok || since - at > GAP {
                break;
            }
            since = at;
            latest.get_or_insert(at);
        }
        latest.is_some_and(|latest| latest - since > GRACE)
    }

    /// From its admission to its result, for a record whose receipt was awaited.
    fn wait(&self, send: &Send) -> Option<std::ops::Range<Duration>> {
        let is_awaited = send.transaction.is_none()
            && (!self.scenario.caller.drops_receipts() || send.topic == CALM);
        Some(
            send.admitted.filter(|_| is_awaited)?.0
                ..send.result.as_ref().map_or(Duration::MAX, |(at, _)| *at),
        )
    }
}

impl Send {
    pub(super) fn failure(&self) -> Option<(SendErrorKind, Outcome)> {
        self.result
            .as_ref()?
            .1
            .as_ref()
            .err()
            .map(|error| (error.kind(), error.outcome()))
    }
}

fn has_results(history: &History) -> Option<String> {
    let close = history
        .closed
        .map_or(Duration::MAX, |at| at + CLOSE_TIMEOUT);
    history.first(|_, send| {
        history.wait(send).is_some_and(|wait| {
            wait.end > close.min(wait.start + history.scenario.delivery_timeout()) + TICK
        })
    })
}

/// Whether a log has the record more than once, although no lack of idempotence explains that.
fn is_repeated(history: &History, index: usize) -> bool {
    if history.scenario.may_repeat() && history.sends[index].topic != CALM {
        return false;
    }
    history
        .logs
        .iter()
        .any(|log| log.iter().filter(|logged| logged.send == index).count() > 1)
}

fn written_is_true(history: &History) -> Option<String> {
    history.first(|index, send| match send.result {
        Some((_, Ok(written))) => {
            is_repeated(history, index)
                || !history.copies(index).any(|logged| {
                    logged.is_unchanged
                        && (logged.partition, Some(logged.offset))
                            == (written.partition, written.offset)
                })
        }
        _ => false,
    })
}

fn failures_are_true(history: &History) -> Option<String> {
    history.first(|index, send| {
        let is_denied =
            send.admitted.is_none() || matches!(send.failure(), Some((_, Outcome::NotWritten)));
        is_repeated(history, index) || is_denied && history.copies(index).count() > 0
    })
}

fn keeps_order(history: &History) -> Option<String> {
    let admission = |logged: &Logged| history.sends[logged.send].admitted;
    // Without idempotence, an attempt that got no response can be appended at any time. Only the
    // copies that were acknowledged keep their order then.
    let is_ordered = |logged: &&Logged| match &history.sends[logged.send].result {
        _ if !history.scenario.may_repeat() => true,
        Some((_, Ok(written))) => {
            (logged.partition, Some(logged.offset)) == (written.partition, written.offset)
        }
        _ => false,
    };
    let logs = history.logs.iter();
    let logs = Vec::from_iter(logs.map(|log| Vec::from_iter(log.iter().filter(is_ordered))));
    let mut pairs = logs.iter().flat_map(|log| log.windows(2));
    pairs
        .find(|pair| {
            pair[0].partition == pair[1].partition && admission(pair[0]) > admission(pair[1])
        })
        .map(|pair| format!("{pair:?}"))
}

fn flush_reports(history: &History) -> Option<String> {
    let (returned, result) = history.flushed.as_ref()?;
    let is_forgotten = |send: &Send| {
        send.admitted.is_some() && send.result.is_none() && send.transaction.is_none()
    };
    let missing = (0..)
        .zip(&history.sends)
        .filter(|(index, send)| is_forgotten(send) && history.copies(*index).count() == 0)
        .count() as u64;
    let reported = result
        .as_ref()
        .map_or_else(|error| error.not_written + error.unknown, |()| 0);
    (missing > reported)
        .then(|| format!("{missing} records are missing after {result:?}"))
        .or_else(|| {
            history.first(|_, send| history.wait(send).is_some_and(|wait| wait.end > *returned))
        })
}

fn bounds_memory(history: &History) -> Option<String> {
    let held_at = |time| {
        history
            .sends
            .iter()
            .filter(|send| history.wait(send).is_some_and(|wait| wait.contains(&time)))
            .filter_map(|send| send.size)
            .sum::<usize>()
    };
    (history.held_after_flush > 0)
        .then(|| format!("{} bytes stay held", history.held_after_flush))
        .or_else(|| {
            history.first(|index, send| {
                index % 8 == 0 && held_at(send.called) > history.scenario.memory_bytes()
            })
        })
}

fn isolates(history: &History) -> Option<String> {
    let scenario = history.scenario;
    let is_undisturbed = scenario.refusal != Refusal::LateAcl
        && scenario.connection != Connection::Dropped
        && scenario
            .faults()
            .iter()
            .all(|fault| matches!(fault, Fault::None | Fault::MorePartitions));
    let fits = |send: &Send| send.size <= Some(scenario.topic_limit());
    // The records of every topic need a producer id.
    let is_id_denied =
        |send: &Send| scenario.refusal == Refusal::LateAcl && send.called <= scenario.fault_time();
    history.first(|_, send| match send.failure() {
        Some((SendErrorKind::Unauthorized, Outcome::NotWritten)) if is_id_denied(send) => false,
        Some((SendErrorKind::Closed, _)) if history.closed.is_some() => false,
        Some((SendErrorKind::Full, _)) => scenario.memory == Memory::Ample || send.topic == CALM,
        // No fault makes a record too large, and neither does another record.
        Some((SendErrorKind::TooLarge, _)) => fits(send),
        Some(_) => {
            send.topic == CALM || is_undisturbed && fits(send) && !send.has_invalid_timestamp
        }
        // The first record needs a lookup, which may try a silent broker first, a connection and a
        // producer id.
        None => {
            send.topic == CALM
                && history.wait(send).is_some_and(|wait| {
                    wait.end - wait.start
                        > if wait.start < SECOND {
                            2 * SECOND
                        } else {
                            SECOND / 2
                        }
                })
        }
    })
}

fn is_atomic(history: &History) -> Option<String> {
    if history.has_open_transaction {
        return Some("a transaction hangs".to_owned());
    }
    for (number, result) in history.transactions.iter().enumerate() {
        let own = (0..)
            .zip(&history.sends)
            .filter(|(_, send)| send.transaction == Some(number));
        let copies = BTreeSet::from_iter(own.map(|(index, _)| history.copies(index).count()));
        let is_wrong = match result {
            Some(Ok(())) => copies.contains(&0),
            // A close must complete a commit that has begun.
            Some(Err(TransactionError::Aborted(AbortCause::Requested)))
                if history.scenario.ending == Ending::CloseDuringCommit
                    && number == CLOSED_COMMIT =>
            {
                true
            }
            None | Some(Err(TransactionError::Aborted(_))) => copies.contains(&1),
            Some(Err(_)) => copies.len() > 1,
        };
        if is_wrong {
            return Some(format!(
                "the records of transaction {number} appear {copies:?} times after {result:?}"
            ));
        }
    }
    let mut copied = Vec::from_iter(
        history
            .logs
            .iter()
            .flatten()
            .filter_map(|logged| history.sends[logged.send].input),
    );
    copied.sort_unstable();
    (!copied.iter().copied().eq(0..history.committed_input)).then(|| {
        format!(
            "the offset is {}, with the outputs of {copied:?}",
            history.committed_input
        )
    })
}

fn recovers(history: &History) -> Option<String> {
    let scenario = history.scenario;
    let may_stop =
        history.closed.is_some() || scenario.has(Fault::Fencing) || scenario.has(Fault::Denial);
    let fatal = history
        .transactions
        .iter()
        .flatten()
        .find(|result| matches!(result, Err(TransactionError::Fatal(_))));
    if !may_stop
        && (fatal.is_some()
            || scenario.caller == Caller::PollLoop && history.committed_input < RECORDS as i64 / 2)
    {
        return Some(format!(
            "the transactions have stopped at the offset {}: {fatal:?}",
            history.committed_input
        ));
    }
    if let Some(at) = history
        .healthy
        .iter()
        .find(|at| history.all_sends_fail_at(**at))
    {
        return Some(format!(
            "the health names no problem at {at:?}, while all sends fail"
        ));
    }
    // One backoff with its jitter, and the round trips of a lookup, a connection and a search for
    // the topic's limit.
    let limit = 3 * SECOND;
    let waits = Vec::from_iter(
        history
            .sends
            .iter()
            .filter(|send| send.topic != CALM)
            .filter_map(|send| history.wait(send)),
    );
    history.first(|_, send| {
        history.wait(send).is_some_and(|wait| {
            let from = wait.start.max(history.calm_since);
            let is_stalled = wait.end > from + limit
                && !waits.iter().any(|other| {
                    other.start <= wait.start && (from..from + limit).contains(&other.end)
                });
            // Records that expire one after the other would otherwise count as progress.
            let expires_in_calm = wait.start > history.calm_since
                && matches!(send.failure(), Some((SendErrorKind::TimedOut, _)));
            is_stalled
                || expires_in_calm
                || history
                    .healthy
                    .iter()
                    .any(|at| (wait.start + 30 * SECOND..wait.end).contains(at))
        })
    })
}
