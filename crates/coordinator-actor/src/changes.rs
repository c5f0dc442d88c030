//! Reads the offsets that the group may not have yet, for a commit of all partitions.

use std::time::Instant;

use buffer_actor::{CommittedOffset, PartitionState, SharedState, Stamp};

use crate::commit::{BoundOffset, BoundOffsets};

/// The partitions that a commit has read, and the offsets of those that have one.
#[derive(Debug)]
pub(crate) struct OffsetReading {
    pub(crate) stamps: Vec<Stamp>,
    pub(crate) offsets: BoundOffsets,
}

impl OffsetReading {
    fn new(stamps: Vec<Stamp>, offset: fn(&PartitionState) -> Option<CommittedOffset>) -> Self {
        let offsets = BoundOffset::read(stamps.iter().map(Stamp::state), offset);
        Self { stamps, offsets }
    }
}

/// The offsets of the partitions that have changed since their last acknowledged commit, or that
/// are due for renewal.
#[derive(Debug)]
#[non_exhaustive]
pub struct Changes {
    pub(crate) unsettled: OffsetReading,
    /// One or two unchanged partitions, for a commit that has no other. Only a request shows
    /// whether the member is still in the group.
    pub(crate) probe: OffsetReading,
}

impl Changes {
    /// Reads the offsets for a manual commit, like [`BoundOffset::delivered`]. It includes all
    /// partitions that are being revoked.
    pub fn delivered(shared: &SharedState, now: Instant) -> Self {
        let mut changes = Self::read(shared, now, PartitionState::begin_commit);
        // They are read last, because a revocation lists a partition here before it removes it from
        // the assigned ones.
        for (name, offset) in BoundOffset::delivered(&shared.revoked()) {
            changes.unsettled.offsets.entry(name).or_insert(offset);
        }
        changes
    }

    /// Reads the offsets for a periodic automatic commit.
    pub(crate) fn processed(shared: &SharedState, now: Instant) -> Self {
        // The buffer removes revoked partitions asynchronously, so they can still appear among the
        // assigned ones.
        Self::read(shared, now, |state| {
            let offset = state.auto_commit_offset()?;
            if state.is_revoked() {
                return None;
            }
            Some(offset)
        })
    }

    fn read(
        shared: &SharedState,
        now: Instant,
        offset: fn(&PartitionState) -> Option<CommittedOffset>,
    ) -> Self {
        let (unsettled, probe) = shared.unsettled(now);
        Self {
            unsettled: OffsetReading::new(unsettled, offset),
            probe: OffsetReading::new(probe, offset),
        }
    }
}
