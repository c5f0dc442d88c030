//! The rule that decides a transaction whose commit has an unknown result, for a processor and for
//! `add_inputs`.
//!
//! There are two witnesses: the group's stable offsets, and the transaction's coordinator.

use producer_actor::Verdict;

use crate::OffsetAndMetadata;

/// The group's offset of one input partition, which no other member can have committed meanwhile.
pub(crate) struct OffsetChange<'a> {
    pub(crate) before: Option<&'a OffsetAndMetadata>,
    pub(crate) sent: &'a OffsetAndMetadata,
    pub(crate) after: Option<&'a OffsetAndMetadata>,
}

impl OffsetChange<'_> {
    /// An offset that the group had before proves nothing: a replay leaves it the same, whether it
    /// commits or not.
    pub(crate) fn proves_commit(&self) -> bool {
        let is_sent = |offset| is_same(offset, self.sent);
        self.after.is_some_and(is_sent) && !self.before.is_some_and(is_sent)
    }
}

/// Brokers do not always return the leader epoch.
pub(crate) fn is_same(one: &OffsetAndMetadata, other: &OffsetAndMetadata) -> bool {
    (one.offset, &one.metadata) == (other.offset, &other.metadata)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resolution {
    Committed,
    /// The inputs count as committed, because a retry would repeat the outputs that readers can
    /// see.
    PartlyCommitted,
    /// Nothing shows a commit, so the inputs are processed again.
    Uncommitted,
}

impl Resolution {
    /// `has_proof` says whether any input [proves the commit](OffsetChange::proves_commit). One
    /// suffices, since a deleted topic loses its offsets.
    pub(crate) const fn of(has_proof: bool, verdict: Verdict) -> Self {
        match (has_proof, verdict) {
            (_, Verdict::Committed) | (true, Verdict::Inconclusive) => Self::Committed,
            (true, Verdict::Aborted) => Self::PartlyCommitted,
            (false, Verdict::Aborted | Verdict::Inconclusive) => Self::Uncommitted,
        }
    }
}
