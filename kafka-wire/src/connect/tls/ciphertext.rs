//! The read buffer between the socket and rustls, which by itself makes a system call per 4 KiB.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::connect::Stream;
use crate::frame::READ_AHEAD;

/// The buffer grows to this size on a connection that receives large responses.
const MAX_READ: usize = 256 << 10;

/// Reads more than [`READ_AHEAD`] only if it is certain to arrive, because a framed stream may wait until a large read is filled.
pub(super) struct Ciphertext {
    stream: Stream,
    buffer: Vec<u8>,
    /// `buffer[start..end]` is unread.
    start: usize,
    end: usize,
    /// Bytes that are certain to arrive if the buffer runs empty now.
    pub(super) expected: usize,
}

impl Ciphertext {
    pub(super) const fn new(stream: Stream) -> Self {
        Self {
            stream,
            buffer: Vec::new(),
            start: 0,
            end: 0,
            expected: 0,
        }
    }

    fn poll_refill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let size = self.expected.clamp(READ_AHEAD, MAX_READ);
        if self.buffer.len() < size {
            self.buffer = vec![0; size.next_power_of_two()];
        }
        let mut room = ReadBuf::new(&mut self.buffer[..size]);
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut room))?;
        (self.start, self.end) = (0, room.filled().len());
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Ciphertext {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.start == self.end {
            ready!(self.poll_refill(context))?;
        }
        let count = buf.remaining().min(self.end - self.start);
        buf.put_slice(&self.buffer[self.start..][..count]);
        self.start += count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Ciphertext {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
