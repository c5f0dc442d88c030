//! Detects records that block the commits of their partition, for the log and the consumer's health.
//!
//! A record's age includes its time in the queue, so a slow but advancing partition has old records too. What counts is how long
//! one record remains the lowest unfinished one. Sampling measures that without a cost per record.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use processor_machine::Intent;
use tokio::time::sleep;
use tracing::{info, warn};

use super::given_up::Outcomes;
use crate::TopicPartition;
use crate::processor::model::lock;
use crate::processor::model::settings::Order;
use crate::processor::shared::Shared;
use crate::reports::{Bounds, GivenUp, HandlerReport, Handlers, ProcessorMetrics, Unfinished};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// A record is stuck after this many intervals. One line per as many intervals reports all stuck records.
const STUCK_INTERVALS: u32 = 6;

pub(crate) struct StuckWatch {
    shared: Arc<Shared>,
    /// For how many intervals each offset has been the lowest unfinished one of its partition.
    intervals: Mutex<Intervals>,
    outage: Mutex<Option<Standstill>>,
    outcomes: Mutex<Vec<Outcomes>>,
}

/// A time in which calls meet an outage and no record succeeds. Unlike the count of one record, it outlasts an operator's `skip`.
#[derive(Clone, Copy)]
struct Standstill {
    since: Instant,
    /// The records that have succeeded before it.
    succeeded: u64,
}

type Intervals = BTreeMap<(TopicPartition, i64), u32>;

impl StuckWatch {
    /// Reports to the consumer's health checks until the result is dropped.
    pub(crate) fn register(shared: &Arc<Shared>) -> Arc<Self> {
        // The health must recover within one maximum backoff.
        let outcomes = |route| {
            let backoff = shared.settings.policy_of(route).backoff();
            Outcomes::new(backoff.max.div_duration_f64(SAMPLE_INTERVAL) as usize)
        };
        let watch = Arc::new(Self {
            shared: Arc::clone(shared),
            intervals: Mutex::default(),
            outage: Mutex::default(),
            outcomes: Mutex::new(shared.routes().map(outcomes).collect()),
        });
        shared.consumer.ports.registry.set_handlers(&watch);
        watch
    }

    pub(crate) async fn run(&self) -> Infallible {
        let mut quiet_intervals = STUCK_INTERVALS;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            quiet_intervals = quiet_intervals.saturating_add(1);
            let (mut next, mut stuck) = (Intervals::new(), Vec::new());
            let metrics = self.shared.metrics();
            self.follow_outage(&metrics);
            for (now, route) in self.given_up().zip(lock(&self.outcomes).iter_mut()) {
                route.sample(now);
            }
            for record in metrics.oldest_unfinished {
                let id = (record.partition.clone(), record.offset);
                let counted = lock(&self.intervals).get(&id).copied();
                let intervals = match self.intent(&record.partition) {
                    None => counted.map_or(0, |count| count + 1),
                    // A record that queues between two failures has not advanced, so it keeps its count.
                    Some(Intent::Turn) => {
                        next.extend(counted.map(|count| (id, count)));
                        continue;
                    }
                    Some(_) => continue,
                };
                next.insert(id, intervals);
                if intervals >= STUCK_INTERVALS {
                    stuck.push(record);
                }
            }
            *lock(&self.intervals) = next;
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
                    false => "check the handler, handler_timeout and max_attempts",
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
            self.log_recovery();
        }
    }

    /// Returns when the current outage was first seen.
    fn follow_outage(&self, metrics: &ProcessorMetrics) -> Option<Instant> {
        let mut outage = lock(&self.outage);
        let is_down = metrics.failing_keys > 0 && !metrics.oldest_unfinished.is_empty();
        // A staged record has succeeded, although the total counts it only after its commit.
        let staged = metrics
            .transactions
            .as_ref()
            .map_or(0, |totals| totals.uncommitted);
        let (since, succeeded) = (actor_kit::now(), metrics.succeeded + staged as u64);
        let earlier = outage.filter(|outage| outage.succeeded == succeeded);
        *outage = is_down.then(|| earlier.unwrap_or(Standstill { since, succeeded }));
        outage.map(|outage| outage.since)
    }

    fn log_recovery(&self) {
        let ended = self.shared.with(|state| {
            (state.scheduler.failing_keys() == 0).then(|| state.outage_log.end(actor_kit::now()))?
        });
        if let Some(failed_calls) = ended {
            info!(failed_calls, "handlers no longer report an outage");
        }
    }

    fn intent(&self, partition: &TopicPartition) -> Option<Intent> {
        (self.shared).with(|state| state.scheduler.intent(partition, actor_kit::now()))
    }

    fn bounds(&self, name: &TopicPartition) -> Bounds {
        self.shared.with(|state| {
            let order = (state.assignments.get(name))
                .and_then(|own| self.shared.settings.policy_of(own.route).order);
            Bounds {
                is_commit_incomplete: state.commits.incomplete.contains(name),
                waits_for_metadata: state.scheduler.waits_for_metadata(name),
                is_blocked_by_keys: order != Some(Order::Partition)
                    && state.scheduler.is_blocked_by_keys(name),
            }
        })
    }

    fn with_slots(&self, now: Instant) -> Option<BTreeSet<TopicPartition>> {
        let since = now.checked_sub(SAMPLE_INTERVAL * STUCK_INTERVALS)?;
        self.shared.with_quietly(|state| {
            let hangs = |route| state.scheduler.do_all_slots_hang(route, since);
            let others = state.assignments.values().filter(|own| !hangs(own.route));
            self.shared
                .routes()
                .any(hangs)
                .then(|| others.map(|own| own.partition.clone()).collect())
        })
    }

    fn given_up(&self) -> impl Iterator<Item = GivenUp> + use<> {
        self.shared
            .with_quietly(|state| state.given_up.clone())
            .into_iter()
    }

    /// Each route is judged alone, so that a busy one does not hide another's outage.
    fn excess_given_up(&self) -> Option<(String, GivenUp)> {
        self.shared
            .routes()
            .zip(self.given_up())
            .find_map(|(route, now)| {
                let recent = lock(&self.outcomes)[route.index()].excess(now)?;
                Some((self.shared.settings.name_of(route), recent))
            })
    }
}

impl Handlers for StuckWatch {
    fn next_unfinished(&self, name: &TopicPartition) -> Option<(i64, Option<i64>)> {
        self.shared
            .with_quietly(|state| state.scheduler.next_unfinished(name))
    }

    fn report(&self) -> HandlerReport {
        let metrics = self.shared.metrics();
        let now = actor_kit::now();
        let recently = now
            .checked_sub(SAMPLE_INTERVAL * STUCK_INTERVALS)
            .unwrap_or(now);
        let unfinished = metrics.oldest_unfinished.iter().map(|record| {
            let id = (record.partition.clone(), record.offset);
            let intent = self.intent(&record.partition);
            let unfinished = Unfinished {
                offset: record.offset,
                age: record.age,
oldest_for: Duration::ZERO,
// The latest sample can be from before a recovery.
                is_stuck: intent.is_none()
                    && record.age >= SAMPLE_INTERVAL * STUCK_INTERVALS
                    // The record became the lowest one up to an interval before its first sample.
                    && (lock(&self.intervals).get(&id)).is_some_and(|count| count + 1 >= STUCK_INTERVALS),
                intent,
                is_overtaken: self
                    .shared
                    .with(|state| state.scheduler.is_overtaken(&record.partition, recently)),
                is_partition_full: record.is_partition_full,
                bounds: self.bounds(&record.partition),
            };
            (record.partition.clone(), unfinished)
        });
        HandlerReport {
            unfinished: unfinished.collect(),
            delayed: self.shared.with(|state| {
                let delayed = state.scheduler.delayed(now);
                delayed.map(|(name, rest)| (name.clone(), rest)).collect()
            }),
            with_slots: self.with_slots(now),
            is_saturated: self.shared.with(|state| state.scheduler.is_saturated()),
            is_stopping: self.shared.stopping.initialized(),
            outage_since: self.follow_outage(&metrics),
            given_up: self.excess_given_up(),
            metrics: Some(metrics),
            transaction_wait: self.shared.transactions.wait(),
            retried_error: self.shared.retried_error(),
        }
    }
}
