//! The two ways in which a consumer group's finished records become final: plain commits and transactions.

mod offsets;
mod transactions;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, sleep};

use self::transactions::rebalances;
use crate::processor::model::error::ProcessorError;
use crate::processor::model::settings::{CLOSE_TIMEOUT, Guarantee};
use crate::processor::shared::{Shared, State};
use crate::{ErrorCode, OffsetAndMetadata, Result, TopicPartition};

/// What the group has stored for each partition.
pub(crate) type Stored = BTreeMap<TopicPartition, Option<OffsetAndMetadata>>;

pub(crate) type Restored = std::result::Result<Stored, ProcessorError>;

/// Reads the group's commits, however long that takes. Without their metadata, finished records would be repeated, and the
/// consumer needs the same response for its positions.
async fn read_stored(shared: &Shared, partitions: &[TopicPartition]) -> Stored {
    const BACKOFF: Duration = Duration::from_millis(200);
    loop {
        match shared.consumer.committed(partitions).await {
            Ok(stored) => return stored,
            Err(error) => shared.report(error),
        }
        sleep(BACKOFF).await;
    }
}

const fn is_metadata_too_large(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::OFFSET_METADATA_TOO_LARGE | ErrorCode::INVALID_COMMIT_OFFSET_SIZE
    )
}

/// A shutdown's last commit, which may continue while the consumer closes.
pub(crate) struct LastCommit<'a> {
    pub(crate) result: LocalBoxFuture<'a, Result<()>>,
    pub(crate) close_timeout: Duration,
}

/// How a consumer group's offsets are committed. The functions below follow an assignment from its beginning to its end.
enum Commits {
    Plain,
    Transactional,
}

impl Commits {
    const fn of(shared: &Shared) -> Self {
        match shared.settings.guarantee {
            Guarantee::AtLeastOnce => Self::Plain,
            Guarantee::ExactlyOnce | Guarantee::ExactlyOnceInOrder => Self::Transactional,
        }
    }
}

/// Commits periodically, for as long as the processor runs.
pub(crate) async fn run(shared: &Arc<Shared>) -> Infallible {
    match Commits::of(shared) {
        Commits::Plain => offsets::commit_periodically(shared).await,
        Commits::Transactional => transactions::run(shared).await,
    }
}

/// Reads the commits from which newly assigned partitions continue.
pub(crate) async fn restore(shared: &Shared, partitions: &[TopicPartition]) -> Restored {
    match Commits::of(shared) {
        Commits::Plain => Ok(read_stored(shared, partitions).await),
        Commits::Transactional => rebalances::restore(shared, partitions).await,
    }
}

/// The scheduler has taken those partitions over.
pub(crate) fn restored(shared: &Shared, state: &mut State, stored: Stored) {
    match Commits::of(shared) {
        Commits::Plain => {}
        Commits::Transactional => rebalances::restored(state, stored),
    }
}

/// Commits before the interval is over, for a start position or for a job that has read all its records. Returns whether all
/// are known to be committed.
pub(crate) async fn hasten(shared: &Shared, names: &[TopicPartition], are_finished: bool) -> bool {
    match Commits::of(shared) {
        Commits::Plain => {
            let deadline = Instant::now() + CLOSE_TIMEOUT;
            // The periodic and the final commit report any failure that lasts.
            are_finished && offsets::commit_by(shared, names, deadline).await.is_ok()
        }
        Commits::Transactional => {
            shared.transactions.wanted.notify_one();
            false
        }
    }
}

/// Commits a job that has finished all its records, and returns whether it may end. A shutdown's own commit has a deadline, at
/// which a transient error would fail the job. Records that finish in transactions are committed already.
pub(crate) async fn finished_job(shared: &Shared, partitions: &[TopicPartition]) -> Result<bool> {
    match Commits::of(shared) {
        Commits::Plain => offsets::commit_job(shared, partitions).await,
        Commits::Transactional => Ok(true),
    }
}

/// Whether a drain should start the partition's waiting records, because the next owner would otherwise repeat finished ones.
pub(crate) fn may_start_in_drain(shared: &Shared, state: &State, name: &TopicPartition) -> bool {
    match Commits::of(shared) {
        Commits::Plain => offsets::encode(state, name).is_some_and(|(_, fits)| !fits),
        Commits::Transactional => false,
    }
}

/// The last commit before these partitions are released.
pub(crate) async fn finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> Result<()> {
    match Commits::of(shared) {
        Commits::Plain => offsets::commit_finally(shared, partitions, deadline).await,
        Commits::Transactional => rebalances::commit_finally(shared, partitions, deadline).await,
    }
}

/// Like [`finally`], for a shutdown. It returns by `close_at`.
pub(crate) async fn at_shutdown(
    shared: &Shared,
    partitions: Vec<TopicPartition>,
    close_at: Instant,
) -> LastCommit<'_> {
    match Commits::of(shared) {
        Commits::Plain => offsets::commit_at_shutdown(shared, partitions, close_at).await,
        Commits::Transactional => LastCommit {
            result: Box::pin(ready(finally(shared, &partitions, close_at).await)),
            close_timeout: CLOSE_TIMEOUT,
        },
    }
}

/// Partitions were revoked or lost, so no commit that is still running may succeed for them.
pub(crate) async fn released(shared: &Shared) {
    match Commits::of(shared) {
        Commits::Plain => {}
        Commits::Transactional => rebalances::revoke(shared).await,
    }
}
