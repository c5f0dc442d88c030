//! The messages with which a lane reports on a granted request.

use actix::{Context, Handler};

use super::BufferActor;
use crate::messages::{Abandoned, FetchDone, NeedMemory};
use crate::model::Outcome;

impl Handler<FetchDone> for BufferActor {
    type Result = ();

    fn handle(&mut self, mut message: FetchDone, ctx: &mut Context<Self>) {
        let (id, mut attachment) = message.ticket.redeem();
        if !attachment.truncated.is_empty() {
            self.machine
                .truncated(id, std::mem::take(&mut attachment.truncated));
        }
        self.machine.spare_changes.put(attachment.changes.take(0));
        let arrival = std::mem::take(&mut attachment.arrival);
        if let Outcome::Reply(replies) = &mut message.outcome {
            let claim = self.claims.claim(message.received);
            for fetched in replies
                .iter_mut()
                .filter_map(|reply| reply.fetched.as_mut())
            {
                fetched.data.claim = Some(claim.clone());
            }
        }
        self.sessions.remove(&id);
        self.replies.fetched(message.received);
        Self::handle(self, ctx, |machine, now, effects| {
            if let Outcome::Reply(replies) = &message.outcome {
                machine.measured(now, id, replies, message.received, arrival);
            } else {
                machine.transfer_failed(id, attachment.transfer);
            }
            machine.end_request(now, id, &mut message.outcome, message.received, effects);
        });
        if let Outcome::Reply(replies) = message.outcome {
            attachment.replies.put(replies);
        }
        self.attachment = Some(attachment);
    }
}

impl Handler<Abandoned> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: Abandoned, ctx: &mut Context<Self>) {
        self.sessions.remove(&message.0);
        Self::handle(self, ctx, |machine, now, effects| {
            machine.done(now, message.0, Outcome::Abandoned, 0, effects);
        });
    }
}

impl Handler<NeedMemory> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: NeedMemory, ctx: &mut Context<Self>) {
        self.sessions.insert(message.ticket, message.session);
        Self::handle(self, ctx, |machine, now, effects| {
            machine.need_more(now, message.ticket, message.more, effects);
        });
    }
}
