//! Takes many independent lists of records in one message, and returns their results in bulk.
//!
//! A processor writes a list for each input. A message, a future and a pass of the machine for each would cost more than the write.

use actix::{Context, Handler};
use actor_kit::now;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::ProducerActor;
use crate::machine::CallId;
use crate::{Message, Producer, SendFailure};

/// Keeps the ids of lists apart from those of other calls.
const FIRST_ID: u64 = 1 << 63;

/// The caller's number for a list. A partition's records are written in the order of their tickets.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

#[doc(hidden)]
#[derive(Debug)]
pub enum Submission {
    /// Like [`Producer::send_all`], but a transient error is retried without a deadline also if idempotence is unavailable.
    Write(Ticket, Vec<Message>),
    /// Like dropping the future of that call.
    Withdraw(Ticket),
}

type Results = Vec<(Ticket, Result<(), SendFailure>)>;

#[derive(Default)]
pub(super) struct Lists {
    results: Results,
    subscriber: Option<UnboundedSender<Results>>,
}

impl Lists {
    pub(super) fn complete(&mut self, id: CallId, result: Result<(), SendFailure>) {
        self.results.extend(
            id.0.checked_sub(FIRST_ID)
                .map(|number| (Ticket(number), result)),
        );
    }

    pub(super) fn publish(&mut self) {
        if let Some(subscriber) = self
            .subscriber
            .as_ref()
            .filter(|_| !self.results.is_empty())
        {
            // The processor may have ended.
            let _ = subscriber.send(std::mem::take(&mut self.results));
        }
    }
}

impl Producer {
    /// Returns the results of all submitted lists. The channel closes when the actor stops.
    #[doc(hidden)]
    pub fn list_results(&self) -> UnboundedReceiver<Results> {
        let (subscriber, results) = unbounded_channel();
        self.address().do_send(Command::Subscribe(subscriber));
        results
    }

    /// The producer must not be transactional.
    #[doc(hidden)]
    pub fn submit(&self, submissions: Vec<Submission>) {
        self.address().do_send(Command::Submit(submissions));
    }
}

/// Handle -> Producer.
#[derive(actix::Message)]
#[rtype(result = "()")]
enum Command {
    Subscribe(UnboundedSender<Results>),
    Submit(Vec<Submission>),
}

impl Handler<Command> for ProducerActor {
    type Result = ();

    fn handle(&mut self, command: Command, ctx: &mut Context<Self>) {
        match command {
            Command::Subscribe(subscriber) => self.lists.subscriber = Some(subscriber),
            Command::Submit(submissions) => {
                let (now, id) = (now(), |Ticket(number)| CallId(FIRST_ID + number));
                for submission in submissions {
                    match submission {
                        Submission::Write(ticket, messages) => self
                            .machine
                            .writer()
                            .enqueue_patiently(now, id(ticket), messages),
                        Submission::Withdraw(ticket) => self.machine.cancel(id(ticket)),
                    }
                }
            }
        }
        self.advance(ctx);
    }
}
