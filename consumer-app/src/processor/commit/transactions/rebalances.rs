//! What an assignment, a revocation and a shutdown need from the transactions' loop.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *round* is one pass of the loop, which commits staged records. A *dismissal* is an operator's
//! `skip` or `dead_letter`.

use std::collections::BTreeSet;

use coordinator_actor::BoundOffset;
use processor_machine::Finished;
use tokio::time::{Instant, sleep_until};

use super::renewals;
use crate::processor::commit::{Restored, Stored, read_stored};
use crate::processor::model::ProcessorError;
use crate::processor::shared::transaction_state::Rounds;
use crate::processor::shared::{Shared, State, membership};
use crate::reports::TransactionWait;
use crate::{ErrorCode, GroupError, TopicPartition};

/// Reads the commits once the producer has started, and has settled any transaction that may hold
/// offsets of an earlier assignment.
pub(crate) async fn restore(shared: &Shared, partitions: &[TopicPartition]) -> Restored {
    // The loop holds this lock during the producer's start and during each round.
    drop(shared.transactions.round_lock.lock().await);
    let stored = read_stored(shared, || partitions.to_vec()).await;
    for (partition, next) in &stored {
        let Some(next) = next else { continue };
        // The metadata lists the records whose outputs are committed. Continuing without it would
        // write those outputs again.
        if Finished::is_ours(&next.metadata)
            && Finished::decode(&next.metadata, partition, next.offset).is_err()
        {
            return Err(ProcessorError::UnreadableCommit {
                partition: partition.clone(),
                offset: next.offset,
            });
        }
    }
    Ok(stored)
}

/// Notes the commits from which newly assigned partitions continue, so that a transaction does not
/// repeat them. The scheduler must already have the partitions.
pub(crate) fn restored(shared: &Shared, state: &mut State, stored: Stored) {
    if !shared.settings.is_transactional() {
        return;
    }
    for (partition, next) in stored {
        if let Some(next) = next {
            state.scheduler.resume_commits(&partition);
            state
                .commits
                .stored
                .insert(partition, BoundOffset::new(None, next));
        }
    }
}

/// Keeps a transaction that has outlasted a revocation from committing. The broker would not always
/// reject it: under KIP-848, a member that must revoke further partitions keeps its epoch, and the
/// current epoch may commit any partition.
pub(crate) async fn revoke(shared: &Shared) {
    if let Some(TransactionWait::Outcome(_)) = shared.transactions.wait()
        && let Ok(producer) = shared.producer().await
    {
        producer.revoke().await;
    }
}

/// Waits until the loop has committed all staged records of these partitions that the commit
/// metadata can list. Each partition's next owner handles the remaining records again.
///
/// At a shutdown, a timeout with a known cause becomes the processor's result, and this returns
/// `Ok`.
pub(crate) async fn commit_finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) -> crate::Result<()> {
    let mut rounds = shared.transactions.rounds.subscribe();
    let next_round = rounds.borrow().begun + 1;
    let assignments = Vec::from_iter(partitions.iter().filter_map(|name| shared.assignment(name)));
    // The consumer's close revokes partitions that the driver has already released. The loop has
    // ended by then, so no round would follow.
    if assignments.is_empty() {
        return Ok(());
    }
    for assignment in &assignments {
        assignment.allow_dismissals();
    }
    let released = BTreeSet::from_iter(partitions);
    // The wait needs a complete round that began after this call, and after the latest dismissal.
    // That round must have left no record of these partitions for a retry, and none may be in a
    // dismissal.
    let is_over = |rounds: &Rounds| {
        let needed = next_round.max(rounds.after_dismissals);
        if rounds.begun < needed {
            shared.transactions.wanted.notify_one();
        }
        // A failure of the loop has already become the processor's result.
        if rounds.has_failed {
            return true;
        }
        let mut unfinished = rounds.held.iter().chain(&rounds.dismissing);
        rounds.complete >= needed && !unfinished.any(|name| released.contains(name))
    };
    let committed = async {
        // An operator's `skip` or `dead_letter` cannot begin while the rounds are borrowed. Each is
        // thus either in a committed transaction, or finds its assignment cancelled.
        let _rounds = rounds.wait_for(is_over).await;
        for assignment in &assignments {
            assignment.cancel();
        }
    };
    let group = shared.group().into();
    let error = tokio::select! {
        biased;
        () = committed => {
            // Offsets that the transaction has not changed are committed again, so that their
            // retention counts from now.
            renewals::renew_finally(shared, partitions, deadline).await;
            return Ok(());
        }
        // A removed member cannot rejoin, and so cannot commit, until this function returns.
        () = membership::removal(shared) => GroupError::CommitFailed { group, error: ErrorCode::UNKNOWN_MEMBER_ID },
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
        let held = rounds.borrow().held.clone();
        let oldest = shared.metrics().oldest_unfinished;
        let held_record = oldest
            .iter()
            .find(|record| held.contains(&record.partition));
        let error = match held_record {
            Some(record) => ProcessorError::cannot_write(&record.partition, record.offset, error),
            None => ProcessorError::CannotWrite(error.into()),
        };
        shared.fail(error);
        return Ok(());
    }
    Err(error.in_final_commit(partitions.to_vec()).into())
}

/// Why no transaction has committed lately.
fn last_failure(shared: &Shared) -> Option<String> {
    if let Some(error) = shared.retried_error() {
        return Some(error.to_string());
    }
    let totals = shared.with(|state| state.totals.transactions.clone())?;
    if totals.consecutive_aborts > 0 && totals.last_abort.is_some() {
        return totals.last_abort;
    }
    totals.unavailable_output
}
