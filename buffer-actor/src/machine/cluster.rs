//! Applies what other actors report about the cluster: looked-up positions, leader changes,
//! partition errors, recreated topics and a change of the cluster.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::partition::{Position, Validity};
use super::{BufferMachine, Effects};
use crate::error::PartitionError;
use crate::ids::{FetchEpoch, PartitionId};
use crate::messages::IdChange;
use crate::model::{CommittedOffset, Effect, Lookup, ResetTo, Sought};
use crate::recreation::{Recreation, Restart, Step, Trust};
use crate::shared::CommitBinding;

impl<D> BufferMachine<D> {
    /// Notes the leader epoch of a lookup's result, so that a later leader's log is validated
    /// against it even before a record was read. No election truncates a log below its start.
    pub(crate) fn position_epoch(&mut self, id: PartitionId, epoch: FetchEpoch, leader_epoch: i32) {
        if let Some(partition) = self.partitions.get_mut(id)
            && partition.epoch == epoch
            && matches!(partition.position, Position::Wanted(to) if to != ResetTo::Earliest)
        {
            partition.offset_epoch = Some(leader_epoch);
        }
    }

    /// Applies the results of offset lookups. A result is ignored unless its partition still waits
    /// for it.
    pub fn position_found(
        &mut self,
        found: impl IntoIterator<Item = (PartitionId, FetchEpoch, i64)>,
        effects: &mut Effects<D>,
    ) {
        for (id, epoch, offset) in found {
            let Some(partition) = self.partitions.get_mut(id) else {
                continue;
            };
            if partition.epoch != epoch || !matches!(partition.position, Position::Wanted(_)) {
                continue;
            }
            partition.position = Position::At(offset);
            partition.eager = true;
            effects.push(Effect::Position {
                partition: id,
                data_epoch: partition.data_epoch,
                offset: Some(offset),
                leader_epoch: partition.offset_epoch,
            });
            self.report_reset(id, offset, effects);
            self.check_partition(id);
        }
        self.settle(effects);
    }

    /// Applies the group's committed offsets to the partitions that still wait for them. A
    /// partition without a committed offset follows the reset policy.
    pub fn committed_found(
        &mut self,
        now: Instant,
        found: impl IntoIterator<Item = (PartitionId, FetchEpoch, Option<CommittedOffset>)>,
        effects: &mut Effects<D>,
    ) {
        let first = self.config.reset.first_position();
        let reset = self.config.reset.reset_position();
        for (id, epoch, committed) in found {
            let Some(partition) = self.partitions.get_mut(id) else {
                continue;
            };
            let waits = partition.position == Position::Committed && partition.data_epoch == epoch;
            if !waits && !mutated!(self, CommittedAfterSeek) {
                continue;
            }
            match committed.filter(|committed| committed.offset >= 0) {
                Some(CommittedOffset {
                    offset,
                    leader_epoch,
                }) => {
                    partition.position = Position::At(offset);
                    partition.is_from_commit.0 = true;
                    partition.offset_epoch = leader_epoch.filter(|epoch| *epoch >= 0);
                    partition.eager = true;
                    effects.push(Effect::Position {
                        partition: id,
                        data_epoch: partition.data_epoch,
                        offset: Some(offset),
                        leader_epoch: partition.offset_epoch,
                    });
                    self.validate(id, effects);
                    self.check_partition(id);
                }
                None => {
                    partition.start_without_offset(match committed {
                        Some(CommittedOffset::MISSING) => reset,
                        _ => first,
                    });
                    self.hold_start(id);
                    self.begin(now, id, effects);
                    self.notice_data(now, id, effects);
                }
            }
        }
        self.settle(effects);
    }

    /// Queues, for the application, a partition error that the metadata actor or the coordinator
    /// found. The sender repeats the error while its cause lasts.
    pub fn report_error(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        error: PartitionError,
        effects: &mut Effects<D>,
    ) {
        if let Some(id) = self.partitions.find(name) {
            // A failed offset lookup or validation is not reported if the partition no longer needs
            // its result, for example because a seek has set the position.
            if matches!(error, PartitionError::LookupFailed { .. }) && !self.awaits_lookup(id) {
                return;
            }
            self.report(id, error);
            self.notice_data(now, id, effects);
            self.settle(effects);
        }
    }

    fn awaits_lookup(&self, id: PartitionId) -> bool {
        self.partitions.get(id).is_some_and(|partition| {
            matches!(partition.position, Position::Wanted(_))
                || matches!(partition.validity, Validity::Asked { .. })
        })
    }

    /// Applies leader changes. Requests in flight to the old leaders become stale, but the records
    /// already fetched stay.
    pub fn leaders_changed(
        &mut self,
        moved: impl IntoIterator<Item = PartitionId>,
        effects: &mut Effects<D>,
    ) {
        for id in moved {
            let mut epoch = self.next_epoch();
            let known = self.partitions.get(id);
            // A leader change normally ends a partition's backoff. The exception is a partition
            // without a position under `auto.offset.reset=none`: its backoff timer makes `poll`
            // repeat that error, so it must keep running.
            let without_position =
                known.filter(|partition| partition.position == Position::Missing);
            let next_report = without_position.and_then(|partition| partition.backoff_until);
            if next_report.is_none() {
                self.end_backoff(id);
            }
            let Some(partition) = self.partitions.get_mut(id) else {
                continue;
            };
            if mutated!(self, MoveKeepsEpoch) {
                epoch = partition.epoch;
            }
            partition.invalidate_requests(epoch);
            partition.backoff_until = next_report;
            // A ListOffsets lookup in flight carries the previous fetch epoch, so its result will
            // be ignored. The lookup is therefore sent again, with the new epoch.
            if let Position::Wanted(to) = partition.position {
                effects.push(Effect::Lookup(Lookup {
                    partition: id,
                    name: partition.name.clone(),
                    epoch,
                    sought: Sought::End(to),
                }));
            }
            self.check_partition(id);
            self.read_from_leader(id, effects);
            // The planner's last partition list for the old leader still contains the partition.
            // Clearing the partition's node keeps it from being fetched there, until the planner
            // lists it for the new leader.
            self.set_home(id, None);
        }
        self.settle(effects);
    }

    /// Handles a change of the topic id of these partitions. Also returns those whose committed
    /// offsets are looked up again.
    pub(crate) fn topic_id_changed(
        &mut self,
        now: Instant,
        partitions: &[PartitionId],
        change: IdChange,
        binding: CommitBinding,
        effects: &mut Effects<D>,
    ) -> (Recreation, Vec<(PartitionId, Trust)>) {
        let mut assigned = partitions.iter().filter_map(|id| self.partitions.get(*id));
        let was_fetched = assigned.any(|partition| partition.high_watermark >= 0);
        let recreation = Recreation {
            change,
            was_fetched,
            binding,
        };
        let mut looked_up = Vec::new();
        let mut reset = Vec::new();
        for &id in partitions {
            match recreation.step(self.is_unfetched_commit(id)) {
                Step::Resume => {}
                Step::LookUpAgain(trust) => {
                    self.jump_partition(now, id, Position::Committed, None, effects);
                    looked_up.push((id, trust));
                }
                Step::Reset => reset.push(id),
            }
        }
        if reset.is_empty() {
            self.settle(effects);
        } else {
            self.topics_recreated(now, reset, effects);
        }
        (recreation, looked_up)
    }

    /// Starts all partitions again in another cluster, where their offsets may name other records.
    pub(crate) fn cluster_changed(
        &mut self,
        now: Instant,
        restart: Restart,
        effects: &mut Effects<D>,
    ) {
        let position = match restart {
            Restart::AtCommit => Position::Committed,
            Restart::AtLogStart => self.config.reset.reset_position(),
        };
        let all = Vec::from_iter(self.partitions.iter().map(|(id, _)| id));
        for id in all {
            self.jump_partition(now, id, position, None, effects);
        }
        self.notice_change(effects);
        self.settle(effects);
    }

    /// Whether the partition's position is the group's offset, and no Fetch has succeeded from
    /// there.
    fn is_unfetched_commit(&self, id: PartitionId) -> bool {
        self.partitions.get(id).is_some_and(|partition| {
            partition.high_watermark < 0
                && (partition.is_from_commit.0 || partition.position == Position::Committed)
        })
    }

    /// Resets the partitions of topics that were deleted and recreated under the same name
    /// (KIP-516). An offset of the old log means nothing in the new one, so the fetched records are
    /// dropped too.
    pub fn topics_recreated(
        &mut self,
        now: Instant,
        partitions: impl IntoIterator<Item = PartitionId>,
        effects: &mut Effects<D>,
    ) {
        for id in partitions {
            self.jump_partition(now, id, self.config.reset.reset_position(), None, effects);
            self.hold_start(id);
        }
        self.notice_change(effects);
        self.settle(effects);
    }
}
