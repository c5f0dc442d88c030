//! An actor's single timer, which fires no later than the next deadline of its state machine.

use std::pin::{Pin, pin};
use std::task::{Context as TaskContext, Poll, Waker};
use std::time::Instant;

use actix::{Actor, ActorFuture, AsyncContext, Context, SpawnHandle};
use tokio::task::unconstrained;
use tokio::time::{Sleep, sleep};

/// An actor's timer, which is armed only once there is a deadline.
///
/// Most deadlines move later with each request. The timer is not reset for that: it fires early,
/// the state machine finds nothing due, and the actor arms it for the next deadline. A new timer is
/// therefore created after each expiry, and not for each request.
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
        let handle = ctx.spawn(Timer {
            sleep: Box::pin(sleep(deadline.saturating_duration_since(crate::now()))),
            registered: None,
            ring,
        });
        self.0 = Some((deadline, handle));
    }

    /// Records that the timer has fired, so that the next [`set`](Self::set) arms a new one.
    #[doc(alias = "fired")]
    pub const fn rang(&mut self) {
        self.0 = None;
    }
}

/// Returns the earlier of two optional deadlines.
#[inline]
pub fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        _ => one.or(other),
    }
}

/// Calls `ring` when `sleep` ends. Actix polls all of an actor's futures after every message, so
/// unlike the future of `run_later`, this one registers with Tokio's timer only once.
struct Timer<A: Actor> {
    sleep: Pin<Box<Sleep>>,
    /// The waker that `sleep` holds.
    registered: Option<Waker>,
    ring: fn(&mut A, &mut A::Context),
}

impl<A: Actor> ActorFuture<A> for Timer<A> {
    type Output = ();

    fn poll(
        mut self: Pin<&mut Self>,
        actor: &mut A,
        ctx: &mut A::Context,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        let registered = self.registered.as_ref();
        if registered.is_some_and(|waker| waker.will_wake(task.waker())) && !self.sleep.is_elapsed()
        {
            return Poll::Pending;
        }
        // A task that has used up its cooperative budget would get `Pending` without a
        // registration.
        if pin!(unconstrained(&mut self.sleep)).poll(task).is_pending() {
            self.registered = Some(task.waker().clone());
            return Poll::Pending;
        }
        (self.ring)(actor, ctx);
        Poll::Ready(())
    }
}
