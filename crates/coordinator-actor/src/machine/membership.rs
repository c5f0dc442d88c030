//! The interface through which the machine drives a member of either group protocol.
//!
//! The inputs are the subscription, metadata, responses and group errors. The effects go into the
//! [`Context`]. The caller must pass a response only if `awaits` returns true for its request id,
//! and must call `act` after each input and at the time that `due` returns.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::ErrorCode;
use kafka_wire::WireError;
use metadata_actor::messages::WatchTopics;

use super::context::Context;
use super::ownership::Ownership;
use crate::assign::{AssignError, Assignments};
use crate::config::GroupConfig;
use crate::error::GroupError;
use crate::model::{
    Identity, JobId, LastPoll, LeaveOption, Request, RequestId, Response, Subscription,
};

/// The reason that the member sends in LeaveGroup (KIP-800) when it leaves after a fatal error or a
/// panic.
pub(super) const FAILED: &str = "the consumer failed";

pub(super) trait Membership: fmt::Debug {
    fn ownership(&self) -> &Ownership;
    fn ownership_mut(&mut self) -> &mut Ownership;

    /// The topics whose metadata the member needs.
    fn watched(&self) -> WatchTopics;

    /// Whether [`watched`](Self::watched) may have changed since the last call. Listing 20,000
    /// topics after each heartbeat and commit would cost far more than those requests.
    fn take_watch_change(&mut self) -> bool;

    /// Replaces the subscription, which covers the topics in `named`.
    fn subscribe(
        &mut self,
        subscription: Subscription,
        named: BTreeSet<Arc<str>>,
        context: &mut Context<'_>,
    ) -> Result<(), GroupError>;

    /// Revokes all partitions and starts to leave the group.
    fn unsubscribe(&mut self, option: LeaveOption, context: &mut Context<'_>);

    /// Requests a rebalance, if the protocol lets a member do so.
    fn enforce_rebalance(&mut self, reason: &str);

    fn is_subscribed(&self) -> bool;

    /// The topics that the application subscribed to by name, also beside a pattern.
    fn named(&self) -> BTreeSet<Arc<str>>;

    /// Whether the member has no subscription, and has finished revoking and leaving.
    fn has_left(&self) -> bool;

    fn wants_coordinator(&self) -> bool;

    /// The member id and generation for an OffsetCommit request: `None` for a consumer outside the
    /// group, and an error if the member cannot commit now.
    fn identity(&self, context: &Context<'_>) -> Result<Option<Identity>, GroupError>;

    /// Whether commits must wait, because a join or leave in progress is about to change the member
    /// id or generation.
    fn is_identity_pending(&self) -> bool {
        false
    }

    /// The generation in which commits need not wait for a join after all, because the group is
    /// known to be waiting for another member. They must be sent on the spare connection.
    fn interim_identity(&self) -> Option<Identity> {
        None
    }

    /// Reports that a commit with the [interim identity](Self::interim_identity) has failed, so
    /// that the next one waits.
    fn interim_commit_failed(&mut self) {}

    /// Reports that the broker has rejected the generation because of a rebalance. Returns whether
    /// the member, which is leaving, finishes that rebalance first, so that a retry of its commit
    /// can succeed.
    fn rejoin_to_commit(&mut self, _now: Instant) -> bool {
        false
    }

    /// Whether a classic member is joining or has to rejoin, and so has no assignment for the
    /// current generation yet. Always false under KIP-848.
    fn is_rejoining(&self) -> bool {
        false
    }

    /// How long the coordinator keeps the member after a successful heartbeat, as far as the member
    /// can know.
    fn session_timeout(&self) -> Duration;

    /// Replaces the estimate of the broker's session timeout. A classic member has none, because it
    /// chooses its own.
    fn assume_session_timeout(&mut self, _timeout: Duration) {}

    /// The member id and the generation or epoch; empty and -1 outside the group.
    fn id_and_generation(&self) -> (Arc<str>, i32);

    /// The time of the last revocation whose partitions another member may own in that generation.
    fn revoked_before_generation(&self) -> Option<Instant> {
        self.ownership().revoked_at()
    }

    /// Reacts to a new metadata snapshot.
    fn cluster_changed(&mut self, context: &mut Context<'_>);

    /// Receives the result of the assignment that this member computes as the leader of a classic
    /// group.
    fn computed(&mut self, _id: JobId, _result: Result<Assignments, AssignError>) {}

    /// Ends the membership after a fatal error, and reports all partitions as lost.
    fn abandon_membership(&mut self, context: &mut Context<'_>);

    /// Builds the LeaveGroup or ConsumerGroupHeartbeat request with which the member leaves without
    /// first committing or calling the listener, for example after a fatal error. `None` if the
    /// consumer is not a member, or is a static member of a classic group, which does not leave.
    fn leave_request(&self, reason: &'static str, config: &GroupConfig) -> Option<Request>;

    /// Sends the requests and makes the state changes that are due.
    fn act(&mut self, context: &mut Context<'_>);

    fn due(&self, context: &Context<'_>) -> Option<Instant>;

    fn awaits(&self, id: RequestId) -> bool;

    fn handle_response(
        &mut self,
        id: RequestId,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    );

    /// Handles an error code that concerns the membership, from the response to any request.
    fn handle_group_error(&mut self, error: ErrorCode, message: String, context: &mut Context<'_>);
}

/// The time at which `max.poll.interval.ms` expires. While a poll is in progress, the interval
/// counts from the end of that poll's timeout.
pub(super) fn poll_deadline(context: &Context<'_>) -> Option<Instant> {
    let (LastPoll::Until(last) | LastPoll::At(last)) = context.last_poll;
    last.checked_add(context.config.max_poll_interval)
}
