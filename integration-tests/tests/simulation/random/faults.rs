//! The faults of a run. It enables a few kinds, and each request may set one off.
//!
//! Requests set the faults off, and not a timer, so that they meet the clients at work whatever the
//! sizes and the round trip are. A fault hits the next request that its broker reads, which can be
//! any of those in flight.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use test_broker::{ApiKey, Fault, ResponseError};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::Workload;
use super::draw::{self, Rate, one_in, one_of};
use super::inputs::TOPIC;
use super::retention;
use super::states::RareState;
use super::world::{Clock, GROUP, World};

/// A rebalance may take `max.poll.interval.ms`, so a member waits that long and 5 s more for a
/// JoinGroup response, as in Java. That is too long for the real clock.
const JOIN_TIMEOUT: Duration = Duration::from_secs(305);

/// A fault of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestFault {
    /// The broker returns a retriable error, and changes nothing.
    Rejection,
    /// The broker applies the request but returns an error, as it does when a follower is slow.
    ErrorAfterApplying,
    Disconnect,
    Silence,
    /// The request or its response is slow, but within the timeout.
    Slow,
    /// The broker applies the request after the client has given up on it.
    Late,
    Throttle,
}

/// A change of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterFault {
    LeaderMove,
    NoLeader,
    BrokerRestart,
    BrokerFreeze,
    CoordinatorMove,
}

/// An event that the workload carries out, because it concerns its processes or its inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A process starts or stops gracefully.
    Churn,
    Crash,
    /// The coordinator removes a member from the group.
    Expulsion,
    UncleanElection,
    /// A process stops gracefully while another starts.
    Replacement,
    /// The brokers check the [`retention`] of the inputs.
    Retention,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Request(RequestFault),
    Cluster(ClusterFault),
    Event(Event),
}

impl Kind {
    fn draw(workload: Workload) -> Self {
        use self::{ClusterFault::*, Event::*, RequestFault::*};
        let events: &[Event] = match workload {
            Workload::Producer
            | Workload::SteadyProducer
            | Workload::SteadyProcessor
            | Workload::SteadyShares => &[],
            Workload::Shares => &[Churn, Churn, Replacement, Crash, Expulsion],
            Workload::Transactions => &[Churn, Crash],
            Workload::Copies => &[Churn, Churn, Crash, Expulsion],
            Workload::Loops => &[Churn, Churn, Crash, Expulsion, UncleanElection],
            Workload::Processor => &[Churn, Churn, Churn, Crash, Expulsion, UncleanElection],
        };
        match fastrand::usize(..12 + 2 * events.len()) {
            0..3 => Self::Request(ErrorAfterApplying),
            3..9 => Self::Request(one_of([
                Rejection, Disconnect, Silence, Slow, Late, Throttle,
            ])),
            9..12 => Self::Cluster(one_of([
                LeaderMove,
                NoLeader,
                BrokerRestart,
                BrokerFreeze,
                CoordinatorMove,
            ])),
            _ => Self::Event(*fastrand::choice(events).unwrap()),
        }
    }

    /// A kind that the workload draws more often, because few such faults lead to a rare state.
    const fn favoured_in(workload: Workload) -> Option<Self> {
        match workload {
            Workload::Loops => Some(Self::Event(Event::UncleanElection)),
            Workload::Processor => Some(Self::Request(RequestFault::ErrorAfterApplying)),
            Workload::Producer
            | Workload::Transactions
            | Workload::Copies
            | Workload::SteadyProducer
            | Workload::SteadyProcessor
            | Workload::Shares
            | Workload::SteadyShares => None,
        }
    }

    /// Whether the fault tends to cost a timeout, during which the clients keep sending heartbeats
    /// and fetches.
    const fn is_expensive(self) -> bool {
        matches!(
            self,
            Self::Request(RequestFault::Silence | RequestFault::Late)
                | Self::Cluster(ClusterFault::BrokerFreeze)
                | Self::Event(Event::Crash)
        )
    }
}

#[derive(Debug)]
pub(super) struct Plan {
    kinds: Vec<Kind>,
    rate: Rate,
    /// Whether the faults spare the requests that only prepare the work, such as Metadata and
    /// Heartbeat.
    is_aimed: bool,
    /// The faults stop when they have used this up. An expensive one counts several times.
    budget: usize,
    /// The number of [`Takeovers`], which do not count against the budget.
    takeovers: usize,
    /// How often a request sets off a check of the retention.
    retention: Rate,
}

impl Plan {
    pub(super) fn has(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    pub(super) const fn has_takeovers(&self) -> bool {
        self.takeovers > 0
    }

    /// Whether a broker may apply a request after the client has given up on it.
    pub(super) fn has_late_requests(&self) -> bool {
        self.has(Kind::Request(RequestFault::Late))
            || self.has(Kind::Cluster(ClusterFault::BrokerFreeze))
            || self.has_takeovers()
    }

    /// Whether the run has no other faults than these.
    pub(super) fn has_only(&self, kinds: &[Kind]) -> bool {
        self.kinds.iter().all(|kind| kinds.contains(kind))
    }
}

/// Independent faults would rarely meet the few round trips in which a member takes partitions
/// over. So a member is replaced or expelled, and the next request for the group's offsets sets
/// off elections.
#[derive(Clone, Copy)]
enum Takeovers {
    /// The first request after `due` begins a takeover, and `left` more follow it.
    Planned {
        left: usize,
        due: Duration,
    },
    Begun {
        left: usize,
    },
    Ended,
}

impl Takeovers {
    /// The wait lets the current owners finish some records first.
    fn plan(count: usize, clock: Clock, now: Duration) -> Self {
        let Some(left) = count.checked_sub(1) else {
            return Self::Ended;
        };
        let wait = draw::millis(clock.choose(500..=5_000, 50..=500));
        Self::Planned {
            left,
            due: now + wait,
        }
    }
}

struct State {
    budget: usize,
    /// The longest delay of a request so far.
    longest_delay: Duration,
    silent_joins: u32,
    produce_closes: u32,
    takeovers: Takeovers,
    /// `None` once the faults have stopped.
    changes: Option<mpsc::UnboundedSender<Change>>,
}

impl State {
    /// Does nothing once the faults have stopped.
    fn send(&self, change: Change) {
        if let Some(changes) = &self.changes {
            drop(changes.send(change));
        }
    }
}

/// What [`Faults::inflict`] does on behalf of a connection, which cannot wait.
enum Change {
    Cluster(ClusterFault),
    Election,
    Event(Event),
}

pub(super) struct Faults {
    pub(super) plan: Plan,
    expensive_cost: usize,
    state: Mutex<State>,
    changes: Mutex<Option<mpsc::UnboundedReceiver<Change>>>,
}

impl Faults {
    pub(super) fn draw(workload: Workload, clock: Clock) -> Self {
        // A steady load has an outage of its own, because its rules must know when that ends.
        let count = match workload.is_steady() {
            true => 0,
            false => one_of([0, 1, 1, 1, 2, 2, 2, 3, 3, 5]),
        };
        let mut kinds = Vec::from_iter((0..count).map(|_| Kind::draw(workload)));
        if let Some(kind) = Kind::favoured_in(workload)
            && one_in(4)
        {
            kinds.push(kind);
        }
        let is_processor = workload == Workload::Processor;
        // A truncation must not reach below the log start.
        let may_delete = !kinds.contains(&Kind::Event(Event::UncleanElection));
        let has_takeovers = is_processor && one_in(3);
        let is_group = is_processor || workload == Workload::Loops;
        let has_retention = may_delete && (has_takeovers || is_group && one_in(3));
        let plan = Plan {
            kinds,
            takeovers: match has_takeovers {
                true => draw::size(1..=3),
                false => 0,
            },
            retention: match has_retention {
                true => Rate::OneIn(draw::size(1..=5)),
                false => Rate::Never,
            },
            rate: Rate::OneIn(draw::size(2..=30)),
            is_aimed: !one_in(3),
            budget: draw::size(3..=60),
        };
        let (sender, receiver) = mpsc::unbounded_channel();
        Self {
            state: Mutex::new(State {
                budget: plan.budget,
                longest_delay: Duration::ZERO,
                silent_joins: 0,
                produce_closes: 0,
                takeovers: Takeovers::plan(plan.takeovers, clock, Duration::ZERO),
                changes: Some(sender),
            }),
            plan,
            expensive_cost: match workload {
                Workload::Producer
                | Workload::SteadyProducer
                | Workload::SteadyProcessor
                | Workload::SteadyShares => 2,
                Workload::Transactions => 5,
                Workload::Copies | Workload::Loops | Workload::Processor | Workload::Shares => 15,
            },
            changes: Mutex::new(Some(receiver)),
        }
    }

    pub(super) fn on_request(&self, world: &World, node: i32, api: ApiKey) {
        if self.plan.retention.occurs() {
            let state = self.state.lock().unwrap();
            state.send(Change::Event(Event::Retention));
        }
        self.advance_takeovers(world, api);
        if self.plan.is_aimed && !is_work(api) || !self.plan.rate.occurs() {
            return;
        }
        let mut state = self.state.lock().unwrap();
        let (Some(changes), Some(&kind), 1..) = (
            &state.changes,
            fastrand::choice(&self.plan.kinds),
            state.budget,
        ) else {
            return;
        };
        match kind {
            Kind::Cluster(fault) => drop(changes.send(Change::Cluster(fault))),
            Kind::Event(event) => drop(changes.send(Change::Event(event))),
            Kind::Request(kind) => {
                let Some(fault) = request_fault(world, kind, api, &mut state.longest_delay) else {
                    return;
                };
                let times = one_of([1, 1, 1, 2]);
                let fault = fault.on(api).node(node).times(times);
                if (kind, api) == (RequestFault::Silence, ApiKey::JoinGroup) {
                    state.silent_joins += times;
                }
                if (kind, api) == (RequestFault::Disconnect, ApiKey::Produce) {
                    state.produce_closes += times;
                }
                world.note(format_args!("{fault:?}"));
                world.broker.inject(fault);
            }
        }
        world.progress();
        let cost = match kind.is_expensive() {
            true => self.expensive_cost,
            false => 1,
        };
        state.budget = state.budget.saturating_sub(cost);
    }

    fn advance_takeovers(&self, world: &World, api: ApiKey) {
        let mut state = self.state.lock().unwrap();
        match state.takeovers {
            Takeovers::Planned { left, due } if world.now() >= due => {
                let event = match one_in(2) {
                    true => Event::Expulsion,
                    false => Event::Replacement,
                };
                state.send(Change::Event(event));
                state.takeovers = Takeovers::Begun { left };
            }
            Takeovers::Begun { left } if api == ApiKey::OffsetFetch => {
                for _ in 0..fastrand::usize(1..=3) {
                    state.send(Change::Election);
                }
                state.takeovers = Takeovers::plan(left, world.clock, world.now());
            }
            Takeovers::Planned { .. } | Takeovers::Begun { .. } | Takeovers::Ended => {}
        }
    }

    /// For how long lost JoinGroup requests can stop the run, in addition to the other timeouts.
    pub(super) fn join_timeouts(&self) -> Duration {
        JOIN_TIMEOUT * self.state.lock().unwrap().silent_joins
    }

    /// How many Produce requests were to meet a closed connection.
    pub(super) fn produce_closes(&self) -> u32 {
        self.state.lock().unwrap().produce_closes
    }

    /// Runs `work` among the faults. Returns once the cluster has recovered, and the late requests
    /// have arrived.
    pub(super) async fn during<T>(
        &self,
        world: &World,
        on_event: impl FnMut(Event),
        work: impl Future<Output = T>,
    ) -> T {
        let work = async {
            let output = work.await;
            self.state.lock().unwrap().changes = None;
            world.broker.clear_faults();
            output
        };
        let (output, ()) = tokio::join!(biased; work, self.inflict(world, on_event));
        let longest_delay = self.state.lock().unwrap().longest_delay;
        sleep(longest_delay).await;
        world.note("the faults have stopped");
        world.progress();
        output
    }

    async fn inflict(&self, world: &World, mut on_event: impl FnMut(Event)) {
        let mut changes = self.changes.lock().unwrap().take().unwrap();
        let mut lasting = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = lasting.next() => {}
                Some(change) = changes.recv() => match change {
                    Change::Cluster(fault) => {
                        lasting.push(change_cluster(world, Disruption::draw(world, fault)));
                    }
                    Change::Election => {
                        lasting.push(change_cluster(world, Disruption::draw_election(world)));
                    }
                    Change::Event(event) => on_event(event),
                },
                else => return,
            }
        }
    }
}

const fn is_work(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::Produce
            | ApiKey::Fetch
            | ApiKey::OffsetCommit
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn
            | ApiKey::ShareFetch
            | ApiKey::ShareAcknowledge
    )
}

/// Returns `None` if Kafka has no such fault for the API.
fn request_fault(
    world: &World,
    kind: RequestFault,
    api: ApiKey,
    longest_delay: &mut Duration,
) -> Option<Fault> {
    let timeout = world.settings.request_timeout();
    let at_either_stage = |fault: Fault| match one_in(2) {
        true => fault.after_applying(),
        false => fault,
    };
    let mut delay = |time: Duration| {
        *longest_delay = time.max(*longest_delay);
        Fault::delay(time)
    };
    let brief = draw::millis(1..=timeout.as_millis() as usize / 8);
    Some(match kind {
        RequestFault::Rejection => error(world, api, rejections(api))?,
        RequestFault::ErrorAfterApplying => {
            error(world, api, errors_after_applying(api))?.after_applying()
        }
        RequestFault::Disconnect => at_either_stage(Fault::close()),
        RequestFault::Silence if api == ApiKey::JoinGroup && world.clock == Clock::Real => {
            return None;
        }
        RequestFault::Silence => at_either_stage(Fault::silence()),
        RequestFault::Slow => at_either_stage(delay(brief)),
        RequestFault::Late => delay(timeout + brief),
        RequestFault::Throttle => Fault::throttle(brief),
    })
}

fn error(world: &World, api: ApiKey, errors: &[ResponseError]) -> Option<Fault> {
    let error = *fastrand::choice(errors)?;
    if matches!(api, ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
        return Some(share_error(world, error));
    }
    let fault = Fault::error(error);
    // The errors of a Fetch belong to a partition. Those of a Produce request can hit all of its
    // partitions.
    if api == ApiKey::Fetch || api == ApiKey::Produce && one_in(3) {
        let (topic, partition) = world.any_partition();
        return Some(fault.partition(&topic, partition));
    }
    Some(fault)
}

/// An error of a share request belongs to its session, to a partition or to its acknowledgements.
fn share_error(world: &World, error: ResponseError) -> Fault {
    use ResponseError::*;
    match error {
        ShareSessionNotFound | InvalidShareSessionEpoch => Fault::error(error),
        NotLeaderOrFollower => Fault::error(error).partition(TOPIC, world.any_partition_of(TOPIC)),
        _ => Fault::acknowledge_error(error),
    }
}

const fn rejections(api: ApiKey) -> &'static [ResponseError] {
    use ResponseError::*;
    match api {
        ApiKey::Produce => &[
            NotLeaderOrFollower,
            NotEnoughReplicas,
            RequestTimedOut,
            KafkaStorageError,
        ],
        ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch => {
            &[NotLeaderOrFollower, UnknownLeaderEpoch, KafkaStorageError]
        }
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => &[
            NotLeaderOrFollower,
            ShareSessionNotFound,
            InvalidShareSessionEpoch,
            CoordinatorNotAvailable,
        ],
        ApiKey::FindCoordinator => &[CoordinatorNotAvailable],
        ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn => &[
            NotCoordinator,
            CoordinatorLoadInProgress,
            ConcurrentTransactions,
        ],
        ApiKey::InitProducerId
        | ApiKey::JoinGroup
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::OffsetFetch
        | ApiKey::OffsetCommit
        | ApiKey::TxnOffsetCommit => &[
            NotCoordinator,
            CoordinatorNotAvailable,
            CoordinatorLoadInProgress,
        ],
        ApiKey::SyncGroup | ApiKey::Heartbeat | ApiKey::LeaveGroup => {
            &[NotCoordinator, CoordinatorNotAvailable]
        }
        _ => &[],
    }
}

/// The errors with which a broker reports that its write was not replicated in time.
const fn errors_after_applying(api: ApiKey) -> &'static [ResponseError] {
    use ResponseError::*;
    match api {
        ApiKey::Produce => &[
            RequestTimedOut,
            NotEnoughReplicasAfterAppend,
            NotLeaderOrFollower,
        ],
        ApiKey::InitProducerId
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AddOffsetsToTxn
        | ApiKey::EndTxn
        | ApiKey::OffsetCommit
        | ApiKey::TxnOffsetCommit => &[NotCoordinator, CoordinatorNotAvailable],
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => &[RequestTimedOut],
        _ => &[],
    }
}

/// A fault of the cluster, with its place and its length. Each fault uses the fields that it needs.
#[derive(Debug)]
struct Disruption {
    fault: ClusterFault,
    node: i32,
    topic: String,
    partition: i32,
    time: Duration,
}

impl Disruption {
    fn draw(world: &World, fault: ClusterFault) -> Self {
        let node = world.any_node();
        let (topic, partition) = world.any_partition();
        // A few outages outlast the deadline of the records.
        let longest = match one_in(8) {
            true => world.settings.delivery_timeout() * 3 / 2,
            false => world.settings.request_timeout() / 4,
        };
        let longest = longest.as_millis() as usize;
        Self {
            fault,
            node,
            topic,
            partition,
            time: draw::millis(longest / 50..=longest),
        }
    }

    /// Leaves a partition of the inputs without a leader, or with a silent one. The controller's
    /// timeouts decide for how long, and not those of the clients.
    fn draw_election(world: &World) -> Self {
        let partition = world.any_partition_of(TOPIC);
        let (leader, _) = world.broker.leader(TOPIC, partition).unwrap();
        let (fault, node, state) = match leader {
            Some(leader) if one_in(2) => (
                ClusterFault::BrokerFreeze,
                leader,
                RareState::DeletedCommitWithSilentLeader,
            ),
            _ => (
                ClusterFault::NoLeader,
                world.any_node(),
                RareState::DeletedCommitWithoutLeader,
            ),
        };
        if retention::has_passed_commit(world, partition) {
            world.reach(state);
        }
        Self {
            fault,
            node,
            topic: TOPIC.to_owned(),
            partition,
            time: draw::millis(world.clock.choose(4_000..=20_000, 50..=1_000)),
        }
    }
}

/// The broker rejects a change that involves a node which another fault has killed. That change
/// then has nothing to add.
async fn change_cluster(world: &World, disruption: Disruption) {
    world.note(format_args!("{disruption:?}"));
    let Disruption {
        fault,
        node,
        topic,
        partition,
        time,
    } = disruption;
    let broker = &world.broker;
    world.excuse_stall(time);
    match fault {
        ClusterFault::LeaderMove => drop(broker.move_leader(&topic, partition, node)),
        ClusterFault::NoLeader => {
            broker.remove_leader(&topic, partition).unwrap();
            sleep(time).await;
            let elect = || broker.move_leader(&topic, partition, node).is_ok();
            world.until(elect).await;
        }
        ClusterFault::BrokerRestart => {
            if let Some(other) = &world.other_cluster {
                other.take_address(node);
            }
            drop(broker.kill_node(node).await);
            sleep(time).await;
            if let Some(other) = &world.other_cluster {
                other.release_address(node);
            }
            broker.restart_node(node).await.unwrap();
        }
        ClusterFault::BrokerFreeze => {
            drop(broker.freeze_node(node));
            sleep(time).await;
            drop(broker.unfreeze_node(node));
        }
        ClusterFault::CoordinatorMove => {
            drop(broker.move_coordinator(GROUP, node));
            for transaction in broker.transactions() {
                drop(broker.move_transaction_coordinator(&transaction.transactional_id, node));
            }
        }
    }
}
