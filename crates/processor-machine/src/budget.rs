//! Divides the memory for unfinished records among partitions.
//!
//! Each partition has a reserved share, and the rest is a pool for any of them. A record is
//! admitted only if it fits, so no partition can take another's share.

/// One part in this many of the free memory stays out of the pool, for partitions that are assigned
/// while the others are full.
const HEADROOM: u64 = 16;

#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// The memory of all partitions together, in bytes.
    limit: u64,
    /// The sum of the shares, unless the partitions hold too much for that.
    shares: u64,
    /// The bytes that each partition may hold without the pool.
    share: u64,
    /// The bytes that any partition may use beyond its share.
    pool: u64,
    /// The bytes that all partitions hold.
    used: u64,
    /// The bytes that the partitions hold beyond their shares.
    pool_used: u64,
}

impl Budget {
    /// The shares make up half of `limit`, or less while the partitions hold too much for that.
    pub(crate) fn new(limit: u64) -> Self {
        let shares = limit / 2;
        Self {
            limit,
            shares,
            ..Self::default()
        }
        .divided(&[])
    }

    /// Moves half of the shares to the pool if one record's `outputs` exceed a share, since the
    /// shares of idle partitions would stay unused. Returns whether the budget must be
    /// [divided](Self::divided) again.
    pub(crate) const fn favour_pool(&mut self, outputs: u64) -> bool {
        if outputs <= self.share {
            return false;
        }
        let reduced = self.limit / 4;
        let has_changed = self.shares != reduced;
        self.shares = reduced;
        has_changed
    }

    /// Whether each of this many partitions could have a larger share, if they held less.
    pub(crate) fn is_share_reduced(&self, partitions: usize) -> bool {
        self.share < self.shares / partitions.max(1) as u64
    }

    /// Divides the budget among partitions that already hold the bytes in `held`.
    pub(crate) fn divided(&self, held: &[u64]) -> Self {
        let Self { limit, shares, .. } = *self;
        let count = held.len().max(1) as u64;
        let used = held.iter().sum();
        // The most that the shares and the pool may have together.
        let ceiling = limit - limit.saturating_sub(used) / HEADROOM;
        let beyond = |share| -> u64 { held.iter().map(|held| held.saturating_sub(share)).sum() };
        let mut share = shares / count;
        // A partition keeps what it holds, so the shares shrink until they fit beside the excess.
        while share > 0 && share * count + beyond(share) > ceiling {
            share /= 2;
        }
        Self {
            limit,
            shares,
            share,
            pool: ceiling - share * count,
            used,
            pool_used: beyond(share),
        }
    }

    pub(crate) const fn share(&self) -> u64 {
        self.share
    }

    pub(crate) const fn pool(&self) -> u64 {
        self.pool
    }

    pub(crate) const fn used(&self) -> u64 {
        self.used
    }

    /// Adds `bytes` to `held`, which is one partition's count, and to the totals.
    pub(crate) const fn charge(&mut self, held: &mut u64, bytes: u64) {
        self.set(held, *held + bytes);
    }

    /// Subtracts `bytes` from `held`, which is one partition's count, and from the totals.
    pub(crate) const fn release(&mut self, held: &mut u64, bytes: u64) {
        self.set(held, *held - bytes);
    }

    /// Changes one partition's count to `to`, and the totals with it.
    const fn set(&mut self, held: &mut u64, to: u64) {
        self.used = self.used - *held + to;
        self.pool_used =
            self.pool_used - held.saturating_sub(self.share) + to.saturating_sub(self.share);
        *held = to;
    }

    /// The unused bytes of a partition's share.
    pub(crate) const fn reserved(&self, held: u64) -> u64 {
        self.share.saturating_sub(held)
    }

    pub(crate) const fn pool_free(&self) -> u64 {
        self.pool.saturating_sub(self.pool_used)
    }

    /// The bytes by which outputs have exceeded the pool.
    pub(crate) const fn pool_overdrawn(&self) -> u64 {
        self.pool_used.saturating_sub(self.pool)
    }

    pub(crate) const fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }
}
