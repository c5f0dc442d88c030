//! Ends a lane's fetch session at the broker, so that it does not occupy the session cache.
//!
//! That request can wait behind a pending long poll. A closing consumer therefore sends it on a new
//! connection too, and waits only briefly, because the broker ends the session whether or not the
//! client reads the response.

use std::time::{Duration, Instant};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{ActorContext, AsyncContext, Context, Handler};
use tokio::sync::oneshot;

use super::SessionActor;
use super::reading::Read;
use crate::fetch_session::Plan;
use crate::messages::CloseLane;

/// How long a closing lane waits for the broker to confirm the end of the session. It is added to
/// `fetch.max.wait.ms`, because the closing request may be queued behind a long poll.
const CLOSE_GRACE: Duration = Duration::from_secs(1);

/// A consumer's close waits this long for the confirmation on a new connection. The broker ends the
/// session in any case.
const CONFIRMATION: Duration = Duration::from_millis(200);

/// The state of a closing lane that waits for the broker to confirm the end of the session.
pub(super) struct Closing {
    /// The number of responses to read before the connection closes: one for the request that ends
    /// the session, and one more if a Fetch request was in flight.
    responses: usize,
    /// Dropping this sender signals that the lane has closed.
    _done: oneshot::Sender<()>,
}

impl Handler<CloseLane> for SessionActor {
    type Result = ();

    /// Tries to end the fetch session at the broker, then stops. A request in flight is abandoned.
    fn handle(&mut self, message: CloseLane, ctx: &mut Context<Self>) {
        self.watch.armed = false;
        self.detect_stall(|stalls, _| stalls.succeeded());
        self.stalls = None;
        let mut plan = None;
        self.run(ctx, |machine, _, effects| plan = machine.close(effects));
        let awaits = self.link.as_ref().is_some_and(|link| link.awaits_response);
        let responses = if awaits { 2 } else { 1 };
        let plan = plan.filter(|plan| self.encode(plan, Duration::ZERO, 1).is_ok());
        self.closing = Some(Closing {
            responses,
            _done: message.done,
        });
        if self.link.is_none() {
            return self.finish(ctx);
        }
        let Some(plan) = plan else {
            return self.finish(ctx);
        };
        // The lane waits for the response to the request that closes the fetch session, so that the
        // broker has ended the session before the connection closes.
        self.flush(ctx);
        let limit = self.options.config.fetch_max_wait + CLOSE_GRACE;
        ctx.run_later(limit, Self::finish);
        if awaits && (self.is_consumer_closing)() {
            self.overtake_long_poll(plan, actor_kit::now() + CONFIRMATION, ctx);
        }
    }
}

impl SessionActor {
    /// Repeats the closing request on a new connection, unless the long poll ends first. No caller
    /// waits for a lane that closes in a rebalance, so that is not worth a connection.
    fn overtake_long_poll(&self, plan: Plan, deadline: Instant, ctx: &mut Context<Self>) {
        let opening = wrap_future::<_, Self>(self.open());
        ctx.spawn(opening.map(move |opened, actor, ctx| {
            let (Ok(opened), Some(closing)) = (opened, &mut actor.closing) else {
                return;
            };
            closing.responses = 1;
            actor.disconnect(ctx);
            if actor.adopt(opened).is_ok() && actor.encode(&plan, Duration::ZERO, 1).is_ok() {
                actor.flush(ctx);
                actor.read(Read::Length, ctx);
            }
            ctx.run_later(
                deadline.saturating_duration_since(actor_kit::now()),
                Self::finish,
            );
        }));
    }

    /// Discards the responses that a closing lane still expects, and then stops the lane. `None` is
    /// a failed read.
    pub(super) fn handle_read_while_closing(
        &mut self,
        read: Option<Read>,
        ctx: &mut Context<Self>,
    ) {
        match (read, &mut self.closing) {
            (Some(Read::Length), _) => self.read(Read::Skip, ctx),
            (Some(_), Some(closing)) if closing.responses > 1 => {
                closing.responses -= 1;
                self.read(Read::Length, ctx);
            }
            _ => self.finish(ctx),
        }
    }

    fn finish(&mut self, ctx: &mut Context<Self>) {
        self.disconnect(ctx);
        self.closing = None;
        ctx.stop();
    }
}
