//! What is read and written once the handshake is done.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio_rustls::client;

use super::client_keys::Withheld;
use super::explain;
use crate::connect::Stream;

/// A stream whose errors say what to do. With TLS 1.3 a broker that does not like our certificate says so only here, since the handshake
/// is over for us before it has looked (RFC 8446, section 4.4.2.4).
pub(super) struct TlsStream {
    pub(super) inner: client::TlsStream<BufReader<Stream>>,
    pub(super) withheld: Option<Withheld>,
}

impl TlsStream {
    fn explain(&self, error: io::Error) -> io::Error {
        explain::later(error, self.withheld.as_ref())
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.inner).poll_read(context, buf));
        Poll::Ready(match read {
            // a broker that was killed says no goodbye; frames say their length, so nothing can be cut off unseen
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
