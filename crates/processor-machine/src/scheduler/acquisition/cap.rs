//! Keeps half of a share group's slots from a partition whose calls hang.
//!
//! A poll cannot limit the records per partition, so one response can have a record for every slot. Those beyond half of the slots
//! wait until a call of their partition has succeeded. They still count as having their slots, so nothing more is acquired. If no
//! call succeeds within a [`TRIAL`] although another partition's calls are shorter, the other partitions get those slots instead.

use std::time::{Duration, Instant};

use super::{Partition, Route, Scheduler};
use crate::scheduler::Life;

const TRIAL: Duration = Duration::from_millis(500);
/// For how long a partition that has passed its trial needs no other, and one that has finished a record may have more.
const MEMORY: Duration = Duration::from_secs(30);
const MIN_SLOTS: usize = 8;

/// The calls that a partition may run.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Cap {
    #[default]
    Untried,
    Trial(usize),
    Hanging(usize),
    LiftedUntil(Instant),
}

impl<T> Partition<T> {
    #[inline]
    pub(in crate::scheduler) const fn is_capped(&self) -> bool {
        matches!(self.acquired.cap, Cap::Trial(calls) | Cap::Hanging(calls) if self.running - self.detached >= calls)
    }

    pub(super) const fn is_hanging(&self) -> bool {
        matches!(self.acquired.cap, Cap::Hanging(_)) && self.is_capped()
    }

    /// Begins a trial if the call that starts gives the partition half of the slots. Returns when to [`review`] it.
    pub(super) fn begin_trial(&mut self, route: &Route, now: Instant) -> Option<Instant> {
        let (slots, calls) = (route.max_concurrency(), self.running - self.detached + 1);
        let is_lifted = matches!(self.acquired.cap, Cap::LiftedUntil(until) if now < until);
        (slots >= MIN_SLOTS && 2 * calls >= slots && !is_lifted).then(|| {
            self.acquired.cap = Cap::Trial(calls);
            now + TRIAL
        })
    }

    pub(super) fn lift_cap(&mut self, now: Instant) {
        self.acquired.cap = Cap::LiftedUntil(now + MEMORY);
    }
}

/// Decides whether the partition that has a cap keeps it, if that is due.
pub(in crate::scheduler) fn review<T>(scheduler: &mut Scheduler<T>, now: Instant) -> Option<()> {
    let (capped, partitions) = (
        &mut scheduler.acquisition.as_mut()?.capped,
        &mut scheduler.partitions,
    );
    let (_, id) = capped.take_if(|(due, _)| *due <= now)?;
    let is_needed = partitions.iter().any(|(other, partition)| {
        let has_traffic = partition
            .assigned
            .last_finish
            .is_some_and(|(_, at)| now < at + MEMORY);
        other != id && has_traffic && partition.call_time < Some(TRIAL)
    });
    let partition = partitions.get_mut(id)?;
    match partition.acquired.cap {
        _ if partition.jobs == 0 => partition.acquired.cap = Cap::Untried,
        Cap::Trial(calls) | Cap::Hanging(calls) if is_needed && scheduler.life == Life::Running => {
            (partition.acquired.cap, *capped) = (Cap::Hanging(calls), Some((now + TRIAL, id)));
        }
        _ => partition.lift_cap(now),
    }
    scheduler.refresh(id);
    Some(())
}
