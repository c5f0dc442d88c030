//! Carries out the [renewals](renewal) of offsets, in transactions that have no outputs.
//!
//! A plain OffsetCommit would be cheaper. But no epoch fences one that is delayed, so it could undo
//! a later transaction's offsets.
//!
//! A *renewal* commits an unchanged offset again, so that it does not expire. The *loop* is the
//! task that runs all transactions, and holds the *round lock* during each of its passes.

use std::time::Duration;

use coordinator_actor::{BoundOffset, BoundOffsets, RenewalKind};
use producer_actor::{AbortCause, Producer, TransactionError};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, warn};

use super::{cannot_write, count, denied_input, identity, is_same, transact};
use crate::TopicPartition;
use crate::config::GroupProtocol;
use crate::processor::model::ProcessorError;
use crate::processor::shared::{Shared, State, membership, renewal};

/// The longest time for which a renewal delays the release of partitions. It also limits the lookup
/// of the offsets, which delays the next transaction.
const TIMEOUT: Duration = Duration::from_secs(10);

const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Commits again the offsets whose renewal is due, so that they do not expire. The caller holds the
/// round lock. `are_records_failing` means that the latest transaction with records was aborted.
pub(super) async fn renew_if_due(
    shared: &Shared,
    producer: &Producer,
    are_records_failing: bool,
) -> Result<(), ProcessorError> {
    // The kind decides the least time between two renewals.
    let kind = match shared.consumer.config().group_protocol() {
        GroupProtocol::Classic => RenewalKind::ClassicTransaction,
        _ => RenewalKind::Transaction,
    };
    let partitions = renewal::take_due(shared, kind);
    if partitions.is_empty() {
        return Ok(());
    }
    let Some(mut offsets) = look_up(shared, &partitions).await else {
        shared.with(|state| state.commits.renewal.failed(Instant::now()));
        return Ok(());
    };
    loop {
        let member = identity(shared).await?;
        // The broker checks only the generation, so the partitions that this member no longer owns
        // are removed after that has been read.
        offsets.retain(|partition, _| shared.assignment(partition).is_some());
        if offsets.is_empty() {
            break;
        }

        let (result, _) = transact(
            shared,
            producer,
            Vec::new(),
            Vec::new(),
            member,
            offsets.iter(),
        )
        .await;
        // The success of a renewal must not hide from the health that the records' transactions
        // keep aborting.
        shared.with(|state| match &mut state.totals.transactions {
            Some(totals) if are_records_failing && result.is_ok() => totals.commits += 1,
            _ => count(state, result.as_ref().err()),
        });
        let Err(error) = result else { break };
        let denied = denied_input(&error);
        match &error {
            // The processor stops, but the offsets of the other input topics are still renewed.
            _ if denied.is_some() => shared.fail(cannot_write(error.clone())),
            TransactionError::Fatal(_) => return Err(cannot_write(error)),
            TransactionError::Aborted(AbortCause::Membership(_) | AbortCause::Revoked) => {
                debug!(group = shared.group(), %error, "retrying the renewal of the offsets");
            }
            _ => warn!(group = shared.group(), %error, "the offsets were not renewed; retrying"),
        }
        let sent = offsets.len();
        // An offset that the broker rejects waits for the next renewal, so that it does not make
        // the others expire.
        if let TransactionError::Aborted(AbortCause::Offsets(rejected)) = &error {
            offsets.retain(|partition, _| !rejected.contains_key(partition));
        }
        offsets.retain(|partition, _| Some(partition.topic()) != denied);
        // Only a smaller set of offsets is retried at once. The same set waits for the schedule.
        if offsets.len() == sent {
            shared.with(|state| state.commits.renewal.failed(Instant::now()));
            return Ok(());
        }
    }
    let now = Instant::now();
    shared.with(|state| {
        for partition in &partitions {
            if state.assignments.contains_key(partition) {
                state.commits.renewal.committed(partition, now);
            }
        }
    });
    Ok(())
}

/// Fetches the offsets that the group has stored, or returns `None` if that fails. No transaction
/// can change them while the caller holds the round lock.
///
/// The processor's own copy would not do: before version 6, TxnOffsetCommit could give the offset
/// of a deleted topic to its successor. Each topic id is read before the lookup, so that it is
/// never newer than its offset.
async fn look_up(shared: &Shared, partitions: &[TopicPartition]) -> Option<BoundOffsets> {
    // A partition for which the group has stored no offset has nothing to renew.
    let mut stored = BoundOffsets::from_iter(partitions.iter().filter_map(|partition| {
        let topic_id = shared.consumer.ports.shared.owned(partition)?.topic_id();
        let own = shared.with(|state| state.commits.stored.get(partition).cloned())?;
        Some((partition.clone(), BoundOffset::new(topic_id, own.next)))
    }));
    if stored.is_empty() {
        return Some(stored);
    }
    let lookup = shared.consumer.committed(stored.keys());
    let found = tokio::select! {
        biased;
        found = timeout(TIMEOUT, lookup) => found.ok()?,
        // The final transaction waits for this lookup, and has little time.
        () = async { shared.stopping.wait().await; sleep(TIMEOUT / 5).await } => return None,
    };
    let mut found = match found {
        Ok(found) => found,
        Err(error) => {
            shared.tolerate(error);
            return None;
        }
    };
    stored.retain(|partition, own| {
        let Some(found) = found.remove(partition).flatten() else {
            return false;
        };
        // The processor's copy is kept if it matches, because brokers do not always return the
        // leader epoch.
        if !is_same(&own.next, &found) {
            own.next = found;
        }
        true
    });
    Some(stored)
}

/// Tries once to renew the offsets, before the loop ends with a fatal error.
pub(super) async fn renew_before_failing(shared: &Shared, producer: &Producer) {
    shared.with(|state| state.commits.renewal.request(Instant::now()));
    // The renewal's own error is dropped, because the fatal error is the processor's result.
    drop(timeout(TIMEOUT, renew_if_due(shared, producer, true)).await);
}

/// Waits for the loop to renew the offsets that the final transaction has not changed. Their
/// records are committed, so a failure is only logged.
pub(super) async fn renew_finally(
    shared: &Shared,
    partitions: &[TopicPartition],
    deadline: Instant,
) {
    let began = Instant::now();
    let is_renewed = |State { commits, .. }: &mut State| {
        let mut stored = partitions
            .iter()
            .filter(|name| commits.stored.contains_key(*name));
        stored.all(|partition| commits.renewal.is_recent(partition, began))
    };
    let is_over = || shared.transactions.rounds.borrow().has_failed || shared.with(is_renewed);
    if is_over() {
        return;
    }
    // The loop renews the offsets at the beginning of its next pass.
    shared.with(|state| state.commits.renewal.request(began));
    shared.transactions.wanted.notify_one();
    let renewed = async {
        while !is_over() {
            sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        result = timeout_at(deadline.min(began + TIMEOUT), renewed) => if result.is_err() {
            warn!(
                group = shared.group(),
                "cannot renew the offsets before releasing the partitions; their retention counts from the previous renewal"
            );
        },
        // A removed member cannot commit, so there is nothing to wait for.
        () = membership::removal(shared) => {}
    }
}
