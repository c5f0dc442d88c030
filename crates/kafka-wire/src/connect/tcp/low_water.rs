//! Uses `SO_RCVLOWAT` so that a large response wakes its reader once for many TCP segments.
//!
//! A mark for bytes that never arrive would hang the connection, so three rules limit it:
//!
//! - The mark is at most half of the highest one that the kernel accepts. Otherwise the sender
//!   could wait for room in the receive window while the reader waits for more bytes.
//! - Only reads over 16 KiB on streams from `Connect::connect_framed` have a mark. Such a read is
//!   for the body of a frame, whose length is known, so all its bytes will arrive.
//! - Under TLS, the mark is reduced by the part of a TLS record that has already been read.
//!
//! The crate `nix` sets the option without `unsafe`. Of the alternatives, `MSG_WAITALL` blocks the
//! thread, and io_uring would be a second I/O path to maintain.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use nix::sys::socket::{GetSockOpt, SetSockOpt};
use nix::{getsockopt_impl, setsockopt_impl, sockopt_impl};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::frame::READ_AHEAD;

/// The highest low-water mark: a large read wakes after this many bytes. The mark is lower if the
/// socket's receive buffer is small.
const MAX_MARK: usize = 512 << 10;

/// The receive window to request before the first mark is set; see [`reserve_window`].
const WINDOW: usize = 2 * MAX_MARK;

/// The mark is lowered for one read after each such interval. On a slow link, the reader could
/// otherwise time out although bytes are arriving.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

sockopt_impl!(
    /// `SO_RCVLOWAT`: the socket becomes readable when it holds this many bytes, or at end of
    /// stream.
    LowWaterMark,
    Both,
    libc::SOL_SOCKET,
    libc::SO_RCVLOWAT,
    i32
);

/// A [`TcpStream`] that is read by a [`FrameReader`](crate::frame::FrameReader), directly or
/// through TLS.
///
/// A broker sends a response of several megabytes as fast as the client reads it. A reader that
/// takes whatever has arrived wakes about twenty times per response, each time with a system call
/// and usually a context switch. A read of more than [`READ_AHEAD`] bytes is for a frame's body, so
/// all those bytes will arrive and the read can safely wait for many of them.
pub(super) struct LowWater {
    stream: TcpStream,
    mark: usize,
    /// The highest mark that this socket allows; `None` until the first large read.
    max_mark: Option<usize>,
    /// When a large read next returns whatever has arrived.
    next_progress: Option<Pin<Box<Sleep>>>,
}

impl LowWater {
    pub(super) const fn new(stream: TcpStream) -> Self {
        Self {
            stream,
            mark: 1,
            max_mark: None,
            next_progress: None,
        }
    }

    fn set_mark(&mut self, mark: usize) -> io::Result<()> {
        if mark == self.mark {
            return Ok(());
        }
        let max_mark = match self.max_mark {
            Some(max_mark) => max_mark,
            None => {
                self.mark = WINDOW;
                *self.max_mark.insert(reserve_window(&self.stream)? / 2)
            }
        };
        let mark = mark.min(max_mark);
        if mark == self.mark || max_mark == 0 {
            return Ok(());
        }
        // The cast is lossless, because the mark is at most `MAX_MARK`.
        LowWaterMark.set(&self.stream, &(mark as i32))?;
        self.mark = mark;
        Ok(())
    }

    fn is_progress_due(&mut self, context: &mut Context<'_>) -> bool {
        let timer = self
            .next_progress
            .get_or_insert_with(|| Box::pin(sleep(PROGRESS_INTERVAL)));
        timer.as_mut().poll(context).is_ready()
    }

    fn stream(self: Pin<&mut Self>) -> Pin<&mut TcpStream> {
        Pin::new(&mut self.get_mut().stream)
    }
}

/// Sets a mark of [`WINDOW`] and returns the mark that the kernel accepted. That is half of the
/// receive buffer, if the buffer has a fixed size and is too small. Returns 0 if the option is
/// unsupported; the reader then wakes for every segment.
///
/// When a mark exceeds the buffer, the kernel also clamps the receive window to the mark. A sender
/// that waits for room for a whole segment could then deadlock with a reader that waits for that
/// segment. The first mark is therefore twice as high as any that a reader waits for.
fn reserve_window(stream: &TcpStream) -> io::Result<usize> {
    if LowWaterMark.set(stream, &(WINDOW as i32)).is_err() {
        return Ok(0);
    }
    match LowWaterMark.get(stream) {
        Ok(width) => Ok(usize::try_from(width).unwrap_or(0)),
        Err(_) => {
            LowWaterMark.set(stream, &1)?;
            Ok(0)
        }
    }
}

/// The low-water mark for a read into `room` bytes.
fn mark(room: usize) -> usize {
    if room > READ_AHEAD {
        room.min(MAX_MARK)
    } else {
        1
    }
}

impl AsyncRead for LowWater {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let wanted = mark(buf.remaining());
        let is_due = wanted > 1 && self.is_progress_due(context);
        self.set_mark(if is_due { 1 } else { wanted })?;
        let read = ready!(self.as_mut().stream().poll_read(context, buf));
        if is_due {
            self.next_progress = None;
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for LowWater {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write(context, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write_vectored(context, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
