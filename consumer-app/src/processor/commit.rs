//! The two ways in which a consumer group's finished records become final: plain commits and
//! transactions. The functions here follow an assignment from its beginning to its end.
//!
//! A *job* is a processor that stops at the end of its topics. A *start position* is the offset
//! that a reset to `latest` or `by_duration` has chosen, which must be committed before a record is
//! delivered. A *drain* is the time in which a partition's calls may end before it is released.

mod offsets;
mod transactions;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;
use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, sleep};

use self::transactions::rebalances;
pub(crate) use self::transactions::rebalances::{restored, revoke};
use crate::processor::model::{CLOSE_TIMEOUT, ProcessorError};
use crate::processor::shared::{Shared, State};
use crate::{ErrorCode, OffsetAndMetadata, Result, TopicPartition};

/// What the group has stored for each partition; `None` if it has no committed offset.
pub(crate) type Stored = BTreeMap<TopicPartition, Option<OffsetAndMetadata>>;

pub(crate) type Restored = std::result::Result<Stored, ProcessorError>;

/// Reads the group's commits, and retries for as long as `partitions` returns any. There is no
/// timeout: without the commits' metadata, finished records would be repeated, and the consumer
/// cannot find its positions without the same response either.
async fn read_stored(shared: &Shared, partitions: impl Fn() -> Vec<TopicPartition>) -> Stored {
    const BACKOFF: Backoff = Backoff {
        base: Duration::from_millis(20),
        max: Duration::from_millis(500),
    };
    let mut attempt = 0_u32;
    loop {
        let names = partitions();
        if names.is_empty() {
            return Stored::new();
        }
        match shared.consumer.committed(&names).await {
            Ok(stored) => return stored,
            // `report` stops the processor if the error needs an operator. During a shutdown, the
            // error is only logged and counted.
            Err(error) if shared.stopping.initialized() => shared.tolerate(error),
            Err(error) => shared.report(error),
        }
        sleep(BACKOFF.delay(attempt, fastrand::u64(..))).await;
        attempt = attempt.saturating_add(1);
    }
}

/// Whether the broker has rejected a commit because of the length of its metadata.
const fn is_metadata_too_large(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::OFFSET_METADATA_TOO_LARGE | ErrorCode::INVALID_COMMIT_OFFSET_SIZE
    )
}

/// A shutdown's last commit, which may continue while the consumer closes.
pub(crate) struct LastCommit<'a> {
    pub(crate) result: LocalBoxFuture<'a, Result<()>>,
    /// How long the consumer's close may take.
    pub(crate) close_timeout: Duration,
}

/// Commits periodically, for as long as the processor runs.
pub(crate) async fn run(shared: &Arc<Shared>) -> Infallible {
    if shared.settings.is_transactional() {
        transactions::run(shared).await
    } else {
        offsets::commit_periodically(shared).await
    }
}

/// Reads the commits from which newly assigned partitions continue.
pub(crate) async fn restore(shared: &Shared, partitions: &[TopicPartition]) -> Restored {
    if shared.settings.is_transactional() {
        rebalances::restore(shared, partitions).await
    } else {
        Ok(read_stored(shared, || partitions.to_vec()).await)
    }
}

/// Commits without waiting for the commit interval, for a start position or for a job that has read
/// all its records. Returns whether all of `names` are known to be committed.
///
/// With transactions, this only requests the next one. A plain commit is sent only if the
/// partitions' records `are_finished`.
pub(crate) async fn early(shared: &Shared, names: &[TopicPartition], are_finished: bool) -> bool {
    if shared.settings.is_transactional() {
        // A record finishes only when its transaction commits, so the request cannot wait for
        // `are_finished`. The transaction runs later, so nothing is known to be committed yet.
        shared.transactions.wanted.notify_one();
        return false;
    }
    // A job's members wait for commits at the end offsets, which a commit cannot reach while
    // records are unfinished.
    if !are_finished {
        return false;
    }
    // This commit gets as much time as the final one.
    let deadline = Instant::now() + CLOSE_TIMEOUT;
    // The error is dropped, because the periodic and the final commit report any failure that
    // lasts.
    offsets::commit_by(shared, names, deadline).await.is_ok()
}

/// Commits a job that has finished all its records, and returns whether it may end. The job does
/// not leave this to the shutdown, whose commit has a deadline at which a transient error would
/// fail it.
pub(crate) async fn finished_job(shared: &Shared, partitions: &[TopicPartition]) -> Result<bool> {
    // With transactions, a record finishes only when it is committed.
    if shared.settings.is_transactional() {
        return Ok(true);
    }
    offsets::commit_job(shared, partitions).await
}

/// Whether a drain should start the partition's waiting records, because the next owner would
/// otherwise repeat finished ones. That happens if a plain commit's metadata has no room to list
/// them all. A transaction commits only the records that it can list.
pub(crate) fn may_start_in_drain(shared: &Shared, state: &State, name: &TopicPartition) -> bool {
    !shared.settings.is_transactional()
        && offsets::encode(state, name).is_some_and(|(_, omitted)| omitted > 0)
}

/// The last commit before these partitions are released.
pub(crate) async fn finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Result<()> {
    if shared.settings.is_transactional() {
        rebalances::commit_finally(shared, partitions, deadline).await
    } else {
        offsets::commit_finally(shared, partitions, deadline).await
    }
}

/// Like [`finally`], for a shutdown. It returns by `close_at`, when the consumer's close must
/// begin.
pub(crate) async fn at_shutdown(
    shared: &Shared,
    partitions: Vec<TopicPartition>,
    close_at: Instant,
) -> LastCommit<'_> {
    if shared.settings.is_transactional() {
        LastCommit {
            result: Box::pin(ready(finally(shared, &partitions, close_at).await)),
            close_timeout: CLOSE_TIMEOUT,
        }
    } else {
        offsets::commit_at_shutdown(shared, partitions, close_at).await
    }
}
