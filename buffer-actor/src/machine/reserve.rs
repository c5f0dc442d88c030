//! Reservations. The planner offers an idle lane, and the buffer chooses a request's partitions and
//! takes custody of them in one step.
//!
//! A reservation that cannot be granted yet *stands*, which means that the buffer keeps it. Every
//! event that could make it grantable re-examines it at once (I8). The planner therefore never has
//! to retry, and no wake-up can be lost between the two actors.

use std::sync::Arc;

use actor_kit::Derived;
use kafka_types::NodeId;

use super::budget::framing;
use super::partition::Custody;
use super::session_view::SessionView;
use super::{BufferMachine, Effects, Ticket};
use crate::fetch_sizes::NodeSize;
use crate::ids::{Lane, PartitionId, TicketId};
use crate::model::{Ask, Candidates, Effect, Grant, MaxWait, Origin};
use crate::policy::Policy;

/// The machine's state for one node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Node {
    candidates: Candidates,
    lanes: [LaneState; 2],
    /// The size in bytes of the largest batch that the node has returned.
    pub(super) largest_batch: u64,
    /// Lane 1 was granted a request since the watchdog's last check.
    pub(super) asked: bool,
    pub(super) view: Derived<SessionView>,
    pub(super) size: NodeSize,
    /// Grown windows have used up a [quota](super::sizing), and lane 1 has had no request since.
    pub(super) is_yielding: Derived<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
struct LaneState {
    reservation: Option<LaneReservation>,
    ticket: Option<TicketId>,
    /// An event may have made a request possible on this idle lane, so the machine must try again
    /// to grant one.
    check: bool,
}

/// The planner's offer of an idle lane, which stands until the buffer grants a request for it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct LaneReservation {
    /// The reservation's sequence number. Waiting reservations are granted in this order, oldest
    /// first.
    order: u64,
    /// The version number of the planner's partition list. The grant repeats it, so that the
    /// planner can recognize a grant for an outdated list.
    plan: u64,
    /// The broker has rejected the creation of a fetch session, so lane 1's requests list every
    /// partition.
    refused: bool,
    wait: Wait,
}

/// Why the buffer cannot yet grant a request for an idle lane that the planner has offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Wait {
    /// No partition is fetchable.
    Partitions,
    /// A partition in lane 1's fetch session has reached its prefetch limit (its credit), so lane 1
    /// sends nothing. Omitting the partition from an incremental request would not help, because
    /// the broker would fetch it again at its previous offset.
    Credit,
    /// Lane 2 is fetching a partition that belongs to lane 1's fetch session. Lane 1 would normally
    /// park it, which means listing it at its high watermark with a byte limit of 0. That watermark
    /// is not known yet, so lane 1 waits for lane 2's response.
    Custody,
    /// The budget has too little free memory.
    Budget,
}

/// The result of [`BufferMachine::consider`]: either the reason why a lane must wait, or the
/// request that it can send.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait(Wait),
    Ask {
        asks: Arc<Vec<Ask>>,
        max_wait: MaxWait,
    },
}

/// The byte limit of a Fetch request, and the memory to reserve for its response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Size {
    /// The byte limit (`max_bytes`) to send in the Fetch request.
    pub(super) max_bytes: u32,
    /// The bytes of the budget to reserve for the Fetch response.
    pub(super) reserved: u64,
}

impl LaneState {
    /// The lane's reservation, if the machine must try to grant it.
    #[inline]
    fn due(&self) -> Option<&LaneReservation> {
        let reservation = self.reservation.as_ref()?;
        if self.ticket.is_some() {
            return None;
        }
        let is_due = self.check || reservation.wait == Wait::Budget;
        is_due.then_some(reservation)
    }
}

impl Node {
    fn new(candidates: Candidates, size: NodeSize) -> Self {
        Self {
            candidates,
            lanes: [LaneState::default(), LaneState::default()],
            largest_batch: 0,
            asked: false,
            view: Derived::default(),
            size,
            is_yielding: Derived(false),
        }
    }

    fn lane(&mut self, lane: Lane) -> &mut LaneState {
        &mut self.lanes[lane as usize]
    }

    pub(super) const fn ticket(&self, lane: Lane) -> Option<TicketId> {
        self.lanes[lane as usize].ticket
    }

    pub(super) fn wait(&self, lane: Lane) -> Option<Wait> {
        let state = &self.lanes[lane as usize];
        state
            .reservation
            .as_ref()
            .map(|reservation| reservation.wait)
    }

    /// Whether the planner has offered the lane and no request is in flight on it.
    pub(super) fn is_offered(&self, lane: Lane) -> bool {
        self.wait(lane).is_some() && self.ticket(lane).is_none()
    }

    /// The partitions to fetch from this node, according to the planner's latest list.
    pub(super) fn candidates(&self) -> impl ExactSizeIterator<Item = PartitionId> {
        self.candidates.iter().map(|candidate| candidate.partition)
    }

    #[inline]
    pub(super) fn is_in_use(&self) -> bool {
        self.lanes
            .iter()
            .any(|lane| lane.ticket.is_some() || lane.reservation.is_some())
    }

    #[inline]
    fn is_due(&self) -> bool {
        self.lanes.iter().any(|lane| lane.due().is_some())
    }

    fn check(&mut self) {
        for lane in &mut self.lanes {
            lane.check = true;
        }
    }
}

impl<D> BufferMachine<D> {
    /// Handles the planner's offer of an idle lane, with the partitions to fetch from its node.
    /// `plan` is the version number of that partition list, and is repeated in the grant. `refused`
    /// means that the node has rejected a fetch session for lane 1. The offer replaces any earlier
    /// one for this lane. [`Effect::Granted`] follows, now or as soon as a request can be granted.
    pub fn reserve(
        &mut self,
        node: NodeId,
        lane: Lane,
        plan: u64,
        candidates: Candidates,
        refused: bool,
        effects: &mut Effects<D>,
    ) {
        self.set_candidates(node, candidates, effects);
        self.last_ticket += 1;
        let order = self.last_ticket;
        let Some(entry) = self.nodes.get_mut(&node) else {
            return;
        };
        let state = entry.lane(lane);
        let order = state
            .reservation
            .as_ref()
            .map_or(order, |reservation| reservation.order);
        state.reservation = Some(LaneReservation {
            order,
            plan,
            refused,
            wait: Wait::Partitions,
        });
        state.check = true;
        self.settle(effects);
    }

    /// Withdraws the planner's offer of a lane that is no longer idle.
    pub fn withdraw(&mut self, node: NodeId, lane: Lane, effects: &mut Effects<D>) {
        if let Some(entry) = self.nodes.get_mut(&node) {
            entry.lane(lane).reservation = None;
            entry.check();
        }
        self.settle(effects);
    }

    fn set_candidates(&mut self, node: NodeId, candidates: Candidates, effects: &mut Effects<D>) {
        let entry = self.nodes.get_or_insert_with(node, || {
            Node::new(Candidates::default(), self.sizes.new_node())
        });
        if Arc::ptr_eq(&entry.candidates, &candidates) {
            return;
        }
        let former = std::mem::replace(&mut entry.candidates, Candidates::clone(&candidates));
        entry.view.invalidate();
        entry.check();
        for candidate in former.iter() {
            let known = self.partitions.get(candidate.partition);
            if known.is_some_and(|partition| partition.home == Some(node)) {
                self.set_home(candidate.partition, None);
            }
        }
        for candidate in candidates.iter() {
            self.set_home(candidate.partition, Some(node));
        }
        for candidate in candidates.iter() {
            let known = self.partitions.get(candidate.partition);
            if known.is_some_and(|partition| partition.leader_epoch != candidate.leader_epoch) {
                self.leader_epoch_learned(candidate.partition, candidate.leader_epoch, effects);
            }
        }
    }

    /// Whether any idle lane is waiting for free memory before it can be granted a request.
    pub(super) fn has_budget_waiters(&self) -> bool {
        self.nodes.values().any(|node| {
            Lane::ALL
                .iter()
                .any(|&lane| node.wait(lane) == Some(Wait::Budget))
        })
    }

    /// Makes the machine try again, at the end of the current event, to grant requests for the idle
    /// lanes of the partition's node. It is called after a change that may make a request possible.
    pub(super) fn check_partition(&mut self, id: PartitionId) {
        if let Some(home) = self.partitions.get(id).and_then(|partition| partition.home) {
            self.check_node(home);
        }
    }

    pub(super) fn check_node(&mut self, node: NodeId) {
        if let Some(entry) = self.nodes.get_mut(&node) {
            entry.check();
        }
    }

    /// Does all the work that an event has made possible: it returns records to a waiting take,
    /// gives memory to waiting Fetch responses, and grants waiting reservations. It is the last
    /// step of every event.
    pub(super) fn settle(&mut self, effects: &mut Effects<D>) {
        self.respond_to_reader(effects);
        self.serve_waiting_replies(effects);
        // Memory is handed out in order: first to responses that wait for it, then to the lane that
        // has waited longest. Once one of them must wait, no later request is granted, because
        // small requests would otherwise starve large ones.
        let scarce = !self.memory_queue.is_empty()
            || self.serve_rooms(effects)
            || self.serve_passed_over(effects);
        self.propagate_changes();
        // Under this policy, one node's records hold back all nodes, so an empty buffer must
        // release them all.
        if self.config.policy == Policy::StopWhileBuffered
            && self.queued_bytes == 0
            && self.leased_bytes == 0
        {
            self.nodes.values_mut().for_each(Node::check);
        }
        if self.nodes.values().any(Node::is_due) {
            self.settle_lanes(scarce, effects);
        }
        #[cfg(debug_assertions)]
        self.assert_invariants();
    }

    /// Grants the requests that are possible on the idle lanes. This function is not inlined,
    /// because most events have no lane to examine.
    #[inline(never)]
    fn settle_lanes(&mut self, mut scarce: bool, effects: &mut Effects<D>) {
        self.settle_lane(Lane::Session, &mut scarce, effects);
        self.propagate_changes();
        self.settle_lane(Lane::Quick, &mut scarce, effects);
    }

    #[inline]
    fn settle_lane(&mut self, lane: Lane, scarce: &mut bool, effects: &mut Effects<D>) {
        for (&id, node) in self.nodes.iter() {
            if let Some(reservation) = node.lanes[lane as usize].due() {
                self.due.push((reservation.order, id));
            }
        }
        if !self.due.is_empty() {
            self.examine_due(lane, scarce, effects);
        }
    }

    /// Tries to grant the reservations in `due`, oldest first. This function is not inlined,
    /// because usually only one of the two lanes is due.
    #[inline(never)]
    fn examine_due(&mut self, lane: Lane, scarce: &mut bool, effects: &mut Effects<D>) {
        self.due.sort_unstable_by(|one, other| other.cmp(one));
        while let Some((_, id)) = self.due.pop() {
            match self.consider(id, lane) {
                Verdict::Wait(wait) => self.wait(id, lane, wait),
                Verdict::Ask { asks, max_wait } => {
                    let size = if *scarce {
                        None
                    } else {
                        self.size_request(id, lane, &asks)
                    };
                    if let Some(size) = size {
                        let size = Size {
                            max_bytes: u32::try_from(size).unwrap_or(u32::MAX),
                            reserved: size + framing(asks.len()),
                        };
                        let max_wait = self.wait_within_budget(id, lane, max_wait, size);
                        self.grant(id, lane, asks, max_wait, size, effects);
                    } else {
                        *scarce = true;
                        self.wait(id, lane, Wait::Budget);
                    }
                }
            }
        }
    }

    pub(super) fn wait(&mut self, id: NodeId, lane: Lane, wait: Wait) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let state = node.lane(lane);
        state.check = false;
        if let Some(reservation) = &mut state.reservation {
            reservation.wait = wait;
        }
        // If lane 1 waits because a partition has reached its prefetch limit, lane 2 must poll for
        // the node's other partitions. So the machine tries again to grant lane 2 a request.
        if lane == Lane::Session {
            node.lane(Lane::Quick).check = true;
        }
    }

    /// Decides what the lane could request now, without regard to memory.
    #[inline]
    pub(super) fn consider(&mut self, id: NodeId, lane: Lane) -> Verdict {
        match lane {
            Lane::Session => self.consider_session(id),
            Lane::Quick => self.consider_quick(id),
        }
    }

    /// Decides what lane 1 could request now, without regard to memory.
    fn consider_session(&mut self, id: NodeId) -> Verdict {
        self.refresh_view(id);
        let Some(node) = self.nodes.get(&id) else {
            return Verdict::Wait(Wait::Partitions);
        };
        match node.view.wait() {
            Some(wait) => Verdict::Wait(wait),
            None => Verdict::Ask {
                asks: Arc::clone(node.view.asks()),
                max_wait: self.session_wait(node, node.view.has_parked()),
            },
        }
    }

    /// Chooses the maximum wait of lane 1's next request. The wait is short if the request parks a
    /// partition for which lane 2 is polling. The request then ends soon, and the following one can
    /// fetch that partition on lane 1 again.
    fn session_wait(&self, node: &Node, has_parked: bool) -> MaxWait {
        let quick = self.wait_of(node, Lane::Quick);
        let polls = matches!(quick, Some(MaxWait::Short | MaxWait::Full));
        match has_parked {
            true if polls => MaxWait::Short,
            // A parked partition can be fetched on lane 1 again only after this request has ended,
            // so the wait is not extended beyond `fetch.max.wait.ms`.
            true => MaxWait::Full,
            false if self.may_extend_wait(node) => MaxWait::Patient,
            false => MaxWait::Full,
        }
    }

    /// Whether lane 1's long poll may last longer than `fetch.max.wait.ms`. That saves traffic if
    /// the broker has rejected a fetch session, because each request then lists every partition. It
    /// is allowed only if it delays no record: `fetch.min.bytes` is at most 1, and lane 2 can serve
    /// partitions that become fetchable meanwhile.
    fn may_extend_wait(&self, node: &Node) -> bool {
        let reservation = &node.lanes[Lane::Session as usize].reservation;
        reservation
            .as_ref()
            .is_some_and(|reservation| reservation.refused)
            && self.config.fetch_min_bytes <= 1
            && self.config.policy.uses_quick_lane()
    }

    /// The maximum wait of the lane's request in flight.
    pub(super) fn wait_of(&self, node: &Node, lane: Lane) -> Option<MaxWait> {
        let ticket = self.tickets.get(&node.ticket(lane)?)?;
        Some(ticket.max_wait)
    }

    /// Detects a bug (I8): lane 1 is still recorded as waiting for a partition that reached its
    /// prefetch limit, although the partitions' current state would allow a request.
    pub(super) fn missed_wake_up(&self, id: NodeId) -> bool {
        let rests = |node: &Node| node.wait(Lane::Session) == Some(Wait::Credit);
        self.nodes.get(&id).is_some_and(rests) && self.build_view(id).wait().is_none()
    }

    /// Whether the other lane is in a long poll, beside which `bytes` do not fit even if the
    /// application frees all records.
    fn waits_for_long_poll(&self, node: &Node, bytes: u64) -> bool {
        let is_polling = |lane| {
            matches!(
                self.wait_of(node, lane),
                Some(MaxWait::Full | MaxWait::Patient)
            )
        };
        self.budget.unreserved() < bytes && Lane::ALL.into_iter().any(is_polling)
    }

    /// Shortens a long poll of lane 2 that leaves no room for a batch on lane 1, whose backlog
    /// would otherwise wait for its end.
    fn wait_within_budget(&self, id: NodeId, lane: Lane, wait: MaxWait, size: Size) -> MaxWait {
        let leaves_no_room = |node: &Node| {
            let least = node
                .largest_batch
                .min(size.max_bytes.into())
                .max(u64::from(size.max_bytes) / 4);
            self.budget.unreserved() < size.reserved + least + framing(node.candidates.len())
        };
        match (lane, wait) {
            (Lane::Quick, MaxWait::Full)
                if self.sizes.is_divided() && self.nodes.get(&id).is_some_and(leaves_no_room) =>
            {
                MaxWait::Short
            }
            _ => wait,
        }
    }

    /// Returns the request's byte limit, or `None` if it must wait for memory. It may evict records
    /// of paused partitions.
    pub(super) fn size_request(&mut self, id: NodeId, lane: Lane, asks: &[Ask]) -> Option<u64> {
        let partitions = asks.len();
        let node = self.nodes.get(&id)?;
        let requested = asks
            .iter()
            .filter_map(|ask| self.partitions.get(ask.partition));
        let sizes = self.budget.size_range(
            self.share_of(node),
            partitions,
            self.config.fetch_max_bytes.min(node.size.response_bytes()),
            self.sizes
                .largest_fetch(&node.size, requested.map(|partition| &partition.size)),
            self.config.fetch_min_bytes,
            node.largest_batch,
        );
        let free = self.budget.free_for(partitions);
        let was_held_back = node.wait(lane) == Some(Wait::Budget);
        let enough = if self.waits_for_long_poll(node, sizes.least + framing(partitions)) {
            // The long poll in flight keeps its reserved memory until records arrive, so waiting
            // for more memory could take as long.
            sizes.floor.max(sizes.most / 4)
        } else if free < sizes.most && self.sizes.is_enlarged(&node.size) {
            return None;
        } else if was_held_back {
            // Otherwise the first few bytes released would cause a tiny request.
            sizes.least.max(sizes.most / 4)
        } else {
            sizes.least
        };
        if free >= enough {
            return Some(free.min(sizes.most));
        }
        let idle = Lane::ALL.iter().all(|&lane| node.ticket(lane).is_none());
        let asked = asks.iter().filter(|ask| !ask.parked);
        let free = match self.should_evict_for(asked.map(|ask| ask.partition)) {
            true => free + self.make_room(enough - free),
            false => free,
        };
        if free >= enough {
            return Some(free.min(sizes.most));
        }
        // The application may keep delivered records for a long time, and that must not stop
        // fetching. So if nothing is buffered or leased and the node has no request in flight, the
        // request is granted with whatever memory is free, or with its minimum size.
        let drained = self.queued_bytes == 0 && self.leased_bytes == 0;
        (drained && idle).then(|| free.min(sizes.most).max(sizes.floor))
    }

    pub(super) fn grant(
        &mut self,
        id: NodeId,
        lane: Lane,
        asks: Arc<Vec<Ask>>,
        max_wait: MaxWait,
        size: Size,
        effects: &mut Effects<D>,
    ) -> TicketId {
        self.last_ticket += 1;
        let ticket = TicketId(self.last_ticket);
        let mut plan = 0;
        let mut changes = None;
        if let Some(node) = self.nodes.get_mut(&id) {
            let state = node.lane(lane);
            plan = state
                .reservation
                .take()
                .map_or(0, |reservation| reservation.plan);
            state.check = false;
            state.ticket = Some(ticket);
            if lane == Lane::Session {
                node.lane(Lane::Quick).check = true;
                node.asked = true;
                node.is_yielding.0 = false;
                changes = node.view.grant(ticket, &mut self.spare_changes);
            }
        }
        let custody = match lane {
            Lane::Session => Custody::Session(id),
            Lane::Quick => Custody::Request(ticket),
        };
        // Lane 1 keeps custody of its partitions from one request to the next. So for lane 1,
        // custody is set only on the partitions that changed since its previous request.
        let named = changes.as_ref().map_or(&*asks, |changes| &changes.asks);
        for ask in named.iter().filter(|ask| !ask.parked) {
            let found = match lane {
                Lane::Session => self.partitions.get_mut_untracked(ask.partition),
                Lane::Quick => self.partitions.get_mut(ask.partition),
            };
            if let Some(partition) = found {
                if !mutated!(self, NoCustody) {
                    partition.custody = custody;
                }
                partition.eager = false;
                partition.quick_failed = false;
                partition.asked = true;
            }
        }
        let Size {
            max_bytes,
            reserved,
        } = size;
        self.budget.reserve(reserved);
        self.tickets.insert(
            ticket,
            Ticket {
                node: id,
                lane,
                reserved,
                asks: Arc::clone(&asks),
                max_wait,
                max_bytes,
                origin: Origin {
                    ticket,
                    bytes: 0,
                    parts: 0,
                },
                truncated: Vec::new(),
            },
        );
        effects.push(Effect::Granted(Grant {
            ticket,
            node: id,
            lane,
            plan,
            max_wait,
            max_bytes,
            reserved,
            asks,
            changes: Derived(changes),
        }));
        ticket
    }

    /// Marks a lane as free after its request has ended, with any outcome.
    pub(super) fn free_lane(&mut self, ticket: TicketId, node: NodeId, lane: Lane) {
        if let Some(entry) = self.nodes.get_mut(&node) {
            let state = entry.lane(lane);
            if state.ticket == Some(ticket) {
                state.ticket = None;
            }
            entry.check();
        }
    }
}
