//! The oracle: which records of one log a group must handle.
//!
//! A record is *owed* if a plain consumer that commits after each poll would deliver it however slow that consumer is. The oracle
//! derives this from the actions of producers, operators and listeners, and never from the processor's state.
//!
//! | event | effect |
//! |---|---|
//! | a record is produced | it is owed until a handler finishes it |
//! | the operator skips a record, or writes its dead letter | it counts as finished |
//! | records or their topic are deleted | they are excused |
//! | an operator commits offset `n` for the empty group | records before `n` are excused; the others are owed again |
//! | the committed offset is removed, under `earliest` | all retained records are owed again |
//! | a listener seeks to `n` | records before `n` are excused. That member owes the others while it owns the partition; after a graceful handover the group does |
//! | a listener seeks to the end; or, under `latest`, the offset is missing, records are deleted or the topic is recreated | the position may jump to the end at an unknown time. All records are excused until the group has [settled](Log::settled) |
//! | a commit by name, which may have been in flight when the topic was deleted, reaches the successor | records before the deleted log's end are excused |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::TopicPartition;

/// `auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reset {
    Earliest,
    Latest,
}

/// Commits for a deleted topic that no client can keep from its successor, because they name the topic.
#[derive(Clone, Copy)]
pub(super) struct StaleCommits {
    pub(super) until: Duration,
    /// The highest offset that they can carry.
    pub(super) end: i64,
}

/// One partition of one topic id.
pub(crate) struct Log {
    pub(crate) partition: TopicPartition,
    reset: Reset,
    is_recreated: bool,
    stale_commits: Option<StaleCommits>,
    start: i64,
    /// By offset, the number of calls that finished the record.
    finishes: Vec<u32>,
    owed: BTreeSet<i64>,
    /// By member, the records that it owes because of its seek.
    replays: BTreeMap<String, BTreeSet<i64>>,
    /// Every record before this offset has been excused at some time. It can exceed the end.
    excused_before: i64,
    may_jump_to_end: bool,
    committed: Option<i64>,
    is_disturbed: bool,
}

impl Log {
    /// An empty log for which the group has committed offset 0.
    pub(super) const fn new(partition: TopicPartition, reset: Reset) -> Self {
        Self {
            partition,
            reset,
            is_recreated: false,
            stale_commits: None,
            start: 0,
            finishes: Vec::new(),
            owed: BTreeSet::new(),
            replays: BTreeMap::new(),
            excused_before: 0,
            may_jump_to_end: false,
            committed: Some(0),
            is_disturbed: false,
        }
    }

    pub(super) fn recreated(
        partition: TopicPartition,
        reset: Reset,
        stale_commits: Option<StaleCommits>,
    ) -> Self {
        let mut log = Self::new(partition, reset);
        log.is_recreated = true;
        log.stale_commits = stale_commits;
        log.offset_removed();
        log
    }

    pub(crate) const fn start(&self) -> i64 {
        self.start
    }

    pub(crate) const fn end(&self) -> i64 {
        self.finishes.len() as i64
    }

    pub(crate) const fn committed(&self) -> Option<i64> {
        self.committed
    }

    /// Whether an operator or a seek has interfered, so that records may repeat and commits may go back.
    pub(crate) const fn is_disturbed(&self) -> bool {
        self.is_disturbed
    }

    pub(crate) const fn was_excused(&self, offset: i64) -> bool {
        offset < self.excused_before
    }

    pub(crate) fn produced(&mut self, count: usize) {
        let first = self.end().max(self.excused_before);
        self.finishes.resize(self.finishes.len() + count, 0);
        self.owed.extend(first..self.end());
        if self.may_jump_to_end {
            self.excuse_before(self.end());
        }
    }

    pub(crate) fn records_deleted(&mut self, start: i64) {
        self.start = start;
        self.excuse_before(start);
        self.may_reset();
    }

    pub(crate) fn offset_removed(&mut self) {
        self.committed = None;
        self.may_reset();
        self.owed.extend(self.retained_from(0));
    }

    pub(crate) fn offset_set(&mut self, offset: i64) {
        self.committed = Some(offset);
        self.excuse_before(offset);
        if offset < self.start {
            self.may_reset();
        }
        self.owed.extend(self.retained_from(offset));
    }

    /// The position may move forward to `offset`.
    pub(crate) fn excuse_before(&mut self, offset: i64) {
        self.is_disturbed = true;
        self.excused_before = self.excused_before.max(offset);
        for offsets in self.replays.values_mut().chain([&mut self.owed]) {
            *offsets = offsets.split_off(&offset);
        }
    }

    pub(crate) fn may_jump_to_end(&mut self) {
        self.may_jump_to_end = true;
        self.excuse_before(self.end());
    }

    fn may_reset(&mut self) {
        match self.reset {
            Reset::Earliest => self.is_disturbed = true,
            Reset::Latest => self.may_jump_to_end(),
        }
    }

    /// The records that a consumer at `offset` is certain to deliver.
    fn retained_from(&self, offset: i64) -> Range<i64> {
        let first = if self.may_jump_to_end {
            self.end()
        } else {
            offset.max(self.start)
        };
        first..self.end()
    }

    /// A member's seek to `offset` has completed.
    pub(crate) fn sought(&mut self, member: &str, offset: i64) {
        let offsets = self.retained_from(offset).collect();
        self.replays.insert(member.to_owned(), offsets);
    }

    /// A member no longer owns the partition. Its seek outlasts it only if it was certainly able to commit, which a member that
    /// still uses the predecessor's topic id is not.
    pub(super) fn released(&mut self, member: &str, is_graceful: bool) {
        let replay = self.replays.remove(member).unwrap_or_default();
        if is_graceful && !self.is_recreated {
            self.owed.extend(replay);
        }
    }

    /// The group is stable, and a plain consumer would have committed the end. No reset can be pending then, unless the owner's
    /// seek has left it before the log start.
    pub(super) fn settled(&mut self) {
        self.may_jump_to_end &= !self.replays.is_empty();
    }

    /// The record needs no further call.
    pub(super) fn dismissed(&mut self, member: &str, offset: i64) {
        self.owed.remove(&offset);
        if let Some(replay) = self.replays.get_mut(member) {
            replay.remove(&offset);
        }
    }

    /// Returns how often the record has been finished.
    pub(super) fn finished(&mut self, member: &str, offset: i64) -> u32 {
        self.dismissed(member, offset);
        let finishes = &mut self.finishes[offset as usize];
        *finishes += 1;
        *finishes
    }

    /// The broker has stored a member's commit.
    pub(super) fn commit(&mut self, offset: i64, now: Duration) -> Result<()> {
        let previous = self.committed.replace(offset);
        if let Some(stale) = self.stale_commits.filter(|stale| now <= stale.until) {
            self.excuse_before(stale.end);
        }
        ensure!(
            self.is_disturbed || previous <= Some(offset),
            "goes back from {previous:?}"
        );
        let first = self.owed.first().copied().unwrap_or(i64::MAX);
        ensure!(offset <= first, "passes the unfinished offset {first}");
        ensure!(
            self.may_jump_to_end || offset <= self.end().max(self.excused_before),
            "passes the log end {}",
            self.end()
        );
        Ok(())
    }

    /// The first record that is still owed.
    pub(super) fn first_owed(&self) -> Option<i64> {
        let sets = self.replays.values().chain([&self.owed]);
        sets.filter_map(BTreeSet::first).min().copied()
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let recreated = if self.is_recreated {
            " (recreated)"
        } else {
            ""
        };
        write!(f, "{}{recreated}", self.partition)
    }
}
