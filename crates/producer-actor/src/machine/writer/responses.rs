//! How the writer reacts to Produce responses.
//!
//! A partition's *pipeline* has its transmitted batches, and a *round* is one attempt for each of
//! them. After a round with a failure, `recover` chooses what happens to the batches.

use std::sync::Arc;

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::{Event, Writer};
use crate::machine::batch::BatchId;
use crate::machine::brokers::InFlight;
use crate::machine::pipeline::Pipeline;
use crate::machine::queue::QueueId;
use crate::machine::{Produced, Rejection, RequestId, Wire};
use crate::{ProduceError, Written};

/// After the connection has closed this often in a row at a batch that was alone in its request,
/// the batch's halves are sent instead. Until then it is sent unchanged, because a broker that has
/// appended it recognizes only that as a duplicate. Such a broker rejects the halves, so that an
/// application's records fail, and a processor's outputs are written twice.
const CLOSES_BEFORE_SPLIT: u32 = 5;

impl Writer {
    /// Takes the result of a Produce request.
    pub(crate) fn produced(&mut self, node: NodeId, id: RequestId, response: Wire<Produced>) {
        let requests = &mut self.brokers.entry(node).or_default().in_flight;
        if let Some(request) = requests.iter_mut().find(|request| request.id == id) {
            request.response = Some(response);
        }
        // The pipelines rely on the order of the requests, so a response waits for those of all
        // earlier requests.
        let ended = requests
            .iter()
            .take_while(|request| request.response.is_some())
            .count();
        for mut request in Vec::from_iter(requests.drain(..ended)) {
            match request.response.take() {
                Some(Ok(produced)) => self.responded(node, &request, produced),
                Some(Err(source)) => self.lost(node, &request, &source),
                None => {}
            }
        }
    }

    /// Applies a Produce response to each batch of its request.
    fn responded(&mut self, node: NodeId, request: &InFlight, mut produced: Produced) {
        let broker = self.brokers.entry(node).or_default();
        broker.responded(self.now, request, produced.throttle);
        // The senders that waited for this memory should first add their records to those that wait
        // already.
        if std::mem::take(&mut self.is_full) {
            broker.refilled_from = Some(self.now);
        }
        // A transaction releases its senders only at its end.
        if self.config.transactions.is_none() {
            broker.gather(self.now, self.lookups.round_trip.shortest());
        }
        // The response has the addresses of the new leaders that it names (KIP-951).
        self.cluster.brokers.append(&mut produced.brokers);
        self.totals.responses += 1;
        self.totals.latency += self.now - request.sent;
        *self.totals.throttle_times.entry(node.0).or_default() += produced.throttle;
        self.results
            .events
            .push(Event::Responded(produced.throttle));
        let mut has_written = false;
        for &(id, batch) in &request.batches {
            let to = &self.queues[id].destination;
            let result = to
                .topic_partition()
                .and_then(|key| produced.partitions.remove(&key));
            let result = result.unwrap_or_else(|| {
                let code = ErrorCode::UNKNOWN_SERVER_ERROR;
                let reason = Some("the response omits the partition");
                Err(Rejection::of(ProduceError::from_code(
                    &to.topic, code, reason,
                )))
            });
            self.cluster.set_accepting(&to.topic, result.is_ok());
            match result {
                Ok(first) => has_written |= self.acknowledged(node, id, batch, first),
                Err(rejection) => self.attempt_failed(id, batch, rejection),
            }
        }
        if has_written {
            self.results.events.push(Event::Acknowledged);
        }
    }

    /// Fails the attempts of a request that got no response, whose batches may be in the log.
    fn lost(&mut self, node: NodeId, request: &InFlight, source: &WireError) {
        self.results.events.push(Event::ResponseLost);
        // The Metadata request that follows should go to another broker.
        if let Some(peer) = source.peer() {
            self.cluster.avoid(peer);
        }
        let broker = self.brokers.entry(node).or_default();
        let may_be_too_large = broker.failed(self.now, request, source);
        // A close counts against a batch only if that was alone in the request.
        let is_evidence = may_be_too_large && request.batches.len() == 1;
        for &(id, batch) in &request.batches {
            let queue = &mut self.queues[id];
            let mut is_too_large = false;
            if is_evidence && let Some(closes) = queue.pipeline.count_close(batch) {
                is_too_large = closes >= CLOSES_BEFORE_SPLIT;
            }
            let topic = Arc::clone(&queue.destination.topic);
            let source = source.clone();
            let error = if is_too_large {
                ProduceError::RequestTooLarge {
                    topic,
                    bytes: request.bytes,
                    source,
                }
            } else {
                ProduceError::Connection { topic, source }
            };
            self.attempt_failed(id, batch, Rejection::of(error));
        }
    }

    /// Reports a batch's records as written, from the place `first` on. Returns whether it had
    /// records without a result.
    fn acknowledged(&mut self, node: NodeId, id: QueueId, batch: BatchId, first: Written) -> bool {
        let queue = &mut self.queues[id];
        let Some(mut batch) = queue.pipeline.acknowledged(batch, node, self.now) else {
            return false;
        };
        let to = &queue.destination;
        let has_written = !batch.runs().is_empty();
        self.results.written(to, &mut batch, first);
        batch.recycle(&mut self.pool);
        if !queue.pipeline.has_failed() {
            // The partition works again. If the batch was a part or a substitute of one in doubt,
            // its acknowledgement may show that the others are not in the log. They then wait for
            // new sequence numbers.
            self.suspects.remove(to);
            queue.reset_failures();
            queue.requeue(Pipeline::release_unwritten);
        }
        // This may be the last response of a round in which an earlier batch has failed.
        self.recover(id);
        has_written
    }

    /// Fails the records that the response names as invalid. The others wait for the end of the
    /// round.
    fn attempt_failed(&mut self, id: QueueId, batch: BatchId, mut rejection: Box<Rejection>) {
        self.explain_rejection(&mut rejection.error);
        let queue = &mut self.queues[id];
        let to = &queue.destination;
        let pipeline = &mut queue.pipeline;
        // Positions beyond the batch are ignored. So are all positions in a substitute, which `get`
        // does not find.
        let records = pipeline.get(batch).map_or(0, |sent| sent.batch().len());
        rejection.records.retain(|position, _| *position < records);
        let named = rejection.records.clone();
        pipeline.failed(batch, rejection);
        if !named.is_empty() {
            pipeline.change(batch, |batch, outcome| {
                batch.separate();
                let runs = batch.take_where(|run| named.contains_key(&run.position));
                // The errors get a copy of only the invalid records. The batch is rebuilt and sent
                // again, so errors that referred to it could keep a whole batch in memory for each
                // invalid record.
                let mut invalid = batch.copy(&mut self.pool, &runs);
                invalid.separate();
                for (run, copied) in runs.iter().zip(invalid.take_all()) {
                    let cause = (&named[&run.position]).into();
                    self.results
                        .failed(to, &mut invalid, vec![copied], outcome, &cause);
                }
            });
        }
        self.recover(id);
    }
}
