//! Detects records that block the commits of their partition, for the log and the consumer's health.
//!
//! A record's age includes its time in the queue, so a slow but advancing partition has old records too. What counts is how long
//! one record remains the lowest unfinished one. Sampling measures that without a cost per record.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use processor_machine::{Intent, Tracker};
use tokio::time::sleep;
use tracing::{info, warn};

use super::given_up::Outcomes;
use crate::TopicPartition;
use crate::processor::model::{Order, lock};
use crate::processor::shared::{Shared, State};
use crate::reports::{
    Bounds, HandlerReport, Handlers, ProcessorMetrics, Unfinished, UnfinishedRecord,
};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// A record is stuck after this many intervals. One line per as many intervals reports all stuck records.
const STUCK_INTERVALS: u32 = 6;
const STUCK: Duration = SAMPLE_INTERVAL.saturating_mul(STUCK_INTERVALS);

pub(crate) struct StuckWatch {
    shared: Arc<Shared>,
    /// It is locked before the processor's state.
    samples: Mutex<Samples>,
}

struct Samples {
    /// For how many intervals each offset has been the lowest unfinished one of its partition.
    intervals: BTreeMap<(TopicPartition, i64), u32>,
    outage: Option<Standstill>,
    /// For each route.
    outcomes: Vec<Outcomes>,
}

/// A time in which calls meet an outage and no record succeeds. Unlike the count of one record, it outlasts an operator's `skip`.
#[derive(Clone, Copy)]
struct Standstill {
    since: Instant,
    /// The records that have succeeded before it.
    succeeded: u64,
}

/// The offset and the age of the record to watch in the partition of `lowest`. That is `lowest` itself, except that a share group's
/// redelivery of a lower offset must not hide a stuck record.
fn watched(state: &State, lowest: &UnfinishedRecord, now: Instant) -> (i64, Duration) {
    match (state.scheduler.tracker(&lowest.partition)).and_then(Tracker::longest_held) {
        Some((offset, since)) => (offset, now.saturating_duration_since(since)),
        None => (lowest.offset, lowest.age),
    }
}

impl Samples {
    /// Returns when the current outage was first seen.
    fn follow_outage(&mut self, metrics: &ProcessorMetrics) -> Option<Instant> {
        let is_down = metrics.failing_keys > 0 && !metrics.oldest_unfinished.is_empty();
        // A staged record has succeeded, although the total counts it only after its commit.
        let staged = (metrics.transactions.as_ref()).map_or(0, |totals| totals.uncommitted);
        let (since, succeeded) = (actor_kit::now(), metrics.succeeded + staged as u64);
        let earlier = self.outage.filter(|outage| outage.succeeded == succeeded);
        self.outage = is_down.then(|| earlier.unwrap_or(Standstill { since, succeeded }));
        Some(self.outage?.since)
    }

    /// Takes a sample, and returns the stuck records.
    fn sample(&mut self, state: &State, metrics: ProcessorMetrics) -> Vec<UnfinishedRecord> {
        self.follow_outage(&metrics);
        (self.outcomes.iter_mut().zip(&state.given_up)).for_each(|(route, now)| route.sample(*now));
        let (earlier, mut records) = (
            std::mem::take(&mut self.intervals),
            metrics.oldest_unfinished,
        );
        records.retain_mut(|record| {
            (record.offset, record.age) = watched(state, record, actor_kit::now());
            let id = (record.partition.clone(), record.offset);
            let intent = state.scheduler.intent(&record.partition, actor_kit::now());
            let intervals = match intent {
                None => Some(earlier.get(&id).map_or(0, |count| count + 1)),
                // A record that queues between two failures has not advanced, so it keeps its count.
                Some(Intent::Turn) => earlier.get(&id).copied(),
                Some(_) => None,
            };
            self.intervals.extend(intervals.map(|count| (id, count)));
            intent.is_none() && intervals >= Some(STUCK_INTERVALS)
        });
        records
    }
}

impl StuckWatch {
    /// Reports to the consumer's health checks until the result is dropped.
    pub(crate) fn register(shared: &Arc<Shared>) -> Arc<Self> {
        // The health must recover within one maximum backoff.
        let outcomes = |route| {
            let backoff = shared.settings.policy_of(route).backoff();
            Outcomes::new(backoff.max.div_duration_f64(SAMPLE_INTERVAL) as usize)
        };
        let samples = Mutex::new(Samples {
            intervals: BTreeMap::new(),
            outage: None,
            outcomes: shared.routes().map(outcomes).collect(),
        });
        let watch = Arc::new(Self {
            shared: Arc::clone(shared),
            samples,
        });
        shared.consumer.ports.registry.set_handlers(&watch);
        watch
    }

    pub(crate) async fn run(&self) -> Infallible {
        let mut quiet_intervals = STUCK_INTERVALS;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            quiet_intervals = quiet_intervals.saturating_add(1);
            let stuck = {
                let (mut samples, metrics) = (lock(&self.samples), self.shared.metrics());
                self.shared.with(|state| samples.sample(state, metrics))
            };
            if quiet_intervals >= STUCK_INTERVALS
                && let Some(oldest) = stuck.iter().max_by_key(|record| record.age)
            {
                quiet_intervals = 0;
                let is_staged = (self.shared)
                    .with(|state| state.scheduler.is_staged(&oldest.partition, oldest.offset));
                let advice = match is_staged {
                    true => {
                        "it waits for a transaction to commit its outputs; check the health, or skip it"
                    }
                    false => "check the handler's errors, handler_timeout and the limit on retries",
                };
                warn!(
                    partition = %oldest.partition,
                    offset = oldest.offset,
                    age = ?oldest.age,
                    paused = oldest.is_partition_full,
                    stuck_partitions = stuck.len(),
                    "an unfinished record holds back its partition; {advice}"
                );
            }
            let ended = self.shared.with(|state| {
                (state.scheduler.failing_keys() == 0)
                    .then(|| state.outage_log.end(actor_kit::now()))?
            });
            if let Some(failed_calls) = ended {
                info!(failed_calls, "handlers no longer report an outage");
            }
        }
    }

    fn bounds(&self, state: &State, name: &TopicPartition) -> Bounds {
        let order = (state.assignments.get(name))
            .and_then(|own| self.shared.settings.policy_of(own.route).order);
        Bounds {
            is_commit_incomplete: state.commits.incomplete.contains(name),
            waits_for_metadata: state.scheduler.waits_for_metadata(name),
            is_blocked_by_keys: order != Some(Order::Partition)
                && state.scheduler.is_blocked_by_keys(name),
        }
    }

    fn with_slots(&self, state: &State, since: Instant) -> Option<BTreeSet<TopicPartition>> {
        let hangs = |route| state.scheduler.do_all_slots_hang(route, since);
        let others = state.assignments.values().filter(|own| !hangs(own.route));
        (self.shared.routes().any(hangs)).then(|| others.map(|own| own.partition.clone()).collect())
    }
}

impl Handlers for StuckWatch {
    fn next_unfinished(&self, name: &TopicPartition) -> Option<(i64, Option<i64>)> {
        self.shared
            .with_quietly(|state| state.scheduler.next_unfinished(name))
    }

    fn report(&self) -> HandlerReport {
        let (shared, mut samples) = (&self.shared, lock(&self.samples));
        let (metrics, now, retried_error) =
            (shared.metrics(), actor_kit::now(), shared.retried_error());
        let (outage_since, recently) = (samples.follow_outage(&metrics), now.checked_sub(STUCK));
        shared.with(|state| {
            let scheduler = &state.scheduler;
            let unfinished = metrics.oldest_unfinished.iter().map(|record| {
                let (name, intent) = (&record.partition, scheduler.intent(&record.partition, now));
                // The record became the lowest one up to an interval before its first sample, and the latest can be from before a recovery.
                let (offset, age) = watched(state, record, now);
                let intervals = samples.intervals.get(&(name.clone(), offset));
                let is_stuck = age >= STUCK && intervals >= Some(&(STUCK_INTERVALS - 1));
                let (offset, age) = match is_stuck {
                    true => (offset, age),
                    false => (record.offset, record.age),
                };
                let unfinished = Unfinished {
                    offset,
                    age,
                    oldest_for: Duration::ZERO,
                    is_stuck: is_stuck && intent.is_none(),
                    intent,
                    is_overtaken: scheduler.is_overtaken(name, recently.unwrap_or(now)),
                    is_partition_full: record.is_partition_full,
                    bounds: self.bounds(state, name),
                };
                (name.clone(), unfinished)
            });
            let delayed = scheduler.delayed(now);
            HandlerReport {
                unfinished: unfinished.collect(),
                delayed: delayed.map(|(name, rest)| (name.clone(), rest)).collect(),
                with_slots: recently.and_then(|since| self.with_slots(state, since)),
                is_saturated: scheduler.is_saturated(),
                is_stopping: shared.stopping.initialized(),
                outage_since,
                // Each route is judged alone, so that a busy one does not hide another's outage.
                given_up: shared
                    .routes()
                    .zip(&state.given_up)
                    .find_map(|(route, now)| {
                        let recent = samples.outcomes[route.index()].excess(*now)?;
                        Some((shared.settings.name_of(route), recent))
                    }),
                metrics: Some(metrics),
                transaction_wait: shared.transactions.wait(),
                retried_error,
            }
        })
    }
}
