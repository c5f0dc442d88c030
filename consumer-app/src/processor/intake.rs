//! Polls the consumer and copies records into the scheduler, as far as there is demand and room.

use std::convert::Infallible;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use record_batch::PackedRecord;
use tokio::time::{Instant, sleep, sleep_until};

use super::Order;
use super::delivery::Received;
use super::queue::OrderKey;
use super::scheduler::Arrival;
use super::shared::Shared;
use super::tracker::Position;
use crate::metrics::application::clock;
use crate::{Consumer, Error, ErrorCode, PartitionError, PartitionRecords, Records};

/// The memory that an unfinished record takes besides its data: its allocations, and entries in half-full B-tree nodes.
pub(super) const RECORD_OVERHEAD: u64 = 480;

/// How often rebalances are checked while no records are wanted.
const IDLE_INTERVAL: Duration = Duration::from_millis(50);
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Intake<'a> {
    shared: &'a Shared,
    hasher: RandomState,
    /// The expected memory per record, which converts the demand into a record count.
    record_bytes: Option<u64>,
}

impl<'a> Intake<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            hasher: RandomState::new(),
            record_bytes: None,
        }
    }

    /// Keeps polling whatever the handlers do, so that the member stays in its group and takes part in rebalances.
    pub(super) async fn run(mut self, consumer: &mut Consumer) -> Infallible {
        let shared = self.shared;
        let mut polled_at = Instant::now();
        loop {
            let (pauses, demand) =
                shared.with(|state| (state.scheduler.take_pauses(), state.scheduler.demand()));
            // These calls apply before the next poll. They fail only for a partition that has just been revoked.
            for (partition, is_full) in pauses {
                if is_full {
                    drop(consumer.pause([&partition]));
                } else {
                    drop(consumer.resume([&partition]));
                }
            }
            let poll = async {
                if demand == 0 || shared.stopping.initialized() {
                    sleep_until(polled_at + IDLE_INTERVAL).await;
                    return consumer.poll_events().await.map(|()| Records::default());
                }
                let count = self.record_bytes.map_or(1, |bytes| demand / bytes);
                consumer
                    .poll_at_most(count.try_into().unwrap_or(usize::MAX), POLL_TIMEOUT)
                    .await
            };
            let polled = tokio::select! {
                biased;
                polled = poll => polled,
                () = shared.intake_changed.notified() => continue,
            };
            polled_at = Instant::now();
            match polled {
                Ok(records) => self.admit(records),
                Err(error) if is_transient(&error) => shared.tolerate(error),
                // The first error is the result; this one repeats until the close.
                Err(_) if shared.with(|state| state.is_halted) => sleep(IDLE_INTERVAL).await,
                Err(error) => shared.fail(error.into()),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Must not await: a commit in between would see the consumer's position ahead of records that no tracker knows.
    fn admit(&mut self, records: Records) {
        let mut next_offsets = records.next_offsets();
        for records in records.by_partition() {
            let Some(offset) = self.admit_partition(&records) else {
                continue;
            };
            // The records were larger than expected. The rest is fetched again.
            let (partition, consumer) = (records.topic_partition(), &self.shared.consumer);
            next_offsets.remove(partition);
            let position = self.shared.with(|state| {
                let tracker = state.scheduler.tracker(partition)?;
                tracker.observe(offset);
                tracker.position()
            });
            let position = position.unwrap_or(Position {
                offset,
                leader_epoch: None,
            });
            match position.leader_epoch.filter(|_| position.offset == offset) {
                Some(epoch) => drop(consumer.seek_with_epoch(partition, offset, epoch)),
                None => drop(consumer.seek(partition, offset)),
            }
        }
        self.shared.with(|state| {
            for (partition, next) in &next_offsets {
                if let Some(tracker) = state.scheduler.tracker(partition) {
                    tracker.advance(Position {
                        offset: next.offset,
                        leader_epoch: next.leader_epoch,
                    });
                }
            }
        });
    }

    /// Returns the offset of the first record that found no room.
    fn admit_partition(&mut self, records: &PartitionRecords) -> Option<i64> {
        let partition = records.topic_partition();
        let (assignment, room) = self.shared.with(|state| {
            (
                state.assignments.get(partition).cloned(),
                state.scheduler.room(partition),
            )
        });
        let mut arrivals = Vec::with_capacity(records.len());
        let mut records = records.iter();
        let mut total = 0;
        while total < room
            && let Some(assignment) = &assignment
            && let Some(record) = records.next()
        {
            let key = match self.shared.settings.order.unwrap_or_default() {
                Order::Key => Some(OrderKey(self.hasher.hash_one(record.key()))),
                Order::Partition => Some(OrderKey(0)),
                Order::Unordered => None,
            };
            let packed = PackedRecord::from(record.inner);
            let bytes = packed.size() as u64 + RECORD_OVERHEAD;
            total += bytes;
            arrivals.push(Arrival {
                offset: record.offset(),
                leader_epoch: record.leader_epoch(),
                record: Arc::new(Received {
                    assignment: Arc::clone(assignment),
                    record: packed,
                    lookups: 0.into(),
                    delivery_count: None,
                }),
                key,
                bytes,
            });
        }
        // The estimate rises at once and falls slowly, because partitions with small and large records alternate.
        let mean = total.checked_div(arrivals.len() as u64);
        self.record_bytes = mean.map_or(self.record_bytes, |_| {
            mean.max(self.record_bytes.map(|bytes| bytes - bytes / 16))
        });
        self.shared
            .with(|state| state.scheduler.admit(partition, arrivals, clock()));
        records.next().map(|record| record.offset())
    }
}

/// Whether the consumer can recover without an operator. Nobody would notice an endless retry with a wrong password or ACL.
pub(super) fn is_transient(error: &Error) -> bool {
    match error {
        Error::Unreachable { source } => source.is_retriable(),
        Error::Partition(
            PartitionError::TopicAuthorizationFailed { .. }
            | PartitionError::CorruptMessage { .. }
            | PartitionError::RecordTooLarge { .. }
            | PartitionError::NoProgress { .. },
        ) => false,
        Error::Partition(PartitionError::LookupRefused { error_code, .. }) => {
            ErrorCode(*error_code).is_retriable()
        }
        _ => error.is_retriable(),
    }
}
