//! Sends heartbeats and handles their responses.
//!
//! A broker serves one request per connection at a time, and holds JoinGroup and SyncGroup until the slowest member has sent its own.
//! A pending request looks the same as a dead connection, so heartbeats use a spare connection meanwhile. The coordinator renews the
//! session for them in every state of the group.

use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::super::context::Context;
use super::super::membership::Membership;
use super::heartbeat::Beat;
use super::{Classic, State};
use crate::model::{Connection, Request, Response};

impl Classic {
    /// The connection for the next heartbeat, if the member sends any.
    pub(super) fn heartbeat_connection(&self) -> Option<Connection> {
        match self.state {
            _ if !self.is_member() => None,
            // The pending JoinGroup request keeps the member in the group, and a member without partitions needs no
            // proof that its session is alive.
            State::Joining(_) if self.ownership.owned().is_empty() => None,
            State::Joining(_) | State::Syncing(_) => Some(Connection::Spare),
            State::Unjoined | State::Assigning(..) | State::Stable => Some(Connection::Main),
        }
    }

    pub(super) fn beat(&mut self, context: &mut Context<'_>) {
        let Some(connection) = self.heartbeat_connection() else {
            return;
        };
        if connection == Connection::Main && self.heartbeat.connection() == Some(Connection::Spare)
        {
            // A spare connection that does not work must not delay heartbeats after the rebalance.
            self.heartbeat.abandon();
        }
        match self.heartbeat.next(context.now) {
            Beat::Wait => {}
            Beat::Dead => {
                context.lose_coordinator("no heartbeat response within session.timeout.ms", None);
            }
            Beat::Due => {
                if let Some(id) =
                    context.send_on(connection, Request::Heartbeat(self.current_identity()))
                {
                    self.heartbeat.sent(id, connection, context.now);
                }
            }
        }
    }

    pub(super) fn handle_heartbeat(&mut self, error: ErrorCode, context: &mut Context<'_>) {
        let is_member = error.is_ok() || error == ErrorCode::REBALANCE_IN_PROGRESS;
        self.heartbeat.handle_response(context.now, is_member);
        if error == ErrorCode::REBALANCE_IN_PROGRESS && !matches!(self.state, State::Stable) {
            // The member is already rejoining.
            return;
        }
        if error == ErrorCode::ILLEGAL_GENERATION && matches!(self.state, State::Unjoined) {
            // The response that carried the new generation was lost; the next JoinGroup request recovers it.
            return;
        }
        self.handle_group_error(error, String::new(), context);
    }

    /// Handles a heartbeat response from the spare connection. Most errors are left to the pending JoinGroup or
    /// SyncGroup request. If its response is lost, the session timer expires and the member joins again.
    pub(super) fn handle_spare_heartbeat(
        &mut self,
        response: &Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        let error = response.as_ref().map(Response::error);
        let is_waiting = match error {
            Ok(Some(ErrorCode::REBALANCE_IN_PROGRESS)) => true,
            // A group that is not rebalancing holds no JoinGroup request.
            Ok(None) => !matches!(self.state, State::Joining(_)),
            // ILLEGAL_GENERATION may have overtaken the response with the new generation.
            _ => false,
        };
        self.heartbeat.handle_response(context.now, is_waiting);
        if let Ok(Some(
            error @ (ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::FENCED_INSTANCE_ID
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE),
        )) = error
        {
            context.lose_coordinator("a heartbeat was rejected during a rebalance", None);
            self.handle_group_error(error, String::new(), context);
        }
    }
}
