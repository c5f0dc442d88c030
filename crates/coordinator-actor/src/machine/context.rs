//! The state that all parts of the machine share while it handles an input.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::{ClusterSnapshot, Peer};
use kafka_wire::WireError;

use super::requests::{Requests, Sent};
use crate::config::GroupConfig;
use crate::error::GroupError;
use crate::model::{Connection, Effect, LastPoll, Note, Request, RequestId};
use crate::stats::GroupStats;

/// The minimum backoff after the broker returns a non-retriable error, such as a missing ACL. The
/// request is still repeated, and each failure can make a poll return an error, so a low
/// `retry.backoff.ms` must not shorten this backoff.
const REJECTED: Backoff = Backoff {
    base: Duration::from_millis(100),
    max: Duration::from_secs(1),
};

/// Everything that the state machine's components need while they handle one input: the current
/// time, the configuration, the metadata and the list of effects to append to.
pub(super) struct Context<'a> {
    pub(super) config: &'a GroupConfig,
    pub(super) now: Instant,
    pub(super) last_poll: LastPoll,
    /// When the coordinator last renewed the member's session, at the earliest.
    pub(super) session_renewed: Option<Instant>,
    pub(super) cluster: &'a ClusterSnapshot,
    /// The group's coordinator, if it is known.
    pub(super) coordinator: Option<Peer>,
    /// Whether no commit is queued or in flight. A member leaves the group only then, so that its
    /// commits are not rejected.
    pub(super) may_leave: bool,
    /// The deadline of the close in progress, if any.
    pub(super) closes_at: Option<Instant>,
    pub(super) failures: &'a mut PendingFailures,
    pub(super) jitter: &'a mut Jitter,
    pub(super) requests: &'a mut Requests,
    pub(super) stats: &'a mut GroupStats,
    pub(super) effects: &'a mut Vec<Effect>,
}

impl Context<'_> {
    /// Sends a request to the coordinator. Returns `None`, and sends nothing, if the coordinator is
    /// unknown.
    pub(super) fn send(&mut self, request: Request) -> Option<RequestId> {
        self.send_within(request, self.config.request_timeout)
    }

    pub(super) fn send_within(&mut self, request: Request, limit: Duration) -> Option<RequestId> {
        let peer = self.coordinator.clone()?;
        Some(self.send_to(peer, request, limit))
    }

    pub(super) fn send_on(
        &mut self,
        connection: Connection,
        request: Request,
    ) -> Option<RequestId> {
        let peer = self.coordinator.clone()?;
        Some(self.emit_request(peer, connection, request, self.config.request_timeout))
    }

    pub(super) fn send_to(&mut self, peer: Peer, request: Request, limit: Duration) -> RequestId {
        self.emit_request(peer, Connection::Main, request, limit)
    }

    fn emit_request(
        &mut self,
        peer: Peer,
        connection: Connection,
        request: Request,
        limit: Duration,
    ) -> RequestId {
        let id = self.requests.begin(Sent {
            api: request.api(),
            peer: peer.clone(),
            connection,
            at: self.now,
        });
        self.stats.sent(self.now, id, &request);
        self.effects.push(Effect::SendRequest {
            id,
            peer,
            connection,
            request,
            limit,
        });
        id
    }

    pub(super) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Marks the coordinator as unknown, because it is unreachable or has moved.
    pub(super) fn lose_coordinator(&mut self, why: &'static str, error: Option<WireError>) {
        self.coordinator = None;
        self.failures.lost = Some((why, error));
    }

    /// Reports a fatal error, which stops the membership until the application subscribes again.
    pub(super) fn fail(&mut self, error: GroupError) {
        self.failures.fatal = Some(error);
    }

    /// Reports to the application that the broker rejected the member with a non-retriable error,
    /// such as a missing ACL. The membership continues, and the request is retried after a backoff.
    pub(super) fn reject(&mut self, error: GroupError) {
        self.failures.rejected = Some(error);
    }

    /// Reports an error that fails one poll and does not affect the membership.
    pub(super) fn report_once(&mut self, error: GroupError) {
        self.effects.push(Effect::ReportOnce(error));
    }

    pub(super) fn log(&mut self, note: Note) {
        self.effects.push(Effect::Log(note));
    }

    pub(super) fn group(&self) -> Arc<str> {
        Arc::clone(&self.config.group_id)
    }
}

/// Events that one component of the state machine records for the whole machine to act on: the loss
/// of the coordinator, a fatal error, or the broker's rejection of the member.
#[derive(Debug, Default)]
pub(super) struct PendingFailures {
    pub(super) lost: Option<(&'static str, Option<WireError>)>,
    pub(super) fatal: Option<GroupError>,
    pub(super) rejected: Option<GroupError>,
}

/// The backoff state: the number of consecutive failures, and the earliest time of the next
/// attempt.
#[derive(Debug, Clone, Default)]
pub(super) struct Retry {
    failures: u32,
    not_before: Option<Instant>,
}

impl Retry {
    /// Records a failure, and starts the retry backoff.
    pub(super) fn failed(&mut self, context: &mut Context<'_>) {
        self.failed_with(context.config.retry, context);
    }

    /// Records an error that Kafka does not mark as retriable, and backs off by at least
    /// [`REJECTED`].
    pub(super) fn rejected(&mut self, context: &mut Context<'_>) {
        let Backoff { base, max } = context.config.retry;
        let backoff = Backoff {
            base: base.max(REJECTED.base),
            max: max.max(REJECTED.max),
        };
        self.failed_with(backoff, context);
    }

    pub(super) fn failed_with(&mut self, backoff: Backoff, context: &mut Context<'_>) {
        let delay = backoff.delay(self.failures, context.jitter.next());
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(context.now + delay);
    }

    pub(super) const fn failures(&self) -> usize {
        self.failures as usize
    }

    pub(super) fn succeeded(&mut self) {
        *self = Self::default();
    }

    /// Records a failure that is retried at once if it is the first since a success, and after a
    /// backoff otherwise.
    pub(super) fn ended(&mut self, context: &mut Context<'_>) {
        if self.failures == 0 {
            self.failures = 1;
        } else {
            self.failed(context);
        }
    }

    /// Whether the backoff has passed, so that the request may be retried.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|at| at <= now)
    }

    /// The end of the backoff, if it is in the future.
    pub(super) fn at(&self, now: Instant) -> Option<Instant> {
        self.not_before.filter(|at| *at > now)
    }
}
