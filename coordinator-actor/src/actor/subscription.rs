//! Passes the application's subscriptions and its requests for a rebalance to the state machine.

use std::time::Duration;

use actix::{Context, Handler};

use super::CoordinatorActor;
use crate::error::GroupError;
use crate::messages::{EnforceRebalance, Subscribe, SubscribeNamed, Unsubscribe};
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

impl Handler<Unsubscribe> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, _: Unsubscribe, ctx: &mut Context<Self>) {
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
