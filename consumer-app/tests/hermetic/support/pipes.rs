//! In-memory connectors to the test broker that add latency, reset connections, or drop or count
//! their traffic.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use consumer_app::connect::{Connect, ConnectFuture, Stream};
pub(crate) use consumer_app::testing::Pipe;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, join, split};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

/// A connector with latency: connecting, and every byte from the broker, takes `delay`.
pub(crate) struct FarPipe {
    pub(crate) pipe: Pipe,
    pub(crate) delay: Duration,
}

impl Connect for FarPipe {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            sleep(self.delay).await;
            let (inner, writer) = split(self.pipe.connect(host, port).await?);
            let delay = self.delay;
            let reader = FarReader {
                inner,
                delay,
                in_transit: VecDeque::new(),
                arrival: Box::pin(sleep(delay)),
            };
            Ok(Box::new(join(reader, writer)) as Stream)
        })
    }
}

/// Delays the bytes that it reads, without limiting the bandwidth.
struct FarReader {
    inner: ReadHalf<Stream>,
    delay: Duration,
    in_transit: VecDeque<(Instant, Vec<u8>)>,
    arrival: Pin<Box<Sleep>>,
}

impl AsyncRead for FarReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            let mut bytes = vec![0; 64 * 1024];
            let mut read = ReadBuf::new(&mut bytes);
            match Pin::new(&mut this.inner).poll_read(cx, &mut read) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => break,
            }
            let length = read.filled().len();
            bytes.truncate(length);
            // The end of the stream is delayed like any data.
            this.in_transit
                .push_back((Instant::now() + this.delay, bytes));
            if length == 0 {
                break;
            }
        }
        let Some((arrives, bytes)) = this.in_transit.front_mut() else {
            return Poll::Pending;
        };
        if *arrives > Instant::now() {
            this.arrival.as_mut().reset(*arrives);
            if this.arrival.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
        let taken = bytes.len().min(buf.remaining());
        buf.put_slice(&bytes[..taken]);
        bytes.drain(..taken);
        if bytes.is_empty() {
            this.in_transit.pop_front();
        }
        Poll::Ready(Ok(()))
    }
}

/// A connector whose connections are reset after 0.5 to 1.5 s. The seed determines the times.
pub(crate) struct MortalPipe {
    pub(crate) pipe: Pipe,
    pub(crate) seed: AtomicU64,
}

impl Connect for MortalPipe {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let seed = self.seed.fetch_add(1, Ordering::Relaxed);
            let life = Duration::from_millis(fastrand::Rng::with_seed(seed).u64(500..=1500));
            let inner = self.pipe.connect(host, port).await?;
            let end = Box::pin(sleep_until(Instant::now() + life));
            Ok(Box::new(MortalStream { inner, end }) as Stream)
        })
    }
}

struct MortalStream {
    inner: Stream,
    end: Pin<Box<Sleep>>,
}

impl MortalStream {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.end.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionReset.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for MortalStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for MortalStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

/// Connections that can become black holes: they stay open, and discard all bytes in both
/// directions.
pub(crate) struct CuttablePipe {
    pipe: Pipe,
    opened: AtomicU64,
    /// The connections with a lower number are cut.
    cut_below: Arc<AtomicU64>,
}

impl CuttablePipe {
    pub(crate) fn new(pipe: Pipe) -> Arc<Self> {
        Arc::new(Self {
            pipe,
            opened: AtomicU64::default(),
            cut_below: Arc::default(),
        })
    }

    /// Cuts the open connections and all later ones.
    pub(crate) fn cut_all(&self) {
        self.cut_below.store(u64::MAX, Ordering::Relaxed);
    }

    /// Cuts the open connections, and lets later ones work.
    pub(crate) fn cut_open(&self) {
        let opened = self.opened.load(Ordering::Relaxed);
        self.cut_below.store(opened, Ordering::Relaxed);
    }
}

impl Connect for CuttablePipe {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let inner = self.pipe.connect(host, port).await?;
            let number = self.opened.fetch_add(1, Ordering::Relaxed);
            let cut_below = Arc::clone(&self.cut_below);
            Ok(cuttable(inner, move |_| {
                number < cut_below.load(Ordering::Relaxed)
            }))
        })
    }
}

/// The operation that the client attempts on a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    Write,
}

/// Wraps a stream so that it is a black hole while `is_cut` returns true: reads stay pending, and
/// writes succeed but are discarded. `is_cut` is called before each operation.
pub(crate) fn cuttable(
    inner: Stream,
    is_cut: impl FnMut(Operation) -> bool + Send + 'static,
) -> Stream {
    Box::new(CuttableStream {
        inner,
        is_cut: Box::new(is_cut),
    })
}

struct CuttableStream {
    inner: Stream,
    is_cut: Box<dyn FnMut(Operation) -> bool + Send>,
}

impl AsyncRead for CuttableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if (self.is_cut)(Operation::Read) {
            return Poll::Pending;
        }
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for CuttableStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if (self.is_cut)(Operation::Write) {
            return Poll::Ready(Ok(buf.len()));
        }
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

/// The calls that moved bytes on a connector's streams. On TCP, each would be a system call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Calls {
    pub(crate) writes: u64,
    pub(crate) reads: u64,
    /// The reads that filled their buffer. After such a read, Tokio needs another one, which fails
    /// with EAGAIN, to learn that the socket is empty.
    pub(crate) full_reads: u64,
}

/// A connector that counts the [`Calls`] of all its streams.
pub(crate) struct CountingPipe {
    pub(crate) pipe: Pipe,
    pub(crate) calls: Arc<Mutex<Calls>>,
    pub(crate) bytes_written: Arc<Mutex<u64>>,
}

impl Connect for CountingPipe {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let inner = self.pipe.connect(host, port).await?;
            Ok(Box::new(CountingStream {
                inner,
                calls: Arc::clone(&self.calls),
                bytes_written: Arc::clone(&self.bytes_written),
            }) as Stream)
        })
    }
}

struct CountingStream {
    inner: Stream,
    calls: Arc<Mutex<Calls>>,
    bytes_written: Arc<Mutex<u64>>,
}

impl AsyncRead for CountingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf).map_ok(|()| {
            let mut calls = self.calls.lock().unwrap();
            calls.reads += 1;
            calls.full_reads += u64::from(buf.remaining() == 0);
        })
    }
}

impl AsyncWrite for CountingStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.calls.lock().unwrap().writes += u64::from(written.is_ready());
        if let Poll::Ready(Ok(bytes)) = written {
            *self.bytes_written.lock().unwrap() += bytes as u64;
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
