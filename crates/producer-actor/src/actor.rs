//! The shell: sends the machine's requests on pooled connections and completes the callers'
//! futures.
//!
//! The *machine* decides, and returns *effects* for this actor to perform. Callers' threads admit
//! records to it directly, so it is behind a lock, inside the *intake*. An application gets a
//! *receipt* for each record, which is the future of its result.

pub(crate) mod commands;
mod compression;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{Actor, ActorContext, AsyncContext, Context};
use actor_kit::{Alarm, Vital, earlier, now};
use bytes::Bytes;
use kafka_types::Peer;
use kafka_wire::WireError;
use kafka_wire::connect::{ClusterCheck, Stay};
use kafka_wire::control::{ControlClient, LinkOptions, Pool};
use metadata_actor::admin::ClusterClient;
use tokio::sync::{oneshot, watch};
use tracing::warn;

use self::commands::Concluded;
use crate::intake::Shared;
use crate::intake::machine::Intake;
use crate::machine::{Call, CallId, CompressionTask, Effect, ProducerMachine, Wire};
use crate::{Cause, ProducerConfig, RetriedError, SendFailure, Verdict, codec};

/// The producer's actor. Start it with [`Producer::start`](crate::Producer::start).
pub struct ProducerActor {
    pub(crate) shared: Arc<Shared>,
    pub(crate) config: ProducerConfig,
    /// The replies to the pending `send_all` calls, transactions and commits in doubt. Any caller
    /// may have dropped its receiver.
    sends: BTreeMap<CallId, oneshot::Sender<Result<(), SendFailure>>>,
    transactions: BTreeMap<CallId, oneshot::Sender<Concluded>>,
    verdicts: BTreeMap<CallId, oneshot::Sender<Verdict>>,
    /// The application's `begin` that waits until its transaction takes records.
    opening: Option<(CallId, oneshot::Sender<()>)>,
    /// Publishes the failure that is being retried, for `Producer::retried_error`.
    pub(crate) retried_error: watch::Sender<Option<RetriedError>>,
    /// The transactions whose commit has begun. A close waits for them.
    committing: BTreeSet<CallId>,
    /// When the actor stops, even if records or a commit are still pending. It is set once a close
    /// has begun.
    close_at: Option<Instant>,
    /// The connections for Produce and Metadata requests, and for InitProducerId without a
    /// transactional id.
    leaders: Pool,
    /// The connections to the coordinators. They are separate from `leaders`, because a broker
    /// serves a connection's requests one at a time, so a stalled Produce request would delay the
    /// abort.
    coordinators: Pool,
    /// Serves the calls that write no records.
    admin: Rc<ClusterClient>,
    link_options: LinkOptions,
    /// Whether it must request the cluster's id, because no consumer's metadata actor does.
    checks_cluster: bool,
    /// The stay in the cluster that the machine's state is about.
    stay: Option<Stay>,
    alarm: Alarm,
    /// Reports a panic of this actor to its owner.
    vital: Vital,
}

impl ProducerActor {
    /// Creates the actor, which connects at the first send. `seed` determines the backoff jitter.
    pub fn new(config: ProducerConfig, link_options: LinkOptions, seed: u64) -> Self {
        Self {
            shared: Arc::new(Shared::new(config.clone(), seed)),
            admin: Rc::new(ClusterClient::new(config.cluster(), link_options.clone())),
            config,
            sends: BTreeMap::new(),
            transactions: BTreeMap::new(),
            verdicts: BTreeMap::new(),
            opening: None,
            retried_error: watch::Sender::default(),
            committing: BTreeSet::new(),
            close_at: None,
            leaders: Pool::default(),
            coordinators: Pool::default(),
            checks_cluster: link_options.cluster_check().is_some(),
            stay: link_options.cluster_check().map(ClusterCheck::stay),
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

    /// Adapts the actor to the callers of [`Producer`](crate::Producer). Their records have no
    /// `delivery.timeout.ms`, and their consumer checks the cluster's id.
    pub(crate) fn for_lists(mut self) -> Self {
        self.config.intake.deadline = None;
        self.checks_cluster = false;
        self.shared
            .with(|intake| intake.machine.writer.config = self.config.clone());
        self
    }

    fn advance(&mut self, ctx: &mut Context<Self>) {
        self.update(ctx, |_| {});
    }

    /// Passes `input` to the machine and advances it, under one lock, so that no sender sees the
    /// state in between. It then performs the effects, publishes the state and sets the timer.
    fn update(&mut self, ctx: &mut Context<Self>, input: impl FnOnce(&mut Intake)) {
        let is_overdue = self.close_at.is_some_and(|at| at <= now());
        let mut input = Some(input);
        // Batches are compressed outside the lock, and the machine must then advance again to send
        // them.
        let advanced = loop {
            let mut advanced = self.shared.with(|intake| {
                if let Some(input) = input.take() {
                    input(intake);
                }
                if is_overdue {
                    intake.machine.writer.fail_where(|_| true, &Cause::Closed);
                }
                // The machine needs to know which leaders have an open connection.
                intake.advance(&|address| self.leaders.open(address).is_some())
            });
            let mut tasks = Vec::new();
            let mut batches = Vec::new();
            for effect in advanced.effects.drain(..) {
                if let Effect::Compress(task, records) = effect {
                    tasks.push(task);
                    batches.push(records);
                } else {
                    self.perform(effect, ctx);
                }
            }
            if tasks.is_empty() {
                break advanced;
            }
            self.compress(tasks, batches);
        };
        self.retried_error.send_replace(advanced.retried_error);
        // `resolved` is the point before which all of the application's records have their results.
        // Each pending flush waits on it, and is woken only if it has moved.
        self.shared.resolved.send_if_modified(|published| {
            let has_changed = *published != advanced.resolved;
            *published = advanced.resolved;
            has_changed
        });
        // A close ends at its deadline, or as soon as no record or transaction is pending.
        let has_drained = self.close_at.is_some() && advanced.is_idle && self.committing.is_empty();
        if is_overdue || has_drained {
            self.vital.stopped();
            ctx.stop();
        }
        let mut next = earlier(advanced.next, self.close_at);
        for pool in [&mut self.leaders, &mut self.coordinators] {
            let next_idle_check = pool.close_idle(now(), self.config.max_idle);
            next = earlier(next, next_idle_check);
        }
        self.alarm.set(next, ctx, |actor, ctx| {
            actor.alarm.rang();
            actor.advance(ctx);
        });
    }

    /// Compresses the batches without the lock, and passes the results to the machine.
    fn compress(&self, tasks: Vec<CompressionTask>, batches: Vec<Vec<Bytes>>) {
        let codec = (self.config.compression, self.config.compression_level);
        let results = compression::compress(codec, &batches);
        // A batch can reuse its buffers only if it has the last reference.
        drop(batches);
        self.shared.with(|intake| {
            for (task, bytes) in tasks.into_iter().zip(results) {
                intake.machine.writer.compressed(task, bytes);
            }
        });
    }

    /// Starts an effect's request, replies to its caller, or logs it.
    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        let config = &self.config;
        let timeout = self.config.silence_limit();
        let leaders: fn(&mut Self) -> &mut Pool = |actor| &mut actor.leaders;
        match effect {
            Effect::RequestMetadata(id, peer, topics) => {
                let auto_create = config.auto_create_topics;
                let request = async move |client: &ControlClient| {
                    codec::metadata(client, &topics, auto_create, timeout).await
                };
                self.call(ctx, leaders, peer, request, move |machine, response| {
                    machine.writer.metadata_received(id, response);
                });
            }
            Effect::RequestProducerId(node, peer) => {
                let request =
                    async move |client: &ControlClient| codec::producer_id(client, timeout).await;
                self.call(ctx, leaders, peer, request, move |machine, response| {
                    machine.writer.producer_id_received(node, response);
                });
            }
            Effect::Connect(node, peer) => {
                // `call` opens the connection, so there is nothing to send.
                let check = async |client: &ControlClient| client.failure().map_or(Ok(()), Err);
                self.call(ctx, leaders, peer, check, move |machine, result| {
                    machine.writer.connected(node, result);
                });
            }
            // `update` takes these effects out, and compresses their batches together.
            Effect::Compress(..) => {}
            Effect::Produce(id, node, peer, batches, protocol) => {
                // The request is queued here and not in the spawned future, so that requests keep
                // their order.
                let sent = match self.leaders.open(&peer.address) {
                    Some((_, client)) => Ok(codec::produce(client, batches, protocol, config)),
                    None => Err(WireError::ShutDown { peer: peer.clone() }),
                };
                let response = async move |_: &ControlClient| sent?.await;
                self.call(ctx, leaders, peer, response, move |machine, response| {
                    machine.writer.produced(node, id, response);
                });
            }
            Effect::Coordinate(call) => self.coordinate(call, ctx),
            Effect::CompleteSend(id, result) => reply(self.sends.remove(&id), result),
            Effect::Opened(id) => reply(self.take_opening(id), ()),
            Effect::CompleteTransaction(id, result, report) => {
                // Dropping this reply tells a pending `begin` that its transaction has ended before
                // it opened.
                self.take_opening(id);
                reply(self.transactions.remove(&id), (result, *report));
            }
            Effect::Decided(id, verdict) => reply(self.verdicts.remove(&id), verdict),
            // `Intake::advance` has applied these effects under the lock.
            Effect::Settle(_) | Effect::Repartitioned(_) => {}
            Effect::Retrying(error) => {
                warn!(%error, "produce attempt failed; retrying with backoff")
            }
            Effect::RetryingCoordinator(error) => {
                warn!(%error, "transaction request failed; retrying with backoff");
            }
            Effect::Aborting(error) => {
                warn!(%error, "transaction request failed permanently; aborting the transaction");
            }
        }
    }

    /// Sends a request of a transaction, on the connections for the coordinators.
    fn coordinate(&mut self, call: Call, ctx: &mut Context<Self>) {
        let peer = call.peer.clone();
        let checks_cluster = self.checks_cluster;
        let shared = Arc::clone(&self.shared);
        let request = async move |client: &ControlClient| {
            // FindCoordinator names no cluster, so the connection to the coordinator that a
            // bootstrap server returns would go unchecked.
            if checks_cluster && call.peer.node.is_none() {
                let topics = BTreeSet::new();
                let found = codec::metadata(client, &topics, false, call.timeout).await?;
                shared.with(|intake| intake.machine.writer.cluster.set_brokers(found.brokers));
            }
            codec::coordinate(client, call).await
        };
        let deliver = ProducerMachine::coordinator_responded;
        self.call(ctx, |actor| &mut actor.coordinators, peer, request, deliver);
    }

    /// Removes the reply to the pending `begin`, if that is the call `id`.
    fn take_opening(&mut self, id: CallId) -> Option<oneshot::Sender<()>> {
        let (_, opened) = self.opening.take_if(|(waiting, _)| *waiting == id)?;
        Some(opened)
    }

    /// Runs `request` on the connection to `peer` in `pool`, which it opens if necessary. `deliver`
    /// passes the result to the machine.
    fn call<T: 'static>(
        &mut self,
        ctx: &mut Context<Self>,
        pool: fn(&mut Self) -> &mut Pool,
        peer: Peer,
        request: impl AsyncFnOnce(&ControlClient) -> Wire<T> + 'static,
        deliver: impl FnOnce(&mut ProducerMachine, Wire<T>) + 'static,
    ) {
        let options = self.link_options.clone();
        let link = pool(self).link(peer, &options);
        let call = async move {
            let client = link.client().await?;
            let stay = options.cluster_check().map(ClusterCheck::stay);
            let response = request(client).await?;
            // A late response must not bring the former cluster's producer id back.
            if stay.is_some_and(|stay| stay.has_ended()) {
                let peer = link.peer().clone();
                return Err(WireError::ShutDown { peer });
            }
            Ok((response, link))
        };
        ctx.spawn(wrap_future::<_, Self>(call).map(move |result, actor, ctx| {
            let response = result.map(|(response, link)| {
                // A second connection must not replace the one that has Produce requests in flight.
                let open = pool(actor).open(&link.peer().address);
                let kept = open.map_or(link, |(open, _)| open.clone());
                pool(actor).keep(now(), kept);
                response
            });
            // Each connection to the new cluster is opened here, before it carries a batch.
            let has_moved = actor.follow_failover();
            actor.update(ctx, |intake| {
                if has_moved {
                    intake.machine.cluster_changed();
                }
                deliver(&mut intake.machine, response);
            });
        }));
    }

    /// Returns whether the client has moved to another cluster since the previous call.
    fn follow_failover(&mut self) -> bool {
        let has_moved = self.stay.as_ref().is_some_and(Stay::has_ended);
        if has_moved {
            self.stay = self.link_options.cluster_check().map(ClusterCheck::stay);
        }
        has_moved
    }
}

fn reply<T>(caller: Option<oneshot::Sender<T>>, result: T) {
    if let Some(caller) = caller {
        // The caller may have dropped its future.
        let _ = caller.send(result);
    }
}

impl Actor for ProducerActor {
    type Context = Context<Self>;
}

/// Gives every receipt a result, also after a panic or when the arbiter stops.
impl Drop for ProducerActor {
    fn drop(&mut self) {
        // The log comes first, because the process may exit once the stop is known. It can panic,
        // as on a full disk.
        let _announce = AnnounceStop(&self.shared);
        self.shared
            .with(|intake| self.vital.dropped(&intake.machine));
        let tally = self.shared.with(Intake::stop);
        if let Some(first) = tally.first {
            warn!(tally.not_written, tally.unknown, topic = %first.topic, "the producer has stopped with failed records that no flush has reported yet");
        }
        if !self.committing.is_empty() {
            warn!(
                "the producer has stopped during a commit, so that transaction may not have committed"
            );
        }
    }
}

/// Wakes everything that waits for the actor's end, when it is dropped.
struct AnnounceStop<'a>(&'a Shared);

impl Drop for AnnounceStop<'_> {
    fn drop(&mut self) {
        self.0.resolved.send_replace(Shared::STOPPED);
    }
}
