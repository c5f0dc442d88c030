//! Reads a lane's responses. One future serves a connection for as long as its reads follow each
//! other, so a response costs no new future.

use std::pin::{Pin, pin};
use std::task::{Context as TaskContext, Poll};

use actix::{ActorFuture, AsyncContext, Context};
use buffer_actor::ReplyBuffer;
use kafka_protocol::messages::ApiKey;
use kafka_wire::WireError;
use kafka_wire::connection::Reader;

use super::SessionActor;

/// The most bytes that are allocated for a response body before any of it has arrived. A larger
/// body's allocation grows with the bytes that arrive, so that a false length prefix cannot cause a
/// huge allocation.
const FIRST_CAPACITY: usize = 64 << 20;

/// The part of a frame that a lane is reading.
pub(super) enum Read {
    /// The length prefix of the next frame.
    Length,
    /// A body, with the bytes that have arrived so far.
    Body(ReplyBuffer),
    /// A body that is discarded.
    Skip,
}

impl Read {
    /// Continues the read. The reader's futures are cancel safe, so each call may create a new one.
    /// A complete [`Length`](Self::Length) is stored in `length`.
    fn poll(
        &mut self,
        reader: &mut Reader,
        length: &mut usize,
        task: &mut TaskContext<'_>,
    ) -> Poll<Result<(), WireError>> {
        match self {
            Self::Length => reader.poll_len(task).map_ok(|read| *length = read),
            Self::Body(body) => pin!(reader.read_body_into(&mut **body)).poll(task),
            Self::Skip => pin!(reader.discard_body()).poll(task),
        }
    }
}

/// The future that performs a connection's reads. It ends when no further read is requested.
struct ReadLoop;

impl ActorFuture<SessionActor> for ReadLoop {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut SessionActor,
        ctx: &mut Context<SessionActor>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        while let Some(link) = &mut actor.link {
            // Without the reader, a re-authentication has replaced this future.
            let Some(reader) = &mut link.reader else {
                break;
            };
            let Some(read) = &mut link.read else {
                link.reading = None;
                break;
            };
            let Poll::Ready(result) = read.poll(reader, &mut link.length, task) else {
                if let Some(body) = reader.partial_body()
                    && link.arriving.is_none_or(|(_, known)| known != body)
                {
                    let now = actor_kit::now();
                    link.arriving = Some((link.arriving.map_or(now, |(since, _)| since), body));
                    actor.machine.arriving(now);
                }
                return Poll::Pending;
            };
            if let Some((since, _)) = link.arriving.take()
                && let Some(ticket) = &mut actor.ticket
            {
                ticket.attachment().arrival.read_time = actor_kit::now() - since;
            }
            let length = link.length;
            if let Some(read) = link.read.take() {
                actor.handle_read(result.map(|()| read), length, ctx);
            }
        }
        Poll::Ready(())
    }
}

impl SessionActor {
    /// Begins the connection's next read.
    pub(super) fn read(&mut self, read: Read, ctx: &mut Context<Self>) {
        if let Some(link) = &mut self.link {
            link.read = Some(read);
            link.reading.get_or_insert_with(|| ctx.spawn(ReadLoop));
        }
    }

    /// Begins to read the body of the response whose length has arrived.
    pub(super) fn read_body(&mut self, ctx: &mut Context<Self>) {
        if let Some(link) = &self.link {
            let body = self.options.memory.reply(link.length.min(FIRST_CAPACITY));
            self.read(Read::Body(body), ctx);
        }
    }

    /// Begins to discard the body of the response whose length has arrived.
    pub(super) fn skip_body(&mut self, ctx: &mut Context<Self>) {
        if let Some(link) = &mut self.link {
            link.next_correlation_id = link.next_correlation_id.wrapping_add(1);
            link.awaits_response = false;
            self.read(Read::Skip, ctx);
        }
    }

    /// Abandons a response that is too large for the link. Call it at each alarm, which rings every
    /// 5 s while a body is late.
    pub(super) fn check_transfer(&mut self, ctx: &mut Context<Self>) {
        let arriving = self.link.as_ref().and_then(|link| link.arriving);
        let Some((since, body)) = arriving else {
            return;
        };
        let Some(ticket) = &mut self.ticket else {
            return;
        };
        let transfer = &mut ticket.attachment().transfer;
        let elapsed = actor_kit::now() - since;
        if transfer.abandons(body.received as u64, body.size as u64, elapsed) {
            let error = body.slow(&self.peer, ApiKey::Fetch, elapsed);
            self.failed(error, "a smaller response would arrive sooner", ctx);
        }
    }

    /// Handles a finished read of a frame whose body has `length` bytes.
    fn handle_read(
        &mut self,
        read: Result<Read, WireError>,
        length: usize,
        ctx: &mut Context<Self>,
    ) {
        match read {
            _ if self.closing.is_some() => self.handle_read_while_closing(read.ok(), ctx),
            Ok(Read::Length) if self.is_authenticating() => self.finish_authentication(ctx),
            Ok(Read::Length) => self.run(ctx, |machine, now, effects| {
                machine.length(now, length as u64, effects);
            }),
            Ok(Read::Body(body)) => self.handle_response(body.seal(), ctx),
            Ok(Read::Skip) => {
                self.read(Read::Length, ctx);
                self.run(ctx, |machine, now, effects| machine.skipped(now, effects));
            }
            Err(error) => self.failed(error, "connection lost", ctx),
        }
    }
}
