//! Handles [`Inspect`] messages, which request the coordinator actor's diagnostic report or the
//! state of its group session.

use actix::{Context, Handler, MessageResult};
use actor_kit::Inspect;

use super::{CoordinatorActor, now};
use crate::report::{GroupReport, Standing};

impl Handler<Inspect<GroupReport>> for CoordinatorActor {
    type Result = MessageResult<Inspect<GroupReport>>;

    fn handle(&mut self, _: Inspect<GroupReport>, _: &mut Context<Self>) -> Self::Result {
        let fatal = self.neighbours.lasting.get();
        MessageResult(self.machine.report(now(), fatal))
    }
}

impl Handler<Inspect<Standing>> for CoordinatorActor {
    type Result = MessageResult<Inspect<Standing>>;

    fn handle(&mut self, _: Inspect<Standing>, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.machine.standing(now()))
    }
}
