//! The rule that a processor acquires records only for its free slots: the records that its open
//! ShareFetch requests may bring, and its running calls, together never exceed its `concurrency`.
//!
//! A call counts only if it has begun when its record arrived. A retry, or a record that has waited
//! for its partition's share of the slots, may rightly take a slot that a request has counted on.
//! A request counts until it is overdue, because a frozen broker must not keep the slots.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::super::world::World;
use super::queue::Place;

/// How long after its wait a response is overdue.
const GRACE: Duration = Duration::from_millis(500);

/// A ShareFetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    records: usize,
    overdue_at: Duration,
}

impl Request {
    pub(super) fn new(world: &World, records: usize, wait: Duration) -> Self {
        Self {
            records,
            overdue_at: world.now() + wait + GRACE,
        }
    }

    fn is_awaited(&self, world: &World) -> bool {
        world.now() < self.overdue_at
    }
}

#[derive(Debug, Default)]
struct Process {
    slots: usize,
    requests: Vec<Request>,
    running: usize,
    /// When each record arrived that has had no call since.
    arrivals: BTreeMap<Place, Duration>,
}

impl Process {
    fn check(&self, world: &World, id: usize) -> Result<()> {
        let awaited = self.requests.iter().filter(|it| it.is_awaited(world));
        let requested: usize = awaited.map(|it| it.records).sum();
        ensure!(
            requested + self.running <= self.slots,
            "process {id} requests {requested} records beside {} calls at {:?}, but has {} slots",
            self.running,
            world.now(),
            self.slots,
        );
        Ok(())
    }
}

/// The processes to which the rule applies.
#[derive(Default)]
pub(in super::super) struct Slots(Mutex<BTreeMap<usize, Process>>);

/// A call that counts, until it is dropped.
pub(super) struct Call<'a> {
    slots: &'a Slots,
    process: usize,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.slots.with(self.process, |it| it.running -= 1);
    }
}

impl Slots {
    pub(super) fn watch(&self, process: usize, slots: usize) {
        let watched = Process {
            slots,
            ..Process::default()
        };
        self.0.lock().unwrap().insert(process, watched);
    }

    fn with<T>(&self, process: usize, action: impl FnOnce(&mut Process) -> T) -> Option<T> {
        self.0.lock().unwrap().get_mut(&process).map(action)
    }

    pub(super) fn request_sent(&self, world: &World, process: usize, request: Request) {
        self.with(process, |it| {
            it.requests.push(request);
            world.check(it.check(world, process));
        });
    }

    pub(super) fn request_ended(&self, process: usize, request: Request) {
        self.with(process, |it| {
            let index = it.requests.iter().position(|open| *open == request);
            it.requests.swap_remove(index.unwrap());
        });
    }

    pub(super) fn received(&self, world: &World, process: usize, request: Request, place: Place) {
        if request.is_awaited(world) {
            self.with(process, |it| it.arrivals.insert(place, world.now()));
        }
    }

    pub(super) fn start_call(
        &self,
        world: &World,
        process: usize,
        place: Place,
    ) -> Option<Call<'_>> {
        let arrival = self.with(process, |it| it.arrivals.remove(&place))??;
        if arrival < world.now() {
            return None;
        }
        self.with(process, |it| {
            it.running += 1;
            world.check(it.check(world, process));
        });
        Some(Call {
            slots: self,
            process,
        })
    }
}
