//! A seek to an offset that is already buffered keeps the records from there on, and the request in
//! flight.
//!
//! Like any seek, such a seek raises the data epoch, so that the reader drops its lease. The
//! records from the target offset on are queued again under the new data epoch. The fetch position
//! does not move, so the fetch epoch is unchanged.
//!
//! The new epoch keeps a concurrent poll from delivering the skipped records. If the reader skipped
//! them itself, that race would need a second mechanism.

use kafka_types::TopicPartition;

use super::partition::{Partition, Position, Validity};
use super::{BufferMachine, Effects, completed_bytes};
use crate::model::{Completed, Effect, Item};

impl<D> Partition<D> {
    /// The range of offsets in the partition's queue, which ends at the fetch position. Returns
    /// `None` if a seek cannot reuse the queue: the partition has an error, no position, or a
    /// position that is not validated.
    fn queued_offsets(&self) -> Option<std::ops::Range<i64>> {
        let Position::At(end) = self.position else {
            return None;
        };
        let has_error = self.queue.iter().any(|item| matches!(item, Item::Error(_)));
        if has_error
            || self.awaits_commit.0
            || self.blocked
            || self.is_recovering
            || self.validity != Validity::Valid
        {
            return None;
        }
        Some(match self.queue.front() {
            Some(Item::Data(first)) => first.from..end,
            _ => end..end,
        })
    }
}

impl<D> BufferMachine<D> {
    /// Seeks to `offset` without fetching again, if that offset is in the partition's queue or in
    /// `leased`, a copy of the records that the reader holds. Otherwise it changes nothing and
    /// returns false, and the caller must use [`seek`](Self::seek).
    pub fn skip_to(
        &mut self,
        name: &TopicPartition,
        offset: i64,
        leased: Option<Completed<D>>,
        effects: &mut Effects<D>,
    ) -> bool {
        let found = self.partitions.find(name).and_then(|id| {
            let partition = self.partitions.get(id)?;
            let queued = partition.queued_offsets()?;
            let leased = leased.filter(|leased| {
                leased.epoch >= partition.data_epoch && leased.next == queued.start
            });
            let start = leased.as_ref().map_or(queued.start, |leased| leased.from);
            (start..queued.end)
                .contains(&offset)
                .then_some((id, leased))
        });
        let Some((id, leased)) = found else {
            return false;
        };
        let data_epoch = self.next_epoch();
        let Some(partition) = self.partitions.get_mut(id) else {
            return false;
        };
        if let Some(leased) = leased {
            partition.queue.push_front(Item::Data(leased));
            partition.requeued = true;
        }
        partition.queue.retain_mut(|item| match item {
            Item::Data(completed) if completed.next > offset => {
                completed.epoch = data_epoch;
                if completed.from < offset {
                    completed.from = offset;
                    completed.from_epoch = None;
                }
                true
            }
            _ => {
                partition.requeued = false;
                false
            }
        });
        self.queued_bytes -= partition.queued_bytes;
        partition.queued_bytes = partition.queue.iter().map(completed_bytes).sum();
        self.queued_bytes += partition.queued_bytes;
        self.leased_bytes -= std::mem::take(&mut partition.leased_bytes);
        partition.held_by_reader = false;
        partition.data_epoch = data_epoch;
        effects.push(Effect::Position {
            partition: id,
            data_epoch,
            offset: Some(offset),
            leader_epoch: None,
        });
        // After any seek, end-of-partition detection waits for new watermarks. This seek causes no
        // new request, and an incremental Fetch response omits unchanged partitions, so the known
        // watermarks are published again.
        effects.push(partition.watermarks(id));
        self.reader.forget(id);
        self.list(id);
        self.check_partition(id);
        self.notice_change(effects);
        self.settle(effects);
        true
    }
}
