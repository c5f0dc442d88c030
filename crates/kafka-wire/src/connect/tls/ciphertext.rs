//! The bytes from the socket, which rustls decrypts in place.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use crate::connect::Stream;
use crate::frame::READ_AHEAD;

/// The buffer grows to this size on a connection that receives large responses.
const MAX_SIZE: usize = 256 << 10;

/// The most bytes of an incomplete message. A handshake message has at most 64 KiB, but its records
/// may be arbitrarily small.
const MAX_INCOMPLETE: usize = 128 << 10;

#[derive(Default)]
pub(super) struct Ciphertext {
    buffer: Vec<u8>,
    /// `buffer[start..end]` is unprocessed.
    start: usize,
    end: usize,
}

impl Ciphertext {
    pub(super) fn unprocessed(&mut self) -> &mut [u8] {
        &mut self.buffer[self.start..self.end]
    }

    pub(super) const fn discard(&mut self, count: usize) {
        self.start += count;
    }

    /// Reads more bytes, once all complete messages have been processed. Returns their number,
    /// which is 0 at the end of the stream.
    ///
    /// `expected` bytes of plaintext are certain to arrive. Only these make a read exceed
    /// [`READ_AHEAD`], because a framed stream may wait until a large read is filled.
    pub(super) fn poll_refill(
        &mut self,
        context: &mut Context<'_>,
        socket: &mut Stream,
        expected: usize,
    ) -> Poll<io::Result<usize>> {
        let held = self.end - self.start;
        if held > MAX_INCOMPLETE {
            let text =
                format!("TLS: the broker sent a message of more than {MAX_INCOMPLETE} bytes");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, text)));
        }
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.start = 0;
            self.end = held;
        }
        // Encryption never shortens the plaintext, so its ciphertext has at least `expected` bytes,
        // including those held.
        let limit = expected.clamp(held + READ_AHEAD, MAX_SIZE);
        if self.buffer.len() < limit {
            self.buffer.resize(limit.next_power_of_two(), 0);
        }
        let mut room = ReadBuf::new(&mut self.buffer[held..limit]);
        ready!(Pin::new(socket).poll_read(context, &mut room))?;
        self.end += room.filled().len();
        Poll::Ready(Ok(self.end - held))
    }
}
