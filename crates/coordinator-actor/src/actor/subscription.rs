//! Passes the application's subscriptions and its requests for a rebalance to the state machine.

use std::time::Duration;

use actix::fut::wrap_future;
use actix::{ActorFutureExt, AsyncContext, Context, Handler};

use super::CoordinatorActor;
use crate::error::GroupError;
use crate::messages::{
    EnforceRebalance, GroupFailed, Subscribe, SubscribeAfter, SubscribeNamed, Unsubscribe,
};
use crate::model::LeaveOption;

impl Handler<Subscribe> for CoordinatorActor {
    type Result = Result<(), GroupError>;

    fn handle(&mut self, message: Subscribe, ctx: &mut Context<Self>) -> Self::Result {
        self.run(ctx, |machine, now, effects| {
            machine.subscribe(now, message.0, effects)
        })
    }
}

impl Handler<SubscribeNamed> for CoordinatorActor {
    type Result = Result<(), GroupError>;

    fn handle(&mut self, message: SubscribeNamed, ctx: &mut Context<Self>) -> Self::Result {
        self.run(ctx, |machine, now, effects| {
            machine.subscribe_named(now, message.subscription, message.named, effects)
        })
    }
}

impl Handler<SubscribeAfter> for CoordinatorActor {
    type Result = Result<(), GroupError>;

    fn handle(
        &mut self,
        SubscribeAfter(preparation, subscribe): SubscribeAfter,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        self.cancel_preparation(ctx);
        if self.machine.is_subscribed() {
            return self.handle(subscribe, ctx);
        }
        let joining = wrap_future::<_, Self>(preparation).map(|(), actor, ctx| {
            if let Err(error) = actor.handle(subscribe, ctx) {
                actor.neighbours.failed.do_send(GroupFailed(error));
            }
        });
        self.preparation = Some(ctx.spawn(joining));
        Ok(())
    }
}

impl CoordinatorActor {
    pub(super) fn cancel_preparation(&mut self, ctx: &mut Context<Self>) {
        if let Some(preparation) = self.preparation.take() {
            ctx.cancel_future(preparation);
        }
    }
}

impl Handler<Unsubscribe> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, _: Unsubscribe, ctx: &mut Context<Self>) {
        self.cancel_preparation(ctx);
        self.renew_before_leaving(Duration::MAX, ctx);
        self.run(ctx, |machine, now, effects| {
            machine.unsubscribe(now, LeaveOption::Default, effects);
        });
    }
}

impl Handler<EnforceRebalance> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: EnforceRebalance, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.enforce_rebalance(now, &message.0, effects);
        });
    }
}
