//! What an assignment, a revocation and a shutdown need from the transactions' loop.

use std::collections::BTreeSet;

use coordinator_actor::BoundOffset;
use processor_machine::Finished;
use tokio::time::{Instant, sleep_until};

use super::renewals;
use crate::processor::commit::{Restored, Stored, read_stored};
use crate::processor::model::ProcessorError;
use crate::processor::shared::transaction_state::Rounds;
use crate::processor::shared::{Shared, State, standing};
use crate::reports::TransactionWait;
use crate::{ErrorCode, GroupError, TopicPartition};

/// Reads the commits once the producer has started, and has settled any transaction that may hold offsets of an earlier assignment.
pub(crate) async fn restore(shared: &Shared, partitions: &[TopicPartition]) -> Restored {
    drop(shared.transactions.turn.lock().await);
    let stored = read_stored(shared, || partitions.to_vec()).await;
    let unreadable = stored.iter().find_map(|(partition, next)| {
        let (offset, text) = next.as_ref().map(|next| (next.offset, &next.metadata))?;
        (Finished::is_ours(text) && Finished::decode(text, partition, offset).is_err())
            .then_some(())?;
        let partition = partition.clone();
        Some(ProcessorError::UnreadableCommit { partition, offset })
    });
    unreadable.map_or(Ok(stored), Err)
}

/// The scheduler has taken those partitions over.
pub(crate) fn restored(shared: &Shared, state: &mut State, stored: Stored) {
    for (partition, next) in stored {
        if let Some(next) = next.filter(|_| shared.settings.is_transactional()) {
            state.scheduler.resume_commits(&partition);
            (state.commits.stored).insert(partition, BoundOffset::new(None, next));
        }
    }
}

/// Keeps a transaction that has outlasted a revocation from committing. The broker would not always reject it: under KIP-848, a member
/// that must revoke further partitions keeps its epoch, and the current epoch may commit any partition.
pub(crate) async fn revoke(shared: &Shared) {
    if let Some(TransactionWait::Outcome(_)) = shared.transactions.wait()
        && let Ok(producer) = shared.producer().await
    {
        producer.revoke().await;
    }
}

/// Commits all that has been staged and can be listed. What remains is handled again by the partition's next owner. At a shutdown, a
/// timeout with a known cause becomes the processor's result instead of this function's.
pub(crate) async fn commit_finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> crate::Result<()> {
    let mut rounds = shared.transactions.rounds.subscribe();
    let next = rounds.borrow().begun + 1;
    let assignments = Vec::from_iter(partitions.iter().filter_map(|it| shared.assignment(it)));
    // The close revokes partitions that have been released, after the loop has ended.
    if assignments.is_empty() {
        return Ok(());
    }
    (assignments.iter()).for_each(|it| it.begin_last_transaction());
    // A failure of the loop has already become the processor's result.
    let released = BTreeSet::from_iter(partitions);
    let is_over = |rounds: &Rounds| {
        let needed = next.max(rounds.after_dismissals);
        if rounds.begun < needed {
            shared.transactions.wanted.notify_one();
        }
        let mut unfinished = rounds.held.iter().chain(&rounds.dismissing);
        (rounds.complete >= needed && !unfinished.any(|it| released.contains(it)))
            || rounds.has_failed
    };
    let committed = async {
        // No dismissal can begin while the rounds are borrowed, so each is either committed or rejected.
        let _rounds = rounds.wait_for(is_over).await;
        assignments.iter().for_each(|it| it.cancel());
    };
    let group = shared.group().into();
    let error = tokio::select! {
        biased;
        () = committed => {
            renewals::renew_finally(shared, partitions, deadline).await;
            return Ok(());
        }
        // The member cannot rejoin, and no transaction can commit, until this returns.
        () = standing::removal(shared) => GroupError::CommitFailed { group, error: ErrorCode::UNKNOWN_MEMBER_ID },
        () = sleep_until(deadline) => GroupError::TimedOut { group, last: None },
    };
    let is_shutdown = shared.stopping.initialized() && !shared.consumer.ports.status.is_closed();
    if matches!(error, GroupError::TimedOut { .. })
        && is_shutdown
        && let Some(cause) = last_failure(shared)
    {
        let error = format!(
            "the final transaction timed out, and uncommitted records will be redelivered; last error: {cause}"
        );
        // The error names the oldest record of a partition that waits for a retry.
        let (held, oldest) = (
            rounds.borrow().held.clone(),
            shared.metrics().oldest_unfinished,
        );
        shared.fail(
            match oldest.iter().find(|it| held.contains(&it.partition)) {
                Some(record) => {
                    ProcessorError::cannot_write(&record.partition, record.offset, error)
                }
                None => ProcessorError::CannotWrite(error.into()),
            },
        );
        return Ok(());
    }
    Err(error.in_final_commit(partitions.to_vec()).into())
}

/// Why no transaction has committed lately.
fn last_failure(shared: &Shared) -> Option<String> {
    let retried = shared.retried_error();
    retried.map(|error| error.to_string()).or_else(|| {
        let totals = shared.with(|state| state.totals.transactions.clone())?;
        let last_abort = totals.last_abort.filter(|_| totals.consecutive_aborts > 0);
        last_abort.or(totals.unavailable_output)
    })
}
