//! Compares a partition's commits with a plain model, under random deliveries, stores, seeks and
//! late responses.
//!
//! The model has a list of the delivered records, and the offset that the application wants the
//! group to have. It does not know which commits are needed, and checks only what they carry and
//! where the group ends up.

use std::collections::VecDeque;

use fastrand::Rng;
use kafka_types::TopicPartition;

use super::*;
use crate::shared::SharedState;

const LOG_END: i64 = 24;

/// The leader epoch of the record at `offset`.
const fn epoch_of(offset: i64) -> i32 {
    (offset / 5) as i32
}

struct Model {
    state: PartitionState,
    mode: (Store, CommitRules),
    data_epoch: FetchEpoch,
    position: Option<i64>,
    /// The target of a seek whose lookup has not ended.
    lookup: Option<i64>,
    /// The offset of each delivered record before the position, with the epoch in which its poll
    /// ended.
    delivered: Vec<(i64, i32)>,
    /// The position at the latest request for more records.
    processed: Option<i64>,
    wanted: Option<i64>,
    /// Whether the group may have had `wanted` before a seek back, after which no commit has to
    /// carry the seek's target.
    is_optional: bool,
    was_acknowledged: bool,
    in_flight: VecDeque<i64>,
    group: Option<i64>,
}

impl Model {
    fn new(mode: (Store, CommitRules)) -> Self {
        let state = SharedState::default().partition(TopicPartition::new("t", 0));
        state.lock().store = mode.0;
        state.lock().rules = mode.1;
        let mut model = Self {
            state,
            mode,
            data_epoch: FetchEpoch(0),
            position: None,
            lookup: None,
            delivered: Vec::new(),
            processed: None,
            wanted: None,
            is_optional: false,
            was_acknowledged: false,
            in_flight: VecDeque::new(),
            group: None,
        };
        model.jump(Some(0));
        model
    }

    fn want(&mut self, offset: Option<i64>) {
        self.wanted = offset;
        self.is_optional = false;
        self.was_acknowledged = false;
    }

    fn poll(&mut self, count: i64) {
        self.state.process();
        self.processed = self.position;
        let Some(from) = self.position.filter(|from| from + count <= LOG_END) else {
            return;
        };
        let next = from + count;
        assert!(
            self.state
                .give(self.data_epoch, next, Some(epoch_of(next - 1)))
        );
        self.delivered
            .extend((from..next).map(|offset| (offset, epoch_of(next - 1))));
        self.position = Some(next);
        if self.mode.0 == Store::Automatic {
            self.want(self.position);
        }
    }

    fn store(&mut self, offset: i64) {
        let is_stored = self.state.store(CommittedOffset {
            offset,
            leader_epoch: None,
        });
        assert_eq!(is_stored, Some(offset) <= self.position);
        if is_stored {
            self.want(Some(offset));
        }
    }

    /// The coordinator sees the commit only after the application's `later_store`.
    fn commit_explicitly(&mut self, offset: i64, later_store: Option<i64>) {
        self.state.announce_explicit_commit();
        self.want((Some(offset) <= self.position).then_some(offset));
        if let Some(later) = later_store {
            self.store(later);
        }
        self.state.begin_explicit_commit(CommittedOffset {
            offset,
            leader_epoch: None,
        });
        self.in_flight.push_back(offset);
    }

    fn seek(&mut self, to: SeekTo) {
        self.state.begin_seek(to);
        match to {
            SeekTo::Offset(offset) => self.jump(Some(offset)),
            SeekTo::End(ResetTo::Latest) => {
                self.jump(None);
                self.lookup = Some(LOG_END);
            }
            _ => {
                self.jump(None);
                self.lookup = Some(0);
                self.want(None);
            }
        }
    }

    fn jump(&mut self, to: Option<i64>) {
        self.data_epoch.0 += 1;
        self.state.jump(self.data_epoch, to, None);
        self.position = to;
        self.processed = to;
        self.lookup = None;
        // A lookup may lead into another log.
        let end = to.unwrap_or(0);
        self.delivered.retain(|(offset, _)| *offset < end);
        if self.mode == (Store::Automatic, CommitRules::Java) {
            self.want(to);
        } else if to.is_some() && to < self.wanted {
            self.wanted = to;
            self.is_optional |= self.was_acknowledged;
        }
    }

    fn commit(&mut self) {
        self.processed = self.position;
        self.send(self.state.begin_commit(), self.wanted);
    }

    fn commit_automatically(&mut self) {
        let expected = match (self.mode.0, self.processed) {
            (Store::Automatic, Some(_)) => self.wanted.min(self.processed),
            _ => self.wanted,
        };
        self.send(self.state.auto_commit_offset(), expected);
    }

    fn send(&mut self, commit: Option<CommittedOffset>, expected: Option<i64>) {
        let Some(commit) = commit else {
            let is_needed = expected.is_some() && self.group != self.wanted && !self.is_optional;
            return assert!(
                !is_needed,
                "{expected:?} is omitted, but the group has {:?}",
                self.group
            );
        };
        assert_eq!(Some(commit.offset), expected);
        let record = commit.offset - 1;
        match self.delivered.iter().find(|(offset, _)| *offset == record) {
            Some((_, epoch)) => assert_eq!(commit.leader_epoch, Some(*epoch)),
            // An earlier epoch would make the log seem truncated.
            None => assert!(commit.leader_epoch.is_none_or(|it| it >= epoch_of(record))),
        }
        self.in_flight.push_back(commit.offset);
    }

    fn succeed(&mut self) {
        if let Some(offset) = self.in_flight.pop_front() {
            self.group = Some(offset);
            self.was_acknowledged |= self.group == self.wanted;
            self.state.end_commit(offset);
        }
    }

    fn step(&mut self, rng: &mut Rng) {
        // Few distinct offsets let overlapping commits have equal ones.
        let mut offset = || 3 * rng.i64(0..5);
        let (one, other) = (offset(), offset());
        let stores = self.mode.0 == Store::Manual;
        match rng.u8(0..20) {
            0..3 if stores => self.store(one),
            3 if stores => self.commit_explicitly(one, rng.bool().then_some(other)),
            4 => self.seek(SeekTo::Offset(one)),
            5 if rng.bool() => self.seek(SeekTo::End(ResetTo::Latest)),
            5 => self.seek(SeekTo::End(ResetTo::Earliest)),
            6..9 if self.lookup.is_some() => self.jump(self.lookup),
            9..11 => self.commit(),
            11..13 => self.commit_automatically(),
            13..16 => self.succeed(),
            // The oldest commit fails.
            16 => _ = self.in_flight.pop_front(),
            _ => self.poll(rng.i64(1..=6)),
        }
    }
}

#[test]
fn commits_carry_the_latest_progress_with_its_leader_epoch() {
    for store in [Store::Automatic, Store::Manual] {
        for rules in [CommitRules::Java, CommitRules::Librdkafka] {
            for seed in 0..2000 {
                let run = || {
                    let (mut model, mut rng) = (Model::new((store, rules)), Rng::with_seed(seed));
                    (0..60).for_each(|_| model.step(&mut rng));
                    model.commit();
                    while !model.in_flight.is_empty() {
                        model.succeed();
                    }
                    model.commit();
                    model.succeed();
                    if model.mode != (Store::Automatic, CommitRules::Java) {
                        assert_eq!(model.state.begin_commit(), None, "an offset stays pending");
                    }
                };
                assert!(
                    std::panic::catch_unwind(run).is_ok(),
                    "{store:?}, {rules:?}, seed {seed}"
                );
            }
        }
    }
}
