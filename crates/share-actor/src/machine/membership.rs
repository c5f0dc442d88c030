//! Finds the coordinator, then joins, stays in and leaves the group with ShareGroupHeartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{ClusterSnapshot, ErrorCode, Peer};
use kafka_wire::WireError;
use kafka_wire::share::PartitionKey;

use super::ShareMachine;
use super::context::{Context, Effect};
use super::retry::Retry;
use crate::ShareError;

/// The member epoch of a heartbeat that joins, and of a member that is outside the group.
const JOIN: i32 = 0;
/// The member epoch of a heartbeat that leaves.
const LEAVE: i32 = -1;

/// The coordinator initialises new partitions after a join and assigns them at a later heartbeat.
/// The interval therefore starts here and grows to the coordinator's.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// For how long a leave follows a coordinator that moves. One that stays unavailable must not use
/// up the timeout of a close.
const LEAVE_TIME: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Heartbeat {
    pub(crate) epoch: i32,
    /// The subscription. Every heartbeat has it, which makes the coordinator repeat the assignment,
    /// so a lost response needs no special case.
    pub(crate) topics: BTreeSet<Arc<str>>,
}

impl Heartbeat {
    /// The subscription to send. A leave has none, whereas an empty one gives up all partitions.
    pub(crate) fn subscription(&self) -> Option<&BTreeSet<Arc<str>>> {
        (self.epoch != LEAVE).then_some(&self.topics)
    }
}

/// A successful response to FindCoordinator or to a heartbeat.
#[derive(Debug)]
pub(crate) enum GroupResponse {
    Coordinator(Peer),
    Heartbeat {
        epoch: i32,
        interval: Duration,
        /// `None` leaves the assignment unchanged.
        assignment: Option<BTreeSet<PartitionKey>>,
    },
}

#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The subscription.
    pub(super) topics: BTreeSet<Arc<str>>,
    pub(super) assignment: BTreeSet<PartitionKey>,
    /// The routes have not followed the latest change of `assignment` yet.
    pub(super) is_reassigned: bool,
    pub(super) coordinator: Option<Peer>,
    pub(super) epoch: i32,
    pub(super) retry: Retry,
    /// When the request in flight was sent.
    in_flight: Option<Instant>,
    /// When the latest successful heartbeat response arrived.
    last_heartbeat: Option<Instant>,
    /// The time from that response to the next heartbeat. Zero makes the heartbeat due at once.
    interval: Duration,
    /// The number of FindCoordinator requests so far, which selects the broker for the next one.
    lookups: usize,
    /// The member has not been able to leave yet, and tries until this time.
    leaves_until: Option<Instant>,
    /// The member only finishes the records that it holds, so its heartbeats name no topic.
    is_draining: bool,
}

impl ShareMachine {
    /// Gives the member's partitions to the others, from the next input on. The member keeps its
    /// locks, and stays in the group until it closes, because a broker may end the sessions of a
    /// member that has left.
    pub(crate) const fn begin_drain(&mut self) {
        self.member.is_draining = true;
        self.member.interval = Duration::ZERO;
    }
}

impl Membership {
    /// Replaces the subscription, and makes a heartbeat due. Earlier failures are no longer
    /// reported.
    pub(super) fn subscribe(&mut self, topics: BTreeSet<Arc<str>>) {
        self.topics = topics;
        self.is_draining = false;
        self.interval = Duration::ZERO;
        self.retry.end_outage();
    }

    /// Whether the member is outside the group, with no heartbeat in flight.
    pub(super) const fn has_left(&self) -> bool {
        self.epoch == JOIN
            && self.leaves_until.is_none()
            // Without a coordinator, the request in flight is FindCoordinator, which cannot join.
            && (self.in_flight.is_none() || self.coordinator.is_none())
    }

    /// Whether the request in flight has had no response for as long as a leave may take.
    pub(super) fn is_unanswered(&self, cx: &mut Context) -> bool {
        self.in_flight.is_some_and(|at| cx.is_due(at + LEAVE_TIME))
    }

    /// Sends the next request towards joining, staying or leaving, if one is due and none is in
    /// flight.
    pub(super) fn advance(
        &mut self,
        should_be_member: bool,
        cluster: &ClusterSnapshot,
        cx: &mut Context,
    ) {
        // The coordinator rejects a join without topics, so a draining member does not rejoin.
        let cannot_join = self.is_draining && self.epoch == JOIN;
        let should_be_member = should_be_member && !cannot_join;
        // An unfinished leave is abandoned when the member should rejoin, or its time is up.
        if let Some(until) = self.leaves_until
            && (should_be_member || cx.is_due(until))
        {
            self.leaves_until = None;
        }
        if self.in_flight.is_some() {
            return;
        }
        let request = if should_be_member {
            self.stay(cluster, cx)
        } else {
            self.leave(cluster, cx)
        };
        if let Some(request) = request {
            self.in_flight = Some(cx.now);
            cx.effects.push(request);
        }
    }

    /// The next request of a member that should be in the group, if one is due.
    fn stay(&mut self, cluster: &ClusterSnapshot, cx: &mut Context) -> Option<Effect> {
        if !self.retry.is_due(cx) {
            return None;
        }
        let Some(coordinator) = &self.coordinator else {
            return self.find_coordinator(cluster);
        };
        let is_due = self
            .last_heartbeat
            .is_none_or(|at| cx.is_due(at + self.interval));
        if !is_due {
            return None;
        }
        let topics = if self.is_draining {
            BTreeSet::new()
        } else {
            self.topics.clone()
        };
        let heartbeat = Heartbeat {
            epoch: self.epoch,
            topics,
        };
        Some(Effect::Heartbeat(coordinator.clone(), heartbeat))
    }

    /// A FindCoordinator request; `None` while no broker is known.
    fn find_coordinator(&mut self, cluster: &ClusterSnapshot) -> Option<Effect> {
        // Each lookup goes to the next broker, which gets past one that is down.
        let index = self.lookups.checked_rem(cluster.brokers.len())?;
        let (node, address) = cluster.brokers.iter().nth(index)?;
        self.lookups += 1;
        Some(Effect::FindCoordinator(Peer {
            node: Some(node.0),
            address: address.clone(),
        }))
    }

    /// The next request of a member that should be outside the group, if one is due. It is retried
    /// only while the coordinator moves. After any other failure, the session timeout removes the
    /// member.
    fn leave(&mut self, cluster: &ClusterSnapshot, cx: &mut Context) -> Option<Effect> {
        // The leave begins here, and does not wait for the backoff of earlier heartbeats. `reset`
        // clears the epoch, so the retries skip this branch.
        if self.epoch != JOIN {
            self.leaves_until = Some(cx.now + LEAVE_TIME);
            self.retry.succeed();
        }
        self.reset();
        // The member has left, has never joined or has given up, so no failure remains to report.
        if self.leaves_until.is_none_or(|until| cx.is_due(until)) {
            self.retry.succeed();
            return None;
        }
        if !self.retry.is_due(cx) {
            return None;
        }
        let Some(coordinator) = &self.coordinator else {
            return self.find_coordinator(cluster);
        };
        Some(Effect::Heartbeat(
            coordinator.clone(),
            Heartbeat {
                epoch: LEAVE,
                topics: BTreeSet::new(),
            },
        ))
    }

    /// Gives up the epoch and the assignment, so that the next heartbeat joins again.
    fn reset(&mut self) {
        self.epoch = JOIN;
        self.interval = Duration::ZERO;
        self.assign(BTreeSet::new());
    }

    fn assign(&mut self, assignment: BTreeSet<PartitionKey>) {
        self.is_reassigned |= assignment != self.assignment;
        self.assignment = assignment;
    }

    /// Applies the result of the request in flight.
    pub(super) fn responded(
        &mut self,
        response: Result<GroupResponse, WireError>,
        cx: &mut Context,
    ) {
        let sent_at = self.in_flight.take().unwrap_or(cx.now);
        // Unless the coordinator is moving, the result ends a leave, whether that has succeeded or
        // not.
        if !is_coordinator_moving(&response) {
            self.leaves_until = None;
        }
        match response {
            Ok(GroupResponse::Coordinator(peer)) => self.coordinator = Some(peer),
            Ok(GroupResponse::Heartbeat {
                epoch,
                interval,
                assignment,
            }) => {
                self.retry.succeed();
                // The response to a leave has the epoch -1.
                self.epoch = epoch.max(JOIN);
                self.last_heartbeat = Some(cx.now);
                // The interval grows by half, up to the coordinator's; see `FIRST_INTERVAL`.
                self.interval = (self.interval * 3 / 2).min(interval).max(FIRST_INTERVAL);
                if let Some(assignment) = assignment {
                    self.assign(assignment);
                }
            }
            Err(error) => self.failed(error, sent_at, cx),
        }
    }

    /// Prepares the next attempt after a failed request, and starts its backoff.
    fn failed(&mut self, error: WireError, sent_at: Instant, cx: &mut Context) {
        match error {
            // The group was deleted. On a join, the same code means that the id belongs to another
            // type of group.
            WireError::Rejected {
                code: ErrorCode::GROUP_ID_NOT_FOUND,
                ..
            } if self.epoch != JOIN => return self.reset(),
            // The coordinator no longer accepts this member or its epoch, so it joins again.
            WireError::Rejected {
                code: ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH,
                ..
            } => self.reset(),
            WireError::Rejected {
                code: ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE,
                ..
            } => self.coordinator = None,
            // The request is repeated unchanged after the backoff.
            WireError::Rejected { .. } => {}
            // The request got no usable response, so the broker may be down or have another
            // address.
            _ => {
                self.coordinator = None;
                cx.refresh_metadata(None);
            }
        }
        let error = ShareError::of_request(error, &cx.config.group_id, ShareError::Coordinator);
        self.retry.fail(error, sent_at, cx.config.retry, cx);
    }
}

/// Whether a response belongs to a move of the coordinator, after which a leave is tried again.
const fn is_coordinator_moving(response: &Result<GroupResponse, WireError>) -> bool {
    matches!(
        response,
        Ok(GroupResponse::Coordinator(_))
            | Err(WireError::Rejected {
                code: ErrorCode::NOT_COORDINATOR
                    | ErrorCode::COORDINATOR_NOT_AVAILABLE
                    | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
                ..
            })
    )
}
