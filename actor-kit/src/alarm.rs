//! The one timer of an actor: armed for the next deadline that its machine names, or for one before it.

use std::time::Instant;

use actix::{Actor, AsyncContext, Context, SpawnHandle};

/// An actor's timer, or none while its machine waits for nothing.
///
/// A deadline that is put off, as most are with each request, leaves it as it is: it then rings too early, the machine finds that nothing
/// is due, and it is armed for what is next. So a timer is made when one has rung, and not for each request.
#[derive(Debug, Default)]
pub struct Alarm(Option<(Instant, SpawnHandle)>);

impl Alarm {
    /// Sees to it that `ring` is called at `deadline` at the latest, if there is one. `ring` begins with [`rang`](Self::rang), and sets
    /// the next deadline.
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
        let now = tokio::time::Instant::now().into_std();
        let handle = ctx.run_later(deadline.saturating_duration_since(now), ring);
        self.0 = Some((deadline, handle));
    }

    /// The time has come: it is armed no more.
    pub const fn rang(&mut self) {
        self.0 = None;
    }
}
