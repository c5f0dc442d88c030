//! Commits staged outputs together with their input offsets, one transaction at a time. Under
//! exactly-once, this module takes the place of [`offsets`](super::offsets).
//!
//! One loop runs all transactions. Each pass is a *round*, which selects staged records and commits
//! them. Periodic and final commits are rounds of the same loop, so outputs and offsets always come
//! from one selection. The producer ends each transaction before it returns. If it cannot determine
//! the outcome, the group's committed offsets reveal it. The [`TransactionPlanner`] decides what
//! each transaction takes, and when the next begins.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable.
//!
//! A *takeover* reads the commits of newly assigned partitions. A *renewal* commits unchanged
//! offsets again, so that they do not expire.

pub(super) mod rebalances;
mod renewals;
mod settlement;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Jitter;
use coordinator_actor::BoundOffset;
use coordinator_actor::messages::UseTransactions;
use metadata_actor::messages::LeaderUnknown;
use processor_machine::{
    Checkpoint, Ending, NextTransaction, Refill, Selection, TopicIdCheck, TransactionPlanner,
};
use producer_actor::{
    FatalError, InputOffset, Member, PackedMessages, Producer, Resource, Transaction,
    TransactionError, Unavailable, WriteReport,
};
use tokio::time::{Instant, sleep, sleep_until};

use self::settlement::{count, partly_committed, report, resolve, settle, unwritable};
use crate::config::GroupProtocol;
use crate::processor::model::{Guarantee, Input, ProcessorError};
use crate::processor::shared::position::{synchronise, take_uncommitted};
use crate::processor::shared::{Shared, membership, renewal};
use crate::producer::member_of;
use crate::producer::unknown_outcome::{Resolution, is_same};
use crate::reports::TransactionWait;
use crate::{OffsetAndMetadata, TopicPartition};

/// How often the loop checks whether the member has joined its group, or has been confirmed in it.
const JOIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// One partition's part of a transaction.
struct TransactionPart {
    partition: TopicPartition,
    /// The input offset to commit, with the id of the topic that it was read from.
    offset: BoundOffset,
    /// The staged records that the transaction takes. There are none if only the offset has
    /// changed.
    selection: Selection<Input>,
}

/// Runs the loop of transactions, and stops the processor after a fatal error.
pub(super) async fn run(shared: &Arc<Shared>) -> Infallible {
    let Err(error) = commit_until_failure(shared).await;
    let rounds = &shared.transactions.rounds;
    rounds.send_modify(|rounds| rounds.has_failed = true);
    shared.fail(error);
    std::future::pending().await
}

/// Starts the transactional producer, and then runs rounds and renewals until an error is fatal.
async fn commit_until_failure(shared: &Arc<Shared>) -> Result<Infallible, ProcessorError> {
    let transactions = &shared.transactions;
    let rounds = &transactions.rounds;
    // The coordinator actor learns that this member's offsets are committed in transactions.
    if let Some(coordinator) = &shared.consumer.ports.coordinator {
        coordinator.do_send(UseTransactions::default());
    }
    // A takeover waits for this lock. It thereby reads the group's offsets only after
    // InitProducerId has ended any open transaction of this transactional id.
    let starting = transactions.round_lock.lock().await;
    until_admitted(shared).await?;
    let producer = shared.producer().await?;
    let wait = TransactionWait::ProducerId(actor_kit::now());
    let started = transactions.wait_for(wait, producer.init_transactions());
    started.await.map_err(cannot_write)?;
    drop(starting);
    let mut next_round = Instant::now() + shared.settings.commit_interval();
    let mut planner = TransactionPlanner::new(actor_kit::now(), Jitter::new(fastrand::u64(..)));
    let mut check = TopicIdCheck::default();
    loop {
        // A request for an early round does not shorten the backoff after an abort.
        let is_round_due = tokio::select! {
            biased;
            () = transactions.wanted.notified(), if !planner.is_backing_off() => true,
            () = sleep_until(next_round) => true,
            () = renewal::until_due(shared) => false,
        };
        let round_guard = transactions.round_lock.lock().await;
        // The renewal comes first, because outputs that cannot be written hold a transaction until
        // its timeout.
        renewals::renew_if_due(shared, producer, planner.is_failing()).await?;
        if !is_round_due {
            continue;
        }
        let began = Instant::now();
        next_round = began + shared.settings.commit_interval();
        rounds.send_modify(|rounds| rounds.begun += 1);
        match round(shared, producer, &mut planner, &mut check).await? {
            NextTransaction::Complete(retry) => {
                rounds.send_modify(|rounds| {
                    rounds.complete = rounds.begun;
                    rounds.held = planner.held().to_vec();
                });
                if let Some(retry_at) = retry {
                    next_round = next_round.min(retry_at.into());
                }
                drop(round_guard);
                await_refill(shared, began.elapsed()).await;
            }
            NextTransaction::Backoff(until) => next_round = until.into(),
            // This round has left records out, so the next one begins at once.
            _ => transactions.wanted.notify_one(),
        }
    }
}

/// After a transaction that has freed much of the memory, lets the handlers stage more records
/// before the next round. [`Refill`] decides whether to wait, and for how long.
async fn await_refill(shared: &Shared, transaction_time: Duration) {
    let now = actor_kit::now();
    let refill =
        shared.with_quietly(|state| Refill::begin(&state.scheduler, transaction_time, now));
    let Some(mut refill) = refill else {
        return;
    };
    loop {
        sleep_until(refill.next_check().into()).await;
        let now = actor_kit::now();
        if !shared.with_quietly(|state| refill.check(&state.scheduler, now)) {
            return;
        }
    }
}

/// Waits until a static member has joined its group. Under KIP-848 the group rejects a second
/// instance with the same id, and that instance must not fence the running member's producer first.
async fn until_admitted(shared: &Shared) -> crate::Result<()> {
    let config = shared.consumer.config();
    if config.group_protocol() != GroupProtocol::Classic && config.group_instance_id().is_some() {
        // Under KIP-848, the generation is the member epoch, which is positive once it has joined.
        while shared.consumer.group_metadata().await?.generation_id <= 0 {
            sleep(JOIN_CHECK_INTERVAL).await;
        }
    }
    Ok(())
}

fn cannot_write(error: TransactionError) -> ProcessorError {
    ProcessorError::CannotWrite(error.into())
}

/// The input topic whose ACL has failed a transaction. That stops the processor, but the other
/// topics can still commit. A new group would otherwise lose their start positions, and skip the
/// records that arrive until the ACL is granted.
fn denied_input(error: &TransactionError) -> Option<&str> {
    match error {
        TransactionError::Fatal(FatalError::Unauthorized {
            resource: Resource::InputTopic(topic),
            ..
        }) => Some(topic),
        _ => None,
    }
}

/// Selects staged records, commits them in one transaction and applies its outcome. Returns when
/// the next round should begin.
async fn round(
    shared: &Arc<Shared>,
    producer: &Producer,
    planner: &mut TransactionPlanner,
    check: &mut TopicIdCheck,
) -> Result<NextTransaction, ProcessorError> {
    // After the group has rejected a transaction's generation, the planner needs to know whether a
    // heartbeat has confirmed the membership since.
    let confirmed_at = if planner.is_fenced() {
        confirmed_at(shared).await
    } else {
        None
    };
    let member = identity(shared).await?;
    let now = actor_kit::now();
    // After such a rejection, the loop waits for a heartbeat or a new generation. It would
    // otherwise write the same outputs again, only to abort them.
    if !planner.may_begin(&member, confirmed_at, now) {
        return Ok(NextTransaction::Backoff(now + JOIN_CHECK_INTERVAL));
    }
    // This is true if records were already waiting for an unavailable output partition.
    let was_unavailable = planner.unavailable().is_some();
    let mut parts = select(shared, planner);
    // `LeaderUnknown` makes the metadata actor refresh, which reveals an input topic that was
    // recreated.
    if check.is_due(!parts.is_empty(), actor_kit::now()) {
        shared.consumer.ports.metadata.do_send(LeaderUnknown);
    }
    let health = &shared.consumer.ports.registry;
    let began = Instant::now();
    let (error, writes) = if parts.is_empty() {
        (None, WriteReport::default())
    } else {
        health.begin_transaction();
        commit(shared, producer, member, &parts, planner.suspects()).await
    };
    if error.is_none() {
        // The health learns that nothing waits for a commit, and by how much the commit may have
        // preceded its confirmation.
        let write_time = writes.write_time.unwrap_or_default();
        health.settle_transactions(began.elapsed().saturating_sub(write_time));
    }
    // The planner treats a denied input topic like an unknown one, and leaves its partitions out of
    // the next transaction.
    let ending = match error.as_ref().and_then(denied_input) {
        Some(topic) => {
            let partitions = parts.iter().map(|part| part.partition.clone());
            let denied = partitions.filter(|partition| partition.topic() == topic);
            Ending::UnknownInputs(denied.collect())
        }
        None => Ending::of(error.as_ref()),
    };
    let mut selections = Vec::from_iter(parts.iter_mut().map(|part| &mut part.selection));
    let conclusion = planner.end(&mut selections, &ending, &writes, actor_kit::now());
    let unwritable_error = error.as_ref().and_then(|error| unwritable(&parts, error));
    // Records that are held for a retry free no memory. The scheduler must learn of that for the
    // other partitions, even if this round has run no transaction.
    if !parts.is_empty() || was_unavailable || !planner.held().is_empty() {
        let rejections = conclusion.rejections;
        settle(shared, planner, parts, error.as_ref(), &writes, rejections);
    }
    // A missing or denied output topic stops every run of the processor before it commits. The
    // renewal keeps the group's offsets from expiring meanwhile.
    if let Some(TransactionError::Fatal(FatalError::Produce(_))) = error {
        renewals::renew_before_failing(shared, producer).await;
    }
    match report(shared, error, was_unavailable) {
        Ok(()) => Ok(conclusion.next),
        // The error for an unwritable topic also names the input record.
        Err(fatal) => Err(unwritable_error.unwrap_or(fatal)),
    }
}

/// When a heartbeat last succeeded.
async fn confirmed_at(shared: &Shared) -> Option<std::time::Instant> {
    let now = actor_kit::now();
    let status = membership::status(shared).await?;
    now.checked_sub(status.unconfirmed_for)
}

/// Runs the transaction of these parts, and returns why it did not commit. `suspects` are the
/// output partitions that were unavailable in earlier transactions. The producer writes to them
/// first, and aborts at their first failure.
async fn commit(
    shared: &Shared,
    producer: &Producer,
    member: Member,
    parts: &[TransactionPart],
    suspects: Vec<Unavailable>,
) -> (Option<TransactionError>, WriteReport) {
    let records = parts.iter().flat_map(|part| &part.selection.taken);
    let messages = Vec::from_iter(records.map(|record| record.outputs.messages.clone()));
    let offsets = parts.iter().map(|part| (&part.partition, &part.offset));
    let (result, writes) = transact(shared, producer, messages, suspects, member, offsets).await;
    let error = match result {
        Err(TransactionError::Unknown) => match resolve(shared, parts, writes.verdict).await {
            Resolution::Committed => None,
            Resolution::PartlyCommitted => {
                // The records count as committed, because a retry would repeat the outputs that
                // readers can see. The processor stops, so that the loss of the others is not
                // hidden.
                shared.fail(partly_committed(parts));
                None
            }
            Resolution::Uncommitted => Some(TransactionError::Unknown),
        },
        result => result.err(),
    };
    (error, writes)
}

/// Writes `messages` and `offsets` in one transaction.
///
/// `member` must have been read before the offsets were chosen. A newer generation could otherwise
/// commit a partition that was lost in between, since the broker checks only the generation.
async fn transact(
    shared: &Shared,
    producer: &Producer,
    messages: Vec<PackedMessages>,
    suspects: Vec<Unavailable>,
    member: Member,
    offsets: impl Iterator<Item = (&TopicPartition, &BoundOffset)>,
) -> (Result<(), TransactionError>, WriteReport) {
    let offsets = offsets.map(|(partition, BoundOffset { topic_id, next, .. })| {
        let next = InputOffset::new(next.offset, next.leader_epoch, next.metadata.clone());
        (partition.clone(), next.with_topic_id(*topic_id))
    });
    let transaction = Transaction::new(Vec::new(), member, offsets.collect()).with_packed(messages);
    let call = producer.transact_isolating(transaction, suspects);
    let wait = TransactionWait::Outcome(actor_kit::now());
    shared.transactions.wait_for(wait, call).await
}

/// The member's current id and generation, with which the broker validates a transaction's offsets.
async fn identity(shared: &Shared) -> crate::Result<Member> {
    shared.consumer.group_metadata().await.map(member_of)
}

/// Takes the staged records of the next transaction out of the scheduler, partition by partition.
fn select(shared: &Shared, planner: &mut TransactionPlanner) -> Vec<TransactionPart> {
    let changed = take_uncommitted(shared);
    let now = actor_kit::now();
    let partitions = shared.with(|state| planner.begin(&mut state.scheduler, changed, now));
    let mut parts = Vec::new();
    for partition in partitions {
        if let Some(part) = select_part(shared, planner, &partition) {
            parts.push(part);
        }
    }
    parts
}

/// One partition's staged records and their offset. Returns `None` if it has nothing new to commit.
fn select_part(
    shared: &Shared,
    planner: &mut TransactionPlanner,
    partition: &TopicPartition,
) -> Option<TransactionPart> {
    let is_in_order = shared.settings.guarantee == Guarantee::ExactlyOnceInOrder;
    // The topic id is read before the position, so that a checkpoint of a deleted topic never gets
    // the id of its successor.
    let topic_id = shared.consumer.ports.shared.owned(partition)?.topic_id();
    // While the consumer looks a new position up, the scheduler's offsets may name other records.
    if !synchronise(shared, partition) {
        return None;
    }
    shared.with(|state| {
        // The limit is at least the length of the stored metadata. The broker has accepted that
        // length, and the next commit must list the same ranges again.
        let stored = state.commits.stored_for(partition, topic_id);
        let stored_length = stored.map_or(0, |stored| stored.metadata.len());
        let limit = state.commits.metadata_limit(partition).max(stored_length);
        let encode = |checkpoint: Checkpoint| {
            let position = checkpoint.position;
            let finished = checkpoint.finished;
            let (metadata, listed) = finished.encode_long(partition, position.offset, limit);
            // The next owner would write the outputs of an omitted range again.
            if listed != finished.ranges.len() {
                return None;
            }
            Some(OffsetAndMetadata {
                offset: position.offset,
                leader_epoch: position.leader_epoch,
                metadata,
            })
        };
        let scheduler = &mut state.scheduler;
        let (selection, mut next) =
            scheduler.take_staged(partition, is_in_order, planner, encode)?;
        // With `delay`, the metadata also says when waiting records were first seen, so that the
        // next owner need not wait for the whole delay again.
        scheduler.store_delay(partition, next.offset, &mut next.metadata, limit);
        let stored = state.commits.stored_for(partition, topic_id);
        let is_stored = stored.is_some_and(|stored| is_same(stored, &next));
        if selection.taken.is_empty() && is_stored {
            state.scheduler.omitted(selection);
            return None;
        }
        Some(TransactionPart {
            partition: partition.clone(),
            offset: BoundOffset::new(topic_id, next),
            selection,
        })
    })
}
