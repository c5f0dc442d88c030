//! Sends heartbeats and handles their responses.
//!
//! A broker serves one request per connection at a time, and delays its JoinGroup and SyncGroup
//! responses until the other members have sent their requests. The member cannot distinguish that
//! delay from a dead connection, so it sends heartbeats on a second, spare connection meanwhile.
//! The coordinator renews the member's session on a heartbeat in every state of the group.

use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::super::context::Context;
use super::super::membership::Membership;
use super::heartbeat::Beat;
use super::{Classic, State};
use crate::model::{Connection, Request, Response};

impl Classic {
    /// The connection on which to send the next heartbeat: a second connection while JoinGroup or
    /// SyncGroup blocks the main one, and otherwise the main one. `None` if the member sends no
    /// heartbeats in its current state.
    pub(super) fn heartbeat_connection(&self) -> Option<Connection> {
        match self.state {
            _ if !self.is_member() => None,
            // A member that owns no partitions sends no heartbeats while it waits for the JoinGroup
            // response. The pending request keeps it in the group, and it has no partitions to stop
            // reading if it is removed.
            State::Joining(_) if self.ownership.owned().is_empty() => None,
            State::Joining(_) | State::Syncing(..) => Some(Connection::Spare),
            State::Unjoined | State::Assigning(..) | State::Stable => Some(Connection::Main),
        }
    }

    pub(super) fn beat(&mut self, context: &mut Context<'_>) {
        let Some(connection) = self.heartbeat_connection() else {
            return;
        };
        if connection == Connection::Main && self.heartbeat.connection() == Some(Connection::Spare)
        {
            // JoinGroup and SyncGroup no longer block the main connection, so heartbeats move back
            // to it. The member stops waiting for a heartbeat that it sent on the second connection
            // meanwhile, because that connection may be broken and would then delay the next
            // heartbeat.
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
        if error.is_ok()
            && matches!(self.state, State::Stable)
            && let Some(synced) = &mut self.synced
            && let Some(sent_at) = self.heartbeat.sent_at()
        {
            synced.stable_at = sent_at;
        }
        self.heartbeat.handle_response(context.now, is_member);
        if error == ErrorCode::REBALANCE_IN_PROGRESS && !matches!(self.state, State::Stable) {
            // REBALANCE_IN_PROGRESS needs no action, because the member is already rejoining.
            return;
        }
        if error == ErrorCode::ILLEGAL_GENERATION && matches!(self.state, State::Unjoined) {
            // A member that already has to rejoin ignores ILLEGAL_GENERATION in a heartbeat
            // response. The error then means only that a JoinGroup response with the new generation
            // was lost, and the next JoinGroup request obtains the current generation. A leaving
            // member must send that request too, or its session would expire while its listener is
            // running.
            self.rejoin_to_commit(context.now);
            return;
        }
        self.handle_group_error(error, String::new(), context);
    }

    /// Handles the response to a heartbeat that was sent on a second connection while JoinGroup or
    /// SyncGroup blocks the main one. Most error codes are ignored, because the JoinGroup or
    /// SyncGroup response reports the same problem. If that response never arrives,
    /// `session.timeout.ms` expires and the member joins again.
    pub(super) fn handle_spare_heartbeat(
        &mut self,
        response: &Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        let error = response.as_ref().map(Response::error);
        let is_waiting = match error {
            Ok(Some(ErrorCode::REBALANCE_IN_PROGRESS)) => true,
            // A heartbeat without an error means that the group is not rebalancing. If this member
            // is still waiting for a JoinGroup response, that response has probably been lost. The
            // member then lets its `session.timeout.ms` timer run out, which makes it reconnect and
            // join again.
            Ok(None) => !matches!(self.state, State::Joining(_)),
            // Any other heartbeat error, or a failed request, does not restart the member's
            // `session.timeout.ms` timer. ILLEGAL_GENERATION is not treated as a removal from the
            // group, because it can arrive just before the JoinGroup response that carries the new
            // generation.
            _ => false,
        };
        self.heartbeat.handle_response(context.now, is_waiting);
        self.waiting_join = match self.state {
            State::Joining(id) if is_waiting => Some(id),
            _ => None,
        };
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
