//! Checks what one processor does after failed calls: its delays, attempts, deadlines, circuit breakers and halved writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::calls::{Fault, Row, Running};
use crate::checker::journal::{Journal, now};

/// The default of `max_attempts`.
const ATTEMPTS: u32 = 5;

/// The failing keys that open a circuit breaker.
const BREAKER_KEYS: usize = 3;

/// What has happened to a record since its partition was assigned.
#[derive(Default)]
struct History {
    not_before: Duration,
    /// A resume ends the delay, because it was that of a sink's whole write.
    is_delay_a_hold: bool,
    /// The failures that may have used an attempt.
    attempts: u32,
    has_failed: bool,
    /// The number of its first call with an ordinary failure.
    first_failed_call: Option<u64>,
    /// The processor must know of a failure at this time.
    failing_since: Option<Duration>,
    is_inherited: bool,
    may_give_up: bool,
    must_give_up: bool,
    /// The most records of its next write.
    write_limit: Option<usize>,
    is_dismissed: bool,
}

/// Bounds the state of a circuit breaker from both sides. Keys include their topic.
#[derive(Default)]
struct Breaker {
    /// The highest number of a successful call.
    last_success: u64,
    /// The keys of the records that first failed after it, in calls that have ended since the latest success.
    evidence: BTreeSet<(usize, i64)>,
    /// Each record's latest failed call, if that is later.
    failures: BTreeMap<(usize, i64), u64>,
}

pub(crate) struct Retries {
    retry_for: Option<Duration>,
    /// By route; empty without `circuit_breaker`.
    breakers: BTreeMap<usize, Breaker>,
    /// By log and offset.
    records: BTreeMap<(usize, i64), History>,
}

impl Retries {
    pub(crate) fn new(retry_for: Option<Duration>, breakers: usize) -> Self {
        Self {
            retry_for,
            breakers: (0..breakers)
                .map(|route| (route, Breaker::default()))
                .collect(),
            records: BTreeMap::new(),
        }
    }

    fn history(&mut self, row: Row) -> &mut History {
        self.records.entry(row.id()).or_default()
    }

    /// Begins an assignment. `inherited` is the record at the committed offset and its first failure, if a commit must carry that.
    pub(super) fn assigned(&mut self, log: usize, inherited: Option<(i64, Duration)>) {
        self.records.retain(|(other, _), _| *other != log);
        if let Some((offset, since)) = inherited {
            let history = self.records.entry((log, offset)).or_default();
            (history.failing_since, history.is_inherited) = (Some(since), true);
        }
    }

    /// The first failures in a log, by offset.
    pub(super) fn failing_since(&self, log: usize) -> BTreeMap<i64, Duration> {
        let records = self.records.range((log, 0)..(log + 1, 0));
        records
            .filter_map(|((_, offset), history)| Some((*offset, history.failing_since?)))
            .collect()
    }

    pub(super) fn resumed(&mut self) {
        for history in self.records.values_mut() {
            if history.is_delay_a_hold {
                history.not_before = Duration::ZERO;
            }
        }
    }

    /// Returns whether the record had failed.
    pub(super) fn dismissed(&mut self, id: (usize, i64)) -> bool {
        let history = self.records.entry(id).or_default();
        history.is_dismissed = true;
        history.has_failed
    }

    /// A record starts in a call of `records`. A request of the operator may have interrupted its dead letter.
    pub(super) fn start(
        &mut self,
        row: Row,
        records: usize,
        is_requested: bool,
        journal: &mut Journal,
    ) -> Result<()> {
        let mut untried = History::default();
        let history = self.records.get_mut(&row.id()).unwrap_or(&mut untried);
        ensure!(!history.is_dismissed, "the operator has given it up");
        ensure!(
            is_requested || !history.must_give_up,
            "its previous attempt was its last; it has failed since {:?}",
            history.failing_since
        );
        ensure!(
            history.not_before <= now(),
            "it is delayed until {:?}",
            history.not_before
        );
        ensure!(
            row.attempt <= history.attempts + 1,
            "it is attempt {}, after {} failures that count",
            row.attempt,
            history.attempts
        );
        journal.reach_if(history.not_before == now(), "the end of a RetryAfter");
        if let Some(limit) = history.write_limit.take() {
            ensure!(records <= limit, "its write has {records}, not {limit}");
            journal.reach_if(records == limit && limit > 1, "a halved write");
        }
        history.may_give_up = false;
        Ok(())
    }

    pub(super) fn succeeded(&mut self, call: &Running) {
        if let Some(breaker) = self.breakers.get_mut(&call.route) {
            breaker.last_success = breaker.last_success.max(call.number);
            breaker.evidence.clear();
            breaker.failures.retain(|_, failed| *failed > call.number);
        }
    }

    /// A record has failed together with others, which uses no attempt.
    pub(super) fn failed_in_write(&mut self, row: Row, fault: Fault, write_limit: Option<usize>) {
        let history = self.history(row);
        (history.has_failed, history.write_limit) = (true, write_limit);
        if let Fault::RetryAfter(delay) = fault {
            (history.not_before, history.is_delay_a_hold) = (now() + delay, true);
        }
    }

    /// The handler has marked the record as `Permanent`.
    pub(super) fn rejected(&mut self, row: Row) {
        let history = self.history(row);
        (history.may_give_up, history.must_give_up) = (true, true);
    }

    /// A record has failed alone with an ordinary error. `earliest` is its first such failure in any member.
    pub(super) fn failed(
        &mut self,
        call: &Running,
        row: Row,
        delay: Duration,
        earliest: Duration,
        journal: &mut Journal,
    ) {
        let history = self.records.entry(row.id()).or_default();
        history.has_failed = true;
        if !delay.is_zero() {
            (history.not_before, history.is_delay_a_hold) = (now() + delay, false);
        }
        let first_call = *history.first_failed_call.get_or_insert(call.number);
        let has_breaker = !self.breakers.is_empty();
        if let Some(breaker) = self.breakers.get_mut(&call.route) {
            breaker.failures.insert(row.id(), call.number);
            if first_call > breaker.last_success {
                breaker.evidence.insert((row.topic, row.key));
            }
            if breaker.evidence.len() >= BREAKER_KEYS {
                let is_overdue = self.retry_for.map(|limit| now() >= earliest + limit);
                journal.reach_if(is_overdue == Some(true), "an open breaker past a deadline");
                return journal.reach("an open breaker");
            }
        }
        history.attempts += 1;
        // A breaker may take a failure for an outage on less evidence, so only a processor without one must give up.
        let (may_give_up, must_give_up) = match self.retry_for {
            None => (history.attempts >= ATTEMPTS, history.attempts >= ATTEMPTS),
            Some(limit) if has_breaker => (now() + delay >= earliest + limit, false),
            Some(limit) => {
                let deadline = *history.failing_since.get_or_insert(now()) + limit;
                let is_last = now() >= deadline || now() + delay > deadline;
                journal.reach_if(is_last && history.is_inherited, "an inherited deadline");
                journal.reach_if(is_last, "a deadline");
                (now() + delay >= earliest + limit, is_last)
            }
        };
        history.may_give_up = may_give_up;
        history.must_give_up = must_give_up && !has_breaker;
    }

    pub(super) fn may_give_up(&self, row: Row) -> bool {
        let history = self.records.get(&row.id());
        history.is_some_and(|history| history.may_give_up)
    }

    pub(super) fn has_breaker(&self) -> bool {
        !self.breakers.is_empty()
    }

    pub(super) fn may_breaker_be_open(&self, route: usize) -> bool {
        let breaker = self.breakers.get(&route);
        breaker.is_some_and(|breaker| breaker.failures.len() >= BREAKER_KEYS)
    }
}
