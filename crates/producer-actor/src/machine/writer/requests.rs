//! Decides which batches go to which broker, and when.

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
use crate::machine::queue::{Queue, QueueId, State};
use crate::machine::{CompressionJob, Effect, Outgoing};

impl Writer {
    /// Sends what each queue needs next: a Metadata request, a connection, a producer id or its batches.
    pub(in crate::machine) fn send_requests(&mut self, is_open: &dyn Fn(&Address) -> bool) {
        self.tidy();
        let is_suspect = |queue: &Queue| self.suspects.contains_key(&queue.destination);
        let is_testing = (self.queues.iter()).any(|it| is_suspect(it) && it.oldest().is_some());
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (id, queue) in self.queues.ids().map(|id| (id, &self.queues[id])) {
            if let Some(node) = self.leader(queue).filter(|it| self.has_batch(queue, *it))
                && (!is_testing || is_suspect(queue))
            {
                by_leader.entry(node).or_default().push(id);
            }
        }
        self.next_request = None;
        for (node, mut ids) in by_leader {
            while self.serve(node, &ids, is_open) {
                ids.retain(|id| self.has_batch(&self.queues[*id], node));
            }
        }
        self.request_metadata();
    }

    /// Ends backoffs, abandons the batches that no caller waits for, drops empty queues, and counts the memory.
    fn tidy(&mut self) {
        (self.held, self.stalled) = (0, None);
        self.queues.tidy(|queue| {
            if matches!(queue.state, State::BackingOff(until) if until <= self.now) {
                queue.state = State::Ready;
            }
            // A later batch can be written only after the earlier ones, so they are abandoned together.
            let pipeline = &queue.pipeline;
            let is_abandoned =
                !pipeline.is_in_flight() && pipeline.iter().all(|it| it.batch().runs().is_empty());
            if is_abandoned || queue.pipeline.omit_withdrawn(&mut self.pool).is_err() {
                queue.requeue(Pipeline::release_all);
            }
            if let Some(exhausted) = queue.pipeline.exhausted_producer() {
                self.identity.retire(exhausted);
            }
            self.held += queue.memory();
        });
        self.expire_topics();
        // The pool is part of the memory, and goes when the last topic has been idle for `metadata.max.age.ms`.
        let free = self.config.intake.memory.saturating_sub(self.held);
        (self.pool).limit(free * usize::from(!self.cluster.topics.is_empty()));
    }

    /// Whether the queue's next batch may go to `leader`.
    pub(super) fn has_batch(&self, queue: &Queue, leader: NodeId) -> bool {
        if queue.state != State::Ready || queue.next().is_none() {
            return false;
        }
        let (pipeline, mode) = (
            &queue.pipeline,
            self.identity.mode_for(&queue.destination.topic),
        );
        let may_send = match pipeline.lack(mode) {
            Some(Lack::Transaction | Lack::Epoch) => false,
            _ if pipeline.is_in_flight() => pipeline.accepts_more(self.now, mode, leader),
            Some(Lack::ProducerId) | None => true,
        };
        may_send
            && self.failed_outputs.is_empty()
            && self.window.is_open(self.now)
            && self.may_write(queue)
    }

    /// When the broker should get the next batches of `queues`; `None` if they wait for a response, and fill meanwhile.
    pub(super) fn due<'a>(
        &self,
        node: NodeId,
        queues: impl Iterator<Item = &'a Queue>,
    ) -> Option<Instant> {
        let (config, now) = (&self.config, self.now);
        let (mut bytes, mut backlog, mut lingers_until) = (0, Backlog::Small, None);
        for batch in queues.filter_map(Queue::next) {
            bytes += batch.size();
            if batch.is_closed || (self.is_full && bytes >= config.batch_size) {
                backlog = Backlog::Closed;
            } else if backlog == Backlog::Small && bytes >= config.batch_size {
                backlog = Backlog::Large;
            }
            let first = batch.runs().front().filter(|_| !batch.is_closed);
            let first = first.filter(|run| self.open_sets.contains(&run.set));
            let end = first.map_or(now, |run| run.admitted + config.intake.linger);
            lingers_until = earlier(lingers_until, Some(end));
        }
        let Some(broker) = self.brokers.get(&node) else {
            return lingers_until;
        };
        let in_flight = self.brokers.values().flat_map(|broker| &broker.in_flight);
        let most = match self.identity.mode {
            _ if in_flight.map(|it| it.bytes).sum::<usize>() >= config.max_in_flight_bytes => 1,
            Mode::Plain | Mode::Idempotent(None) => 1,
            _ => config.max_in_flight.clamp(1, MAX_IN_FLIGHT),
        };
        let timeout = config.transactions.as_ref().map(|it| it.timeout);
        let timeout = timeout.unwrap_or(config.request_timeout);
        let due = broker.due(now, backlog, self.lookups.round_trip.shortest(), timeout)?;
        Some(due.max(lingers_until?)).filter(|_| broker.in_flight.len() < most)
    }

    /// Sends the broker a Produce request if one is due, or else requests what that needs first. Returns whether it has sent one.
    fn serve(&mut self, node: NodeId, ids: &[QueueId], is_open: &dyn Fn(&Address) -> bool) -> bool {
        let due = self.due(node, ids.iter().map(|id| &self.queues[*id]));
        let lacks_id = (ids.iter()).any(|id| self.lacks_producer_id(&self.queues[*id]));
        let (Some(peer), broker) = (self.cluster.peer(node), self.brokers.entry(node)) else {
            return false;
        };
        let broker = broker.or_default();
        if due.is_none_or(|due| self.now < due) {
            self.next_request = earlier(self.next_request, due);
        } else if !is_open(&peer.address) {
            if broker.in_flight.is_empty() {
                broker.connecting_since = Some(self.now);
                self.effects.push(Effect::Connect(node, peer));
            }
        } else if lacks_id {
            self.request_producer_id(node);
        } else {
            let limit = broker.request_limit().min(self.config.max_request_size);
            let (ids, bytes) = self.choose(node, ids, limit.min(MAX_REQUEST_BYTES));
            if ids.is_empty() {
                return false;
            }
            let mut lists = (Vec::with_capacity(ids.len()), Vec::with_capacity(ids.len()));
            lists.extend(ids.into_iter().filter_map(|id| self.transmit(id)));
            let (named, batches) = lists;
            self.totals.batches += batches.len() as u64;
            self.totals.batch_bytes += bytes as u64;
            let request = InFlight {
                id: self.request_id(),
                batches: named,
                sent: self.now,
                bytes,
                response: None,
            };
            let protocol = self.identity.protocol();
            (self.effects).push(Effect::Produce(request.id, node, peer, batches, protocol));
            (self.brokers.entry(node).or_default().in_flight).push_back(request);
            return true;
        }
        false
    }

    /// The queues whose next batches form a request, and its size. It is empty if their batches must be compressed first.
    /// As in Java, the partitions take turns, so that none waits for the others' backlog (KAFKA-13834).
    fn choose(&mut self, node: NodeId, ids: &[QueueId], limit: usize) -> (Vec<QueueId>, usize) {
        let turn = self.brokers.get(&node).and_then(|it| it.next_turn.as_ref());
        let first = ids.partition_point(|id| Some(&self.queues[*id].destination) < turn);
        let (mut chosen, mut bytes, codec) = (Vec::new(), 0, self.config.compression);
        let (mut omitted, mut uncompressed) = (None, Vec::new());
        for id in ids[first..].iter().chain(&ids[..first]).copied() {
            let Some(batch) = self.prepare(id, limit) else {
                continue;
            };
            if codec != Compression::None && !batch.is_compressed() {
                uncompressed.push((id, batch.id()));
            } else if chosen.is_empty() || bytes + batch.size() <= limit {
                bytes += batch.size();
                chosen.push(id);
            } else {
                omitted.get_or_insert(id);
            }
        }
        let broker = self.brokers.entry(node).or_default();
        // One compression precedes each request. Otherwise retries, which are compressed already, could fill every request.
        if !uncompressed.is_empty() && (chosen.is_empty() || !broker.has_compressed) {
            broker.has_compressed = true;
            (uncompressed.into_iter()).for_each(|(id, batch)| self.compress(id, batch));
            return (Vec::new(), 0);
        }
        broker.has_compressed = false;
        if let Some(id) = omitted {
            broker.next_turn = Some(self.queues[id].destination.clone());
        }
        (chosen, bytes)
    }

    fn compress(&mut self, queue: QueueId, batch: BatchId) {
        if let Some((_, records)) = self.queues[queue].change(batch, Batch::share) {
            (self.effects).push(Effect::Compress(CompressionJob { queue, batch }, records));
        }
    }

    /// Returns the partition's next batch. An unsent one is rebuilt first, if it has records with a result or exceeds a limit. So is
    /// a part of a batch in doubt that exceeds the request limit, or each such part would cost another connection.
    fn prepare(&mut self, id: QueueId, request_limit: usize) -> Option<&Batch> {
        let queue = &mut self.queues[id];
        let (to, batch) = (&queue.destination, queue.next()?);
        let topic_limit = self.cluster.topics.get(&to.topic)?.batch_size;
        let most = self.suspects.get(to).map_or(usize::MAX, |_| 1);
        let is_too_large = batch.uncompressed_size() > topic_limit
            || batch.size() > request_limit
            || batch.len() > most;
        let limit = topic_limit.min(request_limit);
        // A rebuild splits by the uncompressed size. It would return the same batch if only the compressed one is too large.
        let has_outgrown = batch.size() > request_limit && batch.uncompressed_size() <= limit;
        let first = match has_outgrown {
            true => most.min(batch.len().div_ceil(2)),
            false => most,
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

    fn transmit(&mut self, id: QueueId) -> Option<((QueueId, BatchId), Outgoing)> {
        let queue = &mut self.queues[id];
        let to = &queue.destination;
        let (partition, mode) = (to.topic_partition()?, self.identity.mode_for(&to.topic));
        let topic = self.cluster.topics.get_mut(&to.topic)?;
        topic.spread.end_turn(to.index());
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

    /// Discards the result if its batch has been withdrawn meanwhile.
    pub(crate) fn compressed(&mut self, job: CompressionJob, bytes: Vec<u8>) {
        let codec = self.config.compression;
        let compress = |batch: &mut Batch| batch.set_compressed(&mut self.pool, codec, bytes);
        self.queues[job.queue].change(job.batch, compress);
    }
}
