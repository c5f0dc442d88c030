use crate::connection::{Connection, Reader, Writer};
use crate::error::WireError;
use crate::frame::FrameReader;
use crate::header;
use crate::sasl::Authenticator;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

/// A request on its way, and what becomes of its answer.
pub(super) struct Call {
    /// The whole frame.
    pub(super) frame: BytesMut,
    pub(super) correlation_id: i32,
    pub(super) api: &'static str,
    pub(super) deadline: Instant,
    /// What the deadline was made of.
    pub(super) limit: Duration,
    /// Told the answer, without its correlation id, or why there is none. Its own error is one of the connection.
    pub(super) finish: Finish,
}

type Finish = Box<dyn FnOnce(Result<Bytes, WireError>) -> Result<(), WireError> + Send>;

/// Owns a connection until it fails or nobody can call any more.
pub(super) async fn run(
    opened: Connection,
    mut calls: mpsc::UnboundedReceiver<Call>,
    failed: watch::Sender<Option<WireError>>,
) {
    let mut connection = Owned {
        reader: opened.reader,
        writer: opened.writer,
        authenticator: opened.authenticator,
        authenticate_at: opened.authenticate_at,
        held: None,
        has_answered: false,
        waiting: VecDeque::new(),
        answer: Vec::new(),
    };
    let Err(error) = connection.serve(&mut calls).await else {
        return;
    };
    let error = connection.explained(error);
    tracing::debug!(target: "session_actor::wire::control::task", peer = %connection.reader.peer(), %error, "control connection ended");
    let waiting = connection.waiting.into_iter().chain(connection.held);
    // told first, so that whoever learns of a failed call finds the client failed
    failed.send_replace(Some(error.clone()));
    calls.close();
    for call in waiting {
        let _ = (call.finish)(Err(error.clone()));
    }
    while let Some(call) = calls.recv().await {
        let _ = (call.finish)(Err(error.clone()));
    }
}

struct Owned {
    reader: Reader,
    writer: Writer,
    authenticator: Option<Authenticator>,
    /// From then on nothing may be asked before the broker was told anew who we are (KIP-368).
    authenticate_at: Option<Instant>,
    /// Came after that time. It goes out when the others are answered and the broker knows us again.
    held: Option<Call>,
    /// Anything, so it is a broker that serves us.
    has_answered: bool,
    /// In the order of the requests, which is that of the answers.
    waiting: VecDeque<Call>,
    /// As much of the next answer as has come.
    answer: Vec<u8>,
}

impl Owned {
    /// Returns when nobody can call any more. Every branch keeps its progress outside of its future, so none loses anything
    /// when another one is ready first.
    async fn serve(&mut self, calls: &mut mpsc::UnboundedReceiver<Call>) -> Result<(), WireError> {
        loop {
            if self.held.is_some() && self.waiting.is_empty() {
                self.authenticate().await?;
            }
            let next_deadline = self.unanswered().map(|call| call.deadline).min();
            tokio::select! {
                // in this order when several are ready: what has come is never late
                biased;
                read = read_answer(&mut self.reader, &mut self.answer) => {
                    read?;
                    let answer = std::mem::take(&mut self.answer);
                    self.answered(answer.into())?;
                }
                call = calls.recv(), if self.held.is_none() => match call {
                    Some(call) if self.is_doubted() => self.held = Some(call),
                    Some(call) => self.send(call),
                    None => return Ok(()),
                },
                flushed = self.writer.flush(), if !self.writer.is_flushed() => flushed?,
                () = wait_until(next_deadline) => return Err(self.late()),
            }
        }
    }

    fn send(&mut self, mut call: Call) {
        self.writer.queue().extend_from_slice(&call.frame);
        call.frame = BytesMut::new();
        self.waiting.push_back(call);
    }

    /// Whether the broker must be told who we are before it is asked anything else.
    fn is_doubted(&self) -> bool {
        self.authenticate_at.is_some_and(|at| at <= Instant::now())
    }

    /// Tells it, in the time that the call has which waits for it, and sends that call.
    async fn authenticate(&mut self) -> Result<(), WireError> {
        if let (Some(authenticator), Some(held)) = (&self.authenticator, &self.held) {
            let (reader, writer) = (&mut self.reader, &mut self.writer);
            let authenticated = timeout_at(held.deadline, async {
                authenticator.begin(writer);
                writer.flush().await?;
                authenticator.finish(reader, writer).await
            });
            match authenticated.await {
                Ok(until) => self.authenticate_at = until?,
                Err(_) => return Err(self.late()),
            }
        }
        if let Some(call) = self.held.take() {
            self.send(call);
        }
        Ok(())
    }

    fn unanswered(&self) -> impl Iterator<Item = &Call> {
        self.waiting.iter().chain(&self.held)
    }

    fn answered(&mut self, mut answer: Bytes) -> Result<(), WireError> {
        let got = header::take_correlation_id(&mut answer);
        let expected = self.waiting.front().map(|call| call.correlation_id);
        match self.waiting.pop_front() {
            Some(call) if got == expected => {
                self.has_answered = true;
                (call.finish)(Ok(answer))
            }
            unanswered => {
                // it waits like the others for the error that ends them all
                self.waiting.extend(unanswered);
                Err(WireError::Correlation {
                    peer: self.reader.peer().clone(),
                    expected,
                    got: got.unwrap_or_default(),
                })
            }
        }
    }

    /// A listener that wants to know who we are tells its versions to anybody, and closes at the next request.
    fn explained(&self, error: WireError) -> WireError {
        match (error, self.waiting.front()) {
            (WireError::Closed { peer }, Some(first)) if !self.has_answered => {
                let to = first.api;
                WireError::ClosedAtOnce { peer, to }
            }
            (error, _) => error,
        }
    }

    fn late(&self) -> WireError {
        let late = self.unanswered().min_by_key(|call| call.deadline);
        WireError::Timeout {
            peer: self.reader.peer().clone(),
            what: late.map_or("nothing", |call| call.api),
            after: late.map_or(Duration::ZERO, |call| call.limit),
        }
    }
}

async fn read_answer<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    answer: &mut Vec<u8>,
) -> Result<(), WireError> {
    /// Most bytes that are set aside on the word of a length alone.
    const TRUSTED: usize = 64 * 1024;
    let len = reader.read_len().await?;
    if answer.capacity() == 0 {
        answer.reserve_exact(len.min(TRUSTED));
    }
    reader.read_body_into(answer).await
}

async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
