//! Indexes a share group's partitions for [its polls](super). The scheduler keeps each partition that ever had a record,
//! so a scan of all would make every poll pay for the idle ones.

use std::collections::BTreeSet;
use std::time::Duration;

use slab::Slab;

use crate::scheduler::partition::Partition;

#[derive(Debug, Default)]
pub(super) struct Census {
    occupied: BTreeSet<usize>,
    call_times: BTreeSet<(Duration, usize)>,
}

/// What the [`Census`] has recorded of one partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counted {
    is_occupied: bool,
    call_time: Option<Duration>,
}

impl Counted {
    const fn of<T>(partition: &Partition<T>) -> Self {
        Self {
            is_occupied: partition.records() > 0,
            call_time: partition.call_time,
        }
    }
}

impl Census {
    pub(super) fn shortest_call_time(&self) -> Option<Duration> {
        self.call_times.first().map(|(time, _)| *time)
    }

    /// The partitions whose calls take at least `limit`.
    pub(super) fn slower_than(&self, limit: Duration) -> impl Iterator<Item = usize> {
        self.call_times.range((limit, 0)..).map(|(_, id)| *id)
    }

    pub(super) fn retain(&mut self, exists: impl Fn(usize) -> bool) {
        self.occupied.retain(|id| exists(*id));
        self.call_times.retain(|(_, id)| exists(*id));
    }

    /// The partitions with unfinished records. A revoked partition may still be listed, which only costs a visit.
    pub(super) fn occupied<'a, T>(
        &'a self,
        partitions: &'a Slab<Partition<T>>,
    ) -> impl Iterator<Item = &'a Partition<T>> {
        debug_assert!(partitions.iter().all(|(_, partition)| {
            let (counted, actual) = (partition.acquired.counted, Counted::of(partition));
            counted.is_occupied >= actual.is_occupied && counted.call_time == actual.call_time
        }));
        self.occupied.iter().map(|id| &partitions[*id])
    }

    pub(super) fn refresh<T>(&mut self, id: usize, partition: &mut Partition<T>) {
        let next = Counted::of(partition);
        let former = std::mem::replace(&mut partition.acquired.counted, next);
        match (former.is_occupied, next.is_occupied) {
            (false, true) => _ = self.occupied.insert(id),
            (true, false) => _ = self.occupied.remove(&id),
            _ => {}
        }
        if former.call_time != next.call_time {
            if let Some(time) = former.call_time {
                self.call_times.remove(&(time, id));
            }
            (self.call_times).extend(next.call_time.map(|time| (time, id)));
        }
    }
}

#[cfg(test)]
mod tests {
    use actor_kit::{Backoff, Jitter};
    use kafka_types::TopicPartition;

    use super::*;
    use crate::{Arrival, Limits, Outcome, RouteId, RouteLimits, Scheduler, Source, Tracker};

    fn share_group() -> Scheduler<()> {
        let limits = Limits {
            batch_size: 1,
            poll_records: 1,
            bytes: 1 << 20,
            rate: None,
            writes: None,
            is_bounded: false,
            source: Source::ShareGroup,
            binding_metadata: None,
        };
        let (base, max) = (Duration::from_secs(1), Duration::from_secs(1));
        let route = RouteLimits::new(8, Backoff { base, max });
        Scheduler::new(limits, [route], Jitter::new(1))
    }

    #[test]
    fn a_poll_visits_no_partition_whose_records_have_finished() {
        for count in [50, 500] {
            let (mut scheduler, now) = (share_group(), actor_kit::now());
            for partition in 0..count {
                let name = TopicPartition::new("jobs", partition);
                scheduler.assign([(name.clone(), RouteId::ONLY, Tracker::unordered())]);
                scheduler.admit(&name, [Arrival::new((), 0, None, None, 10)], now);
                assert_eq!(
                    scheduler
                        .acquisition
                        .as_ref()
                        .unwrap()
                        .census
                        .occupied
                        .len(),
                    1
                );
                assert_eq!(scheduler.vacancies(), 7);
                let work = scheduler.start(RouteId::ONLY, now).unwrap();
                let duration = Duration::from_millis(if partition == 7 { 900 } else { 1 });
                scheduler.settle(work, Outcome::Succeeded, now + duration);
            }
            assert_eq!(
                scheduler
                    .acquisition
                    .as_ref()
                    .unwrap()
                    .census
                    .occupied
                    .len(),
                0
            );
            let slow = scheduler.slow_partitions().unwrap();
            assert_eq!(slow.names, [TopicPartition::new("jobs", 7)]);
        }
    }
}
