//! Re-authenticates a lane's connection between two requests (KIP-368).

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{AsyncContext, Context};
use tokio::time::Instant;

use super::SessionActor;

impl SessionActor {
    /// Begins a re-authentication by sending the first SASL request. The read half of the socket is held by a pending
    /// read at this point, so the exchange continues in `finish_authentication` when that read sees the response.
    pub(super) fn authenticate(&mut self, ctx: &mut Context<Self>) {
        if let Some(link) = &mut self.link
            && let (Some(authenticator), Some(writer)) = (&link.authenticator, &mut link.writer)
        {
            link.authenticating = true;
            authenticator.begin(writer);
            self.flush(ctx);
        }
    }

    pub(super) fn is_authenticating(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.authenticating)
    }

    /// Runs the rest of the SASL exchange once the first response has begun to arrive and the read half of the socket
    /// is available again. The state machine enforces the timeout.
    pub(super) fn finish_authentication(&mut self, ctx: &mut Context<Self>) {
        let Some(link) = &mut self.link else {
            return;
        };
        let (Some(authenticator), Some(mut reader), Some(mut writer)) = (
            link.authenticator.clone(),
            link.reader.take(),
            link.writer.take(),
        ) else {
            // The broker responded before the SASL request was fully written, so the write half of the socket is still
            // in use. Nothing more is done, and the state machine's timeout will fail the connection.
            return;
        };
        let finishing = async move {
            let finished = authenticator.finish(&mut reader, &mut writer).await;
            (reader, writer, finished)
        };
        let handle = ctx.spawn(wrap_future::<_, Self>(finishing).map(
            |(reader, writer, finished), actor, ctx| {
                actor.restore_reader(reader);
                if let Some(link) = &mut actor.link {
                    link.writer = Some(writer);
                    link.authenticating = false;
                }
                match finished {
                    Ok(until) => {
                        let until = until.map(Instant::into_std);
                        actor.read_length(ctx);
                        actor.run(ctx, |machine, now, effects| {
                            machine.authenticated(now, until, effects);
                        });
                    }
                    Err(error) => actor.failed(error, "authentication failed", ctx),
                }
            },
        ));
        link.reading = Some(handle);
    }
}
