//! The shell: sends the machine's requests on pooled connections and completes the callers' futures.

pub(crate) mod feed;
pub(crate) mod lists;

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{Actor, ActorContext, AsyncContext, Context, Handler};
use actor_kit::now;
use actor_kit::{Alarm, Stop, Vital};
use kafka_types::Peer;
use kafka_wire::WireError;
use kafka_wire::control::{ControlClient, LinkOptions, Pool};
use metadata_actor::messages::SnapshotChanged;
use tokio::sync::{oneshot, watch};

use crate::machine::{CallId, Effect, ProducerMachine};
use crate::{
    Message, ProducerConfig, RetriedError, SendFailure, Transaction, TransactionError, Unavailable,
    WriteReport, codec,
};

type Reply<E> = oneshot::Sender<Result<(), E>>;

/// The producer's actor. Start it with [`Producer::start`](crate::Producer::start).
pub struct ProducerActor {
    machine: ProducerMachine,
    pub(crate) feed: Option<feed::Feed>,
    lists: lists::Lists,
    sends: BTreeMap<CallId, Reply<SendFailure>>,
    transactions: BTreeMap<CallId, Reply<TransactionError>>,
    reports: BTreeMap<CallId, oneshot::Sender<WriteReport>>,
    pub(crate) retried_error: watch::Sender<Option<RetriedError>>,
    leaders: Pool,
    /// A broker serves a connection's requests one at a time, so a stalled Produce request would delay the abort.
    coordinators: Pool,
    link_options: LinkOptions,
    alarm: Alarm,
    vital: Vital,
}

impl ProducerActor {
    /// Creates the actor, which connects at the first send. `seed` determines the backoff jitter.
    pub fn new(config: ProducerConfig, link_options: LinkOptions, seed: u64) -> Self {
        Self {
            machine: ProducerMachine::new(config, seed),
            feed: None,
            lists: lists::Lists::default(),
            sends: BTreeMap::new(),
            transactions: BTreeMap::new(),
            reports: BTreeMap::new(),
            retried_error: watch::Sender::default(),
            leaders: Pool::default(),
            coordinators: Pool::default(),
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

    pub(crate) const fn config(&self) -> &ProducerConfig {
        self.machine.config()
    }

    fn advance(&mut self, ctx: &mut Context<Self>) {
        self.begin_round();
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let is_open = |address: &_| self.leaders.open(address).is_some();
        for effect in
            self.machine
                .advance(now(), timestamp.try_into().unwrap_or(i64::MAX), &is_open)
        {
            self.perform(effect, ctx);
        }
        self.lists.publish();
        (self.retried_error).send_replace(self.machine.retried_error());
        let max_idle = self.machine.config().max_idle;
        let idle = [&mut self.leaders, &mut self.coordinators]
            .map(|pool| pool.close_idle(now(), max_idle));
        let next = idle
            .into_iter()
            .flatten()
            .chain(self.machine.next_timeout())
            .chain(self.end_round(ctx))
            .min();
        self.alarm.set(next, ctx, |actor, ctx| {
            actor.alarm.rang();
            actor.advance(ctx);
        });
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        let config = self.machine.config();
        let timeout = config.request_timeout;
        let leaders: fn(&mut Self) -> &mut Pool = |actor| &mut actor.leaders;
        match effect {
            Effect::RequestMetadata(id, peer, topics) => {
                let auto_create = config.auto_create_topics;
                let request = async move |client: &ControlClient| {
                    codec::metadata(client, &topics, auto_create, timeout).await
                };
                self.call(ctx, leaders, peer, request, move |machine, response| {
                    machine.writer().metadata_received(now(), id, response);
                });
            }
            Effect::RequestProducerId(node, address) => {
                let peer = Peer {
                    node: Some(node.0),
                    address,
                };
                let request =
                    async move |client: &ControlClient| codec::producer_id(client, timeout).await;
                self.call(ctx, leaders, peer, request, move |machine, response| {
                    machine.writer().producer_id_received(now(), node, response);
                });
            }
            Effect::Connect(node, address) => {
                let peer = Peer {
                    node: Some(node.0),
                    address,
                };
                self.call(
                    ctx,
                    leaders,
                    peer,
                    async |client| client.failure().map_or(Ok(()), Err),
                    move |machine, result| machine.writer().connected(now(), node, result),
                );
            }
            Effect::Produce(id, node, address, batches) => {
                let sent = self
                    .leaders
                    .open(&address)
                    .map(|(_, client)| codec::produce(client, batches, timeout));
                let peer = Peer {
                    node: Some(node.0),
                    address,
                };
                let response = async move |client: &ControlClient| {
                    sent.ok_or_else(|| WireError::ShutDown {
                        peer: client.peer().clone(),
                    })?
                    .await
                };
                self.call(ctx, leaders, peer, response, move |machine, response| {
                    machine.writer().produced(now(), node, id, response)
                });
            }
            Effect::Coordinate(call) => {
                let peer = call.peer.clone();
                let request =
                    async move |client: &ControlClient| codec::coordinate(client, call).await;
                self.call(
                    ctx,
                    |actor| &mut actor.coordinators,
                    peer,
                    request,
                    |machine, response| {
                        machine.coordinator_responded(now(), response);
                    },
                );
            }
            Effect::CompleteSend(id, result) if self.sends.contains_key(&id) => {
                complete(&mut self.sends, id, result)
            }
            Effect::CompleteSend(id, result) => self.lists.complete(id, result),
            Effect::Opened(id) => {
                if let Some(feed) = &mut self.feed {
                    feed.opened(id);
                }
            }
            Effect::Report(id, report) => {
                if let Some(reporter) = self.reports.remove(&id) {
                    // The caller may have dropped its future.
                    let _ = reporter.send(report);
                }
            }
            Effect::CompleteTransaction(id, result) => {
                self.reports.remove(&id);
                complete(&mut self.transactions, id, result);
            }
            Effect::Retrying(error) => {
                tracing::warn!(%error, "produce attempt failed; retrying with backoff");
            }
            Effect::RetryingCoordinator(error) => {
                tracing::warn!(%error, "transaction request failed; retrying with backoff");
            }
            Effect::Aborting(error) => {
                tracing::warn!(%error, "transaction request failed permanently; aborting the transaction");
            }
            Effect::IdempotenceUnavailable(refusal) => tracing::warn!("{refusal}"),
        }
    }

    fn call<T: 'static>(
        &mut self,
        ctx: &mut Context<Self>,
        pool: fn(&mut Self) -> &mut Pool,
        peer: Peer,
        request: impl AsyncFnOnce(&ControlClient) -> Result<T, WireError> + 'static,
        deliver: impl FnOnce(&mut ProducerMachine, Result<T, WireError>) + 'static,
    ) {
        let options = self.link_options.clone();
        let link = pool(self).link(peer, &options);
        let call = async move {
            let response = request(link.client().await?).await?;
            Ok((link, response))
        };
        ctx.spawn(wrap_future::<_, Self>(call).map(move |result, actor, ctx| {
            let response = result.map(|(link, response)| {
                // A second connection must not replace the one that has Produce requests in flight.
                let open = pool(actor)
                    .open(&link.peer().address)
                    .map(|(open, _)| open.clone());
                pool(actor).keep(now(), open.unwrap_or(link));
                response
            });
            deliver(&mut actor.machine, response);
            actor.advance(ctx);
        }));
    }
}

fn complete<E>(replies: &mut BTreeMap<CallId, Reply<E>>, id: CallId, result: Result<(), E>) {
    if let Some(reply) = replies.remove(&id) {
        // The caller may have dropped its future.
        let _ = reply.send(result);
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

/// Handle -> Producer: write these records.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Enqueue {
    pub(crate) id: CallId,
    pub(crate) messages: Vec<Message>,
    pub(crate) reply: Reply<SendFailure>,
}

impl Handler<Enqueue> for ProducerActor {
    type Result = ();

    fn handle(&mut self, call: Enqueue, ctx: &mut Context<Self>) {
        self.sends.insert(call.id, call.reply);
        self.machine.send(now(), call.id, call.messages);
        self.advance(ctx);
    }
}

/// Handle -> Producer: acquire the transactional id.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct InitTransactions {
    pub(crate) id: CallId,
    pub(crate) reply: Reply<TransactionError>,
}

impl Handler<InitTransactions> for ProducerActor {
    type Result = ();

    fn handle(&mut self, call: InitTransactions, ctx: &mut Context<Self>) {
        self.transactions.insert(call.id, call.reply);
        self.machine.transact(call.id, None);
        self.advance(ctx);
    }
}

/// Handle -> Producer: run this transaction.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Transact {
    pub(crate) id: CallId,
    pub(crate) transaction: Transaction,
    pub(crate) reply: Reply<TransactionError>,
    /// The suspects of an isolating transaction, and the receiver of its report.
    pub(crate) isolation: Option<(Vec<Unavailable>, oneshot::Sender<WriteReport>)>,
}

impl Handler<Transact> for ProducerActor {
    type Result = ();

    fn handle(&mut self, call: Transact, ctx: &mut Context<Self>) {
        self.transactions.insert(call.id, call.reply);
        self.machine.transact(call.id, Some(call.transaction));
        if let Some((suspects, reporter)) = call.isolation {
            self.reports.insert(call.id, reporter);
            self.machine.isolate(call.id, suspects);
        }
        self.advance(ctx);
    }
}

/// Handle -> Producer: the member is about to release input partitions.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Revoke;

impl Handler<Revoke> for ProducerActor {
    type Result = ();

    fn handle(&mut self, _: Revoke, ctx: &mut Context<Self>) {
        self.machine.revoke();
        self.advance(ctx);
    }
}

/// Handle -> Producer: the caller dropped its future.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Cancel(pub(crate) CallId);

impl Handler<Cancel> for ProducerActor {
    type Result = ();

    fn handle(&mut self, Cancel(id): Cancel, ctx: &mut Context<Self>) {
        self.sends.remove(&id);
        self.transactions.remove(&id);
        self.machine.cancel(id);
        self.advance(ctx);
    }
}

/// Adopts the consumer's broker list, so that the producer does not depend on the bootstrap servers.
impl Handler<SnapshotChanged> for ProducerActor {
    type Result = ();

    fn handle(&mut self, SnapshotChanged(snapshot): SnapshotChanged, ctx: &mut Context<Self>) {
        self.machine.writer().set_brokers(snapshot.brokers.clone());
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
