use std::collections::BTreeMap;
use std::time::Duration;

use consumer_app::{Records, TopicPartition};

use super::Checker;
use super::journal::{Journal, now};
use super::owners::Owners;

/// The longest delay between a commit and its observation by the checker.
const NOTICED_WITHIN: Duration = Duration::from_millis(30);

/// Checks the members of one group, which read one topic.
///
/// - Every record is processed at least once. A record that was delivered to a member just before its crash does not
///   count.
/// - A partition's new owner starts at the committed offset and continues without a gap, so only uncommitted records
///   are redelivered.
/// - A member delivers no record of a partition that it does not own.
/// - A committed offset never goes back, and never passes an unprocessed record.
/// - If all joins and leaves are graceful, every record is processed exactly once, and no partition has two owners.
pub(crate) struct GroupChecker {
    pub(crate) journal: Journal,
    exactly_once: bool,
    /// By partition: how often each offset was processed.
    processed: Vec<Vec<u32>>,
    /// The number of distinct records processed.
    different: usize,
    produced: usize,
    /// By partition: each committed offset, with the time at which it was observed.
    committed: Vec<Vec<(Duration, i64)>>,
    /// The time at which each member's last poll ended. An event that its listener reports next happened after that
    /// time.
    last_poll: BTreeMap<String, Duration>,
    owners: Owners<Run>,
    /// The first delivery of each ownership.
    starts: Vec<Start>,
}

/// One member's uninterrupted ownership of a partition.
struct Run {
    /// The earliest time at which the partition can have been assigned.
    assigned: Duration,
    next: Option<i64>,
}

struct Start {
    member: String,
    partition: i32,
    offset: i64,
    assigned: Duration,
    began: Duration,
}

impl GroupChecker {
    pub(crate) fn new(partitions: usize, exactly_once: bool) -> Self {
        Self {
            journal: Journal::default(),
            exactly_once,
            processed: vec![Vec::new(); partitions],
            different: 0,
            produced: 0,
            committed: vec![vec![(Duration::ZERO, 0)]; partitions],
            last_poll: BTreeMap::new(),
            owners: Owners::new(exactly_once),
            starts: Vec::new(),
        }
    }

    pub(crate) fn produced(&mut self, partition: i32, count: usize) {
        let processed = &mut self.processed[index(partition)];
        processed.resize(processed.len() + count, 0);
        self.produced += count;
    }

    pub(crate) fn assigned(&mut self, member: &str, partitions: &[TopicPartition]) {
        let assigned = self.last_poll.get(member).copied().unwrap_or_default();
        let run = || Run {
            assigned,
            next: None,
        };
        self.owners
            .assigned(&mut self.journal, member, partitions, run);
    }

    /// Records that a listener reported these partitions as revoked or lost.
    pub(crate) fn released(&mut self, member: &str, how: &str, partitions: &[TopicPartition]) {
        self.owners
            .released(&mut self.journal, member, how, partitions);
    }

    /// A poll has ended.
    pub(crate) fn polled(&mut self, member: &str) {
        self.last_poll.insert(member.to_owned(), now());
    }

    pub(crate) fn delivered(&mut self, member: &str, records: &Records) {
        let mut ranges: BTreeMap<i32, (i64, i64)> = BTreeMap::new();
        for record in records {
            let (partition, offset) = (record.partition(), record.offset());
            let (_, last) = ranges.entry(partition).or_insert((offset, offset));
            *last = offset;
            let Some(run) = self.owners.get_mut(member, record.topic_partition()) else {
                self.journal.violation(format_args!(
                    "{member} delivers offset {offset} of {partition}, which it does not own"
                ));
                continue;
            };
            match run.next.replace(offset + 1) {
                None => self.starts.push(Start {
                    member: member.to_owned(),
                    partition,
                    offset,
                    assigned: run.assigned,
                    began: now(),
                }),
                Some(next) if next != offset => self.journal.violation(format_args!(
                    "{member} delivers offset {offset} of {partition}, expected {next}"
                )),
                Some(_) => {}
            }
        }
        if !ranges.is_empty() {
            self.journal
                .note(format_args!("{member} delivers {ranges:?}"));
        }
    }

    /// Records that a member has finished processing these records.
    pub(crate) fn processed(&mut self, records: &Records) {
        for record in records {
            self.processed_one(record.partition(), record.offset());
        }
    }

    fn processed_one(&mut self, partition: i32, offset: i64) {
        let of_partition = self.processed.get_mut(index(partition));
        match of_partition.and_then(|processed| processed.get_mut(usize::try_from(offset).ok()?)) {
            Some(times) => {
                *times += 1;
                self.different += usize::from(*times == 1);
            }
            None => self
                .journal
                .violation(format_args!("offset {offset} of {partition} is not there")),
        }
    }

    /// Checks the group's committed offset. The caller repeats the call even while the offset is unchanged.
    pub(crate) fn committed(&mut self, partition: i32, offset: i64) {
        let Some(history) = self.committed.get_mut(index(partition)) else {
            return;
        };
        let before = history.last().map_or(0, |(_, offset)| *offset);
        if before == offset {
            return;
        }
        history.push((now(), offset));
        self.journal
            .note(format_args!("committed of {partition}: {offset}"));
        let processed = self.processed[index(partition)].iter();
        let unprocessed = processed.take_while(|times| **times > 0).count() as i64;
        if offset > unprocessed {
            self.journal.violation(format_args!(
                "commit {offset} of {partition} passes the unprocessed offset {unprocessed}"
            ));
        }
        if offset < before {
            self.journal.violation(format_args!(
                "committed of {partition} went back from {before} to {offset}"
            ));
        }
    }

    /// Whether every produced record was processed.
    pub(crate) fn is_complete(&self) -> bool {
        self.different == self.produced
    }

    /// Describes the unprocessed records, for a failure message.
    pub(crate) fn missing(&self) -> String {
        let missing = self
            .processed
            .iter()
            .enumerate()
            .filter_map(|(partition, processed)| {
                let first = processed.iter().position(|times| *times == 0)?;
                let count = processed.iter().filter(|times| **times == 0).count();
                Some(format!("{count} of {partition} from {first} on"))
            });
        missing.collect::<Vec<_>>().join(", ")
    }

    /// Runs the checks that need the whole history: duplicates, and the starting offset of each ownership.
    pub(crate) fn conclude(&mut self) {
        for (partition, processed) in self.processed.iter().enumerate() {
            let again = processed.iter().position(|times| *times > 1);
            if let Some(offset) = again.filter(|_| self.exactly_once) {
                let times = processed[offset];
                self.journal.violation(format_args!(
                    "offset {offset} of {partition} was processed {times} times"
                ));
            }
        }
        for start in &self.starts {
            let history = &self.committed[index(start.partition)];
            let at = |time: Duration| {
                let until = history.iter().take_while(|(since, _)| *since <= time);
                until.last().map_or(0, |(_, offset)| *offset)
            };
            let low = at(start.assigned.saturating_sub(NOTICED_WITHIN));
            let high = at(start.began + NOTICED_WITHIN);
            if !(low..=high).contains(&start.offset) {
                self.journal.violation(format_args!(
                    "{} began with offset {} of {} at {} ms; assigned since {} ms, committed was {low} to {high}",
                    start.member,
                    start.offset,
                    start.partition,
                    start.began.as_millis(),
                    start.assigned.as_millis(),
                ));
            }
        }
    }
}

impl Checker for GroupChecker {
    fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    fn ended(&mut self, member: &str, is_graceful: bool) {
        self.owners.ended(&mut self.journal, member, is_graceful);
    }
}

fn index(partition: i32) -> usize {
    usize::try_from(partition).unwrap_or(usize::MAX)
}
