//! The whole data path as one value: the real machines, their mailboxes, the brokers and the
//! application.
//!
//! Four modules implement the behaviour of [`World`]: the [buffer and planner](crate::actors), the
//! [connections](crate::network), the [application and other events](crate::events), and the
//! [invariants](crate::checks).
//!
//! As in actix, an actor's mailbox keeps messages in the order in which they were sent, and the
//! actor may handle them at any time. The model gives session actors no mailbox, because a delay in
//! it would look the same as a slow connection. The application's commands and timers bypass the
//! buffer's mailbox: they can already occur at any moment, so queueing them would add no new event
//! orders.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::machine::BufferMachine;
use buffer_actor::{
    Ask, Backoff, BufferConfig, Candidates, Derived, FetchEpoch, Grant, Lane, MaxWait, NodeId,
    Outcome, PartitionId, ResetPolicy, Sought, TakeRequest, TicketId,
};
use fetch_actor::machine::PlannerMachine;
use record_batch::TopicPartition;
use session_actor::fetch_session::{AnswerHead, FetchSession, SessionState};
use session_actor::machine::SessionConfig;
use session_actor::wire::Address;
use session_actor::{ClusterSnapshot, PartitionLeader, Topic, TopicMetadata};
use uuid::Uuid;

use crate::broker::{Broker, Logs, NODES, PARTITIONS};
use crate::data::{Data, Held};
use crate::events::{Allowance, Allowances};
use crate::fingerprint::{Fingerprint, Shared};
use crate::lane::LaneActor;
use crate::notes::Notes;
use crate::reader::{Reader, Table};
use crate::scenario::Scenario;

/// The consumer's `fetch.max.wait.ms` setting in every scenario.
pub(crate) const FETCH_MAX_WAIT: Duration = Duration::from_millis(500);

/// A message in the buffer's mailbox.
#[derive(Debug, Clone, Hash)]
pub(crate) enum ToBuffer {
    Reserve(NodeId, Lane, u64, Candidates, bool),
    Withdraw(NodeId, Lane),
    LeadersChanged(Vec<PartitionId>),
    Done(TicketId, Outcome<Data>, u64),
    /// The planner returns the ticket of a grant for which it sent no Fetch request.
    Abandoned(TicketId),
    NeedMore(TicketId, u64),
    Take(TakeRequest<Data>),
    MemoryReleased,
}

/// A message in the planner's mailbox.
#[derive(Debug, Clone, Hash)]
pub(crate) enum ToPlanner {
    Granted(Grant),
    Assignment(Vec<(PartitionId, TopicPartition)>, Vec<PartitionId>),
    Snapshot(Arc<ClusterSnapshot>),
    Idle(NodeId, Lane, SessionState),
    Unavailable(NodeId, Lane),
}

/// Where a ticket currently is: in a mailbox, at the planner or at a lane. The model tracks this to
/// detect leaked tickets (I4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Place {
    ToPlanner,
    Planner,
    Session,
    ToBuffer,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LiveTicket {
    pub(crate) id: TicketId,
    pub(crate) place: Place,
    pub(crate) node: NodeId,
    pub(crate) lane: Lane,
    pub(crate) asks: [Option<Ask>; PARTITIONS],
    pub(crate) excused: [bool; PARTITIONS],
}

/// A fault that a test injects into the simulated message delivery or network, to verify that the
/// model checker detects it. Faults inside the real state machines are injected separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A lane reports to the planner that it is idle before it sends the response to the buffer,
    /// which violates I7.
    IdleBeforeDone,
    /// A Fetch request's list of forgotten partitions is removed in transit, so they stay in the
    /// broker's fetch session, which violates I5.
    ForgottenNotSent,
    /// The planner discards an unused grant without returning its ticket to the buffer, which
    /// violates I4.
    TicketLost,
}

/// The parts of the model that are constant during a search.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) scenario: Scenario,
    pub(crate) fault: Option<Fault>,
    topic: Arc<Topic>,
    names: [TopicPartition; PARTITIONS],
    /// The initial fetch session state of each of the four lanes. Their request counters start far
    /// apart, so that one lane's counter never overtakes another's. The search hashes the relative
    /// order of counters, so overtaking would make equivalent states look different.
    sessions: Vec<FetchSession>,
    session_config: SessionConfig,
    addresses: [Address; NODES],
}

#[derive(Debug, Clone)]
pub(crate) struct World {
    pub(crate) frame: Rc<Frame>,
    pub(crate) notes: Rc<Notes>,
    /// The trace of events, which is recorded only to explain a violation.
    pub(crate) trace: Option<Rc<RefCell<Vec<String>>>>,
    pub(crate) now: Instant,
    pub(crate) buffer: Shared<BufferMachine<Data>>,
    pub(crate) planner: Shared<PlannerMachine>,
    pub(crate) lanes: [Option<Shared<LaneActor>>; 4],
    pub(crate) to_buffer: VecDeque<ToBuffer>,
    pub(crate) to_planner: VecDeque<ToPlanner>,
    pub(crate) logs: Logs,
    pub(crate) brokers: [Broker; NODES],
    pub(crate) reader: Reader,
    pub(crate) table: Table,
    pub(crate) tickets: Vec<LiveTicket>,
    /// The Fetch responses whose memory is still in use, because the buffer, the reader or the
    /// application still holds some of their records.
    pub(crate) held: Vec<Held>,
    /// The total size of the Fetch responses that have been freed, but that the buffer still counts
    /// against its memory budget. The buffer is notified of it before its next input.
    pub(crate) released: u64,
    /// Whether the buffer is waiting for memory. If so, the model sends it `MemoryReleased` when
    /// the next Fetch response is freed.
    pub(crate) wanted: bool,
    /// For each partition, the bytes of fetched records that are still in memory.
    pub(crate) alive: [u64; PARTITIONS],
    /// The buffer's pending ListOffsets and OffsetForLeaderEpoch lookups.
    pub(crate) lookups: Vec<(PartitionId, FetchEpoch, Sought)>,
    /// The pending lookups of committed offsets.
    pub(crate) committed: Vec<(PartitionId, FetchEpoch)>,
    /// The leaders in the last snapshot that was sent to the planner.
    pub(crate) published_leaders: [Option<usize>; PARTITIONS],
    pub(crate) refresh_wanted: bool,
    /// For each partition, whether the last Fetch response that included it had an error code for
    /// it.
    pub(crate) last_failed: [bool; PARTITIONS],
    /// For each partition, whether it became fetchable, for example by an assignment, a seek or a
    /// resume, and has not been in a Fetch request since.
    pub(crate) newly_fetchable: [bool; PARTITIONS],
    /// For each partition, whether its last Fetch request was on lane 2 and failed. Such a
    /// partition may wait for lane 1's long poll to end without violating the liveness invariant
    /// (I8).
    pub(crate) left_to_lane_1: [bool; PARTITIONS],
    /// For each partition, whether its last grant had a window that has grown. Only the statistics
    /// depend on it.
    pub(crate) has_grown: [bool; PARTITIONS],
    pub(crate) left: Allowances,
    /// Whether a rebalance, a consumer-wide error or a similar event has occurred that no poll has
    /// noticed yet. A poll must not keep waiting for records while this is set (I8).
    pub(crate) has_outside_event: bool,
    /// The sequence number of the last Fetch response that reached the consumer, or of the last
    /// copy of joined fetches.
    pub(crate) replies: u64,
    pub(crate) violation: Option<String>,
}

/// The initial value of the buffer's fetch epoch counter. The model starts each of its counters in
/// a separate range, so that none overtakes another. The search hashes the relative order of
/// counters, so overtaking would make equivalent states look different.
const FIRST_EPOCH: u32 = 8_000;
const FIRST_REPLY: u64 = 20_000;
const FIRST_TAKE: u64 = 28_000;
const FIRST_WORD: u64 = 34_000;
const FIRST_REQUEST: u32 = 36_000;
const REQUESTS: u32 = 6_000;

pub(crate) const fn node_id(node: usize) -> NodeId {
    NodeId(100_001 + node as i32)
}

pub(crate) const fn node_of(id: NodeId) -> usize {
    (id.0 - 100_001) as usize
}

pub(crate) const FIRST_LEADER_EPOCH: i32 = 200_000;

impl Frame {
    fn new(scenario: Scenario, fault: Option<Fault>) -> Self {
        let topic = Arc::new(Topic {
            name: "t".into(),
            id: Uuid::from_u128(1 << 100),
        });
        let name: Arc<str> = Arc::clone(&topic.name);
        Self {
            fault,
            names: [0, 1].map(|partition| TopicPartition::new(Arc::clone(&name), partition)),
            topic,
            sessions: (0..4).map(session).collect(),
            session_config: SessionConfig {
                fetch_max_wait: FETCH_MAX_WAIT,
                request_timeout: REQUEST_TIMEOUT,
                reconnect: NO_BACKOFF,
                max_idle: None,
            },
            addresses: [9_001, 9_002].map(|port| Address::new("broker", port)),
            scenario,
        }
    }

    pub(crate) fn name(&self, partition: usize) -> &TopicPartition {
        &self.names[partition]
    }

    pub(crate) fn topic_id(&self) -> Uuid {
        self.topic.id
    }

    pub(crate) fn lane(&self, index: usize) -> LaneActor {
        LaneActor::new(self.session_config.clone(), self.sessions[index].clone())
    }
}

/// A backoff of zero, so that the simulated clock need not advance for retries. The search still
/// decides when a retry happens, by choosing when [`Event::Fire`](crate::events::Event) runs its
/// timer.
const NO_BACKOFF: Backoff = Backoff {
    base: Duration::ZERO,
    max: Duration::ZERO,
};
const REQUEST_TIMEOUT: Duration = Duration::from_secs(100_000);

fn session(index: u32) -> FetchSession {
    let mut session = if index.is_multiple_of(2) {
        FetchSession::incremental()
    } else {
        FetchSession::sessionless()
    };
    let now = moment();
    let head = AnswerHead {
        error_code: 0,
        session_id: 1,
        throttled: false,
    };
    let (grant, table) = (empty_grant(), Arc::default());
    for _ in 0..FIRST_REQUEST + index * REQUESTS {
        session.build(now, &grant, &table, true);
        session.receive(now, head, []);
        session.close();
    }
    session
}

fn empty_grant() -> Grant {
    Grant {
        ticket: TicketId(0),
        node: NodeId(0),
        lane: Lane::Session,
        plan: 0,
        max_wait: MaxWait::Full,
        max_bytes: 0,
        reserved: 0,
        asks: Arc::default(),
        changes: Derived::default(),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test needs some moment to begin with"
)]
fn moment() -> Instant {
    thread_local! {
        static BEGIN: Instant = Instant::now();
    }
    BEGIN.with(|begin| *begin)
}

impl World {
    /// Creates the initial state. The scenario's partitions are assigned, and the assignment and
    /// the first snapshot are sent to the planner.
    pub(crate) fn new(scenario: Scenario, fault: Option<Fault>, notes: Rc<Notes>) -> Self {
        let config = BufferConfig {
            buffer_memory: scenario.memory,
            fetch_min_bytes: 1,
            fetch_max_bytes: 50 << 20,
            max_partition_fetch_bytes: scenario.partition_max,
            retry: NO_BACKOFF,
            request_timeout: REQUEST_TIMEOUT,
            metadata_max_age: Duration::from_secs(300),
            unasked_limit: REQUEST_TIMEOUT,
            reset: ResetPolicy::Earliest,
            policy: scenario.policy,
        };
        let mut buffer = BufferMachine::for_actor(config, 1);
        if scenario.sizes_automatically {
            buffer.size_fetches_automatically();
        }
        // Each partition with a leader change increments the buffer's fetch epoch counter.
        // Reporting leader changes for `FIRST_EPOCH` partitions that do not exist therefore
        // advances the counter to that starting value.
        let placeholders = (0..FIRST_EPOCH).map(|slot| PartitionId::new(slot, 0));
        buffer.leaders_changed(placeholders, &mut Vec::new());
        let mut world = Self {
            notes,
            trace: None,
            now: moment(),
            buffer: Shared::new(buffer),
            planner: Shared::new(PlannerMachine::new(scenario.policy.uses_quick_lane())),
            lanes: [const { None }; 4],
            to_buffer: VecDeque::new(),
            to_planner: VecDeque::new(),
            logs: Logs {
                batches: scenario.batches,
                sizes: scenario.sizes,
                leaders: scenario.leaders,
                leader_epochs: [FIRST_LEADER_EPOCH; PARTITIONS],
            },
            brokers: Default::default(),
            reader: Reader::new(FIRST_TAKE),
            table: Table {
                entries: [None; PARTITIONS],
                retired: [None; PARTITIONS],
                word: FIRST_WORD,
            },
            tickets: Vec::new(),
            held: Vec::new(),
            released: 0,
            wanted: false,
            alive: [0; PARTITIONS],
            lookups: Vec::new(),
            committed: Vec::new(),
            published_leaders: [None; PARTITIONS],
            refresh_wanted: false,
            last_failed: [false; PARTITIONS],
            newly_fetchable: [false; PARTITIONS],
            left_to_lane_1: [false; PARTITIONS],
            has_grown: [false; PARTITIONS],
            left: scenario.allowances,
            replies: FIRST_REPLY,
            has_outside_event: false,
            violation: None,
            frame: Rc::new(Frame::new(scenario, fault)),
        };
        world.send_snapshot(None);
        world.assign(scenario.assigned.map(|is| is.then_some(scenario.start)));
        if scenario.warm {
            world.settle();
        }
        world
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        let mut print = Fingerprint::new();
        print.part(&self.buffer);
        print.value(&self.buffer.get().describe_sizes());
        print.part(&self.planner);
        for lane in &self.lanes {
            print.value(&lane.is_some());
            if let Some(lane) = lane {
                print.part(lane);
            }
        }
        print.value(&self.now);
        print.value(&self.to_buffer);
        print.value(&self.to_planner);
        print.value(&self.logs);
        print.value(&self.brokers);
        print.value(&self.reader);
        print.value(&self.table);
        print.value(&self.tickets);
        print.value(&self.held);
        print.value(&(self.released, self.wanted, self.refresh_wanted));
        print.value(&(&self.lookups, &self.committed));
        print.value(&self.published_leaders);
        print.value(&(
            self.last_failed,
            self.newly_fetchable,
            self.has_outside_event,
        ));
        print.value(&self.left_to_lane_1);
        print.value(&self.left);
        print.finish()
    }

    pub(crate) fn log(&self, text: impl FnOnce() -> String) {
        if let Some(trace) = &self.trace {
            trace.borrow_mut().push(text());
        }
    }

    pub(crate) fn violated(&mut self, text: String) {
        self.violation.get_or_insert(text);
    }

    /// Injects a fault into the lanes that open from now on: their fetch sessions do not record the
    /// offsets and byte limits that a keep-alive touch sent. The next incremental request then
    /// omits changes that the broker needs, which violates I5.
    pub(crate) fn forget_touches(&mut self) {
        if let Some(frame) = Rc::get_mut(&mut self.frame) {
            for session in &mut frame.sessions {
                session.forget_touches();
            }
        }
    }

    /// Sends the planner a cluster snapshot with the current leaders. If `unknown` names a
    /// partition, that partition has no leader in the snapshot, as during an election.
    pub(crate) fn send_snapshot(&mut self, unknown: Option<usize>) {
        let leader =
            |partition: usize| (Some(partition) != unknown).then(|| self.logs.leaders[partition]);
        let leaders = [leader(0), leader(1)];
        let partitions = (0..PARTITIONS)
            .map(|partition| PartitionLeader {
                node: leaders[partition].map(node_id),
                epoch: self.logs.leader_epochs[partition],
            })
            .collect();
        let topic = &self.frame.topic;
        let metadata = TopicMetadata {
            topic: Arc::clone(topic),
            partitions,
            replicas: Arc::default(),
            internal: false,
        };
        let snapshot = ClusterSnapshot {
            brokers: (0..NODES)
                .map(|node| (node_id(node), self.frame.addresses[node].clone()))
                .collect(),
            topics: [(Arc::clone(&topic.name), metadata)].into(),
            ..ClusterSnapshot::default()
        };
        self.refresh_wanted = false;
        self.published_leaders = leaders;
        self.to_planner
            .push_back(ToPlanner::Snapshot(Arc::new(snapshot)));
    }

    /// Whether the last snapshot sent to the planner has the current leader of every partition.
    pub(crate) fn leaders_are_published(&self) -> bool {
        (0..PARTITIONS).all(|partition| {
            self.published_leaders[partition] == Some(self.logs.leaders[partition])
        })
    }

    /// Returns the number of responses that have reached the consumer.
    pub(crate) const fn responses(&self) -> u64 {
        self.replies - FIRST_REPLY
    }

    pub(crate) fn partition_of(&self, id: PartitionId) -> Option<usize> {
        self.table
            .entries
            .iter()
            .position(|entry| entry.is_some_and(|entry| entry.id == id))
    }

    pub(crate) fn lane_at(&self, index: usize) -> Option<&LaneActor> {
        self.lanes[index].as_ref().map(Shared::get)
    }

    /// Decrements the number of events of this kind that the scenario still permits.
    pub(crate) fn spend(&mut self, allowance: Allowance) {
        let left = &mut self.left.0[allowance as usize];
        *left = left.saturating_sub(1);
    }
}
