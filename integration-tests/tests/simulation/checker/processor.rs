//! Checks these rules for a group of processors:
//!
//! - every record that its [`Log`] owes is handled, and no commit passes one;
//! - handlers run only while their member owns the partition, and in [`KeyOrder`];
//! - in an undisturbed log, commits never go back, and a graceful run handles each record once;
//! - each call obeys its processor's [`flow`] and [`retries`], and a sink's limits;
//! - `until_end` returns only when its partitions are committed to their ends, and a sink flushes before it releases them.

pub(crate) mod calls;
pub(crate) mod flow;
pub(crate) mod marks;
pub(crate) mod retries;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use consumer_app::TopicPartition;
use integration_tests::KeyOrder;

use self::calls::{End, Process};
use self::marks::Marks;
use super::Checker;
use super::journal::{Journal, now};
use super::log::{Log, Reset, StaleCommits};
use super::owners::Owners;

pub(crate) struct ProcessorChecker {
    pub(crate) journal: Journal,
    /// Its partitions are indexes into `logs`.
    key_order: KeyOrder,
    is_graceful: bool,
    reset: Reset,
    owners: Owners<Ownership>,
    /// Every log that has existed. A record carries the index of its log.
    logs: Vec<Log>,
    /// The logs that exist now.
    current: BTreeMap<TopicPartition, usize>,
    processes: Processes,
    /// By log and offset.
    marks: BTreeMap<(usize, i64), Marks>,
    /// By log and offset, the first failures that the previous owner knew.
    handed_over: BTreeMap<usize, BTreeMap<i64, Duration>>,
    /// The letters that a `DeadLetterSink` has stored, counted by log and offset.
    pub(crate) table: BTreeMap<(usize, i64), u32>,
    /// The sinks have received all records, and nothing but their `max_wait` delays them.
    pub(crate) expects_flush: bool,
}

/// The latest processor of each member.
#[derive(Default)]
struct Processes(BTreeMap<String, Process>);

impl Processes {
    fn of(&mut self, member: &str) -> &mut Process {
        self.0.get_mut(member).expect("the member has started")
    }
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
            processes: Processes::default(),
            marks: BTreeMap::new(),
            handed_over: BTreeMap::new(),
            table: BTreeMap::new(),
            expects_flush: false,
        }
    }

    pub(crate) fn started(&mut self, member: &str, process: Process) {
        self.processes.0.insert(member.to_owned(), process);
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
        for (id, log) in self.logs.iter().enumerate() {
            if partitions.contains(&log.partition) {
                self.key_order.assigned(number(member), id as i32);
                let known = self.handed_over.remove(&id).unwrap_or_default();
                let committed = log.committed().filter(|_| !log.is_disturbed());
                let inherited = committed.and_then(|offset| Some((offset, *known.get(&offset)?)));
                self.processes.of(member).retries.assigned(id, inherited);
            }
        }
    }

    /// A processor with `until_end` must reach the present ends of these partitions, or no longer if they are not `is_owned`.
    pub(crate) fn set_ends(&mut self, member: &str, partitions: &[TopicPartition], is_owned: bool) {
        let ends = &mut self.processes.of(member).ends;
        for (id, log) in self.logs.iter().enumerate() {
            if partitions.contains(&log.partition) {
                ends.remove(&id);
                let (at_least, at_most) = (log.end(), None);
                ends.extend(is_owned.then_some((id, End { at_least, at_most })));
            }
        }
    }

    /// A processor has returned `Ok` without a signal. Its commit passes no owed record, so its records are finished too.
    pub(crate) fn reached_ends(&mut self, member: &str) {
        for (id, End { at_least, .. }) in &self.processes.of(member).ends {
            let (log, committed) = (&self.logs[*id], self.logs[*id].committed());
            if log.is_disturbed() {
                continue;
            }
            if committed < Some(*at_least) {
                self.journal.violation(format_args!(
                    "{member} has returned with {log} committed at {committed:?}, before its end {at_least}"
                ));
            }
            self.journal.reach_if(
                committed < Some(log.end()),
                "until_end before later records",
            );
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
        // A seek replaces the commit, and with it the deadline of the record at its offset.
        if let (Ownership::Seeking, Some(&id)) = (to, self.current.get(partition)) {
            self.processes.of(member).retries.assigned(id, None);
        }
    }

    pub(crate) fn released(&mut self, member: &str, how: &str, partitions: &[TopicPartition]) {
        self.owners
            .released(&mut self.journal, member, how, partitions);
        for (id, log) in self.logs.iter_mut().enumerate() {
            if !partitions.contains(&log.partition) {
                continue;
            }
            log.released(member, self.is_graceful);
            if self.is_graceful {
                let known = self.processes.of(member).retries.failing_since(id);
                self.handed_over.insert(id, known);
            }
            if let Some(offset) = log.first_owed().filter(|_| self.expects_flush) {
                self.journal.violation(format_args!(
                    "{member} has released {log} without writing offset {offset}"
                ));
            }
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

    /// How these partitions differ from those of a plain consumer that has caught up. Each must have one owner if `is_running`.
    pub(crate) fn arrears(
        &self,
        partitions: &[TopicPartition],
        is_running: bool,
    ) -> impl Iterator<Item = String> {
        let ids = partitions
            .iter()
            .filter_map(|partition| self.current.get(partition));
        ids.filter_map(move |id| {
            let log = &self.logs[*id];
            let (committed, end) = (log.committed(), log.end());
            if is_running && !self.owners.of(&log.partition).eq([&Ownership::Reading]) {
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
