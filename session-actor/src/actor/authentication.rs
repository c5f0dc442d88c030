//! Re-authenticates a lane's connection between two requests (KIP-368).

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{AsyncContext, Context};
use tokio::time::Instant;

use super::SessionActor;
use super::reading::Read;

impl SessionActor {
    /// Begins a re-authentication by sending the first SASL request. The lane always has a read
    /// pending on the socket, so this method cannot read the response itself.
    /// `finish_authentication` continues the exchange when that pending read completes.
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

    /// Runs the rest of a SASL re-authentication, once the length prefix of the broker's first
    /// response has been read. This method sets no timeout, because the state machine has one.
    pub(super) fn finish_authentication(&mut self, ctx: &mut Context<Self>) {
        let Some(link) = &mut self.link else {
            return;
        };
        let (Some(authenticator), Some(mut reader), Some(mut writer)) = (
            link.authenticator.clone(),
            link.reader.take(),
            link.writer.take(),
        ) else {
            // The broker responded before the SASL request was fully written, so the pending write
            // still owns the socket's write half. The exchange cannot continue, and the state
            // machine's timeout will fail the connection.
            return;
        };
        let finishing = async move {
            let finished = authenticator.finish(&mut reader, &mut writer).await;
            (reader, writer, finished)
        };
        let handle = ctx.spawn(wrap_future::<_, Self>(finishing).map(
            |(reader, writer, finished), actor, ctx| {
                if let Some(link) = &mut actor.link {
                    link.reader = Some(reader);
                    link.reading = None;
                    link.writer = Some(writer);
                    link.authenticating = false;
                }
                match finished {
                    Ok(until) => {
                        let until = until.map(Instant::into_std);
                        actor.read(Read::Length, ctx);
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
