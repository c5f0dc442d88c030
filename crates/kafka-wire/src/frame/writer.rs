//! Writes frames: small ones from one buffer, and large ones from the caller's memory.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use kafka_types::Peer;
use tokio::io::AsyncWrite;

use super::HEAD;
use crate::connect::{Meter, Stay};
use crate::error::WireError;

/// The most parts in one vectored write.
const SLICES: usize = 256;
/// The most bytes that are joined for a stream without vectored writes. TLS would otherwise make a
/// record of each small part.
const JOINED_BYTES: usize = 64 << 10;

/// Writes frames, and completes them even if a write is cancelled: each [`flush`](Self::flush)
/// continues at the byte where the previous one stopped.
pub struct FrameWriter<W> {
    io: W,
    peer: Peer,
    queue: BytesMut,
    /// The bytes that follow `queue`. No part is empty.
    parts: VecDeque<Bytes>,
    part_bytes: usize,
    flushed: bool,
    pub(crate) meter: Option<Arc<dyn Meter>>,
    /// The number of bytes at the start of `queue` whose frames an earlier, cancelled flush has
    /// reported to the meter.
    metered: usize,
    /// The client's stay in the cluster that this connection leads to.
    pub(crate) stay: Option<Stay>,
}

/// Shows lengths in place of the data, which must not reach a log.
impl<W> std::fmt::Debug for FrameWriter<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FrameWriter")
            .field("queue", &self.queue.len())
            .field("parts", &self.parts.len())
            .finish_non_exhaustive()
    }
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    /// Creates a writer, which writes nothing before the first [`flush`](Self::flush).
    pub fn new(io: W, peer: Peer) -> Self {
        Self {
            io,
            peer,
            queue: BytesMut::new(),
            parts: VecDeque::new(),
            part_bytes: 0,
            flushed: true,
            meter: None,
            metered: 0,
            stay: None,
        }
    }

    /// The output buffer. The caller must append only whole frames.
    pub fn queue(&mut self) -> &mut BytesMut {
        self.flushed = false;
        &mut self.queue
    }

    /// Queues the frame that begins with `head`. The bytes of `rest` are written from where they
    /// are.
    pub(crate) fn push(&mut self, head: BytesMut, rest: Vec<Bytes>) {
        self.flushed = false;
        if rest.is_empty() && self.parts.is_empty() {
            return self.queue.unsplit(head);
        }
        let size = head.len() + rest.iter().map(Bytes::len).sum::<usize>();
        if let Some(meter) = &self.meter {
            meter.request(size);
        }
        self.part_bytes += size;
        self.parts.push_back(head.freeze());
        let non_empty = rest.into_iter().filter(|part| !part.is_empty());
        self.parts.extend(non_empty);
    }

    /// The bytes that the stream has not taken yet.
    pub(crate) fn unwritten(&self) -> usize {
        self.queue.len() + self.part_bytes
    }

    /// Whether the stream has taken everything that was queued.
    pub fn is_flushed(&self) -> bool {
        self.flushed
    }

    /// Writes the queue. Cancel safe: the future can be dropped and the call repeated.
    ///
    /// # Errors
    ///
    /// [`Lost`](WireError::Lost), or [`ShutDown`](WireError::ShutDown) after a failover. The
    /// connection is unusable afterwards.
    pub async fn flush(&mut self) -> Result<(), WireError> {
        poll_fn(|task| self.poll_flush(task)).await
    }

    /// Like [`flush`](Self::flush), without a future.
    #[doc(hidden)]
    #[inline]
    pub fn poll_flush(&mut self, task: &mut Context<'_>) -> Poll<Result<(), WireError>> {
        // A cluster that the client has left may respond again, and would then acknowledge records
        // that no consumer fetches.
        if self.stay.as_ref().is_some_and(Stay::has_ended) {
            let peer = self.peer.clone();
            return Poll::Ready(Err(WireError::ShutDown { peer }));
        }
        self.poll_write_queue(task)
            .map_err(|error| WireError::Lost {
                peer: self.peer.clone(),
                doing: "writing",
                source: Arc::new(error),
            })
    }

    fn meter_new_frames(&mut self) {
        let Some(meter) = &self.meter else { return };
        while let Some(mut head) = self.queue.get(self.metered..self.metered + HEAD) {
            let len = HEAD + head.get_u32() as usize;
            meter.request(len);
            self.metered += len;
        }
    }

    fn poll_write_queue(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.meter_new_frames();
        while self.queue.has_remaining() {
            // A vectored write would call `writev`, which takes a longer path through the kernel
            // than `send`.
            let count = ready!(Pin::new(&mut self.io).poll_write(task, &self.queue))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            match count == self.queue.len() {
                true => self.queue.clear(),
                false => self.queue.advance(count),
            }
            self.metered = self.metered.saturating_sub(count);
        }
        while !self.parts.is_empty() {
            let mut count = ready!(self.poll_write_parts(task))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.part_bytes -= count;
            while let Some(written) = self.parts.pop_front_if(|part| part.len() <= count) {
                count -= written.len();
            }
            if let Some(part) = self.parts.front_mut() {
                part.advance(count);
            }
        }
        ready!(Pin::new(&mut self.io).poll_flush(task))?;
        self.flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_write_parts(&mut self, task: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.io.is_write_vectored() {
            let slices = self.parts.iter().take(SLICES);
            let slices = Vec::from_iter(slices.map(|part| IoSlice::new(part)));
            return Pin::new(&mut self.io).poll_write_vectored(task, &slices);
        }
        let mut size = 0;
        let small = self.parts.iter().take_while(|part| {
            size += part.len();
            size <= JOINED_BYTES
        });
        if let count @ 2.. = small.count() {
            let joined = Vec::from_iter(self.parts.drain(..count)).concat();
            self.parts.push_front(joined.into());
        }
        Pin::new(&mut self.io).poll_write(task, &self.parts[0])
    }
}
