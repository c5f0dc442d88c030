//! A call whose handler is an actor.
//!
//! A partition is *cancelled* when this member stops handling it, as at the end of a revocation.

use std::pin::{Pin, pin};

use actix::Recipient;
use futures_util::FutureExt;
use processor_machine::Finish;
use tokio::task::coop::unconstrained;

use super::Attempt;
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

impl Attempt {
    /// Sends the record to `actor`, and acts on the reply. Only the cancellation of the partition
    /// ends the wait. An operator cannot interrupt it, because the actor would still be working
    /// when the key's next record starts.
    pub(crate) async fn send_to(mut self, actor: &Recipient<Delivery>) {
        // Dropping the meter reports the start of the call to the rate limits.
        self.meter = None;
        if self.is_cancelled() {
            return;
        }
        let record = self.first.clone();
        // `Call::drop` must be able to read a reply even if tokio's budget for this task is spent.
        let reply = pin!(unconstrained(deliver(actor, record.clone())));
        let mut call = Call {
            attempt: Some(self),
            reply,
        };
        tokio::select! {
            biased;
            reply = &mut call.reply => call.settle(reply),
            () = record.cancelled() => {}
        }
    }
}

/// An attempt that awaits its reply.
struct Call<'a, F: Future<Output = Result<(), BoxError>>> {
    /// `None` once the reply has been acted on.
    attempt: Option<Attempt>,
    reply: Pin<&'a mut F>,
}

impl<F: Future<Output = Result<(), BoxError>>> Call<'_, F> {
    /// Finishes or fails the attempt according to the actor's reply. Only the first call counts.
    fn settle(&mut self, reply: Result<(), BoxError>) {
        let Some(mut attempt) = self.attempt.take() else {
            return;
        };
        // The call has waited for the actor, so it counts as a use of the handler's dependency.
        attempt.note_contact(true, |_| true);
        match reply {
            Ok(()) => attempt.finish(Finish::Succeeded),
            Err(error) => attempt.returned_error(error),
        }
    }
}

impl<F: Future<Output = Result<(), BoxError>>> Drop for Call<'_, F> {
    /// Reads a reply that has already arrived, because an actix system that stops does not poll its
    /// tasks again. Without a successful reply, the record stays unfinished and uses no attempt.
    fn drop(&mut self) {
        if self.attempt.is_some()
            && let Some(Ok(())) = self.reply.as_mut().now_or_never()
        {
            self.settle(Ok(()));
        }
    }
}
