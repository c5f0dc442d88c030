//! Applies the outcome of a transaction to the scheduler, the metrics and the log.
//!
//! A record is *staged* while its outputs wait for a transaction. A *part* is one input partition's
//! share of a transaction, and its *selection* has the staged records that were taken. A
//! *rejection* names a record whose outputs cannot be committed, so that it must be given up.

use std::sync::Arc;

use processor_machine::{Finish, Rejection, RejectionCause, RouteId, TransactionPlanner};
use producer_actor::{
    AbortCause, FatalError, Message, PackedMessages, TransactionError, TransientCause, Verdict,
    WriteReport,
};
use tokio::time::Instant;
use tracing::{debug, warn};
use uuid::Uuid;

use super::{TransactionPart, cannot_write, denied_input};
use crate::TopicPartition;
use crate::processor::attempt::Attempt;
use crate::processor::commit::{is_metadata_too_large, read_stored};
use crate::processor::model::{Failure, Permanent, ProcessorError};
use crate::processor::shared::{Shared, State};
use crate::producer::unknown_outcome::{OffsetChange, Resolution};

/// Finishes the records of a transaction or stages them again, and gives up the rejected ones.
pub(super) fn settle(
    shared: &Arc<Shared>,
    planner: &TransactionPlanner,
    parts: Vec<TransactionPart>,
    error: Option<&TransactionError>,
    writes: &WriteReport,
    rejections: Vec<Rejection>,
) {
    let unavailable = planner.unavailable().map(ToString::to_string);
    // The last references to the outputs, which are freed outside the lock.
    let mut outputs = Vec::new();
    let rejected = shared.with(|state| {
        let totals = state.totals.transactions.get_or_insert_default();
        totals.unavailable_output = unavailable;
        totals.throttle_time_ms += writes.throttle_time.as_millis() as u64;
        // A rejection counts only if this member still owns the record's partition. That is checked
        // before `end` consumes the selections.
        let mut owned = Vec::new();
        for rejection in rejections {
            let part = &parts[rejection.selection];
            if state.scheduler.is_owned(&part.selection) {
                owned.push((part.partition.clone(), rejection));
            }
        }
        end(shared, state, parts, error, &mut outputs);
        let mut rejected = Vec::new();
        for (partition, rejection) in owned {
            let now = actor_kit::now();
            if let Some((work, how)) = state.scheduler.reject(&partition, rejection.receipt, now) {
                rejected.push((Attempt::new(shared, state, work), how, rejection.cause));
            }
        }
        rejected
    });
    drop(outputs);
    for (attempt, how, cause) in rejected {
        // The record is given up without another call of its handler. A rejected dead letter has no
        // further destination, and stops the processor.
        let cause = match cause {
            RejectionCause::Output(error) => Permanent::new(error),
            cause => Permanent::new(cause),
        };
        let failure = Failure::Error(cause.into());
        match how {
            Finish::DeadLettered => attempt.dead_letter_failed(failure),
            _ => attempt.give_up(failure),
        }
    }
}

/// Logs an abort, or returns the error if nothing can commit after it. `is_retry` means that
/// records have already waited for an unavailable partition.
pub(super) fn report(
    shared: &Shared,
    error: Option<TransactionError>,
    is_retry: bool,
) -> Result<(), ProcessorError> {
    let Some(error) = error else { return Ok(()) };
    let group = shared.group();
    match error {
        // The processor stops, but the loop continues, so that the other input topics can commit.
        _ if denied_input(&error).is_some() => shared.fail(cannot_write(error)),
        TransactionError::Fatal(_) => return Err(cannot_write(error)),
        // Every rebalance can cause this, and the next round has the new generation.
        TransactionError::Aborted(AbortCause::Membership(_) | AbortCause::Revoked) => {
            debug!(group, %error, "retrying the transaction")
        }
        // The producer has logged the partition's failure.
        TransactionError::Aborted(AbortCause::Transient(TransientCause::Unavailable(_)))
            if is_retry =>
        {
            debug!(group, %error, "the retry has failed")
        }
        _ => warn!(group, %error, "the transaction did not commit; retrying its records"),
    }
    Ok(())
}

/// Determines an unknown outcome from the offsets that the group has stored, and from `verdict`,
/// which is what the transaction coordinator has reported since.
///
/// A commit can go unnoticed if another owner has since advanced its partitions. The retry then has
/// a stale generation, and the broker rejects it.
pub(super) async fn resolve(
    shared: &Shared,
    parts: &[TransactionPart],
    verdict: Verdict,
) -> Resolution {
    // Another member may have committed a partition that this one has lost, so its offset is no
    // evidence.
    let is_owned = |part: &&TransactionPart| {
        !part.selection.taken.is_empty()
            && shared.with(|state| state.scheduler.is_owned(&part.selection))
    };
    let owned_partitions = || {
        let owned = parts.iter().filter(is_owned);
        Vec::from_iter(owned.map(|part| part.partition.clone()))
    };
    let stored = read_stored(shared, owned_partitions).await;
    let proves_commit = |state: &mut State, part: &TransactionPart| {
        let change = OffsetChange {
            before: state
                .commits
                .stored_for(&part.partition, part.offset.topic_id),
            sent: &part.offset.next,
            after: stored.get(&part.partition).and_then(Option::as_ref),
        };
        change.proves_commit()
    };
    let has_proof = shared.with(|state| parts.iter().any(|part| proves_commit(state, part)));
    Resolution::of(has_proof, verdict)
}

/// The processor's result, if the brokers have committed the offsets of these parts and aborted
/// their transaction.
pub(super) fn partly_committed(parts: &[TransactionPart]) -> ProcessorError {
    let inputs = parts.iter().filter_map(|part| {
        let taken = &part.selection.taken;
        let offsets = taken.first()?.receipt.offset..=taken.last()?.receipt.offset;
        Some((part.partition.clone(), offsets))
    });
    cannot_write(TransactionError::partly_committed(inputs))
}

/// Finishes the records of a committed transaction, or stages them again after `error`. Adds the
/// committed outputs to `finished`, so that the caller can free them outside the lock.
fn end(
    shared: &Shared,
    state: &mut State,
    parts: Vec<TransactionPart>,
    error: Option<&TransactionError>,
    finished: &mut Vec<PackedMessages>,
) {
    let now = Instant::now();
    let has_run = !parts.is_empty();
    for part in parts {
        let TransactionPart {
            partition,
            offset,
            selection,
        } = part;
        let is_owned = state.scheduler.is_owned(&selection);
        // The records stay staged. If the broker has found this partition's metadata too long, the
        // next transaction gets a lower limit.
        if let Some(error) = error {
            if is_owned
                && let TransactionError::Aborted(AbortCause::Offsets(codes)) = error
                && let Some(&code) = codes.get(&partition)
                && is_metadata_too_large(code)
            {
                state
                    .commits
                    .shorten(&partition, offset.next.metadata.len());
            }
            state.scheduler.aborted(selection);
            continue;
        }
        // A partition that has been released meanwhile has no route, so its records count for the
        // first one.
        let assignment = state.assignments.get(&partition);
        let route = assignment.map_or(RouteId::ONLY, |assignment| assignment.route);
        for record in &selection.taken {
            state.count(route, record.outputs.how);
            finished.push(record.outputs.messages.clone());
            if let Some(callers) = state.staged_letters.remove(&record.receipt) {
                callers.send_replace(true);
            }
        }
        state.scheduler.committed(selection);
        if is_owned {
            acknowledge(shared, &partition, offset.topic_id, offset.next.offset);
            state.commits.renewal.committed(&partition, now);
            state.commits.stored.insert(partition, offset);
        }
    }
    // The committed records have freed memory, which other partitions may be waiting for.
    state.scheduler.end_transaction();
    if has_run {
        count(state, error);
    }
}

/// Reports a committed offset to the consumer, which does not see a transaction's commit. The
/// consumer would otherwise count its lag from an older offset. If the topic has been recreated
/// meanwhile, the offset belongs to the deleted topic and is marked as stale.
fn acknowledge(shared: &Shared, partition: &TopicPartition, topic_id: Option<Uuid>, offset: i64) {
    let consumer = &shared.consumer.ports.shared;
    let Some(owned) = consumer.owned(partition) else {
        return;
    };
    if topic_id.is_none() || topic_id == owned.topic_id() {
        consumer.committed(partition);
        owned.acknowledge(offset);
    } else {
        consumer.mark_stale_commit(partition, offset);
    }
}

/// Adds a transaction's outcome to the metrics.
pub(super) fn count(state: &mut State, error: Option<&TransactionError>) {
    let totals = state.totals.transactions.get_or_insert_default();
    match error {
        None => {
            totals.commits += 1;
            totals.consecutive_aborts = 0;
        }
        Some(error) => {
            totals.aborts += 1;
            totals.consecutive_aborts += 1;
            if matches!(error, TransactionError::Aborted(AbortCause::Membership(_))) {
                totals.fenced += 1;
            }
            totals.last_abort = Some(error.to_string());
        }
    }
}

/// The processor's result, if a missing or denied topic has failed the transaction of these parts.
pub(super) fn unwritable(
    parts: &[TransactionPart],
    error: &TransactionError,
) -> Option<ProcessorError> {
    let TransactionError::Fatal(FatalError::Produce(cause)) = error else {
        return None;
    };
    let topic = &**cause.unwritable_topic()?;
    parts.iter().find_map(|part| {
        let has_topic =
            |outputs: Vec<Message>| outputs.iter().any(|output| output.topic() == topic);
        let mut records = part.selection.taken.iter();
        let first = records.find(|record| has_topic(record.outputs.messages.to_messages()))?;
        Some(ProcessorError::cannot_write(
            &part.partition,
            first.receipt.offset,
            error.clone(),
        ))
    })
}
