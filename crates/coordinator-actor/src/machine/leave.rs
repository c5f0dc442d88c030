//! The request with which a member of either protocol leaves after `unsubscribe` or `close`.
//!
//! The request follows a coordinator that moves, or the group would wait for the member's session
//! to expire. Any other failure of it ends the attempt, so that a cluster that has just become
//! unreachable does not delay a close.

use std::task::Poll;
use std::time::{Duration, Instant};

use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::context::Context;
use crate::model::{Request, RequestId, Response};

/// A move takes a few round trips. A coordinator that stays unavailable must not use up the whole
/// timeout of a close.
const RETRY_TIME: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Leave {
    request: Box<Request>,
    /// `None` while the member looks for the new coordinator.
    in_flight: Option<RequestId>,
    /// The first attempt has failed. Only that one may take a whole request timeout.
    is_retrying: bool,
    /// The retries end at this time.
    until: Instant,
}

impl Leave {
    /// Returns `None`, and sends nothing, if the coordinator is unknown.
    pub(super) fn send(
        request: Request,
        until: Instant,
        context: &mut Context<'_>,
    ) -> Option<Self> {
        let id = context.send(request.clone())?;
        Some(Self {
            request: Box::new(request),
            in_flight: Some(id),
            is_retrying: false,
            until: until.min(context.now + RETRY_TIME),
        })
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        self.in_flight == Some(id)
    }

    /// Is ready unless the request must be retried.
    pub(super) fn handle_response(
        &mut self,
        response: &Result<Response, WireError>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        self.in_flight = None;
        match response.as_ref().ok().and_then(Response::error) {
            // The search for the coordinator provides the backoff, also while the new one loads the
            // group.
            Some(
                ErrorCode::NOT_COORDINATOR
                | ErrorCode::COORDINATOR_NOT_AVAILABLE
                | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            ) => {
                context.lose_coordinator("the coordinator is moving", None);
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    /// Repeats a rejected request once the coordinator is known. Is ready if no time is left for
    /// that.
    pub(super) fn retry(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // An earlier request can reveal the move first. The connection is then closed, which aborts
        // this one.
        if context.coordinator.is_none() {
            self.in_flight = None;
        }
        self.is_retrying |= self.in_flight.is_none();
        if self.is_retrying && self.until <= context.now {
            return Poll::Ready(());
        }
        if self.in_flight.is_none() {
            self.in_flight = context.send(Request::clone(&self.request));
        }
        Poll::Pending
    }

    /// When [`retry`](Self::retry) must be called at the latest.
    pub(super) fn due(&self) -> Option<Instant> {
        (self.is_retrying || self.in_flight.is_none()).then_some(self.until)
    }
}
