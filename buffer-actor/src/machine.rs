//! The buffer's state machine. It decides which partitions each Fetch request contains, tracks the
//! fetch positions and the memory budget, and leases completed fetches to the reader. It has no
//! clock and does no I/O.
//!
//! The planner *offers* an idle lane (a fetch connection), and the machine *grants* a request for
//! it, at once or during a later input. The same step gives the request *custody* of its
//! partitions, so at most one request is in flight per partition and epoch (I1). `docs/glossary.md`
//! has these terms, and `ARCHITECTURE.md` the invariants.
//!
//! # Inputs
//!
//! Each input is a method of [`BufferMachine`]. Those that can have effects append them to a list.
//!
//! - From the planner: `reserve`, `withdraw` and `leaders_changed`.
//! - From the lanes: `truncated`, `done` and `need_more`.
//! - From the reader: `take`, `block` and `reader_gone`.
//! - From the application or the coordinator: `assign`, `pause`, `seek`, `seek_back`,
//!   `seek_behind`, `seek_to` and `skip_to`.
//! - From the metadata actor or the coordinator: `position_found`, `validated`, `committed_found`,
//!   `topic_id_changed`, `cluster_changed`, `report_error` and `wake_reader`.
//! - From the memory pool: `charge` and `release`.
//! - From the timer: `timeout`.
//!
//! # Effects
//!
//! An [`Effect`] is a message for another actor, a response or notification for the reader, an
//! update of the shared partition state, or an event to log. An offer that cannot be granted has no
//! effect: it stands until it is granted, replaced or withdrawn (I8). Each take gets one
//! [`Effect::Answer`], unless the reader is gone first.
//!
//! # The caller must
//!
//! - Perform the effects in order. For example, a seek's [`Effect::Position`] must be published
//!   before [`Effect::Changed`] makes the reader check its records (I6).
//! - End every grant with `done`, even if its request was never sent (I4). Until then, its lane
//!   gets no other grant (I2).
//! - Call `release` for the bytes passed to `done` and `charge` when they are dropped. Do so
//!   promptly while [`BufferMachine::waits_for_memory`] is true.
//! - Retry each lookup until it succeeds or is obsolete, and return the result with the lookup's
//!   epoch. The machine does not time lookups or Fetch requests out.
//! - Offer a new list of candidates after `leaders_changed` and [`Effect::ReadFrom`]. Until then,
//!   the partition is not fetched.
//! - Read [`BufferMachine::poll_timeout`] after each input, and call [`BufferMachine::timeout`] at
//!   that time.

/// Evaluates to true if a test has injected the named fault into the state machine. It is always
/// false without the feature `mutants`.
#[cfg(feature = "mutants")]
macro_rules! mutated {
    ($machine:expr, $fault:ident) => {
        $machine.mutant == Some($crate::machine::Mutant::$fault)
    };
}
#[cfg(not(feature = "mutants"))]
macro_rules! mutated {
    ($machine:expr, $fault:ident) => {
        false
    };
}

mod assign;
mod budget;
mod cluster;
mod done;
mod invariants;
mod memory;
#[cfg(feature = "mutants")]
mod mutant;
mod partition;
mod partitions;
mod passed_over;
mod quick;
mod quick_view;
mod replica;
mod report;
mod reserve;
mod reset;
mod room;
mod seek;
mod session_view;
mod sizing;
mod skip;
mod small_fetches;
mod start;
mod take;
#[cfg(test)]
pub(crate) mod tests;
mod unasked;
mod validate;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

pub use crate::fetch_sizes::TruncatedBatch;
pub use invariants::{Reason, Violation};
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use report::{FetchFailures, FetchReport};
pub use unasked::Unasked;

use actor_kit::{Derived, Jitter, Spare, earlier, shared_retry_time};
use kafka_types::NodeId;

use self::budget::Budget;
use self::memory::MemoryQueue;
use self::partition::{Custody, Partition, Position, Readiness, Validity};
use self::partitions::Partitions;
use self::passed_over::PassedOver;
use self::reserve::Node;
use self::room::Room;
use self::take::Reader;
use crate::error::PartitionError;
use crate::fetch_sizes::FetchSizes;
use crate::ids::{FetchEpoch, Lane, PartitionId, TicketId};
use crate::model::{Ask, BufferConfig, Completed, Effect, Item, MaxWait, Origin};
use crate::small_map::SmallMap;

/// The machine's effects, in the order in which to perform them. `D` is the type of the records,
/// which the machine never inspects.
pub type Effects<D> = Vec<Effect<D>>;

/// The error for a call that names a partition which is not assigned to this consumer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not assigned to this consumer; assign it first")]
pub struct NotAssigned(pub TopicPartition);

/// A granted request that has not ended yet.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Ticket {
    node: NodeId,
    lane: Lane,
    reserved: u64,
    /// The partitions in the request.
    asks: Arc<Vec<Ask>>,
    max_wait: MaxWait,
    /// The request's byte limit, kept for error messages and retries.
    max_bytes: u32,
    /// The size of this request's response, and the number of partitions for which it has records.
    /// Both are 0 until the response arrives.
    origin: Origin,
    /// The large batches that the response has truncated.
    truncated: Vec<TruncatedBatch>,
}

impl Ticket {
    /// The partitions that the request fetches, without the parked ones. The request may have lost
    /// custody of some of them since the grant, for example by a seek.
    fn asked(&self) -> impl Iterator<Item = &Ask> {
        self.asks.iter().filter(|ask| !ask.parked)
    }
}

/// Cumulative counters of the machine's events. They never decrease.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct BufferCounters {
    /// Responses that were discarded because they waited too long for memory.
    pub discarded_replies: u64,
    /// Responses that were read although the budget was full.
    pub overdrawn_replies: u64,
    /// Completed fetches of paused partitions that were evicted to free memory for other
    /// partitions.
    pub dropped_paused: u64,
    /// The number of times that a partition's part of a Fetch response was ignored as stale, for
    /// example because of a seek or a leader change while the request was in flight.
    pub stale_replies: u64,
    /// The offsets that resets have passed, because the broker had deleted them.
    pub deleted_offsets: u64,
}

/// The minimum backoff before the error "no position, and `auto.offset.reset` is `none`" is
/// reported again. Only a timer repeats that error, with no request in between, so a configured
/// backoff of 0 would put the actor in a busy loop.
const MIN_BACKOFF: Duration = Duration::from_millis(1);

/// The buffer's state machine. See the [module's documentation](self) for its contract.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BufferMachine<D> {
    config: BufferConfig,
    start_mode: start::StartMode,
    pub(crate) sizes: FetchSizes,

    partitions: Partitions<D>,
    nodes: SmallMap<NodeId, Node>,
    /// The nodes with an idle lane for which the machine is about to try to grant a request, the
    /// longest-waiting node last. It is empty between events, and is a field only to reuse the
    /// allocation.
    due: Vec<(u64, NodeId)>,
    /// The partitions that lane 2 is examining. Like `due`, it is a field only to reuse the
    /// allocation.
    examined: Derived<Vec<PartitionId>>,
    /// The shell may return the vectors of leases and grants here.
    pub(crate) spare_items: Spare<Item<D>>,
    pub(crate) spare_changes: Spare<Ask>,
    tickets: SmallMap<TicketId, Ticket>,
    budget: Budget,
    memory_queue: MemoryQueue,
    /// The Fetch requests to repeat because their responses were discarded for lack of memory,
    /// oldest first.
    rooms: Vec<Room>,
    /// Partitions for which a Fetch response contained no records although the broker has some: at
    /// most one per node, oldest first.
    passed_over: Vec<PassedOver>,
    reader: Reader,
    /// Partitions that have records or an error for the reader, the least recently served first.
    ready: VecDeque<PartitionId>,
    /// When the backoff of each failing partition ends.
    backoffs: BTreeSet<(Instant, PartitionId)>,
    /// When each preferred read replica expires.
    replicas: BTreeSet<(Instant, PartitionId)>,
    /// Partitions whose leader's log was truncated below their position. Each is fetched again only
    /// after the application has received its buffered records.
    diverged: BTreeSet<PartitionId>,
    /// The last error reported for each partition, keyed by the partition's table index, until a
    /// Fetch response has no error for it. It serves diagnosis only.
    last_errors: Derived<BTreeMap<usize, (FetchEpoch, PartitionError)>>,
    jitter: Jitter,
    queued_bytes: u64,
    leased_bytes: u64,
    last_epoch: u64,
    last_ticket: u64,
    /// A counter that rises each time a partition receives records in a Fetch response. The
    /// partition stores the current value, so that later requests can list the least recently
    /// served partitions first.
    replies: u64,
    counters: BufferCounters,
    /// The evicted bytes that later responses have not yet made up for. Only the processor's pauses
    /// depend on it.
    eviction_debt: Derived<u64>,
    /// Whether `isolation.level` is `read_committed`.
    pub(crate) reads_committed: bool,
    #[cfg(feature = "mutants")]
    mutant: Option<Mutant>,
}

impl<D> BufferMachine<D> {
    /// Creates a buffer without partitions. `seed` only seeds the backoff jitter.
    pub fn new(config: BufferConfig, seed: u64) -> Self {
        Self {
            budget: Budget::new(config.buffer_memory),
            start_mode: start::StartMode::AtOnce,
            sizes: FetchSizes::new(&config),
            config,
            partitions: Partitions::new(),
            nodes: SmallMap::new(),
            due: Vec::new(),
            examined: Derived::default(),
            spare_items: Spare::new(),
            spare_changes: Spare::new(),
            tickets: SmallMap::new(),
            memory_queue: MemoryQueue::default(),
            rooms: Vec::new(),
            passed_over: Vec::new(),
            reader: Reader::default(),
            ready: VecDeque::new(),
            backoffs: BTreeSet::new(),
            replicas: BTreeSet::new(),
            diverged: BTreeSet::new(),
            last_errors: Derived::default(),
            jitter: Jitter::new(seed),
            queued_bytes: 0,
            leased_bytes: 0,
            last_epoch: 0,
            last_ticket: 0,
            replies: 0,
            counters: BufferCounters::default(),
            eviction_debt: Derived(0),
            reads_committed: false,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// Creates the buffer that the actor runs, and that the explorer therefore checks. Its caller
    /// must also report each response to [`measured`](Self::measured), and join the consecutive
    /// fetches of a partition in a lease.
    #[doc(hidden)]
    pub fn for_actor(config: BufferConfig, seed: u64) -> Self {
        let mut machine = Self::new(config, seed);
        machine.sizes.measure_links();
        machine.join_small_fetches();
        machine
    }

    /// Injects a fault into the machine. Only tests use this.
    #[cfg(feature = "mutants")]
    pub const fn mutate(&mut self, mutant: Mutant) {
        self.mutant = Some(mutant);
    }

    /// The machine's cumulative counters.
    pub const fn counters(&self) -> BufferCounters {
        self.counters
    }

    /// Bytes of the budget that are reserved for requests in flight.
    pub fn memory_reserved(&self) -> u64 {
        self.budget.reserved()
    }

    /// Bytes of the budget in use: reserved, buffered, leased, or held by the application.
    pub fn memory_used(&self) -> u64 {
        self.budget.used()
    }

    /// The name of an assigned partition.
    pub fn name(&self, id: PartitionId) -> Option<&TopicPartition> {
        self.partitions.get(id).map(|partition| &partition.name)
    }

    /// The assigned partitions, in the order of their indexes in the partition table.
    pub fn assignment(&self) -> impl Iterator<Item = (PartitionId, &TopicPartition)> {
        self.partitions
            .iter()
            .map(|(id, partition)| (id, &partition.name))
    }

    /// Pauses or resumes partitions. A pause can cause a Fetch request to be granted: lane 1 sends
    /// no request while a partition in its fetch session is at its prefetch limit, and a paused
    /// partition leaves the session (I8).
    ///
    /// # Errors
    /// One of the partitions is not assigned. Nothing is changed in that case.
    pub fn pause<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a TopicPartition>,
        paused: bool,
        effects: &mut Effects<D>,
    ) -> Result<(), NotAssigned> {
        let mut ids = Vec::new();
        for name in names {
            ids.push(
                self.partitions
                    .find(name)
                    .ok_or_else(|| NotAssigned(name.clone()))?,
            );
        }
        let mut changed = false;
        let mut repeats_error = false;
        let mut resumes_records = false;
        for id in ids {
            let Some(partition) = self.partitions.set_paused(id, paused) else {
                continue;
            };
            partition.size.paused();
            partition.withdraw_transient_error();
            resumes_records |= partition.listed && !paused;
            repeats_error |= partition.blocked && !paused;
            partition.eager = !paused && !mutated!(self, ResumeIsNoEvent);
            changed = true;
            effects.push(Effect::Paused(id, paused));
            if !(paused && mutated!(self, PauseLooksNotAgain)) {
                self.check_partition(id);
            }
        }
        if changed {
            if resumes_records {
                self.notice_change(effects);
            } else {
                self.notice_withdrawal(effects);
            }
            // If a resumed partition is stopped at a corrupt batch, `poll` must return the decoding
            // error again. The reader, not the buffer, stores that error, so the reader's waiting
            // take is ended.
            if repeats_error {
                self.wake_reader(effects);
            }
            self.settle(effects);
        }
        Ok(())
    }

    /// Stops fetching a partition until the application seeks, because the reader failed to decode
    /// one of its batches.
    pub fn block(&mut self, id: PartitionId, data_epoch: FetchEpoch, effects: &mut Effects<D>) {
        let epoch = self.next_epoch();
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        if partition.data_epoch > data_epoch {
            return;
        }
        partition.blocked = true;
        partition.queue.clear();
        self.queued_bytes -= std::mem::take(&mut partition.queued_bytes);
        // After the decoding error, the reader discards its remaining records of the partition.
        // They stop counting as leased now; otherwise other requests could wait for their memory
        // until the application seeks.
        self.leased_bytes -= std::mem::take(&mut partition.leased_bytes);
        // A request in flight fetches offsets after the undecodable batch. The new fetch epoch
        // makes the buffer ignore its response for this partition.
        partition.epoch = epoch;
        partition.release();
        self.check_partition(id);
        self.settle(effects);
    }

    /// When [`timeout`](Self::timeout) must be called next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let backoff = self.backoffs.first().map(|&(at, _)| at);
        let replica = self.replicas.first().map(|&(at, _)| at);
        let waits = earlier(self.memory_queue.deadline(), self.reader.deadline());
        let waits = earlier(waits, self.sizes.poll_timeout());
        earlier(earlier(backoff, replica), waits)
    }

    /// Handles the deadlines that have passed: backoffs, preferred replicas, responses that wait
    /// for memory, and the reader's take.
    pub fn timeout(&mut self, now: Instant, effects: &mut Effects<D>) {
        self.end_enlargement(now);
        while let Some(&(at, id)) = self.backoffs.first()
            && at <= now
        {
            self.backoffs.pop_first();
            let Some(partition) = self.partitions.get_mut(id) else {
                continue;
            };
            partition.backoff_until = None;
            partition.eager = true;
            if partition.position == Position::Missing {
                let error = PartitionError::NoOffsetForPartition {
                    partition: partition.name.clone(),
                };
                self.report(id, error);
                self.notice_data(now, id, effects);
                self.back_off(now, id, BackoffKind::Maximum);
            } else if matches!(partition.validity, Validity::Diverged(_)) {
                self.validate(id, effects);
            }
            self.check_partition(id);
        }
        self.end_replicas(now, effects);
        self.discard_overdue(now, effects);
        self.reader_timeout(now, effects);
        self.settle(effects);
    }

    /// Queues an error for the application, unless the partition's queue already contains one.
    fn report(&mut self, id: PartitionId, error: PartitionError) {
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        self.last_errors
            .insert(id.slot(), (partition.epoch, error.clone()));
        if partition
            .queue
            .iter()
            .any(|item| matches!(item, Item::Error(_)))
        {
            return;
        }
        partition.has_transient_error = matches!(
            error,
            PartitionError::FetchFailed { .. }
                | PartitionError::LeaderUnavailable { .. }
                | PartitionError::LookupFailed { .. }
                | PartitionError::UnknownPartition { .. }
        );
        partition.queue.push_back(Item::Error(error));
        self.list(id);
    }

    fn list(&mut self, id: PartitionId) {
        if let Some(partition) = self.partitions.get_mut(id)
            && !partition.listed
        {
            partition.listed = true;
            self.ready.push_back(id);
        }
    }

    fn back_off(&mut self, now: Instant, id: PartitionId, kind: BackoffKind) {
        let random = self.jitter.next();
        self.end_backoff(id);
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        let delay = |random| match kind {
            BackoffKind::Exponential => self.config.retry.delay(partition.failures, random),
            BackoffKind::Maximum => self.config.retry.longest(random),
        };
        let until = shared_retry_time(now, delay, random, |from| {
            let mut retries = self.backoffs.range((from, PartitionId::new(0, 0))..);
            retries.next().map(|&(at, _)| at)
        });
        partition.failures = partition.failures.saturating_add(1);
        partition.is_recovering = true;
        partition.eager = false;
        let shortest = match partition.position {
            Position::Missing => MIN_BACKOFF,
            _ => Duration::ZERO,
        };
        let until = until.max(now + shortest);
        partition.backoff_until = Some(until);
        self.backoffs.insert((until, id));
    }

    fn end_backoff(&mut self, id: PartitionId) {
        if let Some(partition) = self.partitions.get_mut(id)
            && let Some(until) = partition.backoff_until.take()
        {
            self.backoffs.remove(&(until, id));
        }
    }

    const fn next_epoch(&mut self) -> FetchEpoch {
        self.last_epoch += 1;
        FetchEpoch(self.last_epoch)
    }

    /// The request in flight that has custody of the partition, and may therefore advance its
    /// position.
    fn holder(&self, partition: &Partition<D>) -> Option<TicketId> {
        match partition.custody {
            Custody::Free => None,
            Custody::Request(ticket) => Some(ticket),
            Custody::Session(node) => self.nodes.get(&node)?.ticket(Lane::Session),
        }
    }

    fn readiness(&self, partition: &Partition<D>) -> Readiness {
        partition.readiness(self.holder(partition))
    }
}

/// Selects how long a partition's backoff lasts after an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BackoffKind {
    /// The backoff starts at `retry.backoff.ms` and doubles with each failure. It is used for
    /// errors that usually end soon, such as NOT_LEADER_OR_FOLLOWER.
    Exponential,
    /// The backoff is always `retry.backoff.max.ms`. It is used for errors that are unlikely to end
    /// soon, such as TOPIC_AUTHORIZATION_FAILED.
    Maximum,
}

fn completed_bytes<D>(item: &Item<D>) -> u64 {
    match item {
        Item::Data(Completed { bytes, .. }) => u64::from(*bytes),
        Item::Error(_) => 0,
    }
}
