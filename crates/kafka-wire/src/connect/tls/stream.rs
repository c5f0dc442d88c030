//! Moves the bytes of a TLS [`Session`] to and from its socket.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::client_keys::Withheld;
use super::explain;
use super::session::Session;
use crate::connect::Stream;
use crate::frame::READ_AHEAD;

/// The most plaintext that one write accepts, which bounds the unsent ciphertext.
const MAX_WRITE: usize = 64 << 10;

/// A TLS stream whose errors name the remedy. In TLS 1.3 the client finishes its handshake before
/// the broker has checked the client certificate, so a rejection appears only in a read (RFC 8446,
/// section 4.4.2.4).
pub(super) struct TlsStream {
    socket: Stream,
    session: Session,
    withheld: Option<Withheld>,
    /// Whether a read of more than [`READ_AHEAD`] bytes is always for a frame's body, so that all
    /// those bytes will arrive.
    framed: bool,
}

impl TlsStream {
    /// Runs the handshake.
    pub(super) async fn open(socket: Stream, session: Session, framed: bool) -> io::Result<Self> {
        let mut stream = Self {
            socket,
            session,
            withheld: None,
            framed,
        };
        let handshake = poll_fn(|context| stream.poll_handshake(context));
        let (result, withheld) = Withheld::capture(handshake).await;
        let phase = stream.session.phase();
        result.map_err(|error| explain::handshake(error, phase, withheld.as_ref()))?;
        stream.withheld = withheld;
        Ok(stream)
    }

    fn poll_handshake(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let is_complete = self
                .session
                .handshake()
                .inspect_err(|_| self.send_alert(context))?;
            ready!(self.poll_send_all(context))?;
            if is_complete {
                return Poll::Ready(Ok(()));
            }
            if ready!(self.poll_receive(context, 0))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    /// Returns the number of bytes received, which is 0 at the end of the stream.
    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        expected: usize,
    ) -> Poll<io::Result<usize>> {
        if self.session.is_peer_closed() {
            return Poll::Ready(Ok(0));
        }
        let received = &mut self.session.received;
        received.poll_refill(context, &mut self.socket, expected)
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let unsent = &mut self.session.unsent;
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => unsent.advance(count),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_send_all(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.socket).poll_flush(context)
    }

    /// The error is reported at once, so the broker receives the alert only if the socket has room.
    fn send_alert(&mut self, context: &mut Context<'_>) {
        let _ = self.poll_send(context);
    }

    fn fail(&mut self, context: &mut Context<'_>, error: io::Error) -> io::Error {
        self.send_alert(context);
        explain::rustls_error(error, self.session.phase(), self.withheld.as_ref())
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buf.remaining();
        let is_body = self.framed && room > READ_AHEAD;
        let expected = if is_body { room } else { 0 };
        loop {
            let count = self
                .session
                .read(buf)
                .map_err(|error| self.fail(context, error))?;
            if count > 0 || room == 0 {
                return Poll::Ready(Ok(()));
            }
            let received = ready!(self.poll_receive(context, expected))?;
            if received == 0 {
                // A killed broker sends no `close_notify`, so its absence is no error. Frames carry
                // their length, so truncation is still detected.
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(context))?;
        let accepted = &buf[..buf.len().min(MAX_WRITE)];
        self.session
            .write(accepted)
            .map_err(|error| self.fail(context, error))?;
        // The next write or flush sends what the socket does not take now.
        let _ = self.poll_send(context)?;
        Poll::Ready(Ok(accepted.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send_all(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A session that has failed sends its alert instead of `close_notify`.
        drop(self.session.close());
        ready!(self.poll_send(context))?;
        match ready!(Pin::new(&mut self.socket).poll_shutdown(context)) {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}
