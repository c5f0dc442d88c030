//! The oracle of a pipeline. It compares the inputs with what a `read_committed` consumer receives and with the group's commits, and
//! sees none of the processor's state.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use consumer_app::processor::Order;
use test_broker::{OwnedRecord, TestBroker};

use super::Checker;
use super::journal::Journal;

pub(crate) const INPUT: (&str, i32) = ("t", 4);
pub(crate) const OUTPUTS: [(&str, i32); 2] = [("a", 3), ("b", 2)];
pub(crate) const DEAD_LETTERS: (&str, i32) = ("dead", 2);

/// The keys of inputs and their outputs, with the Java client's `Utils.murmur2` of each.
pub(crate) const KEYS: [(&[u8], u32); 7] = [
    (b"", 0x106e_08d9),
    (b"a", 0xa2d0_b27c),
    (b"ab", 0x12d8_262a),
    (b"abc", 0x1c94_221b),
    (b"abcd", 0xb11a_b5f4),
    (b"order-12345", 0x97d9_69a9),
    (b"\xff\xfe\x80", 0xf66b_8283),
];

/// The header of an output that holds its [`Tag`].
pub(crate) const TAG: &str = "tag";

/// What is at an offset of the input topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input {
    /// An index into [`KEYS`].
    pub(crate) key: usize,
    /// The number of outputs that a handler returns, at most three.
    pub(crate) outputs: usize,
    /// The size of each output's value.
    pub(crate) size: usize,
    pub(crate) fate: Fate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Written,
    /// Every call fails.
    Poison,
    /// The broker rejects the output with this index.
    Oversized(usize),
    /// A marker or an aborted record, which no handler may receive.
    Hidden,
}

/// The origin of an output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tag {
    pub(crate) partition: usize,
    pub(crate) offset: usize,
    pub(crate) index: usize,
    /// Unique to a handler call.
    pub(crate) call: usize,
}

impl Tag {
    /// An index into [`OUTPUTS`]. The first and the third output of an input share a topic.
    pub(crate) const fn topic(self) -> usize {
        (self.offset + self.index) % OUTPUTS.len()
    }

    pub(crate) fn encode(self) -> String {
        format!(
            "{} {} {} {}",
            self.partition, self.offset, self.index, self.call
        )
    }

    fn of(record: &OwnedRecord) -> Option<Self> {
        let mut fields = header(record, TAG)?.split(' ');
        let mut next = || fields.next()?.parse().ok();
        Some(Self {
            partition: next()?,
            offset: next()?,
            index: next()?,
            call: next()?,
        })
    }
}

fn header<'a>(record: &'a OwnedRecord, name: &str) -> Option<&'a str> {
    str::from_utf8(record.headers().last(name)?.value()?).ok()
}

/// What a run promises.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) order: Order,
    /// An input's outputs or its dead letter become visible in one step with its commit.
    pub(crate) is_atomic: bool,
    pub(crate) may_repeat: bool,
    pub(crate) may_list_ranges: bool,
}

/// What is visible of one input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Visible {
    /// The copies of each output.
    outputs: [u32; 3],
    letters: u32,
    call: Option<usize>,
}

/// A partition's committed offset, and the finished ranges after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Commit {
    offset: usize,
    ranges: Vec<Range<usize>>,
}

impl Commit {
    /// Decodes the metadata as `docs/decisions/processor.md` specifies it.
    fn decode(offset: i64, metadata: &str) -> Option<Self> {
        let mut commit = Self {
            offset: offset.try_into().ok()?,
            ranges: Vec::new(),
        };
        if metadata.is_empty() {
            return Some(commit);
        }
        let bytes = URL_SAFE_NO_PAD
            .decode(metadata.strip_prefix("done.v1:")?)
            .ok()?;
        let (fields, _checksum) = bytes.split_last_chunk::<4>()?;
        let varint = |bytes: &[u8]| {
            bytes
                .iter()
                .rfold(0, |high, low| high << 7 | usize::from(low & 0x7f))
        };
        // The first field is a leader epoch.
        let mut runs = fields
            .split_inclusive(|byte| *byte < 0x80)
            .map(varint)
            .skip(1);
        let mut end = commit.offset;
        while let Some(unfinished) = runs.next() {
            let start = end + unfinished;
            end = start + runs.next()?;
            commit.ranges.push(start..end);
        }
        Some(commit)
    }

    fn contains(&self, offset: usize) -> bool {
        offset < self.offset || self.ranges.iter().any(|range| range.contains(&offset))
    }
}

/// The first violated rule.
type Verdict<T = ()> = Result<T, String>;

pub(crate) struct PipelineChecker {
    pub(crate) journal: Journal,
    rules: Rules,
    /// By partition and offset.
    pub(crate) inputs: Vec<Vec<Input>>,
    commits: Vec<Commit>,
    calls: usize,
    /// No handler is slow.
    pub(crate) is_fast: bool,
    /// An InitProducerId request has been delayed, an id has expired or an abort has been rejected. A static member cannot always tell
    /// these from a successor.
    pub(crate) may_be_fenced: bool,
    /// A new group coordinator knows only the last completed rebalance, in which a static member's predecessor may hold its id.
    pub(crate) has_new_coordinator: bool,
}

impl Checker for PipelineChecker {
    fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    fn ended(&mut self, member: &str, _: bool) {
        self.journal.note(format_args!("{member} has ended"));
    }
}

impl PipelineChecker {
    pub(crate) fn new(rules: Rules) -> Self {
        Self {
            journal: Journal::default(),
            rules,
            inputs: vec![Vec::new(); INPUT.1 as usize],
            commits: vec![Commit::default(); INPUT.1 as usize],
            calls: 0,
            is_fast: false,
            may_be_fenced: false,
            has_new_coordinator: false,
        }
    }

    /// Returns the record's input, and a number for this call.
    pub(crate) fn called(
        &mut self,
        member: &str,
        partition: usize,
        offset: usize,
    ) -> (Input, usize) {
        self.calls += 1;
        let (input, call) = (self.inputs[partition][offset], self.calls);
        let line = format_args!("{member} handles {partition}@{offset} in call {call}");
        match input.fate {
            Fate::Hidden => self
                .journal
                .violation(format_args!("{line}, which is aborted")),
            _ => self.journal.note(line),
        }
        (input, call)
    }

    /// Reads the group's commits. Transactions must never retract one, because its outputs would be written again.
    pub(crate) fn read_commits(&mut self, broker: &TestBroker, group: &str) -> Verdict {
        for (name, stored) in broker.committed_offsets(group) {
            let partition = name.partition() as usize;
            let commit = Commit::decode(stored.offset, &stored.metadata)
                .ok_or_else(|| format!("{name} has the unreadable commit {stored:?}"))?;
            let previous = &self.commits[partition];
            if commit == *previous {
                continue;
            }
            let line = format_args!("{name} has moved from {previous:?} to {commit:?}");
            let mut offsets = commit.offset..self.inputs[partition].len();
            let is_retracted =
                offsets.any(|offset| previous.contains(offset) && !commit.contains(offset));
            let has_ranges = !commit.ranges.is_empty();
            if (is_retracted && self.rules.is_atomic) || (has_ranges && !self.rules.may_list_ranges)
            {
                return Err(line.to_string());
            }
            self.journal.note(line);
            self.journal
                .reach_if(has_ranges && self.rules.is_atomic, "an out-of-order commit");
            self.commits[partition] = commit;
        }
        Ok(())
    }

    /// Each partition that is not committed to its end, with its committed offset and that end.
    pub(crate) fn arrears(&self) -> Vec<(usize, usize, usize)> {
        let partitions = self.commits.iter().zip(&self.inputs).enumerate();
        partitions
            .map(|(partition, (commit, inputs))| (partition, commit.offset, inputs.len()))
            .filter(|(_, committed, end)| committed != end)
            .collect()
    }

    pub(crate) fn has_ranges(&self) -> bool {
        self.commits.iter().any(|commit| !commit.ranges.is_empty())
    }

    /// Checks every input. An open transaction hides the committed records after it, so only without one can any be missed.
    pub(crate) fn audit(&mut self, broker: &TestBroker, group: &str) -> Verdict {
        let is_complete = !has_open_transaction(broker);
        self.read_commits(broker, group)?;
        let visible = self.read_outputs(broker)?;
        for (partition, inputs) in self.inputs.iter().enumerate() {
            for (offset, input) in inputs.iter().enumerate() {
                let (found, is_committed) = (
                    visible[partition][offset],
                    self.commits[partition].contains(offset),
                );
                if let Some(fault) = self.judge(input, found, is_committed, is_complete) {
                    return Err(format!(
                        "{partition}@{offset} {fault}: {input:?}, {found:?}"
                    ));
                }
                let is_oversized = matches!(input.fate, Fate::Oversized(_));
                self.journal.reach_if(
                    is_oversized && found.letters > 0 && self.rules.is_atomic,
                    "an oversized output in a transaction",
                );
                self.journal
                    .reach_if(found.outputs[0] > 1, "a duplicate without transactions");
            }
        }
        Ok(())
    }

    fn judge(
        &self,
        input: &Input,
        found: Visible,
        is_committed: bool,
        is_complete: bool,
    ) -> Option<&'static str> {
        let (outputs, letters) = match input.fate {
            Fate::Written => (input.outputs, 0),
            Fate::Poison | Fate::Oversized(_) => (0, 1),
            Fate::Hidden => (0, 0),
        };
        // Without a transaction, the other outputs of an oversized one may be written.
        let allowed = match input.fate {
            Fate::Oversized(_) if !self.rules.is_atomic => input.outputs,
            _ => outputs,
        };
        let is_missing = found.outputs[..outputs].contains(&0) || found.letters < letters;
        let is_repeated = found.letters > 1 || found.outputs.iter().any(|copies| *copies > 1);
        if found.outputs[allowed..].iter().any(|copies| *copies > 0)
            || (found.letters > 0 && letters == 0)
        {
            Some("has a record that it must not have")
        } else if is_repeated && !self.rules.may_repeat {
            Some("is written twice")
        } else if is_missing && is_committed && is_complete {
            Some("is committed without its records")
        } else if found != Visible::default() && !is_committed && self.rules.is_atomic {
            Some("is written without its commit")
        } else {
            None
        }
    }

    /// Counts the visible records by input, and checks the place of each.
    fn read_outputs(&self, broker: &TestBroker) -> Verdict<Vec<Vec<Visible>>> {
        let of_partition = |inputs: &Vec<_>| vec![Visible::default(); inputs.len()];
        let mut visible: Vec<_> = self.inputs.iter().map(of_partition).collect();
        let unreadable = |error: test_broker::Error| error.to_string();
        let partitions =
            |(topic, count)| (0..count).map(move |partition| (topic, partition, count));
        for (topic, partition, count) in OUTPUTS.into_iter().flat_map(partitions) {
            let mut latest = BTreeMap::new();
            for record in broker
                .partition_records(topic, partition)
                .map_err(unreadable)?
            {
                let tag = Tag::of(&record).ok_or("an output has no tag")?;
                let (input, found) = (
                    self.inputs[tag.partition][tag.offset],
                    &mut visible[tag.partition][tag.offset],
                );
                let (key, hash) = KEYS[input.key];
                let offset = record.offset();
                let fault = |fault| Err(format!("{tag:?} at {topic}-{partition}@{offset} {fault}"));
                if topic != OUTPUTS[tag.topic()].0
                    || partition != (hash.cast_signed() & i32::MAX) % count
                {
                    return fault("is not in the partition that Java chooses");
                }
                if record.key().is_none_or(|own| own != key)
                    || record.value().is_none_or(|own| own.len() != input.size)
                {
                    return fault("has the wrong key or value");
                }
                if *found.call.get_or_insert(tag.call) != tag.call && self.rules.is_atomic {
                    return fault("comes from a second call");
                }
                found.outputs[tag.index] += 1;
                let sequence = match self.rules.order {
                    Order::Partition => 0,
                    Order::Unordered => tag.offset,
                    _ => input.key,
                };
                // A duplicate may come at any time, and so may what remains of a rejected input.
                if found.outputs[tag.index] == 1 && input.fate == Fate::Written {
                    let position = (tag.offset, tag.index);
                    if latest.insert((tag.partition, sequence), position) > Some(position) {
                        return fault("follows a later output");
                    }
                }
            }
        }
        for letter in broker.records(DEAD_LETTERS.0).map_err(unreadable)? {
            let number = |name| header(&letter, name)?.parse::<usize>().ok();
            let origin = number("__dlq.errors.partition").zip(number("__dlq.errors.offset"));
            let (partition, offset) = origin.ok_or("a dead letter lacks its origin")?;
            visible[partition][offset].letters += 1;
        }
        Ok(visible)
    }
}

pub(crate) fn has_open_transaction(broker: &TestBroker) -> bool {
    broker.transactions().iter().any(|id| id.state.is_open())
}
