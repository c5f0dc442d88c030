//! Takes assigned partitions over from their last commit.

use std::collections::BTreeSet;
use std::time::Duration;

use buffer_actor::TakenOver;
use processor_machine::{Checkpoint, Finished, Position, RouteId, Tracker};
use tokio::time::sleep;
use tracing::warn;

use crate::processor::commit::{self, Stored};
use crate::processor::model::{Assignment, EntryPoint, ProcessorError};
use crate::processor::shared::Shared;
use crate::{OffsetAndMetadata, TopicPartition};

/// For how long partitions wait for the commits of the others that were assigned with them.
const PATIENCE: Duration = Duration::from_secs(1);

/// A partition whose commit has been read.
struct Restored {
    name: TopicPartition,
    route: RouteId,
    committed: Option<OffsetAndMetadata>,
    tracker: Tracker,
}

pub(super) async fn take_over(shared: &Shared, partitions: &[TopicPartition]) {
    // A former owner's open transaction delays only its own partition, unless the application's listener must be called for all.
    let (mut pending, is_separate) = (partitions.to_vec(), !shared.settings.has_listener);
    while !pending.is_empty() {
        let next = async {
            let stable = tokio::select! {
                biased;
                stored = commit::restore(shared, &pending) => return (pending.clone(), stored),
                stable = some_with_positions(shared, &pending), if is_separate => stable,
            };
            let stored = commit::restore(shared, &stable).await;
            (stable, stored)
        };
        let (taken, stored) = tokio::select! {
            biased;
            _ = shared.stopping.wait() => return,
            next = next => next,
        };
        match stored {
            Ok(stored) => adopt(shared, &taken, stored),
            Err(error) => return shared.fail(error),
        }
        let taken = BTreeSet::from_iter(taken);
        pending.retain(|partition| !taken.contains(partition));
    }
}

/// Waits until the consumer has a position for some of the partitions but not for all, which shows that their offsets are stable.
async fn some_with_positions(
    shared: &Shared,
    partitions: &[TopicPartition],
) -> Vec<TopicPartition> {
    let has_position = |name: &&TopicPartition| {
        (shared.consumer.ports.shared.get(name))
            .is_some_and(|state| state.offsets().given.is_some())
    };
    loop {
        sleep(PATIENCE).await;
        let stable = Vec::from_iter(partitions.iter().filter(has_position).cloned());
        if (1..partitions.len()).contains(&stable.len()) {
            return stable;
        }
    }
}

fn adopt(shared: &Shared, partitions: &[TopicPartition], mut stored: Stored) {
    let routes = partitions
        .iter()
        .map(|name| match shared.settings.entry_point {
            EntryPoint::Routes => shared.settings.route_for(name.topic()),
            // A single handler also gets the topics to which the application has subscribed the consumer itself.
            _ => Some(RouteId::ONLY),
        });
    let Some(routes) = routes.collect::<Option<Vec<_>>>() else {
        const RULE: &str = "the group assigned a topic that matches no route; use patterns that mean the same in RE2 and in Rust";
        return shared.fail(ProcessorError::InvalidSetting(RULE));
    };
    let restored = partitions.iter().zip(routes).map(|(name, route)| {
        let has_deadline = shared.settings.policy_of(route).retry_for.is_some();
        let committed = stored.remove(name).flatten();
        let tracker = match &committed {
            Some(next) => restore(name, next, has_deadline),
            None => Tracker::default(),
        };
        Restored {
            name: name.clone(),
            route,
            committed,
            tracker,
        }
    });
    let restored = Vec::from_iter(restored);
    report_read_ahead(shared, &restored);
    assign(shared, restored);
}

/// Lets the buffer reset those of the partitions whose committed offsets are out of range.
fn report_read_ahead(shared: &Shared, partitions: &[Restored]) {
    let ends = partitions.iter().map(|partition| {
        let end = partition.tracker.read_ahead().map(|offsets| offsets.end);
        (partition.name.clone(), end)
    });
    shared
        .consumer
        .ports
        .buffer
        .do_send(TakenOver(ends.collect()));
}

/// Lets the scheduler take the records of these partitions.
fn assign(shared: &Shared, partitions: Vec<Restored>) {
    let names = Vec::from_iter(partitions.iter().map(|it| it.name.clone()));
    let times =
        (shared.settings.has_delay()).then(|| (shared.settings.wall_time(), actor_kit::now()));
    shared.with(|state| {
        if shared.stopping.initialized() {
            return;
        }
        state.takeovers += 1;
        let (mut added, mut stored) = (Vec::new(), Stored::new());
        for partition in partitions {
            let Restored {
                name,
                route,
                tracker,
                ..
            } = partition;
            if tracker.read_ahead().is_some() {
                state.commits.unchecked.insert(name.clone());
            }
            let assignment = Assignment::new(name.clone(), route);
            state.assignments.insert(name.clone(), assignment);
            stored.insert(name.clone(), partition.committed);
            added.push((name, route, tracker));
        }
        let scheduler = &mut state.scheduler;
        scheduler.assign(added);
        for (name, next) in &stored {
            if let Some((next, (wall, now))) = next.as_ref().zip(times) {
                scheduler.restore_delay(name, next.offset, &next.metadata, now, wall);
            }
        }
        commit::restored(shared, state, stored);
    });
    shared.assigned_changed.notify_one();
    // The scheduler starts with no partition paused, whereas the consumer may keep a pause through a rebalance.
    drop(shared.consumer.resume(&names));
}

fn restore(
    partition: &TopicPartition,
    committed: &OffsetAndMetadata,
    has_deadline: bool,
) -> Tracker {
    let offset = committed.offset;
    let mut finished = Finished::decode(&committed.metadata, partition, offset).unwrap_or_else(|reason| {
        warn!(%partition, offset, "ignoring the commit metadata because {reason}; delivering all records from the committed offset");
        Finished::default()
    });
    finished.failing_since.take_if(|_| !has_deadline);
    let position = Position::new(offset, committed.leader_epoch);
    Tracker::restore(Checkpoint::new(position, finished))
}
