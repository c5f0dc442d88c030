//! Writes records to their partitions, and gives each record one result.
//!
//! Each partition has a queue of batches. A transient failure makes the queue back off and look its
//! leader up again. The writer knows a record only by its set and its index there. Receipts, lists,
//! processors and transactions wait for sets, and learn of them through [`Event`]s.
//!
//! A *set* is the records that one caller waits for. An application gets a *receipt* for each
//! record, and a *list* is the records of one `send_all` call. An *output* is a record that a
//! processor writes for one of its input records. The processor *withdraws* an output that must no
//! longer be written.
//!
//! In version 1 of the transaction protocol, the producer must *announce* each partition to the
//! coordinator with AddPartitionsToTxn before it writes there. In version 2 (KIP-890), the Produce
//! request adds the partition.

mod admission;
mod failures;
mod idempotence;
mod lookups;
mod memory;
mod recovery;
mod requests;
mod responses;
mod results;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::{NodeId, TopicPartition};

use self::idempotence::IdRequests;
use self::lookups::Lookups;
pub(crate) use self::memory::{Limit, Precedence, Reserved, Room};
use self::results::Results;
pub(crate) use self::results::{Event, Settled};
use self::window::SendWindow;
use super::brokers::Broker;
use super::chunks::BatchPool;
use super::cluster::Cluster;
use super::identity::Identity;
use super::queue::{Destination, Queue, QueueState, Queues};
use super::topic_counters::TopicCounters;
use super::{CallId, Effect, ProducerId, RequestId, Time};
use crate::intake::{Status, TopicTotals, Totals};
use crate::{ProduceError, ProducerConfig, Ticket, Unavailable};

/// Above the default `socket.request.max.bytes`, a broker disconnects instead of returning an
/// error.
const MAX_REQUEST_BYTES: usize = 100_000_000;

#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) config: ProducerConfig,
    /// The time of the latest input, and the wall clock then in milliseconds since 1970.
    pub(crate) now: Instant,
    pub(crate) wall: i64,
    pub(crate) cluster: Cluster,
    pub(super) jitter: Jitter,
    /// What the shell must do, since the machine last advanced.
    pub(super) effects: Vec<Effect>,
    /// The only partitions that a transaction may write, in protocol version 1.
    pub(super) announced: Option<BTreeSet<TopicPartition>>,
    /// The partitions that were unavailable in an earlier transaction. They are written first, with
    /// one record, and leave this map when they acknowledge it. A transaction that fails again at
    /// one of them therefore holds back the last stable offset of no healthy partition.
    pub(super) suspects: BTreeMap<Destination, Unavailable>,
    /// The failed outputs that the processor has not withdrawn yet. No batch is sent meanwhile: if
    /// the failure stops the processor, it must be able to withdraw the outputs that are ordered
    /// after it.
    pub(super) failed_outputs: BTreeSet<Ticket>,
    /// Until when a processor's outputs may be sent.
    pub(crate) window: SendWindow,
    pub(super) queues: Queues,
    pub(super) brokers: BTreeMap<NodeId, Broker>,
    pub(super) identity: Identity,
    /// The count of the records without a result, and the events that have yet to be dispatched.
    pub(super) results: Results,
    /// The memory of all batches. It is counted again before each round of requests.
    held: usize,
    /// The part of `held` that belongs to queues that are not being written. It is computed when a
    /// waiting sender needs it, and reset when `held` is counted again.
    stalled: Option<usize>,
    /// The partitions for which a waiting sender has found no room, since the machine last
    /// advanced. They take no later record without a key, which would keep them from draining.
    awaited: BTreeSet<Destination>,
    /// Whether a record has found no room since the latest response.
    is_full: bool,
    pool: BatchPool,
    /// The ids of an application's sets that may still take records. The sets below the range take
    /// none and do not linger, and the ids above it are unused.
    open_sets: std::ops::Range<CallId>,
    /// The Metadata requests.
    lookups: Lookups,
    /// The InitProducerId requests of an idempotent producer.
    id_requests: IdRequests,
    /// The topics that have been missing for a whole delivery timeout, and when each is forgotten.
    /// Their records fail after one lookup. Otherwise a caller that writes one record at a time
    /// would wait for the whole timeout for each.
    missing_topics: BTreeMap<Arc<str>, Instant>,
    /// When the next Produce request is due.
    next_request: Option<Instant>,
    /// The bytes that were passed on for compression when the machine last advanced.
    compressing: usize,
    /// The number of the latest `RequestId`.
    requests: u64,
    totals: Totals,
    topic_counters: TopicCounters,
}

impl Writer {
    pub(super) fn new((now, wall): Time, config: ProducerConfig, seed: u64) -> Self {
        let identity = Identity::new(&config);
        Self {
            queues: Queues::new(identity.epochs()),
            identity,
            topic_counters: TopicCounters::new(config.metadata_max_age),
            config,
            now,
            wall,
            cluster: Cluster::default(),
            jitter: Jitter::new(seed),
            effects: Vec::new(),
            announced: None,
            suspects: BTreeMap::new(),
            failed_outputs: BTreeSet::new(),
            window: SendWindow::default(),
            brokers: BTreeMap::new(),
            results: Results::default(),
            held: 0,
            stalled: None,
            awaited: BTreeSet::new(),
            is_full: false,
            pool: BatchPool::default(),
            open_sets: CallId(0)..CallId(0),
            lookups: Lookups::default(),
            id_requests: IdRequests::default(),
            missing_topics: BTreeMap::new(),
            next_request: None,
            compressing: 0,
            requests: 0,
            totals: Totals::default(),
        }
    }

    pub(super) fn leader(&self, queue: &Queue) -> Option<NodeId> {
        self.cluster.leader(&queue.destination)
    }

    /// The end and the length of the throttle that ends last.
    pub(super) fn throttle(&self) -> Option<(Instant, Duration)> {
        let brokers = self.brokers.values();
        brokers.filter_map(|it| it.throttle(self.now)).max()
    }

    /// The partitions that have unsent records and must be announced first; none outside protocol
    /// version 1. A partition without a leader is left out until it has one, because the
    /// coordinator cannot end a transaction that includes such a partition.
    pub(super) fn unannounced(&self) -> Vec<TopicPartition> {
        self.queues
            .iter()
            .filter(|queue| {
                queue.has_unsent() && !self.may_write(queue) && self.leader(queue).is_some()
            })
            .filter_map(|queue| queue.destination.topic_partition())
            .collect()
    }

    /// Whether the queue's partition is in the transaction, where protocol version 1 requires that.
    fn may_write(&self, queue: &Queue) -> bool {
        let Some(announced) = &self.announced else {
            return true;
        };
        let partition = queue.destination.topic_partition();
        partition.is_some_and(|partition| announced.contains(&partition))
    }

    /// Whether a batch with this producer id and epoch awaits its response.
    pub(super) fn has_batch_in_flight(&self, producer: ProducerId) -> bool {
        let pipelines = self.queues.iter().map(|queue| &queue.pipeline);
        let mut busy = pipelines.filter(|pipeline| pipeline.is_in_flight());
        busy.any(|pipeline| pipeline.iter().any(|it| it.producer() == Some(producer)))
    }

    /// The latest failure of a partition whose records are being retried.
    pub(super) fn last_error(&self) -> Option<&ProduceError> {
        self.queues.iter().find_map(Queue::last_error)
    }

    /// When the writer must advance again, at the latest.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let now = self.now;
        let max_age = self.config.metadata_max_age;
        let of_queues = self.queues.iter().flat_map(|queue| {
            let backoff = match queue.state {
                QueueState::BackingOff(until) => Some(until),
                _ => None,
            };
            [backoff, self.expiry(queue), self.retries_end(queue)]
        });
        let of_brokers = self.brokers.values().map(|broker| broker.next_timeout(now));
        let topics = self.cluster.topics.values();
        let of_topics = topics.map(|topic| topic.used.checked_add(max_age));
        let lookups = [
            self.lookups.failover(),
            self.lookups.due,
            self.id_requests.failover(),
        ];
        // One of these times may have passed without any effect, and must then not keep the timer
        // ringing.
        let optional = of_topics.chain(lookups).flatten().filter(|at| now < *at);
        let required = of_queues.chain(of_brokers).chain([self.next_request]);
        required.flatten().chain(optional).min()
    }

    /// The writer's part of the health and the metrics.
    pub(super) fn status(&self) -> Status {
        let failing = self.queues.iter().filter_map(|it| it.failing.as_ref());
        let failing = failing.min_by_key(|failing| failing.since);
        let busy = self
            .brokers
            .iter()
            .filter_map(|(node, broker)| Some((self.now - broker.busy_since()?, node.0)));
        let oldest = self.queues.iter().filter_map(Queue::oldest);
        Status {
            totals: self.totals.clone(),
            held_bytes: self.held,
            oldest_record: oldest.map(|run| self.now - run.admitted).max(),
            failing: failing.map(|failing| (self.now - failing.since, failing.last.clone())),
            // A request whose records all have their results holds up no caller.
            silent: if self.has_records() { busy.max() } else { None },
            throttle: self.throttle().map(|(_, time)| time),
            ..Status::default()
        }
    }

    /// Adds the counts of one batch to its topic's metrics.
    pub(crate) fn count(&mut self, topic: &Arc<str>, added: TopicTotals) {
        self.topic_counters
            .add(self.now, &self.queues, topic, added);
    }

    /// The metrics of the topics that are in use.
    pub(crate) fn topic_totals(&mut self) -> Vec<(Arc<str>, TopicTotals)> {
        self.topic_counters.read(self.now, &self.queues)
    }

    const fn request_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }
}
