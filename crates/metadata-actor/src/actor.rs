//! The shell around [`MetadataMachine`]. It owns the control connections, runs one future per
//! request and passes each result to the machine.

mod calls;
mod report;
mod requests;

use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::{Actor, ActorContext, Context, Handler, Recipient};
use actor_kit::{Alarm, Vital};
use buffer_actor::messages::{
    AssignmentChanged, ClusterChanged, EpochsEnd, LookUp, MetadataStale, PositionEpochs,
    PositionsFound, ReportError, TopicIdChanged, WakeReader,
};
use kafka_types::{Address, ErrorCode, Peer};
use kafka_wire::WireError;
use kafka_wire::connect::Connect;
use kafka_wire::control::{Link, LinkOptions, Pool};
use kafka_wire::fetch::IsolationLevel;
use tokio::sync::oneshot;
use tracing::{debug, warn};

pub use self::calls::{
    AskPartitions, ListAvailableOffsets, ListOffsets, ListTopics, NameTopics, SurveyTopics,
};
use super::listing::ListingResult;
use super::machine::{Effect, MetadataConfig, MetadataMachine};
use super::partition_counts::PartitionsUnknown;
use super::queries::{Listed, OffsetsUnknown, QueryId};
use crate::messages::{
    FetchStalled, LeaderFailed, LeaderUnknown, LeadersTold, NodeReached, RefreshMetadata,
    SnapshotChanged, WatchTopics,
};

/// The tracing target of this actor's logs. It begins with `consumer_app`, so that a log filter on
/// that name includes them.
const LOG: &str = "consumer_app::metadata::actor";

/// The settings for the metadata actor's connections and requests.
#[derive(Clone)]
pub struct Options {
    /// `client.id`.
    pub client_id: Arc<str>,
    /// `isolation.level`, which determines the end offset of a partition.
    pub isolation_level: IsolationLevel,
    /// `allow.auto.create.topics`.
    pub auto_create: bool,
    /// `socket.connection.setup.timeout.ms`.
    pub setup_timeout: Duration,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `connections.max.idle.ms`.
    pub max_idle: Option<Duration>,
    /// Opens the connections to brokers, including TLS and SASL if they are configured.
    pub connector: Arc<dyn Connect>,
}

/// The recipients of the metadata actor's messages.
#[doc(alias = "recipients")]
#[derive(Debug, Clone)]
pub struct Neighbours {
    /// The actors that receive each new cluster snapshot.
    pub snapshot: Vec<Recipient<SnapshotChanged>>,
    /// The buffer's address, to which this actor sends the offsets that ListOffsets returned for
    /// partitions whose fetch position is being reset.
    pub found: Recipient<PositionsFound>,
    /// The buffer's address, to which this actor sends the results of OffsetForLeaderEpoch
    /// requests, for truncation checks (KIP-320).
    pub epochs_end: Recipient<EpochsEnd>,
    /// The buffer's address for notifications that a topic's id has changed.
    pub recreated: Recipient<TopicIdChanged>,
    /// The buffer's address for notifications of a failover to another cluster.
    pub cluster_changed: Recipient<ClusterChanged>,
    /// The buffer's address for partition errors that `poll` returns.
    pub report: Recipient<ReportError>,
    /// The buffer's address for waking a waiting `poll`, so that it returns a failure that this
    /// actor has just stored in [`Status`].
    pub wake_reader: Recipient<WakeReader>,
}

/// Stores the failures that the application's next `poll` returns. The metadata actor calls these
/// methods first, and then wakes any waiting `poll`.
pub trait Status {
    /// No broker has responded for `default.api.timeout.ms`.
    fn unreachable(&self, source: WireError);
    /// A broker responds again, so an earlier `unreachable` report no longer applies.
    fn reachable(&self);
    /// Requests to one broker keep failing.
    fn unusable(&self, source: WireError);
    /// A request has succeeded at `peer`, so an earlier `unusable` report about that broker no
    /// longer applies.
    fn usable(&self, peer: &Peer);
    /// Metadata responses keep returning `error` for a subscribed topic, so its partitions cannot
    /// be assigned.
    fn topic_failed(&self, topic: Arc<str>, error: ErrorCode);
}

/// The actor that maintains cluster metadata and looks up offsets. See the [crate
/// documentation](crate).
pub struct MetadataActor {
    machine: MetadataMachine,
    options: Options,
    neighbours: Neighbours,
    status: Box<dyn Status>,
    connections: Pool,
    /// The connection to a bootstrap server, for a moment after its response.
    bootstrap: Option<Link>,
    link_options: LinkOptions,
    /// The reply channels of pending [`AskPartitions`] calls.
    partition_counts: HashMap<QueryId, oneshot::Sender<Result<usize, PartitionsUnknown>>>,
    /// The reply channels of pending [`ListOffsets`] calls.
    queries: HashMap<QueryId, oneshot::Sender<Result<Listed, OffsetsUnknown>>>,
    /// The reply channels of pending [`ListTopics`] calls.
    listings: HashMap<QueryId, oneshot::Sender<ListingResult>>,
    next_query: QueryId,
    effects: Vec<Effect>,
    alarm: Alarm,
    position_epochs: Option<Recipient<PositionEpochs>>,
    vital: Vital,
    /// The request failures that were already logged, by broker address and kind of error; the
    /// value is the broker's id, if known. A failure is logged as a warning only once, until the
    /// broker at that address responds.
    logged: HashMap<(Option<Address>, Discriminant<WireError>), Option<i32>>,
}

impl MetadataActor {
    /// Creates the actor. It connects only when it has a request to send.
    pub fn new(
        config: MetadataConfig,
        options: Options,
        neighbours: Neighbours,
        status: Box<dyn Status>,
    ) -> Self {
        Self {
            machine: MetadataMachine::new(config, fastrand::u64(..)),
            link_options: LinkOptions {
                client_id: Arc::clone(&options.client_id),
                setup_timeout: options.setup_timeout,
                connector: Arc::clone(&options.connector),
            },
            options,
            neighbours,
            status,
            connections: Pool::default(),
            bootstrap: None,
            partition_counts: HashMap::new(),
            queries: HashMap::new(),
            listings: HashMap::new(),
            next_query: QueryId(0),
            effects: Vec::new(),
            alarm: Alarm::default(),
            position_epochs: None,
            vital: Vital::default(),
            logged: HashMap::new(),
        }
    }

    /// Sends `buffer` the leader epoch of each position that is looked up.
    #[doc(hidden)]
    #[must_use]
    pub fn reporting_epochs(mut self, buffer: Recipient<PositionEpochs>) -> Self {
        self.position_epochs = Some(buffer);
        self
    }

    /// Makes the actor notify the facade if it panics. `vital` is the guard that sends this
    /// notification when the actor is dropped unexpectedly.
    #[must_use]
    pub fn watched(mut self, vital: Vital) -> Self {
        self.vital = vital;
        self
    }

    fn run(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(&mut MetadataMachine, Instant, &mut Vec<Effect>),
    ) {
        let now = actor_kit::now();
        let mut effects = std::mem::take(&mut self.effects);
        event(&mut self.machine, now, &mut effects);
        for effect in effects.drain(..) {
            self.perform(effect, ctx);
        }
        self.effects = effects;
        let next_idle = self.connections.close_idle(now, self.options.max_idle);
        let next = self.machine.poll_timeout().into_iter().chain(next_idle);
        self.alarm.set(next.min(), ctx, Self::on_alarm);
    }

    fn on_alarm(&mut self, ctx: &mut Context<Self>) {
        self.alarm.rang();
        self.run(ctx, |machine, now, effects| machine.timeout(now, effects));
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        match effect {
            Effect::RequestMetadata {
                peer,
                topics,
                may_create,
                limit,
            } => self.send_metadata(peer, topics, may_create, limit, ctx),
            Effect::RequestOffsets { peer, requested } => self.send_offsets(peer, requested, ctx),
            Effect::RequestEpochs { peer, requested } => self.send_epochs(peer, requested, ctx),
            Effect::Publish(snapshot) => {
                debug!(
                    target: LOG, brokers = snapshot.brokers.len(),
                    topics = snapshot.topics.len(),
                    "metadata changed"
                );
                let is_broker =
                    |address: &Address| snapshot.brokers.values().any(|known| known == address);
                self.connections.retain(is_broker);
                self.logged
                    .retain(|(address, _), _| address.as_ref().is_none_or(is_broker));
                for neighbour in &self.neighbours.snapshot {
                    neighbour.do_send(SnapshotChanged(Arc::clone(&snapshot)));
                }
            }
            Effect::FoundEpochs(epochs) => {
                if let Some(buffer) = &self.position_epochs {
                    buffer.do_send(PositionEpochs(epochs));
                }
            }
            Effect::Found(found) => self.neighbours.found.do_send(PositionsFound(found)),
            Effect::EpochsEnd(ends) => self.neighbours.epochs_end.do_send(EpochsEnd(ends)),
            Effect::Recreated(topic, partitions, change) => {
                warn!(target: LOG, %topic, "the topic id changed, so the topic was recreated");
                self.neighbours
                    .recreated
                    .do_send(TopicIdChanged::new(partitions, change));
            }
            Effect::ClusterChanged { former, current } => {
                warn!(target: LOG, ?former, ?current, "the cluster id changed; starting at the group's offsets in the new cluster, or else at the oldest records");
                self.neighbours.cluster_changed.do_send(ClusterChanged);
            }
            Effect::Report(partition, error) => {
                self.neighbours
                    .report
                    .do_send(ReportError { partition, error });
            }
            Effect::Unreachable(source) => self.report_to_poll(|status| status.unreachable(source)),
            Effect::Recovered(peer) => self.status.usable(&peer),
            Effect::Reachable => self.status.reachable(),
            Effect::Unusable(source) => self.report_to_poll(|status| status.unusable(source)),
            Effect::Listed(query, result) => {
                if let Some(sender) = self.queries.remove(&query) {
                    // The send fails if the application has stopped waiting for the result, which
                    // is harmless.
                    let _ = sender.send(result);
                }
            }
            Effect::Topics(calls, list) => {
                for call in calls {
                    if let Some(sender) = self.listings.remove(&call) {
                        let _ = sender.send(list.clone());
                    }
                }
            }
            Effect::SubscriptionStalled(topic, error) => {
                self.report_to_poll(|status| status.topic_failed(topic, error))
            }
            Effect::Partitions(query, count) => {
                if let Some(sender) = self.partition_counts.remove(&query) {
                    // The send fails if the application has stopped waiting for the result, which
                    // is harmless.
                    let _ = sender.send(count);
                }
            }
            Effect::Missing(topic, error) => {
                warn!(target: LOG, topic = %topic, %error, "the topic or its leader is missing from metadata");
            }
        }
    }

    /// Passes a failure that concerns no single partition to [`Status`], and wakes `poll` to return
    /// it.
    fn report_to_poll(&self, report: impl FnOnce(&dyn Status)) {
        report(&*self.status);
        self.neighbours.wake_reader.do_send(WakeReader);
    }

    /// Logs a failed request. The first error of each kind from a broker address is a warning.
    /// Repetitions are logged at debug level, until that broker responds again.
    fn log_failure(&mut self, error: &WireError) {
        let address = error.peer().map(|peer| peer.address.clone());
        let key = (address, discriminant(error));
        let is_new = !self.logged.contains_key(&key);
        let logged_node = self.logged.entry(key).or_default();
        if let Some(node) = error.peer().and_then(|peer| peer.node) {
            *logged_node = Some(node);
        }
        if is_new {
            warn!(target: LOG, %error, "broker request failed; retrying with backoff");
        } else {
            debug!(target: LOG, %error, "broker request failed again");
        }
    }
}

impl Actor for MetadataActor {
    type Context = Context<Self>;
}

impl Drop for MetadataActor {
    fn drop(&mut self) {
        self.vital.dropped(&self.machine);
    }
}

impl Handler<AssignmentChanged> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: AssignmentChanged, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.assignment(now, message.added, &message.removed, effects);
        });
    }
}

impl Handler<WatchTopics> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: WatchTopics, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.watch(now, message, effects)
        });
    }
}

impl Handler<LookUp> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: LookUp, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.look_up(now, message.0, effects)
        });
    }
}

impl Handler<MetadataStale> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: MetadataStale, ctx: &mut Context<Self>) {
        let MetadataStale(partition, rejecting) = message;
        debug!(target: LOG, %partition, "metadata may be out of date");
        self.run(ctx, |machine, now, effects| match rejecting {
            Some(node) => machine.rejected_by(now, node, effects),
            None => machine.stale(now, effects),
        });
    }
}

impl Handler<LeaderUnknown> for MetadataActor {
    type Result = ();

    fn handle(&mut self, _: LeaderUnknown, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| machine.stale(now, effects));
    }
}

impl Handler<RefreshMetadata> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: RefreshMetadata, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.stale_at(now, message.node, effects);
        });
    }
}

impl Handler<LeaderFailed> for MetadataActor {
    type Result = ();

    fn handle(&mut self, LeaderFailed(node): LeaderFailed, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.failed_at(now, node, effects);
        });
    }
}

impl Handler<LeadersTold> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: LeadersTold, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.apply_new_leaders(now, message.0, effects);
        });
    }
}

impl Handler<FetchStalled> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: FetchStalled, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.fetch_stalled(now, message, effects)
        });
    }
}

impl Handler<NodeReached> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: NodeReached, ctx: &mut Context<Self>) {
        let NodeReached {
            node,
            failure,
            failures,
        } = message;
        match &failure {
            Some(error @ WireError::Connect { .. }) => self.log_failure(error),
            Some(_) => {}
            None => self.logged.retain(|_, of| *of != Some(node.0)),
        }
        self.run(ctx, |machine, now, effects| {
            machine.node_reached(now, failure, failures, effects);
        });
    }
}

impl Handler<actor_kit::Stop> for MetadataActor {
    type Result = ();

    fn handle(&mut self, _: actor_kit::Stop, ctx: &mut Context<Self>) {
        self.vital.stopped();
        ctx.stop();
    }
}
