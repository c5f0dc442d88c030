//! The coordinator actor's response to [`Inspect`].

use actix::{Context, Handler, MessageResult};
use actor_kit::Inspect;

use super::{CoordinatorActor, now};
use crate::report::GroupReport;

impl Handler<Inspect<GroupReport>> for CoordinatorActor {
    type Result = MessageResult<Inspect<GroupReport>>;

    fn handle(&mut self, _: Inspect<GroupReport>, _: &mut Context<Self>) -> Self::Result {
        let fatal = self.neighbours.lasting.get();
        MessageResult(self.machine.report(now(), fatal))
    }
}
