//! The connections of a process to the brokers, in memory. They can be cut or held up.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use consumer_app::connect::{Connect, ConnectFuture, Stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::members::Process;

/// After this time, TCP's keepalive ends a silent connection. Only a JoinGroup request waits for
/// longer.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(35);

/// What happens to the bytes during an interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// They arrive afterwards, as when TCP retransmits them.
    Delayed,
    /// A connection that is used meanwhile stays silent, until [`KEEPALIVE`] has passed.
    Dropped,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Interruption {
    /// `None` stands for all brokers.
    pub(super) node: Option<i32>,
    pub(super) loss: Loss,
    pub(super) until: Instant,
}

/// A process's latest interruption.
#[derive(Clone, Default)]
pub(super) struct Interruptions(Arc<Mutex<Option<Interruption>>>);

impl Interruptions {
    pub(super) fn begin(&self, interruption: Interruption) {
        *self.0.lock().unwrap() = Some(interruption);
    }

    fn of(&self, node: i32) -> Option<Interruption> {
        let latest = *self.0.lock().unwrap();
        latest.filter(|it| it.node.is_none_or(|own| own == node) && Instant::now() < it.until)
    }
}

/// Connects a process to the broker, until it has ended.
pub(super) struct Network(pub(super) Weak<Process>);

impl Connect for Network {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let refused = io::ErrorKind::ConnectionRefused;
            let process = self.0.upgrade().filter(|it| !it.has_ended());
            let process = process.ok_or(refused)?;
            let (broker, interruptions) = (&process.world.broker, process.interruptions.clone());
            let node = broker.node_at(host, port).ok_or(refused)?;
            while let Some(interruption) = interruptions.of(node) {
                sleep_until(interruption.until).await;
            }
            Ok(Box::new(Connection {
                inner: Box::new(broker.connect(node).map_err(|_| refused)?),
                node,
                interruptions,
                silent_until: None,
                timers: [(); 2].map(|()| Box::pin(sleep(Duration::ZERO))),
            }) as Stream)
        })
    }
}

struct Connection {
    inner: Stream,
    node: i32,
    interruptions: Interruptions,
    silent_until: Option<Instant>,
    /// One for each [`Direction`], since different tasks may read and write.
    timers: [Pin<Box<Sleep>>; 2],
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

impl Connection {
    fn poll_open(&mut self, direction: Direction, context: &mut Context<'_>) -> Poll<()> {
        let Some(Interruption { loss, until, .. }) = self.interruptions.of(self.node) else {
            return Poll::Ready(());
        };
        if loss == Loss::Delayed {
            return self.poll_until(until, direction, context);
        }
        self.silent_until.get_or_insert(Instant::now() + KEEPALIVE);
        Poll::Ready(())
    }

    fn poll_until(
        &mut self,
        until: Instant,
        direction: Direction,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let timer = &mut self.timers[direction as usize];
        timer.as_mut().reset(until);
        timer.as_mut().poll(context)
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_open(Direction::Read, context));
        let Some(until) = self.silent_until else {
            return Pin::new(&mut self.inner).poll_read(context, buffer);
        };
        let timed_out = self.poll_until(until, Direction::Read, context);
        timed_out.map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(Direction::Write, context));
        match self.silent_until.is_some() {
            true => Poll::Ready(Ok(bytes.len())),
            false => Pin::new(&mut self.inner).poll_write(context, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
