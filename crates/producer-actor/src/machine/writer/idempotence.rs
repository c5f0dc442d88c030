//! Obtains a producer id, and writes without idempotence where the cluster refuses it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::Writer;
use crate::ProduceError;
use crate::machine::identity::Mode;
use crate::machine::pipeline::Lack;
use crate::machine::queue::Queue;
use crate::machine::{Effect, ProducerId, Refusal, Wire};

/// How often InitProducerId may fail without a stated cause before the producer writes without
/// idempotence. Some Kafka-compatible services never succeed.
const PRODUCER_ID_RETRIES: u32 = 10;

/// The InitProducerId requests. Any broker can assign an id, so they go to the brokers in rotation.
#[derive(Debug, Default)]
pub(super) struct IdRequests {
    /// The brokers whose responses are pending.
    in_flight: BTreeSet<NodeId>,
    /// The broker of the latest request, and when another one is tried if it has not responded.
    latest: Option<(NodeId, Instant)>,
    /// The broker that has denied the latest request. It gets the next one too, because it is known
    /// to respond.
    denier: Option<NodeId>,
    /// The failures without a stated cause since the last success.
    unexplained: u32,
}

impl IdRequests {
    /// When another broker is tried, while the latest request is in flight.
    pub(super) fn failover(&self) -> Option<Instant> {
        let (node, until) = self.latest?;
        self.in_flight.contains(&node).then_some(until)
    }
}

impl Writer {
    pub(super) fn lacks_producer_id(&self, queue: &Queue) -> bool {
        self.lack(queue) == Some(Lack::ProducerId)
    }

    /// What is missing before the queue's next new batch can get sequence numbers, if anything.
    pub(super) fn lack(&self, queue: &Queue) -> Option<Lack> {
        let mode = self.identity.mode_for(&queue.destination.topic);
        queue.pipeline.lack(mode)
    }

    /// Sends InitProducerId, unless the latest request may still get a response in time. The first
    /// request goes to `leader`, whose connection is open.
    pub(super) fn request_producer_id(&mut self, leader: NodeId) {
        let requests = &mut self.id_requests;
        let brokers = &self.cluster.brokers;
        if requests.failover().is_some_and(|until| self.now < until) {
            return;
        }
        let next = requests
            .latest
            .map_or(leader, |(node, _)| NodeId(node.0.wrapping_add(1)));
        let first = requests.denier.take().unwrap_or(next);
        let mut candidates = brokers.range(first..).chain(brokers.range(..first));
        let Some((&node, _)) = candidates.find(|(node, _)| !requests.in_flight.contains(node))
        else {
            return;
        };
        requests.in_flight.insert(node);
        requests.latest = Some((node, self.now + self.lookups.failover_time()));
        if let Some(peer) = self.cluster.peer(node) {
            self.effects.push(Effect::RequestProducerId(node, peer));
        }
    }

    /// Handles the result of InitProducerId. After a permanent failure, the producer writes without
    /// idempotence, unless `enable.idempotence` is set.
    pub(crate) fn producer_id_received(
        &mut self,
        node: NodeId,
        response: Wire<Result<ProducerId, ErrorCode>>,
    ) {
        self.id_requests.in_flight.remove(&node);
        // Another broker has assigned an id meanwhile.
        if self.identity.mode != Mode::Idempotent(None) {
            return;
        }
        let is_needed = self.config.intake.needs_idempotence;
        let is_waiting = |queue: &Queue| queue.is_ready() && self.lacks_producer_id(queue);
        let waiting = self.queues.select(is_waiting);
        let code = match response {
            Ok(Ok(producer)) => {
                self.identity.mode = Mode::Idempotent(Some(producer));
                self.id_requests.unexplained = 0;
                self.identity.refusals.producer_id_assigned();
                return;
            }
            Ok(Err(code)) => code,
            // A broker that lacks InitProducerId refuses idempotence, like one that denies it.
            Err(WireError::UnsupportedVersion { .. }) if !is_needed => {
                ErrorCode::UNSUPPORTED_VERSION
            }
            Err(error) => return self.lookup_failed(&waiting, &error),
        };
        let is_transient = if code.is_unexplained() {
            self.id_requests.unexplained += 1;
            self.id_requests.unexplained <= PRODUCER_ID_RETRIES
        } else {
            code.is_retriable()
        };
        if !is_transient && !is_needed {
            self.id_requests.denier = (!code.is_unexplained()).then_some(node);
            return self.refused(None, code);
        }
        let remedy = "InitProducerId failed, and enable.idempotence is set; grant IdempotentWrite, or remove the key";
        for id in waiting {
            let topic = &self.queues[id].destination.topic;
            let error = |reason| ProduceError::from_code(topic, code, Some(reason));
            if is_transient {
                self.back_off(id, error("InitProducerId failed"));
            } else {
                self.fail_queue(id, &error(remedy));
            }
        }
    }

    /// Notes that a topic, or else the cluster, has refused idempotence. Only a new refusal is
    /// logged.
    pub(super) fn refused(&mut self, topic: Option<Arc<str>>, code: ErrorCode) {
        let refusal = Refusal { topic, code };
        if self.identity.refusals.insert(self.now, refusal.clone()) {
            self.effects.push(Effect::IdempotenceUnavailable(refusal));
        }
    }

    /// Keeps the batches in doubt that have no sequence number from being sent again, where
    /// idempotence is available by now. The broker could not recognize such a retry, and would
    /// append it twice.
    pub(in crate::machine) fn withdraw_plain_retries(&mut self) {
        if !matches!(self.identity.mode, Mode::Idempotent(_)) {
            return;
        }
        let is_withdrawn = |queue: &Queue| {
            let first = queue.pipeline.first();
            first.is_some_and(|sent| sent.producer().is_none())
                && !queue.pipeline.is_in_flight()
                && !self.identity.refusals.concern(&queue.destination.topic)
        };
        for id in self.queues.select(is_withdrawn) {
            let queue = &self.queues[id];
            let error = match queue.last_error() {
                Some(error) => error.clone(),
                // The batch is a part of a divided one, and an earlier part's result has cleared
                // the partition's error.
                None => {
                    let code = ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER;
                    let reason = Some("the earlier attempt had no sequence number");
                    ProduceError::from_code(&queue.destination.topic, code, reason)
                }
            };
            self.release_pipeline(id, &error);
        }
    }
}
