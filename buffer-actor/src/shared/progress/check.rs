//! Checks a partition's offsets in debug builds, each time that their lock is released.
//!
//! The *position*, `offsets.given`, is the next offset to deliver.

use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;

use super::Progress;

impl Progress {
    /// Asserts that no offset from which a commit is derived passes the position. Such a commit
    /// would make the partition's next owner skip records that were never delivered.
    #[cfg(debug_assertions)]
    fn check(&self) {
        let Some(position) = self.offsets.given else {
            assert_eq!(
                self.offsets.processed, None,
                "an offset is processed, but the position is unknown: {self:?}"
            );
            return;
        };
        assert!(
            self.offsets.processed <= Some(position),
            "the processed offset passes the position: {self:?}"
        );
        assert!(
            self.uncommitted.end <= position,
            "the uncommitted records pass the position: {self:?}"
        );
        let stored = self.next_commit.pending().map(|next| next.offset);
        assert!(
            stored <= Some(position),
            "the stored offset passes the position: {self:?}"
        );
    }
}

/// The only access to a partition's [`Progress`], so that no change escapes the check.
pub(in crate::shared) struct ProgressGuard<'a>(pub(in crate::shared) MutexGuard<'a, Progress>);

impl Deref for ProgressGuard<'_> {
    type Target = Progress;

    fn deref(&self) -> &Progress {
        &self.0
    }
}

impl DerefMut for ProgressGuard<'_> {
    fn deref_mut(&mut self) -> &mut Progress {
        &mut self.0
    }
}

#[cfg(debug_assertions)]
impl Drop for ProgressGuard<'_> {
    fn drop(&mut self) {
        // A second panic would abort the process, and hide the first.
        if !std::thread::panicking() {
            self.0.check();
        }
    }
}
