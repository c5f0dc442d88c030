//! Checks these rules for a group of processors:
//!
//! - every record that its [`Log`] owes is handled, and no commit passes one;
//! - handlers run only while their member owns the partition, and in [`KeyOrder`];
//! - in an undisturbed log, commits never go back, and a graceful run handles each record once.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use consumer_app::TopicPartition;
use integration_tests::{Call, KeyOrder};

use super::Checker;
use super::journal::{Journal, now};
use super::log::{Log, Reset, StaleCommits};
use super::owners::Owners;

pub(crate) struct ProcessorChecker {
    pub(crate) journal: Journal,
    /// Its partitions are indexes into `logs`.
    pub(crate) key_order: KeyOrder,
    is_graceful: bool,
    reset: Reset,
    owners: Owners<Ownership>,
    /// Every log that has existed. A record carries the index of its log.
    logs: Vec<Log>,
    /// The logs that exist now.
    current: BTreeMap<TopicPartition, usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// The listener's `assigned` has not returned.
    Starting,
    /// The listener has requested an offset lookup, which may reach a recreated topic.
    Seeking,
    Reading,
}

impl ProcessorChecker {
    pub(crate) fn new(partitions: &[TopicPartition], reset: Reset, is_graceful: bool) -> Self {
        let logs = partitions
            .iter()
            .map(|partition| Log::new(partition.clone(), reset));
        Self {
            journal: Journal::default(),
            key_order: KeyOrder::default(),
            is_graceful,
            reset,
            owners: Owners::new(is_graceful),
            logs: logs.collect(),
            current: partitions.iter().cloned().zip(0..).collect(),
        }
    }

    pub(crate) fn logs(&self) -> &[Log] {
        &self.logs
    }

    /// A partition's log and its index, unless the topic is deleted.
    pub(crate) fn log(&mut self, partition: &TopicPartition) -> Option<(usize, &mut Log)> {
        let id = *self.current.get(partition)?;
        Some((id, &mut self.logs[id]))
    }

    pub(crate) fn topic_deleted(&mut self, topic: &str) {
        self.owners.topic_deleted(topic);
        for (_, id) in self
            .current
            .extract_if(.., |partition, _| partition.topic() == topic)
        {
            self.logs[id].may_jump_to_end();
        }
    }

    pub(crate) fn recreated(
        &mut self,
        partition: TopicPartition,
        stale_commits_until: Option<Duration>,
    ) {
        let predecessors = self.logs.iter().filter(|log| log.partition == partition);
        let end = predecessors.map(Log::end).max().unwrap_or(0);
        let stale_commits = stale_commits_until.map(|until| StaleCommits { until, end });
        let mut log = Log::recreated(partition.clone(), self.reset, stale_commits);
        if self
            .owners
            .of(&partition)
            .any(|owner| *owner == Ownership::Seeking)
        {
            log.may_jump_to_end();
        }
        self.current.insert(partition, self.logs.len());
        self.logs.push(log);
    }

    pub(crate) fn assigned(&mut self, member: &str, partitions: &[TopicPartition]) {
        self.owners
            .assigned(&mut self.journal, member, partitions, || {
                Ownership::Starting
            });
        for (log, id) in self.logs.iter().zip(0..) {
            if partitions.contains(&log.partition) {
                self.key_order.assigned(number(member), id);
            }
        }
    }

    pub(crate) fn set_ownership(
        &mut self,
        member: &str,
        partition: &TopicPartition,
        to: Ownership,
    ) {
        if let Some(ownership) = self.owners.get_mut(member, partition) {
            *ownership = to;
        }
    }

    pub(crate) fn released(&mut self, member: &str, how: &str, partitions: &[TopicPartition]) {
        self.owners
            .released(&mut self.journal, member, how, partitions);
        for log in &mut self.logs {
            if partitions.contains(&log.partition) {
                log.released(member, self.is_graceful);
            }
        }
    }

    pub(crate) fn call_started(&mut self, member: &str, log: usize, offset: i64, key: i64) -> Call {
        let call = Call {
            member: number(member),
            partition: log as i32,
            offset,
            key,
        };
        let ordered = self.key_order.started(call);
        self.check_call(member, "starts", call, ordered);
        call
    }

    pub(crate) fn call_finished(&mut self, member: &str, call: Call) {
        let log = &mut self.logs[call.partition as usize];
        let finishes = log.finished(member, call.offset);
        if finishes > 1 && self.is_graceful && !log.is_disturbed() {
            let offset = call.offset;
            self.journal.violation(format_args!(
                "offset {offset} of {log} was handled {finishes} times"
            ));
        }
        // Later records rightly overtake one that a seek or a reset has skipped.
        let ordered = self.key_order.finished(call);
        let ordered = if log.was_excused(call.offset) {
            Ok(())
        } else {
            ordered
        };
        self.check_call(member, "finishes", call, ordered);
    }

    fn check_call(&mut self, member: &str, event: &str, call: Call, ordered: anyhow::Result<()>) {
        let (log, offset) = (&self.logs[call.partition as usize], call.offset);
        let line = format_args!("{member} {event} offset {offset} of {log}");
        match (ordered, self.owners.get_mut(member, &log.partition)) {
            (Err(error), _) => self.journal.violation(format_args!("{line}: {error}")),
            (Ok(()), None) => self
                .journal
                .violation(format_args!("{line}, which it does not own")),
            (Ok(()), Some(_)) => self.journal.note(line),
        }
    }

    /// The broker holds this offset now.
    pub(crate) fn committed(&mut self, partition: &TopicPartition, offset: i64) {
        let log = &mut self.logs[self.current[partition]];
        if log.committed() == Some(offset) {
            return;
        }
        match log.commit(offset, now()) {
            Ok(()) => self.journal.note(format_args!("commit {offset} of {log}")),
            Err(error) => self
                .journal
                .violation(format_args!("commit {offset} of {log} {error}")),
        }
    }

    /// How these partitions differ from those of a plain consumer that has caught up.
    pub(crate) fn arrears(&self, partitions: &[TopicPartition]) -> impl Iterator<Item = String> {
        let ids = partitions
            .iter()
            .filter_map(|partition| self.current.get(partition));
        ids.filter_map(|id| {
            let log = &self.logs[*id];
            let (committed, end) = (log.committed(), log.end());
            if !self.owners.of(&log.partition).eq([&Ownership::Reading]) {
                Some(format!("{log} has no single owner"))
            } else if let Some(offset) = log.first_owed() {
                Some(format!(
                    "offset {offset} of {log} was not handled (committed: {committed:?})"
                ))
            } else {
                (committed != Some(end))
                    .then(|| format!("{log} is committed at {committed:?}, not at its end {end}"))
            }
        })
    }

    pub(crate) fn settled(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            if let Some((_, log)) = self.log(partition) {
                log.settled();
            }
        }
    }
}

impl Checker for ProcessorChecker {
    fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    fn ended(&mut self, member: &str, is_graceful: bool) {
        self.owners.ended(&mut self.journal, member, is_graceful);
        for log in &mut self.logs {
            log.released(member, false);
        }
    }
}

fn number(member: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(member)
}
