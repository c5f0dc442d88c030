//! Checks the order of handler calls across the members of a group.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

/// A handler call.
#[derive(Debug, Clone, Copy)]
pub struct Call {
    /// The member that makes it.
    pub member: u64,
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// Identifies the record's key. Records of a partition with the same key must be handled in
    /// order.
    pub key: i64,
}

/// Receives the events of all members in their real order. Each method returns the violation that
/// its event reveals:
///
/// - a record starts before every earlier record of its key has finished in some member;
/// - a member runs one key twice at once;
/// - a member goes back in a key without a new assignment, so redelivered records are ordered too.
#[derive(Debug, Default)]
pub struct KeyOrder(BTreeMap<i32, BTreeMap<i64, KeyState>>);

#[derive(Debug, Default)]
struct KeyState {
    highest_started: i64,
    finished: BTreeSet<i64>,
    running: BTreeSet<u64>,
    /// By member: the lowest offset that it may start.
    next: BTreeMap<u64, i64>,
}

impl KeyOrder {
    /// A partition was assigned to a member, which may now repeat records.
    pub fn assigned(&mut self, member: u64, partition: i32) {
        for key in self.0.entry(partition).or_default().values_mut() {
            key.next.remove(&member);
        }
    }

    /// A call has started.
    pub fn started(&mut self, call: Call) -> Result<()> {
        let key = self.key(call);
        key.highest_started = key.highest_started.max(call.offset);
        ensure!(
            key.running.insert(call.member),
            "{call:?} overlaps a call for the same key"
        );
        let next = key.next.insert(call.member, call.offset).unwrap_or(0);
        ensure!(
            next <= call.offset,
            "{call:?} started after the member had reached {next}"
        );
        Ok(())
    }

    /// A call has failed or was cancelled.
    pub fn aborted(&mut self, call: Call) {
        self.key(call).running.remove(&call.member);
    }

    /// A call has finished its record.
    pub fn finished(&mut self, call: Call) -> Result<()> {
        let key = self.key(call);
        key.running.remove(&call.member);
        key.next.insert(call.member, call.offset + 1);
        let (is_repeat, highest) = (!key.finished.insert(call.offset), key.highest_started);
        ensure!(
            is_repeat || highest == call.offset,
            "{call:?} was overtaken by {highest}"
        );
        Ok(())
    }

    fn key(&mut self, call: Call) -> &mut KeyState {
        self.0
            .entry(call.partition)
            .or_default()
            .entry(call.key)
            .or_default()
    }
}

#[test]
fn each_rule_is_enforced() -> Result<()> {
    let call = |member, offset| Call {
        member,
        partition: 0,
        offset,
        key: 0,
    };
    let mut order = KeyOrder::default();
    order.started(call(1, 0))?;
    order.started(call(2, 1))?;
    assert!(order.started(call(2, 2)).is_err(), "overlap");
    assert!(order.finished(call(1, 0)).is_err(), "overtaken");
    assert!(order.started(call(1, 0)).is_err(), "going back");
    order.finished(call(1, 0))?;
    order.assigned(1, 0);
    order.started(call(1, 0))
}
