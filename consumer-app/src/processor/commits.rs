//! Commits the trackers' checkpoints.

use std::convert::Infallible;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};
use tracing::warn;

use super::shared::{Shared, State};
use super::tracker::Checkpoint;
use crate::{Error, ErrorCode, GroupError, OffsetAndMetadata, Offsets, Result, TopicPartition};

/// Commits overlap, so that a partition whose commit is being retried does not delay the others. The coordinator keeps their order.
const MAX_PENDING: usize = 64;

pub(super) async fn commit_periodically(shared: &Shared) -> Infallible {
    let mut ticks = interval(shared.settings.commit_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut pending = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(result) = pending.next() => match result {
                Ok(()) => {}
                Err(error) if is_transient(&error) => shared.tolerate(error),
                Err(error) => shared.fail(error.into()),
            },
            _ = ticks.tick(), if pending.len() < MAX_PENDING => {
                pending.push(async { commit(shared, &shared.assigned(), Scope::Changed).await });
            }
        }
    }
}

/// The last commit before these partitions are released.
pub(super) async fn commit_finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Result<()> {
    let committed = timeout_at(deadline, commit(shared, partitions, Scope::All)).await;
    committed.map_err(|_| GroupError::TimedOut {
        group: shared.group().into(),
        last: None,
    })?
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Changed,
    All,
}

async fn commit(shared: &Shared, partitions: &[TopicPartition], scope: Scope) -> Result<()> {
    loop {
        let offsets = collect(shared, partitions, scope);
        let Some(longest) = offsets.values().map(|next| next.metadata.len()).max() else {
            return Ok(());
        };
        let Err(error) = shared.consumer.commit_offsets(offsets).await else {
            return Ok(());
        };
        shared.with(|state| state.sent.clear());
        let is_too_large = matches!(&error, Error::Group(error)
            if matches!(**error, GroupError::OffsetRefused { error: ErrorCode::OFFSET_METADATA_TOO_LARGE, .. }));
        if !is_too_large || longest == 0 {
            return Err(error);
        }
        warn!(
            length = longest,
            "commit metadata exceeds the broker's offset.metadata.max.bytes; shortening it, so a restart may repeat more records"
        );
        shared.with(|state| state.metadata_limit = state.metadata_limit.min(longest / 2));
    }
}

fn collect(shared: &Shared, partitions: &[TopicPartition], scope: Scope) -> Offsets {
    let offsets = partitions.iter().filter_map(|partition| {
        // There is no position during a reset, after which the tracker's offsets may name other records.
        let position = shared.consumer.position(partition)?;
        shared.with(|state| {
            state.scheduler.tracker(partition)?.observe(position);
            let (next, _) = encode(state, partition)?;
            let previous = state.sent.insert(partition.clone(), next.clone());
            (scope == Scope::All || previous.as_ref() != Some(&next))
                .then(|| (partition.clone(), next))
        })
    });
    offsets.collect()
}

/// A partition's commit, and whether its metadata has room for all finished offsets.
pub(super) fn encode(
    state: &mut State,
    partition: &TopicPartition,
) -> Option<(OffsetAndMetadata, bool)> {
    let Checkpoint { position, finished } = state.scheduler.tracker(partition)?.checkpoint()?;
    let (metadata, count) = finished.encode(partition, position.offset, state.metadata_limit);
    let next = OffsetAndMetadata {
        offset: position.offset,
        leader_epoch: position.leader_epoch,
        metadata,
    };
    Some((next, count == finished.ranges.len()))
}

/// A member that has lost its partitions rejoins, and a later commit replaces one that the broker failed to store.
fn is_transient(error: &Error) -> bool {
    error.is_retriable()
        || matches!(error, Error::Group(error) if matches!(
            **error,
            GroupError::CommitFailed { .. }
                | GroupError::NotAssigned { .. }
                | GroupError::OffsetRefused { error: ErrorCode::UNKNOWN_SERVER_ERROR, .. }
        ))
}
