//! An actor's single timer, which fires no later than the next deadline of its state machine.

use std::time::Instant;

use actix::{Actor, AsyncContext, Context, SpawnHandle};

/// An actor's timer, which is armed only once there is a deadline.
///
/// Most deadlines move later with each request. The timer is not reset for that: it fires early, the state machine
/// finds nothing due, and the actor arms it for the next deadline. A new timer is therefore created after each expiry,
/// and not for each request.
#[derive(Debug, Default)]
pub struct Alarm(Option<(Instant, SpawnHandle)>);

impl Alarm {
    /// Ensures that `ring` is called no later than `deadline`. `None` leaves the timer unchanged.
    ///
    /// `ring` must first call [`rang`](Self::rang), and then set the next deadline.
    pub fn set<A: Actor<Context = Context<A>>>(
        &mut self,
        deadline: Option<Instant>,
        ctx: &mut Context<A>,
        ring: fn(&mut A, &mut Context<A>),
    ) {
        let Some(deadline) = deadline else {
            return;
        };
        if let Some((at, handle)) = self.0 {
            if at <= deadline {
                return;
            }
            ctx.cancel_future(handle);
        }
        let now = crate::now();
        let handle = ctx.run_later(deadline.saturating_duration_since(now), ring);
        self.0 = Some((deadline, handle));
    }

    /// Records that the timer has fired, so that the next [`set`](Self::set) arms a new one.
    #[doc(alias = "fired")]
    pub const fn rang(&mut self) {
        self.0 = None;
    }
}
