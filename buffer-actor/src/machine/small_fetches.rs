//! Leases a partition's small fetches together.
//!
//! At the log end, each fetch returns a few records. With one fetch per lease, a loop that polls
//! less often than records arrive would fall behind until its partition has used up its credit,
//! although each poll has room for hundreds of records.
//!
//! Merging copies them. A limit on the number of queued fetches would need no copy, but would stop
//! the fetch session whenever the application is busy.

use super::BufferMachine;
use crate::model::{Completed, Item};

/// The actor copies the fetches of one lease into one buffer, which is not worth it for larger
/// ones.
const SMALL_FETCH: u32 = 64 << 10;

impl<D> BufferMachine<D> {
    /// Lets a lease have several consecutive fetches of a partition, which the caller must join.
    pub(super) const fn join_small_fetches(&mut self) {
        self.reader.small_fetch = SMALL_FETCH;
    }

    /// Adds to a new lease the small fetches that are queued after its own, as far as the free
    /// memory has room for their copies.
    pub(super) fn add_small_fetches(&mut self, items: &mut Vec<Item<D>>) {
        let mut free = self.budget.free();
        if !items
            .iter()
            .any(|item| matches!(item, Item::Data(first) if self.joinable(first, free).0 > 0))
        {
            return;
        }
        for item in std::mem::take(items) {
            let found = match &item {
                Item::Data(first) => Some((
                    first.partition,
                    u64::from(first.bytes),
                    self.joinable(first, free),
                )),
                Item::Error(_) => None,
            };
            items.push(item);
            if let Some((id, own, (count @ 1.., bytes))) = found
                && let Some(partition) = self.partitions.get_mut(id)
            {
                items.extend(partition.queue.drain(..count));
                partition.listed = !partition.queue.is_empty();
                partition.queued_bytes -= bytes;
                partition.leased_bytes += bytes;
                self.queued_bytes -= bytes;
                self.leased_bytes += bytes;
                free -= own + bytes;
                self.check_partition(id);
            }
        }
        self.ready
            .retain(|id| self.partitions.get(*id).is_some_and(|found| found.listed));
    }

    /// The number and the bytes of the queued fetches that can join the leased one.
    fn joinable(&self, first: &Completed<D>, free: u64) -> (usize, u64) {
        let is_small = |fetch: &Completed<D>| {
            fetch.bytes < self.reader.small_fetch && fetch.epoch == first.epoch
        };
        let mut count = 0;
        let mut bytes = 0;
        if is_small(first)
            && let Some(partition) = self.partitions.get(first.partition)
        {
            let limit = (partition.size.base() / 2).min(free);
            while let Some(Item::Data(next)) = partition.queue.get(count)
                && is_small(next)
                && bytes + u64::from(first.bytes + next.bytes) <= limit
            {
                count += 1;
                bytes += u64::from(next.bytes);
            }
        }
        (count, bytes)
    }
}
