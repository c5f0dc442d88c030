//! The fetch state of each partition, for diagnosis.

use std::time::{Duration, Instant};

use kafka_types::{ErrorCode, NodeId};

use super::partition::{Partition, Position, Validity};
use super::{BufferMachine, Reason};
use crate::error::PartitionError;
use crate::ids::PartitionId;
use crate::model::{Completed, Item};

/// The diagnostic report sets `keeps_failing` for a partition after this many consecutive Fetch
/// errors. An ordinary leader change causes fewer.
const LASTING_FAILURES: u32 = 4;

/// Failures that are further apart do not belong to one series, because the partition may have been
/// paused between them.
const LONGEST_GAP: Duration = Duration::from_secs(60);

/// A partition's failed fetches since its last successful one, on any broker and for any reason.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct FetchFailures {
    /// The time of the first.
    pub first: Instant,
    /// The time of the latest.
    pub latest: Instant,
    /// The latest one's error code for the partition; `None` if the whole request failed.
    pub code: Option<ErrorCode>,
}

impl<D> Partition<D> {
    pub(super) fn note_failure(&mut self, now: Instant, code: Option<ErrorCode>) {
        let earlier = self
            .fetch_failures
            .0
            .take()
            .filter(|earlier| now <= earlier.latest + LONGEST_GAP);
        self.fetch_failures.0 = Some(Box::new(FetchFailures {
            first: earlier.map_or(now, |earlier| earlier.first),
            latest: now,
            code,
        }));
    }
}

/// The fetch state of one partition.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FetchReport {
    /// The partition.
    pub id: PartitionId,
    /// The broker that the partition is fetched from, if known.
    pub node: Option<NodeId>,
    /// The next offset to request.
    pub position: Option<i64>,
    /// Bytes of completed fetches, in the buffer or the reader.
    pub buffered_bytes: u64,
    /// Why the partition has no request in flight. It is also [`Reason::Budget`] if a request is in
    /// flight but its response waits for memory.
    pub reason: Reason,
    /// The partition's last error for the application, if the partition is still failing. It is set
    /// whether or not a poll has returned the error.
    pub error: Option<PartitionError>,
    /// Several consecutive Fetch responses had an error for the partition, whether or not the
    /// application received that error.
    pub keeps_failing: bool,
    /// The current series of failures. Unlike `keeps_failing`, it outlasts a leader change.
    pub failures: Option<FetchFailures>,
}

impl<D> BufferMachine<D> {
    /// The partitions with buffered or leased records, each with its first fetch that is not
    /// leased.
    pub(crate) fn next_fetches(
        &self,
    ) -> impl Iterator<Item = (PartitionId, Option<&Completed<D>>)> {
        let buffered = self
            .partitions
            .iter()
            .filter(|(_, partition)| partition.is_buffered());
        buffered.map(|(id, partition)| {
            let next = partition.queue.iter().find_map(|item| match item {
                Item::Data(completed) => Some(completed),
                Item::Error(_) => None,
            });
            (id, next)
        })
    }

    pub(crate) fn fetch_report(&self, id: PartitionId) -> Option<FetchReport> {
        let partition = self.partitions.get(id)?;
        let reason = match (self.reason(id)?, self.holder(partition)) {
            (Reason::InFlight, Some(ticket)) if self.memory_queue.contains(ticket) => {
                Reason::Budget
            }
            (reason, _) => reason,
        };
        Some(FetchReport {
            id,
            node: partition.home,
            position: match partition.position {
                Position::At(offset) => Some(offset),
                Position::Committed | Position::Wanted(_) | Position::Missing => None,
            },
            buffered_bytes: partition.queued_bytes + partition.leased_bytes,
            reason,
            error: self.unresolved_error(id, partition).cloned(),
            keeps_failing: partition.failures >= LASTING_FAILURES,
            failures: partition.fetch_failures.0.as_deref().copied(),
        })
    }

    /// Returns the partition's last reported error, if the partition is still failing. A seek or a
    /// successful offset lookup can resolve the error before the next Fetch response deletes it.
    fn unresolved_error(
        &self,
        id: PartitionId,
        partition: &Partition<D>,
    ) -> Option<&PartitionError> {
        let (epoch, error) = self.last_errors.get(&id.slot())?;
        let is_failing = partition.failures > 0
            || matches!(partition.validity, Validity::Diverged(_))
            || !matches!(partition.position, Position::At(_));
        (is_failing && *epoch == partition.epoch).then_some(error)
    }
}
