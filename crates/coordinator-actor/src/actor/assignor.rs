//! Runs a long assignment off the actors' thread, so that heartbeats and fetches continue
//! meanwhile.

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{AsyncContext, Context};

use super::CoordinatorActor;
use crate::assign::{AssignError, Job};
use crate::model::JobId;

impl CoordinatorActor {
    /// Tokio's paused clock does not advance by itself while a blocking task runs, so the job takes
    /// no time in a test.
    pub(super) fn compute(id: JobId, job: Job, ctx: &mut Context<Self>) {
        let assignor = job.assignor.name().to_owned();
        let span = tracing::Span::current();
        let running = tokio::task::spawn_blocking(move || span.in_scope(|| job.run()));
        ctx.spawn(
            wrap_future::<_, Self>(running).map(move |ended, actor, ctx| {
                let result = ended.unwrap_or_else(|error| {
                    let reason = format!("it did not finish: {error}");
                    Err(AssignError::Nonsense { assignor, reason })
                });
                actor.run(ctx, |machine, now, effects| {
                    machine.computed(now, id, result, effects);
                });
            }),
        );
    }
}
