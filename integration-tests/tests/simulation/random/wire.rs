//! The connections of one process. They report each request, so that a fault can hit it, and a
//! crash cuts them.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::{Consumer, ConsumerBuilder};
use test_broker::ApiKey;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};

use super::other_cluster::BOOTSTRAP_PREFIX;
use super::pipeline::{Pipeline, Sequences};
use super::shares::Exchange;
use super::states::RareState;
use super::world::World;

#[derive(Clone)]
pub(super) struct Wire {
    world: Arc<World>,
    process: usize,
    /// The default has a counter of the whole test program, which would make a run depend on the
    /// earlier ones.
    client_id: String,
    sequences: Sequences,
    is_cut: Arc<AtomicBool>,
    has_abandoned_init: Arc<AtomicBool>,
}

impl Wire {
    pub(super) fn new(world: &Arc<World>, process: usize) -> Self {
        Self {
            client_id: format!("process-{process}"),
            world: Arc::clone(world),
            process,
            sequences: Sequences::default(),
            is_cut: Arc::default(),
            has_abandoned_init: Arc::default(),
        }
    }

    /// Begins the settings of a client that connects through this wire.
    pub(super) fn builder(&self) -> ConsumerBuilder {
        let mut servers = self.world.broker.bootstrap_servers();
        if self.world.other_cluster.is_some() {
            let aliases = servers
                .split(',')
                .map(|it| format!("{BOOTSTRAP_PREFIX}{it}"));
            servers = Vec::from_iter(aliases).join(",");
        }
        Consumer::builder()
            .bootstrap_servers(&servers)
            .client_id(&self.client_id)
            .connector(Arc::new(self.clone()))
    }

    /// A client's own thread cannot be killed, but from now on the brokers receive nothing from it.
    pub(super) fn cut(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
    }

    /// Whether a connection has ended before the response to an InitProducerId. The broker may
    /// still apply that request, and so fence the producer that has sent it. No client can tell
    /// that from another instance.
    pub(super) fn may_fence_itself(&self) -> bool {
        self.has_abandoned_init.load(Ordering::SeqCst)
    }

    fn check_intact(&self) -> io::Result<()> {
        match self.is_cut.load(Ordering::SeqCst) {
            true => Err(io::ErrorKind::ConnectionReset.into()),
            false => Ok(()),
        }
    }
}

impl Connect for Wire {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            self.check_intact()?;
            let (broker, refused) = (&self.world.broker, io::ErrorKind::ConnectionRefused);
            let aliased = host.strip_prefix(BOOTSTRAP_PREFIX);
            let node = broker
                .node_at(aliased.unwrap_or(host), port)
                .ok_or(refused)?;
            if aliased.is_none()
                && let Some(other) = &self.world.other_cluster
                && let Some(stream) = other.connect(node)
            {
                self.world.reach(RareState::ReusedAddress);
                return Ok(Box::new(stream) as Stream);
            }
            Ok(Box::new(Connection {
                inner: broker.connect(node).map_err(|_| refused)?,
                node,
                wire: self.clone(),
                requests: Frames::default(),
                responses: Frames::default(),
                pending_init: None,
                pipeline: Pipeline::new(self.sequences.clone()),
                exchange: Exchange::new(&self.world, self.process),
            }) as Stream)
        })
    }
}

/// Divides the bytes of one direction into Kafka's frames.
#[derive(Default)]
struct Frames(BytesMut);

impl Frames {
    fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn pop(&mut self) -> Option<Bytes> {
        let (prefix, rest) = self.0.split_first_chunk()?;
        let length = u32::from_be_bytes(*prefix) as usize;
        if rest.len() < length {
            return None;
        }
        self.0.advance(size_of::<u32>());
        Some(self.0.split_to(length).freeze())
    }
}

struct Connection {
    inner: DuplexStream,
    node: i32,
    wire: Wire,
    requests: Frames,
    responses: Frames,
    /// The correlation id of an InitProducerId without a response.
    pending_init: Option<i32>,
    pipeline: Pipeline,
    exchange: Exchange,
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.pending_init.is_some() {
            self.wire.has_abandoned_init.store(true, Ordering::SeqCst);
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.wire.check_intact()?;
        let start = buffer.filled().len();
        ready!(Pin::new(&mut this.inner).poll_read(context, buffer))?;
        this.responses.push(&buffer.filled()[start..]);
        while let Some(frame) = this.responses.pop() {
            this.pending_init
                .take_if(|id| *id == (&frame[..]).get_i32());
            this.exchange.on_response(frame.clone());
            this.pipeline.on_response(&this.wire.world, frame);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.wire.check_intact()?;
        let written = ready!(Pin::new(&mut this.inner).poll_write(context, bytes))?;
        this.requests.push(&bytes[..written]);
        while let Some(frame) = this.requests.pop() {
            let api = ApiKey::try_from((&frame[..]).get_i16()).unwrap();
            this.wire.world.on_request(this.node, api, frame.len());
            match api {
                ApiKey::Produce => this.pipeline.on_produce(&this.wire.world, frame),
                ApiKey::InitProducerId => this.pending_init = Some((&frame[4..]).get_i32()),
                ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
                    this.exchange.on_request(api, frame)
                }
                _ => {}
            }
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
