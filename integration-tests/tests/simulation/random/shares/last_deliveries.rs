//! The rules for a record that a processor has acquired with its last delivery attempt:
//!
//! - The processor requests no other record until that record's first call has ended, for 30 s.
//! - A stop does not leave it without a call, unless it arrives after `drain_timeout`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::sync::Notify;

use super::super::world::World;
use super::queue::Place;

/// For how long a last delivery keeps other records away.
const ISOLATION: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
struct Process {
    /// The records that have had a call. A redelivery of one may only renew its lock.
    called: BTreeSet<Place>,
    /// When each last delivery arrived whose first call has not ended.
    isolated: BTreeMap<Place, Duration>,
}

#[derive(Default)]
pub(in super::super) struct LastDeliveries {
    /// The processes to which the rules apply.
    processes: Mutex<BTreeMap<usize, Process>>,
    arrival: Notify,
}

impl LastDeliveries {
    pub(super) fn watch(&self, process: usize) {
        self.processes
            .lock()
            .unwrap()
            .insert(process, Process::default());
    }

    fn with<T>(&self, process: usize, action: impl FnOnce(&mut Process) -> T) -> Option<T> {
        self.processes.lock().unwrap().get_mut(&process).map(action)
    }

    /// Completes when any process next reads a response with a last delivery.
    pub(super) async fn next_arrival(&self) {
        self.arrival.notified().await;
    }

    pub(super) fn received(&self, world: &World, process: usize, place: Place) {
        self.arrival.notify_waiters();
        self.with(process, |it| {
            if !it.called.contains(&place) {
                it.isolated.entry(place).or_insert(world.now());
            }
        });
    }

    /// Returns whether this is the first call for a last delivery.
    pub(super) fn call_started(&self, process: usize, place: Place) -> bool {
        let is_first = self.with(process, |it| {
            it.called.insert(place) && it.isolated.contains_key(&place)
        });
        is_first.unwrap_or(false)
    }

    pub(super) fn call_ended(&self, process: usize, place: Place) {
        self.with(process, |it| it.isolated.remove(&place));
    }

    /// Checks a ShareFetch that requests records.
    pub(super) fn check_request(&self, world: &World, process: usize) -> Result<()> {
        let now = world.now();
        let rule = self.with(process, |it| {
            for (place, &arrival) in &it.isolated {
                // A request at the instant of the arrival may have been decided before it.
                ensure!(
                    now == arrival || now >= arrival + ISOLATION,
                    "process {process} requests records at {now:?}, beside the last delivery of {place:?} from {arrival:?}"
                );
            }
            Ok(())
        });
        rule.unwrap_or(Ok(()))
    }

    /// Checks a processor that has stopped. Its `drain_timeout` has ended at `deadline`.
    pub(super) fn check_stop(&self, process: usize, deadline: Duration) -> Result<()> {
        let rule = self.with(process, |it| {
            for (place, &arrival) in &it.isolated {
                ensure!(
                    it.called.contains(place) || arrival >= deadline,
                    "process {process} stops without a call for the last delivery of {place:?} from {arrival:?}"
                );
            }
            Ok(())
        });
        rule.unwrap_or(Ok(()))
    }
}
