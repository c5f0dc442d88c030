//! Detects records that block the commits of their partition, for the log and the consumer's health.
//!
//! A record's age includes its time in the queue, so a slow but advancing partition has old records too. What counts is how long
//! one record remains the lowest unfinished one. Sampling measures that without a cost per record.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;

use super::shared::Shared;
use crate::TopicPartition;
use crate::health::{HandlerReport, Handlers, Unfinished};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// A record is stuck after this many intervals, and is logged again after as many more.
const STUCK_INTERVALS: u32 = 6;

pub(super) struct StuckWatch {
    shared: Arc<Shared>,
    /// For how many intervals each offset has been the lowest unfinished one of its partition.
    intervals: Mutex<Intervals>,
}

type Intervals = BTreeMap<(TopicPartition, i64), u32>;

impl StuckWatch {
    /// Reports to the consumer's health checks until the result is dropped.
    pub(super) fn register(shared: &Arc<Shared>) -> Arc<Self> {
        let watch = Arc::new(Self {
            shared: Arc::clone(shared),
            intervals: Mutex::default(),
        });
        shared.consumer.ports.registry.set_handlers(&watch);
        watch
    }

    pub(super) async fn run(&self) -> Infallible {
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let mut next = Intervals::new();
            for record in self.shared.metrics().oldest_unfinished {
                let id = (record.partition.clone(), record.offset);
                let intervals = self.intervals().get(&id).map_or(0, |count| count + 1);
                if intervals > 0 && intervals.is_multiple_of(STUCK_INTERVALS) {
                    warn!(
                        partition = %record.partition,
                        offset = record.offset,
                        age = ?record.age,
                        paused = record.is_partition_full,
                        "an unfinished record holds back its partition; check the handler, handler_timeout and max_attempts"
                    );
                }
                next.insert(id, intervals);
            }
            *self.intervals() = next;
        }
    }

    fn intervals(&self) -> MutexGuard<'_, Intervals> {
        self.intervals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Handlers for StuckWatch {
    fn report(&self) -> HandlerReport {
        let records = self.shared.metrics().oldest_unfinished.into_iter();
        let unfinished = records.map(|record| {
            let id = (record.partition.clone(), record.offset);
            let unfinished = Unfinished {
                offset: record.offset,
                age: record.age,
                is_stuck: self
                    .intervals()
                    .get(&id)
                    .is_some_and(|count| *count >= STUCK_INTERVALS),
                is_partition_full: record.is_partition_full,
            };
            (record.partition, unfinished)
        });
        HandlerReport {
            unfinished: unfinished.collect(),
            is_saturated: self.shared.with(|state| {
                if self.shared.settings.is_share_group {
                    state.scheduler.vacancies() == 0
                } else {
                    state.scheduler.demand() == 0
                }
            }),
            is_stopping: self.shared.stopping.initialized(),
        }
    }
}
