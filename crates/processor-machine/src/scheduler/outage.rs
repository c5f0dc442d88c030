//! Backs off a topic as a whole when `Outage` spreads over its keys.
//!
//! Each partition of such a topic gets a [`Brake`]. From then on its calls are earned by successes, so keys and partitions that
//! succeed continue, while those that fail use up their credit and stop. What has stopped is probed in rounds, with exponential backoff.
//! A successful probe earns several more, so that a recovery reaches the whole topic within a few calls.

mod pass;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use slab::Slab;

use self::pass::Pass;
use super::partition::Partition;
use super::route::Route;
use super::work::{CallEnd, Purpose};
use super::{RouteId, Scheduler, Source};
use crate::queue::{Batch, Job};

/// An outage begins with this many failing keys in a topic, and ends below half as many.
const FAILING_KEYS: usize = 8;

/// The probes per round, which the topics in an outage share.
const PROBES: usize = 8;
/// So few failing keys get a [`Pass`] even without a success, for which a job may have no records left. The topics share this number.
const FEW_KEYS: usize = 32;
const SHORTEST_ROUND: Duration = Duration::from_millis(10);

/// The calls that a successful probe or retry allows.
const GROWTH: usize = 4;

/// The first attempts that may fail at the beginning of an outage: in all of a topic's partitions, and in one.
const INITIAL_CREDIT: (usize, usize) = (256, 8);
/// A partition continues as long as one first attempt in 17 succeeds.
const CREDIT_PER_SUCCESS: usize = 16;
const MAX_CREDIT: usize = 256;

/// The successful first attempts that allow one retry in their partition.
const SUCCESSES_PER_RETRY: usize = 32;
const MAX_SAVED_RETRIES: usize = 64;

#[derive(Debug)]
struct Topic {
    route: RouteId,
    partitions: Vec<usize>,
    /// The keys whose latest call returned `Outage`.
    failing_keys: usize,
    outage: Option<Outage>,
}

#[derive(Debug)]
struct Outage {
    began: Instant,
    next_round: Instant,
    /// The rounds since a probe last succeeded.
    rounds: u32,
    /// The probes that may still start before the next round.
    allowance: usize,
    /// The kind of the next probe.
    kind: Probe,
    /// For each kind, the index of the partition at which its rotation continues.
    cursors: [usize; 2],
    pass: Pass,
}

#[derive(Debug, Clone, Copy)]
enum Probe {
    /// A first attempt, which finds new keys that succeed.
    Fresh,
    /// A retry, which finds keys that have recovered.
    Retry,
}

impl Probe {
    const fn other(self) -> Self {
        match self {
            Self::Fresh => Self::Retry,
            Self::Retry => Self::Fresh,
        }
    }
}

/// Limits the calls of one partition during its topic's outage.
#[derive(Debug)]
pub(super) struct Brake<T> {
    /// The first attempts that may fail before the partition stops; `None` is no limit.
    credit: Option<usize>,
    has_succeeded: bool,
    /// The first attempts that may start although the partition has stopped.
    probes: usize,
    /// Records have arrived since the partition's latest probe.
    has_arrivals: bool,
    /// Retries whose own backoff has ended, by their number of failures and their sequence number.
    retries: BTreeMap<(u32, u64), Batch<T>>,
    /// The retries that may start, in units of [`SUCCESSES_PER_RETRY`].
    earned: usize,
    /// Every other probe takes the newest record, because the oldest are the least likely to differ from those that failed.
    took_newest_probe: bool,
    took_newest_retry: bool,
}

impl<T> Brake<T> {
    pub(super) fn is_engaged(&self) -> bool {
        self.credit == Some(0)
    }

    pub(super) const fn probes(&self) -> usize {
        self.probes
    }

    /// New keys are the most likely to succeed, so the next probe goes to the newest one.
    pub(super) const fn records_arrived(&mut self) {
        (self.has_arrivals, self.took_newest_probe) = (true, false);
    }

    /// Uses a probe, and chooses it among `count` fresh jobs. A random choice cannot fall in step with a pattern of failing keys.
    pub(super) fn take_probe(&mut self, count: usize, jitter: &mut Jitter) -> usize {
        self.probes = self.probes.saturating_sub(1);
        self.took_newest_probe = !self.took_newest_probe;
        if self.took_newest_probe {
            count.saturating_sub(1)
        } else {
            (jitter.next() % count.max(1) as u64) as usize
        }
    }

    pub(super) fn hold(&mut self, batch: Batch<T>) {
        let key = (batch.first.retries, batch.first.sequence);
        self.retries.insert(key, batch);
    }

    /// Takes one of the retries that have failed least often, so that the probes rotate through all of them.
    pub(super) fn take_retry(&mut self) -> Option<Batch<T>> {
        let mut key = *self.retries.keys().next()?;
        self.took_newest_retry = !self.took_newest_retry;
        if self.took_newest_retry {
            key = *self.retries.range(..=(key.0, u64::MAX)).next_back()?.0;
        }
        self.retries.remove(&key)
    }

    /// Takes the retry that was admitted first. It visits one entry for each number of failures.
    fn take_oldest_retry(&mut self) -> Option<Batch<T>> {
        let firsts = std::iter::successors(self.retries.keys().next(), |(failures, _)| {
            let more = failures.checked_add(1)?;
            Some(self.retries.range((more, 0)..).next()?.0)
        });
        let key = *firsts.min_by_key(|(_, sequence)| sequence)?;
        self.retries.remove(&key)
    }

    pub(super) fn take_retry_if(
        &mut self,
        is_wanted: impl Fn(&Batch<T>) -> bool,
    ) -> Option<Batch<T>> {
        let mut wanted = self.retries.extract_if(.., |_, batch| is_wanted(batch));
        Some(wanted.next()?.1)
    }

    pub(super) fn into_retries(self) -> impl Iterator<Item = Batch<T>> {
        self.retries.into_values()
    }
}

/// The assigned topics, and the outage of each. An `id` is a partition's, and an `index` is a topic's.
#[derive(Debug, Default)]
pub(super) struct Outages {
    topics: Slab<Topic>,
    /// When each topic in an outage is probed next.
    rounds: BTreeSet<(Instant, usize)>,
}

/// What [`Outages`] borrows from the scheduler.
pub(super) struct Context<'a, T> {
    partitions: &'a mut Slab<Partition<T>>,
    routes: &'a [Route],
    jitter: &'a mut Jitter,
    source: Source,
    /// The partitions that have got a probe or a retry, or have lost their brake.
    changed: Vec<usize>,
}

impl<T> Scheduler<T> {
    /// The keys of all topics whose latest call met an outage. A sink's batch counts as one.
    pub fn failing_keys(&self) -> usize {
        let (topics, routes) = (self.outages.topics.iter(), self.routes.iter());
        let keys: usize = topics.map(|(_, topic)| topic.failing_keys).sum();
        let sinks = routes.filter(|route| route.collector.has_met_outage());
        keys.max(sinks.count())
    }

    /// Passes an event to the outages, and refreshes the partitions that it has changed.
    #[cold]
    pub(super) fn update_outages(&mut self, event: impl FnOnce(&mut Outages, &mut Context<'_, T>)) {
        let mut context = Context {
            partitions: &mut self.partitions,
            routes: &self.routes,
            jitter: &mut self.jitter,
            source: self.limits.source,
            changed: Vec::new(),
        };
        event(&mut self.outages, &mut context);
        for id in context.changed {
            self.refresh(id);
        }
    }

    /// Call it after records of the partition have left the scheduler or have stopped failing.
    #[inline]
    pub(super) fn end_outage_if_over(&mut self, id: usize) {
        if self.outages.any() {
            self.update_outages(|outages, context| {
                outages.end_outage_if_over(context, context.partitions[id].topic)
            });
        }
    }
}

impl Outages {
    /// Whether any topic is in an outage.
    #[inline]
    pub(super) fn any(&self) -> bool {
        !self.rounds.is_empty()
    }

    pub(super) fn next_round(&self) -> Option<Instant> {
        Some(self.rounds.first()?.0)
    }

    /// Each topic's index, route and partitions.
    pub(super) fn topics(&self) -> impl Iterator<Item = (usize, RouteId, &[usize])> {
        self.topics
            .iter()
            .map(|(index, topic)| (index, topic.route, &*topic.partitions))
    }

    /// Adds a partition to a known topic, or else to a new one. Returns the topic's index.
    pub(super) fn add_partition(
        &mut self,
        id: usize,
        known: Option<usize>,
        route: RouteId,
    ) -> usize {
        let topic = || Topic {
            route,
            partitions: Vec::new(),
            failing_keys: 0,
            outage: None,
        };
        let index = known.unwrap_or_else(|| self.topics.insert(topic()));
        self.topics[index].partitions.push(id);
        index
    }

    /// Ends the outages of a route whose circuit breaker has closed.
    pub(super) fn end_all<T>(&mut self, context: &mut Context<'_, T>, route: RouteId) {
        let own = self.topics.iter().filter(|(_, topic)| topic.route == route);
        for index in Vec::from_iter(own.map(|(index, _)| index)) {
            self.end_outage(context, index);
        }
    }

    pub(super) fn set_in_outage<T>(&mut self, topic: usize, job: &mut Job<T>, is_in_outage: bool) {
        if std::mem::replace(&mut job.is_in_outage, is_in_outage) != is_in_outage {
            let count = &mut self.topics[topic].failing_keys;
            *count = if is_in_outage { *count + 1 } else { *count - 1 };
        }
    }

    /// Gives an assigned partition a brake if its topic is in an outage.
    pub(super) fn apply_outage<T>(&self, context: &mut Context<'_, T>, id: usize) {
        let partition = &mut context.partitions[id];
        let topic = &self.topics[partition.topic];
        if topic.outage.is_some() && partition.assigned.tracker.is_some() {
            let credit = (INITIAL_CREDIT.0 / topic.partitions.len()).clamp(1, INITIAL_CREDIT.1);
            partition.brake.get_or_insert(Brake {
                credit: (context.source == Source::Log).then_some(credit),
                has_succeeded: false,
                probes: 0,
                has_arrivals: false,
                retries: BTreeMap::new(),
                earned: 0,
                took_newest_probe: false,
                took_newest_retry: false,
            });
        }
    }

    pub(super) fn met_outage<T>(&mut self, context: &mut Context<'_, T>, id: usize, end: CallEnd) {
        let (purpose, now) = (end.call.purpose, end.now);
        let partition = &mut context.partitions[id];
        let index = partition.topic;
        if let Some(brake) = &mut partition.brake {
            let has_run_out = purpose == Purpose::FirstAttempt && brake.credit == Some(1);
            if purpose == Purpose::FirstAttempt {
                brake.credit = brake.credit.map(|credit| credit.saturating_sub(1));
            }
            // A partition that has just been working should not wait for the long backoff of the others.
            if has_run_out && brake.has_succeeded {
                self.restart_rounds(context, index, now);
            }
            if purpose == Purpose::Retry {
                pass::advance(&mut self.topics[index], context, 1, now);
            }
        } else if self.topics[index].failing_keys >= FAILING_KEYS {
            self.topics[index].outage = Some(Outage {
                began: now,
                next_round: now,
                rounds: 0,
                allowance: 0,
                kind: Probe::Fresh,
                cursors: [0; 2],
                pass: Pass::new(now + context.routes[self.topics[index].route.0].backoff.max()),
            });
            self.schedule_round(context, index, now);
            for id in self.topics[index].partitions.clone() {
                self.apply_outage(context, id);
            }
        }
    }

    pub(super) fn succeeded<T>(&mut self, context: &mut Context<'_, T>, id: usize, end: CallEnd) {
        let (purpose, now) = (end.call.purpose, end.now);
        let partition = &mut context.partitions[id];
        let index = partition.topic;
        let (Some(brake), Some(outage)) = (&mut partition.brake, &mut self.topics[index].outage)
        else {
            return;
        };
        // A call that started before the outage does not show that the dependency has recovered. Nor does a record that an operator
        // gave up.
        if end.call.started < outage.began || purpose == Purpose::Dismissal {
            return;
        }
        brake.has_succeeded = true;
        outage.pass.request();
        brake.credit = (brake.credit).map(|credit| MAX_CREDIT.min(credit + CREDIT_PER_SUCCESS));
        let earned = match purpose {
            Purpose::Retry => GROWTH * SUCCESSES_PER_RETRY,
            Purpose::FirstAttempt | Purpose::Probe | Purpose::Confirmation | Purpose::Dismissal => {
                1
            }
        };
        brake.earned = (brake.earned + earned).min(MAX_SAVED_RETRIES * SUCCESSES_PER_RETRY);
        // The oldest record holds back the commit. It has also failed most often, so the rotation would reach it last.
        if purpose == Purpose::Retry
            && let Some(batch) = brake.take_oldest_retry()
        {
            brake.earned -= SUCCESSES_PER_RETRY;
            partition.queue.push_retry(batch);
        }
        // The older records may use up the new credit without a success. The next probe then follows at once.
        if purpose == Purpose::Probe {
            (brake.probes, brake.took_newest_probe) = (brake.probes.max(1), false);
        }
        if purpose != Purpose::FirstAttempt {
            outage.allowance += GROWTH;
            self.restart_rounds(context, index, now);
            self.probe(context, index);
        }
        self.release_retries(context, id);
        if purpose == Purpose::Retry {
            pass::advance(&mut self.topics[index], context, 1, now);
        }
    }

    /// Starts the retries that the partition has earned, or that its topic has probes left for.
    pub(super) fn release_retries<T>(&mut self, context: &mut Context<'_, T>, id: usize) {
        let partition = &mut context.partitions[id];
        let outage = &mut self.topics[partition.topic].outage;
        let (Some(brake), Some(outage)) = (&mut partition.brake, outage) else {
            return;
        };
        while (brake.earned >= SUCCESSES_PER_RETRY || outage.allowance > 0)
            && let Some(batch) = brake.take_retry()
        {
            match brake.earned.checked_sub(SUCCESSES_PER_RETRY) {
                Some(rest) => brake.earned = rest,
                None => outage.allowance -= 1,
            }
            partition.queue.push_retry(batch);
        }
    }

    pub(super) fn begin_rounds<T>(&mut self, context: &mut Context<'_, T>, now: Instant) {
        while let Some(&(_, index)) = self.rounds.first().filter(|(due, _)| *due <= now) {
            let topic = &mut self.topics[index];
            if let Some(outage) = &mut topic.outage {
                if topic.failing_keys <= FEW_KEYS / self.rounds.len() {
                    outage.pass.request();
                }
                outage.allowance = (PROBES / self.rounds.len()).max(1);
                outage.rounds = outage.rounds.saturating_add(1);
            }
            pass::advance(&mut self.topics[index], context, usize::MAX, now);
            self.schedule_round(context, index, now);
            self.probe(context, index);
        }
    }

    fn restart_rounds<T>(&mut self, context: &mut Context<'_, T>, index: usize, now: Instant) {
        if let Some(outage) = &mut self.topics[index].outage
            && std::mem::take(&mut outage.rounds) > 0
        {
            self.schedule_round(context, index, now);
        }
    }

    fn schedule_round<T>(&mut self, context: &mut Context<'_, T>, index: usize, now: Instant) {
        let backoff = context.routes[self.topics[index].route.0].backoff;
        if let Some(outage) = &mut self.topics[index].outage {
            self.rounds.remove(&(outage.next_round, index));
            let delay = backoff.delay(outage.rounds, context.jitter.next());
            let until_pass = outage.pass.time_left(now).unwrap_or(delay);
            outage.next_round = now + delay.min(until_pass).max(SHORTEST_ROUND);
            self.rounds.insert((outage.next_round, index));
        }
    }

    /// Spends the topic's allowance on both kinds of probes in turn, until neither finds a call.
    fn probe<T>(&mut self, context: &mut Context<'_, T>, index: usize) {
        let mut misses = 0;
        while misses < 2
            && let topic = &mut self.topics[index]
            && let Some(outage) = topic.outage.as_mut().filter(|outage| outage.allowance > 0)
        {
            let kind = outage.kind;
            outage.kind = kind.other();
            let (cursor, count) = (&mut outage.cursors[kind as usize], topic.partitions.len());
            let rotation = (*cursor..*cursor + count).map(|at| at % count);
            let with_arrivals = rotation.clone().find(|at| {
                let partition = &context.partitions[topic.partitions[*at]];
                let has_arrivals = |brake: &Brake<T>| brake.has_arrivals && brake.is_engaged();
                matches!(kind, Probe::Fresh) && partition.brake.as_ref().is_some_and(has_arrivals)
            });
            let found = with_arrivals.into_iter().chain(rotation).find(|at| {
                let partition = &mut context.partitions[topic.partitions[*at]];
                let (Some(brake), true) = (&mut partition.brake, partition.assigned.is_open) else {
                    return false;
                };
                match kind {
                    Probe::Fresh => {
                        let has_job = brake.is_engaged() && brake.probes < partition.queue.fresh();
                        brake.probes += usize::from(has_job);
                        brake.has_arrivals = false;
                        has_job
                    }
                    Probe::Retry => brake
                        .take_retry()
                        .map(|batch| partition.queue.push_retry(batch))
                        .is_some(),
                }
            });
            let Some(at) = found else {
                misses += 1;
                continue;
            };
            (misses, *cursor) = (0, at + 1);
            outage.allowance -= 1;
            let id = topic.partitions[at];
            context.changed.push(id);
        }
    }

    fn end_outage_if_over<T>(&mut self, context: &mut Context<'_, T>, index: usize) {
        let topic = &self.topics[index];
        if topic.outage.is_some() && topic.failing_keys < FAILING_KEYS / 2 {
            self.end_outage(context, index);
        }
    }

    fn end_outage<T>(&mut self, context: &mut Context<'_, T>, index: usize) {
        let topic = &mut self.topics[index];
        if let Some(outage) = topic.outage.take() {
            self.rounds.remove(&(outage.next_round, index));
            for id in topic.partitions.clone() {
                context.partitions[id].release_brake();
                context.changed.push(id);
            }
        }
    }

    /// Forgets revoked partitions, and ends an outage that only they sustained.
    pub(super) fn prune_topics<T>(&mut self, context: &mut Context<'_, T>) {
        for index in Vec::from_iter(self.topics.iter().map(|(index, _)| index)) {
            let partitions = &mut self.topics[index].partitions;
            partitions.retain(|id| context.partitions.contains(*id));
            self.end_outage_if_over(context, index);
        }
        self.topics.retain(|_, topic| !topic.partitions.is_empty());
    }
}
