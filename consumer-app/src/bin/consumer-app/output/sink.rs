//! An output buffer that is written in large blocks, and flushed when its oldest bytes have waited
//! long enough.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use super::LONGEST_WAIT;

/// Whether the other end of the output is still open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(crate) enum Reader {
    /// No write has found the pipe closed.
    Listening,
    /// The pipe is closed, so further output is discarded.
    Gone,
}

#[derive(Debug)]
pub(super) struct Sink<W> {
    output: W,
    buffer: Vec<u8>,
    reader: Reader,
    /// Whether the output has received bytes since its last flush.
    is_output_dirty: bool,
    has_grown_since_poll: bool,
    waiting_since: Option<Instant>,
}

/// The size of a write. It makes the cost of system calls negligible beside that of formatting.
const BLOCK_BYTES: usize = 64 * 1024;

impl<W: Write> Sink<W> {
    pub(super) fn new(output: W) -> Self {
        Self {
            output,
            buffer: Vec::with_capacity(2 * BLOCK_BYTES),
            reader: Reader::Listening,
            is_output_dirty: false,
            has_grown_since_poll: false,
            waiting_since: None,
        }
    }

    pub(super) fn reader(&self) -> Reader {
        self.reader
    }

    /// The buffer to append to. Call [`appended`](Self::appended) afterwards.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// The time left until a flush is due; `None` if nothing is unflushed.
    pub(super) fn longest_wait_left(&self, now: Instant) -> Option<Duration> {
        let waited = self
            .waiting_since
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
        self.has_waiting()
            .then(|| LONGEST_WAIT.saturating_sub(waited))
    }

    fn has_waiting(&self) -> bool {
        self.is_output_dirty || !self.buffer.is_empty()
    }

    /// Writes the buffer if it is full. Call it after appending a whole record.
    pub(super) fn appended(&mut self) -> io::Result<Reader> {
        self.has_grown_since_poll = true;
        if self.buffer.len() >= BLOCK_BYTES || self.reader == Reader::Gone {
            self.write_block()
        } else {
            Ok(self.reader)
        }
    }

    pub(super) fn polled(&mut self, now: Instant) -> io::Result<Reader> {
        let is_idle = !std::mem::take(&mut self.has_grown_since_poll);
        if !self.has_waiting() {
            return Ok(self.reader);
        }
        let since = *self.waiting_since.get_or_insert(now);
        if is_idle || now.saturating_duration_since(since) >= LONGEST_WAIT {
            self.flush()
        } else {
            Ok(self.reader)
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<Reader> {
        self.waiting_since = None;
        if self.write_block()? == Reader::Gone {
            return Ok(Reader::Gone);
        }
        self.is_output_dirty = false;
        let result = self.output.flush();
        self.detect_closed_pipe(result)
    }

    fn write_block(&mut self) -> io::Result<Reader> {
        let result = match self.reader {
            Reader::Listening => self.output.write_all(&self.buffer),
            Reader::Gone => Ok(()),
        };
        self.buffer.clear();
        self.is_output_dirty = true;
        self.detect_closed_pipe(result)
    }

    fn detect_closed_pipe(&mut self, result: io::Result<()>) -> io::Result<Reader> {
        match result {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.reader = Reader::Gone,
            result => result?,
        }
        if self.reader == Reader::Gone {
            self.is_output_dirty = false;
        }
        Ok(self.reader)
    }
}
