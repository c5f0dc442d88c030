//! Tracks the member's assigned and revoked partitions, to decide which offsets may be committed.

mod binding;
mod commits;
mod renewals;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Instant;

use buffer_actor::{CommittedOffset, PartitionState, SharedState};
use kafka_types::{ErrorCode, TopicPartition};
use uuid::Uuid;

use self::binding::Binding;
pub(crate) use self::binding::{Committer, IdSupport};
pub(crate) use self::commits::{Prepared, Settlement};
use self::renewals::{Renewals, Tenure};
use crate::commit::{BoundOffset, BoundOffsets, GroupOffset, Lookups};
use crate::config::{FirstStart, GroupConfig, GroupProtocol};
use crate::error::GroupError;
use crate::model::{CallId, Fetched, Offsets, RebalanceEvent};

/// The longest commit metadata, in bytes, that fits a Kafka protocol string. Longer metadata is
/// rejected locally, because a broker may close the connection on a request that it cannot decode.
const LONGEST_METADATA: usize = i16::MAX as usize;

pub(crate) struct Holdings {
    group: Arc<str>,
    shared: SharedState,
    /// The partitions that the group has assigned to this member.
    assigned: BTreeSet<TopicPartition>,
    /// Partitions that were revoked or lost, but for which the application may still start commits,
    /// for example in its rebalance listener.
    leaving: BTreeMap<TopicPartition, Arc<PartitionState>>,
    /// Partitions that this member lost or gave up while some of their delivered records were
    /// uncommitted. They are remembered until a later commit reports them to the application as
    /// `PartitionsRevoked`.
    released: BTreeMap<TopicPartition, Arc<PartitionState>>,
    /// For each commit in progress, the partitions that had already been revoked with uncommitted
    /// delivered records when the commit began. If those records are still uncommitted when the
    /// commit ends, it fails with `PartitionsRevoked`.
    accounts: HashMap<CallId, Vec<Arc<PartitionState>>>,
    renewals: Renewals,
    binding: Binding,
    /// When the application last committed all delivered records.
    last_call: Option<Instant>,
    /// The offsets of a classic group do not expire while it has members.
    is_classic: bool,
    /// A commit carries only stored offsets, rather than the position of every partition.
    stores_manually: bool,
    first_start: FirstStart,
    /// A commit carries only offsets that were consumed or stored.
    is_like_librdkafka: bool,
}

impl Holdings {
    pub(crate) fn new(config: &GroupConfig, shared: SharedState) -> Self {
        let is_classic = matches!(config.protocol, GroupProtocol::Classic { .. });
        Self {
            group: Arc::clone(&config.group_id),
            shared,
            assigned: BTreeSet::new(),
            leaving: BTreeMap::new(),
            released: BTreeMap::new(),
            accounts: HashMap::new(),
            renewals: Renewals::default(),
            binding: Binding::default(),
            last_call: None,
            is_classic,
            stores_manually: false,
            first_start: config.first_start,
            is_like_librdkafka: false,
        }
    }

    /// Replaces the assignment, and revokes the partitions that are no longer in it. Returns those.
    pub(crate) fn assign(
        &mut self,
        assigned: BTreeSet<TopicPartition>,
    ) -> Vec<Arc<PartitionState>> {
        let mut revoked = Vec::new();
        for gone in self.assigned.difference(&assigned) {
            if let Some(state) = self.shared.revoke(gone) {
                if state.has_delivered() {
                    self.released.remove(gone);
                }
                self.leaving.insert(gone.clone(), Arc::clone(&state));
                revoked.push(state);
            }
        }
        // An earlier manual assignment of a new partition says nothing about its offset now.
        for new in assigned.difference(&self.assigned) {
            if !self.leaving.contains_key(new) {
                self.renewals.forget(new);
            }
        }
        self.assigned = assigned;
        self.unsettle_all();
        revoked
    }

    /// Forgets the uncommitted records of these revoked partitions.
    pub(crate) fn abandon(&self, partitions: &[TopicPartition]) {
        for state in partitions.iter().filter_map(|name| self.leaving.get(name)) {
            state.abandon_uncommitted();
        }
    }

    /// Ends the revocation of these partitions, so that the application can start no more commits
    /// for them. If they have delivered, uncommitted records, a later commit reports that as
    /// `PartitionsRevoked`. After an unsubscribe the caller passes `reports = false`, which
    /// suppresses that error.
    pub(crate) fn release(&mut self, partitions: &[TopicPartition], reports: bool) {
        for name in partitions {
            self.shared.release(name);
            self.renewals.forget(name);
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

    /// Whether any of these revoked partitions has records that were delivered to the application
    /// but not committed.
    pub(crate) fn has_uncommitted(&self, partitions: &[TopicPartition]) -> bool {
        let mut states = partitions.iter().filter_map(|name| self.leaving.get(name));
        states.any(|state| state.has_uncommitted())
    }

    /// Forgets the partitions that were released before the application's last poll. Their missing
    /// commit belongs to that rebalance, and not to the close that begins now.
    pub(crate) fn forget_earlier_releases(&mut self) {
        self.released
            .retain(|_, state| self.shared.has_former_delivery(state));
    }

    /// Forgets the uncommitted records of the current and former partitions that `is_gone` selects.
    pub(crate) fn abandon_where(&self, is_gone: impl Fn(&PartitionState) -> bool) {
        for state in self.current_and_former().filter(|state| is_gone(state)) {
            state.abandon_uncommitted();
        }
    }

    fn current_and_former(&self) -> impl Iterator<Item = Arc<PartitionState>> {
        let former = self.leaving.values().chain(self.released.values());
        self.shared.all().into_iter().chain(former.cloned())
    }

    /// The current and former partitions with processed records that no acknowledged commit covers.
    pub(crate) fn processed_but_uncommitted(&self) -> Vec<TopicPartition> {
        let behind = self.current_and_former().filter(|state| {
            state.has_uncommitted()
                && state.auto_commit_offset().map(|next| next.offset) > state.backlog_start()
        });
        BTreeSet::from_iter(behind.map(|state| state.name().clone()))
            .into_iter()
            .collect()
    }

    /// Records that the coordinator has stored these offsets. `is_replaced` says whether a topic
    /// now has another id.
    pub(crate) fn acknowledge(
        &mut self,
        offsets: &BoundOffsets,
        is_replaced: impl Fn(&str, Uuid) -> bool,
    ) {
        self.note_committer(Committer::Consumer);
        for (name, offset) in offsets {
            // A commit by name that a recreation has overtaken is stored for the new topic.
            let is_stale = offset
                .topic_id
                .is_some_and(|id| is_replaced(name.topic(), id));
            if is_stale {
                self.shared.mark_stale_commit(name, offset.next.offset);
            }
            if self.renewals.is_renewal(name, offset) {
                continue;
            }
            if !is_stale {
                self.shared.committed(name);
            }
            let assigned = self.shared.get(name);
            let states = [
                assigned.as_ref(),
                self.leaving.get(name),
                self.released.get(name),
            ];
            for state in states.into_iter().flatten() {
                // The topic may have been recreated since the commit was sent, so the offset counts
                // as committed only if the topic id still matches.
                if offset.topic_id.is_none() || offset.topic_id == state.topic_id() {
                    state.end_commit(offset.next.offset);
                }
            }
        }
    }

    /// Records the start of a commit of all delivered records. It notes which partitions were
    /// revoked earlier with records still uncommitted. The commit cannot include those records, so
    /// it must report their partitions as `PartitionsRevoked` when it ends.
    pub(crate) fn begin_commit(&mut self, call: CallId) {
        // A revoked partition may have been assigned to this member again and have delivered
        // records since. The commit that is starting then includes an offset for it, so that
        // partition must not cause a `PartitionsRevoked` error for the application.
        let is_redelivered = |name: &_, released: &Arc<_>| {
            let state = self.shared.get(name);
            state.is_some_and(|state| !Arc::ptr_eq(&state, released) && state.has_delivered())
        };
        self.released
            .retain(|name, state| !is_redelivered(name, state));
        self.accounts
            .insert(call, self.released.values().cloned().collect());
    }

    /// Forgets a commit whose result no caller awaits.
    pub(crate) fn forget_commit(&mut self, call: CallId) {
        self.accounts.remove(&call);
    }

    /// Records the end of a commit. Returns the result for the application, and the revoked
    /// partitions whose delivered records are still uncommitted. That list is computed only now,
    /// because an earlier commit that was in flight when this one began may have committed those
    /// records.
    pub(crate) fn end_commit(
        &mut self,
        call: CallId,
        result: Result<(), GroupError>,
        is_awaited: bool,
    ) -> (Result<(), GroupError>, Vec<TopicPartition>) {
        let released_before = self.accounts.remove(&call);
        if !is_awaited {
            return (result, Vec::new());
        }
        let states = match (released_before, &result) {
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
        let mut uncovered = BTreeSet::new();
        for state in &states {
            let had_uncommitted = state.abandon_uncommitted();
            if had_uncommitted {
                uncovered.insert(state.name().clone());
            }
        }
        let uncovered = Vec::from_iter(uncovered);
        self.released.retain(|_, state| state.has_uncommitted());
        // A commit that failed with `CommitFailed` keeps that error even if revoked partitions have
        // uncommitted records, because applications match on it to learn that the member was
        // removed from the group.
        if uncovered.is_empty() || matches!(result, Err(GroupError::CommitFailed { .. })) {
            return (result, uncovered);
        }
        let error = GroupError::PartitionsRevoked {
            group: Arc::clone(&self.group),
            partitions: uncovered.clone(),
        };
        (Err(error), uncovered)
    }

    /// Returns the shared state, including the delivered offsets, of each partition in a `Revoked`
    /// or `Lost` event. The list is empty for other events.
    pub(crate) fn going(&self, event: &RebalanceEvent) -> Vec<Arc<PartitionState>> {
        match event {
            RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                let states = partitions.iter().filter_map(|name| self.leaving.get(name));
                states.map(Arc::clone).collect()
            }
            RebalanceEvent::Checkpoint | RebalanceEvent::Assigned(_) => Vec::new(),
        }
    }

    pub(crate) const fn commit_like_librdkafka(&mut self) {
        self.is_like_librdkafka = true;
    }

    /// Whether a commit of all partitions has no offset for a quiet one, which therefore needs
    /// [renewals].
    const fn omits_quiet(&self) -> bool {
        self.stores_manually || self.is_like_librdkafka
    }

    pub(crate) const fn store_offsets_manually(&mut self) {
        self.stores_manually = true;
    }

    /// Notes that the application may commit through a transactional producer from now on.
    pub(crate) fn share_identity(&mut self) {
        self.note_committer(Committer::Application);
        if !self.renewals.is_identity_shared {
            self.renewals.is_identity_shared = true;
            self.unsettle_all();
        }
    }

    /// How the consumer owns a partition; `None` if it does not, or if the partition needs no
    /// [renewals].
    fn tenure(&self, name: &TopicPartition) -> Option<Tenure> {
        if self.assigned.contains(name) || self.leaving.contains_key(name) {
            return if self.is_classic {
                None
            } else {
                Some(Tenure::Member)
            };
        }
        // If its committed start expired, the group would start at the end again.
        let keeps_start = self.first_start == FirstStart::Committed;
        let needs_renewals = self.omits_quiet() || keeps_start;
        if !needs_renewals {
            return None;
        }
        let state = self.shared.get(name)?;
        if state.is_revoked() {
            return None;
        }
        if self.is_like_librdkafka && !keeps_start {
            Some(Tenure::Reader)
        } else {
            Some(Tenure::Manual)
        }
    }

    /// Notes the group's offsets in an OffsetFetch response.
    pub(crate) fn found(&mut self, fetched: &Fetched, now: Instant) {
        for (name, result) in fetched {
            if self.tenure(name).is_some()
                && let Ok(next) = result
            {
                let state = self.shared.owned(name);
                // A partition that had no offset to renew may have one now.
                if let Some(state) = &state
                    && self.renewals.recent_until(name).is_none()
                {
                    state.unsettle();
                }
                let topic_id = state.and_then(|state| state.topic_id());
                let next = next.clone();
                self.renewals
                    .found(name, GroupOffset { topic_id, next }, now);
            }
        }
    }

    /// Notes the offsets of a commit, and adds the [renewals] that are due among `states`. Returns
    /// those that need a lookup first.
    fn renew(
        &mut self,
        offsets: &mut BoundOffsets,
        states: &[Arc<PartitionState>],
        now: Instant,
    ) -> Lookups {
        for (name, offset) in &*offsets {
            if self.tenure(name).is_some() {
                self.renewals.sent(name, offset, now);
            }
        }
        let mut lookups = Lookups::new();
        for state in states {
            if !offsets.contains_key(state.name())
                && let Some(tenure) = self.tenure(state.name())
            {
                self.renewals.add(state, tenure, offsets, &mut lookups, now);
            }
        }
        if self.assigned.is_empty() && !states.is_empty() {
            // The application changes a manual assignment without notifying this actor.
            self.renewals
                .retain(|name| self.shared.owned(name).is_some());
        }
        lookups
    }

    /// Returns those offsets of a renewal's lookup that are safe to commit again.
    pub(crate) fn looked_up(
        &mut self,
        found: Vec<(TopicPartition, GroupOffset)>,
        now: Instant,
    ) -> BoundOffsets {
        let mut offsets = BoundOffsets::new();
        for (name, found) in found {
            if let Some(tenure) = self.tenure(&name)
                && let Some(state) = self.shared.owned(&name)
                && let Some(offset) = self.renewals.looked_up(&state, tenure, found, now)
                && !self.shared.is_stale_commit(&name, offset.next.offset)
            {
                offsets.insert(name, offset);
            }
        }
        offsets
    }

    fn check(
        &self,
        mut chosen: BoundOffsets,
        is_own: impl Fn(&TopicPartition) -> bool,
    ) -> Result<BoundOffsets, GroupError> {
        for (partition, BoundOffset { next: offset, .. }) in &chosen {
            let group = Arc::clone(&self.group);
            let partition = partition.clone();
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
            *topic_id = topic_id.or_else(|| self.late_topic_id(name, next.offset));
            if let Some(state) = self.shared.owned(name)
                && (topic_id.is_none() || *topic_id == state.topic_id())
            {
                state.begin_explicit_commit(CommittedOffset {
                    offset: next.offset,
                    leader_epoch: next.leader_epoch,
                });
            }
        }
        Ok(chosen)
    }

    /// The topic id of an offset that the application passed to a commit just before its partition
    /// was assigned.
    fn late_topic_id(&self, name: &TopicPartition, offset: i64) -> Option<Uuid> {
        match self.shared.owned(name) {
            Some(state) => state.topic_id_of(offset),
            None if self.assigned.contains(name) => self.shared.earlier_topic_id_of(name, offset),
            None => None,
        }
    }

    /// Whether an offset that the application passed to a commit refers to records delivered before
    /// the partition was revoked and assigned to this member again. Committing it could overwrite
    /// what another member committed in between.
    fn is_stale(&self, name: &TopicPartition, offset: i64) -> bool {
        let released = self.released.get(name);
        let current = self.shared.owned(name);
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

/// Returns, for each of these partitions, the offset after the last delivered record, for a manual
/// commit. It also makes those records eligible for automatic commits, so that the next automatic
/// commit does not commit a lower offset.
#[doc(alias = "delivered")]
pub fn given<'a>(states: impl IntoIterator<Item = &'a Arc<PartitionState>>) -> Offsets {
    let offsets = BoundOffset::delivered(states).into_iter();
    offsets.map(|(name, bound)| (name, bound.next)).collect()
}
