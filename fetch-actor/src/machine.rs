//! The planner's state machine. It decides which node each partition is fetched from, and tracks
//! which lanes are idle. It has no clock and does no I/O.
//!
//! The planner never decides what goes into a request. It *offers* an idle lane to the buffer
//! together with the node's partitions, and sends exactly what the buffer *grants*. Each list of
//! partitions has a *plan* number, which the grant repeats, so that the planner can recognize a
//! grant for an outdated list.
//!
//! # Inputs
//!
//! Each input is a method of [`PlannerMachine`] that appends to a list of effects.
//!
//! - From the buffer: `assignment`, `read_from` and `granted`.
//! - From the metadata actor: `snapshot`.
//! - From the lanes: `idle`, `unavailable` and `lost`.
//! - From the timer: `timeout`.
//!
//! # Effects
//!
//! An [`Effect`] opens, closes or starts a lane, or is a message for the buffer or the metadata
//! actor. Every grant ends in either [`Effect::Start`] or [`Effect::Abandon`]. A grant that arrives
//! during a touch is held until the touch ends.
//!
//! # The caller must
//!
//! - Perform the effects in order. For example, the buffer must learn of a leader change before the
//!   new leader is offered (I3).
//! - Hold each grant's ticket until its `Start` or `Abandon`, then pass it to the lane or drop it
//!   (I4).
//! - Report the end of every `Start` with `idle`, with `unavailable` and later `idle`, or with
//!   `lost`, unless the lane was closed.
//! - Read [`PlannerMachine::poll_timeout`] after each input, and call [`PlannerMachine::timeout`]
//!   at that time.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Cursor;
use buffer_actor::{Candidate, Candidates, Grant, Lane, PartitionId, TicketId};
use kafka_types::{Address, ClusterSnapshot, NodeId, TopicPartition};
use session_actor::fetch_session::SessionState;
use session_actor::machine::Job;
use session_actor::{Located, PartitionTable};

/// How long a fetch session may go unused before the planner sends a touch (a keep-alive request).
/// It is half of the 120 s after which a broker may evict an unused session (KIP-227).
const TOUCH_AFTER: Duration = Duration::from_secs(60);

/// An action that the shell must perform for the machine, in order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Offer this idle lane to the buffer, which may then grant a Fetch request for some of these
    /// partitions.
    Reserve {
        /// The broker that the offered lane connects to.
        node: NodeId,
        /// Which of the broker's two lanes is offered.
        lane: Lane,
        /// The version number of `candidates`. The buffer repeats it in its grant, so that the
        /// planner can recognize a grant for an outdated list of partitions.
        plan: u64,
        /// The partitions that are fetched from this broker, as leader or as preferred replica.
        candidates: Candidates,
        /// Whether the broker declined the last attempt to create a fetch session, as it does when
        /// its session cache is full.
        refused: bool,
    },
    /// Notify the buffer that this lane, which the planner had offered for a Fetch request, is no
    /// longer available.
    Withdraw(NodeId, Lane),
    /// Notify the buffer that these partitions have a new leader, so that requests in flight to the
    /// old one are stale.
    LeadersChanged(Vec<PartitionId>),
    /// Drop the ticket of a grant that cannot be used, which returns custody of its partitions to
    /// the buffer.
    Abandon(TicketId),
    /// Start a session actor for this lane, which will connect to the broker at this address. The
    /// new lane is idle.
    Open(NodeId, Lane, Address),
    /// Close a lane and its fetch session.
    Close(NodeId, Lane),
    /// Make the lane send a granted Fetch request or a keep-alive touch. The grant names partitions
    /// by internal id, so the `PartitionTable` maps each id to its topic and partition number.
    Start(NodeId, Lane, Job, Arc<PartitionTable>),
    /// Request a metadata refresh, because an assigned partition has no leader or the address of
    /// its broker is unknown.
    RefreshMetadata,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct PlannedPartition {
    name: TopicPartition,
    leader: Option<(NodeId, i32)>,
    /// The preferred read replica (KIP-392). It is used only while the cluster snapshot has that
    /// broker's address.
    replica: Option<NodeId>,
    /// Set when the partition is redirected to a preferred read replica or back to its leader
    /// (KIP-392). The buffer then stops fetching the partition until the planner offers it a lane
    /// that lists the partition. This flag forces that offer, even if the broker's list of
    /// partitions is unchanged.
    needs_offer: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Node {
    address: Option<Address>,
    plan: u64,
    candidates: Candidates,
    lanes: [LaneState; 2],
    /// When the last Fetch request or touch was started on lane 1. The next keep-alive touch is
    /// timed from this moment.
    used: Instant,
    /// The state of lane 1's fetch session.
    session: SessionState,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct LaneState {
    opened: bool,
    phase: LanePhase,
    /// `Some` while the planner has offered this lane to the buffer and awaits a grant. The value
    /// is the version number of the broker's partition list that was sent with the offer.
    offered: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum LanePhase {
    Idle,
    /// The lane has a Fetch request in flight.
    Busy,
    /// The lane has a keep-alive touch in flight. If the buffer grants a Fetch request meanwhile,
    /// the variant holds that grant until the touch ends.
    Touching(Option<Grant>),
    /// The lane is in its reconnect backoff.
    Unavailable,
}

/// The planner's state machine. The [module documentation](self) states its contract.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PlannerMachine {
    uses_quick_lane: bool,
    snapshot: Arc<ClusterSnapshot>,
    /// The assigned partitions, with the leader and the preferred read replica of each.
    assigned: BTreeMap<PartitionId, PlannedPartition>,
    table: Arc<PartitionTable>,
    nodes: BTreeMap<NodeId, Node>,
    plans: u64,
}

impl PlannerMachine {
    /// Creates a planner with no assignment and no metadata. `uses_quick_lane` enables each
    /// broker's second, sessionless fetch connection; see [`Policy`](buffer_actor::Policy).
    pub fn new(uses_quick_lane: bool) -> Self {
        Self {
            uses_quick_lane,
            snapshot: Arc::default(),
            assigned: BTreeMap::new(),
            table: Arc::default(),
            nodes: BTreeMap::new(),
            plans: 0,
        }
    }

    /// Adds and removes assigned partitions, and recomputes which partitions are fetched from each
    /// broker.
    pub fn assignment(
        &mut self,
        now: Instant,
        added: Vec<(PartitionId, TopicPartition)>,
        removed: &[PartitionId],
        effects: &mut Vec<Effect>,
    ) {
        for id in removed {
            self.assigned.remove(id);
        }
        for (id, name) in added {
            let assigned = PlannedPartition {
                name,
                leader: None,
                replica: None,
                needs_offer: false,
            };
            self.assigned.insert(id, assigned);
        }
        self.replan(now, effects);
    }

    /// Redirects each of these partitions to a preferred read replica (KIP-392), or back to its
    /// leader for `None`. The buffer has stopped fetching them, and resumes when the planner offers
    /// it a lane that lists them.
    ///
    /// One Fetch response may redirect thousands of partitions. They are passed in one call,
    /// because every call scans the whole assignment.
    pub fn read_from(
        &mut self,
        now: Instant,
        redirected: &[(PartitionId, Option<NodeId>)],
        effects: &mut Vec<Effect>,
    ) {
        let mut any = false;
        for &(id, replica) in redirected {
            if let Some(assigned) = self.assigned.get_mut(&id) {
                assigned.replica = replica;
                assigned.needs_offer = true;
                any = true;
            }
        }
        if any {
            self.replan(now, effects);
        }
    }

    /// Stores new cluster metadata (brokers, topics and leaders), and recomputes which broker each
    /// assigned partition is fetched from.
    pub fn snapshot(
        &mut self,
        now: Instant,
        snapshot: Arc<ClusterSnapshot>,
        effects: &mut Vec<Effect>,
    ) {
        self.snapshot = snapshot;
        self.replan(now, effects);
    }

    /// Recomputes which broker each assigned partition is fetched from. It then closes the lanes of
    /// brokers that have no partitions left, and updates the offers of idle lanes to the buffer.
    fn replan(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut moved = Vec::new();
        let mut leaderless = false;
        let mut renewed = BTreeSet::new();
        let mut by_node: BTreeMap<NodeId, Vec<Candidate>> = BTreeMap::new();
        let mut table = PartitionTable::default();
        let mut topics = Cursor::new(&self.snapshot.topics);
        for (&id, assigned) in &mut self.assigned {
            let name = &assigned.name;
            let topic = topics.get(name.topic());
            let known = topic.and_then(|topic| topic.leader(name.partition()));
            // During an election, a partition is fetched from its last leader until the new one is
            // known.
            if let Some((node, epoch)) = known {
                if assigned.leader.is_some_and(|(former, _)| former != node) {
                    moved.push(id);
                    assigned.replica = None;
                }
                assigned.leader = Some((node, epoch));
            } else {
                leaderless = true;
            }
            // A request needs the topic's id, so a topic that is missing from the snapshot cannot
            // be fetched.
            let Some(topic) = topic else {
                continue;
            };
            table.insert(Located {
                partition: id,
                topic: Arc::clone(&topic.topic),
                index: name.partition(),
            });
            if let Some((leader, leader_epoch)) = assigned.leader {
                let brokers = &self.snapshot.brokers;
                let replica = assigned.replica.filter(|node| brokers.contains_key(node));
                // The preferred replica may have joined the cluster after this snapshot was taken,
                // so a replica without a known address triggers a metadata refresh.
                leaderless |= replica != assigned.replica;
                let node = replica.unwrap_or(leader);
                if std::mem::take(&mut assigned.needs_offer) {
                    renewed.insert(node);
                }
                by_node.entry(node).or_default().push(Candidate {
                    partition: id,
                    leader_epoch,
                });
            }
        }
        if *self.table != table {
            self.table = Arc::new(table);
        }
        if !moved.is_empty() {
            effects.push(Effect::LeadersChanged(moved));
        }
        let gone: Vec<NodeId> = self
            .nodes
            .keys()
            .filter(|node| !by_node.contains_key(node))
            .copied()
            .collect();
        for node in gone {
            self.remove_node(node, effects);
        }
        for (id, candidates) in by_node {
            let needs_offer = renewed.contains(&id);
            leaderless |= !self.plan_node(now, id, candidates, needs_offer, effects);
        }
        if leaderless {
            effects.push(Effect::RefreshMetadata);
        }
    }

    /// Updates the list of partitions that are fetched from a broker, and offers the broker's idle
    /// lanes to the buffer. Returns whether the broker's address is known.
    fn plan_node(
        &mut self,
        now: Instant,
        id: NodeId,
        candidates: Vec<Candidate>,
        needs_offer: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let address = self.snapshot.brokers.get(&id).cloned();
        let address_changed = self
            .nodes
            .get(&id)
            .is_some_and(|node| address.is_some() && node.address != address);
        if address_changed {
            self.remove_node(id, effects);
        }
        let node = self.nodes.entry(id).or_insert_with(|| Node {
            address: None,
            plan: 0,
            candidates: Candidates::default(),
            lanes: [LaneState::new(), LaneState::new()],
            used: now,
            session: SessionState::None,
        });
        if address.is_some() {
            node.address = address;
        }
        if needs_offer || *node.candidates != *candidates {
            self.plans += 1;
            node.plan = self.plans;
            node.candidates = candidates.into();
        }
        let reachable = node.address.is_some();
        self.offer(id, effects);
        reachable
    }

    fn remove_node(&mut self, id: NodeId, effects: &mut Vec<Effect>) {
        let Some(node) = self.nodes.remove(&id) else {
            return;
        };
        for (lane, state) in Lane::ALL.into_iter().zip(node.lanes) {
            if state.offered.is_some() {
                effects.push(Effect::Withdraw(id, lane));
            }
            if let LanePhase::Touching(Some(grant)) = state.phase {
                effects.push(Effect::Abandon(grant.ticket));
            }
            if state.opened {
                effects.push(Effect::Close(id, lane));
            }
        }
    }

    /// Offers each idle, usable lane of a broker to the buffer, with the broker's current list of
    /// partitions. Withdraws the offer of any lane that is busy or unusable.
    fn offer(&mut self, id: NodeId, effects: &mut Vec<Effect>) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let lane_1_usable = node.lanes[0].phase != LanePhase::Unavailable && node.address.is_some();
        for lane in Lane::ALL {
            let state = &mut node.lanes[lane as usize];
            // While lane 1 is backing off after a failure, the broker is probably unreachable, so
            // lane 2 is not offered to the buffer either.
            let usable = match lane {
                Lane::Session => lane_1_usable,
                Lane::Quick => lane_1_usable && self.uses_quick_lane,
            };
            let idle = match &state.phase {
                LanePhase::Idle | LanePhase::Touching(None) => true,
                LanePhase::Busy | LanePhase::Touching(Some(_)) | LanePhase::Unavailable => false,
            };
            if usable && idle {
                if state.offered != Some(node.plan) {
                    state.offered = Some(node.plan);
                    effects.push(Effect::Reserve {
                        node: id,
                        lane,
                        plan: node.plan,
                        candidates: Arc::clone(&node.candidates),
                        refused: node.session == SessionState::Refused,
                    });
                }
            } else if state.offered.take().is_some() {
                effects.push(Effect::Withdraw(id, lane));
            }
        }
    }

    /// Starts the Fetch request that the buffer granted. The grant is returned to the buffer unused
    /// if the planner has meanwhile withdrawn its offer of the lane, or if the broker's list of
    /// partitions has changed.
    pub fn granted(&mut self, now: Instant, grant: Grant, effects: &mut Vec<Effect>) {
        let id = grant.node;
        let lane = grant.lane;
        let Some(node) = self.nodes.get_mut(&id) else {
            effects.push(Effect::Abandon(grant.ticket));
            return;
        };
        let state = &mut node.lanes[lane as usize];
        let current = state.offered.is_some() && grant.plan == node.plan;
        if !current {
            // The grant responds to an offer of the lane that the planner has since withdrawn or
            // replaced, so it is returned unused. A replacement offer need not be sent again: the
            // buffer keeps it, and can grant it once this grant's ticket is returned.
            effects.push(Effect::Abandon(grant.ticket));
            return;
        }
        state.offered = None;
        match &mut state.phase {
            LanePhase::Touching(held) => *held = Some(grant),
            LanePhase::Idle => {
                state.phase = LanePhase::Busy;
                if lane == Lane::Session {
                    node.used = now;
                }
                Self::open(id, lane, node, effects);
                effects.push(Effect::Start(
                    id,
                    lane,
                    Job::Fetch(grant),
                    Arc::clone(&self.table),
                ));
            }
            LanePhase::Busy | LanePhase::Unavailable => effects.push(Effect::Abandon(grant.ticket)),
        }
    }

    /// Opens the session lane of each broker that has partitions, without waiting for a grant.
    pub(crate) fn open_sessions(&mut self, effects: &mut Vec<Effect>) {
        for (&id, node) in &mut self.nodes {
            Self::open(id, Lane::Session, node, effects);
        }
    }

    fn open(id: NodeId, lane: Lane, node: &mut Node, effects: &mut Vec<Effect>) {
        let state = &mut node.lanes[lane as usize];
        if let Some(address) = &node.address
            && !state.opened
        {
            state.opened = true;
            effects.push(Effect::Open(id, lane, address.clone()));
        }
    }

    /// Handles a lane's report that it is ready for another request. The planner starts a grant
    /// that was waiting for a touch to end, or offers the lane to the buffer.
    pub fn idle(
        &mut self,
        now: Instant,
        id: NodeId,
        lane: Lane,
        session: SessionState,
        effects: &mut Vec<Effect>,
    ) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        // The planner has no session actor running for this lane, so this idle report is a late
        // message from an actor that was closed or has stopped. It is ignored.
        if !node.lanes[lane as usize].opened {
            return;
        }
        if lane == Lane::Session {
            node.session = session;
        }
        let state = &mut node.lanes[lane as usize];
        match std::mem::replace(&mut state.phase, LanePhase::Idle) {
            LanePhase::Touching(Some(grant)) if grant.plan == node.plan => {
                state.phase = LanePhase::Busy;
                node.used = now;
                let job = Job::Fetch(grant);
                effects.push(Effect::Start(id, lane, job, Arc::clone(&self.table)));
            }
            LanePhase::Touching(Some(grant)) => effects.push(Effect::Abandon(grant.ticket)),
            _ => {}
        }
        self.offer(id, effects);
    }

    /// Handles a lane's report that its request failed and that it is backing off. The planner does
    /// not use the lane until the lane reports that it is idle.
    pub fn unavailable(&mut self, id: NodeId, lane: Lane, effects: &mut Vec<Effect>) {
        // Only a lane with a request in flight can fail. If the lane is idle, the report comes from
        // an earlier session actor of the lane, which has been closed. Applying the report would
        // block the lane permanently, because the current actor would never report that it is idle.
        let is_idle = |node: &Node| node.lanes[lane as usize].phase == LanePhase::Idle;
        if self.nodes.get(&id).is_none_or(is_idle) {
            return;
        }
        self.end_job(id, lane, LanePhase::Unavailable, effects);
    }

    /// Handles a lane whose session actor stopped unexpectedly. The next grant for that lane starts
    /// a new actor.
    pub fn lost(&mut self, id: NodeId, lane: Lane, effects: &mut Vec<Effect>) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.lanes[lane as usize].opened = false;
        }
        self.end_job(id, lane, LanePhase::Idle, effects);
    }

    /// Records that a lane failed or that its actor stopped, and sets the lane's state to `phase`.
    /// For lane 1, the planner then assumes that no fetch session exists. A grant that was waiting
    /// for the lane is returned to the buffer.
    fn end_job(&mut self, id: NodeId, lane: Lane, phase: LanePhase, effects: &mut Vec<Effect>) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        if lane == Lane::Session {
            node.session = SessionState::None;
        }
        let state = &mut node.lanes[lane as usize];
        if let LanePhase::Touching(Some(grant)) = std::mem::replace(&mut state.phase, phase) {
            effects.push(Effect::Abandon(grant.ticket));
        }
        self.offer(id, effects);
    }

    /// Returns when the next keep-alive touch is due, if any. The caller must call
    /// [`timeout`](Self::timeout) at that time.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.nodes
            .values()
            .filter(|node| {
                node.session == SessionState::Live && node.lanes[0].phase == LanePhase::Idle
            })
            .map(|node| node.used)
            .min()
            .map(|used| used + TOUCH_AFTER)
    }

    /// Sends a keep-alive touch for each fetch session that has been unused for 60 s. The buffer
    /// may still grant a Fetch request for the lane during the touch; that request starts when the
    /// touch ends.
    pub fn timeout(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        for (&id, node) in &mut self.nodes {
            let state = &mut node.lanes[Lane::Session as usize];
            let due = node.session == SessionState::Live && node.used + TOUCH_AFTER <= now;
            if due && state.phase == LanePhase::Idle {
                state.phase = LanePhase::Touching(None);
                node.used = now;
                effects.push(Effect::Start(
                    id,
                    Lane::Session,
                    Job::Touch,
                    Arc::clone(&self.table),
                ));
            }
        }
    }

    /// Whether a lane has a request or a touch in flight.
    pub fn is_busy(&self, id: NodeId, lane: Lane) -> bool {
        self.nodes.get(&id).is_some_and(|node| {
            matches!(
                node.lanes[lane as usize].phase,
                LanePhase::Busy | LanePhase::Touching(_)
            )
        })
    }
}

impl LaneState {
    const fn new() -> Self {
        Self {
            opened: false,
            phase: LanePhase::Idle,
            offered: None,
        }
    }
}
