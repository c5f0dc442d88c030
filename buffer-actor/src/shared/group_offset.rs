//! What one assignment of a partition knows about the group's committed offset.

#[derive(Debug)]
pub(super) struct GroupOffset {
    /// The offset of the last commit that the coordinator acknowledged under this assignment.
    committed: Option<i64>,
    /// The offset that the group had when the partition was assigned.
    inherited: Option<i64>,
    /// Whether a lookup or a commit has shown the group's offset since the last seek.
    is_confirmed: bool,
    /// The position that a reset has chosen, until its commit is acknowledged.
    uncommitted_start: Option<i64>,
}

impl GroupOffset {
    pub(super) const UNKNOWN: Self = Self {
        committed: None,
        inherited: None,
        is_confirmed: false,
        uncommitted_start: None,
    };

    /// The offset of this assignment's last commit, or else the one that the assignment found.
    pub(super) fn get(&self) -> Option<i64> {
        self.committed.or(self.inherited)
    }

    /// The offset of this assignment's last acknowledged commit.
    pub(super) const fn last_commit(&self) -> Option<i64> {
        self.committed
    }

    /// Whether the group's offset is `offset`, or is not known.
    pub(super) fn may_be(&self, offset: i64) -> bool {
        !self.is_confirmed || self.get() == Some(offset)
    }

    /// Records that the coordinator has responded to a lookup, with or without an offset.
    pub(super) const fn confirm(&mut self) {
        self.is_confirmed = true;
    }

    /// Records a seek. A transaction with `add_offsets` changes the group's offset without the
    /// consumer's knowledge, and a seek back lets the position reach that offset again.
    pub(super) const fn doubt(&mut self) {
        self.is_confirmed = false;
    }

    /// Records the offset that the assignment's lookup has found.
    pub(super) const fn inherit(&mut self, offset: i64) {
        self.inherited = Some(offset);
    }

    /// Forgets the offset that the assignment found, because it belongs to a deleted topic.
    pub(super) const fn forget_inherited(&mut self) {
        self.inherited = None;
    }

    /// Records that the coordinator has acknowledged a commit of `offset`.
    pub(super) fn acknowledge(&mut self, offset: i64) {
        self.committed = Some(offset);
        self.is_confirmed = true;
        if self.uncommitted_start == Some(offset) {
            self.uncommitted_start = None;
        }
    }

    /// Records that a reset has chosen `start`, which must be committed before it is fetched.
    pub(super) const fn await_commit_of(&mut self, start: Option<i64>) {
        self.uncommitted_start = start;
    }

    /// Whether the position that a reset has chosen still waits for its commit.
    pub(super) const fn has_uncommitted_start(&self) -> bool {
        self.uncommitted_start.is_some()
    }
}
