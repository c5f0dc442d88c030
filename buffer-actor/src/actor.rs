//! The buffer's shell. It passes each message to the state machine and sends the resulting effects
//! as one-way messages.

mod cluster;
mod lanes;
mod outbox;
mod position;
mod replies;
pub(crate) mod report;
mod sizing;
pub(crate) mod start;
mod watch;

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Instant;

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, Message, Recipient};
use actor_kit::{Alarm, Command, Cursor, Stop, Vital, earlier};
use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, info, warn};

use self::outbox::Outbox;
use self::replies::{Countdown, Replies};
use crate::depletion::Depletion;
use crate::error::PartitionError;
use crate::ids::{PartitionId, TakeId, TicketId};
use crate::machine::{BufferMachine, NotAssigned};
use crate::memory::{Claims, Memory};
use crate::messages::{
    Abandoned, AssignmentChanged, Block, Granted, LookUp, LookUpCommitted, MemoryDecision,
    MemoryReleased, MetadataStale, Pause, ReadFrom, ReaderGone, Reserve, Take, Withdraw,
};
use crate::model::{BufferConfig, Effect, Item, TakeRequest};
use crate::records::{FetchedRecords, LeasedError, LeasedItem};
use crate::shared::{EndWatch, NewPosition, PartitionState, SharedState};
use crate::small_map::SmallMap;
use crate::take_slot::ExpectedReader;
use crate::ticket::{Attachment, Ticket};
use crate::watchdog::Watchdog;

/// The actors that the buffer sends messages to.
#[derive(Debug, Clone)]
pub struct Neighbours {
    /// The address to which the buffer sends each granted Fetch request. It belongs to the planner.
    pub granted: Recipient<Granted>,
    /// The address to which the buffer reports that a partition must be read from another replica.
    /// It belongs to the planner.
    pub read_from: Recipient<ReadFrom>,
    /// The planner and the metadata actor, which learn of assignment changes.
    pub assignment: Vec<Recipient<AssignmentChanged>>,
    /// The metadata actor, which looks up and validates positions.
    pub look_up: Recipient<LookUp>,
    /// The coordinator actor, which looks up committed offsets. `None` if the consumer has no
    /// group. In that case [`Start::Committed`](crate::Start) must not be sent to the buffer,
    /// because the lookup would never complete.
    pub look_up_committed: Option<Recipient<LookUpCommitted>>,
    /// The metadata actor, which refreshes topics whose metadata is stale.
    pub metadata_stale: Recipient<MetadataStale>,
}

/// The actor that drives the buffer's state machine. See the [crate documentation](crate) for the
/// buffer's role.
pub struct BufferActor {
    machine: BufferMachine<FetchedRecords>,
    memory: Memory,
    claims: Claims,
    shared: SharedState,
    neighbours: Neighbours,
    /// The latest cluster metadata, from which the partitions get their topic ids.
    cluster: Arc<ClusterSnapshot>,
    abandoned: Option<Arc<Recipient<Abandoned>>>,
    /// The attachment of the last redeemed ticket, for the next one.
    attachment: Option<Box<Attachment>>,
    /// The shared state of each assigned partition, at the index that [`PartitionId::slot`] returns
    /// for it.
    states: Vec<Option<(PartitionId, Arc<PartitionState>)>>,
    waiting: SmallMap<TakeId, TakeResponder>,
    replies: Replies,
    sessions: BTreeMap<TicketId, Recipient<MemoryDecision>>,
    /// For each partition whose position is being looked up, the channels of the callers that wait
    /// for that position.
    awaited: BTreeMap<TopicPartition, Vec<oneshot::Sender<i64>>>,
    effects: Vec<Effect<FetchedRecords>>,
    outbox: Outbox,
    held_starts: Option<mpsc::UnboundedSender<start::HeldStart>>,
    chosen_starts: start::ChosenStarts,
    alarm: Alarm,
    watchdog: Watchdog,
    vital: Vital,
    /// Detects partitions at the end of their log; set only with `enable.partition.eof`.
    ends: Option<EndWatch>,
    takes: u64,
    expected_reader: ExpectedReader,
    messages: u64,
    /// The size of the budget in bytes (`buffer.memory`).
    memory_limit: u64,
    budget_depleted: Depletion,
    credit_depleted: Depletion,
}

/// The response channel and the deadline of a take to which the machine has not responded yet.
struct TakeResponder {
    reply: oneshot::Sender<Vec<LeasedItem>>,
    until: Option<Instant>,
}

impl BufferActor {
    /// Creates a buffer without partitions. `seed` seeds the backoff jitter.
    pub fn new(
        config: BufferConfig,
        seed: u64,
        memory: Memory,
        shared: SharedState,
        neighbours: Neighbours,
    ) -> Self {
        Self {
            memory_limit: config.buffer_memory,
            watchdog: Watchdog::new(config.unasked_limit),
            machine: BufferMachine::for_actor(config, seed),
            claims: Claims::new(&memory),
            memory,
            shared,
            neighbours,
            cluster: Arc::default(),
            abandoned: None,
            attachment: None,
            states: Vec::new(),
            waiting: SmallMap::new(),
            replies: Replies::default(),
            sessions: BTreeMap::new(),
            awaited: BTreeMap::new(),
            effects: Vec::new(),
            outbox: Outbox::default(),
            held_starts: None,
            chosen_starts: start::ChosenStarts::default(),
            alarm: Alarm::default(),
            vital: Vital::default(),
            ends: None,
            takes: 0,
            expected_reader: ExpectedReader::default(),
            messages: 0,
            budget_depleted: Depletion::default(),
            credit_depleted: Depletion::default(),
        }
    }

    /// Makes the actor report to `vital` if it ends without having been stopped, for example by a
    /// panic.
    #[must_use]
    pub fn watched(mut self, vital: Vital) -> Self {
        self.vital = vital;
        self
    }

    /// Applies `isolation.level=read_committed`.
    #[doc(hidden)]
    pub const fn read_committed(&mut self) {
        self.machine.reads_committed = true;
    }

    /// Makes `max.partition.fetch.bytes` a starting size instead of a limit, because the
    /// application has not set it.
    #[doc(hidden)]
    pub fn size_fetches_automatically(&mut self) {
        self.machine.size_fetches_automatically();
    }

    /// Enables end-of-partition signals. When a Fetch response or a resume shows that a partition's
    /// position is at the end of its log, the actor queues the partition in `ends` and wakes the
    /// reader.
    #[must_use]
    pub fn reporting_ends(mut self, ends: EndWatch) -> Self {
        self.ends = Some(ends);
        self
    }

    fn handle<R>(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(
            &mut BufferMachine<FetchedRecords>,
            Instant,
            &mut Vec<Effect<FetchedRecords>>,
        ) -> R,
    ) -> R {
        self.messages += 1;
        self.step(ctx, event)
    }

    /// Passes one event to the state machine, then performs the machine's effects and sets the
    /// timer. Before the event, the machine learns how much memory was allocated and freed since
    /// the last event. It also receives the take, if any, that the reader stored in the shared
    /// `TakeSlot` to avoid waking this actor.
    fn step<R>(
        &mut self,
        ctx: &mut Context<Self>,
        event: impl FnOnce(
            &mut BufferMachine<FetchedRecords>,
            Instant,
            &mut Vec<Effect<FetchedRecords>>,
        ) -> R,
    ) -> R {
        let stored = self.shared.takes().begin_event();
        let mut now = self.prepare(stored);
        let result = event(&mut self.machine, now, &mut self.effects);
        // The reader may store a take during the event. One that cannot wait for the next event is
        // handled now.
        while let Some(take) = self.conclude(now, ctx) {
            now = self.prepare(Some(take));
        }
        result
    }

    /// Passes the memory accounts and a stored take to the machine, and returns the time of the
    /// event.
    fn prepare(&mut self, stored: Option<Take>) -> Instant {
        let now = actor_kit::now();
        self.account();
        if let Some(take) = stored {
            let request = self.admit(take);
            self.machine.take(now, request, &mut self.effects);
        }
        now
    }

    /// Performs an event's effects, sets the timer, and opens or closes the take slot. Returns a
    /// take that the reader has stored meanwhile and that must be handled now.
    fn conclude(&mut self, now: Instant, ctx: &mut Context<Self>) -> Option<Take> {
        let mut is_short = self.machine.waits_for_memory();
        while self.memory.want(is_short) {
            self.account();
            is_short = self.machine.waits_for_memory();
        }
        self.memory.set_reserved(self.machine.memory_reserved());
        self.memory
            .set_evicted_much(self.machine.has_evicted_much());
        let mut effects = mem::take(&mut self.effects);
        self.perform(now, &mut effects);
        self.effects = effects;
        self.budget_depleted.observe(now, is_short);
        self.credit_depleted
            .observe(now, self.machine.waits_for_credit());
        self.watchdog.arm(now, self.machine.is_assigned());
        self.expected_reader.timeout(now);
        let expected = self.expected_reader.poll_timeout();
        let next = earlier(self.machine.poll_timeout(), self.watchdog.poll_timeout());
        self.alarm.set(earlier(next, expected), ctx, Self::ring);
        let may_wait = self.machine.take_would_wait();
        let expected_take = if may_wait { expected } else { None };
        self.shared.takes().end_event(expected_take)
    }

    /// Assigns an id to the reader's take, and stores the channel through which its result will be
    /// sent.
    fn admit(&mut self, take: Take) -> TakeRequest<FetchedRecords> {
        self.takes += 1;
        let id = TakeId(self.takes);
        let reply = take.reply;
        let until = take.request.until;
        self.waiting.insert(id, TakeResponder { reply, until });
        TakeRequest { id, ..take.request }
    }

    fn account(&mut self) {
        let (charged, released) = self.memory.drain();
        self.machine.charge(charged);
        if released > 0 {
            self.machine.release(released, &mut self.effects);
        }
    }

    fn ring(&mut self, ctx: &mut Context<Self>) {
        self.alarm.rang();
        self.watch();
        self.handle(ctx, |machine, now, effects| machine.timeout(now, effects));
    }

    fn perform(&mut self, now: Instant, effects: &mut Vec<Effect<FetchedRecords>>) {
        let mut end_reached = false;
        // The divergence offset, between `Truncated` and the `Position` that follows it.
        let mut divergence = None;
        for effect in effects.drain(..) {
            match effect {
                Effect::Granted(grant) => {
                    // The planner must receive messages in the order in which the machine produced
                    // them. So the read replica changes collected so far are sent before this
                    // grant.
                    self.outbox.send_redirects(&self.neighbours);
                    let Some(abandoned) = &self.abandoned else {
                        continue;
                    };
                    let mut ticket =
                        Ticket::sharing(grant.ticket, abandoned, self.attachment.take());
                    ticket.attachment().transfer = self.machine.transfer(&grant);
                    self.neighbours.granted.do_send(Granted { grant, ticket });
                }
                Effect::Assignment { added, removed } => self.reassign(now, added, removed),
                Effect::Answer(id, lease) => self.answer(now, id, lease.items),
                Effect::Lookup(lookup) => self.outbox.lookups.push(lookup),
                Effect::LookupCommitted(lookup) => self.outbox.committed.push(lookup),
                Effect::RefreshMetadata(name, rejecting) => {
                    self.neighbours
                        .metadata_stale
                        .do_send(MetadataStale(name, rejecting));
                }
                Effect::ReadReply(ticket) => self.decide(ticket, true),
                Effect::DiscardReply(ticket) => {
                    warn!(
                        ?ticket,
                        "discarding a Fetch response that waited half of request.timeout.ms for memory; raise \
                         buffer.memory or poll faster"
                    );
                    self.decide(ticket, false);
                }
                Effect::Changed => self.shared.notify(),
                Effect::Position {
                    partition,
                    data_epoch,
                    offset,
                    leader_epoch,
                } => {
                    let to = NewPosition {
                        data_epoch,
                        offset,
                        leader_epoch,
                        divergence: divergence.take(),
                    };
                    self.position(partition, to);
                }
                Effect::Paused(partition, paused) => {
                    if let Some(state) = self.state(partition) {
                        state.set_paused(paused);
                        end_reached |= self.check_end(state);
                    }
                }
                Effect::Watermarks {
                    partition,
                    high_watermark,
                    last_stable_offset,
                    log_start_offset,
                } => {
                    if let Some(state) = self.state(partition) {
                        state.set_watermarks(
                            now,
                            high_watermark,
                            last_stable_offset,
                            log_start_offset,
                        );
                        end_reached |= self.check_end(state);
                    }
                }
                Effect::ReadFrom(partition, replica) => {
                    debug!(?partition, ?replica, "read replica changed");
                    if let Some(state) = self.state(partition) {
                        state.set_read_replica(replica);
                    }
                    self.outbox.redirects.push((partition, replica));
                }
                Effect::Truncated { name, offset, end } => {
                    divergence = end;
                    warn!(
                        partition = %name,
                        position = offset,
                        common_end = end.map(|end| end.offset),
                        "the log was truncated below the position, and the leader lost records that were already read; \
                         resuming at the divergence offset or, if it is unknown, at the log start, unless a seek \
                         has chosen another position"
                    );
                }
                Effect::Reset {
                    name,
                    rejected,
                    log_start,
                } => log_reset(&name, rejected, log_start),
                Effect::StartedAtOldest {
                    name,
                    offset,
                    high_watermark,
                } => {
                    let records = high_watermark.abs_diff(offset);
                    info!(partition = %name, offset, records, "the partition has no committed offset; starting at its oldest record");
                }
                Effect::Troubled {
                    name,
                    error_code,
                    offset,
                } => {
                    warn!(partition = %name, offset, error_code, "Fetch failed: {}; retrying", ErrorCode(error_code));
                }
            }
        }
        self.outbox.send(&self.neighbours);
        if end_reached {
            self.machine.wake_reader(effects);
            self.perform(now, effects);
        }
    }

    fn check_end(&self, state: &Arc<PartitionState>) -> bool {
        self.ends.as_ref().is_some_and(|ends| ends.check(state))
    }

    fn reassign(
        &mut self,
        now: Instant,
        added: Vec<(PartitionId, TopicPartition)>,
        removed: Vec<PartitionId>,
    ) {
        let leaving = removed.iter().filter_map(|id| self.state(*id));
        self.shared.remember_offsets(now, leaving);
        for &id in &removed {
            if let Some(Some((_, state))) = self.states.get_mut(id.slot()).map(Option::take) {
                self.shared.remove(&state);
                self.awaited.remove(state.name());
            }
        }
        let mut topics = Cursor::new(&self.cluster.topics);
        for (id, name) in &added {
            let state = Arc::new(self.shared.partition(name.clone()));
            state.identify(&mut topics);
            self.shared.inherit_position(&state);
            self.shared.insert(Arc::clone(&state));
            if self.states.len() <= id.slot() {
                self.states.resize(id.slot() + 1, None);
            }
            self.states[id.slot()] = Some((*id, state));
        }
        if !removed.is_empty() {
            self.shared.reassigned(now);
        }
        debug!(
            added = added.len(),
            removed = removed.len(),
            "the assignment changed"
        );
        for neighbour in &self.neighbours.assignment {
            neighbour.do_send(AssignmentChanged {
                added: added.clone(),
                removed: removed.clone(),
            });
        }
    }

    fn state(&self, id: PartitionId) -> Option<&Arc<PartitionState>> {
        match self.states.get(id.slot()) {
            Some(Some((current, state))) if *current == id => Some(state),
            _ => None,
        }
    }

    fn answer(&mut self, now: Instant, id: TakeId, mut items: Vec<Item<FetchedRecords>>) {
        let Some(TakeResponder { reply, until }) = self.waiting.remove(&id) else {
            return;
        };
        if !items.is_empty() {
            self.expected_reader.answered(now, until);
        }
        let mut leased = self.shared.takes().spare_lease(items.len());
        let mut rest = items.drain(..);
        while let Some(item) = rest.next() {
            match item {
                Item::Data(mut completed) => {
                    let is_own = |item: &&Item<_>| matches!(item, Item::Data(next) if next.partition == completed.partition);
                    if let count @ 1.. = rest.as_slice().iter().take_while(is_own).count() {
                        completed.append(rest.by_ref().take(count), &self.memory);
                    }
                    if let Some(state) = self.state(completed.partition).cloned() {
                        leased.push(LeasedItem::Data { state, completed });
                    }
                }
                Item::Error(error) => {
                    if let Some(state) = self.shared.get(error.partition()) {
                        match error {
                            PartitionError::LogTruncated { .. } => state.note_truncation(),
                            PartitionError::CorruptMessage { .. }
                            | PartitionError::RecordTooLarge { .. }
                            | PartitionError::NoProgress { .. } => state.note_unreadable_batch(),
                            _ => {}
                        }
                        let epoch = state.offsets().data_epoch;
                        leased.push(LeasedItem::Error(LeasedError {
                            state,
                            epoch,
                            error,
                        }));
                    }
                }
            }
        }
        drop(rest);
        self.machine.spare_items.put(items);
        self.replies.send(reply, leased);
    }

    fn decide(&mut self, ticket: TicketId, keep: bool) {
        if let Some(session) = self.sessions.remove(&ticket) {
            session.do_send(MemoryDecision { ticket, keep });
        }
    }
}

fn log_reset(partition: &TopicPartition, position: i64, log_start: i64) {
    if log_start > position {
        warn!(%partition, position, log_start, "the broker has deleted the records from the position to the log start before they were processed; resuming at the log start");
    } else {
        warn!(%partition, position, log_start, "the position is not in the log (OFFSET_OUT_OF_RANGE); resuming at the log start");
    }
}

impl Actor for BufferActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let address = ctx.address();
        self.abandoned = Some(Arc::new(address.clone().recipient()));
        self.memory.set_wake(address.recipient());
        ctx.spawn(Countdown);
    }
}

impl Drop for BufferActor {
    fn drop(&mut self) {
        // The reader may have stored a take in the shared `TakeSlot` for this actor to collect.
        // Dropping that take closes its result channel, so that the reader does not wait for an
        // actor that has ended.
        self.shared.takes().end_event(None);
        self.vital.dropped(&self.machine);
    }
}

impl Handler<Reserve> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: Reserve, ctx: &mut Context<Self>) {
        let Reserve {
            node,
            lane,
            plan,
            candidates,
            refused,
        } = message;
        Self::handle(self, ctx, |machine, _, effects| {
            machine.reserve(node, lane, plan, candidates, refused, effects);
        });
    }
}

impl Handler<Withdraw> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: Withdraw, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, _, effects| {
            machine.withdraw(message.node, message.lane, effects);
        });
    }
}

impl Handler<MemoryReleased> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: MemoryReleased, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |_, _, _| {});
    }
}

impl Handler<Take> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: Take, ctx: &mut Context<Self>) {
        let request = self.admit(message);
        Self::handle(self, ctx, |machine, now, effects| {
            machine.take(now, request, effects);
        });
    }
}

impl Handler<Block> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: Block, ctx: &mut Context<Self>) {
        if let Some(state) = self.state(message.partition)
            && state.is_valid(message.epoch)
        {
            state.note_unreadable_batch();
        }
        Self::handle(self, ctx, |machine, _, effects| {
            machine.block(message.partition, message.epoch, effects);
        });
    }
}

impl Handler<ReaderGone> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: ReaderGone, ctx: &mut Context<Self>) {
        Self::handle(self, ctx, |machine, _, effects| {
            machine.reader_gone(effects)
        });
        self.waiting.clear();
    }
}

impl<M> Handler<Command<M>> for BufferActor
where
    Self: Handler<M>,
    M: Message + Send + 'static,
    M::Result: Send,
{
    type Result = ();

    fn handle(&mut self, command: Command<M>, ctx: &mut Context<Self>) {
        command.handle_by(self, ctx);
    }
}

impl Handler<Pause> for BufferActor {
    type Result = Result<(), NotAssigned>;

    fn handle(&mut self, message: Pause, ctx: &mut Context<Self>) -> Result<(), NotAssigned> {
        Self::handle(self, ctx, |machine, _, effects| {
            machine.pause(&message.partitions, message.paused, effects)
        })
    }
}

impl Handler<Stop> for BufferActor {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        self.waiting.clear();
        self.vital.stopped();
        ctx.stop();
    }
}
