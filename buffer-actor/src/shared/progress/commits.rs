//! Stores offsets, chooses the one that a commit carries, and applies the commit's success.
//!
//! The *position*, `offsets.given`, is the next offset to deliver. An *explicit* commit carries
//! offsets that the application has passed. A *manual* commit is a call without offsets, and an
//! *automatic* commit is the consumer's own. `entry.change()` makes the next commit read the
//! partition, which it could otherwise omit as unchanged.

use super::{CommitRules, NextCommit, PartitionState, Progress, Store};
use crate::model::CommittedOffset;

impl Progress {
    /// Marks the records before `next` as processed and stored. Returns false, and changes nothing,
    /// if `next` is beyond the position, or follows a record that a truncation has removed.
    fn store_offset(&mut self, next: CommittedOffset) -> bool {
        if self.offsets.given < Some(next.offset) || self.truncated_deliveries.includes(next) {
            return false;
        }
        self.offsets.processed = self.offsets.processed.max(Some(next.offset));
        if self.store == Store::Manual {
            let next = match next.leader_epoch {
                Some(_) => next,
                None => self.with_epoch(next.offset),
            };
            let is_pending = self.next_commit.pending() == Some(next);
            // A repeated store keeps the offset's state, so that a commit in flight can still
            // acknowledge it.
            if !is_pending {
                self.next_commit = NextCommit::New(next);
            }
            let is_known = is_pending || self.group_offset.last_commit() == Some(next.offset);
            self.entry.store(next, is_known);
        }
        self.unstored.store(next.offset);
        self.store_markers();
        true
    }

    /// The offset for a commit that begins now. With automatic stores, it does not pass
    /// `processed`, which is `None` while the position is being looked up.
    fn read_commit(&mut self, processed: Option<i64>) -> Option<CommittedOffset> {
        let processed = processed.map(|offset| self.with_epoch(offset));
        match (self.store, self.rules) {
            (Store::Manual, _) => self.next_commit.read(),
            (Store::Automatic, CommitRules::Java) => processed,
            (Store::Automatic, CommitRules::Librdkafka) => {
                // Without a delivery since the last commit, there is nothing to commit. If the
                // delivered records are not all processed, the commit stops before them, and
                // `consumed` stays pending.
                let consumed = self.next_commit.pending()?;
                match processed {
                    Some(processed) if processed.offset < consumed.offset => Some(processed),
                    _ => self.next_commit.read(),
                }
            }
        }
    }

    /// Applies a successful commit of `offset`.
    fn acknowledge(&mut self, offset: i64) {
        self.group_offset.acknowledge(offset);
        self.uncommitted.start = self.uncommitted.start.max(offset);
        // An undecoded batch that a commit has passed would make the next automatic one go back.
        self.undecoded.retain(|first| *first >= offset);
        if self.next_commit.acknowledge(offset) {
            self.entry.change();
        }
    }
}

impl PartitionState {
    /// Makes commits carry only stored offsets, beginning with the one that an automatic commit
    /// would carry now.
    pub(in crate::shared) fn store_manually(&self) {
        let next_commit = match self.auto_commit_offset() {
            Some(processed) if self.has_delivered() => NextCommit::New(processed),
            _ => NextCommit::None,
        };
        let mut progress = self.lock();
        progress.store = Store::Manual;
        progress.next_commit = next_commit;
        progress.entry.change();
    }

    /// Stores `next` as the offset to commit, because the application has processed the records
    /// before it. Returns false, and changes nothing, if `next` is beyond the consumed position.
    ///
    /// An offset without a leader epoch may name a record that a truncation has removed. It then
    /// counts only up to the divergence offset, so that no commit skips the new leader's records.
    pub fn store(&self, mut next: CommittedOffset) -> bool {
        let mut progress = self.lock();
        if let Some(divergence) = progress.truncated_deliveries.store(next.offset)
            && next.leader_epoch.is_none()
            && progress.offsets.given >= Some(next.offset)
        {
            next.offset = divergence;
        }
        let is_stored = progress.store_offset(next);
        progress.has_later_store |= is_stored;
        is_stored
    }

    /// Notes that the application has passed an offset to a commit. Call it on the application's
    /// thread.
    #[doc(hidden)]
    pub fn announce_explicit_commit(&self) {
        let mut progress = self.lock();
        progress.has_later_store = false;
        // The next `commit()` may read its offsets before the coordinator has seen the explicit
        // commit. It must include this partition, to replace the explicit offset.
        progress.entry.change();
    }

    /// Stores the offset of an explicit commit, so that the next automatic commit does not
    /// overwrite it with an older one. An offset that was stored since the
    /// [call](Self::announce_explicit_commit) is newer, and stays.
    #[doc(hidden)]
    pub fn begin_explicit_commit(&self, next: CommittedOffset) {
        let mut progress = self.lock();
        if progress.has_later_store {
            return;
        }
        if progress.store_offset(next) {
            progress.next_commit.yield_to(next.offset);
        } else {
            // The explicit offset cannot be stored, for example because it is beyond the position.
            // The earlier stored one must still not overwrite it.
            progress.next_commit = NextCommit::None;
        }
    }

    /// Returns the offset for a manual commit. Unless offsets are stored manually, it also marks
    /// all delivered records as processed, so that the next automatic commit does not commit a
    /// lower offset.
    pub fn begin_commit(&self) -> Option<CommittedOffset> {
        let progress = &mut *self.lock();
        if progress.store == Store::Automatic {
            progress.process();
        }
        progress.read_commit(progress.offsets.given)
    }

    /// The offset for an automatic commit that begins now. With automatic stores, it passes neither
    /// an unprocessed record nor a batch that may still prove corrupt.
    pub fn auto_commit_offset(&self) -> Option<CommittedOffset> {
        let mut progress = self.lock();
        let undecoded = progress.undecoded.iter().copied();
        let processed = progress
            .offsets
            .processed
            .map(|offset| undecoded.fold(offset, i64::min));
        progress.read_commit(processed)
    }

    /// Records the success of one of the consumer's own commits. An offset that was stored after
    /// its start stays pending.
    #[doc(hidden)]
    pub fn end_commit(&self, offset: i64) {
        self.lock().acknowledge(offset);
    }

    /// Records that the group coordinator has acknowledged a commit of `offset`, such as a
    /// transaction's. It replaces any stored offset that it covers.
    pub fn acknowledge(&self, offset: i64) {
        let mut progress = self.lock();
        if progress
            .next_commit
            .pending()
            .is_none_or(|next| next.offset <= offset)
        {
            progress.next_commit = NextCommit::None;
        }
        progress.acknowledge(offset);
    }
}
