//! Validates positions against the log of each new leader before fetching continues (KIP-320).
//!
//! A leader elected without the whole log (`unclean.leader.election.enable`) has lost records that
//! may already have been read, and may have other records at their offsets. To detect that, the
//! buffer requests the end offset of the leader epoch of the last fetched record.
//!
//! The partition's [`Validity`] is the only record of a truncation until the position jumps. That
//! jump reports it. If the position becomes valid without a jump, no removed record was delivered,
//! and nothing is reported.

use std::time::Instant;

use super::partition::{Position, Validity};
use super::{BackoffKind, BufferMachine, Effects};
use crate::error::PartitionError;
use crate::ids::{FetchEpoch, PartitionId};
use crate::model::{Effect, EpochAnswer, EpochEnd, Lookup, ResetPolicy, Sought};

impl<D> BufferMachine<D> {
    /// Handles a change of the partition's leader epoch: the partition returns from any follower to
    /// its leader, and its position is validated if possible.
    pub(super) fn leader_epoch_learned(
        &mut self,
        id: PartitionId,
        leader_epoch: i32,
        effects: &mut Effects<D>,
    ) {
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        partition.leader_epoch = leader_epoch;
        self.read_from_leader(id, effects);
        if self.validate(id, effects) {
            return;
        }
        // Any running backoff was caused by an error under the previous leader epoch, so the
        // partition may be fetched at once.
        if let Some(partition) = self.partitions.get_mut(id)
            && partition.backoff_until.is_some()
            && matches!(partition.position, Position::At(_))
        {
            partition.eager = true;
            self.end_backoff(id);
            self.check_partition(id);
        }
    }

    /// Starts validating the position against the leader's log, if the necessary epochs are known.
    /// The request in flight becomes stale, and the partition is not fetched until the leader
    /// responds. Returns whether a validation was started.
    pub(super) fn validate(&mut self, id: PartitionId, effects: &mut Effects<D>) -> bool {
        let Some(partition) = self.partitions.get_mut(id) else {
            return false;
        };
        let known = if partition.leader_epoch >= 0 {
            partition.offset_epoch
        } else {
            None
        };
        let (Position::At(_), Some(offset_epoch)) = (partition.position, known) else {
            partition.validity = Validity::Valid;
            return false;
        };
        self.end_backoff(id);
        let epoch = self.next_epoch();
        if let Some(partition) = self.partitions.get_mut(id) {
            let divergence = partition.validity.divergence();
            partition.validity = Validity::Asked { epoch, divergence };
            partition.invalidate_requests(epoch);
            effects.push(Effect::Lookup(Lookup {
                partition: id,
                name: partition.name.clone(),
                epoch,
                sought: Sought::EpochEnd(offset_epoch),
            }));
        }
        self.check_partition(id);
        true
    }

    /// Applies OffsetForLeaderEpoch responses. A response is ignored unless its partition still
    /// waits for it, so a later seek takes precedence.
    pub fn validated(
        &mut self,
        now: Instant,
        answers: impl IntoIterator<Item = (PartitionId, FetchEpoch, EpochAnswer)>,
        effects: &mut Effects<D>,
    ) {
        for (id, epoch, answer) in answers {
            let Some(partition) = self.partitions.get(id) else {
                continue;
            };
            let Position::At(offset) = partition.position else {
                continue;
            };
            let is_awaited = matches!(partition.validity, Validity::Asked { epoch: asked, .. } if asked == epoch);
            if !is_awaited {
                continue;
            }
            match answer {
                EpochAnswer::Ends(end) if end.offset < offset => {
                    self.diverged(now, id, Some(end), effects);
                }
                EpochAnswer::Undefined => self.diverged(now, id, None, effects),
                EpochAnswer::Ends(_) | EpochAnswer::Unsupported => self.found_valid(id),
            }
        }
        self.settle(effects);
    }

    fn found_valid(&mut self, id: PartitionId) {
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.validity = Validity::Valid;
            partition.eager = true;
            self.check_partition(id);
        }
    }

    /// Handles a leader whose log lacks records that were fetched before the position. `end` is the
    /// divergence offset, if known.
    pub(super) fn diverged(
        &mut self,
        now: Instant,
        id: PartitionId,
        end: Option<EpochEnd>,
        effects: &mut Effects<D>,
    ) {
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        let Position::At(offset) = partition.position else {
            return;
        };
        partition.validity = Validity::Diverged(end);
        if self.config.reset == ResetPolicy::None {
            let error = PartitionError::LogTruncated {
                partition: partition.name.clone(),
                offset,
                leader_epoch: partition.offset_epoch,
                end,
            };
            self.report(id, error);
            self.notice_data(now, id, effects);
            self.back_off(now, id, BackoffKind::Maximum);
        } else {
            self.diverged.insert(id);
            self.resume_after_divergence(now, effects);
        }
    }

    /// Resumes each truncated partition whose buffered records have all been delivered. It
    /// continues at the divergence offset or, if that is unknown, at the log start.
    pub(super) fn resume_after_divergence(&mut self, now: Instant, effects: &mut Effects<D>) {
        if self.diverged.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.diverged) {
            let Some(partition) = self.partitions.get(id) else {
                continue;
            };
            let Validity::Diverged(end) = partition.validity else {
                continue;
            };
            // The position is at or before the divergence offset, because an eviction of buffered
            // records has rewound it. The position is therefore valid, and fetching continues from
            // it.
            if let (Position::At(offset), Some(end)) = (partition.position, end)
                && offset <= end.offset
            {
                self.found_valid(id);
                continue;
            }
            if partition.has_unread() {
                self.diverged.insert(id);
                continue;
            }
            let (position, offset_epoch) = match end {
                Some(end) => (Position::At(end.offset), Some(end.leader_epoch)),
                None => (self.config.reset.reset_position(), None),
            };
            let was_held = partition.awaits_commit.0;
            self.jump_partition(now, id, position, offset_epoch, effects);
            if was_held {
                self.hold_start(id);
            }
            self.notice_change(effects);
        }
    }
}
