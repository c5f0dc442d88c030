//! Checks each handler call and each dead letter against the rules of its processor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use integration_tests::Call;

use super::flow::{Control, Flow};
use super::retries::Retries;
use super::{ProcessorChecker, number};
use crate::checker::journal::{Journal, now};

/// A record as a handler received it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) topic: usize,
    pub(crate) partition: i32,
    pub(crate) log: usize,
    pub(crate) offset: i64,
    pub(crate) key: i64,
    /// The records of a partition with the same value must be handled in order.
    pub(crate) order_key: i64,
    pub(crate) attempt: u32,
    /// Of its key, value and headers.
    pub(crate) bytes: u64,
}

impl Row {
    pub(super) const fn id(self) -> (usize, i64) {
        (self.log, self.offset)
    }

    pub(crate) const fn is_ordered_with(self, other: Self) -> bool {
        self.topic == other.topic
            && self.partition == other.partition
            && self.order_key == other.order_key
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Permanent,
    /// An ordinary error, or a timeout.
    Plain,
    RetryAfter(Duration),
    Outage(Option<Duration>),
}

/// What a handler returns.
#[derive(Clone, Debug)]
pub(crate) enum Verdict {
    Succeeded,
    Failed(Fault),
    /// `BadRecords`, by index.
    Named {
        faults: BTreeMap<usize, Fault>,
        are_others_written: bool,
    },
}

/// A call that has started.
pub(crate) struct Running {
    member: String,
    pub(super) route: usize,
    /// Later calls of a processor have higher numbers.
    pub(super) number: u64,
    rows: Vec<Row>,
    /// The indexes of the records that are the first of their key in their log.
    heads: BTreeSet<usize>,
}

impl Running {
    /// Whether the record is the first of its key in its partition, which may hold records of a deleted topic too.
    fn holds_key(&self, index: usize) -> bool {
        let is_predecessor = |row: &Row| row.is_ordered_with(self.rows[index]);
        self.heads.contains(&index) && !self.rows[..index].iter().any(is_predecessor)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLimits {
    pub(crate) records: usize,
    pub(crate) bytes: Option<u64>,
}

impl WriteLimits {
    fn check(self, rows: &[Row], journal: &mut Journal) -> Result<()> {
        let (records, bytes) = (rows.len(), rows.iter().map(|row| row.bytes).sum::<u64>());
        let most_bytes = self.bytes.unwrap_or(u64::MAX);
        ensure!(
            records <= self.records && (bytes <= most_bytes || records == 1),
            "{records} records of {bytes} bytes exceed {self:?}"
        );
        let mut latest = BTreeMap::new();
        for row in rows {
            let previous = latest.insert(row.log, row.offset);
            ensure!(previous < Some(row.offset), "{row:?} follows {previous:?}");
        }
        journal.reach_if(records == self.records, "a write of max_records");
        journal.reach_if(
            records > 1 && bytes > most_bytes / 4 * 3,
            "a write near max_batch_bytes",
        );
        journal.reach_if(bytes > most_bytes, "a record beyond max_batch_bytes");
        journal.reach_if(latest.len() > 1, "a write of several partitions");
        Ok(())
    }
}

/// The end of a partition that `until_end` has looked up at some time after the assignment.
pub(super) struct End {
    pub(super) at_least: i64,
    /// The log end at the partition's first call.
    pub(super) at_most: Option<i64>,
}

/// The rules of one run of a member's processor.
pub(crate) struct Process {
    flow: Flow,
    pub(super) retries: Retries,
    writes: Option<WriteLimits>,
    /// By log, under `until_end`.
    pub(super) ends: BTreeMap<usize, End>,
    calls: u64,
    running: BTreeSet<(usize, i64)>,
}

impl Process {
    pub(crate) const fn new(flow: Flow, retries: Retries, writes: Option<WriteLimits>) -> Self {
        Self {
            flow,
            retries,
            writes,
            ends: BTreeMap::new(),
            calls: 0,
            running: BTreeSet::new(),
        }
    }

    pub(super) fn is_running(&self, id: (usize, i64)) -> bool {
        self.running.contains(&id)
    }
}

fn call_of(member: &str, row: Row) -> Call {
    Call {
        member: number(member),
        partition: row.log as i32,
        offset: row.offset,
        key: row.order_key,
    }
}

impl ProcessorChecker {
    pub(crate) fn controlled(&mut self, member: &str, route: Option<usize>, control: Control) {
        self.journal
            .note(format_args!("{member}: {control:?} for route {route:?}"));
        let process = self.processes.of(member);
        process.flow.control(route, control);
        if matches!(control, Control::Resume) {
            process.retries.resumed();
        }
    }

    pub(crate) fn may_breaker_be_open(&mut self, member: &str, route: usize) -> bool {
        self.processes.of(member).retries.may_breaker_be_open(route)
    }

    pub(crate) fn call_started(&mut self, member: &str, route: usize, rows: &[Row]) -> Running {
        let process = self.processes.of(member);
        process.calls += 1;
        process.running.extend(rows.iter().map(|row| row.id()));
        let mut keys = BTreeSet::new();
        let is_head = |index: &usize| keys.insert((rows[*index].log, rows[*index].order_key));
        let call = Running {
            member: member.to_owned(),
            route,
            number: process.calls,
            rows: rows.to_vec(),
            heads: (0..rows.len()).filter(is_head).collect(),
        };
        let mut allowed = process.flow.start(route, &mut self.journal);
        if let Some(limits) = process.writes {
            self.journal
                .note(format_args!("{member} writes {} records", rows.len()));
            self.journal
                .reach_if(call.heads.len() < rows.len(), "a key twice in a write");
            allowed = allowed.and(limits.check(rows, &mut self.journal));
        }
        if let Err(error) = allowed {
            self.journal
                .violation(format_args!("{member} starts a call, but {error}"));
        }
        for (index, row) in rows.iter().enumerate() {
            let checked = self.check_start(&call, index);
            self.check_call(member, "starts", *row, checked);
        }
        call
    }

    fn check_start(&mut self, call: &Running, index: usize) -> Result<()> {
        let row = call.rows[index];
        let (log, marks) = (&self.logs[row.log], self.marks(row.id()));
        if call.heads.contains(&index) {
            let ordered = self.key_order.started(call_of(&call.member, row));
            if marks.requests == 0 {
                ordered?;
            }
        }
        ensure!(
            !marks.is_dismissed || !self.is_graceful || log.is_disturbed(),
            "the operator has given it up"
        );
        let process = self.processes.of(&call.member);
        if let Some(end) = process.ends.get_mut(&row.log) {
            let end = *end.at_most.get_or_insert(log.end());
            ensure!(
                row.offset < end || log.is_disturbed(),
                "the end was at most {end}"
            );
        }
        let is_requested = marks.requests > 0;
        (process.retries).start(row, call.rows.len(), is_requested, &mut self.journal)
    }

    /// The handler returns, and none of the call's partitions has been cancelled.
    pub(crate) fn call_returned(&mut self, call: &Running, verdict: &Verdict) {
        if !matches!(verdict, Verdict::Succeeded) {
            let (member, first) = (&call.member, call.rows[0]);
            self.journal.note(format_args!(
                "{member} returns {verdict:?} for the call with offset {} of {}",
                first.offset, self.logs[first.log]
            ));
        }
        match (verdict, &call.rows[..]) {
            (Verdict::Succeeded, _) => self.named(call, &BTreeMap::new(), true),
            (Verdict::Failed(fault), [_]) => self.failed_alone(call, *fault),
            (Verdict::Named { faults, .. }, [_]) => self.failed_alone(call, faults[&0]),
            (Verdict::Failed(fault), _) => self.write_failed(call, *fault),
            (
                Verdict::Named {
                    faults,
                    are_others_written,
                },
                _,
            ) => {
                self.journal.reach(match are_others_written {
                    true => "BadRecords::others_written",
                    false => "BadRecords::nothing_written",
                });
                self.named(call, faults, *are_others_written);
            }
        }
    }

    fn failed_alone(&mut self, call: &Running, fault: Fault) {
        let (row, process) = (call.rows[0], self.processes.of(&call.member));
        let delay = match fault {
            Fault::Permanent => {
                process.retries.rejected(row);
                return self.finished(&call.member, row);
            }
            Fault::Outage(_) => return self.write_failed(call, fault),
            Fault::Plain => Duration::ZERO,
            Fault::RetryAfter(delay) => delay,
        };
        // Within a tick, the hosts run in any order.
        let marks = self.marks.entry(row.id()).or_default();
        let earliest = marks.first_failure.map_or(now(), |first| first.min(now()));
        marks.first_failure = Some(earliest);
        (process.retries).failed(call, row, delay, earliest, &mut self.journal);
    }

    /// Only the first record of a key is certain to be in one of the halves. A later one may have to wait for its retries.
    fn write_failed(&mut self, call: &Running, fault: Fault) {
        let process = self.processes.of(&call.member);
        if let Fault::Outage(Some(delay)) = fault {
            process.flow.hold(call.route, delay);
        }
        for (index, row) in call.rows.iter().enumerate() {
            let is_halved = call.holds_key(index) && !matches!(fault, Fault::Outage(_));
            let limit = is_halved.then(|| call.rows.len().div_ceil(2));
            process.retries.failed_in_write(*row, fault, limit);
        }
    }

    fn named(&mut self, call: &Running, faults: &BTreeMap<usize, Fault>, are_others_written: bool) {
        let is_outage = |fault: &Fault| matches!(fault, Fault::Outage(_));
        if are_others_written && !faults.values().any(is_outage) {
            self.processes.of(&call.member).retries.succeeded(call);
        }
        for (index, &row) in call.rows.iter().enumerate() {
            let (process, is_head) = (self.processes.of(&call.member), call.heads.contains(&index));
            match faults.get(&index).copied() {
                None if !are_others_written => continue,
                None => {}
                // The earlier records of its key are still unwritten, so it cannot be given up yet.
                Some(Fault::Permanent) if !are_others_written && !call.holds_key(index) => continue,
                Some(Fault::Permanent) => process.retries.rejected(row),
                Some(fault) => {
                    if let Fault::Outage(Some(delay)) = fault {
                        process.flow.hold(call.route, delay);
                    }
                    let limit = (call.holds_key(index) && !is_outage(&fault)).then_some(1);
                    process.retries.failed_in_write(row, fault, limit);
                    continue;
                }
            }
            if !is_head
                && let Err(error) = self.key_order.started(call_of(&call.member, row))
                && self.marks(row.id()).requests == 0
            {
                self.check_call(&call.member, "writes", row, Err(error));
            }
            self.finished(&call.member, row);
        }
    }

    /// The call has returned or was dropped. This reads no clock, because a crashed host has none.
    pub(crate) fn call_ended(&mut self, call: &Running) {
        let process = self.processes.of(&call.member);
        process.flow.end(call.route);
        for (index, row) in call.rows.iter().enumerate() {
            process.running.remove(&row.id());
            if call.heads.contains(&index) {
                self.key_order.aborted(call_of(&call.member, *row));
            }
        }
    }

    /// A `DeadLetterSink` has stored a letter that the operator did not request. A `Permanent` error has finished its record already.
    pub(crate) fn given_up(&mut self, member: &str, row: Row, is_permanent: bool) {
        let retries = &self.processes.of(member).retries;
        if !retries.may_give_up(row) {
            let error = anyhow!("its latest failure does not justify that");
            return self.check_call(member, "gives up", row, Err(error));
        }
        if !is_permanent {
            self.journal.reach(match retries.has_breaker() {
                true => "a record given up despite a breaker",
                false => "a record given up after its retries",
            });
            self.finished(member, row);
        }
    }

    fn finished(&mut self, member: &str, row: Row) {
        self.count_finish(member, row);
        // Later records rightly overtake one that a seek, a reset or the operator has skipped.
        let may_be_overtaken =
            self.logs[row.log].was_excused(row.offset) || self.marks(row.id()).requests > 0;
        let ordered = self.key_order.finished(call_of(member, row));
        let ordered = if may_be_overtaken { Ok(()) } else { ordered };
        self.check_call(member, "finishes", row, ordered);
    }

    fn count_finish(&mut self, member: &str, row: Row) {
        let may_repeat = self.marks(row.id()).may_repeat();
        let (log, offset) = (&mut self.logs[row.log], row.offset);
        let finishes = log.finished(member, offset);
        if finishes > 1 && self.is_graceful && !log.is_disturbed() && !may_repeat {
            self.journal.violation(format_args!(
                "offset {offset} of {log} was handled {finishes} times"
            ));
        }
    }

    fn check_call(&mut self, member: &str, event: &str, row: Row, checked: Result<()>) {
        let (log, offset) = (&self.logs[row.log], row.offset);
        let line = format_args!("{member} {event} offset {offset} of {log}");
        match (checked, self.owners.get_mut(member, &log.partition)) {
            (Err(error), _) => self.journal.violation(format_args!("{line}: {error}")),
            (Ok(()), None) => self
                .journal
                .violation(format_args!("{line}, which it does not own")),
            (Ok(()), Some(_)) => self.journal.note(line),
        }
    }
}
