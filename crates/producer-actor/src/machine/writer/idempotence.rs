//! Obtains a producer id, and writes without idempotence where the cluster refuses it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::Writer;
use crate::ProduceError;
use crate::machine::queue::{Route, State};
use crate::machine::sequences::Mode;
use crate::machine::{Effect, ProducerId, Refusal};

/// How often InitProducerId may fail without a stated cause before the producer writes without idempotence. Some
/// Kafka-compatible services never succeed.
const PRODUCER_ID_RETRIES: u32 = 10;

/// The InitProducerId requests. Any broker can assign an id, so they take turns.
#[derive(Debug, Default)]
pub(super) struct IdRequests {
    in_flight: BTreeSet<NodeId>,
    /// The broker of the latest request, and when another one is tried if it has not responded.
    latest: Option<(NodeId, Instant)>,
    /// The broker that has denied the latest request. It gets the next one too, because it is known to respond.
    denier: Option<NodeId>,
    /// The failures without a stated cause since the last success.
    unexplained: u32,
}

impl IdRequests {
    /// Until when the latest request is the only one that is needed.
    pub(super) fn awaited_until(&self, now: Option<Instant>) -> Option<Instant> {
        let (node, until) = self.latest?;
        (self.in_flight.contains(&node) && Some(until) > now).then_some(until)
    }
}

impl Writer {
    pub(super) fn lacks_producer_id(&self, route: &Route) -> bool {
        self.sequences.mode == Mode::Idempotent(None)
            && self.sequences.next(route).is_none()
            && !self.sequences.refusals.are_valid_for(&route.topic)
    }

    /// The first request goes to `leader`, whose connection is open.
    pub(super) fn request_producer_id(&mut self, now: Instant, leader: NodeId) {
        let (requests, brokers) = (&mut self.id_requests, &self.cluster.brokers);
        if requests.awaited_until(Some(now)).is_some() {
            return;
        }
        let next = requests
            .latest
            .map_or(leader, |(node, _)| NodeId(node.0.wrapping_add(1)));
        let first = requests.denier.take().unwrap_or(next);
        let mut turns = brokers.range(first..).chain(brokers.range(..first));
        if let Some((&node, address)) = turns.find(|(node, _)| !requests.in_flight.contains(node)) {
            requests.in_flight.insert(node);
            requests.latest = Some((node, now + self.lookups.failover_time()));
            self.effects
                .push(Effect::RequestProducerId(node, address.clone()));
        }
    }

    pub(crate) fn producer_id_received(
        &mut self,
        now: Instant,
        node: NodeId,
        response: Result<Result<ProducerId, ErrorCode>, WireError>,
    ) {
        self.id_requests.in_flight.remove(&node);
        if self.sequences.mode != Mode::Idempotent(None) {
            return;
        }
        let waiting = self.routes_where(|route, queue| {
            queue.state == State::Ready && self.lacks_producer_id(route)
        });
        let is_transient = match response {
            Ok(Err(code)) if code.is_unexplained() => {
                self.id_requests.unexplained += 1;
                self.id_requests.unexplained <= PRODUCER_ID_RETRIES
            }
            Ok(Err(code)) => code.is_retriable(),
            _ => false,
        };
        match response {
            Ok(Ok(producer)) => {
                self.sequences.mode = Mode::Idempotent(Some(producer));
                self.id_requests.unexplained = 0;
                self.sequences.refusals.producer_id_assigned();
                for route in self.routes_where(|_, queue| queue.state != State::InFlight) {
                    self.withdraw_plain_retry(&route);
                }
            }
            Ok(Err(code)) if is_transient => {
                for route in waiting {
                    let error =
                        ProduceError::from_code(&route.topic, code, Some("InitProducerId failed"));
                    self.back_off(now, &route, error);
                }
            }
            Ok(Err(code)) if self.config.intake.needs_idempotence => {
                for route in waiting {
                    let reason = Some(
                        "InitProducerId failed, and enable.idempotence is set; grant IdempotentWrite, or remove the key",
                    );
                    self.fail_queue(
                        now,
                        &route,
                        &ProduceError::from_code(&route.topic, code, reason),
                    );
                }
            }
            Ok(Err(code)) => self.id_refused(now, node, code),
            Err(WireError::UnsupportedVersion { .. }) if !self.config.intake.needs_idempotence => {
                self.id_refused(now, node, ErrorCode::UNSUPPORTED_VERSION)
            }
            Err(error) => self.lookup_failed(now, &waiting, &error),
        }
    }

    fn id_refused(&mut self, now: Instant, node: NodeId, code: ErrorCode) {
        self.id_requests.denier = (!code.is_unexplained()).then_some(node);
        self.refused(now, None, code);
    }

    pub(super) fn refused(&mut self, now: Instant, topic: Option<Arc<str>>, code: ErrorCode) {
        let refusal = Refusal { topic, code };
        if self.sequences.refusals.insert(now, refusal.clone()) {
            self.effects.push(Effect::IdempotenceUnavailable(refusal));
        }
    }

    /// Dissolves a batch in doubt that has no sequence number, if its refusal has ended. The broker could not recognize its retry.
    pub(super) fn withdraw_plain_retry(&mut self, route: &Route) {
        if self.sequences.is_plain(&route.topic) {
            return;
        }
        let queue = self.queue(route);
        if let Some(error) = queue.last_error.clone()
            && let Some(batch) = queue
                .sent
                .pop_front_if(|batch| batch.header.sequence.is_none())
        {
            self.rebatch(route, batch, &error);
        }
    }
}
