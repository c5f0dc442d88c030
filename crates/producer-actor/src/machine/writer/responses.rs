//! How the writer reacts to Produce responses.

use std::sync::Arc;

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::{Event, Writer};
use crate::machine::batch::{Batch, Fate, Run};
use crate::machine::brokers::InFlight;
use crate::machine::queue::{QueueId, State};
use crate::machine::{CONCURRENT_BACKOFF, Produced, Rejection, RequestId, Wire};
use crate::{ProduceError, UnwritableTopic, Written};

/// After this many closes at a batch that was alone in its request, its halves are sent instead. If the batch was written, the
/// halves fail, so an application's records need more evidence than a list's, which are halved at once.
const CLOSES_BEFORE_SPLIT: u32 = 5;

impl Writer {
    pub(crate) fn produced(&mut self, node: NodeId, id: RequestId, response: Wire<Produced>) {
        let requests = &mut self.brokers.entry(node).or_default().in_flight;
        if let Some(request) = requests.iter_mut().find(|request| request.id == id) {
            request.response = Some(response);
        }
        let ended = requests.iter().take_while(|it| it.response.is_some());
        for mut request in Vec::from_iter(requests.drain(..ended.count())) {
            match request.response.take() {
                Some(Ok(produced)) => self.responded(node, &request, produced),
                Some(Err(source)) => self.lost(node, &request, &source),
                None => {}
            }
        }
    }

    fn responded(&mut self, node: NodeId, request: &InFlight, mut produced: Produced) {
        let broker = self.brokers.entry(node).or_default();
        broker.responded(self.now, request, produced.throttle);
        // The senders that waited for this memory should first add their records to those that wait already.
        if std::mem::take(&mut self.is_full) {
            broker.refilled_from = Some(self.now);
        }
        // A transaction releases its senders only at its end.
        if self.config.transactions.is_none() {
            broker.gather(self.now, self.lookups.round_trip.shortest());
        }
        self.cluster.brokers.append(&mut produced.brokers);
        self.totals.responses += 1;
        self.totals.latency += self.now - request.sent;
        self.totals.throttle_time += produced.throttle;
        (self.results.events).push(Event::Responded(produced.throttle));
        let mut has_written = false;
        for id in &request.queues {
            let to = &self.queues[*id].destination;
            let result = (to.topic_partition()).and_then(|key| produced.partitions.remove(&key));
            let result = result.unwrap_or_else(|| {
                let code = ErrorCode::UNKNOWN_SERVER_ERROR;
                let reason = Some("the response omits the partition");
                Err(Rejection::of(ProduceError::from_code(
                    &to.topic, code, reason,
                )))
            });
            has_written |= self.attempt_ended(node, *id, result);
        }
        (self.results.events).extend(has_written.then_some(Event::Acknowledged));
    }

    fn lost(&mut self, node: NodeId, request: &InFlight, source: &WireError) {
        self.results.events.push(Event::ResponseLost);
        if let Some(peer) = source.peer() {
            self.cluster.avoid(peer);
        }
        let broker = self.brokers.entry(node).or_default();
        let is_evidence = broker.failed(self.now, request, source) && request.queues.len() == 1;
        for id in &request.queues {
            let queue = &mut self.queues[*id];
            let is_too_large = queue.change(queue.round.responded, |batch| {
                batch.closes += u32::from(is_evidence);
                let may_repeat = batch.len() > 1 && !batch.runs().iter().any(Run::is_at_most_once);
                is_evidence && (may_repeat || batch.closes >= CLOSES_BEFORE_SPLIT)
            });
            let (topic, source) = (Arc::clone(&queue.destination.topic), source.clone());
            let error = match is_too_large {
                true => ProduceError::RequestTooLarge {
                    topic,
                    bytes: request.bytes,
                    source,
                },
                false => ProduceError::Connection { topic, source },
            };
            self.attempt_ended(node, *id, Err(Rejection::of(error)));
        }
    }

    /// Handles the result for the partition's oldest batch in flight. Returns whether it acknowledges records that had no result.
    fn attempt_ended(
        &mut self,
        node: NodeId,
        id: QueueId,
        result: Result<Written, Box<Rejection>>,
    ) -> bool {
        let queue = &mut self.queues[id];
        let (to, pending) = (queue.destination.clone(), self.results.pending);
        let failure = queue.change(queue.round.responded, |batch| {
            let mut rejection = match result {
                Ok(first) => {
                    batch.fate = Fate::Written;
                    self.results.written(&to, batch, first);
                    return None;
                }
                Err(rejection) => rejection,
            };
            batch.fate = match batch.fate {
                Fate::InFlight if rejection.error.precedes_append() => Fate::Rejected,
                _ => Fate::InDoubt,
            };
            let named = &mut rejection.records;
            named.retain(|position, _| *position < batch.len());
            if !named.is_empty() {
                batch.separate();
                let runs = batch.take_where(|run| named.contains_key(&run.position));
                (self.results).failed(&to, batch, runs, |run| (&named[&run.position]).into());
            }
            self.sequences.failed(&to, batch.sequence);
            Some(rejection)
        });
        let has_written = failure.is_none() && self.results.pending < pending;
        queue.round.first_failure = queue.round.first_failure.take().or(failure);
        if queue.round.first_failure.is_some() {
            queue.round.responded += 1;
        } else if let Some(batch) = queue.remove(0) {
            queue.round.transmitted -= 1;
            queue.reset_failures();
            (self.sequences).acknowledged(&to, batch.next_sequence(), Some((node, self.now)));
            self.suspects.remove(&to);
            // The gap that its rejected records have left in the sequence has kept all later batches out of the log.
            if (queue.sent().next()).is_some_and(|next| next.sequence != batch.next_sequence()) {
                self.requeue(id, 0);
            }
            batch.recycle(&mut self.pool);
        }
        let queue = &mut self.queues[id];
        if queue.round.responded == queue.round.transmitted {
            queue.state = State::Ready;
            if let Some(rejection) = std::mem::take(&mut queue.round).first_failure {
                self.round_failed(id, *rejection);
                self.withdraw_plain_retry(id);
            }
        }
        has_written
    }

    /// Decides about a partition's batches, the first of which has failed.
    fn round_failed(&mut self, id: QueueId, rejection: Rejection) {
        use ErrorCode as Code;
        let (error, queue) = (rejection.error, &self.queues[id]);
        // The gap that a rejected batch leaves in the sequence has kept all later ones out of the log.
        let rejected = queue.sent().position(|it| it.fate == Fate::Rejected);
        let written = (queue.batches().iter()).rposition(|it| it.fate == Fate::Written);
        for index in rejected.unwrap_or(usize::MAX)..written.unwrap_or(0) {
            self.fail_overtaken_batch(id, index);
        }
        self.requeue(id, rejected.map_or(usize::MAX, |index| index.max(1)));

        let (to, batch) = (&self.queues[id].destination, &self.queues[id].batches()[0]);
        let (records, size) = (batch.len(), batch.uncompressed_size());
        let is_transactional = self.config.transactions.is_some();
        let is_idempotent = batch.sequence.is_some() && !is_transactional;
        let at_most_once = batch.runs().front().filter(|run| run.is_at_most_once());
        let is_old = |run: &Run| self.now - run.admitted >= self.config.delivery_timeout / 2;
        let has_rest_in_doubt =
            batch.fate == Fate::InDoubt && !batch.runs().is_empty() && written.is_none();
        let is_oversized = matches!(error, ProduceError::RequestTooLarge { .. });
        match error.rejection() {
            // A part of a batch in doubt keeps its place in the sequence. The broker rejects the part if it has the whole, and the whole
            // once it has the part.
            _ if !rejection.records.is_empty() => match is_idempotent && has_rest_in_doubt {
                true => self.queues[id].rebuild(&mut self.pool, 0, usize::MAX, usize::MAX),
                false => self.dissolve(id, &error),
            },
            // A size limit is not known, and a broker before Kafka 2.4 does not name the invalid records.
            _ if records > 1 && (is_oversized || error.is_caused_by_record()) => {
                if batch.fate == Fate::Rejected || batch.has_gaps() {
                    self.dissolve(id, &error);
                }
                self.queues[id].rebuild(&mut self.pool, 0, usize::MAX, records / 2);
                match &error {
                    ProduceError::TooLarge { topic, .. } => self.cluster.limit(topic, size / 2),
                    _ if is_oversized => self.back_off(id, error),
                    _ => {}
                }
            }
            _ if matches!(error, ProduceError::TooLarge { .. }) && !batch.is_compressed() => {
                self.give_up(id, &error);
                self.fail_larger_records(id, size, &error);
            }
            // The later records of the partition keep the other half of their time.
            _ if is_oversized && at_most_once.is_some_and(is_old) => self.give_up(id, &error),
            Some(Code::OUT_OF_ORDER_SEQUENCE_NUMBER | Code::UNKNOWN_PRODUCER_ID)
                if is_idempotent =>
            {
                self.sequences.abandon(to, batch.sequence);
                self.dissolve(id, &error);
                self.back_off(id, error);
            }
            Some(
                code @ (Code::CLUSTER_AUTHORIZATION_FAILED | Code::UNSUPPORTED_FOR_MESSAGE_FORMAT),
            ) if is_idempotent && !self.config.intake.needs_idempotence => {
                self.refused(Some(Arc::clone(&to.topic)), code);
                self.dissolve(id, &error);
            }
            Some(Code::CONCURRENT_TRANSACTIONS) if is_transactional => {
                self.results.events.push(Event::MetConcurrent);
                self.keep(id);
                let queue = &mut self.queues[id];
                let backoff = CONCURRENT_BACKOFF.delay(queue.failures, self.jitter.next());
                queue.state = State::BackingOff(self.now + backoff);
                queue.failures = queue.failures.saturating_add(1);
            }
            _ if self.is_retried(&error) && !error.is_caused_by_record() => {
                self.keep(id);
                let to = &self.queues[id].destination;
                match self.cluster.replace_leader(to, rejection.leader) {
                    true => self.results.events.push(Event::Retried),
                    false => self.back_off(id, error),
                }
            }
            // The later records of the partition would meet the same error.
            _ if self.policy_for(&error) == Some(UnwritableTopic::Reject) => {
                self.fail_queue(id, &error)
            }
            _ => self.give_up(id, &error),
        }
    }

    /// A broker that had lost the producer's state has accepted a later batch after all, so a retry would change the order.
    fn fail_overtaken_batch(&mut self, id: QueueId, index: usize) {
        let queue = &mut self.queues[id];
        let runs = queue.change(index, |batch| batch.take_where(Run::is_at_most_once));
        let (to, code) = (&queue.destination, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
        let error =
            ProduceError::from_code(&to.topic, code, Some("a later batch was written first"));
        (self.results).failed(to, &queue.batches()[index], runs, |_| (&error).into());
    }

    /// Fails the partition's unsent records that take at least the `size` of one that the broker has just rejected. Each would cost
    /// a round of requests, in which the records after it are rejected too.
    fn fail_larger_records(&mut self, id: QueueId, size: usize, error: &ProduceError) {
        let is_large = |batch: &Batch| batch.fate == Fate::Unsent && batch.size() >= size;
        let queue = &mut self.queues[id];
        for index in (0..queue.batches().len()).rev() {
            let batch = &queue.batches()[index];
            if is_large(batch) && batch.len() > 1 {
                queue.rebuild(&mut self.pool, index, size - 1, usize::MAX);
            }
        }
        self.fail(id, &error.into(), |batch| match is_large(batch) {
            true => batch.take_all(),
            false => Vec::new(),
        });
    }

    /// Keeps the partition's first batch for a retry. One in doubt must stay the same, so that the broker recognizes it.
    fn keep(&mut self, id: QueueId) {
        let first = &self.queues[id].batches()[0];
        self.totals.retried += first.len() as u64;
        if first.fate == Fate::Rejected {
            self.requeue(id, 0);
        }
    }

    /// Fails the partition's first batch.
    fn give_up(&mut self, id: QueueId, error: &ProduceError) {
        let queue = &mut self.queues[id];
        queue.reset_failures();
        let runs = queue.change(0, Batch::take_all);
        let (to, batch) = (&queue.destination, &queue.batches()[0]);
        self.results.failed(to, batch, runs, |_| error.into());
        self.sequences.abandon(to, batch.sequence);
        if matches!(error, ProduceError::Connection { .. }) {
            self.cluster.replace_leader(to, None);
        }
        self.dissolve(id, error);
    }
}
