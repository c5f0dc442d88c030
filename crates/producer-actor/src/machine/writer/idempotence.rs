//! Obtains a producer id, and names the remedy if the cluster rejects idempotence.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::Writer;
use crate::machine::identity::Mode;
use crate::machine::pipeline::Lack;
use crate::machine::queue::Queue;
use crate::machine::{Effect, ProducerId, Wire};
use crate::{ProduceError, UnwritableTopic};

/// The end of each error that may mean that the cluster rejects idempotence.
const OPT_OUT: &str =
    "or set enable.idempotence=false, with which a retry can write a record twice";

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
        queue.pipeline.lack(self.identity.mode)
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

    /// Handles the result of InitProducerId. A permanent failure fails the records that wait for
    /// the id, and the next record requests one again.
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
        let is_waiting = |queue: &Queue| queue.is_ready() && self.lacks_producer_id(queue);
        let waiting = self.queues.select(is_waiting);
        let code = match response {
            Ok(Ok(producer)) => {
                self.identity.mode = Mode::Idempotent(Some(producer));
                return;
            }
            Ok(Err(code)) => code,
            Err(WireError::UnsupportedVersion { .. }) => ErrorCode::UNSUPPORTED_VERSION,
            Err(error) => return self.lookup_failed(&waiting, &error),
        };
        self.id_requests.denier = (!code.is_retried()).then_some(node);
        let reason = match code {
            _ if code.is_retriable() => "InitProducerId failed".to_owned(),
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED => format!(
                "InitProducerId failed; grant Write on the topic and IdempotentWrite on the cluster, {OPT_OUT}"
            ),
            // Some Kafka-compatible services never assign an id, and give no cause.
            _ => format!(
                "InitProducerId failed; check that the brokers can assign producer ids, {OPT_OUT}"
            ),
        };
        for id in waiting {
            let topic = &self.queues[id].destination.topic;
            let error = ProduceError::from_code(topic, code, Some(&reason));
            // Kafka denies an id to a principal that may write to no topic, so this is how the
            // missing ACL of its only topic appears.
            let awaits_acl = code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                && self.policy_for_topic(topic) == UnwritableTopic::Wait;
            if code.is_retried() || awaits_acl {
                self.back_off(id, error);
            } else {
                self.fail_queue(id, &error);
            }
        }
    }

    /// Gives up the producer id after a failover. In the new cluster it may be another producer's,
    /// whose sequence numbers would make this one's batches look like duplicates.
    pub(in crate::machine) fn cluster_changed(&mut self) {
        match &mut self.identity.mode {
            Mode::Plain => return,
            Mode::Idempotent(assigned) => *assigned = None,
            Mode::Transactional(_) => {}
        }
        self.queues.forget_numberings();
        // A pipeline in flight is released when its round has failed.
        let is_in_doubt =
            |queue: &Queue| !queue.pipeline.is_empty() && !queue.pipeline.is_in_flight();
        for id in self.queues.select(is_in_doubt) {
            let topic = &self.queues[id].destination.topic;
            let reason = Some("the producer has moved to another cluster");
            let error = ProduceError::from_code(topic, ErrorCode::UNKNOWN_PRODUCER_ID, reason);
            self.release_pipeline(id, &error);
        }
    }

    /// Adds the remedy to an error with which a broker rejects any batch that has a producer id.
    pub(super) fn explain_rejection(&self, error: &mut ProduceError) {
        let ProduceError::Rejected { code, reason, .. } = error else {
            return;
        };
        if !matches!(self.identity.mode, Mode::Idempotent(_)) {
            return;
        }
        let remedy = match *code {
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED => "grant IdempotentWrite on the cluster",
            ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT => {
                "use message format 2 and a codec that the broker supports"
            }
            _ => return,
        };
        let explained = match reason {
            Some(of_broker) => format!("{of_broker}; {remedy}, {OPT_OUT}"),
            None => format!("{remedy}, {OPT_OUT}"),
        };
        *reason = Some(explained.into());
    }
}
