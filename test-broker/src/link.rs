//! Simulates the latency and the bandwidth of the network between the clients and the nodes.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::shared::lock;

/// The most bytes that travel together.
pub(crate) const MAX_CHUNK: usize = 256 << 10;

/// Connections that share a limited bandwidth take turns of this length.
const TURN: Duration = Duration::from_millis(20);

/// The chunks that one direction of a connection holds. A sender waits beyond that, as for a full
/// TCP window.
const WINDOW: usize = 1024;

const MAX_ROUND_TRIP: Duration = Duration::from_secs(86_400);

/// The latency and the bandwidth of a network; see
/// [`TestBroker::set_link`](crate::TestBroker::set_link). The default has no latency and no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Link {
    round_trip: Duration,
    bandwidth: Option<NonZeroU64>,
}

impl Link {
    /// Delays each direction by half of `time`, which is limited to a day. Tokio rounds each delay
    /// up to a millisecond.
    #[must_use]
    pub fn round_trip(mut self, time: Duration) -> Self {
        self.round_trip = time.min(MAX_ROUND_TRIP);
        self
    }

    /// Limits each direction to this rate, which all connections over the link share. 0 removes the
    /// limit.
    #[must_use]
    pub const fn bytes_per_second(mut self, rate: u64) -> Self {
        self.bandwidth = NonZeroU64::new(rate);
        self
    }

    fn chunk_size(self) -> usize {
        let turn = self
            .bandwidth
            .map(|rate| rate.get() as f64 * TURN.as_secs_f64());
        turn.map_or(MAX_CHUNK, |bytes| (bytes as usize).clamp(1, MAX_CHUNK))
    }
}

#[derive(Debug, Clone, Copy)]
enum Direction {
    Request,
    Response,
}

/// A link, and until when each direction is busy.
#[derive(Debug)]
struct Line {
    link: Link,
    busy_until: [Instant; 2],
}

impl Line {
    /// Returns when the last of `bytes` leaves the sender, and when it arrives.
    fn send(&mut self, direction: Direction, bytes: usize) -> (Instant, Instant) {
        let busy_until = &mut self.busy_until[direction as usize];
        let seconds = (self.link.bandwidth).map_or(0.0, |rate| bytes as f64 / rate.get() as f64);
        *busy_until = Instant::now().max(*busy_until) + Duration::from_secs_f64(seconds);
        (*busy_until, *busy_until + self.link.round_trip / 2)
    }
}

/// The line of each node that has one. Several nodes can share a line.
#[derive(Debug, Default)]
pub(crate) struct Links(Mutex<BTreeMap<i32, Arc<Mutex<Line>>>>);

impl Links {
    pub(crate) fn set(&self, nodes: impl IntoIterator<Item = i32>, link: Link) {
        let line = Arc::new(Mutex::new(Line {
            link,
            busy_until: [Instant::now(); 2],
        }));
        lock(&self.0).extend(nodes.into_iter().map(|node| (node, Arc::clone(&line))));
    }

    pub(crate) fn has(&self, node: i32) -> bool {
        lock(&self.0).contains_key(&node)
    }

    fn with_line<R>(&self, node: i32, access: impl FnOnce(&mut Line) -> R) -> R {
        access(&mut lock(&lock(&self.0)[&node]))
    }

    /// Carries a connection over the link that `node` [has](Self::has), until its responses end or
    /// cannot be delivered.
    pub(crate) async fn carry(
        &self,
        node: i32,
        client: impl AsyncRead + AsyncWrite,
        server: impl AsyncRead + AsyncWrite,
    ) {
        let (client, server) = (split(client), split(server));
        let requests = async {
            self.forward(node, Direction::Request, client.0, server.1)
                .await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = requests => {}
            () = self.forward(node, Direction::Response, server.0, client.1) => {}
        }
    }

    async fn forward(
        &self,
        node: i32,
        direction: Direction,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) {
        let (sender, mut in_transit) = mpsc::channel::<(Instant, Bytes)>(WINDOW);
        let send = async move {
            let mut buffer = BytesMut::with_capacity(MAX_CHUNK);
            while let Ok(1..) = from.read_buf(&mut (&mut buffer).limit(MAX_CHUNK)).await {
                let mut rest = Bytes::copy_from_slice(&buffer);
                buffer.clear();
                while !rest.is_empty() {
                    let (chunk, (sent, arrives)) = self.with_line(node, |line| {
                        let size = line.link.chunk_size().min(rest.len());
                        (rest.split_to(size), line.send(direction, size))
                    });
                    if sender.send((arrives, chunk)).await.is_err() {
                        return;
                    }
                    // The next chunk is queued early, so that the timer's rounding does not leave
                    // the line idle.
                    wait_until(sent - TURN / 4).await;
                }
            }
        };
        let deliver = async move {
            while let Some((arrives, chunk)) = in_transit.recv().await {
                wait_until(arrives).await;
                to.write_all(&chunk).await?;
            }
            to.shutdown().await
        };
        // A failed write ends this direction, like the end of the stream.
        let _ = tokio::join!(biased; send, deliver);
    }
}

async fn wait_until(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}
