//! The task that owns a control connection. It decides when to re-authenticate, and which error a
//! close or a timeout causes.

use crate::connection::{Connection, Reader, Writer};
use crate::error::WireError;
use crate::frame::{FrameReader, PartialBody};
use crate::header;
use crate::sasl::Authenticator;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

/// A pending request, with the callback for its response.
pub(super) struct Call {
    /// The encoded request, including its length.
    pub(super) frame: (BytesMut, Vec<Bytes>),
    pub(super) size: usize,
    pub(super) timeout_start: TimeoutStart,
    pub(super) correlation_id: i32,
    pub(super) api: &'static str,
    pub(super) deadline: Instant,
    /// The timeout from which `deadline` was computed, for the error message.
    pub(super) limit: Duration,
    /// Receives the response without its correlation id, or the connection's error. It returns the
    /// response's throttle time, or an error that ends the connection.
    pub(super) finish: Finish,
}

/// From when a call's timeout counts, until its response begins to arrive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeoutStart {
    SinceCall,
    /// Since the oldest pending request has last advanced, or a throttle has ended.
    SinceProgress,
}

type Finish = Box<dyn FnOnce(Result<Bytes, WireError>) -> Result<Duration, WireError> + Send>;

/// Owns a connection until it fails or the last client is dropped.
pub(super) async fn run(
    opened: Connection,
    mut calls: mpsc::UnboundedReceiver<Call>,
    failed: watch::Sender<Option<WireError>>,
) {
    let mut connection = ConnectionTask {
        reader: opened.reader,
        writer: opened.writer,
        authenticator: opened.authenticator,
        authenticate_at: opened.authenticate_at,
        held: None,
        has_responded: false,
        waiting: VecDeque::new(),
        throttled_until: Instant::now(),
        response: Vec::new(),
    };
    let Err(error) = connection.serve(&mut calls).await else {
        return;
    };
    let error = connection.explain_close(error);
    tracing::debug!(target: "session_actor::wire::control::task", peer = %connection.reader.peer(), %error, "control connection ended");
    let waiting = connection.waiting.into_iter().chain(connection.held);
    // Publish the failure first, so that a caller whose call fails also sees the client as failed.
    failed.send_replace(Some(error.clone()));
    calls.close();
    for call in waiting {
        let _ = (call.finish)(Err(error.clone()));
    }
    while let Some(call) = calls.recv().await {
        let _ = (call.finish)(Err(error.clone()));
    }
}

struct ConnectionTask {
    reader: Reader,
    writer: Writer,
    authenticator: Option<Authenticator>,
    /// The time after which the connection must re-authenticate before its next request (KIP-368).
    authenticate_at: Option<Instant>,
    /// A call that arrived after `authenticate_at`. It is sent once the calls in flight have
    /// completed and the connection has re-authenticated.
    held: Option<Call>,
    /// Whether any call has received a response, which shows that the listener serves this client.
    has_responded: bool,
    /// The calls in flight, in request order, which is also the order of the responses.
    waiting: VecDeque<Call>,
    /// The broker reads no request before this time (KIP-219).
    throttled_until: Instant,
    /// The bytes of the next response that have arrived so far.
    response: Vec<u8>,
}

impl ConnectionTask {
    /// Serves calls until the last client is dropped. Every `select!` branch keeps its progress
    /// outside its future, so cancelling a branch loses nothing.
    async fn serve(&mut self, calls: &mut mpsc::UnboundedReceiver<Call>) -> Result<(), WireError> {
        // The timer is not moved for each call. It fires no later than the next deadline, and is
        // then set again.
        let mut timer = pin!(sleep_until(Instant::now()));
        let mut is_armed = false;
        loop {
            if self.held.is_some() && self.waiting.is_empty() {
                self.authenticate().await?;
            }
            let next_deadline = self.pending().map(|call| call.deadline).min();
            if let Some(deadline) = next_deadline
                && (!is_armed || deadline < timer.deadline())
            {
                timer.as_mut().reset(deadline);
                is_armed = true;
            }
            let is_writing = !self.writer.is_flushed();
            tokio::select! {
                // Reading has priority, so a response that has arrived never times out.
                biased;
                read = read_response(&mut self.reader, &mut self.response) => {
                    if read?.is_some() {
                        // A response that is still arriving has not timed out, and neither have the
                        // calls behind it.
                        self.extend_deadlines(|_| true);
                        continue;
                    }
                    let response = std::mem::take(&mut self.response);
                    self.handle_response(response.into())?;
                }
                call = calls.recv(), if self.held.is_none() => match call {
                    Some(call) if self.must_reauthenticate() => self.held = Some(call),
                    Some(call) => self.send(call),
                    None => return Ok(()),
                },
                written = write_some(&mut self.writer), if is_writing => {
                    if written? > self.waiting.iter().skip(1).map(|call| call.size).sum() {
                        self.extend_deadlines(|call| {
                            call.timeout_start == TimeoutStart::SinceProgress
                        });
                    }
                }
                () = &mut timer, if is_armed => {
                    if next_deadline.is_some_and(|deadline| deadline <= timer.deadline()) {
                        return Err(self.timeout_error());
                    }
                    is_armed = false;
                }
            }
        }
    }

    fn send(&mut self, mut call: Call) {
        let (head, rest) = std::mem::take(&mut call.frame);
        self.writer.push(head, rest);
        if call.timeout_start == TimeoutStart::SinceProgress {
            let after_throttle = self.throttled_until.checked_add(call.limit);
            call.deadline = call.deadline.max(after_throttle.unwrap_or(call.deadline));
        }
        self.waiting.push_back(call);
    }

    /// Whether the connection must re-authenticate before it sends another request.
    fn must_reauthenticate(&self) -> bool {
        self.authenticate_at.is_some_and(|at| at <= Instant::now())
    }

    /// Re-authenticates within the held call's deadline, and then sends that call.
    async fn authenticate(&mut self) -> Result<(), WireError> {
        if let (Some(authenticator), Some(held)) = (&self.authenticator, &self.held) {
            let reader = &mut self.reader;
            let writer = &mut self.writer;
            let authenticated = timeout_at(held.deadline, async {
                authenticator.begin(writer);
                writer.flush().await?;
                authenticator.finish(reader, writer).await
            });
            match authenticated.await {
                Ok(until) => self.authenticate_at = until?,
                Err(_) => return Err(self.timeout_error()),
            }
        }
        if let Some(call) = self.held.take() {
            self.send(call);
        }
        Ok(())
    }

    fn extend_deadlines(&mut self, is_extended: fn(&Call) -> bool) {
        for call in self
            .waiting
            .iter_mut()
            .chain(&mut self.held)
            .filter(|call| is_extended(call))
        {
            call.deadline = Instant::now()
                .max(self.throttled_until)
                .checked_add(call.limit)
                .unwrap_or(call.deadline);
        }
    }

    fn pending(&self) -> impl Iterator<Item = &Call> {
        self.waiting.iter().chain(&self.held)
    }

    fn handle_response(&mut self, mut response: Bytes) -> Result<(), WireError> {
        let got = header::take_correlation_id(&mut response);
        let expected = self.waiting.front().map(|call| call.correlation_id);
        match self.waiting.pop_front() {
            Some(call) if got == expected => {
                self.has_responded = true;
                let throttle = (call.finish)(Ok(response))?;
                if !throttle.is_zero() {
                    self.throttled_until = Instant::now() + throttle;
                }
                self.extend_deadlines(|call| call.timeout_start == TimeoutStart::SinceProgress);
                Ok(())
            }
            mismatched => {
                // Put the call back, so that it receives the connection's error with the others.
                self.waiting.extend(mismatched);
                Err(WireError::Correlation {
                    peer: self.reader.peer().clone(),
                    expected,
                    got: got.unwrap_or_default(),
                })
            }
        }
    }

    /// Recognizes a disconnect at the first request. A SASL listener responds to ApiVersions
    /// without authentication, and then disconnects at any other request.
    fn explain_close(&self, error: WireError) -> WireError {
        match (error, self.waiting.front()) {
            (WireError::Closed { peer }, Some(first)) if !self.has_responded => {
                let to = first.api;
                WireError::ClosedAtOnce { peer, to }
            }
            (error, _) => error,
        }
    }

    fn timeout_error(&self) -> WireError {
        let late = self.pending().min_by_key(|call| call.deadline);
        WireError::Timeout {
            peer: self.reader.peer().clone(),
            what: late.map_or("nothing", |call| call.api),
            after: late.map_or(Duration::ZERO, |call| call.limit),
        }
    }
}

/// Completes when the stream has taken some of the queued bytes. Returns how many were queued
/// before.
async fn write_some(writer: &mut Writer) -> Result<usize, WireError> {
    let before = writer.unwritten();
    poll_fn(|task| match writer.poll_flush(task) {
        Poll::Pending if writer.unwritten() < before => Poll::Ready(Ok(before)),
        flushed => flushed.map_ok(|()| before),
    })
    .await
}

async fn read_response<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    response: &mut Vec<u8>,
) -> Result<Option<PartialBody>, WireError> {
    /// The most bytes to allocate for a declared length before they arrive.
    const MAX_PREALLOCATION: usize = 64 * 1024;
    let len = reader.read_len().await?;
    if response.capacity() == 0 {
        response.reserve_exact(len.min(MAX_PREALLOCATION));
    }
    reader.read_part_into(response).await
}
