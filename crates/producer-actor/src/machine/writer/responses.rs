//! How the writer reacts to Produce responses.

use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::Writer;
use crate::machine::batch::{Batch, Fate};
use crate::machine::brokers::InFlight;
use crate::machine::queue::{Round, Route, Run, State};
use crate::machine::{CONCURRENT_BACKOFF, Effect, Produced, RequestId};
use crate::{ProduceError, UnwritableTopic, Written};

/// The records in the first batch after a rejected one, while the writer looks for more. Whole batches would each be sent again and
/// again, in halves.
const SEARCH_WINDOW: usize = 16;

/// How often a batch in doubt must fail before it counts as too large for any request. Sending its records in other batches may
/// write them twice.
const OVERSIZE_EVIDENCE: u32 = 3;

impl Writer {
    pub(crate) fn produced(
        &mut self,
        now: Instant,
        node: NodeId,
        id: RequestId,
        response: Result<Produced, WireError>,
    ) {
        self.set_time(now);
        let requests = &mut self.brokers.entry(node).or_default().in_flight;
        if let Some(request) = requests.iter_mut().find(|request| request.id == id) {
            request.response = Some(response);
        }
        let ended = Vec::from_iter(std::iter::from_fn(|| {
            requests.pop_front_if(|request| request.response.is_some())
        }));
        for mut request in ended {
            match request.response.take() {
                Some(Ok(produced)) => self.responded(now, node, &request, produced),
                Some(Err(source)) => self.lost(now, node, &request, &source),
                None => {}
            }
        }
    }

    fn responded(
        &mut self,
        now: Instant,
        node: NodeId,
        request: &InFlight,
        mut produced: Produced,
    ) {
        let broker = self.brokers.entry(node).or_default();
        broker.responded(now, request);
        // A transaction releases its senders only at its end.
        if self.config.transactions.is_none() {
            broker.gather(now, self.lookups.round_trip());
        }
        self.totals.responses += 1;
        self.totals.latency += now - request.sent;
        self.totals.throttle_time += produced.throttle;
        if !produced.throttle.is_zero() {
            self.throttled.insert(node, now + produced.throttle);
            self.last_throttle = produced.throttle;
            self.throttle_time = self.throttle_time.saturating_add(produced.throttle);
        }
        let mut has_written = false;
        for route in &request.routes {
            let result = route
                .topic_partition()
                .and_then(|key| produced.partitions.remove(&key));
            let omitted = || {
                ProduceError::from_code(
                    &route.topic,
                    ErrorCode::UNKNOWN_SERVER_ERROR,
                    Some("the response omits the partition"),
                )
            };
            let result = result.ok_or_else(omitted).flatten();
            has_written |= self.attempt_ended(now, node, route, result);
        }
        if let Some(watch) = &mut self.watch {
            watch.report.requests += u32::from(has_written);
        }
    }

    fn lost(&mut self, now: Instant, node: NodeId, request: &InFlight, source: &WireError) {
        self.lost_response = true;
        if let Some(peer) = source.peer() {
            self.cluster.avoid(peer);
        }
        let is_too_large = self
            .brokers
            .entry(node)
            .or_default()
            .failed(now, request, source);
        for route in &request.routes {
            let error = match is_too_large {
                true => ProduceError::RequestTooLarge {
                    topic: Arc::clone(&route.topic),
                    bytes: request.bytes,
                    source: source.clone(),
                },
                false => ProduceError::from_wire(&route.topic, source),
            };
            self.attempt_ended(now, node, route, Err(error));
        }
    }

    /// Handles the result for the partition's oldest batch in flight. Returns whether it acknowledges records of a pending call.
    fn attempt_ended(
        &mut self,
        now: Instant,
        node: NodeId,
        route: &Route,
        result: Result<Option<i64>, ProduceError>,
    ) -> bool {
        let queue = self.queues.entry(route.clone()).or_default();
        let Some(batch) = queue.sent.get_mut(queue.round.responded) else {
            return false;
        };
        let (sequence, records) = (batch.header.sequence, batch.records);
        let mut written = Vec::new();
        match &result {
            Ok(_) => (batch.fate, written) = (Fate::Written, std::mem::take(&mut batch.runs)),
            Err(error) => {
                if !error.precedes_append() {
                    batch.fate = Fate::InDoubt;
                }
                queue.round.first_error.get_or_insert_with(|| error.clone());
            }
        }
        if queue.round.first_error.is_some() {
            queue.round.responded += 1;
        } else {
            queue.sent.pop_front();
            queue.round.transmitted -= 1;
            queue.round.proven = sequence.map(|sequence| (node, sequence.producer));
            queue.reset_failures();
            queue.written(records);
            if let Some(sequence) = sequence {
                self.sequences.acknowledged(route, sequence, records);
            }
            if let Some(watch) = &mut self.watch {
                watch.suspects.remove(route);
            }
        }
        let is_awaited = self.acknowledge(
            written,
            Written {
                partition: route.partition.unwrap_or_default(),
                offset: result.ok().flatten(),
            },
        );
        let queue = self.queue(route);
        if queue.round.responded == queue.round.transmitted {
            queue.state = State::Ready;
            if let Some(error) = queue.round.first_error.take() {
                queue.round = Round::default();
                if sequence.is_none() {
                    self.sequences.refusals.invalidate(&route.topic);
                }
                self.round_failed(now, node, route, error);
                self.withdraw_plain_retry(route);
            }
        }
        is_awaited
    }

    /// `next` is the place of the first record.
    fn acknowledge(&mut self, runs: Vec<Run>, mut next: Written) -> bool {
        let mut is_awaited = false;
        for run in runs {
            let place = next;
            next.offset = next
                .offset
                .and_then(|offset| offset.checked_add(run.indices.len() as i64));
            if self.is_parcel(run.call) {
                self.acknowledged = true;
                self.settle(run.call, run.indices, Ok(place));
            } else if let Some(call) = self.calls.get_mut(&run.call) {
                (self.acknowledged, is_awaited) = (true, true);
                call.unacknowledged -= run.indices.len();
                if call.unacknowledged == 0 {
                    self.complete(run.call);
                }
            }
        }
        is_awaited
    }

    /// Decides about a partition's batches, the first of which has failed with `error`.
    fn round_failed(&mut self, now: Instant, node: NodeId, route: &Route, error: ProduceError) {
        // The gap that an unwritten batch leaves in the sequence has kept all later ones out of the log.
        let sent = &mut self.queue(route).sent;
        let is_overtaken = sent.iter().any(|batch| batch.fate == Fate::Written);
        let unwritten = sent.iter().position(|batch| batch.fate == Fate::Unwritten);
        for batch in sent
            .split_off(unwritten.map_or(sent.len(), |index| index.max(1)))
            .into_iter()
            .rev()
        {
            self.requeue(route, batch);
        }
        let Some(batch) = self.queue(route).sent.pop_front() else {
            return;
        };
        let is_transactional = batch.header.is_transactional;
        let is_idempotent = batch.header.sequence.is_some() && !is_transactional;
        let has_parcels = batch.runs.iter().any(|run| self.is_parcel(run.call));
        let is_oversized = matches!(error, ProduceError::RequestTooLarge { .. })
            && Some(batch.size) > self.brokers[&node].request_limit
            && self.queues[route].failures + 1 >= OVERSIZE_EVIDENCE;
        match error.rejection() {
            // A broker that had lost the producer's state has accepted a later batch, so a retry would change the order.
            _ if is_overtaken && batch.fate == Fate::Unwritten && has_parcels => {
                self.give_up(route, batch, &error)
            }
            _ if error.is_caused_by_record() && batch.records > 1 => {
                self.split(route, batch, &error)
            }
            // Smaller batches remove the cause of the failure, so they need no backoff.
            _ if is_oversized && batch.records > 1 => {
                self.rebatch(route, batch, &error);
                self.count_failure(now, route, error);
            }
            _ if is_oversized && has_parcels => {
                self.rebatch(route, batch, &error);
                self.back_off(now, route, error);
            }
            Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::UNKNOWN_PRODUCER_ID)
                if is_idempotent =>
            {
                self.queue(route).abandoned = batch.header.sequence;
                self.rebatch(route, batch, &error);
                self.back_off(now, route, error);
            }
            Some(
                code @ (ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                | ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT),
            ) if is_idempotent && !self.config.intake.needs_idempotence => {
                self.refused(now, Some(Arc::clone(&route.topic)), code);
                self.rebatch(route, batch, &error);
            }
            Some(ErrorCode::CONCURRENT_TRANSACTIONS) if is_transactional => {
                self.met_concurrent = true;
                self.keep(route, batch);
                let random = self.jitter.next();
                let queue = self.queue(route);
                queue.state =
                    State::BackingOff(now + CONCURRENT_BACKOFF.delay(queue.failures, random));
                queue.failures = queue.failures.saturating_add(1);
            }
            _ if self.is_retried(now, &error) && !error.is_caused_by_record() => {
                self.keep(route, batch);
                self.back_off(now, route, error);
            }
            // The later records of the partition would meet the same error.
            _ if self.is_watched() && self.policy_for(&error) == Some(UnwritableTopic::Reject) => {
                self.keep(route, batch);
                self.fail_queue(now, route, &error);
            }
            _ => self.give_up(route, batch, &error),
        }
    }

    /// Keeps the partition's first batch for a retry. One in doubt must stay the same, so that the broker recognizes it.
    fn keep(&mut self, route: &Route, batch: Batch) {
        self.totals.retried += batch.records as u64;
        match batch.fate {
            Fate::Unwritten => self.requeue(route, batch),
            Fate::InDoubt | Fate::Written => self.queue(route).sent.push_front(batch),
        }
    }

    /// Sends the records of a rejected batch in smaller ones.
    fn split(&mut self, route: &Route, batch: Batch, error: &ProduceError) {
        match (error, self.cluster.topics.get_mut(&route.topic)) {
            (ProduceError::TooLarge { .. }, Some(topic)) => {
                topic.batch_size = topic.batch_size.min(batch.uncompressed_size / 2);
            }
            _ => self.queue(route).suspects = batch.records,
        }
        self.rebatch(route, batch, error);
    }

    fn give_up(&mut self, route: &Route, mut batch: Batch, error: &ProduceError) {
        let is_search = self.is_watched() && error.is_caused_by_record();
        let queue = self.queue(route);
        queue.reset_failures();
        queue.suspects = 0;
        queue.window = is_search.then_some(SEARCH_WINDOW);
        queue.abandoned = batch.header.sequence;
        if matches!(error, ProduceError::Connection { .. }) {
            self.cluster.forget_leader(route);
        }
        self.settle_doubt(&mut batch, error);
        let runs = std::mem::take(&mut batch.runs);
        self.rebatch(route, batch, error);
        for run in runs {
            self.fail_records(run.call, run.indices.into_iter(), error);
        }
    }

    /// Dissolves the partition's `first` batch, and those whose sequence numbers follow it.
    pub(super) fn rebatch(&mut self, route: &Route, first: Batch, error: &ProduceError) {
        for mut batch in std::mem::take(&mut self.queue(route).sent)
            .into_iter()
            .rev()
            .chain([first])
        {
            self.settle_doubt(&mut batch, error);
            self.requeue(route, batch);
        }
    }

    /// Returns a batch's records to its queue, except those of calls that have ended.
    pub(super) fn requeue(&mut self, route: &Route, batch: Batch) {
        let queue = self.queues.entry(route.clone()).or_default();
        if batch.fate != Fate::Unwritten {
            queue.abandoned = batch.header.sequence;
        }
        for run in batch.runs.into_iter().rev() {
            if self.calls.contains_key(&run.call) {
                queue.waiting.insert(run);
            }
        }
    }

    pub(super) fn back_off(&mut self, now: Instant, route: &Route, error: ProduceError) {
        let queue = self.queues.entry(route.clone()).or_default();
        queue.state =
            State::BackingOff(now + self.config.retry.delay(queue.failures, self.jitter.next()));
        self.count_failure(now, route, error);
    }

    fn count_failure(&mut self, now: Instant, route: &Route, error: ProduceError) {
        self.extend_wait(now, route, &error);
        self.cluster.forget_leader(route);
        if let Some(watch) = &mut self.watch {
            watch.report.has_retried = true;
        }
        let queue = self.queues.entry(route.clone()).or_default();
        queue.failing_since.get_or_insert(now);
        if queue.last_error.is_none() {
            self.effects.push(Effect::Retrying(error.clone()));
        }

        queue.failures = queue.failures.saturating_add(1);
        let is_same =
            (queue.last_error.as_ref()).is_none_or(|last| last.rejection() == error.rejection());
        let since = queue.ambiguous_since.filter(|_| is_same).unwrap_or(now);
        queue.ambiguous_since = error.is_ambiguous().then_some(since);
        queue.last_error = Some(error);
    }
}
