//! The shell: sends the machine's requests on pooled connections and completes the callers' futures.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{Actor, ActorContext, AsyncContext, Context, Handler};
use actor_kit::now;
use actor_kit::{Alarm, Stop, Vital};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Request, VersionRange};
use kafka_types::Peer;
use kafka_wire::WireError;
use kafka_wire::control::{LinkOptions, Pool};
use metadata_actor::messages::SnapshotChanged;
use tokio::sync::oneshot;

use crate::machine::{Effect, ProducerMachine, SendId};
use crate::{Message, ProduceError, ProducerConfig, codec};

type Reply = oneshot::Sender<Result<(), ProduceError>>;

/// The producer's actor. Start it with [`Producer::start`](crate::Producer::start).
pub struct ProducerActor {
    machine: ProducerMachine,
    replies: BTreeMap<SendId, Reply>,
    connections: Pool,
    link_options: LinkOptions,
    alarm: Alarm,
    vital: Vital,
}

impl ProducerActor {
    /// Creates the actor, which connects at the first send. `seed` determines the backoff jitter.
    pub fn new(config: ProducerConfig, link_options: LinkOptions, seed: u64) -> Self {
        Self {
            machine: ProducerMachine::new(config, seed),
            replies: BTreeMap::new(),
            connections: Pool::default(),
            link_options,
            alarm: Alarm::default(),
            vital: Vital::default(),
        }
    }

    /// Reports a panic of this actor through `vital`.
    #[must_use]
    pub fn watched(mut self, vital: Vital) -> Self {
        self.vital = vital;
        self
    }

    fn advance(&mut self, ctx: &mut Context<Self>) {
        for effect in self.machine.advance(now()) {
            self.perform(effect, ctx);
        }
        let idle = self
            .connections
            .close_idle(now(), self.machine.config().max_idle);
        let next = self.machine.next_timeout().into_iter().chain(idle).min();
        self.alarm.set(next, ctx, |actor, ctx| {
            actor.alarm.rang();
            actor.advance(ctx);
        });
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        let config = self.machine.config();
        match effect {
            Effect::RequestMetadata(peer, topics) => {
                let request = codec::metadata_request(&topics, config.auto_create_topics);
                let api = (ApiKey::Metadata, codec::METADATA_VERSIONS);
                self.call(ctx, peer, api, request, |machine, response| {
                    machine.metadata_received(now(), response.map(codec::metadata));
                });
            }
            Effect::Produce(node, address, batches) => {
                let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
                let timestamp = timestamp.try_into().unwrap_or(i64::MAX);
                let request = codec::produce_request(&batches, timestamp, config.request_timeout);
                let peer = Peer {
                    node: Some(node.0),
                    address,
                };
                let api = (ApiKey::Produce, codec::PRODUCE_VERSIONS);
                self.call(ctx, peer, api, request, move |machine, response| {
                    machine.produced(now(), node, response.map(codec::produced));
                });
            }
            Effect::Complete(id, result) => {
                if let Some(reply) = self.replies.remove(&id) {
                    // The caller may have just cancelled.
                    let _ = reply.send(result);
                }
            }
            Effect::Retrying(error) => {
                tracing::warn!(%error, "produce attempt failed; retrying with backoff")
            }
        }
    }

    fn call<R: Request<Response: Send> + 'static>(
        &self,
        ctx: &mut Context<Self>,
        peer: Peer,
        (api, versions): (ApiKey, VersionRange),
        request: R,
        deliver: impl FnOnce(&mut ProducerMachine, Result<R::Response, WireError>) + 'static,
    ) {
        let link = self.connections.link(peer, &self.link_options);
        let timeout = self.machine.config().request_timeout;
        let call = async move {
            let client = link.client().await?;
            let version = client.versions().choose(api, versions)?;
            let response = client.call_version(version, &request, timeout).await?;
            Ok((link, response))
        };
        ctx.spawn(wrap_future::<_, Self>(call).map(|result, actor, ctx| {
            let response = result.map(|(link, response)| {
                actor.connections.keep(now(), link);
                response
            });
            deliver(&mut actor.machine, response);
            actor.advance(ctx);
        }));
    }
}

impl Actor for ProducerActor {
    type Context = Context<Self>;
}

impl Drop for ProducerActor {
    fn drop(&mut self) {
        self.vital.dropped(&self.machine);
    }
}

/// Handle -> Producer: write this record.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Enqueue {
    pub(crate) id: SendId,
    pub(crate) message: Message,
    pub(crate) reply: Reply,
}

impl Handler<Enqueue> for ProducerActor {
    type Result = ();

    fn handle(&mut self, Enqueue { id, message, reply }: Enqueue, ctx: &mut Context<Self>) {
        self.replies.insert(id, reply);
        self.machine.enqueue(now(), id, message);
        self.advance(ctx);
    }
}

/// Handle -> Producer: the caller dropped its future.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Cancel(pub(crate) SendId);

impl Handler<Cancel> for ProducerActor {
    type Result = ();

    fn handle(&mut self, Cancel(id): Cancel, ctx: &mut Context<Self>) {
        self.replies.remove(&id);
        self.machine.cancel(id);
        self.advance(ctx);
    }
}

/// Adopts the consumer's broker list, so that the producer does not depend on the bootstrap servers.
impl Handler<SnapshotChanged> for ProducerActor {
    type Result = ();

    fn handle(&mut self, SnapshotChanged(snapshot): SnapshotChanged, ctx: &mut Context<Self>) {
        self.machine.set_brokers(snapshot.brokers.clone());
        self.advance(ctx);
    }
}

impl Handler<Stop> for ProducerActor {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        self.vital.stopped();
        ctx.stop();
    }
}
