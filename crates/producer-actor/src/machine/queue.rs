//! The unacknowledged records of each partition.
//!
//! A queue's *pipeline* has the batches that are in flight or *in doubt*, which means that the
//! broker may have appended them. The last unsent batch is *open* while it takes records. A *set*
//! is the records that one caller waits for, and a *run* is the part of a set that is consecutive
//! in one batch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use kafka_types::TopicPartition;
use slab::Slab;
use uuid::Uuid;

use super::CallId;
use super::batch::{Batch, BatchId, Entry, Run};
use super::chunks::BatchPool;
use super::identity::{Epochs, Mode};
use super::pipeline::{Numbering, Pipeline, Sent, Transmission};
use crate::{Outcome, ProduceError};

/// A partition, or a topic whose partition count is not known yet.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Destination {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: Option<i32>,
}

impl Destination {
    pub(crate) fn new(topic: &Arc<str>, partition: Option<i32>) -> Self {
        let topic = Arc::clone(topic);
        Self { topic, partition }
    }

    pub(super) fn index(&self) -> Option<usize> {
        usize::try_from(self.partition?).ok()
    }

    pub(super) fn topic_partition(&self) -> Option<TopicPartition> {
        let topic = Arc::clone(&self.topic);
        Some(TopicPartition::new(topic, self.partition?))
    }
}

/// What a queue waits for, apart from the responses for its batches.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueState {
    #[default]
    Ready,
    AwaitingMetadata,
    BackingOff(Instant),
}

/// Consecutive failures.
#[derive(Debug)]
pub(super) struct Failing {
    /// The time of the first failure.
    pub(super) since: Instant,
    /// Whether one of the failures has been logged.
    pub(super) is_logged: bool,
    pub(super) last: ProduceError,
    /// Since when every failure has been the same ambiguous error, such as a missing topic.
    pub(super) ambiguous_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) destination: Destination,
    /// The batches that are in flight or in doubt. They precede the others.
    pub(super) pipeline: Pipeline,
    /// The batches that are not in the log, and have no sequence numbers. Only the last can be
    /// open.
    unsent: VecDeque<Batch>,
    unsent_memory: usize,
    pub(super) state: QueueState,
    /// The consecutive failures, which determine the backoff.
    pub(super) failures: u32,
    /// The failures that are being retried. The wait for a previous transaction's markers counts
    /// only in `failures`.
    pub(super) failing: Option<Failing>,
}

impl Queue {
    pub(super) fn memory(&self) -> usize {
        self.pipeline.memory() + self.unsent_memory
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pipeline.is_empty() && self.unsent.is_empty()
    }

    /// Whether the queue waits for no Produce response, no metadata and no backoff.
    pub(super) fn is_ready(&self) -> bool {
        self.state == QueueState::Ready && !self.pipeline.is_in_flight()
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// The oldest records without a result.
    pub(super) fn oldest(&self) -> Option<&Run> {
        let mut batches = self.pipeline.iter().map(Sent::batch).chain(&self.unsent);
        batches.find_map(|batch| batch.runs().front())
    }

    /// The batch of the next attempt.
    pub(super) fn next(&self) -> Option<&Batch> {
        self.pipeline.next_retry().or(self.unsent.front())
    }

    /// The batch to which a record of `size` bytes would be appended.
    pub(super) fn open_for(&self, size: usize, limit: usize) -> Option<&Batch> {
        self.unsent.back().filter(|it| it.has_room(size, limit))
    }

    /// Appends a record to the open batch, or to a new one if that would exceed `limit` bytes.
    /// Returns the memory that this has added.
    pub(super) fn push(&mut self, pool: &mut BatchPool, entry: Entry<'_>, limit: usize) -> usize {
        if self.open_for(entry.record.size(), limit).is_none() {
            match self.unsent.back_mut() {
                Some(full) => full.is_closed = true,
                None => self.unsent.reserve_exact(1),
            }
            self.unsent.push_back(Batch::new(pool));
        }
        let last = self.unsent.len() - 1;
        let batch = &mut self.unsent[last];
        let before = batch.memory();
        batch.push(pool, entry);
        batch.is_closed = batch.size() >= limit;
        let added = batch.memory() - before;
        self.unsent_memory += added;
        added
    }

    /// See [`Batch::reserve_run`]. Returns the memory that this has added.
    pub(super) fn reserve_run(&mut self) -> usize {
        let added = self.unsent.back_mut().map_or(0, Batch::reserve_run);
        self.unsent_memory += added;
        added
    }

    /// Begins the attempt for the [next](Self::next) batch.
    pub(super) fn transmit(&mut self, mode: Mode, topic_id: Option<Uuid>) -> Option<Transmission> {
        if let Some(retry) = self.pipeline.retransmit() {
            return Some(retry);
        }
        let batch = self.unsent.pop_front()?;
        self.unsent_memory -= batch.memory();
        Some(self.pipeline.transmit(batch, mode, topic_id))
    }

    /// Makes the batches that `release` removes from the pipeline wait again, unless all their
    /// records have results.
    pub(super) fn requeue(&mut self, release: impl FnOnce(&mut Pipeline) -> Vec<Batch>) {
        for batch in release(&mut self.pipeline).into_iter().rev() {
            if !batch.runs().is_empty() {
                self.unsent_memory += batch.memory();
                self.unsent.push_front(batch);
            }
        }
    }

    pub(super) fn take_unsent(&mut self) -> VecDeque<Batch> {
        self.unsent_memory = 0;
        std::mem::take(&mut self.unsent)
    }

    /// Lets `change` close or compress a batch, if that still exists, and updates the queue's
    /// memory.
    pub(super) fn change<R>(
        &mut self,
        id: BatchId,
        change: impl FnOnce(&mut Batch) -> R,
    ) -> Option<R> {
        if self.pipeline.is_substitute(id) {
            return self.pipeline.substitute_mut().map(change);
        }
        if self.pipeline.get(id).is_some() {
            return self.pipeline.change(id, |batch, _| change(batch));
        }
        let batch = self.unsent.iter_mut().find(|batch| batch.id() == id)?;
        self.unsent_memory -= batch.memory();
        let result = change(batch);
        self.unsent_memory += batch.memory();
        Some(result)
    }

    /// Lets `take` remove runs from each batch, and drops the unsent batches that have none left.
    /// `take` also gets the outcome that the batch's records would have if they failed now.
    pub(super) fn take_runs(&mut self, mut take: impl FnMut(&mut Batch, Outcome)) {
        for (batch, outcome) in self.pipeline.batches_mut() {
            take(batch, outcome);
        }
        self.unsent.retain_mut(|batch| {
            take(batch, Outcome::NotWritten);
            if batch.runs().is_empty() {
                self.unsent_memory -= batch.memory();
            }
            !batch.runs().is_empty()
        });
    }

    /// Replaces an unsent batch with the result of its [rebuild](Batch::rebuild), if it still
    /// exists.
    pub(super) fn rebuild(
        &mut self,
        pool: &mut BatchPool,
        id: BatchId,
        limit: usize,
        first: usize,
    ) {
        let Some(index) = self.unsent.iter().position(|batch| batch.id() == id) else {
            return;
        };
        let Some(old) = self.unsent.remove(index) else {
            return;
        };
        self.unsent_memory -= old.memory();
        for (index, new) in (index..).zip(old.rebuild(pool, limit, first)) {
            self.unsent_memory += new.memory();
            self.unsent.insert(index, new);
        }
    }

    /// Rebuilds the unsent batches that exceed `limit`, so that only single records still do.
    pub(super) fn rebuild_above(&mut self, pool: &mut BatchPool, limit: usize) {
        for batch in self.take_unsent() {
            if batch.size() > limit && batch.len() > 1 {
                self.unsent.extend(batch.rebuild(pool, limit, usize::MAX));
            } else {
                self.unsent.push_back(batch);
            }
        }
        self.unsent_memory = self.unsent.iter().map(Batch::memory).sum();
    }

    pub(super) fn last_error(&self) -> Option<&ProduceError> {
        Some(&self.failing.as_ref()?.last)
    }

    pub(super) fn ambiguous_since(&self) -> Option<Instant> {
        self.failing.as_ref()?.ambiguous_since
    }

    pub(super) fn reset_failures(&mut self) {
        self.failures = 0;
        self.failing = None;
    }
}

/// Identifies a queue. The id becomes invalid when the machine advances and finds the queue empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueueId(usize);

#[derive(Debug, Default)]
struct TopicQueues {
    /// The queue of each partition. `None` is the key for the records that wait for the partition
    /// count.
    ids: BTreeMap<Option<i32>, QueueId>,
    /// The partition of the topic's latest record, and the first set that was admitted since the
    /// last record for another partition.
    latest: Option<(i32, CallId)>,
}

/// The queues that are in use.
pub(super) struct Queues {
    topics: BTreeMap<Arc<str>, TopicQueues>,
    all: Slab<Queue>,
    /// Who starts a new epoch, for the pipelines of new queues.
    epochs: Epochs,
    /// The sequence counters of the partitions that have no queue at present.
    numberings: BTreeMap<Destination, Numbering>,
}

impl Queues {
    pub(super) const fn new(epochs: Epochs) -> Self {
        Self {
            topics: BTreeMap::new(),
            all: Slab::new(),
            epochs,
            numberings: BTreeMap::new(),
        }
    }

    /// The ids of all queues, in the order of their destinations.
    pub(super) fn ids(&self) -> impl Iterator<Item = QueueId> {
        self.topics.values().flat_map(|it| it.ids.values().copied())
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn of_topic(&self, topic: &str) -> impl Iterator<Item = QueueId> {
        let topic = self.topics.get(topic).into_iter();
        topic.flat_map(|it| it.ids.values().copied())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Queue> {
        self.ids().map(|id| &self[id])
    }

    pub(super) fn select(&self, is_wanted: impl Fn(&Queue) -> bool) -> Vec<QueueId> {
        self.ids().filter(|id| is_wanted(&self[*id])).collect()
    }

    pub(super) fn find(&self, topic: &str, partition: i32) -> Option<QueueId> {
        self.topics.get(topic)?.ids.get(&Some(partition)).copied()
    }

    pub(super) fn get(&self, to: &Destination) -> Option<&Queue> {
        let topic = self.topics.get(&to.topic)?;
        let id = *topic.ids.get(&to.partition)?;
        Some(&self[id])
    }

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Returns the queue to which a record is about to be appended, and creates it if necessary.
    /// `unused` is the first id that no set has yet.
    pub(super) fn open(
        &mut self,
        name: &Arc<str>,
        partition: Option<i32>,
        unused: CallId,
    ) -> QueueId {
        let topic = match self.topics.get_mut(name) {
            Some(topic) => topic,
            None => self.topics.entry(Arc::clone(name)).or_default(),
        };
        if let Some(partition) = partition
            && topic.latest.is_none_or(|(latest, _)| latest != partition)
        {
            topic.latest = Some((partition, unused));
        }
        *topic.ids.entry(partition).or_insert_with(|| {
            let destination = Destination::new(name, partition);
            let numbering = self.numberings.remove(&destination).unwrap_or_default();
            QueueId(self.all.insert(Queue {
                destination,
                pipeline: Pipeline::new(self.epochs, numbering),
                unsent: VecDeque::new(),
                unsent_memory: 0,
                state: QueueState::Ready,
                failures: 0,
                failing: None,
            }))
        })
    }

    /// The first of the partition's sets that no record of another partition has followed; `None`
    /// if the topic's latest record went to another. Records from that set on can move to other
    /// partitions without ending up behind later ones.
    pub(super) fn first_trailing_set(&self, destination: &Destination) -> Option<CallId> {
        let (partition, set) = self.topics.get(&destination.topic)?.latest?;
        (Some(partition) == destination.partition).then_some(set)
    }

    /// Makes each partition start again at number 0, with the next producer id.
    pub(super) fn forget_numberings(&mut self) {
        self.numberings.clear();
        for (_, queue) in &mut self.all {
            queue.pipeline.forget_numbering();
        }
    }

    /// Visits every queue, and drops those that are empty afterwards.
    pub(super) fn tidy(&mut self, mut visit: impl FnMut(&mut Queue)) {
        self.topics.retain(|_, topic| {
            topic.ids.retain(|_, QueueId(key)| {
                visit(&mut self.all[*key]);
                if !self.all[*key].is_empty() {
                    return true;
                }
                let queue = self.all.remove(*key);
                let numbering = queue.pipeline.numbering();
                // The broker remembers the sequence numbers, so the partition's next queue must
                // continue them.
                if numbering != Numbering::default() {
                    self.numberings.insert(queue.destination, numbering);
                }
                false
            });
            !topic.ids.is_empty()
        });
    }
}

/// Lists the queues, which a slab's own output omits. The producer's explorer tells states apart by
/// this output.
impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues")
            .field("topics", &self.topics)
            .field("all", &Vec::from_iter(&self.all))
            .field("numberings", &self.numberings)
            .finish_non_exhaustive()
    }
}

impl std::ops::Index<QueueId> for Queues {
    type Output = Queue;

    fn index(&self, QueueId(key): QueueId) -> &Queue {
        &self.all[key]
    }
}

impl std::ops::IndexMut<QueueId> for Queues {
    fn index_mut(&mut self, QueueId(key): QueueId) -> &mut Queue {
        &mut self.all[key]
    }
}
