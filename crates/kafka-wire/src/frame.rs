//! Reads and writes frames: a four-byte length, followed by that many bytes.
//!
//! All futures here are cancel safe. The reader and the writer keep their progress in their own
//! fields, so a future can be dropped at any await and the method called again without losing or
//! repeating a byte.
//!
//! The reader also limits the size of a response, and recognizes a port that speaks another
//! protocol.

#[cfg(test)]
mod tests;
mod writer;

pub use self::writer::FrameWriter;
use super::connect::{Meter, Probation};
use super::error::WireError;
use bytes::{Buf, BufMut};
use kafka_protocol::messages::ApiKey;
use kafka_types::Peer;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

/// The size of a frame's length prefix.
const HEAD: usize = 4;
/// The minimum size of a body, since every response begins with a correlation id.
const MIN_BODY: usize = 4;
/// The size of the read-ahead buffer. A typical response without records fits, and so costs one
/// system call.
pub(crate) const READ_AHEAD: usize = 16 * 1024;

/// A response body that is still arriving.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartialBody {
    /// The bytes that have arrived.
    pub received: usize,
    /// The bytes of the whole body.
    pub size: usize,
}

impl PartialBody {
    /// The cause for a health check, if the body has been arriving for much longer than requests
    /// are sized for.
    pub fn overdue(self, peer: &Peer, api: ApiKey, after: Duration) -> Option<WireError> {
        const OVERDUE: Duration = Duration::from_secs(20);
        (after >= OVERDUE).then(|| self.slow(peer, api, after))
    }

    /// The error that describes the body's progress, `after` its first bytes.
    pub fn slow(self, peer: &Peer, api: ApiKey, after: Duration) -> WireError {
        let Self { received, size } = self;
        WireError::SlowResponse {
            peer: peer.clone(),
            api,
            received,
            size,
            after,
        }
    }
}

/// Reads frames.
///
/// The length and the body are read in separate steps, because the caller may have to wait for
/// memory for the body.
///
/// ```
/// # use kafka_wire::{Address, Peer, frame::FrameReader};
/// # let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
/// # runtime.block_on(async {
/// # let peer = Peer { node: Some(1), address: Address::new("localhost", 9092) };
/// let stream: &[u8] = &[0, 0, 0, 5, 1, 2, 3, 4, 5];
/// let mut reader = FrameReader::new(stream, peer, 1024);
/// let len = reader.read_len().await?;
/// let mut body = Vec::with_capacity(len);
/// reader.read_body_into(&mut body).await?;
/// assert_eq!(body, [1, 2, 3, 4, 5]);
/// # Ok::<(), kafka_wire::WireError>(())
/// # }).unwrap();
/// ```
pub struct FrameReader<R> {
    io: R,
    peer: Peer,
    max_len: usize,
    /// The read-ahead buffer; `ahead[start..end]` is not yet consumed.
    ahead: Box<[u8]>,
    start: usize,
    end: usize,
    /// The number of bytes of the current body that the caller has not yet received.
    body_left: usize,
    body_len: usize,
    /// Whether the next frame is the connection's first.
    is_first_frame: bool,
    /// The probation of the dialed address, which passes when the next frame begins.
    pub(super) probation: Option<Probation>,
    pub(super) meter: Option<Arc<dyn Meter>>,
}

/// Omits the bytes that were read ahead, which may be record data.
impl<R> std::fmt::Debug for FrameReader<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FrameReader").finish_non_exhaustive()
    }
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader that rejects bodies longer than `max_len`. The protocol's maximum, 2^31 -
    /// 1, leaves the limit to the caller, which sees each length before any memory is allocated.
    pub fn new(io: R, peer: Peer, max_len: usize) -> Self {
        Self {
            io,
            peer,
            max_len,
            ahead: vec![0; READ_AHEAD].into_boxed_slice(),
            start: 0,
            end: 0,
            body_left: 0,
            body_len: 0,
            is_first_frame: true,
            probation: None,
            meter: None,
        }
    }

    /// Waits for the next frame and returns the length of its body, at least 4 bytes. Until that
    /// body has been read, further calls return its remaining length.
    ///
    /// # Errors
    ///
    /// [`Closed`](WireError::Closed) at the end of the stream,
    /// [`FrameLength`](WireError::FrameLength) for an invalid length, and
    /// [`HttpServer`](WireError::HttpServer) or [`TlsServer`](WireError::TlsServer) if the peer
    /// uses one of those protocols. The connection is unusable after any error.
    pub async fn read_len(&mut self) -> Result<usize, WireError> {
        poll_fn(|task| self.poll_len(task)).await
    }

    /// Like [`read_len`](Self::read_len), without a future.
    #[doc(hidden)]
    #[inline]
    pub fn poll_len(&mut self, task: &mut Context<'_>) -> Poll<Result<usize, WireError>> {
        if self.body_left > 0 {
            return Poll::Ready(Ok(self.body_left));
        }
        while self.end - self.start < HEAD {
            if self.start < self.end {
                self.ahead.copy_within(self.start..self.end, 0);
            }
            self.end -= self.start;
            self.start = 0;
            let mut room = ReadBuf::new(&mut self.ahead[self.end..]);
            let read = ready!(Pin::new(&mut self.io).poll_read(task, &mut room));
            let read = read.map(|()| room.filled().len());
            match read.map_err(|error| self.lost(error))? {
                0 if self.end == 0 => {
                    let peer = self.peer.clone();
                    return Poll::Ready(Err(WireError::Closed { peer }));
                }
                0 => return Poll::Ready(Err(self.truncated(HEAD - self.end, HEAD))),
                count => self.end += count,
            }
        }
        let claimed = (&self.ahead[self.start..self.end]).get_i32();
        self.body_len = self.checked_len(claimed)?;
        self.body_left = self.body_len;
        self.start += HEAD;
        self.is_first_frame = false;
        if let Some(probation) = self.probation.take() {
            probation.pass();
        }
        if let Some(meter) = &self.meter {
            meter.response(HEAD + self.body_len);
        }
        Poll::Ready(Ok(self.body_len))
    }

    /// Returns the rest of the current body without waiting, if all of it is already in the
    /// read-ahead buffer.
    #[doc(alias = "take_buffered_body")]
    pub fn take_body_at_hand(&mut self) -> Option<&[u8]> {
        if self.end - self.start < self.body_left {
            return None;
        }
        let body = self.start..self.start + self.body_left;
        self.start = body.end;
        self.body_left = 0;
        Some(&self.ahead[body])
    }

    /// Appends the rest of the current body to `buf`. A large body is read directly into the spare
    /// capacity. If that is too small, `buf` grows as bytes arrive, never by the declared length.
    ///
    /// # Errors
    ///
    /// [`Truncated`](WireError::Truncated) if the stream ends inside the body.
    /// [`Lost`](WireError::Lost) if reading fails, or if `buf` is too small and cannot grow.
    pub async fn read_body_into<B: BufMut>(&mut self, buf: &mut B) -> Result<(), WireError> {
        if buf.remaining_mut() < self.body_left {
            let text = format!("no room for a body of {} bytes", self.body_left);
            return Err(self.lost(io::Error::new(io::ErrorKind::InvalidInput, text)));
        }
        loop {
            let ready = self.body_left.min(self.end - self.start);
            buf.put_slice(&self.ahead[self.start..self.start + ready]);
            self.start += ready;
            self.body_left -= ready;
            if self.body_left == 0 {
                return Ok(());
            }
            if self.body_left < READ_AHEAD {
                // A read with room to spare shows Tokio that the socket is drained, which saves a
                // read that fails with EAGAIN.
                let read = self.io.read(&mut self.ahead).await;
                self.end = self.received(read)?;
                self.start = 0;
            } else {
                let mut rest = (&mut *buf).limit(self.body_left);
                let read = self.io.read_buf(&mut rest).await;
                self.body_left -= self.received(read)?;
            }
        }
    }

    /// Reads and discards the rest of the current body.
    ///
    /// # Errors
    ///
    /// As [`read_body_into`](Self::read_body_into).
    pub async fn discard_body(&mut self) -> Result<(), WireError> {
        let ready = self.body_left.min(self.end - self.start);
        self.start += ready;
        self.body_left -= ready;
        while self.body_left > 0 {
            let most = self.body_left.min(self.ahead.len());
            let read = self.io.read(&mut self.ahead[..most]).await;
            self.body_left -= self.received(read)?;
        }
        Ok(())
    }

    /// How much of the current body has arrived; `None` between frames.
    #[doc(hidden)]
    pub fn partial_body(&self) -> Option<PartialBody> {
        (self.body_left > 0).then(|| PartialBody {
            received: self.body_len - self.body_left,
            size: self.body_len,
        })
    }

    /// Like [`read_body_into`](Self::read_body_into), but also returns when a part of the body has
    /// arrived and the rest has not.
    #[doc(hidden)]
    pub async fn read_part_into<B: BufMut>(
        &mut self,
        buf: &mut B,
    ) -> Result<Option<PartialBody>, WireError> {
        let missing = self.body_left;
        poll_fn(|task| {
            let read = pin!(self.read_body_into(buf)).poll(task);
            match read {
                Poll::Pending if self.body_left < missing => Poll::Ready(Ok(self.partial_body())),
                read => read.map_ok(|()| None),
            }
        })
        .await
    }

    /// The broker that sends the frames.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    fn received(&self, read: io::Result<usize>) -> Result<usize, WireError> {
        match read.map_err(|error| self.lost(error))? {
            0 => Err(self.truncated(self.body_left, self.body_len)),
            count => Ok(count),
        }
    }

    fn checked_len(&self, claimed: i32) -> Result<usize, WireError> {
        if let Some(error) = self.detect_other_protocol(claimed.to_be_bytes()) {
            return Err(error);
        }
        match usize::try_from(claimed) {
            Ok(len) if (MIN_BODY..=self.max_len).contains(&len) => Ok(len),
            _ => Err(WireError::FrameLength {
                peer: self.peer.clone(),
                claimed,
                limit: self.max_len,
            }),
        }
    }

    /// Recognizes an HTTP or TLS server by its first bytes. As a length they would exceed 350 MB,
    /// which no broker's first response does.
    fn detect_other_protocol(&self, first: [u8; HEAD]) -> Option<WireError> {
        /// A TLS record begins with its type, here alert or handshake, and the major version.
        const TLS: [[u8; 2]; 2] = [[0x15, 0x03], [0x16, 0x03]];
        let peer = self.is_first_frame.then(|| self.peer.clone())?;
        match first {
            first if first == *b"HTTP" => Some(WireError::HttpServer { peer }),
            [kind, major, ..] if TLS.contains(&[kind, major]) => {
                Some(WireError::TlsServer { peer })
            }
            _ => None,
        }
    }

    #[cold]
    fn lost(&self, source: io::Error) -> WireError {
        WireError::Lost {
            peer: self.peer.clone(),
            doing: "reading",
            source: Arc::new(source),
        }
    }

    #[cold]
    fn truncated(&self, missing: usize, of: usize) -> WireError {
        WireError::Truncated {
            peer: self.peer.clone(),
            missing,
            of,
        }
    }
}
