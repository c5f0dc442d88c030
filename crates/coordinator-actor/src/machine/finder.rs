//! Finds the group's coordinator with FindCoordinator, trying the brokers in turn.
//!
//! The inputs are `set_seeds`, `handle_response`, `confirm_working` and `lost`. The effects are one
//! FindCoordinator request at a time, and a `Disconnect` when the coordinator is lost. While it
//! needs a coordinator, the caller must call `act` after each input and at the time that `due`
//! returns.

use std::time::Instant;

use kafka_types::{ErrorCode, Peer};
use kafka_wire::WireError;

use super::context::{Context, Retry};
use crate::config::GroupProtocol;
use crate::error::GroupError;
use crate::model::{Effect, Note, Request, RequestId, Response};

#[derive(Debug, Default)]
pub(super) struct Finder {
    state: State,
    /// The brokers to which FindCoordinator can be sent. The next request goes to the broker at
    /// index `next % seeds.len()`.
    seeds: Vec<Peer>,
    next: usize,
    retry: Retry,
    /// The last connection error, which is reported as the cause when a call times out.
    last_error: Option<WireError>,
    last_known: Option<Peer>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Unknown,
    InFlight(RequestId),
    Known(Peer),
}

impl Finder {
    /// The coordinator, if it is known.
    pub(super) fn known(&self) -> Option<&Peer> {
        match &self.state {
            State::Known(peer) => Some(peer),
            State::Unknown | State::InFlight(_) => None,
        }
    }

    /// The most recently found coordinator, which is still returned after it was lost and while
    /// FindCoordinator is being retried.
    pub(super) const fn last_known(&self) -> Option<&Peer> {
        self.last_known.as_ref()
    }

    pub(super) fn last_error(&self) -> Option<&WireError> {
        self.last_error.as_ref()
    }

    /// Whether FindCoordinator has been tried on every broker without finding a working
    /// coordinator, judging by the number of consecutive failures.
    pub(super) const fn has_tried_all(&self) -> bool {
        self.retry.failures() >= self.seeds.len()
    }

    /// Replaces the brokers to try. An empty list is ignored.
    pub(super) fn set_seeds(&mut self, seeds: Vec<Peer>) {
        if !seeds.is_empty() {
            self.seeds = seeds;
        }
    }

    /// Sends FindCoordinator if the coordinator is unknown and the backoff has passed.
    pub(super) fn act(&mut self, context: &mut Context<'_>) {
        if !matches!(self.state, State::Unknown) || !self.retry.is_due(context.now) {
            return;
        }
        let Some(peer) = self.seeds.get(self.next % self.seeds.len().max(1)).cloned() else {
            return;
        };
        let limit = context.config.request_timeout;
        self.state = State::InFlight(context.send_to(peer, Request::FindCoordinator, limit));
    }

    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        matches!(self.state, State::Unknown)
            .then(|| self.retry.at(now))
            .flatten()
    }

    pub(super) const fn awaits(&self, id: RequestId) -> bool {
        matches!(self.state, State::InFlight(sent) if sent.0 == id.0)
    }

    /// Handles the FindCoordinator response. Returns an error for the application if the broker's
    /// error code is not retriable.
    pub(super) fn handle_response(
        &mut self,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    ) -> Result<(), GroupError> {
        self.state = State::Unknown;
        match response {
            Ok(Response::Coordinator(Ok(peer))) => {
                context.log(Note::CoordinatorFound(peer.clone()));
                self.last_known = Some(peer.clone());
                self.state = State::Known(peer);
            }
            Ok(Response::Coordinator(Err(error))) if !error.is_retried() => {
                self.next = self.next.wrapping_add(1);
                self.retry.rejected(context);
                return Err(rejection_error(context, error));
            }
            Ok(_) => {
                self.next = self.next.wrapping_add(1);
                self.retry.failed(context);
            }
            Err(error) => {
                // The next attempt goes to another broker.
                self.next = self.next.wrapping_add(1);
                self.retry.failed_with(context.config.reconnect, context);
                self.last_error = Some(error);
            }
        }
        Ok(())
    }

    /// Resets the FindCoordinator backoff after a valid response from the coordinator, so that
    /// rediscovery starts at once if the coordinator is lost later.
    pub(super) fn confirm_working(&mut self) {
        if matches!(self.state, State::Known(_)) {
            self.retry.succeeded();
            self.last_error = None;
        }
    }

    /// Forgets the coordinator, which is unreachable or has moved, and closes its connections.
    pub(super) fn lost(
        &mut self,
        why: &'static str,
        error: Option<WireError>,
        context: &mut Context<'_>,
    ) {
        if let State::Known(peer) = &self.state {
            // The error that caused the loss of the coordinator is stored, to be named as the cause
            // if a call times out. Disconnecting also aborts the other requests in flight, but
            // their errors do not replace it, because the coordinator is already unknown when they
            // arrive.
            if error.is_some() {
                self.last_error = error;
            }
            // Rediscovery does not start with the broker that has just failed.
            if let Some(at) = self
                .seeds
                .iter()
                .position(|seed| seed.address == peer.address)
                && self.last_error.is_some()
            {
                self.next = at.wrapping_add(1);
            }
            self.state = State::Unknown;
            self.retry.ended(context);
            context.log(Note::CoordinatorLost(why));
            context.push(Effect::Disconnect);
        }
    }
}

pub(super) fn rejection_error(context: &Context<'_>, error: ErrorCode) -> GroupError {
    GroupError::Refused {
        group: context.group(),
        error,
        advice: match error {
            ErrorCode::GROUP_AUTHORIZATION_FAILED => "grant Read on the group",
            ErrorCode::INVALID_GROUP_ID => "check group.id",
            ErrorCode::GROUP_ID_NOT_FOUND => {
                "the other members use another group.protocol, and the brokers' group.consumer.migration.policy forbids converting the group"
            }
            ErrorCode::INCONSISTENT_GROUP_PROTOCOL => {
                "all members must have an assignor of partition.assignment.strategy in common, and the same group.protocol unless the group is being converted"
            }
            ErrorCode::INVALID_SESSION_TIMEOUT => {
                "session.timeout.ms must be between the brokers' group.min.session.timeout.ms and group.max.session.timeout.ms"
            }
            ErrorCode::GROUP_MAX_SIZE_REACHED => "the brokers' group.max.size is reached",
            ErrorCode::UNRELEASED_INSTANCE_ID => {
                "another member with this group.instance.id is in the group; every running member needs a unique id"
            }
            ErrorCode::UNSUPPORTED_ASSIGNOR => {
                "group.remote.assignor must be one of the brokers' group.consumer.assignors"
            }
            ErrorCode::INVALID_REGULAR_EXPRESSION => "the pattern must be in RE2 syntax",
            ErrorCode::UNSUPPORTED_VERSION => match context.config.protocol {
                GroupProtocol::Consumer { .. } => {
                    "the brokers have not enabled the consumer group protocol (KIP-848); set group.protocol=classic"
                }
                GroupProtocol::Classic { .. } => {
                    "check the brokers' inter.broker.protocol.version; group.instance.id requires 2.3 or later"
                }
            },
            _ => "see the broker's log",
        },
    }
}
