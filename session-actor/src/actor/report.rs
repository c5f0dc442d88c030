//! A lane's response to [`Inspect`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actix::{Context, Handler, MessageResult};
use actor_kit::Inspect;
use buffer_actor::{Lane, PartitionId};
use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, NodeId};
use kafka_wire::WireError;

use super::SessionActor;
use crate::fetch_session::SessionState;
use crate::stalls::Stalls;

/// The state of one lane.
#[derive(Debug)]
#[non_exhaustive]
pub struct LaneReport {
    /// The broker that the lane connects to.
    pub node: NodeId,
    /// Which of the broker's two lanes this report describes.
    pub lane: Lane,
    /// Whether a connection is open.
    pub is_connected: bool,
    /// Whether a request is in flight and not overdue.
    pub is_fetching: bool,
    /// The id and the next epoch of the fetch session.
    pub session: Option<(i32, i32)>,
    /// The number of partitions in the session.
    pub partitions: usize,
    /// Whether the broker refused to create a fetch session, because its session cache was full.
    pub is_session_refused: bool,
    /// The remaining throttle time.
    pub throttle: Option<Duration>,
    /// The error with which the lane's requests are failing, and how long they have been failing.
    pub failure: Option<(WireError, Duration)>,
    /// The last retriable error of each failing partition, and when it occurred.
    pub partition_errors: BTreeMap<PartitionId, (Instant, ErrorCode)>,
}

/// Responds to a health inspection with the lane's state, or with `None` if the lane is closing.
impl Handler<Inspect<Option<LaneReport>>> for SessionActor {
    type Result = MessageResult<Inspect<Option<LaneReport>>>;

    fn handle(&mut self, _: Inspect<Option<LaneReport>>, _: &mut Context<Self>) -> Self::Result {
        let now = actor_kit::now();
        let session = self.machine.session();
        let stalls = self.stalls.as_ref().map(|(stalls, _)| stalls);
        let slow = self.link.as_ref().and_then(|link| {
            let (since, body) = link.arriving?;
            let elapsed = now - since;
            let error = body.overdue(&self.peer, ApiKey::Fetch, elapsed)?;
            Some((error, elapsed))
        });
        let failure = slow.or_else(|| stalls?.failure(now));
        let is_throttled = failure.is_none() && stalls.is_some_and(|stalls| stalls.is_throttled);
        let throttled_until = if is_throttled {
            self.machine.resting_until()
        } else {
            None
        };
        MessageResult(self.closing.is_none().then(|| LaneReport {
            node: self.node,
            lane: self.lane,
            is_connected: self.link.is_some(),
            is_fetching: self.link.is_some() && self.ticket.is_some() && failure.is_none(),
            session: session.id_and_epoch(),
            partitions: session.len(),
            is_session_refused: session.state() == SessionState::Refused,
            throttle: throttled_until.map(|until| until.saturating_duration_since(now)),
            failure,
            partition_errors: stalls.map(Stalls::partition_errors).unwrap_or_default(),
        }))
    }
}
