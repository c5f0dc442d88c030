//! The application's progress in a partition, from which commits, readiness and the lag are
//! derived.
//!
//! A partition's offsets lie in this order, and neighbours are often equal:
//!
//! ```text
//! ────┬───────────┬────────────┬─────────────┬────────────┬────▶ offsets
//! committed     stored     processed     delivered     fetched
//! ```
//!
//! | offset | the records before it | kept in |
//! |---|---|---|
//! | committed | are covered by the group's offset | `group_offset` |
//! | stored | are covered by the next commit | `next_commit`, or `offsets.processed` with automatic stores |
//! | processed | are finished by the application | `offsets.processed` |
//! | delivered, *the position* | were returned to the application | `offsets.given` |
//! | fetched | have reached the buffer | the buffer's machine |
//!
//! A seek back lowers all but the committed offset, which follows with the next commit.
//!
//! A delivered record is *processed* once its receiver requests more, with the next poll or the
//! next item of the partition's stream, or once its offset is stored. Transaction markers, aborted
//! records and gaps need no processing: they count as soon as the records before them do.
//!
//! A *jump* moves the position other than by a delivery: it is a seek, a reset or a truncation. It
//! sets the *data epoch*, and records that were fetched under an older epoch are stale. The
//! *divergence offset* is the first offset that a truncation has removed.

mod check;
mod commits;
#[cfg(test)]
mod tests;

use std::ops::Range;

pub(super) use self::check::ProgressGuard;
use super::age::RecordTimestamps;
use super::epochs::Epochs;
use super::group_offset::GroupOffset;
use super::next_commit::NextCommit;
use super::rewinds::Rewinds;
use super::settled::Entry;
use super::topic_id::TopicIds;
use super::truncated_deliveries::TruncatedDeliveries;
use super::unstored::Unstored;
use super::{JumpCause, NewPosition, Offsets, PartitionState};
use crate::ids::FetchEpoch;
use crate::messages::SeekTo;
use crate::model::{CommittedOffset, ResetTo};

/// A partition's delivered, processed and committed offsets. One lock guards them together with the
/// revocation flag, so that a concurrent seek or revocation cannot let a record be delivered
/// without being counted.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) offsets: Offsets,
    /// The data epoch of the last seek or reset. Unassigning the partition sets
    /// `offsets.data_epoch` to the maximum but leaves this copy, so that a batch which proves
    /// corrupt afterwards can still lower the offset to commit.
    epoch: FetchEpoch,
    /// The leader epochs of the offsets before the position.
    leader_epochs: Epochs,
    /// The leader has rejected the position's epoch, and the application must seek.
    pub(super) is_truncated: bool,
    /// Recognizes a store of a record that a truncation has removed.
    truncated_deliveries: TruncatedDeliveries,
    /// Where the latest delivery of records ended, if the position has jumped since. The
    /// application may still retry those records with a seek.
    pub(super) delivered_end: Option<CommittedOffset>,
    is_revoked: bool,
    /// Delivered records that no acknowledged commit covers. The end is 0 until a record is
    /// delivered, and stays in place when a commit empties the range.
    uncommitted: Range<i64>,
    store: Store,
    pub(super) rules: CommitRules,
    /// The offset that the application stored last, or with automatic stores the one after the
    /// latest delivery. A seek can lower it, but not raise it. Automatic stores under Java's rules
    /// commit the position instead.
    next_commit: NextCommit,
    /// Whether a store has followed the application's latest explicit commit, which reaches the
    /// coordinator later.
    has_later_store: bool,
    /// Whether the coming jump is a seek to the end of the log.
    seeks_end: bool,
    /// The seeks back that aborted transactions have caused.
    pub(super) rewinds: Rewinds,
    /// The delivered records whose offsets are not stored yet.
    pub(super) unstored: Unstored,
    /// The timestamps from which the age of the next unprocessed record is derived.
    pub(super) timestamps: RecordTimestamps,
    /// The first offsets of batches that the application received undecoded and has not finished
    /// decoding. Automatic commits do not pass them, because such a batch may still prove corrupt.
    undecoded: Vec<i64>,
    /// A delivered batch proved corrupt: nothing after it is delivered before a seek.
    is_blocked: bool,
    pub(super) group_offset: GroupOffset,
    pub(super) topic_ids: TopicIds,
    /// Why the position last jumped, for example by a seek or a reset. It is `None` once
    /// [`PartitionState::take_jump`] has reported the jump with its new position.
    pub(super) unreported_jump: Option<JumpCause>,
    /// The partition's entry in the index of partitions that a commit must read. Report to it each
    /// change of the offset that a manual commit would send, or commits omit the partition.
    pub(super) entry: Entry,
}

/// Whether offsets become ready for a commit automatically or only when the application stores them
/// (`enable.auto.offset.store`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Store {
    Automatic,
    Manual,
}

/// Which client's rules decide what a commit carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitRules {
    /// A commit carries the position, and a stored offset passes the transaction markers and
    /// aborted records after it.
    Java,
    /// A commit carries only an offset that was consumed or stored since the last one.
    Librdkafka,
}

impl Progress {
    pub(super) const fn new() -> Self {
        Self {
            offsets: Offsets {
                data_epoch: FetchEpoch(0),
                given: None,
                processed: None,
                leader_epoch: None,
            },
            epoch: FetchEpoch(0),
            leader_epochs: Epochs::new(),
            is_truncated: false,
            truncated_deliveries: TruncatedDeliveries::new(),
            delivered_end: None,
            is_revoked: false,
            uncommitted: 0..0,
            store: Store::Automatic,
            rules: CommitRules::Java,
            next_commit: NextCommit::None,
            has_later_store: false,
            seeks_end: false,
            rewinds: Rewinds::new(),
            unstored: Unstored::NONE,
            timestamps: RecordTimestamps::new(),
            undecoded: Vec::new(),
            is_blocked: false,
            group_offset: GroupOffset::UNKNOWN,
            topic_ids: TopicIds::UNKNOWN,
            unreported_jump: None,
            entry: Entry::UNLISTED,
        }
    }

    /// Marks the partition as revoked, which stops its deliveries. Returns false if it was already
    /// revoked.
    pub(super) const fn revoke(&mut self) -> bool {
        let was_revoked = self.is_revoked;
        self.is_revoked = true;
        !was_revoked
    }

    /// Applies a seek, a reset or a truncation, which makes records of earlier epochs stale.
    pub(super) fn jump(&mut self, to: NewPosition) {
        let NewPosition {
            data_epoch: epoch,
            offset,
            leader_epoch,
            divergence,
        } = to;
        self.rewinds.jump(epoch, offset);

        // The steps from here to `follow_epochs` need the old position, so they must run before
        // `offsets` is replaced.
        if let Some(divergence) = divergence
            && let Some(from) = self.position()
        {
            // The new leader writes other records at the offsets from the divergence on. The
            // application may still store the offset of a removed record, and a commit of it would
            // skip the new ones.
            self.truncated_deliveries
                .truncate(divergence.offset, from, self.unstored.records());
        }
        self.delivered_end = self.latest_delivery_end();
        self.unstored.jump(self.offsets.given, offset);
        // A seek back leads to records whose age is known. After any other jump, no timestamp
        // applies.
        self.timestamps = match (self.offsets.given, offset) {
            (Some(from), Some(to)) if to <= from => self.timestamps.rewound(from, to),
            _ => RecordTimestamps::new(),
        };
        self.follow_epochs(offset, leader_epoch);
        self.is_truncated = false;
        self.epoch = epoch;
        self.offsets = Offsets {
            data_epoch: epoch,
            given: offset,
            processed: offset,
            leader_epoch,
        };

        // `end_decode` ignores batches of earlier epochs, so their entries would keep holding
        // automatic commits back.
        self.undecoded.clear();
        self.is_blocked = false;
        // `Lookup` ranks lowest, so a cause that `begin_seek` has noted stays.
        self.report_jump(JumpCause::Lookup);

        let seeks_end = std::mem::take(&mut self.seeks_end);
        if seeks_end && offset.is_none() {
            // The target of a seek to the end is unknown until the ListOffsets response, which
            // causes another jump. Rewinding to an unknown position would drop the stored offset,
            // although its records are processed.
            self.entry.change();
        } else {
            // Any other jump may lead to records that were delivered already. They will be
            // delivered again, and a commit of the old offset would let the next owner skip them.
            self.rewind();
        }
    }

    /// Whether the known leader epochs come from delivered records that may still be in the log.
    /// Before the first delivery, the position's epoch comes from a commit, and may not have been
    /// validated by a leader.
    const fn has_delivered_epochs(&self) -> bool {
        self.uncommitted.end > 0 && !self.is_truncated
    }

    /// Where the latest delivery ended, if a seek to its records must keep their leader epoch.
    pub(super) fn latest_delivery_end(&self) -> Option<CommittedOffset> {
        if self.is_truncated {
            // The application has received `LogTruncated`, and chooses the position itself.
            None
        } else if self.delivered_end.is_none() && self.has_delivered_epochs() {
            self.position()
        } else {
            self.delivered_end
        }
    }

    /// Keeps the epochs of the delivered records through a jump that stays in their log, because
    /// the application may still store the offsets before its target.
    fn follow_epochs(&mut self, to: Option<i64>, leader_epoch: Option<i32>) {
        if self.has_delivered_epochs()
            && let Some(from) = self.position()
            && let Some(to) = to
        {
            // A target that comes with another epoch than the delivered record had may be in
            // another log. A target without an epoch contradicts nothing.
            let is_delivered =
                to <= from.offset && self.with_epoch(to).leader_epoch == leader_epoch;
            if is_delivered || leader_epoch.is_none() {
                self.leader_epochs.seek(from, to);
                return;
            }
        }
        self.leader_epochs = Epochs::new();
    }

    /// Pairs the target of a seek with the leader epoch of the records that were delivered up to
    /// there. Returns `None` for a target beyond them, and if they have no leader epoch.
    pub(super) fn seek_back_target(&self, offset: i64) -> Option<CommittedOffset> {
        if self.is_truncated {
            return None;
        }
        let leader_epoch = match self.delivered_end {
            // The position does not show what was delivered. After a truncation or an earlier seek
            // back, a retry would look like a forward seek.
            Some(end) if offset <= end.offset => end.leader_epoch,
            _ if Some(offset) <= self.offsets.given && self.has_delivered_epochs() => {
                self.with_epoch(offset).leader_epoch
            }
            _ => None,
        };
        leader_epoch.is_some().then_some(CommittedOffset {
            offset,
            leader_epoch,
        })
    }

    /// Notes that the coming jump is the application's seek. Call it before the position moves.
    pub(super) fn begin_seek(&mut self, to: SeekTo) {
        self.seeks_end = matches!(to, SeekTo::End(ResetTo::Latest));
        self.report_jump(JumpCause::Seek);
        self.unstored.begin_seek();
        // A transaction may have changed the group's offset without this consumer's knowledge.
        self.group_offset.doubt();
    }

    /// Notes a cause for [`PartitionState::take_jump`], unless one that ranks higher is waiting.
    pub(super) fn report_jump(&mut self, cause: JumpCause) {
        self.unreported_jump = self.unreported_jump.max(Some(cause));
    }

    /// Called after the position has jumped or was rewound. If the offset stored for the next
    /// commit, or the end of the delivered but uncommitted range, is beyond the position, it is
    /// lowered to the position. The records from there on will be delivered again, so no commit may
    /// cover them.
    pub(super) fn rewind(&mut self) {
        self.entry.change();
        let position = self.offsets.given.map(|given| self.with_epoch(given));
        // An unknown position may turn out to be any offset, so no delivered record counts.
        let limit = position.map_or(0, |position| position.offset);
        self.uncommitted.end = self.uncommitted.end.min(limit);
        self.next_commit.limit(position);
    }

    /// Marks all delivered records as processed and, with automatic stores, as stored.
    fn process(&mut self) {
        self.offsets.processed = self.offsets.given;
        if self.store == Store::Automatic
            && let Some(position) = self.offsets.given
        {
            self.unstored.store(position);
        }
    }

    /// With manual stores and Java's rules, stores the position if only markers and aborted records
    /// separate it from the stored offset. The application never sees those, so their lag would
    /// otherwise remain until the next record. Under librdkafka's rules they only count as stored,
    /// and the offset to commit stays.
    fn store_markers(&mut self) {
        if self.store == Store::Manual
            && let Some(position) = self.position()
        {
            let has_passed = self.unstored.pass_markers(position.offset);
            if has_passed && self.rules == CommitRules::Java {
                self.next_commit = NextCommit::New(position);
            }
        }
    }

    /// Pairs an offset that does not exceed the position with its leader epoch.
    fn with_epoch(&self, offset: i64) -> CommittedOffset {
        self.leader_epochs.pair(offset, self.offsets.leader_epoch)
    }

    /// The processed offset, or the position if no delivered record lies between the two.
    fn processed_end(&self) -> Option<i64> {
        let processed = self.offsets.processed?;
        if self.unstored.is_after_records(processed) {
            self.offsets.given
        } else {
            Some(processed)
        }
    }

    /// The offset of the next record that is not processed or, with manual stores, not stored.
    pub(super) fn next_unprocessed(&self) -> Option<i64> {
        match self.store {
            Store::Automatic => self.processed_end(),
            Store::Manual => match self.unstored.first() {
                // An acknowledged commit can be ahead of the stored offset.
                Some(first) if !self.uncommitted.is_empty() => {
                    Some(first.max(self.uncommitted.start))
                }
                _ => self.offsets.given,
            },
        }
    }

    /// Notes the timestamp of the record at the position, if both are known.
    #[inline]
    pub(super) fn note_position_timestamp(&mut self, timestamp: Option<i64>) {
        if let Some(position) = self.offsets.given
            && let Some(timestamp) = timestamp
        {
            let unprocessed = self.next_unprocessed().unwrap_or(position);
            self.timestamps.note(position, timestamp, unprocessed);
        }
    }

    pub(super) fn position(&self) -> Option<CommittedOffset> {
        Some(CommittedOffset {
            offset: self.offsets.given?,
            leader_epoch: self.offsets.leader_epoch,
        })
    }
}

impl PartitionState {
    /// Advances the consumed position to `next` after the reader has delivered records fetched
    /// under `epoch`. `records_end` is the offset after the last delivered record, or `None` if the
    /// reader passed only transaction markers or gaps. Returns false, and changes nothing, after a
    /// seek, a revocation or a corrupt batch.
    pub fn deliver(
        &self,
        epoch: FetchEpoch,
        next: i64,
        leader_epoch: Option<i32>,
        records_end: Option<i64>,
    ) -> bool {
        self.deliver_dated(epoch, next, leader_epoch, records_end, [None; 2])
    }

    /// Like [`deliver`](Self::deliver), with the timestamps of the first delivered record and of
    /// the one that follows.
    #[doc(hidden)]
    pub fn deliver_dated(
        &self,
        epoch: FetchEpoch,
        next: i64,
        leader_epoch: Option<i32>,
        records_end: Option<i64>,
        [first, following]: [Option<i64>; 2],
    ) -> bool {
        let mut progress = self.lock();
        if epoch < progress.offsets.data_epoch || progress.is_revoked || progress.is_blocked {
            return false;
        }
        progress.note_position_timestamp(first);
        if let Some(end) = records_end {
            if progress.uncommitted.is_empty() {
                progress.uncommitted.start = progress.offsets.given.unwrap_or(0);
            }
            progress.uncommitted.end = end;
            progress.unstored.deliver(end);
            progress.delivered_end = None;
        }
        // A later commit of an offset up to the old position needs the old epoch.
        if leader_epoch != progress.offsets.leader_epoch
            && let Some(position) = progress.position()
        {
            progress.leader_epochs.end_at(position);
        }
        progress.offsets.given = Some(next);
        let position = CommittedOffset {
            offset: next,
            leader_epoch,
        };
        progress.truncated_deliveries.deliver(position);
        if progress.store == Store::Automatic {
            progress.next_commit = NextCommit::New(position);
        }
        progress.offsets.leader_epoch = leader_epoch;
        progress.note_position_timestamp(following);
        progress.entry.change();
        progress.store_markers();
        true
    }

    /// Advances the consumed position to `next`, like [`deliver`](Self::deliver), when the last
    /// delivered record has the offset `next - 1`.
    pub fn give(&self, epoch: FetchEpoch, next: i64, leader_epoch: Option<i32>) -> bool {
        self.deliver(epoch, next, leader_epoch, Some(next))
    }

    /// Rewinds the consumed position to `position`, because batches that were delivered undecoded
    /// from that offset on proved corrupt. They then count neither as delivered nor as processed.
    /// The call has no effect if a seek has made `epoch` stale.
    pub fn take_back_from(&self, epoch: FetchEpoch, position: i64) {
        let mut progress = self.lock();
        if epoch >= progress.epoch {
            // The offsets only move backwards here, because another thread that found an earlier
            // corrupt batch may have rewound them further already.
            let back = |offset: i64| offset.min(position);
            let rewound = progress
                .offsets
                .given
                .map(|given| progress.with_epoch(back(given)));
            let offsets = &mut progress.offsets;
            offsets.given = offsets.given.map(back);
            offsets.processed = offsets.processed.map(back);
            offsets.leader_epoch = rewound.and_then(|rewound| rewound.leader_epoch);
            progress.is_blocked = true;
            progress.unstored.rewind(position);
            progress.rewind();
        }
    }

    /// Records that the batches from offset `from` on were delivered undecoded and may still prove
    /// corrupt. Automatic commits do not pass `from` until [`end_decode`](Self::end_decode) is
    /// called.
    pub fn begin_decode(&self, epoch: FetchEpoch, from: i64) {
        let mut progress = self.lock();
        if epoch >= progress.epoch {
            progress.undecoded.push(from);
        }
    }

    /// Lets automatic commits pass `from` again, because the batches registered with
    /// [`begin_decode`](Self::begin_decode) have been decoded or dropped.
    pub fn end_decode(&self, epoch: FetchEpoch, from: i64) {
        let mut progress = self.lock();
        if epoch >= progress.epoch {
            progress.undecoded.retain(|first| *first != from);
        }
    }

    /// Marks all delivered records as processed, because their receiver requests more. Returns the
    /// updated offsets.
    pub fn process(&self) -> Offsets {
        let mut progress = self.lock();
        progress.process();
        progress.offsets
    }

    /// Returns the position if only transaction markers, aborted records and gaps lie between
    /// `next` and the position. Otherwise, or if a truncation has removed the record before `next`,
    /// returns `next`.
    #[doc(hidden)]
    pub fn after_markers(&self, next: CommittedOffset) -> CommittedOffset {
        let progress = self.lock();
        if let Some(position) = progress.position()
            && position.offset > next.offset
            && progress.unstored.is_after_records(next.offset)
            && !progress.truncated_deliveries.includes(next)
        {
            return position;
        }
        next
    }

    /// The partition's offsets, and the offset to seek back to in order to redeliver all records
    /// that are delivered but not stored. Records that a seek or a reset has passed do not count.
    #[doc(hidden)]
    pub fn first_unstored(&self) -> (Offsets, Option<i64>) {
        let progress = self.lock();
        (progress.offsets, progress.unstored.first())
    }

    /// The offset of the last acknowledged commit under this assignment.
    pub fn last_committed(&self) -> Option<i64> {
        self.lock().group_offset.last_commit()
    }

    /// Notes that the reader receives `LogTruncated`, after which the application chooses the
    /// position.
    pub(crate) fn note_truncation(&self) {
        self.lock().is_truncated = true;
    }

    /// Notes that the reader has reached a batch that it cannot deliver. The application skips such
    /// a batch with a seek, which must not lead back to it.
    pub(crate) fn note_unreadable_batch(&self) {
        self.lock().delivered_end = None;
    }

    /// Notes that a reset has chosen the position, which must be committed before it is fetched.
    pub(crate) fn await_start_commit(&self) {
        let mut progress = self.lock();
        let start = progress.offsets.given;
        progress.group_offset.await_commit_of(start);
    }

    /// Whether the position that a reset has chosen still waits for its commit.
    pub(crate) fn has_uncommitted_start(&self) -> bool {
        self.lock().group_offset.has_uncommitted_start()
    }

    /// Records the offset that the group had when the partition was assigned.
    pub(crate) fn inherit_commit(&self, offset: i64) {
        self.lock().group_offset.inherit(offset);
    }

    /// Records that the coordinator has responded to a lookup of the group's offset.
    pub(crate) fn note_commit_lookup(&self) {
        self.lock().group_offset.confirm();
    }

    /// Whether the [group's offset](Self::group_offset) is `offset`, or is not known.
    #[doc(hidden)]
    pub fn may_group_have(&self, offset: i64) -> bool {
        self.lock().group_offset.may_be(offset)
    }

    /// The group's committed offset: the [last commit](Self::last_committed), or else the one that
    /// the assignment found.
    #[doc(hidden)]
    pub fn group_offset(&self) -> Option<i64> {
        self.lock().group_offset.get()
    }

    /// The offset from which the committed lag counts. It is the [group's
    /// offset](Self::group_offset), unless there is none yet or the position has moved back since;
    /// then it is the first record that is uncommitted or unprocessed.
    #[doc(hidden)]
    pub fn backlog_start(&self) -> Option<i64> {
        let progress = self.lock();
        let uncommitted = (!progress.uncommitted.is_empty()).then_some(progress.uncommitted.start);
        let committed = progress.group_offset.get();
        let starts = [committed, uncommitted, progress.processed_end()];
        starts.into_iter().flatten().min()
    }

    /// The offset before which every record is processed. Unlike [`Offsets::processed`], it
    /// includes the transaction markers and gaps after the last processed record.
    #[doc(hidden)]
    pub fn processed_end(&self) -> Option<i64> {
        self.lock().processed_end()
    }

    /// Whether a record before the current position has been delivered since the partition was
    /// assigned.
    pub fn has_delivered(&self) -> bool {
        self.lock().uncommitted.end > 0
    }

    /// Whether records were delivered that no acknowledged commit covers.
    pub fn has_uncommitted(&self) -> bool {
        !self.lock().uncommitted.is_empty()
    }

    /// Forgets the records that were delivered but not committed, and returns true if there were
    /// any. With `enable.auto.offset.store=false`, it returns true only if a stored offset is also
    /// waiting to be committed.
    pub fn abandon_uncommitted(&self) -> bool {
        let mut progress = self.lock();
        let uncommitted = std::mem::take(&mut progress.uncommitted);
        let has_offset =
            progress.store == Store::Automatic || progress.next_commit.pending().is_some();
        !uncommitted.is_empty() && has_offset
    }

    /// Whether the group has revoked the partition.
    pub fn is_revoked(&self) -> bool {
        self.lock().is_revoked
    }
}
