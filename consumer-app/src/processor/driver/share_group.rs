//! Feeds the scheduler from a share group, and acknowledges finished records. The share actor renews the locks meanwhile.
//!
//! Every acquisition spends a delivery attempt. The feed therefore acquires only what can start, and a stop still runs all of that. A
//! crash cannot, so a record that would be dropped by one runs apart from the others.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use processor_machine::{Arrival, RouteId, Tracker};
use record_batch::PackedRecord;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::warn;

use super::handover::{self, CANCEL_TIMEOUT};
use crate::processor::model::assignment::Assignment;
use crate::processor::model::delivery::Received;
use crate::processor::model::settings::{
    CLOSE_TIMEOUT, EntryPoint, LOCK_OVERHEAD, RECORD_OVERHEAD,
};
use crate::processor::shared::{Shared, State};
use crate::share::{Receipt, ShareRecord, ShareRecords, Unconfirmed};
use crate::{Result, ShareConsumer, TopicPartition};

/// Polls carry the acknowledgements, so they are short while handlers run.
const BUSY_POLL: Duration = Duration::from_millis(100);
const IDLE_POLL: Duration = Duration::from_millis(500);

/// How often a stopping member looks for the records of a late ShareFetch response.
const RESPONSE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Kafka's default `share.delivery.count.limit`; a member cannot learn its group's. The broker makes the last delivery singly, so
/// that a record that kills its consumer is dropped alone. Acquiring more beside it would undo that.
const LAST_DELIVERY: u16 = 5;

/// The longest time for which an unfinished last delivery prevents other acquisitions.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(30);

type RecordId = (i64, TopicPartition);

pub(crate) async fn run(shared: &Arc<Shared>, consumer: &mut ShareConsumer) -> Result<()> {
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
        record_bytes: RECORD_OVERHEAD,
        isolated: Vec::new(),
        admitted_at: Instant::now(),
        // Batch handlers forgo it, for a full first batch.
        single_polls: usize::from(shared.settings.batch_size == 1),
    };
    feed.take_records().await?;
    let drain_timeout = shared.settings.drain_timeout;
    let deadline = Instant::now() + drain_timeout;
    // The last of these records need time to finish.
    feed.take_leftovers(drain_timeout / 2).await?;
    shared.with(|state| state.scheduler.close_by(deadline.into_std()));
    if !feed.drain(deadline).await? {
        warn!(
            ?drain_timeout,
            "cancelling handlers that did not finish in time; their records will be released"
        );
    }
    if feed.consumer.has_backlog() || shared.metrics().waiting > 0 {
        warn!(
            group = shared.group(),
            "releasing records that no handler has started; each has spent a delivery attempt"
        );
    }
    handover::cancel(shared, &shared.assigned());
    feed.drain(Instant::now() + CANCEL_TIMEOUT).await?;
    handover::release(shared, &shared.assigned());
    consumer.close(CLOSE_TIMEOUT).await
}

struct Feed<'a> {
    shared: &'a Shared,
    consumer: &'a mut ShareConsumer,
    /// Each unfinished record, with its latest delivery.
    receipts: BTreeMap<RecordId, (Arc<Received>, Receipt)>,
    /// The mean memory of the latest new records.
    record_bytes: u64,
    /// The last deliveries among the latest records.
    isolated: Vec<RecordId>,
    admitted_at: Instant,
    /// How many more records to acquire singly. A larger response has a last delivery of each partition that has one, so the feed
    /// begins with one record, and after a last delivery lets the broker rotate through the partitions.
    single_polls: usize,
}

impl Feed<'_> {
    /// Runs until shutdown. It never cancels a poll, which would waste delivery attempts.
    async fn take_records(&mut self) -> Result<()> {
        let shared = self.shared;
        let mut polled_at = Instant::now();
        while !shared.stopping.initialized() {
            let count = self.demand();
            self.acknowledge()?;
            let count = count.min(self.isolation_limit());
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
                Ok(records) => self.admit(&records),
                Err(error) if !error.needs_operator() => shared.tolerate(error),
                Err(error) => shared.fail(error.into()),
            }
            polled_at = Instant::now();
        }
        Ok(())
    }

    /// Admits the records that were acquired but not polled: those of a late response, and those beyond a poll's count or memory.
    async fn take_leftovers(&mut self, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline
            && !self.shared.with(|state| state.scheduler.is_halted())
            && self.consumer.expects_records().await
        {
            let records = self.consumer.take_acquired(self.demand());
            self.admit(&records);
            self.acknowledge()?;
            self.consumer.commit_async();
            let _ = timeout(
                RESPONSE_CHECK_INTERVAL,
                self.shared.intake_changed.notified(),
            )
            .await;
        }
        Ok(())
    }

    /// The number of records that may be acquired without putting two last deliveries at risk together.
    fn isolation_limit(&self) -> usize {
        let is_unfinished = |id| self.receipts.contains_key(id);
        if self.isolated.iter().any(is_unfinished) && self.admitted_at.elapsed() < ISOLATION_TIMEOUT
        {
            0
        } else if self.single_polls > 0 {
            1
        } else {
            usize::MAX
        }
    }

    /// The number of records that can start and are expected to fit into memory.
    fn demand(&self) -> usize {
        self.shared.with(|State { scheduler, .. }| {
            let vacancies = match self.shared.settings.entry_point == EntryPoint::Stream {
                false => scheduler.vacancies(),
                true if self.shared.is_stream_waiting.load(Ordering::Relaxed) => {
                    scheduler.stream_vacancies()
                }
                true => 0,
            };
            vacancies.min(
                scheduler
                    .free_bytes()
                    .div_ceil(self.record_bytes)
                    .try_into()
                    .unwrap_or(usize::MAX),
            )
        })
    }

    fn admit(&mut self, records: &ShareRecords) {
        if records.is_empty() {
            return;
        }
        self.isolated.clear();
        self.admitted_at = Instant::now();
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
            // The stream would reset this too late: after it has taken the record, when the next poll may have begun.
            if !arrivals.is_empty() {
                self.shared
                    .is_stream_waiting
                    .store(false, Ordering::Relaxed);
            }
            self.shared
                .with(|state| state.scheduler.admit(partition, arrivals, actor_kit::now()));
        }
        self.record_bytes = bytes.checked_div(count).unwrap_or(self.record_bytes);
        self.single_polls = if self.isolated.is_empty() {
            self.single_polls.saturating_sub(1)
        } else {
            self.shared.consumer.assignment().len()
        };
    }

    /// Returns `None` for the redelivery of an unfinished record, whose handler takes over the new lock.
    fn receive(
        &mut self,
        delivered: ShareRecord<'_>,
        assignment: &Arc<Assignment>,
    ) -> Option<Arrival<Arc<Received>>> {
        let (offset, record) = (delivered.offset(), PackedRecord::from(delivered.inner));
        let id = (offset, assignment.partition.clone());
        if delivered.delivery_count() >= LAST_DELIVERY {
            self.isolated.push(id.clone());
        }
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
            is_excluded: false.into(),
            delivery_count: Some(delivered.delivery_count()),
            origin: None,
        });
        self.receipts
            .insert(id, (Arc::clone(&record), delivered.receipt()));
        Some(Arrival::new(record, offset, None, None, bytes))
    }

    fn acknowledge(&mut self) -> Result<()> {
        for (finished, kind) in self
            .shared
            .with(|state| std::mem::take(&mut state.acknowledgements))
        {
            let id = (finished.offset(), finished.assignment.partition.clone());
            if let Entry::Occupied(entry) = self.receipts.entry(id)
                && Arc::ptr_eq(&entry.get().0, &finished)
            {
                self.consumer.acknowledge_receipt(&entry.remove().1, kind)?;
            }
        }
        Ok(())
    }

    /// Acknowledges records as they finish, and returns whether all handlers ended in time.
    async fn drain(&mut self, deadline: Instant) -> Result<bool> {
        loop {
            let is_busy = |state: &mut State| state.scheduler.is_busy(deadline.into_std());
            let has_changed = |state: &mut State| {
                (!is_busy(state) || !state.acknowledgements.is_empty()).then_some(())
            };
            let _ = timeout_at(deadline, self.shared.until(has_changed)).await;
            let is_busy = self.shared.with(is_busy);
            self.acknowledge()?;
            if !is_busy || Instant::now() >= deadline {
                return Ok(!is_busy);
            }
            self.consumer.commit_async();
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
                    .assign([(partition.clone(), RouteId::ONLY, Tracker::unordered())]);

                Assignment::new(partition.clone(), RouteId::ONLY)
            }),
    )
}
