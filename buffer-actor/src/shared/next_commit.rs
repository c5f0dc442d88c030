//! The offset for a partition's next commit: the stored one, or the consumed one under librdkafka's
//! rules. Commits carry it only until the group has it.
//!
//! A seek can move the offset back while commits are in flight, so the highest acknowledged offset
//! need not be the latest.
//!
//! A commit *reads* the offset when it begins. An *explicit* commit instead carries an offset that
//! the application has passed. The *position* is the next offset to deliver.

use crate::model::CommittedOffset;

#[derive(Debug, Clone, Copy)]
pub(super) enum NextCommit {
    /// There is no offset to commit.
    None,
    /// No commit has read the offset, so every response belongs to an earlier one.
    New(CommittedOffset),
    /// A commit has read the offset, and has not succeeded yet.
    Read(CommittedOffset),
    /// A commit has read the offset, and an explicit commit of a lower one has followed. The offset
    /// stays pending only if its own commit fails.
    Overruled(CommittedOffset),
    /// The latest successful commit carried the offset.
    Acknowledged(CommittedOffset),
}

impl NextCommit {
    /// The offset, unless the group has it already.
    pub(super) const fn pending(self) -> Option<CommittedOffset> {
        match self {
            Self::New(next) | Self::Read(next) | Self::Overruled(next) => Some(next),
            Self::None | Self::Acknowledged(_) => None,
        }
    }

    /// Returns the offset for a commit that begins now.
    pub(super) fn read(&mut self) -> Option<CommittedOffset> {
        let next = self.pending()?;
        *self = Self::Read(next);
        Some(next)
    }

    /// Applies a successful commit of `offset`. Returns true if that commit has overwritten the
    /// acknowledged offset, which is then pending again.
    pub(super) const fn acknowledge(&mut self, offset: i64) -> bool {
        match *self {
            Self::Read(next) if next.offset == offset => *self = Self::Acknowledged(next),
            Self::Overruled(next) if next.offset == offset => *self = Self::None,
            // Of three overlapping commits, the first had the same offset as the last, which may
            // still fail.
            Self::Acknowledged(next) if next.offset != offset => {
                *self = Self::Read(next);
                return true;
            }
            _ => {}
        }
        false
    }

    /// Notes an explicit commit of `offset`, which replaces a lower pending offset. A higher one
    /// stays pending until a commit of it succeeds.
    pub(super) const fn yield_to(&mut self, offset: i64) {
        *self = match self.pending() {
            Some(next) if next.offset == offset => Self::Read(next),
            Some(next) if next.offset > offset => match *self {
                Self::New(_) => Self::New(next),
                _ => Self::Overruled(next),
            },
            _ => Self::None,
        };
    }

    /// Keeps the offset from exceeding the position. `None` is a position that may turn out to be
    /// any offset.
    pub(super) fn limit(&mut self, position: Option<CommittedOffset>) {
        let Some(position) = position else {
            *self = Self::None;
            return;
        };
        if self
            .pending()
            .is_some_and(|next| next.offset > position.offset)
        {
            *self = Self::New(position);
        } else if matches!(self, Self::Acknowledged(next) if next.offset > position.offset) {
            *self = Self::None;
        }
    }
}
