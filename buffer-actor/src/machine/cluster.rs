//! Applies what other actors report about the cluster: looked-up positions, leader changes, partition errors and
//! recreated topics.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::partition::{Position, Validity};
use super::{BufferMachine, Effects};
use crate::error::PartitionError;
use crate::ids::{FetchEpoch, PartitionId};
use crate::messages::IdChange;
use crate::model::{CommittedOffset, Effect, Item, Lookup, ResetPolicy, ResetTo, Sought};
use crate::shared::CommitBinding;

/// What the caller must do after a change of a topic's id.
#[derive(Debug)]
pub(crate) struct NewTopicId {
    /// The reset policy may skip records of the new topic, so the application must get an error.
    pub(crate) may_skip: bool,
    /// The consumer may have read the deleted topic, so the offsets that it knows from there are stale.
    pub(crate) was_read: bool,
    /// The partitions whose committed offsets are being looked up again, and are bound to the new topic.
    pub(crate) resumed: Vec<PartitionId>,
}

impl<D> BufferMachine<D> {
    /// Notes the leader epoch of a lookup's result, so that a later leader's log is validated against it even before a record
    /// was read. No election truncates a log below its start.
    pub(crate) fn position_epoch(&mut self, id: PartitionId, epoch: FetchEpoch, leader_epoch: i32) {
        if let Some(partition) = self.partitions.get_mut(id)
            && partition.epoch == epoch
            && matches!(partition.position, Position::Wanted(to) if to != ResetTo::Earliest)
        {
            partition.offset_epoch = Some(leader_epoch);
        }
    }

    /// Applies the results of offset lookups. A result is ignored unless its partition still waits for it.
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
            self.check_partition(id);
        }
        self.settle(effects);
    }

    /// Applies the group's committed offsets to the partitions that still wait for them. A partition without a
    /// committed offset follows the reset policy.
    pub fn committed_found(
        &mut self,
        now: Instant,
        found: impl IntoIterator<Item = (PartitionId, FetchEpoch, Option<CommittedOffset>)>,
        effects: &mut Effects<D>,
    ) {
        let (first, reset) = (self.first_position(), self.reset_position());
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
                    partition.position = match committed {
                        Some(CommittedOffset::MISSING) => reset,
                        _ => first,
                    };
                    self.hold_start(id);
                    self.begin(now, id, effects);
                    self.notice_data(now, id, effects);
                }
            }
        }
        self.settle(effects);
    }

    /// Queues, for the application, a partition error that the metadata actor or the coordinator found. The sender
    /// repeats the error while its cause lasts.
    pub fn report_error(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        error: PartitionError,
        effects: &mut Effects<D>,
    ) {
        if let Some(id) = self.partitions.find(name) {
            // A failed offset lookup or validation is not reported if the partition no longer needs its result, for
            // example because a seek has set the position.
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
                || matches!(partition.validity, Validity::Asked(_))
        })
    }

    /// Applies leader changes. Requests in flight to the old leaders become stale, but the records already fetched
    /// stay.
    pub fn leaders_changed(
        &mut self,
        moved: impl IntoIterator<Item = PartitionId>,
        effects: &mut Effects<D>,
    ) {
        for id in moved {
            let mut epoch = self.next_epoch();
            let known = self.partitions.get(id);
            // A leader change normally ends a partition's backoff. The exception is a partition without a position
            // under `auto.offset.reset=none`: its backoff timer makes `poll` repeat that error, so it must keep
            // running.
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
            // A ListOffsets lookup in flight carries the previous fetch epoch, so its result will be ignored. The
            // lookup is therefore sent again, with the new epoch.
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
            // The planner's last partition list for the old leader still contains the partition. Clearing the
            // partition's node keeps it from being fetched there, until the planner lists it for the new leader.
            self.set_home(id, None);
        }
        self.settle(effects);
    }

    /// Handles a change of the topic id of these partitions.
    pub(crate) fn topic_id_changed(
        &mut self,
        now: Instant,
        mut partitions: Vec<PartitionId>,
        change: IdChange,
        binding: CommitBinding,
        effects: &mut Effects<D>,
    ) -> NewTopicId {
        let mut assigned = partitions.iter().filter_map(|id| self.partitions.get(*id));
        let was_fetched = assigned.any(|partition| partition.high_watermark >= 0);
        let is_unread = change == IdChange::AroundAssignment && !was_fetched;
        let keeps_positions = self.keeps_positions();
        // Another member may have committed to the new topic before this one learned of it, and a reset would repeat
        // those records. But an offset that was committed by name may be one of the deleted topic, and skip records.
        let may_resume = is_unread || (binding == CommitBinding::ById && !keeps_positions);
        let is_at_commit = |id: &mut PartitionId| may_resume && self.is_unfetched_commit(*id);
        let mut resumed = Vec::from_iter(partitions.extract_if(.., is_at_commit));
        // The first lookup may have returned an offset just before the coordinator deleted it with its topic.
        for id in &resumed {
            self.jump_partition(now, *id, Position::Committed, None, effects);
        }
        if is_unread {
            self.settle(effects);
        } else if keeps_positions {
            // With `auto.offset.reset=latest` the position is kept. That skips no more records than a reset to the log
            // end would, and skips none after a failover to a standby cluster with the same offsets.
            for id in partitions {
                self.forget_leader_epochs(id);
            }
            self.settle(effects);
        } else {
            self.topics_recreated(now, partitions, effects);
        }
        resumed.retain(|_| binding == CommitBinding::ById);
        let may_skip = keeps_positions || matches!(self.config.reset, ResetPolicy::Since(_));
        NewTopicId {
            may_skip: may_skip && !is_unread,
            was_read: !is_unread,
            resumed,
        }
    }

    /// Whether offsets of a former topic stay in use, because the reset policy would skip at least as many records.
    pub(crate) fn keeps_positions(&self) -> bool {
        self.config.reset == ResetPolicy::Latest
    }

    /// Whether the partition's position is the group's offset, and no Fetch has succeeded from there.
    fn is_unfetched_commit(&self, id: PartitionId) -> bool {
        self.partitions.get(id).is_some_and(|partition| {
            partition.high_watermark < 0
                && (partition.is_from_commit.0 || partition.position == Position::Committed)
        })
    }

    /// Clears the leader epochs recorded for a partition after its topic id changed, because epochs of the old topic
    /// cannot be validated against the new topic's log.
    fn forget_leader_epochs(&mut self, id: PartitionId) {
        self.diverged.remove(&id);
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        partition.offset_epoch = None;
        partition.validity = Validity::Valid;
        partition.eager = true;
        for item in &mut partition.queue {
            if let Item::Data(completed) = item {
                completed.from_epoch = None;
            }
        }
        self.check_partition(id);
    }

    /// Resets the partitions of topics that were deleted and recreated under the same name (KIP-516). An offset of the
    /// old log means nothing in the new one, so the fetched records are dropped too.
    pub fn topics_recreated(
        &mut self,
        now: Instant,
        partitions: impl IntoIterator<Item = PartitionId>,
        effects: &mut Effects<D>,
    ) {
        for id in partitions {
            self.jump_partition(now, id, self.reset_position(), None, effects);
            self.hold_start(id);
        }
        self.notice_change(effects);
        self.settle(effects);
    }
}
