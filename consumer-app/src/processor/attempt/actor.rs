//! A call whose handler is an actor.

use actix::Recipient;

use crate::processor::model::{BoxError, Delivery, ReplyDropped, Unavailable};

/// Sends the record, and returns the actor's reply.
pub(crate) async fn deliver(actor: &Recipient<Delivery>, record: Delivery) -> Result<(), BoxError> {
    match actor.send(record.clone()).await {
        Ok(reply) => reply,
        // Actix reports a closed mailbox also if a restart or a panic has dropped only this reply.
        Err(_) if actor.connected() => Err(ReplyDropped.into()),
        Err(_) => {
            let partition = &record.received.assignment.partition;
            let offset = record.received.offset();
            let cause =
                format!("the actor stopped before it replied for {partition} at offset {offset}");
            Err(Unavailable(cause.into()).into())
        }
    }
}
