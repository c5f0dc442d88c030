//! Divides the memory for unfinished records among partitions.
//!
//! Half is split evenly, so that a blocked partition cannot take the room of the others. The other half is a pool for any partition.

#[derive(Debug)]
pub(super) struct Budget {
    limit: u64,
    /// What each partition may hold without the pool.
    share: u64,
    used: u64,
    pool_used: u64,
}

impl Budget {
    /// `held` has the bytes of each partition.
    pub(super) fn new(limit: u64, held: &[u64]) -> Self {
        let share = (limit / 2 / held.len().max(1) as u64).max(1);
        Self {
            limit,
            share,
            used: held.iter().sum(),
            pool_used: held.iter().map(|held| held.saturating_sub(share)).sum(),
        }
    }

    pub(super) const fn used(&self) -> u64 {
        self.used
    }

    pub(super) const fn charge(&mut self, held: &mut u64, bytes: u64) {
        self.set(held, *held + bytes);
    }

    pub(super) const fn release(&mut self, held: &mut u64, bytes: u64) {
        self.set(held, *held - bytes);
    }

    const fn set(&mut self, held: &mut u64, to: u64) {
        self.used = self.used - *held + to;
        self.pool_used =
            self.pool_used - held.saturating_sub(self.share) + to.saturating_sub(self.share);
        *held = to;
    }

    /// The bytes that a partition may add.
    pub(super) fn room(&self, held: u64) -> u64 {
        self.free()
            .min(self.share.saturating_sub(held) + self.pool_free())
    }

    /// Whether a partition should be paused. It resumes only with more room, so that it does not alternate with every record.
    pub(super) fn is_full(&self, held: u64, is_paused: bool) -> bool {
        let quarters = if is_paused { 3 } else { 2 };
        self.room(held) <= self.share / 4 * quarters
    }

    /// A poll size in bytes that fits into every partition that is not full.
    pub(super) fn poll_bytes(&self) -> u64 {
        self.free().min(self.share / 4 + self.pool_free() / 2)
    }

    pub(super) const fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }

    const fn pool_free(&self) -> u64 {
        (self.limit / 2).saturating_sub(self.pool_used)
    }
}
