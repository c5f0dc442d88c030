//! The metadata actor's response to [`Inspect`].

use actix::{Context, Handler, MessageResult};
use actor_kit::Inspect;

use super::MetadataActor;
use crate::machine::MetadataReport;

impl Handler<Inspect<MetadataReport>> for MetadataActor {
    type Result = MessageResult<Inspect<MetadataReport>>;

    fn handle(&mut self, _: Inspect<MetadataReport>, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.machine.report(actor_kit::now()))
    }
}
