//! Which partitions are this member's, and what may be committed of them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use buffer_actor::{CommittedOffset, PartitionState, SharedState};
use kafka_types::{ErrorCode, TopicPartition};

use crate::commit::{BoundOffset, BoundOffsets};
use crate::error::GroupError;
use crate::messages::Selection;
use crate::model::{CallId, Offsets, RebalanceEvent};

/// What the length of a string is written in. A broker may close the connection for one that it cannot read.
const LONGEST_METADATA: usize = i16::MAX as usize;

pub(crate) struct Holdings {
    group: Arc<str>,
    shared: SharedState,
    /// What the group assigned.
    assigned: BTreeSet<TopicPartition>,
    /// Partitions that were taken away and that the application has not let go.
    leaving: BTreeMap<TopicPartition, Arc<PartitionState>>,
    /// Partitions that were released with uncommitted records, which no commit has reported yet.
    released: BTreeMap<TopicPartition, Arc<PartitionState>>,
    /// The released partitions that each commit in progress has to account for.
    accounts: HashMap<CallId, Vec<Arc<PartitionState>>>,
}

impl Holdings {
    pub(crate) fn new(group: Arc<str>, shared: SharedState) -> Self {
        Self {
            group,
            shared,
            assigned: BTreeSet::new(),
            leaving: BTreeMap::new(),
            released: BTreeMap::new(),
            accounts: HashMap::new(),
        }
    }

    /// The group assigns these from now on, and no others.
    pub(crate) fn assign(&mut self, assigned: BTreeSet<TopicPartition>) {
        for gone in self.assigned.difference(&assigned) {
            if let Some(state) = self.shared.revoke(gone) {
                if state.has_delivered() {
                    self.released.remove(gone);
                }
                self.leaving.insert(gone.clone(), state);
            }
        }
        self.assigned = assigned;
    }

    /// The application may start no more commits for these partitions. What it gave up by unsubscribing is not reported.
    pub(crate) fn release(&mut self, partitions: &[TopicPartition], reports: bool) {
        for name in partitions {
            self.shared.release(name);
            if let Some(state) = self.leaving.remove(name)
                && state.has_uncommitted()
            {
                self.released.insert(name.clone(), state);
            }
        }
        if !reports {
            self.released.clear();
        }
    }

    /// Whether one of these revoked partitions has delivered, uncommitted records.
    pub(crate) fn has_uncommitted(&self, partitions: &[TopicPartition]) -> bool {
        let mut states = partitions.iter().filter_map(|name| self.leaving.get(name));
        states.any(|state| state.has_uncommitted())
    }

    /// The coordinator has stored these offsets.
    pub(crate) fn acknowledge(&self, offsets: &BoundOffsets) {
        for (name, offset) in offsets {
            self.shared.committed(name);
            let assigned = self.shared.get(name);
            let states = [
                assigned.as_ref(),
                self.leaving.get(name),
                self.released.get(name),
            ];
            for state in states.into_iter().flatten() {
                // The topic may have been recreated since the offset was stored.
                if offset.topic_id.is_none() || offset.topic_id == state.topic_id() {
                    state.acknowledge(offset.next.offset);
                }
            }
        }
    }

    /// A commit of all delivered records begins.
    pub(crate) fn begin_commit(&mut self, call: CallId) {
        // A partition that came back delivers its records again, and the commit covers those.
        let is_redelivered = |name: &_, released: &Arc<_>| {
            let state = self.shared.get(name);
            state.is_some_and(|state| !Arc::ptr_eq(&state, released) && state.has_delivered())
        };
        self.released
            .retain(|name, state| !is_redelivered(name, state));
        self.accounts
            .insert(call, self.released.values().cloned().collect());
    }

    /// The result of a commit for its caller, and the revoked partitions that it did not cover. This is decided at the end, because
    /// an earlier commit that was still in flight may have covered them.
    pub(crate) fn end_commit(
        &mut self,
        call: CallId,
        result: Result<(), GroupError>,
        is_awaited: bool,
    ) -> (Result<(), GroupError>, Vec<TopicPartition>) {
        let states = match (self.accounts.remove(&call).filter(|_| is_awaited), &result) {
            (Some(states), Ok(())) => states,
            (
                Some(_),
                Err(GroupError::CommitFailed { .. } | GroupError::RebalanceInProgress { .. }),
            ) => self
                .leaving
                .values()
                .chain(self.released.values())
                .cloned()
                .collect(),
            _ => return (result, Vec::new()),
        };
        let uncovered = states.iter().filter(|state| state.abandon_uncommitted());
        let uncovered: BTreeSet<_> = uncovered.map(|state| state.name().clone()).collect();
        let uncovered = Vec::from_iter(uncovered);
        self.released.retain(|_, state| state.has_uncommitted());
        // Applications match on CommitFailed to learn that the member was removed from the group.
        if uncovered.is_empty() || matches!(result, Err(GroupError::CommitFailed { .. })) {
            return (result, uncovered);
        }
        let error = GroupError::PartitionsRevoked {
            group: Arc::clone(&self.group),
            partitions: uncovered.clone(),
        };
        (Err(error), uncovered)
    }

    /// What an event takes from the application.
    pub(crate) fn going(&self, event: &RebalanceEvent) -> Vec<Arc<PartitionState>> {
        match event {
            RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                let states = partitions.iter().filter_map(|name| self.leaving.get(name));
                states.map(Arc::clone).collect()
            }
            RebalanceEvent::Checkpoint | RebalanceEvent::Assigned(_) => Vec::new(),
        }
    }

    /// Offsets that were processed of these, or of all.
    pub(crate) fn processed(&self, partitions: Option<&[TopicPartition]>) -> BoundOffsets {
        let states = match partitions {
            None => {
                // The buffer may not have removed revoked partitions yet.
                let mut states = self.shared.all();
                states.retain(|state| !state.is_revoked());
                states
            }
            Some(partitions) => {
                let states = partitions.iter();
                let states = states.filter_map(|name| {
                    let leaving = self.leaving.get(name).map(Arc::clone);
                    leaving.or_else(|| self.shared.get(name))
                });
                states.collect()
            }
        };
        BoundOffset::read(&states, PartitionState::auto_commit_offset)
    }

    /// The offsets that a commit of the application is of.
    ///
    /// # Errors
    /// It chose a partition that is not this member's, or metadata that no request can carry.
    pub(crate) fn to_commit(
        &self,
        wanted: Selection,
        is_subscribed: bool,
    ) -> Result<BoundOffsets, GroupError> {
        let is_own = |name: &TopicPartition| {
            !is_subscribed || self.assigned.contains(name) || self.leaving.contains_key(name)
        };
        let mut offsets = match wanted {
            Selection::Chosen(offsets) => return self.check(offsets, is_own),
            Selection::Delivered(offsets) => offsets,
            Selection::DeliveredByNow => BoundOffset::delivered(&self.shared.all()),
        };
        // what was taken away does not move any more
        for (name, offset) in BoundOffset::delivered(self.leaving.values()) {
            offsets.entry(name).or_insert(offset);
        }
        // the buffer may not have heard yet of what was taken away
        let is_released = |name: &TopicPartition| {
            !self.leaving.contains_key(name)
                && self
                    .shared
                    .get(name)
                    .is_some_and(|state| state.is_revoked())
        };
        offsets.retain(|name, _| is_own(name) && !is_released(name));
        Ok(offsets)
    }

    fn check(
        &self,
        mut chosen: BoundOffsets,
        is_own: impl Fn(&TopicPartition) -> bool,
    ) -> Result<BoundOffsets, GroupError> {
        for (partition, BoundOffset { next: offset, .. }) in &chosen {
            let (group, partition) = (Arc::clone(&self.group), partition.clone());
            if !is_own(&partition) || self.is_stale(&partition, offset.offset) {
                return Err(GroupError::NotAssigned { group, partition });
            }
            if offset.metadata.len() > LONGEST_METADATA {
                return Err(GroupError::OffsetRefused {
                    group,
                    partition,
                    error: ErrorCode::OFFSET_METADATA_TOO_LARGE,
                });
            }
        }
        for (name, BoundOffset { next, topic_id }) in &mut chosen {
            if let Some(state) = self.shared.owned(name)
                && (topic_id.is_none() || *topic_id == state.topic_id())
            {
                next.leader_epoch.take_if(|_| state.has_foreign_epochs());
                // The next automatic commit must not undo this one.
                state.store(CommittedOffset {
                    offset: next.offset,
                    leader_epoch: next.leader_epoch,
                });
            }
        }
        Ok(chosen)
    }

    /// Whether the offset stems from an earlier assignment of the partition, and could undo what another member has committed since.
    fn is_stale(&self, name: &TopicPartition, offset: i64) -> bool {
        let (released, current) = (self.released.get(name), self.shared.owned(name));
        released.is_some_and(|state| Some(offset) <= state.offsets().given)
            && current.is_none_or(|state| {
                !state.has_delivered()
                    && state
                        .offsets()
                        .given
                        .is_none_or(|position| offset < position)
            })
    }
}

/// Offsets that were given of these. Who commits them says that they are processed; else the next automatic commit would take that
/// back.
pub fn given<'a>(states: impl IntoIterator<Item = &'a Arc<PartitionState>>) -> Offsets {
    let offsets = BoundOffset::delivered(states).into_iter();
    offsets.map(|(name, bound)| (name, bound.next)).collect()
}
