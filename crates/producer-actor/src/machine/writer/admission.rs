//! Appends each record to the open batch of its partition.
//!
//! An application's record needs [room](super::memory). A processor and the caller of a list bound
//! their memory themselves.
//!
//! A batch is *open* while it takes records. A *set* is the records that one caller waits for, and
//! a *run* is the part of a set that is consecutive in one batch. A *list* is the records of one
//! `send_all` call. An application's set has one *promise*, which passes the results to the
//! *receipt* of each record. An *output* is a record that a processor writes for an input record,
//! which its *ticket* names.

use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ErrorCode, NodeId};
use record_batch::encode::HEADER_BYTES;

use super::{MAX_REQUEST_BYTES, Precedence, Reserved, Writer};
use crate::intake::Receipt;
use crate::intake::results::Promise;
use crate::machine::CallId;
use crate::machine::batch::{Batch, Entry, Indices};
use crate::machine::queue::{Destination, Queue, QueueId};
use crate::machine::spread::Availability;
use crate::{
    Cause, Message, Outcome, PackedMessages, Partitioner, Placement, ProduceError, Prospect,
    Ticket, View,
};

/// The size of the batches of a topic without a partition count. They are never sent, and are
/// decoded one at a time when their records move to their partitions.
const UNPLACED_BATCH_BYTES: usize = 1 << 20;

/// Once the partition count is known, a set needs a run in each partition that gets one of its
/// records. The memory of this many runs is counted from the admission on, because the records
/// cannot wait for it later.
const ASSUMED_PARTITIONS: usize = 1_000;

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// What follows from the admission of a processor's output.
pub(crate) struct AdmittedOutput {
    /// When the machine must advance to send or expire the record; `None` if the record changes
    /// nothing about that.
    pub(crate) due: Option<Instant>,
    /// Whether the processor can expect an acknowledgement.
    pub(crate) prospect: Prospect,
}

impl Writer {
    /// Admits an application's record, if there is room. Returns its receipt, and when the machine
    /// must advance to send or expire it; `None` if the record changes nothing about that.
    /// `promise` is called if the record begins a new set.
    pub(crate) fn admit(
        &mut self,
        record: &View<'_>,
        precedence: Precedence,
        promise: impl FnOnce(CallId) -> Promise,
    ) -> Result<(Receipt, Option<Instant>), Cause> {
        let size = record.size();
        let limits = self.config.intake;
        let within = |size, limit, key| {
            if size > limit {
                return Err(Cause::TooLarge { size, limit, key });
            }
            Ok(())
        };
        let largest = self.config.max_request_size.min(MAX_REQUEST_BYTES);
        within(HEADER_BYTES + size, largest, "max.request.size")?;
        within(
            Batch::cost(None, size, true),
            limits.memory,
            "buffer.memory",
        )?;

        let (reserved, chosen) = match precedence {
            Precedence::After(reserved) => (reserved, None),
            Precedence::Granted(partition) => (Reserved::default(), partition),
            // An earlier sender that waits for memory must be admitted first.
            Precedence::Behind => return Err(Cause::Full),
        };
        let placement = chosen.map_or(record.placement, Placement::Exact);
        let mut entry = Entry::new(*record, self.open_sets.end, 0, (self.now, self.wall));
        let (id, limit) = self.place(record.topic, placement, record.key, size);
        let queue = &self.queues[id];
        let run = &mut entry.run;
        let batch = queue.open_for(size, limit);
        // The record joins the set of the batch's last run if it can, and then shares that set's
        // promise.
        let continued = batch
            .and_then(|batch| batch.runs().back())
            .filter(|last| last.ends_set && self.open_sets.contains(&last.set) && last.takes(run));
        let cost = Batch::cost(batch, size, continued.is_none());
        // In a topic with one partition, a record without a key waits in that partition's line.
        let is_spread = || {
            let count = self.cluster.count(record.topic).unwrap_or(0);
            count > 1 && placement.partition(record.key, count).is_none()
        };
        let would_pass_a_line = self.awaited.contains(&queue.destination) && is_spread();
        if would_pass_a_line || !self.fits(queue.memory(), cost, reserved) {
            if is_spread() {
                self.end_turn(record.topic);
            }
            self.is_full = true;
            return Err(Cause::Full);
        }

        let continued = continued.and_then(|last| Some((last, last.receipts.as_ref()?)));
        let promise = match continued {
            Some((last, promise)) => {
                run.set = last.set;
                run.indices = Indices::single(last.indices.last() + 1);
                promise
            }
            None => {
                self.open_sets.end = CallId(run.set.0 + 1);
                run.ends_set = true;
                run.receipts.insert(Arc::new(promise(run.set)))
            }
        };
        let index = run.indices.first();
        let receipt = promise.receipt(index, record.timestamp.unwrap_or(self.wall));
        self.results.pending += 1;
        let due = self.push(id, entry, limit);
        let queue = &mut self.queues[id];
        // The record may need a run of its own once it moves to its partition. The set's first
        // record has one already.
        if queue.destination.partition.is_none() && (1..ASSUMED_PARTITIONS).contains(&index) {
            self.held += queue.reserve_run();
        }
        Ok((receipt, due))
    }

    /// Admits a processor's output, regardless of the memory.
    pub(crate) fn admit_output(&mut self, ticket: Ticket, record: View<'_>) -> AdmittedOutput {
        let mut entry = Entry::new(record, CallId::OUTPUTS, 0, (self.now, self.wall));
        entry.ticket = Some(ticket);
        let (queue, due) = self.admit_unbounded(entry);
        // The topic's other partitions may be acknowledging batches while this one fails.
        let is_healthy = queue.is_some_and(|id| self.queues[id].failing.is_none());
        let prospect = if is_healthy && self.cluster.is_accepting(record.topic) {
            Prospect::Good
        } else {
            Prospect::Doubtful
        };
        AdmittedOutput { due, prospect }
    }

    /// Appends a record to a queue. Returns when the machine must advance, if the record has opened
    /// or closed the queue's next batch.
    fn push(&mut self, id: QueueId, entry: Entry<'_>, limit: usize) -> Option<Instant> {
        let queue = &mut self.queues[id];
        let before = queue.next().map(|batch| batch.is_closed);
        self.held += queue.push(&mut self.pool, entry, limit);
        let has_changed = queue.next().map(|batch| batch.is_closed) != before;
        if !has_changed {
            return None;
        }
        self.next_advance(&self.queues[id])
    }

    /// When the machine must advance for a queue whose next batch has just been opened or closed:
    /// for its next request, or for its oldest record's deadline.
    fn next_advance(&self, queue: &Queue) -> Option<Instant> {
        let request = if self.results.pending == 1 {
            // The first record starts a transaction's timeout.
            Some(self.now)
        } else if let Some(node) = self.leader(queue)
            && self.may_write(queue)
        {
            if self.has_batch(queue, node) {
                self.due(node, [queue].into_iter())
            } else {
                None
            }
        } else {
            // The queue needs a Metadata request or AddPartitionsToTxn first.
            queue.is_ready().then_some(self.now)
        };
        actor_kit::earlier(request, self.expiry(queue))
    }

    /// Appends the records of a `send_all` call or of a whole transaction, as the set `set`.
    pub(in crate::machine) fn enqueue(
        &mut self,
        set: CallId,
        messages: &[Message],
        packed: &[PackedMessages],
    ) {
        let mut index = 0;
        let mut admit = |record: View<'_>| {
            self.admit_unbounded(Entry::new(record, set, index, (self.now, self.wall)));
            index += 1;
        };
        for message in messages {
            admit(message.view());
        }
        PackedMessages::visit(packed, admit);
    }

    /// Admits a record regardless of the memory. Returns its queue, and when the machine must
    /// advance. The record fails at once, and gets no queue, if no broker could accept it.
    fn admit_unbounded(&mut self, entry: Entry<'_>) -> (Option<QueueId>, Option<Instant>) {
        self.results.pending += 1;
        let code = match (entry.record.size(), entry.record.timestamp) {
            (size, _) if size > MAX_REQUEST_BYTES => ErrorCode::MESSAGE_TOO_LARGE,
            (_, Some(..NO_TIMESTAMP)) => ErrorCode::INVALID_TIMESTAMP,
            _ => {
                let (id, due) = self.append(entry);
                return (Some(id), due);
            }
        };
        let error = ProduceError::from_code(entry.record.topic, code, None);
        let to = Destination::new(entry.record.topic, None);
        let mut batch = Batch::without_records(entry.ticket);
        let runs = vec![entry.run];
        self.results
            .failed(&to, &mut batch, runs, Outcome::NotWritten, &(&error).into());
        (None, Some(self.now))
    }

    /// Appends a record to the queue of its partition, regardless of the memory.
    pub(super) fn append(&mut self, entry: Entry<'_>) -> (QueueId, Option<Instant>) {
        let record = entry.record;
        let (id, limit) = self.place(record.topic, record.placement, record.key, record.size());
        (id, self.push(id, entry, limit))
    }

    /// The size limit of the next batch for this destination.
    pub(super) fn batch_limit(&self, to: &Destination) -> usize {
        if to.partition.is_none() {
            return UNPLACED_BATCH_BYTES;
        }
        let topic = self.cluster.topics.get(&to.topic);
        topic.map_or(UNPLACED_BATCH_BYTES, |topic| topic.batch_size)
    }

    /// Chooses the record's partition, if the topic's partition count is known. Returns the queue,
    /// and the size limit of its batches.
    fn place(
        &mut self,
        name: &Arc<str>,
        placement: Placement,
        key: Option<&[u8]>,
        size: usize,
    ) -> (QueueId, usize) {
        let now = self.now;
        let unused = self.open_sets.end;
        let topic = self.cluster.topics.get_mut(name);
        let Some((count, topic)) = topic.and_then(|topic| Some((topic.count()?, topic))) else {
            return (self.queues.open(name, None, unused), UNPLACED_BATCH_BYTES);
        };
        topic.used = now;
        let availability = |partition, leader: Option<NodeId>| {
            let queue = self.queues.find(name, partition).map(|id| &self.queues[id]);
            let is_failing = queue.is_some_and(|queue| queue.failing.is_some());
            // A suspect is a partition that has failed an earlier transaction.
            let to = Destination::new(name, Some(partition));
            if is_failing || self.suspects.contains_key(&to) {
                return Availability::Failing;
            }
            let Some(leader) = leader else {
                return Availability::Failing;
            };
            let of_leader = match self.brokers.get(&leader) {
                Some(broker) => broker.availability(now, self.config.request_timeout),
                // The producer has not tried this broker yet.
                None => Availability::Available,
            };
            if self.awaited.contains(&to) {
                return of_leader.min(Availability::Awaited);
            }
            of_leader
        };
        let partition = match placement.partition(key, count) {
            Some(partition) => partition,
            None => topic.spread(now, size, self.held, availability),
        };
        (
            self.queues.open(name, Some(partition), unused),
            topic.batch_size,
        )
    }

    /// Chooses the partition for a record without a key; `None` if the partition count is unknown.
    pub(super) fn spread(&mut self, topic: &Arc<str>, size: usize) -> Option<i32> {
        self.cluster.count(topic)?;
        let (id, _) = self.place(topic, Placement::ByKey(Partitioner::Random), None, size);
        self.queues[id].destination.partition
    }

    /// Makes the topic's next record without a key try another partition, which may have room.
    pub(super) fn end_turn(&mut self, topic: &str) {
        if let Some(topic) = self.cluster.topics.get_mut(topic) {
            topic.spread.end_turn();
        }
    }

    /// Ends the linger of an application's records so far, so that later ones form new sets.
    /// Returns the ids of the sets that this ends.
    pub(crate) fn close_sets(&mut self) -> std::ops::Range<CallId> {
        let end = self.open_sets.end;
        std::mem::replace(&mut self.open_sets, end..end)
    }

    /// All of an application's sets before this one have their results.
    pub(crate) fn resolved(&self) -> CallId {
        let oldest = self.queues.iter().filter_map(Queue::oldest);
        oldest
            .map(|run| run.set)
            .min()
            .unwrap_or(self.open_sets.end)
    }
}
