//! The actor around the state machine. It turns commands, responses and timers into the machine's
//! inputs, performs its effects and completes the commands.

mod group;
mod leader;
mod renewal_log;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{
    Actor, ActorContext, Addr, AsyncContext, Context, Handler, MessageResult, SpawnHandle,
};
use actor_kit::now;
use actor_kit::{Alarm, Inspect, Vital};
use buffer_actor::messages::WakeReader;
use buffer_actor::{Memory, SharedState};
use kafka_types::{NodeId, Peer};
use kafka_wire::WireError;
use kafka_wire::control::{Link, LinkOptions, Pool};
use kafka_wire::share::ShareRequest;
use metadata_actor::MetadataActor;
use metadata_actor::messages::{LeaderFailed, LeaderUnknown, SnapshotChanged};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tracing::{debug, info, warn};

use self::leader::LeaderConnection;
use self::renewal_log::RenewalLog;
use crate::machine::{Effect, GroupResponse, Input, LinkEvent, ShareMachine};
use crate::messages::{Done, ShareCommand};
use crate::{Acknowledged, Event, ShareConfig, ShareError, ShareReport};

/// The tracing target, which log filters on `consumer_app` must match.
const LOG: &str = "consumer_app::share";

/// The actor of a share consumer.
#[non_exhaustive]
pub struct ShareActor {
    machine: ShareMachine,
    config: Arc<ShareConfig>,
    options: LinkOptions,
    metadata: Addr<MetadataActor>,
    /// The buffers into which responses are read.
    memory: Memory,
    /// Where the assignment is published for the rest of the consumer.
    shared: SharedState,
    /// The channel to the polling task.
    events: UnboundedSender<Event>,
    /// The connection to the coordinator, or to the broker that is asked for it.
    coordinator: Pool,
    leaders: BTreeMap<NodeId, LeaderTask>,
    /// Counts the connections to leaders, and gives each its number.
    connections: u64,
    renewal_log: RenewalLog,
    /// The replies to the pending poll, commit and close.
    poll: Option<Done>,
    commit: Option<Done>,
    close: Option<Done>,
    /// The timer for the machine's next timeout.
    alarm: Alarm,
    /// Reports a failure if the actor is dropped without a close, as after a panic.
    vital: Vital,
}

/// The task that owns the connection to one leader.
struct LeaderTask {
    /// The connection's number, which distinguishes its events from those of earlier connections.
    connection: u64,
    requests: UnboundedSender<ShareRequest>,
    task: SpawnHandle,
}

impl ShareActor {
    /// Creates the actor. `metadata` must send it each [`SnapshotChanged`]. Responses are read into
    /// `memory`, the assignment is published in `shared`, and `seed` determines the backoff jitter.
    pub fn new(
        config: ShareConfig,
        options: LinkOptions,
        metadata: Addr<MetadataActor>,
        memory: Memory,
        shared: SharedState,
        events: UnboundedSender<Event>,
        seed: u64,
    ) -> Self {
        let config = Arc::new(config);
        Self {
            machine: ShareMachine::new(Arc::clone(&config), now(), seed),
            config,
            options,
            metadata,
            memory,
            shared,
            events,
            coordinator: Pool::default(),
            leaders: BTreeMap::new(),
            connections: 0,
            renewal_log: RenewalLog::default(),
            poll: None,
            commit: None,
            close: None,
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

    /// Passes one input to the machine, performs its effects, completes the commands that have
    /// ended, and sets the timer.
    fn run(&mut self, input: Input, ctx: &mut Context<Self>) {
        // The application cancels a poll by dropping its receiver. Records that were acquired for
        // that poll would spend a delivery attempt although no caller waits for them.
        if self.poll.as_ref().is_none_or(Done::is_closed) {
            self.machine.withdraw();
        }
        for effect in self.machine.handle(now(), input) {
            self.perform(effect, ctx);
        }
        if self.commit.is_some() && self.machine.is_settled() {
            complete(self.commit.take());
        }
        if self.machine.is_closed() {
            complete(self.close.take());
            self.vital.stopped();
            return ctx.stop();
        }
        self.alarm
            .set(self.machine.next_timeout(), ctx, |actor, ctx| {
                actor.alarm.rang();
                actor.run(Input::Timer, ctx);
            });
    }

    fn perform(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        let group = &*self.config.group_id;
        match effect {
            Effect::FindCoordinator(peer) => self.call(peer, ctx, group::find_coordinator),
            Effect::Heartbeat(peer, heartbeat) => self.call(peer, ctx, async |link, config| {
                group::heartbeat(link, config, heartbeat).await
            }),
            Effect::Connect(node, peer) => self.connect(node, peer, ctx),
            Effect::Send(node, request) => {
                self.renewal_log.sent(node, &request);
                if let Some(leader) = self.leaders.get(&node) {
                    // If the connection has just failed, that event is in the mailbox.
                    let _ = leader.requests.send(request);
                }
            }
            Effect::Disconnect(node) => {
                if let Some(leader) = self.leaders.remove(&node) {
                    ctx.cancel_future(leader.task);
                }
            }
            Effect::Watch(topics) => self.metadata.do_send(topics),
            Effect::RefreshMetadata(Some(node)) => self.metadata.do_send(LeaderFailed(node)),
            Effect::RefreshMetadata(None) => self.metadata.do_send(LeaderUnknown),
            Effect::Assigned(partitions) => {
                info!(target: LOG, group, partitions = partitions.len(), "share group assignment changed");
                self.shared.assign_unbuffered(now(), partitions);
            }
            Effect::Emit(event) => {
                if let Event::Acknowledged(Acknowledged {
                    partition,
                    offsets,
                    result: Err(error),
                }) = &event
                {
                    let offset = offsets.first().map(|(range, _)| range.start);
                    warn!(target: LOG, group, %partition, offset, %error, "acknowledgement failed; the records may be redelivered");
                }
                // The consumer may have been dropped.
                let _ = self.events.send(event);
            }
            Effect::Remind(acquisition) => acquisition.has_reminder.store(true, Ordering::Relaxed),
            Effect::LocksLost(acquisition, count) => {
                acquisition.is_lost.store(true, Ordering::Relaxed);
                warn!(
                    target: LOG, group, partition = %acquisition.partition, count,
                    "unacknowledged records lost their locks and spent a delivery attempt; unless the connection failed, acknowledge \
                     or renew within share.record.lock.duration.ms, or lower max.poll.records"
                );
            }
            // Brokers return such errors whenever a leader or the coordinator moves, and a poll has
            // already returned the error of a corrupt batch.
            Effect::Retrying(
                error @ (ShareError::Partition { .. }
                | ShareError::CorruptBatch { .. }
                | ShareError::Coordinator(WireError::Rejected { .. })),
            ) => {
                debug!(target: LOG, group, %error, "retrying with backoff");
            }
            Effect::Retrying(error) => warn!(target: LOG, group, %error, "retrying with backoff"),
            Effect::PollIntervalExceeded => {
                warn!(target: LOG, group, "no poll within max.poll.interval.ms; leaving the share group until the next poll")
            }
            Effect::OldBroker(peer) => warn!(
                target: LOG, group, %peer,
                "this broker acquires whole batches and cannot renew locks, so it may drop records that were never processed; upgrade to Kafka 4.2"
            ),
            Effect::Throttled {
                peer,
                throttle,
                total,
            } => warn!(
                target: LOG, group, %peer, ?throttle, total,
                "the broker throttled a ShareFetch and discarded its records, which spent a delivery attempt and are dropped at \
                 share.delivery.count.limit; slowing down; raise or remove this client's consumer_byte_rate or request_percentage quota"
            ),
            Effect::PollDone => complete(self.poll.take()),
        }
    }

    /// Runs a request on the connection to `peer`, which replaces the connection to any other
    /// coordinator.
    fn call(
        &mut self,
        peer: Peer,
        ctx: &mut Context<Self>,
        request: impl AsyncFnOnce(&Link, &ShareConfig) -> Result<GroupResponse, WireError> + 'static,
    ) {
        self.coordinator.retain(|address| *address == peer.address);
        let link = self.coordinator.link(peer, &self.options);
        let config = Arc::clone(&self.config);
        self.coordinator.keep(now(), link.clone());
        let response = wrap_future::<_, Self>(async move { request(&link, &config).await });
        ctx.spawn(response.map(|response, actor, ctx| actor.run(Input::Group(response), ctx)));
    }

    /// Starts the task that owns the connection to a leader, and reports its events to the actor.
    fn connect(&mut self, node: NodeId, peer: Peer, ctx: &mut Context<Self>) {
        self.connections += 1;
        let connection = self.connections;
        let actor = ctx.address();
        let leader = LeaderConnection {
            peer,
            config: Arc::clone(&self.config),
            options: self.options.clone(),
            memory: self.memory.clone(),
        };
        let (requests, queue) = unbounded_channel();
        let task = ctx.spawn(wrap_future(async move {
            let report = |event| {
                actor.do_send(FromLeader {
                    node,
                    connection,
                    event,
                })
            };
            let Err(error) = leader.run(queue, report).await;
            report(LinkEvent::Failed(error));
        }));
        self.leaders.insert(
            node,
            LeaderTask {
                connection,
                requests,
                task,
            },
        );
    }
}

fn complete(command: Option<Done>) {
    if let Some(done) = command {
        // The caller may have cancelled.
        let _ = done.send(());
    }
}

impl Actor for ShareActor {
    type Context = Context<Self>;
}

impl Drop for ShareActor {
    fn drop(&mut self) {
        self.vital.dropped(&self.machine.report(now()));
    }
}

impl Handler<ShareCommand> for ShareActor {
    type Result = ();

    fn handle(&mut self, command: ShareCommand, ctx: &mut Context<Self>) {
        let input = match command {
            ShareCommand::Subscribe(topics) => Input::Subscribe(topics),
            ShareCommand::Poll(acknowledgements, demand, done) => {
                self.poll = Some(done);
                Input::Poll(acknowledgements, demand)
            }
            ShareCommand::Commit(acknowledgements, done) => {
                self.commit = Some(done);
                Input::Acknowledge(acknowledgements)
            }
            ShareCommand::Exclude(partitions) => Input::Exclude(partitions),
            ShareCommand::Unreadable(error) => Input::Unreadable(error),
            ShareCommand::BeginDrain => {
                self.machine.begin_drain();
                Input::Timer
            }
            ShareCommand::Close(timeout, done) => {
                self.close = Some(done);
                Input::Close(timeout)
            }
        };
        self.run(input, ctx);
    }
}

/// An event from a `LeaderTask`, with the number of its connection.
#[derive(actix::Message)]
#[rtype(result = "()")]
struct FromLeader {
    node: NodeId,
    connection: u64,
    event: LinkEvent,
}

impl Handler<FromLeader> for ShareActor {
    type Result = ();

    fn handle(&mut self, message: FromLeader, ctx: &mut Context<Self>) {
        let FromLeader {
            node,
            connection,
            event,
        } = message;
        // An event of an earlier connection to this broker may still be in the mailbox.
        let leader = self.leaders.get(&node);
        if leader.is_some_and(|leader| leader.connection == connection) {
            if let LinkEvent::Responded(response) = &event {
                self.renewal_log
                    .responded(node, response, &self.config.group_id);
            }
            self.run(Input::Link(node, event), ctx);
        }
    }
}

impl Handler<SnapshotChanged> for ShareActor {
    type Result = ();

    fn handle(&mut self, SnapshotChanged(cluster): SnapshotChanged, ctx: &mut Context<Self>) {
        self.run(Input::Metadata(cluster), ctx);
    }
}

impl Handler<WakeReader> for ShareActor {
    type Result = ();

    /// Ends a waiting poll, so that the polling task notices an event such as a failure or a close.
    fn handle(&mut self, _: WakeReader, ctx: &mut Context<Self>) {
        self.run(Input::Interrupt, ctx);
    }
}

impl Handler<Inspect<ShareReport>> for ShareActor {
    type Result = MessageResult<Inspect<ShareReport>>;

    fn handle(&mut self, _: Inspect<ShareReport>, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.machine.report(now()))
    }
}
