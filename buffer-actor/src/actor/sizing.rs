//! The message that changes how fetches are sized.

use actix::{Context, Handler};

use super::BufferActor;
use crate::messages::DivideBudget;

impl Handler<DivideBudget> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: DivideBudget, _: &mut Context<Self>) {
        self.machine.divide_budget();
    }
}
