//! The byte budget (KIP-81). It counts the reservations of requests in flight and the response
//! bytes still in memory.

/// The smallest size in bytes to which a Fetch request is reduced when memory is scarce; with less
/// free memory, the request waits. Smaller requests waste traffic, because the broker truncates the
/// last batch and must send it again.
const SMALLEST_USEFUL: u64 = 1 << 20;

/// Returns an upper bound on the bytes that a Fetch response for this many partitions needs in
/// addition to its records. It covers the response header and, per partition, the fixed fields, the
/// topic name or id, and tagged fields.
pub(super) const fn framing(partitions: usize) -> u64 {
    (partitions as u64).saturating_mul(160).saturating_add(256)
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    limit: u64,
    /// Bytes reserved for requests in flight.
    reserved: u64,
    /// The bytes in memory: buffered, leased, held by the application, or decompressed. The value
    /// is briefly negative if a response's memory is freed before the machine has learned of the
    /// response's arrival.
    held: i64,
}

/// The range of acceptable byte limits for a Fetch request. The limits cover records only, not the
/// response's headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SizeRange {
    /// The preferred byte limit, which the request gets if enough memory is free.
    pub(super) most: u64,
    /// The smallest byte limit with which the request is normally sent. With less free memory, the
    /// request waits.
    pub(super) least: u64,
    /// The absolute minimum of the byte limit. It applies when the request is sent despite a full
    /// budget, because no buffered records remain whose delivery could free memory.
    pub(super) floor: u64,
}

impl Budget {
    pub(super) const fn new(limit: u64) -> Self {
        Self {
            limit,
            reserved: 0,
            held: 0,
        }
    }

    pub(super) const fn reserved(&self) -> u64 {
        self.reserved
    }

    /// The bytes that would be free if no records were held.
    pub(super) const fn unreserved(&self) -> u64 {
        self.limit.saturating_sub(self.reserved)
    }

    pub(super) fn used(&self) -> u64 {
        self.reserved + u64::try_from(self.held).unwrap_or(0)
    }

    pub(super) fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used())
    }

    pub(super) const fn reserve(&mut self, bytes: u64) {
        self.reserved += bytes;
    }

    /// Ends a request: frees its reservation and counts the bytes that it received instead.
    pub(super) fn convert(&mut self, reserved: u64, received: u64) {
        self.reserved = self.reserved.saturating_sub(reserved);
        self.held = self.held.saturating_add_unsigned(received);
    }

    /// Counts bytes that no reservation covers, such as a decompressed batch.
    pub(super) const fn charge(&mut self, bytes: u64) {
        self.held = self.held.saturating_add_unsigned(bytes);
    }

    /// Subtracts freed memory from the budget's usage. A response may be freed before `convert` has
    /// added its size, so the count of bytes in memory may briefly be negative.
    pub(super) const fn release(&mut self, bytes: u64) {
        self.held = self.held.saturating_sub_unsigned(bytes);
    }

    /// The free bytes of the budget that a request with this many partitions can use for records,
    /// after the response's headers are subtracted.
    pub(super) fn free_for(&self, partitions: usize) -> u64 {
        self.free().saturating_sub(framing(partitions))
    }

    /// Computes the preferred and the minimum byte limit of a Fetch request for `partitions`
    /// partitions, whose node may use `share` bytes of the budget.
    #[inline]
    pub(super) fn size_range(
        &self,
        share: u64,
        partitions: usize,
        fetch_max: u32,
        partition_max: u32,
        fetch_min: u32,
        largest: u64,
    ) -> SizeRange {
        // The broker cuts off a response's last batch at the byte limit, and must send that batch
        // again in the next response, so a large limit can waste many bytes. If this node's largest
        // batch exceeds its share of the budget, the limit is therefore lowered to at most a
        // quarter of that batch. The broker still returns the first batch whole (KIP-74).
        let share = if largest > share {
            share.min(largest.div_ceil(4))
        } else {
            share
        };
        let most = u64::from(fetch_max)
            .min((partitions as u64).saturating_mul(u64::from(partition_max)))
            .min(share)
            .max(1);
        // The request's minimum size is the largest batch or `fetch.min.bytes`, but never more than
        // the node's share of the budget, because reserving more would starve the other nodes. If
        // the response turns out larger, it waits for the extra memory before it is read.
        let floor = largest.max(u64::from(fetch_min)).min(share).max(1);
        let most = most.max(floor);
        let least = if self.free_for(partitions) < self.limit / 2 {
            most.min(SMALLEST_USEFUL).max(floor)
        } else {
            most
        };
        SizeRange { most, least, floor }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn request_is_made_smaller_if_a_batch_is_too_large_for_its_brokers_share_of_the_budget() {
        let budget = Budget::new(8 * MIB);
        let most = |fetch_min, largest| {
            budget
                .size_range(budget.limit / 2, 100, 50 << 20, 1 << 20, fetch_min, largest)
                .most
        };
        assert_eq!(most(1, 4 * MIB), 4 * MIB);
        assert_eq!(most(1, 8 * MIB), 2 * MIB);
        assert_eq!(most(8 << 20, 0), 4 * MIB, "fetch.min.bytes is no batch");
    }

    #[test]
    fn request_size_respects_fetch_max_bytes_the_partition_limits_and_the_memory_budget() {
        // Columns: budget, nodes, partitions, `fetch.max.bytes`, `max.partition.fetch.bytes`,
        // expected size.
        let table = [
            (64 * MIB, 1, 4, 50 << 20, 1 << 20, 4 * MIB),
            (64 * MIB, 1, 100, 50 << 20, 1 << 20, 32 * MIB),
            (64 * MIB, 4, 100, 50 << 20, 1 << 20, 8 * MIB),
            (64 * MIB, 1, 100, 1 << 20, 1 << 20, MIB),
            (MIB, 2, 4, 50 << 20, 1 << 20, MIB / 4),
        ];
        for (limit, nodes, partitions, fetch, partition, most) in table {
            let budget = Budget::new(limit);
            let sizes = budget.size_range(
                budget.limit / (2 * nodes),
                partitions,
                fetch,
                partition,
                1,
                0,
            );
            assert_eq!((sizes.most, sizes.least), (most, most));
        }
    }

    #[test]
    fn smaller_fetch_requests_are_allowed_once_half_of_the_budget_is_in_use() {
        let mut budget = Budget::new(64 * MIB);
        budget.reserve(33 * MIB);
        let sizes = budget.size_range(budget.limit / 2, 8, 50 << 20, 1 << 20, 1, 0);
        assert_eq!((sizes.most, sizes.least), (8 * MIB, MIB));
        assert_eq!(
            budget
                .size_range(budget.limit / 2, 8, 50 << 20, 1 << 20, 1, 3 * MIB)
                .least,
            3 * MIB
        );
        assert_eq!(budget.free(), 31 * MIB);
        // With exactly half of the budget in use, a request for the other half does not fit,
        // because the response's headers need memory too. The request must therefore accept a
        // smaller size.
        let mut half = Budget::new(64 * MIB);
        half.reserve(32 * MIB);
        assert_eq!(
            half.size_range(half.limit / 2, 64, 50 << 20, 1 << 20, 1, 0)
                .least,
            MIB
        );
    }

    #[test]
    fn no_budget_leaks_if_a_response_is_freed_before_the_buffer_learns_that_it_arrived() {
        let mut budget = Budget::new(100);
        budget.reserve(60);
        budget.release(40);
        assert_eq!(budget.used(), 60);
        budget.convert(60, 40);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn extreme_limits_do_not_overflow_the_request_size() {
        let budget = Budget::new(u64::MAX);
        let sizes = budget.size_range(
            budget.limit / 2,
            usize::MAX,
            u32::MAX,
            u32::MAX,
            1,
            u64::MAX,
        );
        assert!(sizes.most >= sizes.least);
    }
}
