//! Feeds the scheduler from a share group, and acknowledges finished records. The share actor renews the locks meanwhile.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use record_batch::PackedRecord;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;

use super::delivery::{Assignment, Received};
use super::driver::CLOSE_TIMEOUT;
use super::handover::{self, CANCEL_TIMEOUT, DRAIN_CHECK_INTERVAL};
use super::intake::{RECORD_OVERHEAD, is_transient};
use super::scheduler::Arrival;
use super::shared::{Shared, State};
use super::tracker::Tracker;
use crate::metrics::application::clock;
use crate::share::{Receipt, ShareRecord, ShareRecords, Unconfirmed};
use crate::{Result, ShareConsumer, TopicPartition};

/// Polls carry the acknowledgements, so they are short while handlers run.
const BUSY_POLL: Duration = Duration::from_millis(100);
const IDLE_POLL: Duration = Duration::from_millis(500);

/// The memory of a record's entries in [`Feed::receipts`] and in the share actor.
const LOCK_OVERHEAD: u64 = 256;

pub(super) async fn run(shared: &Arc<Shared>, consumer: &mut ShareConsumer) -> Result<()> {
    let observer = Arc::clone(shared);
    consumer.on_acknowledged(move |acknowledged| {
        if let Some(failure) = Unconfirmed::of(acknowledged) {
            observer.count_error(failure.into());
        }
    });
    let mut feed = Feed {
        shared,
        consumer,
        receipts: BTreeMap::new(),
    };
    feed.take_records().await?;
    let drain_timeout = shared.settings.drain_timeout;
    if !feed.drain(drain_timeout).await? {
        warn!(
            ?drain_timeout,
            "cancelling handlers that did not finish in time; their records will be released"
        );
    }
    handover::cancel(shared, &shared.assigned());
    feed.drain(CANCEL_TIMEOUT).await?;
    handover::release(shared, &shared.assigned());
    consumer.close(CLOSE_TIMEOUT).await
}

struct Feed<'a> {
    shared: &'a Shared,
    consumer: &'a mut ShareConsumer,
    /// Each unfinished record, with its latest delivery.
    receipts: BTreeMap<(i64, TopicPartition), (Arc<Received>, Receipt)>,
}

impl Feed<'_> {
    /// Runs until shutdown. It never cancels a poll, which would waste delivery attempts.
    async fn take_records(&mut self) -> Result<()> {
        let shared = self.shared;
        let mut polled_at = Instant::now();
        let mut record_bytes = RECORD_OVERHEAD;
        while !shared.stopping.initialized() {
            let count = self.demand(record_bytes);
            self.acknowledge()?;
            let timeout = match count {
                0 if timeout_at(polled_at + BUSY_POLL, shared.intake_changed.notified())
                    .await
                    .is_ok() =>
                {
                    continue;
                }
                0 => Duration::ZERO,
                _ if self.receipts.is_empty() => IDLE_POLL,
                _ => BUSY_POLL,
            };
            match self.consumer.poll_at_most(count, timeout).await {
                Ok(records) => record_bytes = self.admit(&records).unwrap_or(record_bytes),
                Err(error) if is_transient(&error) => shared.tolerate(error),
                Err(error) => shared.fail(error.into()),
            }
            polled_at = Instant::now();
        }
        Ok(())
    }

    /// The number of records that can start and are expected to fit into memory.
    fn demand(&self, record_bytes: u64) -> usize {
        self.shared.with(|State { scheduler, .. }| {
            let vacancies = match self.shared.settings.is_stream {
                false => scheduler.vacancies(),
                true if self.shared.is_stream_waiting.load(Ordering::Relaxed) => {
                    scheduler.stream_vacancies()
                }
                true => 0,
            };
            vacancies.min(
                scheduler
                    .free_bytes()
                    .div_ceil(record_bytes)
                    .try_into()
                    .unwrap_or(usize::MAX),
            )
        })
    }

    /// Returns the mean memory per new record.
    fn admit(&mut self, records: &ShareRecords) -> Option<u64> {
        let mut rest = records.iter().peekable();
        let (mut bytes, mut count) = (0, 0);
        while let Some(partition) = rest.peek().map(|record| record.topic_partition()) {
            let assignment = self.shared.with(|state| assignment(state, partition));
            let records =
                std::iter::from_fn(|| rest.next_if(|record| record.topic_partition() == partition));
            let arrivals: Vec<_> = records
                .filter_map(|record| self.receive(record, &assignment))
                .collect();
            bytes += arrivals.iter().map(|arrival| arrival.bytes).sum::<u64>();
            count += arrivals.len() as u64;
            self.shared
                .with(|state| state.scheduler.admit(partition, arrivals, clock()));
        }
        bytes.checked_div(count)
    }

    /// Returns `None` for the redelivery of an unfinished record, whose handler takes over the new lock.
    fn receive(
        &mut self,
        delivered: ShareRecord<'_>,
        assignment: &Arc<Assignment>,
    ) -> Option<Arrival<Arc<Received>>> {
        let (offset, record) = (delivered.offset(), PackedRecord::from(delivered.inner));
        let id = (offset, assignment.partition.clone());
        // After a truncation or in a recreated topic, the offset names another record.
        if let Some((_, receipt)) = self
            .receipts
            .get_mut(&id)
            .filter(|(held, _)| held.record == record)
        {
            *receipt = delivered.receipt();
            return None;
        }
        let bytes = record.size() as u64 + RECORD_OVERHEAD + LOCK_OVERHEAD;
        let record = Arc::new(Received {
            assignment: Arc::clone(assignment),
            record,
            lookups: 0.into(),
            delivery_count: Some(delivered.delivery_count()),
        });
        self.receipts
            .insert(id, (Arc::clone(&record), delivered.receipt()));
        Some(Arrival {
            record,
            offset,
            leader_epoch: None,
            key: None,
            bytes,
        })
    }

    fn acknowledge(&mut self) -> Result<()> {
        for (finished, kind) in self
            .shared
            .with(|state| std::mem::take(&mut state.acknowledgements))
        {
            let id = (
                finished.record.as_record().offset(),
                finished.assignment.partition.clone(),
            );
            if let Entry::Occupied(entry) = self.receipts.entry(id)
                && Arc::ptr_eq(&entry.get().0, &finished)
            {
                self.consumer.acknowledge_receipt(&entry.remove().1, kind)?;
            }
        }
        Ok(())
    }

    /// Acknowledges records as they finish, and returns whether all handlers ended in time.
    async fn drain(&mut self, limit: Duration) -> Result<bool> {
        let deadline = Instant::now() + limit;
        loop {
            let is_busy = self.shared.with(|state| state.scheduler.is_busy());
            self.acknowledge()?;
            if !is_busy || Instant::now() >= deadline {
                return Ok(!is_busy);
            }
            self.consumer.commit_async();
            sleep(DRAIN_CHECK_INTERVAL).await;
        }
    }
}

/// Locks outlast a change of the assignment, so the scheduler keeps a partition from its first record until shutdown.
fn assignment(state: &mut State, partition: &TopicPartition) -> Arc<Assignment> {
    Arc::clone(
        state
            .assignments
            .entry(partition.clone())
            .or_insert_with(|| {
                state
                    .scheduler
                    .assign([(partition.clone(), Tracker::unordered())]);
                state.scheduler.set_open(partition, !state.is_halted);
                Arc::new(Assignment {
                    partition: partition.clone(),
                    cancelled: SetOnce::new(),
                })
            }),
    )
}
