//! Sends the state machine's requests to brokers, each as one future, and passes the results back
//! to the machine.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{AsyncContext, Context};
use buffer_actor::EpochAnswer;
use kafka_protocol::messages::{
    ApiKey, ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest,
};
use kafka_types::Peer;
use kafka_wire::WireError;
use kafka_wire::control::Link;
use tracing::{info, warn};

use super::{LOG, MetadataActor, Options};
use crate::codec;
use crate::lookups::PartitionLookup;
use crate::request_queue::RequestedTopics;
use crate::view::MetadataView;

/// How long a Metadata request may go without a response before a warning is logged. This applies
/// only to requests whose timeout is the full `request.timeout.ms`, so that the long wait is not
/// silent.
const SLOW_RESPONSE: Duration = Duration::from_secs(5);

/// A response with more topics is decoded and merged in separate steps, between which a heartbeat
/// can be sent.
const MANY_TOPICS: usize = 1_000;

/// For how long a bootstrap connection waits for the first lookup. A new group's first rebalance
/// takes 3 s by default.
const FIRST_LOOKUP: Duration = Duration::from_secs(5);

impl MetadataActor {
    pub(super) fn send_metadata(
        &mut self,
        peer: Peer,
        topics: RequestedTopics,
        may_create: bool,
        limit: Duration,
        ctx: &mut Context<Self>,
    ) {
        let link = self.connections.link(peer.clone(), &self.link_options);
        let options = self.options.clone();
        let creates = options.auto_create && may_create;
        let exchange = async move {
            let request = request_metadata(link, &options, peer.clone(), &topics, creates);
            if limit >= options.request_timeout {
                tokio::pin!(request);
                if let Ok(response) = tokio::time::timeout(SLOW_RESPONSE, &mut request).await {
                    return response;
                }
                warn!(target: LOG, %peer, "no Metadata response yet; waiting for request.timeout.ms");
                return request.await;
            }
            // After `limit`, the Metadata request is abandoned and another broker is tried. A
            // separate timer enforces this, because the connection's own request timeout would also
            // abort the offset lookups that share the connection.
            let response = tokio::time::timeout(limit, request).await;
            response.map_err(|_| WireError::NoResponse {
                peer,
                api: ApiKey::Metadata,
                after: limit,
                limit: "the failover timeout, which doubles with each attempt",
            })?
        };
        ctx.spawn(wrap_future::<_, Self>(exchange).map(|outcome, actor, ctx| {
            let result = outcome.map(|(link, view)| {
                actor.keep_bootstrap(&link, &view, ctx);
                actor.keep_connection(link);
                view
            });
            if let Err(WireError::NoResponse { peer, .. }) = &result {
                actor.connections.retain(|address| *address != peer.address);
            }
            if let Err(error) = &result {
                actor.log_failure(error);
            }
            actor.run(ctx, |machine, now, effects| {
                machine.refreshed(now, result, effects);
            });
        }));
    }

    pub(super) fn send_offsets(
        &mut self,
        peer: Peer,
        requested: Vec<PartitionLookup>,
        ctx: &mut Context<Self>,
    ) {
        let requested: Arc<[PartitionLookup]> = requested.into();
        let link = self.lookup_link(peer);
        let options = self.options.clone();
        let wanted = Arc::clone(&requested);
        let exchange = async move {
            let limit = options.request_timeout;
            let client = link.client().await?;
            let version = client.version::<ListOffsetsRequest>()?;
            let isolation = options.isolation_level;
            let request = codec::offsets_request(&wanted, isolation, version, wall_clock(), limit);
            let response = client.call_version(version, &request, limit).await?;
            let offsets = codec::offsets(&response, &wanted, version);
            Ok((link, offsets))
        };
        ctx.spawn(
            wrap_future::<_, Self>(exchange).map(move |outcome, actor, ctx| {
                let result = outcome.map(|(link, offsets)| {
                    actor.keep_connection(link);
                    offsets
                });
                if let Err(error) = &result {
                    actor.log_failure(error);
                }
                actor.run(ctx, |machine, now, effects| {
                    machine.offsets(now, &requested, result, effects);
                });
            }),
        );
    }

    pub(super) fn send_epochs(
        &mut self,
        peer: Peer,
        requested: Vec<PartitionLookup>,
        ctx: &mut Context<Self>,
    ) {
        let request = codec::epochs_request(&requested);
        let link = self.lookup_link(peer);
        let options = self.options.clone();
        let exchange = async move {
            let limit = options.request_timeout;
            let client = link.client().await?;
            let is_new = |version: &i16| *version >= codec::EPOCHS_FOR_CONSUMERS;
            let version = client.version::<OffsetForLeaderEpochRequest>();
            let response = match version.ok().filter(is_new) {
                Some(version) => Some(client.call_version(version, &request, limit).await?),
                None => None,
            };
            Ok((link, response))
        };
        ctx.spawn(
            wrap_future::<_, Self>(exchange).map(move |outcome, actor, ctx| {
                let result = outcome.map(|(link, response)| {
                    actor.keep_connection(link);
                    match response {
                        Some(response) => codec::epochs(&response, &requested),
                        None => vec![Ok(EpochAnswer::Unsupported); requested.len()],
                    }
                });
                if let Err(error) = &result {
                    actor.log_failure(error);
                }
                actor.run(ctx, |machine, now, effects| {
                    machine.epochs(now, &requested, result, effects);
                });
            }),
        );
    }

    /// Keeps a bootstrap connection whose address is also a broker's, which saves the first lookup
    /// a connection setup.
    fn keep_bootstrap(&mut self, link: &Link, view: &MetadataView, ctx: &mut Context<Self>) {
        let Peer { node, address } = link.peer();
        if node.is_none() && view.brokers.iter().any(|(_, known)| known == address) {
            self.bootstrap = Some(link.clone());
            let limit = self
                .options
                .max_idle
                .map_or(FIRST_LOOKUP, |idle| idle.min(FIRST_LOOKUP));
            ctx.run_later(limit, |actor, _| actor.bootstrap = None);
        }
    }

    fn lookup_link(&mut self, peer: Peer) -> Link {
        let bootstrap = self
            .bootstrap
            .take_if(|link| link.peer().address == peer.address);
        bootstrap.unwrap_or_else(|| self.connections.link(peer, &self.link_options))
    }

    /// Returns a connection to the pool after a successful request. It also forgets which failures
    /// were logged for that broker, so that the next failure is a warning again.
    fn keep_connection(&mut self, link: Link) {
        let logged = self.logged.len();
        let address = Some(&link.peer().address);
        self.logged.retain(|(of, _), _| of.as_ref() != address);
        if self.logged.len() < logged {
            info!(target: LOG, peer = %link.peer(), "metadata requests succeed again");
        }
        let now = actor_kit::now();
        self.connections.keep(now, link);
    }
}

/// Returns the Unix time in milliseconds.
fn wall_clock() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}

async fn request_metadata(
    link: Link,
    options: &Options,
    peer: Peer,
    topics: &RequestedTopics,
    auto_create: bool,
) -> Result<(Link, MetadataView), WireError> {
    let client = link.client().await?;
    let version = client.version::<MetadataRequest>()?;
    let request = codec::metadata_request(topics, auto_create, version);
    let response = client
        .call_version(version, &request, options.request_timeout)
        .await?;
    let view = codec::view(response, topics, version).map_err(|code| WireError::Rejected {
        peer,
        api: ApiKey::Metadata,
        code,
    })?;
    if view.topics.len() > MANY_TOPICS {
        tokio::task::yield_now().await;
    }
    Ok((link, view))
}
