//! What the callers have learned, and the guarantees that compare it with the logs.

use super::log::{Log, Visibility};
use super::protocol::Batch;
use super::records::{MAX_RECORDS, MAX_TRANSACTIONS, Record, RecordSet};
use super::scenario::{Caller, Limit, Mode, Scenario};
use crate::{Outcome, Verdict};

/// A broken rule. The text begins with the rule's name.
pub(super) type Checked = Result<(), String>;

macro_rules! ensure {
    ($condition:expr, $($message:tt)*) => {
        if !$condition {
            return Err(format!($($message)*));
        }
    };
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Conclusion {
    #[default]
    Missing,
    Committed,
    Aborted,
    InDoubt,
}

#[derive(Debug, Clone, Copy, Default, Hash)]
struct Transaction {
    /// Its admitted records, and its offsets.
    contents: RecordSet,
    is_commit_requested: bool,
    /// Something has happened after which it need not commit.
    may_fail: bool,
    conclusion: Conclusion,
}

#[derive(Debug, Clone, Default, Hash)]
pub(super) struct Ledger {
    /// The admitted records that have no result, and were not withdrawn.
    pending: RecordSet,
    withdrawn: RecordSet,
    transmitted: RecordSet,
    written: RecordSet,
    offsets: [Option<u8>; MAX_RECORDS as usize],
    /// The records that were refused, have failed as `NotWritten`, or were withdrawn before their
    /// first transmission.
    excluded: RecordSet,
    /// The failed outputs that the processor has yet to withdraw.
    failed_outputs: RecordSet,
    /// The pending records that have reached their deadline.
    due: RecordSet,
    transactions: [Transaction; MAX_TRANSACTIONS as usize],
}

impl Ledger {
    pub(super) const fn pending(&self) -> RecordSet {
        self.pending
    }

    pub(super) const fn failed_outputs(&self) -> RecordSet {
        self.failed_outputs
    }

    pub(super) fn admitted(&mut self, scenario: &Scenario, record: Record) {
        self.pending.insert(record);
        self.add_to_transaction(scenario, record);
    }

    /// For what has no result of its own: offsets, and the records of a processor's transaction.
    pub(super) fn add_to_transaction(&mut self, scenario: &Scenario, record: Record) {
        if let Some(own) = self.transaction_of(scenario, record) {
            own.contents.insert(record);
            own.may_fail |= scenario.defect(record).is_some();
        }
    }

    pub(super) fn refused(&mut self, scenario: &Scenario, record: Record) -> Checked {
        self.pending.remove(record);
        self.excluded.insert(record);
        let own = self.transaction_of(scenario, record);
        let Some(own) = own.filter(|it| it.may_fail) else {
            return Err(format!("G7: {record:?} was refused without a reason"));
        };
        own.contents.remove(record);
        Ok(())
    }

    pub(super) const fn withdrawn(&mut self, record: Record) {
        self.pending.remove(record);
        self.withdrawn.insert(record);
        self.failed_outputs.remove(record);
        if !self.transmitted.contains(record) {
            self.excluded.insert(record);
        }
    }

    pub(super) fn reached_deadline(&mut self, scenario: &Scenario, record: Record) {
        self.due.insert(record);
        if let Some(own) = self.transaction_of(scenario, record) {
            own.may_fail = true;
        }
    }

    pub(super) fn transmitted(&mut self, scenario: &Scenario, batch: Batch, log: &Log) -> Checked {
        self.transmitted = self.transmitted.union(batch.records);
        for record in batch.records.intersection(self.withdrawn).iter() {
            ensure!(
                scenario.mode.is_transactional() || !log.batch_of(record).is_empty(),
                "withdrawal: {record:?} is sent although it is not in the log"
            );
        }
        match scenario.permits(Limit::RenumberedPart) {
            true => Ok(()),
            false => check_sequence_numbers(batch, log),
        }
    }

    pub(super) fn written(&mut self, record: Record, offset: Option<usize>) -> Checked {
        self.settle(record)?;
        self.written.insert(record);
        self.offsets[record.index()] = offset.map(|offset| offset as u8);
        Ok(())
    }

    pub(super) fn failed(
        &mut self,
        scenario: &Scenario,
        log: &Log,
        record: Record,
        outcome: Outcome,
        cause: &str,
    ) -> Checked {
        // A leader rejects the retry of a batch that it no longer accepts, so no request returns
        // that batch's offset.
        let is_hidden = log
            .batch_of(record)
            .iter()
            .any(|it| scenario.defect(it).is_some());
        let has_reason = scenario.defect(record).is_some()
            || is_hidden
            || (outcome == Outcome::Unknown && scenario.permits(Limit::UndecidableBatch))
            || self.due.contains(record)
            || (self.transaction_of(scenario, record)).is_some_and(|own| own.may_fail);
        self.settle(record)?;
        ensure!(has_reason, "G7: the valid {record:?} has failed: {cause}");
        match (scenario.caller, outcome) {
            (Caller::Processor, _) => self.failed_outputs.insert(record),
            (Caller::Application, Outcome::NotWritten) => self.excluded.insert(record),
            (Caller::Application, Outcome::Unknown) => ensure!(
                self.transmitted.contains(record),
                "G3: the outcome of {record:?} is unknown, but it was never transmitted"
            ),
        }
        Ok(())
    }

    fn settle(&mut self, record: Record) -> Checked {
        ensure!(
            self.pending.contains(record),
            "G1: {record:?} has a second result, or one after its withdrawal"
        );
        self.pending.remove(record);
        self.due.remove(record);
        Ok(())
    }

    pub(super) const fn commit_requested(&mut self, transaction: u8) {
        self.transactions[transaction as usize].is_commit_requested = true;
    }

    pub(super) const fn permit_failure(&mut self, transaction: u8) {
        self.transactions[transaction as usize].may_fail = true;
    }

    pub(super) fn concluded(
        &mut self,
        transaction: u8,
        verdict: Verdict,
        error: Option<&str>,
    ) -> Checked {
        let own = &self.transactions[usize::from(transaction)];
        ensure!(
            own.conclusion == Conclusion::Missing,
            "G1: transaction {transaction} has a second result"
        );
        if let Some(error) = error {
            ensure!(
                own.may_fail,
                "G7: transaction {transaction} has failed without a reason: {error}"
            );
        }
        self.decided(transaction, verdict);
        Ok(())
    }

    pub(super) const fn decided(&mut self, transaction: u8, verdict: Verdict) {
        self.transactions[transaction as usize].conclusion = match verdict {
            Verdict::Committed => Conclusion::Committed,
            Verdict::Aborted => Conclusion::Aborted,
            Verdict::Inconclusive => Conclusion::InDoubt,
        };
    }

    fn transaction_of(&mut self, scenario: &Scenario, record: Record) -> Option<&mut Transaction> {
        Some(&mut self.transactions[usize::from(scenario.transaction_of(record)?)])
    }

    /// The rules that hold in every state.
    pub(super) fn check(&self, scenario: &Scenario, logs: &[Log]) -> Checked {
        ensure!(
            self.due.is_empty(),
            "G1: {:?} have no result at their deadline",
            self.due
        );
        let (mut logged, mut visible) = (RecordSet::default(), RecordSet::default());
        for log in logs {
            let mut latest = None;
            for entry in log.entries() {
                let record = entry.record;
                if entry.visibility == Visibility::Visible {
                    visible.insert(record);
                }
                if logged.contains(record) {
                    ensure!(
                        scenario.may_repeat(record),
                        "G2: {record:?} is in the log twice"
                    );
                    continue;
                }
                logged.insert(record);
                // Without idempotence, nothing keeps a late request from appending records that
                // have failed.
                let is_ordered = match scenario.mode {
                    Mode::Plain => self.written.contains(record),
                    _ => entry.visibility == Visibility::Visible,
                };
                if is_ordered {
                    ensure!(latest < Some(record), "G4: {record:?} follows {latest:?}");
                    latest = Some(record);
                }
            }
        }
        let forbidden = self.excluded.intersection(logged);
        ensure!(
            forbidden.is_empty(),
            "G3: {forbidden:?} are in the log, but were reported as not written"
        );
        for record in self.written.iter() {
            let entries = logs[scenario.partition(record)].entries();
            let is_there = match self.offsets[record.index()] {
                Some(offset) => {
                    entries.get(usize::from(offset)).map(|it| it.record) == Some(record)
                }
                None => logged.contains(record),
            };
            ensure!(is_there, "G2: {record:?} is not at its reported place");
        }
        self.check_transactions(visible)
    }

    fn check_transactions(&self, visible: RecordSet) -> Checked {
        for (number, transaction) in self.transactions.iter().enumerate() {
            let (contents, conclusion) = (transaction.contents, transaction.conclusion);
            let shown = contents.intersection(visible);
            let may_be_whole = transaction.is_commit_requested && conclusion != Conclusion::Aborted;
            let may_be_absent = conclusion != Conclusion::Committed;
            let is_whole = shown == contents && (may_be_whole || contents.is_empty());
            ensure!(
                is_whole || (shown.is_empty() && may_be_absent),
                "G8: transaction {number} has {contents:?} and the result {conclusion:?}, but {shown:?} are visible"
            );
        }
        Ok(())
    }

    /// The rules that hold once the producer has nothing left to do.
    pub(super) fn check_end(&self, scenario: &Scenario) -> Checked {
        ensure!(
            self.pending.is_empty(),
            "progress: the producer is idle, but {:?} have no result",
            self.pending
        );
        for (number, transaction) in (0..scenario.transactions()).zip(&self.transactions) {
            ensure!(
                transaction.conclusion != Conclusion::Missing,
                "progress: the producer is idle, but transaction {number} has no result"
            );
        }
        Ok(())
    }
}

/// A leader compares only the sequence numbers of a retry, so no number in its log may come again
/// with another record.
pub(super) fn check_sequence_numbers(batch: Batch, log: &Log) -> Checked {
    for (record, sequence) in batch.numbered().filter(|(_, it)| it.is_some()) {
        let owner = log.entries().iter().find(|it| it.sequence == sequence);
        let owner = owner.map_or(record, |it| it.record);
        ensure!(
            owner == record,
            "sequences: {record:?} has {sequence:?}, with which {owner:?} was appended"
        );
    }
    Ok(())
}
