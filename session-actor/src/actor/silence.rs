//! Replaces a connection that has fallen silent, as when a load balancer has dropped it, before
//! `request.timeout.ms`.
//!
//! A late response alone may mean that the broker is slow or frozen, and another request would not
//! help then. The lane therefore sends an empty Fetch request on a new connection, and gives up the
//! old one only if the broker responds promptly there.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{AsyncContext, Context};
use kafka_protocol::messages::ApiKey;
use kafka_wire::connection::Connection;
use kafka_wire::fetch::{self, FetchRequest, IsolationLevel};
use kafka_wire::{RequestHeader, WireError};
use tokio::time::timeout;

use super::SessionActor;

/// A response is suspiciously late this long after its request's maximum wait.
const PATIENCE: Duration = Duration::from_secs(10);
const PROMPT: Duration = Duration::from_secs(2);
/// The least time between two probes. A broker that is slow only at reading records costs one
/// repeated request in this time.
const SPACING: Duration = Duration::from_secs(300);

/// Decides when to probe.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The maximum wait of the latest request.
    pub(super) max_wait: Duration,
    probed_at: Option<Instant>,
}

impl Silence {
    fn begins_probe(&mut self, sent_at: Instant, now: Instant) -> bool {
        let is_due = now >= sent_at + self.max_wait + PATIENCE
            && self.probed_at.is_none_or(|at| now >= at + SPACING);
        if is_due {
            self.probed_at = Some(now);
        }
        is_due
    }
}

impl SessionActor {
    /// When the request was sent, if no part of its response has arrived.
    fn silent_since(&self) -> Option<Instant> {
        if !self.machine.is_waiting() {
            return None;
        }
        self.link.as_ref().map(|link| link.sent_at)
    }

    /// Call it at each alarm, which rings every second while a response is late.
    pub(super) fn check_silence(&mut self, ctx: &mut Context<Self>) {
        let Some(since) = self.silent_since() else {
            return;
        };
        if !self.silence.begins_probe(since, actor_kit::now()) {
            return;
        }
        let opening = self.open();
        let client_id = Arc::clone(&self.options.client_id);
        let probing = async move {
            let connection = opening.await.ok()?;
            timeout(PROMPT, probe(connection, &client_id)).await.ok()?
        };
        ctx.spawn(
            wrap_future::<_, Self>(probing).map(move |response, actor, ctx| {
                if response.is_some() && actor.silent_since() == Some(since) {
                    let error = WireError::Timeout {
                        peer: actor.peer.clone(),
                        what: "Fetch",
                        after: actor_kit::now() - since,
                    };
                    actor.failed(error, "the broker responds only on a new connection", ctx);
                }
            }),
        );
    }
}

/// Sends a Fetch request without partitions or a session, and returns the length of its response.
async fn probe(mut connection: Connection, client_id: &str) -> Option<usize> {
    let version = connection
        .versions
        .choose(ApiKey::Fetch, fetch::VERSIONS)
        .ok()?;
    let header = RequestHeader {
        correlation_id: connection.next_correlation_id,
        client_id,
    };
    let request = FetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: 1,
        isolation_level: IsolationLevel::ReadUncommitted,
        session_id: 0,
        session_epoch: -1,
        rack_id: "",
    };
    request
        .encode(
            version,
            header,
            std::iter::empty(),
            std::iter::empty(),
            connection.writer.queue(),
        )
        .ok()?;
    connection.writer.flush().await.ok()?;
    connection.reader.read_len().await.ok()
}
