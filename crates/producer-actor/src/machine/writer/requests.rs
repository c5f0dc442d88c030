//! Decides which batches go to which broker, and when.
//!
//! An *output* is a record that a processor writes for one of its input records. The processor
//! *withdraws* an output that must no longer be written, for example because its input partition
//! was revoked.
//!
//! A queue's *pipeline* has its batches that are in flight or *in doubt*, which means that the
//! broker may have appended them. A *suspect* is a partition that was unavailable in an earlier
//! transaction. A batch is *open* while it takes records, and a *set* is the records that one
//! caller waits for.

use std::collections::BTreeMap;
use std::time::Instant;

use actor_kit::earlier;
use kafka_types::{Address, NodeId};
use record_batch::Compression;
use record_batch::encode::TRANSACTIONAL_FLAG;

use super::{MAX_REQUEST_BYTES, Writer};
use crate::machine::batch::{Batch, BatchId};
use crate::machine::brokers::{Backlog, InFlight, MAX_IN_FLIGHT};
use crate::machine::identity::Mode;
use crate::machine::pipeline::{Lack, Pipeline, Transmission};
use crate::machine::queue::{Queue, QueueId, QueueState};
use crate::machine::{CompressionTask, Effect, Outgoing};

/// The bytes that are compressed at once, for all brokers together. The results are outside
/// `buffer.memory` until they replace their originals. This is two full batches for each thread.
/// The shell advances the machine again after each round, so a request can have several.
const COMPRESSION_ROUND: usize = 8 << 20;

impl Writer {
    /// Sends what each queue needs next: a Metadata request, a connection, a producer id or its
    /// batches. `is_open` says whether a broker has a connection.
    pub(in crate::machine) fn send_requests(&mut self, is_open: &dyn Fn(&Address) -> bool) {
        self.tidy();
        // The suspects are written first. If one fails again, the transaction has not yet held back
        // the readers of healthy partitions.
        let is_suspect = |queue: &Queue| self.suspects.contains_key(&queue.destination);
        let has_pending_suspect = self
            .queues
            .iter()
            .any(|queue| is_suspect(queue) && queue.oldest().is_some());
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for id in self.queues.ids() {
            let queue = &self.queues[id];
            if let Some(node) = self.leader(queue)
                && self.has_batch(queue, node)
                && (!has_pending_suspect || is_suspect(queue))
            {
                by_leader.entry(node).or_default().push(id);
            }
        }
        self.next_request = None;
        self.compressing = 0;
        for (node, mut ids) in by_leader {
            while self.serve(node, &ids, is_open) {
                ids.retain(|id| self.has_batch(&self.queues[*id], node));
            }
        }
        self.request_metadata();
    }

    /// Ends backoffs, abandons the batches that no caller waits for, drops empty queues, and counts
    /// the memory again.
    fn tidy(&mut self) {
        self.held = 0;
        self.stalled = None;
        self.awaited.clear();
        self.queues.tidy(|queue| {
            if matches!(queue.state, QueueState::BackingOff(until) if until <= self.now) {
                queue.state = QueueState::Ready;
            }
            // A later batch can be written only after the earlier ones, so the pipeline is
            // abandoned only when none of its records awaits a result. It is also given up if a
            // retry could not avoid appending withdrawn outputs.
            let pipeline = &queue.pipeline;
            let is_abandoned = !pipeline.is_in_flight()
                && pipeline.iter().all(|sent| sent.batch().runs().is_empty());
            if is_abandoned || queue.pipeline.omit_withdrawn(&mut self.pool).is_err() {
                queue.requeue(Pipeline::release_all);
            }
            // The partition has used the id's last epoch, so the producer needs another id.
            if let Some(exhausted) = queue.pipeline.exhausted_producer() {
                self.identity.retire(exhausted);
            }
            self.held += queue.memory();
        });
        self.expire_topics();
        // The idle buffers count against the memory. They are freed when the last topic has been
        // idle for `metadata.max.age.ms`.
        if self.cluster.topics.is_empty() {
            self.pool.limit(0);
        } else {
            let free = self.config.intake.memory.saturating_sub(self.held);
            self.pool.limit(free);
        }
    }

    /// Whether the queue's next batch may go to `leader`.
    pub(super) fn has_batch(&self, queue: &Queue, leader: NodeId) -> bool {
        if queue.state != QueueState::Ready || queue.next().is_none() {
            return false;
        }
        let pipeline = &queue.pipeline;
        let mode = self.identity.mode;
        let may_send = match pipeline.lack(mode) {
            Some(Lack::Transaction | Lack::Epoch) => false,
            _ if pipeline.is_in_flight() => pipeline.accepts_more(self.now, mode, leader),
            // `serve` requests the producer id once the batch is due.
            Some(Lack::ProducerId) | None => true,
        };
        // A processor must first react to its failed outputs, and may write only while its
        // membership lasts. In protocol version 1, a transaction must have added the partition.
        may_send
            && self.failed_outputs.is_empty()
            && self.window.is_open(self.now)
            && self.may_write(queue)
    }

    /// When the broker should get the next batches of `queues`; `None` if they wait for a response,
    /// and fill meanwhile.
    pub(super) fn due<'a>(
        &self,
        node: NodeId,
        queues: impl Iterator<Item = &'a Queue>,
    ) -> Option<Instant> {
        let config = &self.config;
        let now = self.now;
        let mut bytes = 0;
        let mut backlog = Backlog::Small;
        let mut lingers_until = None;
        for batch in queues.filter_map(Queue::next) {
            bytes += batch.size();
            // While the memory is full, a large backlog cannot grow by waiting.
            if batch.is_closed || (self.is_full && bytes >= config.batch_size) {
                backlog = Backlog::Closed;
            } else if backlog == Backlog::Small && bytes >= config.batch_size {
                backlog = Backlog::Large;
            }
            // Only an open batch lingers, and only until a flush or a lack of memory closes its
            // first set.
            let end = if !batch.is_closed
                && let Some(first) = batch.runs().front()
                && self.open_sets.contains(&first.set)
            {
                first.admitted + config.intake.linger
            } else {
                now
            };
            lingers_until = earlier(lingers_until, Some(end));
        }
        let Some(broker) = self.brokers.get(&node) else {
            return lingers_until;
        };
        let in_flight = self.brokers.values().flat_map(|broker| &broker.in_flight);
        let bytes_in_flight: usize = in_flight.map(|request| request.bytes).sum();
        let max_requests = match self.identity.mode {
            _ if bytes_in_flight >= config.max_in_flight_bytes => 1,
            // Only sequence numbers keep the order of several requests in flight after a failure.
            Mode::Plain | Mode::Idempotent(None) => 1,
            _ => config.max_in_flight.clamp(1, MAX_IN_FLIGHT),
        };
        if broker.in_flight.len() >= max_requests {
            return None;
        }
        let timeout = match &config.transactions {
            Some(transactions) => transactions.timeout,
            None => config.request_timeout,
        };
        let due = broker.due(now, backlog, self.lookups.round_trip.shortest(), timeout)?;
        Some(due.max(lingers_until?))
    }

    /// Sends the broker a Produce request if one is due, or else requests what that needs first.
    /// Returns whether it has sent one.
    fn serve(&mut self, node: NodeId, ids: &[QueueId], is_open: &dyn Fn(&Address) -> bool) -> bool {
        let due = self.due(node, ids.iter().map(|id| &self.queues[*id]));
        let lacks_id = ids
            .iter()
            .any(|id| self.lacks_producer_id(&self.queues[*id]));
        let Some(peer) = self.cluster.peer(node) else {
            return false;
        };
        let broker = self.brokers.entry(node).or_default();
        if due.is_none_or(|due| self.now < due) {
            self.next_request = earlier(self.next_request, due);
            return false;
        }
        if !is_open(&peer.address) {
            // The requests on a closed connection must report their failures before another one is
            // opened.
            if broker.in_flight.is_empty() {
                broker.connecting_since = Some(self.now);
                self.effects.push(Effect::Connect(node, peer));
            }
            return false;
        }
        if lacks_id {
            self.request_producer_id(node);
            return false;
        }
        let limit = broker.request_limit().min(self.config.max_request_size);
        let (ids, bytes) = self.choose(node, ids, limit.min(MAX_REQUEST_BYTES));
        // The batches must be compressed first.
        if ids.is_empty() {
            return false;
        }
        let mut batch_ids = Vec::with_capacity(ids.len());
        let mut batches = Vec::with_capacity(ids.len());
        for id in ids {
            if let Some((batch_id, batch)) = self.transmit(id, node) {
                batch_ids.push(batch_id);
                batches.push(batch);
            }
        }
        self.totals.batches += batches.len() as u64;
        self.totals.batch_bytes += bytes as u64;
        let request = InFlight {
            id: self.request_id(),
            batches: batch_ids,
            sent: self.now,
            bytes,
            response: None,
        };
        let protocol = self.identity.protocol();
        self.effects
            .push(Effect::Produce(request.id, node, peer, batches, protocol));
        let broker = self.brokers.entry(node).or_default();
        broker.in_flight.push_back(request);
        true
    }

    /// Returns the queues whose next batches form a request of at most `limit` bytes, and its size.
    /// The list is empty if batches must be compressed first. As in Java, each request begins where
    /// the previous one ran out of room, so that no partition waits for the others' backlog
    /// (KAFKA-13834). `ids` must be sorted by destination, because that place is found by a binary
    /// search.
    fn choose(&mut self, node: NodeId, ids: &[QueueId], limit: usize) -> (Vec<QueueId>, usize) {
        let start = self
            .brokers
            .get(&node)
            .and_then(|broker| broker.first_omitted.as_ref());
        let first = match start {
            Some(start) => ids.partition_point(|id| self.queues[*id].destination < *start),
            None => 0,
        };
        let mut chosen = Vec::new();
        let mut bytes = 0;
        let codec = self.config.compression;
        let mut first_omitted = None;
        let mut uncompressed = Vec::new();
        for id in ids[first..].iter().chain(&ids[..first]).copied() {
            // A queue is skipped if it has no batch left, or if its topic is not in the metadata.
            let Some(batch) = self.prepare(id, limit) else {
                continue;
            };
            if codec != Compression::None && !batch.is_compressed() {
                uncompressed.push(id);
                first_omitted.get_or_insert(id);
            } else if chosen.is_empty() || bytes + batch.size() <= limit {
                // The first batch is taken even if it exceeds the limit. It would otherwise never
                // be sent, since `prepare` cannot divide every batch, such as one with a single
                // record.
                bytes += batch.size();
                chosen.push(id);
            } else {
                first_omitted.get_or_insert(id);
            }
        }
        // If a compressed batch was omitted first, the request is full, and more compression would
        // add nothing to it.
        let has_room = uncompressed.first() == first_omitted.as_ref();
        // Batches that were opened after a complete round wait for the next request. A steady
        // stream could otherwise delay this one by a round for each partition.
        let has_compressed = self.brokers.entry(node).or_default().has_compressed;
        let may_wait = chosen.is_empty() || !has_compressed;
        if !uncompressed.is_empty() && has_room && may_wait {
            let is_complete = self.compress(&uncompressed);
            self.brokers.entry(node).or_default().has_compressed = is_complete;
            return (Vec::new(), 0);
        }
        let broker = self.brokers.entry(node).or_default();
        broker.has_compressed = false;
        if let Some(id) = first_omitted {
            broker.first_omitted = Some(self.queues[id].destination.clone());
        }
        (chosen, bytes)
    }

    /// Closes the next batches of these queues, and passes their records to the shell for
    /// compression, until the round has [`COMPRESSION_ROUND`] bytes. Returns whether it has taken
    /// all of them.
    fn compress(&mut self, ids: &[QueueId]) -> bool {
        for &queue in ids {
            if self.compressing >= COMPRESSION_ROUND {
                return false;
            }
            let Some(next) = self.queues[queue].next() else {
                continue;
            };
            let batch = next.id();
            self.compressing += next.size();
            if let Some((_, records)) = self.queues[queue].change(batch, Batch::share) {
                let task = CompressionTask { queue, batch };
                self.effects.push(Effect::Compress(task, records));
            }
        }
        true
    }

    /// Returns the partition's next batch. An unsent one is rebuilt first, if it has records with a
    /// result or exceeds a limit. A part of a batch in doubt is divided further if it exceeds the
    /// request limit, because the broker could close the connection at each such part.
    fn prepare(&mut self, id: QueueId, request_limit: usize) -> Option<&Batch> {
        let queue = &mut self.queues[id];
        let to = &queue.destination;
        let batch = queue.next()?;
        let topic_limit = self.cluster.topics.get(&to.topic)?.batch_size;
        // A suspect is tested with a single record.
        let max_records = if self.suspects.contains_key(to) {
            1
        } else {
            usize::MAX
        };
        let is_too_large = batch.uncompressed_size() > topic_limit
            || batch.size() > request_limit
            || batch.len() > max_records;
        let limit = topic_limit.min(request_limit);
        // A rebuild splits by the uncompressed size. It would return the same batch if only the
        // compressed one is too large.
        let has_outgrown = batch.size() > request_limit && batch.uncompressed_size() <= limit;
        let first = if has_outgrown {
            max_records.min(batch.len().div_ceil(2))
        } else {
            max_records
        };
        if queue.pipeline.next_retry().is_none() {
            if batch.has_gaps() || (is_too_large && batch.len() > 1) {
                queue.rebuild(&mut self.pool, batch.id(), limit, first);
            }
        } else if batch.size() > request_limit {
            queue.pipeline.shrink_part(&mut self.pool, limit, first);
        }
        queue.next()
    }

    /// Begins the attempt for the queue's next batch. Returns the ids by which the response finds
    /// it, and its part of the request.
    fn transmit(&mut self, id: QueueId, node: NodeId) -> Option<((QueueId, BatchId), Outgoing)> {
        let queue = &mut self.queues[id];
        let to = &queue.destination;
        let partition = to.topic_partition()?;
        let mode = self.identity.mode;
        let topic = self.cluster.topics.get(&to.topic)?;
        queue.pipeline.direct_to(node);
        let Transmission {
            batch,
            mut fields,
            records,
        } = queue.transmit(mode, topic.id)?;
        if self.config.transactions.is_some() {
            fields.attributes |= TRANSACTIONAL_FLAG;
        }
        Some(((id, batch), (partition, fields, records)))
    }

    /// Replaces a batch's records with their compressed form, unless the batch has been withdrawn
    /// meanwhile.
    pub(crate) fn compressed(&mut self, task: CompressionTask, bytes: Vec<u8>) {
        let codec = self.config.compression;
        let compress = |batch: &mut Batch| batch.set_compressed(&mut self.pool, codec, bytes);
        self.queues[task.queue].change(task.batch, compress);
    }
}
