//! Takes assigned partitions over from their last commit.
//!
//! A commit's metadata lists the finished records after its offset. A *takeover* restores that list
//! into the partition's *tracker*, so that those records are not handled again. An offset is
//! *stable* if no open transaction can change it. A *route* is a set of topics with one handler.

use std::collections::BTreeSet;
use std::time::Duration;

use processor_machine::{Checkpoint, Finished, Position, RouteId, Tracker};
use tokio::time::sleep;
use tracing::warn;

use crate::processor::commit::{self, Stored};
use crate::processor::model::{Assignment, EntryPoint, ProcessorError};
use crate::processor::shared::Shared;
use crate::{OffsetAndMetadata, TopicPartition};

/// For how long partitions with stable offsets wait for the others that were assigned with them.
const WAIT_FOR_OTHERS: Duration = Duration::from_secs(1);

/// A partition whose commit has been read.
struct RestoredPartition {
    name: TopicPartition,
    route: RouteId,
    committed: Option<OffsetAndMetadata>,
    tracker: Tracker,
}

/// Reads the commits of newly assigned partitions, and passes the partitions to the scheduler.
/// Returns early if the processor stops, or if a commit cannot be read, which fails the processor.
pub(super) async fn take_over(shared: &Shared, partitions: &[TopicPartition]) {
    // The coordinator withholds an offset while a former owner's transaction is open. That delays
    // only the affected partition, unless the application has a listener, which must be called for
    // all partitions together.
    let may_split = !shared.settings.has_listener;
    let mut pending = partitions.to_vec();
    while !pending.is_empty() {
        // All pending partitions are taken over together if their offsets arrive in time. Otherwise
        // the stable ones go first.
        let next = async {
            let stable = tokio::select! {
                biased;
                stored = commit::restore(shared, &pending) => return (pending.clone(), stored),
                stable = some_with_positions(shared, &pending), if may_split => stable,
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

/// Waits until the consumer has a position for some of the partitions but not for all, and returns
/// the former. A position shows that the partition's committed offset is stable.
async fn some_with_positions(
    shared: &Shared,
    partitions: &[TopicPartition],
) -> Vec<TopicPartition> {
    let has_position = |name: &&TopicPartition| {
        let state = shared.consumer.ports.shared.get(name);
        // `given` is the consumer's position, the next offset to deliver.
        state.is_some_and(|state| state.offsets().given.is_some())
    };
    loop {
        sleep(WAIT_FOR_OTHERS).await;
        let stable = Vec::from_iter(partitions.iter().filter(has_position).cloned());
        if !stable.is_empty() && stable.len() < partitions.len() {
            return stable;
        }
    }
}

/// Restores each partition's tracker from its commit in `stored`, and assigns the partitions. Fails
/// the processor if a partition has no route.
fn adopt(shared: &Shared, partitions: &[TopicPartition], mut stored: Stored) {
    let routes = partitions
        .iter()
        .map(|name| match shared.settings.entry_point {
            EntryPoint::Routes => shared.settings.route_for(name.topic()),
            // A single handler also gets the topics to which the application has subscribed the
            // consumer itself.
            _ => Some(RouteId::ONLY),
        });
    let Some(routes) = routes.collect::<Option<Vec<_>>>() else {
        const RULE: &str = "the group assigned a topic that matches no route; use patterns that mean the same in RE2 and in Rust";
        return shared.fail(ProcessorError::InvalidSetting(RULE));
    };
    let mut restored = Vec::with_capacity(partitions.len());
    for (name, route) in partitions.iter().zip(routes) {
        let has_deadline = shared.settings.policy_of(route).retry_for.is_some();
        let committed = stored.remove(name).flatten();
        let tracker = match &committed {
            Some(next) => restore(name, next, has_deadline),
            None => Tracker::default(),
        };
        restored.push(RestoredPartition {
            name: name.clone(),
            route,
            committed,
            tracker,
        });
    }
    assign(shared, restored);
}

/// Lets the scheduler take the records of these partitions, unless the shutdown has begun.
fn assign(shared: &Shared, partitions: Vec<RestoredPartition>) {
    let names = Vec::from_iter(partitions.iter().map(|partition| partition.name.clone()));
    let clocks = if shared.settings.has_delay() {
        Some((shared.settings.wall_time(), actor_kit::now()))
    } else {
        None
    };
    shared.with(|state| {
        if shared.stopping.initialized() {
            return;
        }
        state.takeovers += 1;
        let mut added = Vec::new();
        let mut stored = Stored::new();
        for partition in partitions {
            let RestoredPartition {
                name,
                route,
                committed,
                tracker,
            } = partition;
            // The commit lists finished records. They are compared with the log end once that is
            // known, because a list from another log would skip records.
            if tracker.read_ahead().is_some() {
                state.commits.unchecked.insert(name.clone());
            }
            let assignment = Assignment::new(name.clone(), route);
            state.assignments.insert(name.clone(), assignment);
            stored.insert(name.clone(), committed);
            added.push((name, route, tracker));
        }
        let scheduler = &mut state.scheduler;
        scheduler.assign(added);
        for (name, next) in &stored {
            if let Some(next) = next
                && let Some((wall, now)) = clocks
            {
                // The metadata may say when the previous owner first saw the delayed records.
                scheduler.restore_delay(name, next.offset, &next.metadata, now, wall);
            }
        }
        commit::restored(shared, state, stored);
    });
    shared.assigned_changed.notify_one();
    // The scheduler starts with no partition paused, whereas the consumer may keep a pause through
    // a rebalance.
    drop(shared.consumer.resume(&names));
}

/// Builds a partition's tracker from its commit, whose metadata lists the finished records after
/// the committed offset. `has_deadline` means that the route has `retry_for`.
fn restore(
    partition: &TopicPartition,
    committed: &OffsetAndMetadata,
    has_deadline: bool,
) -> Tracker {
    let offset = committed.offset;
    let mut finished = match Finished::decode(&committed.metadata, partition, offset) {
        Ok(finished) => finished,
        Err(reason) => {
            warn!(%partition, offset, "ignoring the commit metadata because {reason}; delivering all records from the committed offset");
            Finished::default()
        }
    };
    // The time of the first failure serves only the retry deadline.
    if !has_deadline {
        finished.failing_since = None;
    }
    let position = Position::new(offset, committed.leader_epoch);
    Tracker::restore(Checkpoint::new(position, finished))
}
