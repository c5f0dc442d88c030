//! How the writer reacts to Metadata, InitProducerId and Produce responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::Writer;
use crate::machine::batch::Batch;
use crate::machine::queue::{Route, State};
use crate::machine::sequences::Mode;
use crate::machine::{CONCURRENT_BACKOFF, Effect, Metadata, Produced, ProducerId};
use crate::{ProduceError, UnwritableTopic};

/// For how long a partition must be missing before a batch that it may contain goes to another one. A broker with stale metadata
/// also omits a new partition, and the records would then be written twice.
const STALE_METADATA: Duration = Duration::from_secs(5);

/// How often InitProducerId may fail without a stated cause before the producer writes without idempotence. Some
/// Kafka-compatible services never succeed.
const PRODUCER_ID_RETRIES: u32 = 10;

/// The records in the first batch after a rejected one, while the writer looks for more. Whole batches would each be sent again and
/// again, in halves.
const SEARCH_WINDOW: usize = 16;

impl Writer {
    pub(crate) fn metadata_received(
        &mut self,
        now: Instant,
        response: Result<Metadata, WireError>,
    ) {
        self.set_time(now);
        self.metadata_in_flight = false;
        let waiting = self.routes_where(|_, queue| queue.state == State::AwaitingMetadata);
        let metadata = match response {
            Ok(metadata) => metadata,
            Err(error) => return self.lookup_failed(now, &waiting, &error),
        };
        self.set_brokers(metadata.brokers);
        let mut errors = BTreeMap::new();
        for (topic, leaders) in metadata.topics {
            match leaders {
                Ok(leaders) => {
                    self.missing_topics.remove(&topic);
                    let random = self.jitter.next();
                    self.cluster
                        .set_leaders(now, &topic, leaders, self.config.batch_size, random);
                    self.reroute(now, &topic);
                }
                Err(code) => {
                    self.cluster.topics.remove(&topic);
                    errors.insert(topic, code);
                }
            }
        }
        for route in waiting {
            if self.cluster.leader(&route).is_some() || self.queue(&route).is_empty() {
                self.queue(&route).state = State::Ready;
                continue;
            }
            let code = match errors.get(&route.topic) {
                Some(code) => *code,
                None if route.partition.is_some() && self.is_missing(&route) => {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                }
                None => ErrorCode::LEADER_NOT_AVAILABLE,
            };
            let error = ProduceError::from_code(&route.topic, code, None);
            self.retry_or_fail(now, &route, error);
        }
    }

    /// Whether the topic is known, and the route is none of its partitions.
    fn is_missing(&self, route: &Route) -> bool {
        self.cluster.topics.contains_key(&route.topic) && !self.cluster.has(route)
    }

    fn lookup_failed(&mut self, now: Instant, waiting: &[Route], source: &WireError) {
        for route in waiting {
            let error = ProduceError::from_wire(&route.topic, source);
            let earlier = self.suspect(route).map_or(0, |suspect| suspect.failures);
            let failures = self.queue(route).failures.saturating_add(earlier);
            if error.is_transient() || !self.tried_all_peers(failures) {
                self.back_off(now, route, error);
            } else {
                self.fail_queue(now, route, &error);
            }
        }
    }

    /// Places the records of a topic that have no partition yet, or whose partition does not exist.
    fn reroute(&mut self, now: Instant, topic: &Arc<str>) {
        let is_stray =
            |writer: &Self, route: &Route| route.topic == *topic && writer.is_missing(route);
        let strays = self
            .routes_where(|route, queue| queue.state != State::InFlight && is_stray(self, route));
        // An open transaction must write only to the partitions that it has announced, so the next one places the records.
        if matches!(self.sequences.mode, Mode::Transactional(Some(_))) {
            let error = ProduceError::Rejected {
                topic: Arc::clone(topic),
                code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                reason: None,
            };
            return strays
                .iter()
                .for_each(|route| self.fail_queue(now, route, &error));
        }
        let patience = STALE_METADATA.min(self.config.delivery_timeout / 2);
        for route in strays {
            let queue = self.queue(&route);
            let is_gone = (queue.ambiguous_since).is_some_and(|since| now - since >= patience);
            if let Some(batch) = queue
                .batch
                .take_if(|batch| is_gone || !batch.may_be_written)
            {
                if let Some(sequence) = batch.sequence.filter(|_| batch.may_be_written) {
                    self.sequences.bump_epoch(&route, sequence);
                }
                self.requeue(&route, batch);
            }
            for run in std::mem::take(&mut self.queue(&route).waiting) {
                if self.calls.contains_key(&run.call) {
                    self.place(run.call, &run.list, run.indices.into_iter());
                }
            }
        }
        // The records that are still outside the topic have named their partition.
        for route in self.routes_where(|route, _| is_stray(self, route)) {
            let Some(partition) = route
                .partition
                .filter(|_| self.queues[&route].state != State::InFlight)
            else {
                continue;
            };
            for run in std::mem::take(&mut self.queue(&route).waiting) {
                let topic = Arc::clone(topic);
                let error = ProduceError::UnknownPartition { topic, partition };
                self.fail_records(run.call, run.indices.into_iter(), &error);
            }
        }
    }

    pub(crate) fn producer_id_received(
        &mut self,
        now: Instant,
        response: Result<Result<ProducerId, ErrorCode>, WireError>,
    ) {
        self.producer_id_in_flight = false;
        if self.sequences.mode == Mode::Plain {
            return;
        }
        let waiting = self.routes_where(|route, queue| {
            queue.state == State::Ready && self.lacks_producer_id(route)
        });
        let is_transient = match response {
            Ok(Err(code)) if code.is_unexplained() => {
                self.producer_id_failures += 1;
                self.producer_id_failures <= PRODUCER_ID_RETRIES
            }
            Ok(Err(code)) => code.is_retriable(),
            _ => false,
        };
        match response {
            Ok(Ok(producer)) => {
                self.sequences.mode = Mode::Idempotent(Some(producer));
                self.producer_id_failures = 0;
            }
            Ok(Err(code)) if is_transient => {
                for route in waiting {
                    let error =
                        ProduceError::from_code(&route.topic, code, Some("InitProducerId failed"));
                    self.back_off(now, &route, error);
                }
            }
            Ok(Err(code)) => self.disable_idempotence(code),
            Err(WireError::UnsupportedVersion { .. }) => {
                self.disable_idempotence(ErrorCode::UNSUPPORTED_VERSION)
            }
            Err(error) => self.lookup_failed(now, &waiting, &error),
        }
    }

    fn disable_idempotence(&mut self, code: ErrorCode) {
        if std::mem::replace(&mut self.sequences.mode, Mode::Plain) != Mode::Plain {
            self.effects.push(Effect::IdempotenceUnavailable(code));
        }
    }

    pub(crate) fn produced(
        &mut self,
        now: Instant,
        node: NodeId,
        mut response: Result<Produced, WireError>,
    ) {
        self.set_time(now);
        match &response {
            Ok(produced) if produced.throttle.is_zero() => {}
            Ok(produced) => {
                self.throttled.insert(node, now + produced.throttle);
                self.last_throttle = produced.throttle;
                self.throttle_time = self.throttle_time.saturating_add(produced.throttle);
            }
            Err(error) => {
                self.lost_response = true;
                if let Some(peer) = error.peer() {
                    self.cluster.avoid(peer);
                }
            }
        }
        let request = self.in_flight.remove(&node);
        let mut has_written = false;
        for route in request.into_iter().flat_map(|request| request.routes) {
            let result = match &mut response {
                Ok(produced) => {
                    let result = route
                        .topic_partition()
                        .and_then(|key| produced.partitions.remove(&key));
                    result.unwrap_or_else(|| {
                        let reason = Some("the response omits the partition");
                        Err(ProduceError::from_code(
                            &route.topic,
                            ErrorCode::UNKNOWN_SERVER_ERROR,
                            reason,
                        ))
                    })
                }
                Err(source) => Err(ProduceError::from_wire(&route.topic, source)),
            };
            let queue = self.queue(&route);
            queue.state = State::Ready;
            match (queue.batch.take(), result) {
                (Some(batch), Ok(())) => has_written |= self.batch_written(&route, batch),
                (Some(batch), Err(error)) => self.batch_failed(now, &route, batch, error),
                (None, _) => {}
            }
        }
        if let Some(watch) = &mut self.watch {
            watch.report.requests += u32::from(has_written);
        }
    }

    /// Returns whether the batch has records of a pending call.
    fn batch_written(&mut self, route: &Route, batch: Batch) -> bool {
        let queue = self.queue(route);
        queue.reset_failures();
        queue.written(batch.records);
        if let Some(sequence) = batch.sequence {
            self.sequences.acknowledged(route, sequence, batch.records);
        }
        if let Some(watch) = &mut self.watch {
            watch.suspects.remove(route);
        }
        let mut is_awaited = false;
        for run in batch.runs {
            if let Some(call) = self.calls.get_mut(&run.call) {
                (self.acknowledged, is_awaited) = (true, true);
                call.unacknowledged -= run.indices.len();
                if call.unacknowledged == 0 {
                    self.complete(run.call);
                }
            }
        }
        is_awaited
    }

    fn batch_failed(&mut self, now: Instant, route: &Route, mut batch: Batch, error: ProduceError) {
        let is_transactional = matches!(self.sequences.mode, Mode::Transactional(_));
        let idempotent = batch.sequence.filter(|_| !is_transactional);
        match (error.rejection(), idempotent) {
            _ if error.is_caused_by_record() && batch.records > 1 => {
                self.split(route, batch, &error)
            }
            // The broker would have recognized the batch if it were in the log, unless retention has removed it.
            (
                Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::UNKNOWN_PRODUCER_ID),
                Some(sequence),
            ) => {
                self.sequences.bump_epoch(route, sequence);
                self.requeue(route, batch);
                self.back_off(now, route, error);
            }
            (
                Some(
                    code @ (ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                    | ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT),
                ),
                Some(_),
            ) => {
                self.disable_idempotence(code);
                self.requeue(route, batch);
            }
            (Some(ErrorCode::CONCURRENT_TRANSACTIONS), _) if is_transactional => {
                self.met_concurrent = true;
                let random = self.jitter.next();
                let queue = self.queue(route);
                queue.state =
                    State::BackingOff(now + CONCURRENT_BACKOFF.delay(queue.failures, random));
                queue.failures = queue.failures.saturating_add(1);
                queue.batch = Some(batch);
            }
            _ if self.is_retried(now, &error) && !error.is_caused_by_record() => {
                // Even NOT_LEADER_OR_FOLLOWER can follow a write (KAFKA-13574).
                batch.may_be_written |= error.unwritable_topic().is_none();
                match batch.sequence {
                    Some(_) => self.queue(route).batch = Some(batch),
                    None => self.requeue(route, batch),
                }
                self.back_off(now, route, error);
            }
            // The later records of the partition would meet the same error.
            _ if self.is_watched() && self.policy_for(&error) == Some(UnwritableTopic::Reject) => {
                self.queue(route).batch = Some(batch);
                self.fail_queue(now, route, &error);
            }
            _ => self.give_up(route, batch, &error),
        }
    }

    /// Sends the records of a rejected batch in smaller ones, which start at the same sequence number.
    fn split(&mut self, route: &Route, batch: Batch, error: &ProduceError) {
        match (error, self.cluster.topics.get_mut(&route.topic)) {
            (ProduceError::TooLarge { .. }, Some(topic)) => {
                topic.batch_size = topic.batch_size.min(batch.uncompressed_size / 2);
            }
            _ => self.queue(route).suspects = batch.records,
        }
        self.requeue(route, batch);
    }

    fn give_up(&mut self, route: &Route, batch: Batch, error: &ProduceError) {
        let is_search = self.is_watched() && error.is_caused_by_record();
        let queue = self.queue(route);
        queue.reset_failures();
        queue.suspects = 0;
        queue.window = is_search.then_some(SEARCH_WINDOW);
        if let Some(sequence) = batch.sequence {
            self.sequences.bump_epoch(route, sequence);
        }
        if matches!(error, ProduceError::Connection { .. }) {
            self.cluster.forget_leader(route);
        }
        for run in batch.runs {
            self.fail_records(run.call, run.indices.into_iter(), error);
        }
    }

    /// Returns a batch's records to its queue, except those of calls that have ended.
    fn requeue(&mut self, route: &Route, batch: Batch) {
        let queue = self.queues.entry(route.clone()).or_default();
        for run in batch.runs.into_iter().rev() {
            if self.calls.contains_key(&run.call) {
                queue.insert(run);
            }
        }
    }

    pub(super) fn back_off(&mut self, now: Instant, route: &Route, error: ProduceError) {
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
        queue.state =
            State::BackingOff(now + self.config.retry.delay(queue.failures, self.jitter.next()));
        queue.failures = queue.failures.saturating_add(1);
        let is_same =
            (queue.last_error.as_ref()).is_none_or(|last| last.rejection() == error.rejection());
        let since = queue.ambiguous_since.filter(|_| is_same).unwrap_or(now);
        queue.ambiguous_since = error.is_ambiguous().then_some(since);
        queue.last_error = Some(error);
    }
}
