//! The actor around the state machine. It passes messages and broker responses to the machine, and
//! performs the machine's effects on a dedicated connection to the group coordinator.

mod assignor;
mod commits;
mod messages;
mod report;
mod subscription;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{Actor, AsyncContext, Context, Recipient, SpawnHandle};
use actor_kit::now;
use actor_kit::{Alarm, Vital};
use buffer_actor::messages::{Assign, CommittedFound, ReportError, WakeReader};
use buffer_actor::{PartitionError, SharedState, Start};
use kafka_types::{ErrorCode, Peer, TopicPartition};
use kafka_wire::WireError;
pub use kafka_wire::control::LinkOptions;
use kafka_wire::control::{Link, Pool};
use metadata_actor::messages::{LeaderUnknown, WatchTopics};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, info, warn};

use crate::assign::AssignError;
use crate::codec::{self, Turnstile};
use crate::config::GroupConfig;
use crate::error::GroupError;
use crate::holdings::{Holdings, IdSupport, Settlement};
use crate::lasting_failure::LastingFailure;
use crate::machine::CoordinatorMachine;
use crate::messages::{Committed, GroupFailed, Rebalance};
use crate::model::{CallId, Connection, Effect, Note, Request, RequestId, Response};
use crate::poll_clock::PollClock;

/// The idle time after which the second connection to the coordinator is closed. That connection
/// carries only heartbeats and commits, while a JoinGroup or SyncGroup request blocks the main
/// connection.
const SPARE_IDLE: Duration = Duration::from_secs(30);

/// The recipients of the coordinator actor's messages.
#[derive(Debug, Clone)]
pub struct Neighbours {
    /// The address at which the buffer receives each new assignment.
    pub assign: Recipient<Assign>,
    /// The address at which the buffer receives the committed offsets that it requested.
    pub found: Recipient<CommittedFound>,
    /// The address at which the buffer receives the error when a partition's committed offset
    /// cannot be fetched.
    pub report: Recipient<ReportError>,
    /// The address at which the buffer is asked to wake a waiting poll after a rebalance event or a
    /// failure.
    pub wake_reader: Recipient<WakeReader>,
    /// The address at which the metadata actor receives the topics that the group needs.
    pub watch: Recipient<WatchTopics>,
    /// The address at which the facade receives group errors. Each of these errors makes one call
    /// of `poll` fail.
    pub failed: Recipient<GroupFailed>,
    /// The shared memory through which the actor passes two kinds of group error to `poll`: a fatal
    /// error, and a failure that the actor is still retrying.
    pub lasting: LastingFailure,
    /// The channel that carries rebalance events to the reader.
    pub events: mpsc::UnboundedSender<Rebalance>,
}

/// The actor that manages group membership and offsets. With manual assignment it only commits and
/// fetches offsets.
pub struct CoordinatorActor {
    machine: CoordinatorMachine,
    config: Arc<GroupConfig>,
    link_options: LinkOptions,
    neighbours: Neighbours,
    shared: SharedState,
    poll_clock: PollClock,
    metadata_stale: Option<Recipient<LeaderUnknown>>,
    pool: Pool,
    turnstile: Arc<Turnstile>,
    /// The pool for a second connection to the coordinator, which carries heartbeats and commits
    /// while JoinGroup or SyncGroup blocks the main connection.
    spare_pool: Pool,
    max_idle: Option<Duration>,
    /// The requests in flight to the coordinator.
    in_flight: BTreeMap<RequestId, (SpawnHandle, Peer)>,
    holdings: Holdings,
    calls: u64,
    commits: HashMap<CallId, commits::CommitCall>,
    /// What the periodic automatic commit in progress settles.
    automatic: Settlement,
    fetches: HashMap<CallId, oneshot::Sender<Result<Committed, GroupError>>>,
    closing: Option<oneshot::Sender<()>>,
    /// Unlike `closing`, it stays set after the close has finished.
    has_begun_close: bool,
    /// Whether one of the application's commits was pending when the close began.
    closes_during_commit: bool,
    /// The work that precedes a subscription.
    preparation: Option<SpawnHandle>,
    alarm: Alarm,
    vital: Vital,
    /// If this actor panics, this channel passes the request for leaving the group to a separate
    /// task, which sends it to the coordinator.
    last_request: Option<oneshot::Sender<(Peer, Request)>>,
}

impl CoordinatorActor {
    /// Creates the actor. `member_id` is the id with which the member joins under KIP-848, and
    /// `seed` seeds the backoff jitter.
    ///
    /// # Errors
    /// The configured assignors have no rebalance protocol (eager or cooperative) in common.
    pub fn new(
        config: GroupConfig,
        link_options: LinkOptions,
        neighbours: Neighbours,
        shared: SharedState,
        poll_clock: PollClock,
        member_id: Arc<str>,
        seed: u64,
    ) -> Result<Self, AssignError> {
        Ok(Self {
            machine: CoordinatorMachine::new(config.clone(), now(), member_id, seed)?,
            holdings: Holdings::new(&config, shared.clone()),
            config: Arc::new(config),
            link_options,
            neighbours,
            shared,
            poll_clock,
            metadata_stale: None,
            pool: Pool::default(),
            turnstile: Arc::default(),
            spare_pool: Pool::default(),
            max_idle: None,
            in_flight: BTreeMap::new(),
            calls: 0,
            commits: HashMap::new(),
            automatic: Settlement::default(),
            fetches: HashMap::new(),
            closing: None,
            has_begun_close: false,
            closes_during_commit: false,
            preparation: None,
            alarm: Alarm::default(),
            vital: Vital::default(),
            last_request: None,
        })
    }

    /// Attaches the guard `vital`, which notifies the facade if the actor panics.
    #[must_use]
    pub fn watched(mut self, vital: Vital) -> Self {
        self.vital = vital;
        self
    }

    /// Closes the connection to the coordinator after it has been idle for this long
    /// (`connections.max.idle.ms`). `None`, the default, keeps it open.
    #[must_use]
    pub fn with_max_idle(mut self, max_idle: Option<Duration>) -> Self {
        self.max_idle = max_idle;
        self
    }

    /// States the broker's session timeout under KIP-848, which the member otherwise estimates.
    #[doc(hidden)]
    pub fn assume_session_timeout(&mut self, timeout: Duration) {
        self.machine.assume_session_timeout(timeout);
    }

    /// Makes commits carry only offsets that were consumed or stored, and fail promptly for an
    /// unknown topic.
    #[doc(hidden)]
    pub fn commit_like_librdkafka(&mut self) {
        self.shared.commit_like_librdkafka();
        self.machine.commit_like_librdkafka();
        self.holdings.commit_like_librdkafka();
    }

    /// Makes the lookup of a position wait for its topic's metadata.
    #[doc(hidden)]
    #[must_use]
    pub const fn awaiting_metadata(mut self) -> Self {
        self.machine.await_metadata();
        self
    }

    /// Makes the actor request a refresh from the metadata actor when a topic may have been deleted
    /// or recreated, or the client has moved to another cluster.
    #[must_use]
    pub fn reporting_stale_metadata(mut self, metadata: Recipient<LeaderUnknown>) -> Self {
        self.metadata_stale = Some(metadata);
        self
    }

    /// Makes commits carry only the offsets that the application stored with `store_offset`
    /// (`enable.auto.offset.store=false`).
    pub fn store_offsets_manually(&mut self) {
        self.shared.store_offsets_manually();
        self.machine.store_offsets_manually();
        self.holdings.store_offsets_manually();
    }

    fn run<R>(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(&mut CoordinatorMachine, Instant, &mut Vec<Effect>) -> R,
    ) -> R {
        let now = now();
        self.machine.polled(self.poll_clock.last());
        let mut effects = Vec::new();
        let result = event(&mut self.machine, now, &mut effects);
        // Performing an effect can produce further effects, so the loop runs until none is left.
        while !effects.is_empty() {
            for effect in std::mem::take(&mut effects) {
                self.perform(effect, now, &mut effects, ctx);
            }
        }
        if self.poll_clock.set_session_end(self.machine.session_end()) {
            self.neighbours.wake_reader.do_send(WakeReader);
        }
        let idle = self.pool.close_idle(now, self.max_idle);
        let spare_idle = self.spare_pool.close_idle(now, Some(SPARE_IDLE));
        let due = [self.machine.poll_timeout(now), idle, spare_idle];
        let next = due.into_iter().flatten().min();
        self.alarm.set(next, ctx, Self::ring);
        result
    }

    fn ring(&mut self, ctx: &mut Context<Self>) {
        self.alarm.rang();
        // The application can change a manual assignment without notifying this actor. Each time
        // the timer fires, the actor therefore cancels the committed-offset lookups of partitions
        // that are no longer assigned.
        self.machine
            .assigned(|name| self.shared.get(name).is_some());
        self.run(ctx, |machine, now, effects| machine.timeout(now, effects));
    }

    fn perform(
        &mut self,
        effect: Effect,
        now: Instant,
        more: &mut Vec<Effect>,
        ctx: &mut Context<Self>,
    ) {
        match effect {
            Effect::SendRequest {
                id,
                peer,
                connection,
                request,
                limit,
            } => self.send(id, peer, connection, request, limit, ctx),
            Effect::Disconnect => {
                self.pool = Pool::default();
                self.turnstile = Arc::default();
                self.spare_pool = Pool::default();
                for (id, (handle, peer)) in std::mem::take(&mut self.in_flight) {
                    ctx.cancel_future(handle);
                    let gone = Err(WireError::ShutDown { peer });
                    self.machine.handle_response(now, id, gone, more);
                }
            }
            Effect::Compute(id, job) => Self::compute(id, job, ctx),
            Effect::Assign(partitions) => self.assign(partitions),
            Effect::Event(id, event) => {
                debug!(?event, "rebalance");
                let going = self.holdings.going(&event);
                let sent = self.neighbours.events.send(Rebalance { id, event, going });
                if sent.is_ok() {
                    self.shared.notify();
                    self.neighbours.wake_reader.do_send(WakeReader);
                } else {
                    // The reader no longer exists, so no poll will handle the rebalance event. The
                    // actor marks the event as handled itself, so that the rebalance can proceed.
                    self.machine.confirmed(now, id, more);
                }
            }
            Effect::Watch(watched) => self.neighbours.watch.do_send(watched),
            Effect::Collect(partitions) => self.collect(partitions.as_deref(), now, more),
            Effect::AutoCommitted(outcome) => std::mem::take(&mut self.automatic).apply(&outcome),
            Effect::Inspect(partitions) => {
                let has_uncommitted = self.holdings.has_uncommitted(&partitions);
                self.machine
                    .inspected(now, &partitions, has_uncommitted, more);
            }
            Effect::LookedUp(found) => {
                let offsets = self.holdings.looked_up(found, now);
                self.machine.write_back(now, offsets, more);
            }
            Effect::Acknowledged(offsets) => self.acknowledge(&offsets),
            Effect::Abandon(partitions) => self.holdings.abandon(&partitions),
            Effect::Release(partitions) => self.holdings.release(
                &partitions,
                self.machine.is_subscribed() || self.closing.is_some(),
            ),
            Effect::RefreshMetadata(partition) => {
                debug!(%partition, "metadata may be out of date");
                self.refresh_metadata();
            }
            Effect::Committed(call, outcome) => self.end_commit(call, outcome),
            Effect::Fetched(call, result) => {
                if let Some(reply) = self.fetches.remove(&call) {
                    let _ = reply.send(result);
                }
            }
            Effect::Positions(found) => self.neighbours.found.do_send(CommittedFound(found)),
            Effect::NoPosition(partition, error) => self.neighbours.report.do_send(ReportError {
                error: no_position(&partition, error),
                partition,
            }),
            Effect::ReportOnce(error) => {
                warn!(%error, "consumer group error; retrying with backoff");
                self.neighbours.failed.do_send(GroupFailed(error));
            }
            Effect::Report(error) => {
                // The error is logged only at debug level, because the next poll returns it to the
                // application, and because it recurs for as long as the request keeps failing.
                debug!(%error, "consumer group error; retrying with backoff");
                self.neighbours.lasting.set_retried(Some(error));
                self.neighbours.wake_reader.do_send(WakeReader);
            }
            Effect::Withdraw => self.neighbours.lasting.set_retried(None),
            Effect::Fail(error) => {
                warn!(%error, "fatal consumer group error");
                self.neighbours.lasting.set(Some(error));
                self.neighbours.wake_reader.do_send(WakeReader);
            }
            Effect::Recovered => self.neighbours.lasting.set(None),
            Effect::Closed => self.closing = None,
            Effect::Log(note) => self.log(note),
        }
    }

    fn refresh_metadata(&self) {
        if let Some(metadata) = &self.metadata_stale {
            metadata.do_send(LeaderUnknown);
        }
    }

    fn log(&self, note: Note) {
        let group = &*self.config.group_id;
        match note {
            Note::Joined {
                generation,
                member_id,
            } => info!(group, generation, %member_id, "joined the group"),
            Note::Rejoins(reason) => info!(group, %reason, "rejoining the group"),
            Note::PollTooLate => warn!(
                group,
                "max.poll.interval.ms passed without a poll: the member leaves the group and rejoins on the next poll; \
                 poll more often, lower max.poll.records or raise the interval"
            ),
            Note::RejoinedTooLate => warn!(
                group,
                "the group may have rebalanced without this member: its partitions are lost, and it joins again"
            ),
            Note::Fenced(error) => {
                warn!(group, %error, "the member was removed from the group; rejoining");
            }
            Note::AutoCommitFailed(error) => {
                warn!(group, %error, "automatic commit failed");
            }
            Note::RenewalFailed(error) => {
                info!(group, %error, "cannot renew the offsets of partitions that have nothing stored; retrying with the next commit");
            }
            Note::CoordinatorFound(peer) => debug!(group, %peer, "coordinator found"),
            Note::CoordinatorLost(why) => info!(group, why, "rediscovering the coordinator"),
            Note::AssignmentOfOthers(partitions) => {
                info!(
                    group,
                    ?partitions,
                    "the assignment has unsubscribed topics; rejoining"
                );
            }
        }
    }

    const fn pool_of(&mut self, connection: Connection) -> &mut Pool {
        match connection {
            Connection::Main => &mut self.pool,
            Connection::Spare => &mut self.spare_pool,
        }
    }

    fn send(
        &mut self,
        id: RequestId,
        peer: Peer,
        connection: Connection,
        request: Request,
        limit: Duration,
        ctx: &mut Context<Self>,
    ) {
        let config = Arc::clone(&self.config);
        let finds = matches!(request, Request::FindCoordinator);
        let options = self.link_options.clone();
        let link = self.pool_of(connection).link(peer.clone(), &options);
        let kept = (!finds).then(|| link.clone());
        if let Some(link) = &kept {
            // The connection is put into the pool before it is established, so that all requests to
            // the coordinator share one connection and keep their order.
            self.pool_of(connection).keep(now(), link.clone());
        }
        let turnstile = match connection {
            Connection::Main => Arc::clone(&self.turnstile),
            Connection::Spare => Arc::default(),
        };
        // FindCoordinator carries no offsets, so any cluster may receive it.
        let meant_for = if finds {
            None
        } else {
            self.machine.cluster_id().cloned()
        };
        let sending = async move {
            link.client().await?;
            check_cluster(link.peer(), meant_for, &options)?;
            call(link, turnstile, request, limit, config).await
        };
        let handle = ctx.spawn(wrap_future::<_, Self>(sending).map(
            move |result: Result<(Response, IdSupport), WireError>, actor, ctx| {
                if !finds && let Ok((_, support)) = &result {
                    actor.holdings.note_support(*support);
                }
                let response = result.map(|(response, _)| response);
                let was_in_flight = actor.in_flight.remove(&id).is_some();
                if was_in_flight && let Some(link) = kept {
                    actor.pool_of(connection).keep(now(), link);
                }
                match &response {
                    Ok(Response::OffsetFetch(Ok(fetched))) => actor.holdings.found(fetched, now()),
                    Ok(_) => {}
                    Err(error) => {
                        debug!(%error, "coordinator request failed");
                        if error.is_misrouted() {
                            actor.refresh_metadata();
                        }
                    }
                }
                actor.run(ctx, |machine, now, effects| {
                    machine.handle_response(now, id, response, effects);
                });
            },
        ));
        if !finds {
            self.in_flight.insert(id, (handle, peer));
        }
    }

    fn assign(&mut self, partitions: Vec<TopicPartition>) {
        let assigned: BTreeSet<TopicPartition> = partitions.iter().cloned().collect();
        self.machine.assigned(|name| assigned.contains(name));
        let revoked = self.holdings.assign(assigned);
        // After `unsubscribe`, the application knows that the assignment has ended. Its next seek
        // may have an offset from a database, or for a recreated topic.
        if self.machine.is_subscribed() {
            for state in &revoked {
                self.shared.remember_delivery(state);
            }
        }
        let starts = partitions.into_iter().map(|name| (name, Start::Committed));
        self.neighbours.assign.do_send(Assign(starts.collect()));
    }

    fn next_call(&mut self) -> CallId {
        self.calls += 1;
        CallId(self.calls)
    }
}

/// Fails if the client has left the cluster that a request is `meant_for`. A connection can follow a
/// failover before the metadata shows it, and offsets mean nothing in another cluster.
fn check_cluster(
    peer: &Peer,
    meant_for: Option<Arc<str>>,
    options: &LinkOptions,
) -> Result<(), WireError> {
    let current = options.cluster_check().and_then(|check| check.id());
    match (meant_for, current) {
        (Some(expected), Some(found)) if expected != found => Err(WireError::OtherCluster {
            peer: peer.clone(),
            expected,
            found: Some(found),
        }),
        _ => Ok(()),
    }
}

async fn call(
    link: Link,
    turnstile: Arc<Turnstile>,
    request: Request,
    limit: Duration,
    config: Arc<GroupConfig>,
) -> Result<(Response, IdSupport), WireError> {
    let client = link.client().await?;
    let response = codec::send(client, &turnstile, request, &config, limit).await?;
    Ok((response, IdSupport::of(client)))
}

fn no_position(partition: &TopicPartition, error: ErrorCode) -> PartitionError {
    let partition = partition.clone();
    match error {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            PartitionError::TopicAuthorizationFailed { partition }
        }
        error => PartitionError::LookupRefused {
            partition,
            error_code: error.0,
        },
    }
}

impl Actor for CoordinatorActor {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Context<Self>) {
        let (sender, last_request) = oneshot::channel();
        self.last_request = Some(sender);
        let options = self.link_options.clone();
        let config = Arc::clone(&self.config);
        actix::spawn(async move {
            let Ok((peer, request)) = last_request.await else {
                return;
            };
            let link = Link::new(peer, options);
            if let Err(error) = call(
                link,
                Arc::default(),
                request,
                config.request_timeout,
                config,
            )
            .await
            {
                warn!(%error, "the failed consumer could not leave its group; its session will expire");
            }
        });
    }
}

impl Drop for CoordinatorActor {
    fn drop(&mut self) {
        self.vital.dropped(&self.machine);
        if let Some(sender) = self.last_request.take()
            && let Some(leave) = self.machine.last_request()
        {
            // An error on this channel is ignored. The receiving task, which sends the request to
            // leave the group, can be gone only if the whole runtime is shutting down.
            let _ = sender.send(leave);
        }
    }
}
