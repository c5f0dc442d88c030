//! Admits records into parcels, within the memory. It has no clock and does no I/O.
//!
//! A partition admits a record if it then holds no more than was free before, so a stalled one takes about half of the memory. A
//! topic's records whose partitions are not known yet count as one partition.

mod rounds;
mod waiters;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

use record_batch::encode::HEADER_BYTES;

pub(super) use self::waiters::Ticket;
use self::waiters::Waiters;
use super::results::{Results, Unreported};
use super::{Counts, Receipt, lock};
use crate::machine::{CallId, MAX_REQUEST_BYTES, Route, Sealed};
use crate::message::Records;
use crate::parcel::Parcel;
use crate::{Cause, IntakeConfig, ProducerConfig, View};

/// A parcel's memory is freed as a whole, and allocators serve this size without a system call.
const PARCEL_BYTES: usize = 64 << 10;
/// A parcel's records share the deadline of the first, so they expire at most this much too early.
const PARCEL_TIME: Duration = Duration::from_millis(10);
/// A parcel's entries in the intake and the writer, and its results.
const PARCEL_OVERHEAD: usize = 768;

/// Whether records are admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gate {
    Open,
    /// The producer is transactional, and has no transaction that can commit.
    Shut,
    Closed,
}

/// The parcel that a partition is filling.
struct Open {
    id: CallId,
    parcel: Parcel,
    results: Arc<Results>,
    opened: Instant,
    /// The wall clock at that time.
    wall: Duration,
    bytes: usize,
    cost: usize,
}

#[derive(Default)]
struct Lane {
    open: Option<Open>,
    held: usize,
    /// The bytes that need not wake the actor, and the round for which that holds.
    slack: (usize, u64),
}

#[derive(Default)]
struct Topic {
    count: Option<i32>,
    /// The partition for records without a key, and how many bytes of them the writer has yet to learn of.
    spread: (i32, usize),
    lanes: BTreeMap<Option<i32>, Lane>,
}

/// A sealed parcel that holds memory.
struct Live {
    route: Route,
    list: Weak<Records>,
    results: Arc<Results>,
    records: usize,
    unresolved: usize,
    cost: usize,
}

pub(crate) struct Intake {
    config: IntakeConfig,
    max_record: usize,
    gate: Gate,
    topics: BTreeMap<Arc<str>, Topic>,
    /// The partitions that have an open parcel.
    filling: Vec<Route>,
    sealed: Vec<Sealed>,
    live: BTreeMap<CallId, Live>,
    /// Parcels that have expired, but are still part of a batch in doubt.
    lingering: Vec<Live>,
    waiters: Waiters,
    held: usize,
    next_id: CallId,
    urgent_below: CallId,
    /// How often the actor has taken the parcels.
    round: u64,
    call: ActorCall,
    counts: Counts,
    pub(super) unreported: Arc<Mutex<Unreported>>,
    /// Once a transaction is ending, its own result reports its records' failures.
    tallies_failures: bool,
    pub(super) woken: Vec<Waker>,
}

/// Whether the actor knows that it has work here.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ActorCall {
    Needless,
    Due,
    Made,
}

impl Topic {
    /// The partition that the record needs; `Some(None)` while that is unknown, and `None` if any will do.
    fn required(&self, placement: crate::Placement, key: Option<&[u8]>) -> Option<Option<i32>> {
        let Some(count) = self.count else {
            return Some(None);
        };
        placement
            .partition(key, count)
            .map(|partition| (partition < count).then_some(partition))
    }
}

impl Intake {
    pub(super) fn new(config: &ProducerConfig) -> Self {
        Self {
            config: config.intake,
            max_record: config.max_request_size.min(MAX_REQUEST_BYTES),
            gate: Gate::Open,
            topics: BTreeMap::new(),
            filling: Vec::new(),
            sealed: Vec::new(),
            live: BTreeMap::new(),
            lingering: Vec::new(),
            waiters: Waiters::default(),
            held: 0,
            next_id: CallId(0),
            urgent_below: CallId(0),
            round: 0,
            call: ActorCall::Needless,
            counts: Counts::default(),
            unreported: Arc::new(Mutex::new(Unreported::new())),
            tallies_failures: true,
            woken: Vec::new(),
        }
    }

    /// Admits a record, unless its partition lacks memory or has a sender that began to wait before `ticket`. `wall` reads the time
    /// since 1970.
    pub(super) fn admit(
        &mut self,
        record: &View<'_>,
        ticket: Option<Ticket>,
        now: Instant,
        wall: fn() -> Duration,
    ) -> Result<Receipt, Cause> {
        let size = record.size();
        match self.gate {
            Gate::Closed => return Err(Cause::Closed),
            Gate::Shut => return Err(Cause::Aborted),
            Gate::Open if HEADER_BYTES + size > self.max_record => {
                return Err(Cause::TooLarge {
                    size: HEADER_BYTES + size,
                    limit: self.max_record,
                    key: "max.request.size",
                });
            }
            Gate::Open => {}
        }
        let topic = match self.topics.get_mut(record.topic) {
            Some(topic) => topic,
            None => self.topics.entry(Arc::clone(record.topic)).or_default(),
        };
        let required = topic.required(record.placement, record.key);
        let partition = required.unwrap_or(Some(topic.spread.0));
        let route = |partition| Route {
            topic: Arc::clone(record.topic),
            partition,
        };
        let lane = topic.lanes.entry(partition).or_default();
        let room = (self.config.memory - self.held).saturating_sub(lane.held);
        let current = lane.open.as_ref().filter(|open| {
            open.bytes + size <= PARCEL_BYTES
                && now.saturating_duration_since(open.opened) < PARCEL_TIME
        });
        let appended = current
            .map(|open| open.parcel.cost(record))
            .filter(|cost| *cost <= room);
        let cost = appended.unwrap_or_else(|| {
            PARCEL_OVERHEAD + Parcel::new(Arc::clone(record.topic)).cost(record)
        });
        if cost > self.config.memory {
            return Err(Cause::TooLarge {
                size: cost,
                limit: self.config.memory,
                key: "buffer.memory",
            });
        }
        if cost > room
            || self
                .waiters
                .has_earlier(|| route(required.flatten()), ticket)
        {
            self.hurry();
            return Err(Cause::Full);
        }

        if lane.open.is_none() {
            self.filling.push(route(partition));
        }
        let previous = lane.open.take_if(|_| appended.is_none());
        let open = lane.open.get_or_insert_with(|| {
            let id = self.next_id;
            self.next_id.0 += 1;
            Open {
                id,
                parcel: Parcel::new(Arc::clone(record.topic)),
                results: Results::new(id, &self.unreported),
                opened: now,
                wall: wall(),
                bytes: 0,
                cost: 0,
            }
        });
        let receipt = open.results.receipt(open.parcel.len());
        open.parcel.push(
            record,
            (open.wall + now.saturating_duration_since(open.opened)).as_millis() as i64,
        );
        open.bytes += size;
        open.cost += cost;
        lane.held += cost;
        self.held += cost;
        topic.spread.1 += required.map_or(size, |_| 0);
        lane.slack.0 = lane.slack.0.saturating_sub(size);
        if lane.slack.0 == 0 || lane.slack.1 != self.round {
            self.call_actor();
        }
        if let Some(previous) = previous {
            self.seal(route(partition), previous);
        }
        Ok(receipt)
    }

    fn seal(&mut self, route: Route, open: Open) {
        let Open {
            id,
            parcel,
            results,
            opened,
            bytes,
            cost,
            ..
        } = open;
        let (records, list) = (parcel.len(), Arc::new(Records::Parcel(parcel)));
        self.live.insert(
            id,
            Live {
                route: route.clone(),
                list: Arc::downgrade(&list),
                results,
                records,
                unresolved: records,
                cost,
            },
        );
        self.sealed.push(Sealed {
            call: id,
            route,
            list,
            bytes,
            opened,
        });
    }

    fn seal_all(&mut self) {
        for route in std::mem::take(&mut self.filling) {
            if let Some(open) = self.lane(&route).and_then(|lane| lane.open.take()) {
                self.seal(route, open);
            }
        }
    }

    fn lane(&mut self, route: &Route) -> Option<&mut Lane> {
        self.topics
            .get_mut(&route.topic)?
            .lanes
            .get_mut(&route.partition)
    }

    /// Ends the linger of all records so far.
    pub(crate) fn hurry(&mut self) {
        if std::mem::replace(&mut self.urgent_below, self.next_id) != self.next_id {
            self.call_actor();
        }
    }

    /// Returns the parcel that follows all records so far. The caller holds a mark there.
    pub(super) fn begin_flush(&mut self) -> CallId {
        self.seal_all();
        self.hurry();
        lock(&self.unreported).hold(self.next_id)
    }

    /// A closed gate stays closed.
    pub(crate) fn set_gate(&mut self, gate: Gate) {
        if ![gate, Gate::Closed].contains(&self.gate) {
            self.gate = gate;
            self.waiters.wake_all(&mut self.woken);
        }
    }

    pub(crate) fn tally_failures(&mut self, is_on: bool) {
        self.tallies_failures = is_on;
        lock(&self.unreported).clear();
    }

    fn call_actor(&mut self) {
        self.call = self.call.max(ActorCall::Due);
    }

    /// Whether the caller must wake the actor.
    pub(super) fn take_call(&mut self) -> bool {
        let is_due = self.call == ActorCall::Due;
        if is_due {
            self.call = ActorCall::Made;
        }
        is_due
    }
}
