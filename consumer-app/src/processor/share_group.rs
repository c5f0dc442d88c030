//! Feeds the scheduler from a share group, and acknowledges finished records. The share actor renews the locks meanwhile.

use std::sync::Arc;
use std::time::Duration;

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
use crate::share::{Receipt, ShareRecords, Unconfirmed};
use crate::{Result, ShareConsumer, TopicPartition};

/// Polls carry the acknowledgements, so they are short while handlers run.
const BUSY_POLL: Duration = Duration::from_millis(100);
const IDLE_POLL: Duration = Duration::from_millis(500);

/// The memory of a [`Lock`] and of its entry in the share actor.
const LOCK_OVERHEAD: u64 = 160;

#[derive(Debug)]
pub(super) struct Lock {
    pub(super) receipt: Receipt,
    pub(super) delivery_count: u16,
}

pub(super) async fn run(shared: &Arc<Shared>, consumer: &mut ShareConsumer) -> Result<()> {
    let observer = Arc::clone(shared);
    consumer.on_acknowledged(move |done| {
        if let Err(cause) = done.result.clone() {
            observer.count_error(
                Unconfirmed {
                    partition: done.partition.clone(),
                    cause,
                }
                .into(),
            );
        }
    });
    take_records(shared, consumer).await?;
    let drain_timeout = shared.settings.drain_timeout;
    if !drain(shared, consumer, drain_timeout).await? {
        warn!(
            ?drain_timeout,
            "cancelling handlers that did not finish in time; their records will be released"
        );
    }
    handover::cancel(shared, &shared.assigned());
    drain(shared, consumer, CANCEL_TIMEOUT).await?;
    handover::release(shared, &shared.assigned());
    consumer.close(CLOSE_TIMEOUT).await
}

/// Runs until shutdown. It never cancels a poll, so that every acquired record reaches a handler.
async fn take_records(shared: &Shared, consumer: &mut ShareConsumer) -> Result<()> {
    let mut polled_at = Instant::now();
    let mut record_bytes = RECORD_OVERHEAD;
    while !shared.stopping.initialized() {
        let (vacancies, free_bytes, is_busy) = shared.with(|State { scheduler, .. }| {
            (
                scheduler.vacancies(),
                scheduler.free_bytes(),
                scheduler.is_busy(),
            )
        });
        acknowledge(shared, consumer)?;
        let count = vacancies.min(
            free_bytes
                .div_ceil(record_bytes)
                .try_into()
                .unwrap_or(usize::MAX),
        );
        let timeout = match count {
            0 if timeout_at(polled_at + BUSY_POLL, shared.intake_changed.notified())
                .await
                .is_ok() =>
            {
                continue;
            }
            0 => Duration::ZERO,
            _ if is_busy => BUSY_POLL,
            _ => IDLE_POLL,
        };
        match consumer.poll_at_most(count, timeout).await {
            Ok(records) => record_bytes = admit(shared, &records).unwrap_or(record_bytes),
            Err(error) if is_transient(&error) => shared.tolerate(error),
            Err(error) => shared.fail(error.into()),
        }
        polled_at = Instant::now();
    }
    Ok(())
}

/// Returns the mean memory per record.
fn admit(shared: &Shared, records: &ShareRecords) -> Option<u64> {
    let mut rest = records.iter().peekable();
    let mut total = 0;
    while let Some(partition) = rest.peek().map(|record| record.topic_partition()) {
        let assignment = shared.with(|state| assignment(state, partition));
        let mut arrivals = Vec::new();
        while let Some(record) = rest.next_if(|record| record.topic_partition() == partition) {
            let lock = Lock {
                receipt: record.receipt(),
                delivery_count: record.delivery_count(),
            };
            let received = Received {
                assignment: Arc::clone(&assignment),
                record: record.to_owned(),
                lookups: 0.into(),
                lock: Some(Box::new(lock)),
            };
            let bytes = received.record.size() as u64 + RECORD_OVERHEAD + LOCK_OVERHEAD;
            total += bytes;
            arrivals.push(Arrival {
                record: Arc::new(received),
                offset: record.offset(),
                leader_epoch: None,
                key: None,
                bytes,
            });
        }
        shared.with(|state| state.scheduler.admit(partition, arrivals, clock()));
    }
    total.checked_div(records.len() as u64)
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

fn acknowledge(shared: &Shared, consumer: &mut ShareConsumer) -> Result<()> {
    let finished = shared.with(|state| std::mem::take(&mut state.acknowledgements));
    finished
        .iter()
        .try_for_each(|(receipt, kind)| consumer.acknowledge_receipt(receipt, *kind))
}

/// Acknowledges records as they finish, and returns whether all handlers ended in time.
async fn drain(shared: &Shared, consumer: &mut ShareConsumer, limit: Duration) -> Result<bool> {
    let deadline = Instant::now() + limit;
    loop {
        let is_busy = shared.with(|state| state.scheduler.is_busy());
        acknowledge(shared, consumer)?;
        if !is_busy || Instant::now() >= deadline {
            return Ok(!is_busy);
        }
        consumer.commit_async();
        sleep(DRAIN_CHECK_INTERVAL).await;
    }
}
