//! The assignments, positions and commits that the events of consumers imply, and the rules that
//! every event must keep.
//!
//! A consumer must read only its own partitions, without a gap or a repeat and never before the
//! committed offset, and must not commit past its position.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use crate::events::{Commit, ConsumerEvent, OffsetRange};
use crate::members::Ledger;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    /// KIP-848.
    Consumer,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MemberLedger {
    /// Whether it has received an assignment, and no classic rebalance has revoked partitions
    /// since.
    pub(crate) is_joined: bool,
    /// The number of `partitions_assigned` events of all its processes.
    pub(crate) assignments: u32,
    /// The number of `partitions_revoked` events of all its processes.
    pub(crate) revocations: u32,
    partitions: BTreeSet<i32>,
    positions: BTreeMap<i32, i64>,
}

#[derive(Debug)]
pub(crate) struct ConsumerLedger {
    pub(crate) protocol: Protocol,
    pub(crate) members: Vec<MemberLedger>,
    /// The records that all members have received, including duplicates.
    pub(crate) consumed: i64,
    /// The position of each partition's latest consumer.
    pub(crate) positions: BTreeMap<i32, i64>,
    pub(crate) commits: BTreeMap<i32, i64>,
    /// The first partition that was assigned while another member still had it.
    pub(crate) first_overlap: Option<i32>,
    /// The first offset and the next position of every poll, by partition.
    polls: BTreeMap<i32, BTreeSet<(i64, i64)>>,
}

impl ConsumerLedger {
    pub(crate) fn new(protocol: Protocol, members: usize) -> Self {
        Self {
            protocol,
            members: vec![MemberLedger::default(); members],
            consumed: 0,
            positions: BTreeMap::new(),
            commits: BTreeMap::new(),
            first_overlap: None,
            polls: BTreeMap::new(),
        }
    }

    pub(crate) fn joined(&self) -> usize {
        self.members
            .iter()
            .filter(|member| member.is_joined)
            .count()
    }

    /// The number of assignments, summed over the members. A rebalance increases it.
    pub(crate) fn assignments(&self) -> u32 {
        self.members.iter().map(|member| member.assignments).sum()
    }

    pub(crate) fn owner(&self, partition: i32) -> Option<usize> {
        let mut members = self.members.iter();
        members.position(|member| member.partitions.contains(&partition))
    }

    /// Whether each partition of the topic has exactly one owner.
    pub(crate) fn is_assignment_valid(&self, partitions: i32) -> bool {
        let owned = self.members.iter().flat_map(|member| &member.partitions);
        let mut owned = Vec::from_iter(owned.copied());
        owned.sort_unstable();
        owned.into_iter().eq(0..partitions)
    }

    /// Checks that some member has received each offset from 0 on. This finds a gap between two
    /// owners of a partition.
    pub(crate) fn ensure_no_gap(&self) -> Result<()> {
        for (partition, polls) in &self.polls {
            let mut position = 0;
            for &(first, next) in polls {
                ensure!(
                    first <= position,
                    "the group lost records of partition {partition}: it skipped from offset {position} to {first}"
                );
                position = position.max(next);
            }
        }
        Ok(())
    }

    fn assign(&mut self, member: usize, partition: i32) {
        if self.owner(partition).is_some_and(|owner| owner != member) {
            self.first_overlap.get_or_insert(partition);
        }
        self.members[member].partitions.insert(partition);
    }

    fn revoke(&mut self, member: usize, partition: i32) -> Result<()> {
        let member = &mut self.members[member];
        member.positions.remove(&partition);
        // A KIP-848 member that closes during a reconciliation may report a partition again.
        ensure!(
            member.partitions.remove(&partition) || self.protocol == Protocol::Consumer,
            "partition {partition} was revoked, but not assigned"
        );
        Ok(())
    }

    fn consume(&mut self, member: usize, range: &OffsetRange) -> Result<()> {
        let (partition, first, next) = (range.partition, range.min_offset, range.max_offset + 1);
        let member = &mut self.members[member];
        ensure!(
            member.partitions.contains(&partition),
            "it consumed partition {partition}, which it does not own"
        );
        if let Some(position) = member.positions.insert(partition, next) {
            ensure!(
                first <= position,
                "it skipped from offset {position} to {first}"
            );
            ensure!(
                first >= position,
                "it went back from offset {position} to {first}"
            );
        }
        if let Some(&committed) = self.commits.get(&partition) {
            ensure!(
                first >= committed,
                "it consumed offset {first}, which is before the committed offset {committed}"
            );
        }
        self.positions.insert(partition, next);
        self.polls
            .entry(partition)
            .or_default()
            .insert((first, next));
        Ok(())
    }

    fn commit(&mut self, member: usize, &Commit { partition, offset }: &Commit) -> Result<()> {
        let member = &self.members[member];
        ensure!(
            member.partitions.contains(&partition),
            "it committed partition {partition}, which it does not own"
        );
        for positions in [&member.positions, &self.positions] {
            let position = positions.get(&partition);
            ensure!(
                position.is_some_and(|position| offset <= *position),
                "it committed offset {offset}, which is beyond the position {position:?}"
            );
        }
        self.commits.insert(partition, offset);
        Ok(())
    }
}

impl Ledger for ConsumerLedger {
    type Event = ConsumerEvent;

    fn apply(&mut self, index: usize, event: ConsumerEvent) -> Result<()> {
        let member = &mut self.members[index];
        match event {
            ConsumerEvent::PartitionsAssigned { partitions } => {
                member.assignments += 1;
                member.is_joined = true;
                for assigned in partitions {
                    self.assign(index, assigned.partition);
                }
            }
            ConsumerEvent::PartitionsRevoked { partitions } => {
                member.revocations += 1;
                // A KIP-848 member continues with its other partitions, and may receive no further
                // assignment.
                member.is_joined &= self.protocol == Protocol::Consumer;
                for revoked in partitions {
                    self.revoke(index, revoked.partition)?;
                }
            }
            ConsumerEvent::RecordsConsumed { count, partitions } => {
                ensure!(member.is_joined, "it consumed records before it had joined");
                self.consumed += count;
                for range in &partitions {
                    self.consume(index, range)?;
                }
            }
            ConsumerEvent::OffsetsCommitted { success, offsets } if success => {
                for commit in &offsets {
                    self.commit(index, commit)?;
                }
            }
            ConsumerEvent::OffsetsCommitted { .. } | ConsumerEvent::Other => {}
        }
        Ok(())
    }

    fn remove(&mut self, member: usize) {
        let member = &mut self.members[member];
        member.is_joined = false;
        member.partitions.clear();
        member.positions.clear();
    }
}
