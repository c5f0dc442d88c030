//! Each partition's delivered, processed and committed offsets, from which commits are derived.
//!
//! The reader, the handles, the partition streams, the buffer, the coordinator, the processor and a
//! producer's transaction all write them directly, which keeps messages off the path of a poll. The
//! state also lets the reader check whether its records are stale, and serves monitoring. The fetch
//! positions are not here: the buffer's machine owns them.
//!
//! Lock a partition's `progress` before its `end`, and before the `index` of all partitions.
//! `ARCHITECTURE.md` has the whole lock order.
//!
//! The *buffer* is the actor that holds fetched records, and the *reader* is the code in `poll`
//! that delivers them. The reader requests records with a *take*, and receives them as a *lease*.
//! The *position* is the next offset to deliver. A *jump* moves it other than by a delivery, as a
//! seek or a reset does. A jump sets the partition's *data epoch*, and records that were fetched
//! under an older epoch are stale.

mod age;
mod by_partition;
mod claims;
mod end;
mod epochs;
mod former_deliveries;
mod group_offset;
mod jump;
mod lease;
mod moved_ends;
mod next_commit;
mod progress;
mod rewinds;
mod settled;
mod topic_id;
mod truncated_deliveries;
mod unbuffered;
mod unstored;

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use actor_kit::{Commands, Sampled, Samples};
use kafka_types::{NodeId, TopicPartition};

use self::by_partition::ByPartition;
pub use self::claims::InputClaim;
use self::end::EndState;
pub use self::end::{EndWatch, PartitionEof, ReadLimit};
pub(crate) use self::jump::NewPosition;
pub use self::jump::{Jump, JumpCause};
pub use self::lease::SharedLease;
pub use self::moved_ends::MovedEnds;
use self::progress::{CommitRules, Progress, ProgressGuard};
pub use self::settled::Stamp;
pub use self::topic_id::CommitBinding;
use crate::consumed::{Consumed, ConsumedByTopic, Portion};
use crate::ids::FetchEpoch;
use crate::messages::SeekTo;
use crate::model::Completed;
use crate::records::FetchedRecords;
use crate::take_slot::TakeSlot;

/// The node id that means "no follower", as in the Fetch protocol.
const LEADER: i32 = -1;

/// The data epoch given to a partition that is no longer assigned. It is the largest possible
/// epoch, so all fetched records are stale.
const RETIRED: FetchEpoch = FetchEpoch(u64::MAX);

/// A topic's name, with a value for that topic.
type ByTopic<T> = (Arc<str>, T);

/// The offsets of one partition that the application reads or commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offsets {
    /// The partition's data epoch. Records fetched under an older epoch are stale, and delivering
    /// them does not advance the position.
    pub data_epoch: FetchEpoch,
    /// The consumed position: the next offset to deliver. `None` while it is being looked up.
    #[doc(alias = "position")]
    pub given: Option<i64>,
    /// The next offset that the application has not processed: the position when it last requested
    /// records, or an offset that it has stored since.
    pub processed: Option<i64>,
    /// The leader epoch of the last record before `given`, if known. It comes from the last
    /// delivered record or the committed offset.
    pub leader_epoch: Option<i32>,
}

/// A partition's lag and lead in records, sampled after the polls of the last minute.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lags {
    /// The distance from the position to the end of the log.
    pub lag: Sampled,
    /// The distance from the start of the log to the position.
    pub lead: Sampled,
}

#[derive(Debug, Default)]
struct LagSamples {
    lag: Samples,
    lead: Samples,
}

/// The state of an assigned partition that any thread may read.
#[derive(Debug)]
pub struct PartitionState {
    name: TopicPartition,
    /// A copy of the partition's data epoch, so that the reader can check for stale records without
    /// taking the `progress` lock.
    data_epoch: AtomicU64,
    paused: AtomicBool,
    progress: Mutex<Progress>,
    high_watermark: AtomicI64,
    last_stable_offset: AtomicI64,
    log_start_offset: AtomicI64,
    /// Whether the watermarks are current, and whether the end of the log has been signalled.
    end: Mutex<EndState>,
    /// The follower's node id, or -1 while the partition is fetched from its leader.
    read_replica: AtomicI32,
    /// The delivery counters of the partition's topic.
    consumed: Arc<Consumed>,
    /// The samples of the lag and the lead. They would be a third of this struct, so they are
    /// allocated only with the first watermarks, which keeps a large assignment quick.
    lags: Mutex<Option<Box<LagSamples>>>,
    /// The partition's bytes that the reader or the application holds.
    lent: AtomicU64,
    /// The reader's leased records, from which the buffer can serve a forward seek.
    lease: Mutex<Option<Completed<FetchedRecords>>>,
    /// How far the reader has read the leased records.
    read_mark: lease::ReadMark,
    /// The delivered records that are inputs of transactions without an outcome.
    claims: Mutex<claims::Claims>,
}

impl PartitionState {
    pub(crate) fn new(name: TopicPartition, consumed: Arc<Consumed>) -> Self {
        Self {
            name,
            consumed,
            lags: Mutex::default(),
            lease: Mutex::default(),
            read_mark: lease::ReadMark::default(),
            lent: AtomicU64::new(0),
            claims: Mutex::default(),
            data_epoch: AtomicU64::new(0),
            paused: AtomicBool::new(false),
            progress: Mutex::new(Progress::new()),
            high_watermark: AtomicI64::new(-1),
            last_stable_offset: AtomicI64::new(-1),
            log_start_offset: AtomicI64::new(-1),
            end: Mutex::default(),
            read_replica: AtomicI32::new(LEADER),
        }
    }

    /// The partition's topic and index.
    pub const fn name(&self) -> &TopicPartition {
        &self.name
    }

    /// Whether the application has paused the partition.
    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    /// The partition's bytes that the reader or the application holds, including decompressed
    /// batches.
    pub fn lent(&self) -> u64 {
        self.lent.load(Ordering::Relaxed)
    }

    /// Adds to the bytes that the reader or the application holds.
    pub(crate) fn lend(&self, bytes: u64) {
        self.lent.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Subtracts bytes that were counted with `lend`.
    pub(crate) fn take_back(&self, bytes: u64) {
        self.lent.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether records fetched under `epoch` may still be delivered (invariant I6 in
    /// `ARCHITECTURE.md`).
    pub fn is_valid(&self, epoch: FetchEpoch) -> bool {
        epoch.0 >= self.data_epoch.load(Ordering::Acquire)
    }

    /// The consumed position and the processed offset.
    pub fn offsets(&self) -> Offsets {
        self.lock().offsets
    }

    /// The high watermark from the last response or lookup, or -1 before the first.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Relaxed)
    }

    /// The last stable offset from the last response or lookup, or -1 before the first.
    pub fn last_stable_offset(&self) -> i64 {
        self.last_stable_offset.load(Ordering::Relaxed)
    }

    /// The log start offset from the last response, or -1 before the first.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset.load(Ordering::Relaxed)
    }

    /// The follower that the partition is fetched from instead of the leader, if any (KIP-392).
    pub fn read_replica(&self) -> Option<NodeId> {
        let node = self.read_replica.load(Ordering::Relaxed);
        (node != LEADER).then_some(NodeId(node))
    }

    /// Adds delivered records to the topic's counters.
    pub fn consumed(&self, now: Instant, portion: Portion) {
        self.consumed.add(now, portion);
    }

    /// Records a sample of the lag (from `position` to `end`) and of the lead (from the log start
    /// to `position`). The lag is skipped if `end` is unknown, and the lead if the log start offset
    /// is unknown.
    pub fn observe_lag(&self, now: Instant, position: i64, end: i64) {
        let start = self.log_start_offset();
        let mut lags = self.lags.lock().unwrap_or_else(PoisonError::into_inner);
        let lags = lags.get_or_insert_default();
        if end >= 0 {
            let lag = end.saturating_sub(position.max(start)).max(0);
            lags.lag.record(now, lag as f64);
        }
        if start >= 0 {
            let lead = position.saturating_sub(start).max(0);
            lags.lead.record(now, lead as f64);
        }
    }

    /// The recent lag and lead samples.
    pub fn lags(&self, now: Instant) -> Lags {
        let lags = self.lags.lock().unwrap_or_else(PoisonError::into_inner);
        lags.as_ref().map_or_else(Lags::default, |lags| Lags {
            lag: lags.lag.read(now),
            lead: lags.lead.read(now),
        })
    }

    /// Moves the position after a seek, a reset or a truncation, which makes the records of earlier
    /// data epochs stale.
    pub(crate) fn jump_to(&self, to: NewPosition) {
        let mut progress = self.lock();
        progress.jump(to);
        // Only a Fetch from the new position can show that the partition is at its end.
        self.end_state().position_reset();
        self.data_epoch.store(to.data_epoch.0, Ordering::Release);
    }

    /// Like [`jump_to`](Self::jump_to), in a log that was not truncated.
    #[cfg(test)]
    pub(crate) fn jump(
        &self,
        data_epoch: FetchEpoch,
        offset: Option<i64>,
        leader_epoch: Option<i32>,
    ) {
        self.jump_to(NewPosition {
            data_epoch,
            offset,
            leader_epoch,
            divergence: None,
        });
    }

    pub(crate) fn set_paused(&self, paused: bool) {
        self.paused.store(paused, Ordering::Release);
    }

    /// Records the high watermark, the last stable offset and the log start offset of a Fetch
    /// response.
    pub(crate) fn set_watermarks(&self, now: Instant, high: i64, stable: i64, start: i64) {
        self.high_watermark.store(high, Ordering::Relaxed);
        self.last_stable_offset.store(stable, Ordering::Relaxed);
        self.log_start_offset.store(start, Ordering::Relaxed);
        self.watermarks_received(now, high, stable);
        let position = {
            let mut progress = self.lock();
            progress.topic_ids.see_log_end(high);
            // A Fetch has succeeded at the position. If an earlier leader reported a truncation,
            // the current one has the whole log again.
            progress.is_truncated = false;
            progress.offsets.given
        };
        if let Some(position) = position {
            // The log end is passed as -1 (unknown), so only the lead is sampled: the distance from
            // the log start to the position. The reader samples the lag.
            self.observe_lag(now, position, -1);
        }
    }

    pub(crate) fn set_read_replica(&self, replica: Option<NodeId>) {
        let node = replica.map_or(LEADER, |NodeId(node)| node);
        self.read_replica.store(node, Ordering::Relaxed);
    }

    /// Marks the partition as unassigned, which makes all of its fetched records stale.
    pub(crate) fn retire(&self) {
        self.data_epoch.store(RETIRED.0, Ordering::Release);
        self.lock().offsets.data_epoch = RETIRED;
    }

    fn lock(&self) -> ProgressGuard<'_> {
        ProgressGuard(self.progress.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The shared state of all assigned partitions, and a counter that signals seeks, pauses and other
/// changes to the reader. It is cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct SharedState(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    partitions: ByPartition<Arc<PartitionState>>,
    /// Revoked partitions whose offsets the member may still commit.
    revoked: ByPartition<Arc<PartitionState>>,
    /// The latest delivery of each partition that the group has revoked since the last poll.
    former_deliveries: ByPartition<former_deliveries::FormerDelivery>,
    /// The assigned partitions, and which of them a commit must read.
    index: Arc<Mutex<settled::Index>>,
    /// Whether `enable.auto.offset.store` is false. Each new partition inherits it.
    stores_manually: AtomicBool,
    /// The commit rules for each new partition. If they are not set, Java's apply.
    rules: OnceLock<CommitRules>,
    /// Offsets that this consumer committed before their topic was deleted and recreated. If a
    /// later lookup returns such an offset, it is ignored.
    stale_commits: ByPartition<i64>,
    /// Whether `stale_commits` has ever had an entry. Until it has, a commit need not search it for
    /// each partition.
    has_had_stale_commits: AtomicBool,
    /// The offsets of recently unassigned partitions, by which those of a deleted topic are
    /// recognized.
    commit_evidence: Mutex<topic_id::CommitEvidence>,
    /// The delivery counters of each topic.
    consumed: Mutex<ConsumedByTopic>,
    /// See [`SharedState::changes`].
    changes: AtomicU64,
    /// See [`SharedState::jumps`].
    jumps: AtomicU64,
    takes: TakeSlot,
    commands: Commands,
}

impl SharedState {
    /// The commands that handles have sent to actors and that have not completed yet.
    pub fn commands(&self) -> &Commands {
        &self.0.commands
    }

    /// Returns the shared cell in which the reader can store a take instead of sending it as a
    /// message. That avoids waking the buffer actor when no records are ready.
    pub fn takes(&self) -> &TakeSlot {
        &self.0.takes
    }

    /// Returns the shared state of a partition, or `None` if it is not assigned.
    pub fn get(&self, name: &TopicPartition) -> Option<Arc<PartitionState>> {
        self.0.partitions.get(name)
    }

    /// Returns the shared state of a partition whose offset may be committed: one that is assigned,
    /// or whose revocation has not completed yet.
    pub fn owned(&self, name: &TopicPartition) -> Option<Arc<PartitionState>> {
        let revoked = || self.0.revoked.get(name);
        self.get(name).or_else(revoked)
    }

    /// Begins the revocation of a partition, which stops its deliveries at once. The partition
    /// stays [`owned`](Self::owned), so that its offset can be committed, until `release` is
    /// called. Returns `None` if the partition is not assigned, or is revoked already.
    pub fn revoke(&self, name: &TopicPartition) -> Option<Arc<PartitionState>> {
        let state = self.get(name)?;
        let is_newly_revoked = state.lock().revoke();
        if !is_newly_revoked {
            return None;
        }
        self.0.revoked.insert(name.clone(), Arc::clone(&state));
        Some(state)
    }

    /// Records that the partition's topic was recreated. If the position was reset, the last
    /// committed offset is marked as stale, so that a later assignment does not resume from an
    /// offset of the deleted topic.
    pub(crate) fn topic_id_changed(&self, state: &PartitionState) {
        if let Some(offset) = state.begin_new_topic() {
            self.mark_stale_commit(&state.name, offset);
        }
    }

    pub(crate) fn forget_stale_commits(&self) {
        self.0.stale_commits.clear();
    }

    /// Whether this consumer committed `offset` to a deleted topic of the same name.
    #[doc(hidden)]
    pub fn is_stale_commit(&self, name: &TopicPartition, offset: i64) -> bool {
        self.0.stale_commits.get(name) == Some(offset)
    }

    /// Records a successful commit for the partition. It overwrote any offset committed for a
    /// deleted topic of the same name, so committed offsets can be trusted again.
    pub fn committed(&self, name: &TopicPartition) {
        if self.0.has_had_stale_commits.load(Ordering::Acquire) {
            self.0.stale_commits.remove(name);
        }
    }

    /// Ends the ownership of a revoked partition.
    pub fn release(&self, name: &TopicPartition) {
        self.0.revoked.remove(name);
    }

    /// Applies a seek to a partition that is being revoked, so that its final commit uses the new
    /// position. Returns false if the partition is not being revoked.
    pub(crate) fn seek_revoked(&self, name: &TopicPartition, to: SeekTo) -> bool {
        let Some(state) = self.0.revoked.get(name) else {
            return false;
        };
        let mut progress = state.lock();
        let (offset, leader_epoch) = match to {
            // A seek back keeps the leader epoch of the delivered record, and does not pass the
            // divergence offset of a truncation.
            SeekTo::Offset(offset) => match progress.seek_back_target(offset) {
                Some(target) => (Some(target.offset), target.leader_epoch),
                None => (Some(offset), None),
            },
            SeekTo::Behind(offset, leader_epoch) => (Some(offset), Some(leader_epoch)),
            // No offset is looked up for a revoked partition, so its position stays unknown.
            SeekTo::End(_) => (None, None),
        };
        progress.begin_seek(to);
        progress.jump(NewPosition {
            data_epoch: RETIRED,
            offset,
            leader_epoch,
            divergence: None,
        });
        true
    }

    /// Makes commits carry only [stored](PartitionState::store) offsets
    /// (`enable.auto.offset.store=false`). Records that are already processed count as stored. Call
    /// it on the buffer's thread.
    pub fn store_offsets_manually(&self) {
        let was_manual = self.0.stores_manually.swap(true, Ordering::Relaxed);
        if !was_manual {
            for state in self.all().into_iter().chain(self.revoked()) {
                state.store_manually();
            }
        }
    }

    /// Makes commits carry only offsets that were consumed or stored. Call it before the first
    /// assignment.
    #[doc(hidden)]
    pub fn commit_like_librdkafka(&self) {
        self.0.rules.get_or_init(|| CommitRules::Librdkafka);
    }

    /// All assigned partitions, in no order.
    pub fn all(&self) -> Vec<Arc<PartitionState>> {
        self.0.partitions.values()
    }

    /// Returns the delivery counters of each topic that is or was assigned, after removing the
    /// topics that have been unassigned for a minute at `now`. The second value is the sum of the
    /// counters of all topics removed so far.
    pub fn consumed_at(&self, now: Instant) -> (Vec<ByTopic<Arc<Consumed>>>, Portion) {
        let mut topics = self.by_topic();
        let expired = topics.expire(now);
        (topics.list(), expired)
    }

    /// Records an assignment change, so that the delivery counters of topics that are no longer
    /// assigned are removed after a minute.
    pub(crate) fn reassigned(&self, now: Instant) {
        let states = self.all();
        let assigned = states.iter().map(|state| state.name.topic()).collect();
        self.by_topic().reassigned(now, &assigned);
    }

    pub(crate) fn by_topic(&self) -> MutexGuard<'_, ConsumedByTopic> {
        self.0
            .consumed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// A counter that rises with each seek, pause, rebalance or other event that concerns the
    /// reader. When it has risen, the reader must check that its leases are still valid before it
    /// delivers another record.
    pub fn changes(&self) -> u64 {
        self.0.changes.load(Ordering::Acquire)
    }

    /// Increments the counter that makes the reader check for seeks, pauses and other events before
    /// it delivers another record.
    pub fn notify(&self) {
        self.0.changes.fetch_add(1, Ordering::AcqRel);
    }

    /// Creates the shared state of a partition that is about to be assigned.
    pub(crate) fn partition(&self, name: TopicPartition) -> PartitionState {
        let consumed = self.by_topic().assign(name.shared_topic());
        PartitionState::new(name, consumed)
    }

    /// Publishes the state of a newly assigned partition, in place of any earlier one of that name.
    pub(crate) fn insert(&self, state: Arc<PartitionState>) {
        if self.0.stores_manually.load(Ordering::Relaxed) {
            state.store_manually();
        }
        if let Some(rules) = self.0.rules.get() {
            state.lock().rules = *rules;
        }
        // The index lets commits find the partition. A state that it replaces leaves the index.
        self.list(&state);
        if let Some(replaced) = self.0.partitions.insert(state.name.clone(), state) {
            replaced.lock().entry.unlist();
        }
    }

    /// Withdraws the state of an unassigned partition, and makes its fetched records stale.
    pub(crate) fn remove(&self, state: &Arc<PartitionState>) {
        // The map entry is removed only if it is the same `Arc` as `state`, because the partition
        // may have been assigned again and have a new state.
        self.0
            .partitions
            .remove_if(&state.name, |current| Arc::ptr_eq(current, state));
        state.lock().entry.unlist();
        state.retire();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivering_records_fetched_before_a_seek_does_not_move_the_position() {
        let state = SharedState::default().partition(TopicPartition::new("t", 0));
        state.jump(FetchEpoch(1), Some(0), None);
        assert!(state.give(FetchEpoch(1), 10, Some(3)));
        state.jump(FetchEpoch(2), Some(5), None);
        assert!(!state.give(FetchEpoch(1), 20, Some(3)));
        assert_eq!(state.offsets().given, Some(5));
        assert!(!state.is_valid(FetchEpoch(1)));
        // Records whose epoch is above the data epoch are valid too. They are fetched after a
        // leader change, which raises the fetch epoch but not the data epoch.
        assert!(state.give(FetchEpoch(3), 7, None));
    }

    #[test]
    fn delivered_records_count_as_processed_only_when_the_next_poll_starts() {
        let state = SharedState::default().partition(TopicPartition::new("t", 0));
        state.jump(FetchEpoch(1), Some(0), None);
        state.process();
        state.give(FetchEpoch(1), 5, None);
        assert_eq!(state.offsets().processed, Some(0));
        state.process();
        assert_eq!(state.offsets().processed, Some(5));
    }

    #[test]
    fn late_cleanup_of_an_old_assignment_does_not_remove_a_partition_that_was_assigned_again() {
        let shared = SharedState::default();
        let name = TopicPartition::new("t", 0);
        let old = Arc::new(shared.partition(name.clone()));
        let new = Arc::new(shared.partition(name.clone()));
        shared.insert(Arc::clone(&old));
        shared.insert(Arc::clone(&new));
        shared.remove(&old);
        assert!(!old.is_valid(FetchEpoch(9)));
        assert!(!old.give(FetchEpoch(9), 4, None));
        assert!(Arc::ptr_eq(&shared.get(&name).unwrap(), &new));
    }
}
