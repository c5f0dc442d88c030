//! Recomputes what the scheduler caches. The model test calls it after every step, to find a change
//! that lacks its `refresh`.

use std::collections::BTreeSet;

use super::Scheduler;
use crate::segments::Segments;
use crate::tracker::Tracker;

/// Lets tests measure and steer the scheduler. It is unrelated to the probes of an outage.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    /// How often a partition was examined.
    pub(crate) visits: u64,
    /// Lets a test with few partitions take the paths of a large assignment.
    pub(crate) poses_as_large: bool,
}

impl Probe {
    pub(super) const fn visit(&mut self) {
        self.visits += 1;
    }
}

pub(crate) fn check_invariants<T>(scheduler: &Scheduler<T>) {
    let partitions = || scheduler.partitions.iter();
    for (id, partition) in partitions() {
        let name = &partition.name;
        assert_eq!(scheduler.by_name.get(name), Some(&id));
        assert!(
            partition.pending >= partition.queue.len() + partition.running,
            "{name}: records"
        );
        assert!(
            partition.bytes == 0
                || partition.pending + partition.stage.count + partition.selections > 0,
            "{name}: bytes"
        );

        if let Some(own) = &scheduler.acquisition {
            assert!(partition.records() == 0 || own.occupied.key(id).is_some());
            assert_eq!(own.call_times.key(id), partition.call_time);
        }
        partition
            .stage
            .check(&partition.objects, partition.stored());
        let segments = partition.tracker().into_iter().flat_map(Tracker::all);
        segments.for_each(Segments::check);
        // What is derived from a partition's state waits for the end of its turn.
        if scheduler.route_of(id).long_turn.partition() == Some(id) {
            continue;
        }

        let fresh = partition.startable_fresh();
        assert_eq!(partition.counted_fresh, fresh, "{name}: ready records");
        let wait = partition.wait_with(fresh, scheduler.staging.wait());
        assert_eq!(
            partition.wait.is_none(),
            wait.is_none(),
            "{name}: {:?} is cached for {wait:?}",
            partition.wait
        );

        // An empty partition keeps its turn for the records that the next round brings.
        let has_claim = scheduler
            .route_of(id)
            .slot_claims
            .partitions()
            .any(|other| other == id);
        assert!(
            has_claim == wait.is_none() || partition.queue.len() == 0,
            "{name}: turn"
        );
    }
    for (index, route) in scheduler.routes.iter().enumerate() {
        let own = || {
            partitions()
                .map(|(_, found)| found)
                .filter(|found| found.route.0 == index)
        };
        assert_eq!(
            route.fresh,
            own().map(|found| found.counted_fresh).sum::<usize>(),
            "route {index}: ready records"
        );
        assert!(
            route.running <= own().map(|found| found.running).sum(),
            "route {index}: slots"
        );
    }
    let writes = partitions().map(|(_, found)| found.stage.writing);
    assert_eq!(scheduler.staging.awaited, writes.sum::<usize>());
    let delayed = partitions().filter_map(|(id, found)| Some((found.assigned.delay.until?, id)));
    assert_eq!(*scheduler.delays.waiting, BTreeSet::from_iter(delayed));
    assert_eq!(
        scheduler.budget.used(),
        partitions().map(|(_, found)| found.bytes).sum::<u64>()
    );
}
