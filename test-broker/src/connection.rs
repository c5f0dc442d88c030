//! One client connection. It handles one request at a time, so responses are in order.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::api::{RequestContext, frame_body};
use crate::dispatcher::{Admitted, Dispatcher, Rejected};
use crate::fault::{Ending, FaultStage};
use crate::sasl::Client;
use crate::shared::Shared;
use crate::wire::{FrameError, Malformed, Payload, RequestHeader, read_frame};

pub(crate) struct Connection<S> {
    dispatcher: Dispatcher,
    stream: S,
    max_request_bytes: usize,
    max_idle: Duration,
    client: Client,
}

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
enum Closed {
    #[error("closed by the client")]
    ByClient,
    #[error("nothing was read or written for connections.max.idle.ms")]
    Idle,
    #[error("closed by an injected fault")]
    ByFault,
    #[error("authentication is missing, failed or expired")]
    Unauthenticated,
    #[error(transparent)]
    Rejected(#[from] Rejected),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl<S> Connection<S>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    pub(crate) fn open(shared: Arc<Shared>, node: i32, stream: S) -> Self {
        let connection = shared.next_connection();
        let mut cluster = shared.cluster();
        if let Some(node) = cluster.nodes.get_mut(&node) {
            node.counters.connections_accepted += 1;
            node.counters.connections_open += 1;
        }
        let max_request_bytes = cluster.settings.max_request_bytes;
        let max_idle = cluster.settings.max_idle;
        let client = Client::new(&cluster.settings.sasl);
        drop(cluster);
        Self {
            dispatcher: Dispatcher {
                shared,
                node,
                connection,
            },
            stream,
            max_request_bytes,
            max_idle,
            client,
        }
    }

    pub(crate) async fn run(mut self) {
        let (node, connection) = (self.dispatcher.node, self.dispatcher.connection);
        tracing::debug!(node, connection, "connection opened");
        loop {
            if let Err(reason) = self.serve_one().await {
                tracing::debug!(node, connection, %reason, "connection closed");
                return;
            }
        }
    }

    async fn serve_one(&mut self) -> Result<(), Closed> {
        let frame = read_frame(&mut self.stream, self.max_request_bytes);
        let frame = timeout(self.max_idle, frame).await;
        let frame = frame.map_err(|_| Closed::Idle)??;
        let mut frame = frame.ok_or(Closed::ByClient)?;
        self.dispatcher.thawed().await;
        let header = RequestHeader::take(&mut frame)?;
        if let Some(response) = self.dispatcher.version_unknown(&header)? {
            return self.send(response).await;
        }
        let admitted = self.dispatcher.admit(&header, frame)?;
        let now = self.dispatcher.shared.now();
        if !self.client.may_send(admitted.api, now) {
            return Err(Closed::Unauthenticated);
        }
        let throttle = admitted.plan.throttle;
        let faults = admitted.plan.bytes.clone();
        if let Some(response) = self.respond(admitted).await? {
            self.dispatcher.thawed().await;
            let (response, close) = self.dispatcher.corrupt(&faults, response);
            self.send(response).await?;
            if close {
                return Err(Closed::ByFault);
            }
            if self.client.is_rejected() {
                return Err(Closed::Unauthenticated);
            }
        }
        // The connection is muted for the throttle time, during which the client should back off
        // (KIP-219).
        sleep_if_any(throttle).await;
        Ok(())
    }

    /// Applies a request and its faults. Returns the response, if there is one.
    async fn respond(&mut self, admitted: Admitted) -> Result<Option<Payload>, Closed> {
        let Admitted {
            api,
            version,
            correlation_id,
            client_id,
            request,
            plan,
        } = admitted;
        self.apply_faults(plan.before).await?;
        let custom = plan.response;
        let own = if custom.as_ref().is_some_and(|custom| !custom.after_applying) {
            None
        } else {
            self.dispatcher.wait_for_markers(&request, version).await;
            let context = RequestContext {
                node: self.dispatcher.node,
                connection: self.dispatcher.connection,
                version,
                correlation_id,
                client_id,
                now: self.dispatcher.shared.now(),
                errors: plan.errors,
                throttle_ms: i32::try_from(plan.throttle.as_millis()).unwrap_or(i32::MAX),
            };
            let client = &mut self.client;
            self.dispatcher.apply(client, &context, request).await?
        };
        self.apply_faults(plan.after).await?;
        Ok(match custom {
            Some(custom) if custom.framed => {
                Some(frame_body(api, version, correlation_id, &custom.bytes))
            }
            Some(custom) => Some(Payload::from(custom.bytes)),
            None => own,
        })
    }

    /// Applies the delay, silence or disconnect that is planned before or after a request.
    async fn apply_faults(&mut self, stage: FaultStage) -> Result<(), Closed> {
        sleep_if_any(stage.delay).await;
        match stage.ending {
            None => Ok(()),
            Some(Ending::Close) => Err(Closed::ByFault),
            Some(Ending::Silence) => {
                // The rest of the client's input is discarded.
                let mut ignored = [0; 4096];
                while self.stream.read(&mut ignored).await? > 0 {}
                Err(Closed::ByClient)
            }
        }
    }

    async fn send(&mut self, mut response: Payload) -> Result<(), Closed> {
        let size = response.len();
        while response.has_remaining() {
            let written = timeout(self.max_idle, self.stream.write_buf(&mut response)).await;
            if written.map_err(|_| Closed::Idle)?? == 0 {
                return Err(io::Error::from(io::ErrorKind::WriteZero).into());
            }
        }
        self.stream.flush().await?;
        let mut cluster = self.dispatcher.shared.cluster();
        if let Some(node) = cluster.nodes.get_mut(&self.dispatcher.node) {
            node.counters.bytes_sent += size as u64;
        }
        Ok(())
    }
}

impl<S> Drop for Connection<S> {
    fn drop(&mut self) {
        let Dispatcher {
            shared,
            node,
            connection,
        } = &self.dispatcher;
        shared
            .cluster()
            .connection_closed(*node, *connection, shared.now());
    }
}

async fn sleep_if_any(duration: Duration) {
    if !duration.is_zero() {
        sleep(duration).await;
    }
}
