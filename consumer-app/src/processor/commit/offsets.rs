//! Commits finished records with OffsetCommit requests, for a processor without transactions.
//!
//! A partition's *tracker* knows which of its records are finished. Its *checkpoint* is the lowest
//! unfinished offset, with the finished ranges after it, which go into the commit's metadata. A
//! *renewal* commits an unchanged offset again, so that it does not expire. A *job* is a processor
//! that stops at the end of its topics.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use coordinator_actor::{BoundOffset, BoundOffsets, RenewalKind};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};
use tracing::warn;

use super::{LastCommit, is_metadata_too_large};
use crate::processor::model::CLOSE_TIMEOUT;
use crate::processor::shared::position::{synchronise, take_uncommitted};
use crate::processor::shared::renewal;
use crate::processor::shared::{Shared, State};
use crate::{Error, ErrorCode, GroupError, OffsetAndMetadata, Result, TopicPartition};

/// Commits overlap, so that a partition whose commit is being retried does not delay the others.
/// The coordinator keeps their order.
const MAX_PENDING: usize = 64;

/// How often a shutdown checks whether its commit is waiting for a rebalance.
const HOLD_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The partitions that a commit did not store.
type Failures = BTreeMap<TopicPartition, GroupError>;

/// Which offsets a commit sends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// The checkpoints that differ from the partition's last commit.
    Changed,
    /// The last commit again, so that only `commit_interval` decides when progress is committed.
    Renewal,
    /// The current checkpoint of every partition.
    All,
}

/// Commits a finished job, and returns whether it may shut down. After a transient error, or if
/// partitions were assigned during the commit, the caller must try again.
pub(super) async fn commit_job(shared: &Shared, partitions: &[TopicPartition]) -> Result<bool> {
    let takeovers = shared.with(|state| state.takeovers);
    let mut failures = commit(shared, partitions.to_vec(), Scope::All, None).await?;
    failures.retain(|_, error| !is_topic_gone(error));
    // The shutdown reports an error that needs an operator.
    if !failures.values().all(is_transient) {
        return Ok(true);
    }
    let is_committed = failures.is_empty();
    report(shared, Ok(failures));
    Ok(shared.with(|state| {
        let is_current = is_committed && state.takeovers == takeovers;
        state.commits.completed_at = is_current.then_some(takeovers);
        is_current
    }))
}

/// Starts the last commit. Returns when it has ended, when a rebalance holds it back, or at
/// `close_at`; in the latter two cases it continues while the consumer closes.
pub(super) async fn commit_at_shutdown(
    shared: &Shared,
    mut partitions: Vec<TopicPartition>,
    close_at: Instant,
) -> LastCommit<'_> {
    // A job that has committed its current assignment has nothing left to commit.
    if shared.with(|state| state.commits.completed_at == Some(state.takeovers)) {
        partitions.clear();
    }
    let deadline = close_at + CLOSE_TIMEOUT;
    let mut commit = Box::pin(async move { commit_finally(shared, &partitions, deadline).await });
    // A commit that waits for a rebalance is sent only when the close abandons the join.
    tokio::select! {
        biased;
        committed = &mut commit => LastCommit { result: Box::pin(ready(committed)), close_timeout: CLOSE_TIMEOUT },
        _ = timeout_at(close_at, until_held(shared)) => {
            LastCommit { result: commit, close_timeout: deadline.saturating_duration_since(Instant::now()) }
        }
    }
}

/// The last commit of these partitions. Warns of each one whose metadata omits finished records.
pub(super) async fn commit_finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Result<()> {
    for partition in partitions {
        if let Some((next, omitted @ 1..)) = shared.with(|state| encode(state, partition)) {
            let remedy = if shared.settings.waits_for_metadata() {
                "set max_commit_metadata to the brokers' offset.metadata.max.bytes"
            } else {
                "wait_when_full() prevents this"
            };
            warn!(
                %partition,
                offset = next.offset,
                "the commit metadata cannot list all finished records, so up to {omitted} will be handled again; {remedy}"
            );
        }
    }
    commit_by(shared, partitions, deadline).await
}

/// Commits the changed checkpoints at each commit interval, and renews offsets when that is due.
pub(super) async fn commit_periodically(shared: &Shared) -> Infallible {
    let mut ticks = interval(shared.settings.commit_interval());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut pending = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(result) = pending.next() => report(shared, result),
            _ = ticks.tick(), if pending.len() < MAX_PENDING => {
                pending.push(commit(shared, take_uncommitted(shared), Scope::Changed, None));
            }
            () = renewal::until_due(shared), if pending.len() < MAX_PENDING => {
                pending.push(commit(shared, renewal::take_due(shared, RenewalKind::Commit), Scope::Renewal, None));
            }
        }
    }
}

/// Reports one error per periodic commit, and stops the processor if any of them needs an operator.
fn report(shared: &Shared, result: Result<Failures>) {
    let failures = match result {
        Ok(failures) => failures,
        Err(error) => return shared.fail(error.into()),
    };
    match most_severe(failures) {
        None => {}
        Some(error) if is_transient(&error) => shared.tolerate(error.into()),
        Some(error) => shared.fail(Error::from(error).into()),
    }
}

/// The first error that needs an operator, or else the first transient one.
fn most_severe(failures: Failures) -> Option<GroupError> {
    // `false` sorts before `true`.
    failures.into_values().min_by_key(is_transient)
}

/// Commits these partitions by `deadline`. A deleted topic has no records to redeliver, so it
/// causes no error.
pub(super) async fn commit_by(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Result<()> {
    // The coordinator's timeout expires 2 % earlier than this function's, because its error names
    // the cause.
    let margin = deadline.saturating_duration_since(Instant::now()) / 50;
    let own_deadline = Some(deadline - margin);
    let committed = commit(shared, partitions.to_vec(), Scope::All, own_deadline);
    let mut failures = match timeout_at(deadline, committed).await {
        Ok(Ok(failures)) => failures,
        // `Closed` means that the consumer's close has stopped waiting for the commit.
        Err(_) | Ok(Err(Error::Closed)) => {
            let group = shared.group().into();
            let error = GroupError::TimedOut { group, last: None };
            return Err(error.in_final_commit(partitions.to_vec()).into());
        }
        Ok(Err(error)) => return Err(error),
    };
    let gone = failures.extract_if(.., |_, error| is_topic_gone(error));
    if let Some((_, error)) = gone.last() {
        shared.tolerate(error.into());
    }
    let failed = failures.keys().cloned().collect();
    match most_severe(failures) {
        Some(error) => Err(error.in_final_commit(failed).into()),
        None => Ok(()),
    }
}

/// Completes when commits wait for the end of a rebalance.
async fn until_held(shared: &Shared) {
    sleep(HOLD_CHECK_INTERVAL).await;
    while !shared.consumer.are_commits_held().await {
        sleep(HOLD_CHECK_INTERVAL).await;
    }
}

/// Commits these partitions. If the broker rejects metadata as too large, commits those partitions
/// again with shorter metadata. Without a `deadline`, the consumer's default timeout applies. The
/// result has the partitions that were not stored.
async fn commit(
    shared: &Shared,
    mut partitions: Vec<TopicPartition>,
    scope: Scope,
    deadline: Option<Instant>,
) -> Result<Failures> {
    let mut failures = Failures::new();
    loop {
        let offsets = collect(shared, &partitions, scope);
        if offsets.is_empty() {
            return Ok(failures);
        }
        // This pass decides the result of each partition that it sends again.
        failures.retain(|partition, _| !offsets.contains_key(partition));
        // The length of each partition's metadata in this commit.
        let mut lengths: BTreeMap<_, _> = offsets
            .iter()
            .map(|(name, offset)| (name.clone(), offset.next.metadata.len()))
            .collect();
        let timeout = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let mut outcome = shared.consumer.send_commit(Some(offsets), timeout).await?;
        if outcome.failed.is_empty()
            && let Err(error) = outcome.result()
        {
            // The commit was rejected as a whole, before it was sent. If one partition is the
            // cause, the others follow without it.
            if let GroupError::NotAssigned { partition, .. } = &error
                && lengths.remove(partition).is_some()
            {
                shared.with(|state| {
                    for name in lengths.keys().chain([partition]) {
                        not_stored(state, name);
                    }
                });
                failures.insert(partition.clone(), error);
                partitions = lengths.into_keys().collect();
                continue;
            }
            outcome = outcome.abort(lengths.keys().cloned(), error);
        }
        // The coordinator also reports on earlier commits of partitions that are being revoked.
        outcome.failed.retain(|name, _| lengths.contains_key(name));
        // Only the partitions whose metadata is too large, and can shrink, are committed again.
        lengths.retain(|partition, length| {
            *length > 0 && outcome.failed.get(partition).is_some_and(is_too_large)
        });
        if let Some(length) = lengths.values().min() {
            warn!(
                length,
                partitions = lengths.len(),
                "commit metadata exceeds the broker's offset.metadata.max.bytes; shortening it, so a restart may repeat more records"
            );
        }
        shared.with(|state| {
            for partition in outcome.failed.keys() {
                not_stored(state, partition);
            }
            for (partition, length) in &lengths {
                state.commits.shorten_gradually(partition, *length);
            }
        });
        failures.extend(outcome.failed);
        partitions = lengths.into_keys().collect();
    }
}

/// Makes the next periodic commit include the partition, even if it does not change.
fn not_stored(state: &mut State, partition: &TopicPartition) {
    state.commits.sent.remove(partition);
    state.scheduler.commit_again(partition);
}

/// The offsets to commit for these partitions. Notes each as sent.
fn collect(shared: &Shared, partitions: &[TopicPartition], scope: Scope) -> BoundOffsets {
    let now = Instant::now();
    partitions
        .iter()
        .filter_map(|partition| {
            let next = next_offset(shared, partition, scope, now)?;
            Some((partition.clone(), next))
        })
        .collect()
}

/// The offset to commit for one partition, if `scope` includes it. Notes the offset as sent.
fn next_offset(
    shared: &Shared,
    partition: &TopicPartition,
    scope: Scope,
    now: Instant,
) -> Option<BoundOffset> {
    // The topic id is read before the position, so that a checkpoint of a deleted topic never gets
    // the id of its successor.
    let owned = shared.consumer.ports.shared.owned(partition)?;
    let topic_id = owned.topic_id();
    let has_group_offset = owned.group_offset().is_some();
    // The tracker first follows any reset or seek. While the consumer looks the new position up,
    // there is no checkpoint to commit.
    let has_position = synchronise(shared, partition);
    shared.with(|state| {
        let previous = state.commits.sent.get(partition).cloned();
        // The position of a new assignment may still be unknown, so its renewal is tried again.
        if scope == Scope::Renewal && previous.is_none() && !has_position {
            state.commits.renewal.failed(now);
        }
        let mut current = || {
            if !has_position {
                return None;
            }
            let (next, omitted) = encode(state, partition)?;
            // The health reports the partitions whose metadata omits finished records.
            if omitted == 0 {
                state.commits.incomplete.remove(partition);
            } else {
                state.commits.incomplete.insert(partition.clone());
            }
            Some(BoundOffset::new(topic_id, next))
        };
        let next = match (scope, previous) {
            (Scope::Changed, previous) => {
                current().filter(|next| previous.as_ref() != Some(next))?
            }
            (Scope::Renewal, Some(previous)) => previous,
            // The group has no offset that could expire.
            (Scope::Renewal, None) if !has_group_offset => return None,
            (Scope::Renewal, None) | (Scope::All, _) => current()?,
        };
        state.commits.sent.insert(partition.clone(), next.clone());
        state.commits.renewal.committed(partition, now);
        Some(next)
    })
}

/// A partition's commit, and the number of finished offsets for which its metadata has no room.
pub(super) fn encode(
    state: &State,
    partition: &TopicPartition,
) -> Option<(OffsetAndMetadata, u64)> {
    let limit = state.commits.metadata_limit(partition);
    let scheduler = &state.scheduler;
    let tracker = scheduler.tracker(partition)?;
    let mut commit = tracker.commit_long(partition, limit)?;
    let offset = commit.position.offset;
    // With `delay`, the metadata also says when waiting records were first seen, so that the next
    // owner need not wait for the whole delay again.
    scheduler.store_delay(partition, offset, &mut commit.metadata, limit);
    let next = OffsetAndMetadata {
        offset,
        leader_epoch: commit.position.leader_epoch,
        metadata: commit.metadata,
    };
    Some((next, commit.omitted))
}

const fn is_too_large(error: &GroupError) -> bool {
    matches!(error, GroupError::OffsetRefused { error, .. } if is_metadata_too_large(*error))
}

/// Whether the commit has failed because its topic was deleted or recreated.
const fn is_topic_gone(error: &GroupError) -> bool {
    matches!(
        error,
        GroupError::TopicRecreated { .. }
            | GroupError::OffsetRefused {
                error: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID,
                ..
            }
    )
}

/// Whether the processor can continue after this error. A member that has lost its partitions
/// rejoins, and a later commit replaces one that the broker has failed to store.
const fn is_transient(error: &GroupError) -> bool {
    error.is_retriable()
        || is_topic_gone(error)
        || is_too_large(error)
        || matches!(
            error,
            GroupError::CommitFailed { .. } | GroupError::NotAssigned { .. }
        )
}
