//! A lane's connection: opening it, writing requests, and passing responses to the machine.

use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, Waker};
use std::time::{Duration, Instant};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{AsyncContext, Context, SpawnHandle};
use buffer_actor::Attachment;
use buffer_actor::messages::Throttled;
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::connection::{Connection, Reader, Writer};
use kafka_wire::fetch::{self, FetchPartition, FetchRequest, FetchTopic, ForgottenPartition};
use kafka_wire::frame::PartialBody;
use kafka_wire::sasl::Authenticator;
use kafka_wire::{RequestHeader, WireError, take_correlation_id};
use metadata_actor::messages::NodeReached;
use tracing::{debug, info, warn};

use super::SessionActor;
use super::reading::Read;
use crate::decode::decode;
use crate::fetch_session::Plan;
use crate::machine::{Opened, Request};
use crate::stats::ResponseFacts;

/// An open connection to the broker. The `reader` or `writer` half of the socket is `None` while a
/// re-authentication or a pending write owns it.
pub(super) struct Link {
    pub(super) reader: Option<Reader>,
    pub(super) writer: Option<Writer>,
    /// The newest Fetch version that both the broker and this client support.
    pub(super) newest: i16,
    /// The Fetch version of the request in flight.
    pub(super) version: i16,
    /// When the last request was written.
    pub(super) sent_at: Instant,
    pub(super) next_correlation_id: i32,
    pub(super) awaits_response: bool,
    /// The read in progress. It is `None` while the machine decides on a response's body, and
    /// during a re-authentication.
    pub(super) read: Option<Read>,
    /// The length of the response body that is being read.
    pub(super) length: usize,
    /// When that body first had to be waited for, and how much of it has arrived.
    pub(super) arriving: Option<(Instant, PartialBody)>,
    /// The future that uses the `reader`.
    pub(super) reading: Option<SpawnHandle>,
    pub(super) writing: Option<SpawnHandle>,
    /// The SASL authenticator, if the connection uses SASL.
    pub(super) authenticator: Option<Arc<Authenticator>>,
    /// Whether the next frame is a SASL response.
    pub(super) authenticating: bool,
}

impl SessionActor {
    pub(super) fn open(&self) -> impl Future<Output = Result<Connection, WireError>> + use<> {
        let options = self.options.clone();
        let peer = self.peer.clone();
        async move {
            let connector = options.connector.as_ref();
            let limit = options.setup_timeout;
            // The connection needs no limit on the frame size, because the lane checks the length
            // of every response before it allocates memory for the body.
            let longest = i32::MAX as usize;
            Connection::open(connector, peer, &options.client_id, longest, limit).await
        }
    }

    pub(super) fn connect(&mut self, ctx: &mut Context<Self>) {
        if self.is_connecting {
            return;
        }
        self.is_connecting = true;
        ctx.spawn(
            wrap_future::<_, Self>(self.open()).map(|opened, actor, ctx| {
                actor.is_connecting = false;
                match opened.and_then(|opened| actor.adopt(opened)) {
                    Ok(open) => {
                        actor.read(Read::Length, ctx);
                        actor.run(ctx, |machine, now, effects| {
                            machine.connected(now, open, effects);
                        });
                    }
                    Err(error) => actor.failed(error, "cannot connect", ctx),
                }
            }),
        );
    }

    /// Chooses the Fetch version for a new connection and makes it the lane's connection.
    pub(super) fn adopt(&mut self, opened: Connection) -> Result<Opened, WireError> {
        let newest = opened.versions.choose(ApiKey::Fetch, fetch::VERSIONS)?;
        self.options.stats.connection();
        debug!(peer = %self.peer, lane = %self.lane, version = newest, "connected");
        if self.warned {
            self.warned = false;
            info!(peer = %self.peer, "reconnected");
        }
        self.neighbours.reached.do_send(NodeReached {
            node: self.node,
            failure: None,
            failures: 0,
        });
        self.link = Some(Link {
            reader: Some(opened.reader),
            writer: Some(opened.writer),
            newest,
            version: newest,
            sent_at: actor_kit::now(),
            next_correlation_id: opened.next_correlation_id,
            awaits_response: false,
            read: None,
            length: 0,
            arriving: None,
            reading: None,
            writing: None,
            authenticator: opened.authenticator.map(Arc::new),
            authenticating: false,
        });
        Ok(Opened {
            ids_allowed: newest >= fetch::TOPIC_IDS_SINCE,
            authenticate_at: opened.authenticate_at.map(tokio::time::Instant::into_std),
        })
    }

    pub(super) fn disconnect(&mut self, ctx: &mut Context<Self>) {
        if let Some(link) = self.link.take() {
            for handle in [link.reading, link.writing].into_iter().flatten() {
                ctx.cancel_future(handle);
            }
        }
    }

    pub(super) fn send(&mut self, now: Instant, request: &Request, ctx: &mut Context<Self>) {
        if let Some(link) = &mut self.link {
            link.sent_at = now;
        }
        self.options.stats.request(self.ticket.is_none());
        match self.encode(&request.plan, request.max_wait, request.max_bytes) {
            Ok(()) => self.flush(ctx),
            Err(error) => warn!(peer = %self.peer, %error, "cannot encode the Fetch request"),
        }
    }

    pub(super) fn encode(
        &mut self,
        plan: &Plan,
        max_wait: Duration,
        max_bytes: u32,
    ) -> Result<(), fetch::EncodeError> {
        let Some(link) = &mut self.link else {
            return Ok(());
        };
        let Some(writer) = &mut link.writer else {
            return Ok(());
        };
        link.awaits_response = true;
        link.version = if plan.topic_ids {
            link.newest
        } else {
            link.newest.min(fetch::TOPIC_IDS_SINCE - 1)
        };
        let header = RequestHeader {
            correlation_id: link.next_correlation_id,
            client_id: &self.options.client_id,
        };
        let request = FetchRequest {
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.options.fetch_min_bytes,
            max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
            isolation_level: self.options.isolation_level,
            session_id: plan.session_id,
            session_epoch: plan.session_epoch,
            rack_id: &self.options.client_rack,
        };
        let named = plan.named.iter().map(|named| FetchPartition {
            topic: FetchTopic {
                name: &named.topic.name,
                id: named.topic.id,
            },
            partition: named.index,
            current_leader_epoch: named.sent.leader_epoch,
            fetch_offset: named.sent.offset,
            partition_max_bytes: named.sent.max_bytes,
        });
        let forgotten = plan.forgotten.iter().map(|gone| ForgottenPartition {
            topic: FetchTopic {
                name: &gone.topic.name,
                id: gone.topic.id,
            },
            partition: gone.index,
        });
        request.encode(link.version, header, named, forgotten, writer.queue())
    }

    /// Writes the queued bytes, synchronously if the socket accepts them all.
    pub(super) fn flush(&mut self, ctx: &mut Context<Self>) {
        let Some(link) = &mut self.link else {
            return;
        };
        let Some(writer) = &mut link.writer else {
            return;
        };
        match writer.poll_flush(&mut TaskContext::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) => {}
            Poll::Ready(Err(error)) => {
                // The write error is handled in a later callback, because the state machine must
                // not be re-entered while its effects are being performed.
                ctx.run_later(Duration::ZERO, move |actor, ctx| {
                    actor.failed(error, "connection lost", ctx);
                });
            }
            Poll::Pending => {
                let Some(mut writer) = link.writer.take() else {
                    return;
                };
                let writing = async move {
                    let flushed = writer.flush().await;
                    (writer, flushed)
                };
                let handle = ctx.spawn(wrap_future::<_, Self>(writing).map(
                    |(writer, flushed), actor, ctx| {
                        if let Some(link) = &mut actor.link {
                            link.writer = Some(writer);
                            link.writing = None;
                        }
                        if let Err(error) = flushed {
                            actor.failed(error, "connection lost", ctx);
                        }
                    },
                ));
                link.writing = Some(handle);
            }
        }
    }

    pub(super) fn handle_response(&mut self, mut body: Bytes, ctx: &mut Context<Self>) {
        let received = body.len() as u64;
        let Some(link) = &mut self.link else {
            return;
        };
        let expected = link.next_correlation_id;
        link.next_correlation_id = expected.wrapping_add(1);
        link.awaits_response = false;
        let version = link.version;
        let sent_at = link.sent_at;
        let got = take_correlation_id(&mut body);
        if got != Some(expected) {
            self.options.memory.charge(received);
            let error = WireError::Correlation {
                peer: self.peer.clone(),
                expected: Some(expected),
                got: got.unwrap_or(-1),
            };
            self.failed(error, "response with an unexpected correlation id", ctx);
            return;
        }
        let session = self.machine.session();
        let mut truncated = Vec::new();
        let decoded = decode(
            &mut self.decoder,
            version,
            &body,
            session,
            &mut self.spare_partitions,
            &mut truncated,
        );
        drop(body);
        match decoded {
            Ok(mut response) => {
                // The bytes of a Fetch response normally count against the budget through the
                // request's ticket. A touch has no ticket, so the bytes of its response are charged
                // to the budget directly.
                match &mut self.ticket {
                    Some(ticket) => ticket.set_truncated(truncated),
                    None => self.options.memory.charge(received),
                }
                let fetched = response.partitions.iter();
                let fetched = fetched.filter_map(|part| part.fetched.as_ref());
                let now = actor_kit::now();
                let latency = now.saturating_duration_since(sent_at);
                self.options.stats.response(
                    now,
                    ResponseFacts {
                        latency,
                        bytes: received + 4,
                        records_bytes: fetched.map(|data| u64::from(data.bytes)).sum(),
                        throttle: response.throttle,
                    },
                );
                if !response.throttle.is_zero()
                    && let Some(recipient) = &self.throttles
                {
                    recipient.do_send(Throttled::new(self.node, now + response.throttle));
                }
                if let Some((stalls, _)) = &mut self.stalls {
                    stalls.is_throttled = !response.throttle.is_zero();
                }
                let code = ErrorCode(response.error_code);
                if !code.is_ok() {
                    let peer = self.peer.clone();
                    let api = ApiKey::Fetch;
                    let cause = WireError::Rejected { peer, api, code };
                    self.detect_stall(|stalls, now| stalls.failed(now, cause));
                }
                self.read(Read::Length, ctx);
                let attachment = match &mut self.ticket {
                    Some(ticket) => ticket.attachment(),
                    None => &mut Attachment::default(),
                };
                attachment.arrival.response_time = latency;
                attachment.arrival.throttle = response.throttle;
                let spares = (&mut attachment.replies, &mut attachment.changes);
                let rejection =
                    self.machine
                        .receive(now, &mut response, received, spares, &mut self.effects);
                if let Some(reason) = rejection {
                    debug!(peer = %self.peer, lane = %self.lane, reason, "unusable Fetch response");
                }
                self.spare_partitions.put(response.partitions);
                self.conclude(now, ctx);
            }
            Err(error) => {
                self.options.memory.charge(received);
                let error = WireError::Malformed {
                    peer: self.peer.clone(),
                    source: error,
                };
                self.failed(error, "malformed response", ctx);
            }
        }
    }
}
