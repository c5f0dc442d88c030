//! The unacknowledged records of each partition.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use kafka_types::TopicPartition;
use slab::Slab;

use super::batch::{Batch, Entry, Fate, Run};
use super::chunks::Pool;
use super::{CallId, Rejection};
use crate::ProduceError;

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

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Ready,
    AwaitingMetadata,
    /// At least one batch is.
    InFlight,
    BackingOff(Instant),
}

/// The attempts for the first batches of a queue. After a failure, the round ends when all of them have their responses.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) transmitted: usize,
    /// The responses from the first failure on.
    pub(super) responded: usize,
    pub(super) first_failure: Option<Box<Rejection>>,
}

/// Consecutive failures.
#[derive(Debug)]
pub(super) struct Failing {
    pub(super) since: Instant,
    pub(super) last: ProduceError,
    /// Since when every failure has been the same ambiguous error, such as a missing topic.
    pub(super) ambiguous_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) destination: Destination,
    /// First those that have been sent and must stay unchanged, then the [unsent](Fate::Unsent) ones. Only the last can be open.
    batches: VecDeque<Batch>,
    memory: usize,
    pub(super) round: Round,
    pub(super) state: State,
    pub(super) failures: u32,
    pub(super) failing: Option<Failing>,
}

impl Queue {
    pub(super) const fn batches(&self) -> &VecDeque<Batch> {
        &self.batches
    }

    pub(super) const fn memory(&self) -> usize {
        self.memory
    }

    /// The batches that are in flight, or in doubt and to be sent again.
    pub(super) fn sent(&self) -> impl Iterator<Item = &Batch> {
        self.batches.iter().take_while(|it| it.fate != Fate::Unsent)
    }

    pub(super) fn has_unsent(&self) -> bool {
        (self.batches.back()).is_some_and(|last| last.fate == Fate::Unsent)
    }

    /// The oldest records without a result.
    pub(super) fn oldest(&self) -> Option<&Run> {
        self.batches.iter().find_map(|batch| batch.runs().front())
    }

    /// The batch of the next attempt.
    pub(super) fn next(&self) -> Option<&Batch> {
        self.batches.get(self.round.transmitted)
    }

    /// The batch to which a record of `size` bytes would be appended.
    pub(super) fn open_for(&self, size: usize, limit: usize) -> Option<&Batch> {
        self.batches.back().filter(|it| it.has_room(size, limit))
    }

    /// Appends a record, and returns the memory that this has added.
    pub(super) fn push(&mut self, pool: &mut Pool, entry: Entry<'_>, limit: usize) -> usize {
        if self.open_for(entry.record.size(), limit).is_none() {
            if let Some(full) = self.batches.back_mut() {
                full.is_closed = true;
            }
            self.batches.push_back(Batch::new(pool));
        }
        let before = self.memory;
        self.change(self.batches.len() - 1, |batch| {
            batch.push(pool, entry);
            batch.is_closed = batch.size() >= limit;
        });
        self.memory - before
    }

    pub(super) fn change<R>(&mut self, index: usize, change: impl FnOnce(&mut Batch) -> R) -> R {
        let batch = &mut self.batches[index];
        self.memory -= batch.memory();
        let result = change(batch);
        self.memory += batch.memory();
        result
    }

    /// Lets `change` remove runs from each batch, and drops the unsent batches that have none left.
    pub(super) fn change_each(&mut self, mut change: impl FnMut(&mut Batch)) {
        self.batches.retain_mut(|batch| {
            change(batch);
            let is_kept = batch.fate != Fate::Unsent || !batch.runs().is_empty();
            self.memory -= if is_kept { 0 } else { batch.memory() };
            is_kept
        });
    }

    pub(super) fn remove(&mut self, index: usize) -> Option<Batch> {
        let removed = self.batches.remove(index);
        removed.inspect(|batch| self.memory -= batch.memory())
    }

    /// Replaces a batch with the result of its [rebuild](Batch::rebuild). If it is in doubt, it keeps its first sequence number.
    pub(super) fn rebuild(&mut self, pool: &mut Pool, index: usize, limit: usize, first: usize) {
        let Some(old) = self.remove(index) else {
            return;
        };
        let (mut sequence, kept) = (old.sequence, (old.fate, old.topic_id, old.closes));
        for (index, mut new) in (index..).zip(old.rebuild(pool, limit, first)) {
            (new.sequence, (new.fate, new.topic_id, new.closes)) = (sequence, kept);
            // The closes at a larger batch justify further halving, but not the failure of one of its records.
            if new.len() == 1 {
                new.closes = 0;
            }
            sequence = new.next_sequence();
            self.memory += new.memory();
            self.batches.insert(index, new);
        }
    }

    pub(super) fn last_error(&self) -> Option<&ProduceError> {
        Some(&self.failing.as_ref()?.last)
    }

    pub(super) fn ambiguous_since(&self) -> Option<Instant> {
        self.failing.as_ref()?.ambiguous_since
    }

    pub(super) fn reset_failures(&mut self) {
        (self.failures, self.failing) = (0, None);
    }
}

/// Identifies a queue until it is empty when the machine advances.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueueId(usize);

#[derive(Debug, Default)]
struct Topic {
    ids: BTreeMap<Option<i32>, QueueId>,
    /// The partition of the latest record, and its first set that no record of another partition has followed.
    latest: Option<(i32, CallId)>,
}

/// The queues that are in use.
#[derive(Default)]
pub(super) struct Queues {
    topics: BTreeMap<Arc<str>, Topic>,
    all: Slab<Queue>,
}

impl Queues {
    /// In the order of their destinations.
    pub(super) fn ids(&self) -> impl Iterator<Item = QueueId> {
        self.topics.values().flat_map(|it| it.ids.values().copied())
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

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// The queue to which a record is about to be appended, while `unused` is the first id that no set has.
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
        if partition.is_some() && topic.latest.map(|(known, _)| known) != partition {
            topic.latest = partition.zip(Some(unused));
        }
        *topic.ids.entry(partition).or_insert_with(|| {
            QueueId(self.all.insert(Queue {
                destination: Destination::new(name, partition),
                batches: VecDeque::new(),
                memory: 0,
                round: Round::default(),
                state: State::Ready,
                failures: 0,
                failing: None,
            }))
        })
    }

    /// The first of the partition's sets that no record of another partition has followed.
    pub(super) fn first_trailing_set(&self, destination: &Destination) -> Option<CallId> {
        let (partition, set) = self.topics.get(&destination.topic)?.latest?;
        (Some(partition) == destination.partition).then_some(set)
    }

    /// Visits every queue, and drops those that are empty afterwards.
    pub(super) fn tidy(&mut self, mut visit: impl FnMut(&mut Queue)) {
        self.topics.retain(|_, topic| {
            topic.ids.retain(|_, QueueId(key)| {
                visit(&mut self.all[*key]);
                !self.all[*key].batches.is_empty() || self.all.try_remove(*key).is_none()
            });
            !topic.ids.is_empty()
        });
    }
}

/// A slab's own output omits its entries.
impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues")
            .field("topics", &self.topics)
            .field("all", &Vec::from_iter(&self.all))
            .finish()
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
