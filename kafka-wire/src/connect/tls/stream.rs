//! The TLS stream after the handshake.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::client;

use super::ciphertext::Ciphertext;
use super::client_keys::Withheld;
use super::explain;
use crate::frame::READ_AHEAD;

/// The most plaintext in one TLS record (RFC 8446, section 5.1).
const MAX_RECORD: usize = 1 << 14;

/// A TLS stream whose errors name the remedy. In TLS 1.3 the client finishes its handshake before the broker has
/// checked the client certificate, so a rejection appears only here (RFC 8446, section 4.4.2.4).
pub(super) struct TlsStream {
    pub(super) inner: client::TlsStream<Ciphertext>,
    pub(super) withheld: Option<Withheld>,
    /// Whether a read of more than [`READ_AHEAD`] bytes is always for a frame's body, so that all those bytes will
    /// arrive.
    pub(super) framed: bool,
}

impl TlsStream {
    /// Reads one record of a body that will fill `buf`.
    fn poll_read_body(
        &mut self,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // rustls reads only when it has no plaintext, so it holds less than one record. Encryption never shortens the rest.
        self.inner.get_mut().0.expected = buf.remaining().saturating_sub(MAX_RECORD);
        let read = Pin::new(&mut self.inner)
            .poll_fill_buf(context)
            .map_ok(|plaintext| {
                let count = plaintext.len().min(buf.remaining());
                buf.put_slice(&plaintext[..count]);
                count
            });
        self.inner.get_mut().0.expected = 0;
        read.map_ok(|count| Pin::new(&mut self.inner).consume(count))
    }

    fn explain(&self, error: io::Error) -> io::Error {
        explain::rustls_error(error, self.withheld.as_ref())
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = if self.framed && buf.remaining() > READ_AHEAD {
            ready!(self.poll_read_body(context, buf))
        } else {
            ready!(Pin::new(&mut self.inner).poll_read(context, buf))
        };
        Poll::Ready(match read {
            // A killed broker sends no `close_notify`. Frames carry their length, so truncation is still detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            read => read.map_err(|error| self.explain(error)),
        })
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(context, buf);
        written.map_err(|error| self.explain(error))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(context);
        flushed.map_err(|error| self.explain(error))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
