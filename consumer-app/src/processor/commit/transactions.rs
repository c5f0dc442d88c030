//! Commits staged outputs together with their offsets, one transaction at a time, in place of `commits`.
//!
//! Periodic and final commits are rounds of the same loop, so outputs and offsets always come from one selection. The producer
//! settles each transaction before it returns. If it cannot tell the outcome, the group's committed offsets do. The [`TransactionPlanner`]
//! decides what each transaction takes, and when the next begins.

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
use crate::processor::shared::{Shared, renewal, standing};
use crate::producer::member_of;
use crate::producer::unknown_outcome::{Resolution, is_same};
use crate::reports::TransactionWait;
use crate::{OffsetAndMetadata, TopicPartition};

const JOIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// One partition's part of a transaction.
struct Part {
    partition: TopicPartition,
    offset: BoundOffset,
    selection: Selection<Input>,
}

pub(super) async fn run(shared: &Arc<Shared>) -> Infallible {
    let Err(error) = commit_until_failure(shared).await;
    let rounds = &shared.transactions.rounds;
    rounds.send_modify(|rounds| rounds.has_failed = true);
    shared.fail(error);
    std::future::pending().await
}

async fn commit_until_failure(shared: &Arc<Shared>) -> Result<Infallible, ProcessorError> {
    let transactions = &shared.transactions;
    let (turn, rounds) = (&transactions.turn, &transactions.rounds);
    if let Some(coordinator) = &shared.consumer.ports.coordinator {
        coordinator.do_send(UseTransactions::default());
    }
    let starting = turn.lock().await;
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
        let is_round_due = tokio::select! {
            biased;
            () = transactions.wanted.notified(), if !planner.is_backing_off() => true,
            () = sleep_until(next_round) => true,
            () = renewal::until_due(shared) => false,
        };
        let own_turn = turn.lock().await;
        // The renewal comes first, because outputs that cannot be written hold a transaction until its timeout.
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
                    (rounds.complete, rounds.held) = (rounds.begun, planner.held().to_vec());
                });
                next_round = retry.map_or(next_round, |at| next_round.min(at.into()));
                drop(own_turn);
                await_refill(shared, began.elapsed()).await;
            }
            NextTransaction::Backoff(until) => next_round = until.into(),
            _ => transactions.wanted.notify_one(),
        }
    }
}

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

/// Under KIP-848 the group rejects a second instance with a static id, which must not have fenced the member's producer by then.
async fn until_admitted(shared: &Shared) -> crate::Result<()> {
    let config = shared.consumer.config();
    if config.group_protocol() != GroupProtocol::Classic && config.group_instance_id().is_some() {
        while shared.consumer.group_metadata().await?.generation_id <= 0 {
            sleep(JOIN_CHECK_INTERVAL).await;
        }
    }
    Ok(())
}

fn cannot_write(error: TransactionError) -> ProcessorError {
    ProcessorError::CannotWrite(error.into())
}

/// The input topic whose ACL has failed a transaction. That stops the processor, but the other topics can still commit. A new group
/// would otherwise lose their start positions, and skip the records that arrive until the ACL is granted.
fn denied_input(error: &TransactionError) -> Option<&str> {
    match error {
        TransactionError::Fatal(FatalError::Unauthorized {
            resource: Resource::InputTopic(topic),
            ..
        }) => Some(topic),
        _ => None,
    }
}

async fn round(
    shared: &Arc<Shared>,
    producer: &Producer,
    planner: &mut TransactionPlanner,
    check: &mut TopicIdCheck,
) -> Result<NextTransaction, ProcessorError> {
    let confirmed_at = match planner.is_fenced() {
        true => confirmed_at(shared).await,
        false => None,
    };
    let member = identity(shared).await?;
    let now = actor_kit::now();
    if !planner.may_begin(&member, confirmed_at, now) {
        return Ok(NextTransaction::Backoff(now + JOIN_CHECK_INTERVAL));
    }
    let was_unavailable = planner.unavailable().is_some();
    let mut parts = select(shared, planner);
    if check.is_due(!parts.is_empty(), actor_kit::now()) {
        shared.consumer.ports.metadata.do_send(LeaderUnknown);
    }
    let (health, began) = (&shared.consumer.ports.registry, Instant::now());
    let (error, writes) = if parts.is_empty() {
        (None, WriteReport::default())
    } else {
        health.begin_transaction();
        commit(shared, producer, member, &parts, planner.suspects()).await
    };
    if error.is_none() {
        let write_time = writes.write_time.unwrap_or_default();
        health.settle_transactions(began.elapsed().saturating_sub(write_time));
    }
    let ending = match error.as_ref().and_then(denied_input) {
        Some(topic) => {
            let partitions = parts.iter().map(|part| part.partition.clone());
            Ending::UnknownInputs(partitions.filter(|it| it.topic() == topic).collect())
        }
        None => Ending::of(error.as_ref()),
    };
    let mut selections = Vec::from_iter(parts.iter_mut().map(|part| &mut part.selection));
    let conclusion = planner.end(&mut selections, &ending, &writes, actor_kit::now());
    let stop = (error.as_ref()).and_then(|error| unwritable(&parts, error));
    // Held records free no memory, which the other partitions must learn even if no transaction runs.
    if !parts.is_empty() || was_unavailable || !planner.held().is_empty() {
        let rejections = conclusion.rejections;
        settle(shared, planner, parts, error.as_ref(), &writes, rejections);
    }
    // A missing or denied output topic stops every run, which must not cost the offsets.
    if let Some(TransactionError::Fatal(FatalError::Produce(_))) = error {
        renewals::renew_before_failing(shared, producer).await;
    }
    report(shared, error, was_unavailable).map_err(|error| stop.unwrap_or(error))?;
    Ok(conclusion.next)
}

/// When a heartbeat last succeeded.
async fn confirmed_at(shared: &Shared) -> Option<std::time::Instant> {
    let now = actor_kit::now();
    now.checked_sub(standing::standing(shared).await?.unconfirmed_for)
}

/// Runs the transaction of these parts, and returns why it did not commit.
async fn commit(
    shared: &Shared,
    producer: &Producer,
    member: Member,
    parts: &[Part],
    suspects: Vec<Unavailable>,
) -> (Option<TransactionError>, WriteReport) {
    let records = parts.iter().flat_map(|part| &part.selection.taken);
    let messages = Vec::from_iter(records.map(|record| record.outputs.messages.clone()));
    let offsets = parts.iter().map(|part| (&part.partition, &part.offset));
    let (result, writes) = transact(shared, producer, (messages, suspects), member, offsets).await;
    let error = match result {
        Err(TransactionError::Unknown) => match resolve(shared, parts, writes.verdict).await {
            Resolution::Committed => None,
            Resolution::PartlyCommitted => {
                shared.fail(partly_committed(parts));
                None
            }
            Resolution::Uncommitted => Some(TransactionError::Unknown),
        },
        result => result.err(),
    };
    (error, writes)
}

/// `member` must have been read before the offsets were chosen. A newer generation could otherwise commit a partition that was lost in
/// between, since the broker checks only the generation.
async fn transact(
    shared: &Shared,
    producer: &Producer,
    (messages, suspects): (Vec<PackedMessages>, Vec<Unavailable>),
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

async fn identity(shared: &Shared) -> crate::Result<Member> {
    shared.consumer.group_metadata().await.map(member_of)
}

fn select(shared: &Shared, planner: &mut TransactionPlanner) -> Vec<Part> {
    let is_in_order = shared.settings.guarantee == Guarantee::ExactlyOnceInOrder;
    let (changed, now) = (take_uncommitted(shared), actor_kit::now());
    let partitions = shared.with(|state| planner.begin(&mut state.scheduler, changed, now));
    let parts = partitions.into_iter().filter_map(|partition| {
        // The id is read before the position, so that a checkpoint of a deleted topic never gets the id of its successor.
        let topic_id = shared.consumer.ports.shared.owned(&partition)?.topic_id();
        synchronise(shared, &partition).then_some(())?;
        shared.with(|state| {
            // The broker has accepted the stored length, and the ranges in it cannot be dropped.
            let stored = state.commits.stored_for(&partition, topic_id);
            let stored = stored.map_or(0, |stored| stored.metadata.len());
            let limit = state.commits.metadata_limit(&partition).max(stored);
            let encode = |checkpoint: Checkpoint| {
                let (position, finished) = (checkpoint.position, checkpoint.finished);
                let (metadata, count) = finished.encode_long(&partition, position.offset, limit);
                // The next owner would write the outputs of an omitted range again.
                (count == finished.ranges.len()).then_some(OffsetAndMetadata {
                    offset: position.offset,
                    leader_epoch: position.leader_epoch,
                    metadata,
                })
            };
            let scheduler = &mut state.scheduler;
            let (selection, mut next) =
                scheduler.take_staged(&partition, is_in_order, planner, encode)?;
            scheduler.store_delay(&partition, next.offset, &mut next.metadata, limit);
            let stored = state.commits.stored_for(&partition, topic_id);
            let is_stored = stored.is_some_and(|stored| is_same(stored, &next));
            if selection.taken.is_empty() && is_stored {
                state.scheduler.omitted(selection);
                return None;
            }
            Some(Part {
                partition: partition.clone(),
                offset: BoundOffset::new(topic_id, next),
                selection,
            })
        })
    });
    parts.collect()
}
