//! Detects records that block the commits of their partition, for the log and the consumer's
//! health.
//!
//! A record's age includes its time in the queue, so a slow but advancing partition has old records
//! too. What counts is how long one record remains the lowest unfinished one. Sampling measures
//! that without a cost per record.
//!
//! A record is *staged* while its outputs wait to become durable. An *intent* is a wait that the
//! application has chosen, such as a pause, a sink's filling batch or a rate limit. A *route* is a
//! set of topics with one handler, and a *slot* is the right to run one of its concurrent calls.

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

/// A record is stuck after this many intervals. The log reports all stuck records in one line, at
/// most once in as many intervals.
const STUCK_INTERVALS: u32 = 6;
const STUCK: Duration = SAMPLE_INTERVAL.saturating_mul(STUCK_INTERVALS);

/// Samples the unfinished records, and provides the processor's part of each health check.
pub(crate) struct StuckWatch {
    shared: Arc<Shared>,
    /// This lock is taken before the lock of the processor's state.
    samples: Mutex<Samples>,
}

struct Samples {
    /// For how many intervals each offset has been the lowest unfinished one of its partition.
    intervals: BTreeMap<(TopicPartition, i64), u32>,
    outage: Option<Standstill>,
    /// The recent counts of given-up records, for each route.
    outcomes: Vec<Outcomes>,
}

/// A time in which calls meet an outage and no record succeeds. Unlike the count of one record, it
/// outlasts an operator's `skip`.
#[derive(Clone, Copy)]
struct Standstill {
    since: Instant,
    /// The number of records that had succeeded when the standstill began.
    succeeded: u64,
}

/// The offset and the age of the record to watch in the partition of `lowest`. That is `lowest`
/// itself, except that a share group's redelivery of a lower offset must not hide a stuck record.
fn watched(state: &State, lowest: &UnfinishedRecord, now: Instant) -> (i64, Duration) {
    let tracker = state.scheduler.tracker(&lowest.partition);
    match tracker.and_then(Tracker::longest_held) {
        Some((offset, since)) => (offset, now.saturating_duration_since(since)),
        None => (lowest.offset, lowest.age),
    }
}

impl Samples {
    /// Starts, continues or ends the `Standstill`, and returns when it began.
    fn follow_outage(&mut self, metrics: &ProcessorMetrics) -> Option<Instant> {
        let is_down = metrics.failing_keys > 0 && !metrics.oldest_unfinished.is_empty();
        if !is_down {
            self.outage = None;
            return None;
        }
        // A staged record has succeeded, although the total counts it only after its commit.
        let staged = metrics
            .transactions
            .as_ref()
            .map_or(0, |totals| totals.uncommitted);
        let succeeded = metrics.succeeded + staged as u64;
        let outage = match self.outage {
            Some(outage) if outage.succeeded == succeeded => outage,
            // The outage is new, or a record has succeeded since it began.
            _ => Standstill {
                since: actor_kit::now(),
                succeeded,
            },
        };
        self.outage = Some(outage);
        Some(outage.since)
    }

    /// Takes a sample, and returns the stuck records.
    fn sample(&mut self, state: &State, metrics: ProcessorMetrics) -> Vec<UnfinishedRecord> {
        self.follow_outage(&metrics);
        for (outcomes, totals) in self.outcomes.iter_mut().zip(&state.given_up) {
            outcomes.sample(*totals);
        }
        let earlier = std::mem::take(&mut self.intervals);
        let mut stuck = Vec::new();
        for mut record in metrics.oldest_unfinished {
            (record.offset, record.age) = watched(state, &record, actor_kit::now());
            let id = (record.partition.clone(), record.offset);
            // Only the time without an intent counts towards being stuck.
            match state.scheduler.intent(&record.partition, actor_kit::now()) {
                None => {
                    let intervals = earlier.get(&id).map_or(0, |count| count + 1);
                    self.intervals.insert(id, intervals);
                    if intervals >= STUCK_INTERVALS {
                        stuck.push(record);
                    }
                }
                // A record that queues between two failures has not advanced, so it keeps its
                // count.
                Some(Intent::Turn) => {
                    if let Some(&intervals) = earlier.get(&id) {
                        self.intervals.insert(id, intervals);
                    }
                }
                Some(_) => {}
            }
        }
        stuck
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

    /// Takes the samples, and logs stuck records and the end of an outage.
    pub(crate) async fn run(&self) -> Infallible {
        // The intervals since the last warning. The first warning need not wait.
        let mut quiet_intervals = STUCK_INTERVALS;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            quiet_intervals = quiet_intervals.saturating_add(1);
            let stuck = {
                let mut samples = lock(&self.samples);
                let metrics = self.shared.metrics();
                self.shared.with(|state| samples.sample(state, metrics))
            };
            if quiet_intervals >= STUCK_INTERVALS
                && let Some(oldest) = stuck.iter().max_by_key(|record| record.age)
            {
                quiet_intervals = 0;
                let is_staged = self
                    .shared
                    .with(|state| state.scheduler.is_staged(&oldest.partition, oldest.offset));
                let advice = if is_staged {
                    "it waits for a transaction to commit its outputs; check the health, or skip it"
                } else {
                    "check the handler's errors, handler_timeout and the limit on retries"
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
                if state.scheduler.failing_keys() > 0 {
                    return None;
                }
                state.outage_log.end(actor_kit::now())
            });
            if let Some(failed_calls) = ended {
                info!(failed_calls, "handlers no longer report an outage");
            }
        }
    }

    /// Which of the processor's limits the partition has reached, for the health.
    fn bounds(&self, state: &State, name: &TopicPartition) -> Bounds {
        let order = state
            .assignments
            .get(name)
            .and_then(|own| self.shared.settings.policy_of(own.route).order);
        Bounds {
            is_commit_incomplete: state.commits.incomplete.contains(name),
            waits_for_metadata: state.scheduler.waits_for_metadata(name),
            // With `Order::Partition`, all records wait for one another by design.
            is_blocked_by_keys: order != Some(Order::Partition)
                && state.scheduler.is_blocked_by_keys(name),
        }
    }

    /// The partitions whose route still has a working slot. Returns `None` unless all slots of some
    /// route have been hanging since `since`.
    fn with_slots(&self, state: &State, since: Instant) -> Option<BTreeSet<TopicPartition>> {
        let hangs = |route| state.scheduler.do_all_slots_hang(route, since);
        if !self.shared.routes().any(hangs) {
            return None;
        }
        let others = state.assignments.values().filter(|own| !hangs(own.route));
        Some(others.map(|own| own.partition.clone()).collect())
    }
}

impl Handlers for StuckWatch {
    fn next_unfinished(&self, name: &TopicPartition) -> Option<(i64, Option<i64>)> {
        self.shared
            .with_quietly(|state| state.scheduler.next_unfinished(name))
    }

    fn report(&self) -> HandlerReport {
        let shared = &self.shared;
        let mut samples = lock(&self.samples);
        let metrics = shared.metrics();
        let now = actor_kit::now();
        let retried_error = shared.retried_error();
        let outage_since = samples.follow_outage(&metrics);
        let recently = now.checked_sub(STUCK);
        shared.with(|state| {
            let scheduler = &state.scheduler;
            let unfinished = metrics.oldest_unfinished.iter().map(|record| {
                let name = &record.partition;
                let intent = scheduler.intent(&record.partition, now);
                let (offset, age) = watched(state, record, now);
                let intervals = samples.intervals.get(&(name.clone(), offset));
                // One interval fewer suffices, because the record became the lowest one up to an
                // interval before its first sample. Its age is checked too, because the latest
                // sample can precede a recovery.
                let is_stuck = age >= STUCK && intervals >= Some(&(STUCK_INTERVALS - 1));
                // Unless the watched record is stuck, the report names the lowest one.
                let (offset, age) = if is_stuck {
                    (offset, age)
                } else {
                    (record.offset, record.age)
                };
                let unfinished = Unfinished {
                    offset,
                    age,
                    // The health check fills this in from its own history.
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
            // Each route is judged alone, so that a busy one does not hide another's outage.
            let given_up = shared
                .routes()
                .zip(&state.given_up)
                .find_map(|(route, totals)| {
                    let recent = samples.outcomes[route.index()].excess(*totals)?;
                    Some((shared.settings.name_of(route), recent))
                });
            HandlerReport {
                unfinished: unfinished.collect(),
                delayed: delayed.map(|(name, rest)| (name.clone(), rest)).collect(),
                with_slots: recently.and_then(|since| self.with_slots(state, since)),
                is_saturated: scheduler.is_saturated(),
                is_stopping: shared.stopping.initialized(),
                outage_since,
                given_up,
                metrics: Some(metrics),
                transaction_wait: shared.transactions.wait(),
                retried_error,
            }
        })
    }
}
