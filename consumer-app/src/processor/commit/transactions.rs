//! Commits staged outputs together with their offsets, one transaction at a time, in place of `commits`.
//!
//! Periodic and final commits are rounds of the same loop, so outputs and offsets always come from one selection. The producer
//! settles each transaction before it returns. If it cannot tell the outcome, the group's committed offsets do.

mod completion;
mod rebalances;
mod renewals;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;
use metadata_actor::messages::LeaderUnknown;
use processor_machine::{Checkpoint, Finish, Selection};
use producer_actor::{
    AbortCause, FatalError, InputOffset, Member, Message, Producer, SendFailure, Transaction,
    TransactionError, TransientCause,
};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};
use uuid::Uuid;

pub(crate) use self::completion::Transactional;
use crate::config::GroupProtocol;
use crate::health::TransactionWait;
use crate::processor::attempt::Attempt;
use crate::processor::model::delivery::Received;
use crate::processor::model::error::{Failure, Permanent, ProcessorError};
use crate::processor::model::settings::Guarantee;
use crate::processor::shared::position::synchronise;
use crate::processor::shared::transaction_state::Transactions;
use crate::processor::shared::{Shared, State, renewal};
use crate::{ErrorCode, OffsetAndMetadata, TopicPartition};

/// For how long transactions omit a partition whose topic the coordinator does not know, so that the others can commit.
const UNKNOWN_TOPIC_BACKOFF: Duration = Duration::from_secs(5);

/// A full buffer sends no Fetch that would reveal a recreated topic. The metadata is therefore refreshed at most this long after each
/// transaction, so that the position in the new topic soon replaces the old one, which only TxnOffsetCommit v6 rejects.
const TOPIC_ID_CHECK_INTERVAL: Duration = Duration::from_secs(5);

const JOIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

const BACKOFF: Backoff = Backoff {
    base: Duration::from_millis(20),
    max: Duration::from_secs(1),
};

/// What the loop has learnt from aborts.
#[derive(Default)]
struct Restrictions {
    /// The most bytes of a transaction, after one has taken longer than this timeout.
    cap: Option<(u64, Duration)>,
    omitted_until: BTreeMap<TopicPartition, Instant>,
}

/// Paces the metadata refreshes that follow transactions.
#[derive(Default)]
struct TopicIdCheck {
    not_before: Option<Instant>,
    /// A transaction has run since the last refresh.
    is_wanted: bool,
}

impl TopicIdCheck {
    fn is_due(&mut self, begins_transaction: bool, now: Instant) -> bool {
        self.is_wanted |= begins_transaction;
        let is_due = self.is_wanted && self.not_before <= Some(now);
        if is_due {
            self.not_before = Some(now + TOPIC_ID_CHECK_INTERVAL);
            self.is_wanted = begins_transaction;
        }
        is_due
    }
}

impl Restrictions {
    /// Returns whether the next transaction omits what has aborted this one.
    fn learn(&mut self, error: Option<&TransactionError>, bytes: u64, began: Instant) -> bool {
        match error {
            None => {
                if let Some((cap, timeout)) = &mut self.cap
                    && began.elapsed() < *timeout / 4
                {
                    *cap = cap.saturating_mul(2);
                }
            }
            Some(TransactionError::Aborted(AbortCause::Transient(TransientCause::TimedOut {
                after,
                ..
            }))) => {
                self.cap = Some((bytes / 2 + 1, *after));
            }
            Some(TransactionError::Aborted(AbortCause::Offsets(codes))) => {
                let gone = codes.iter().filter(|(_, code)| {
                    matches!(
                        **code,
                        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID
                    )
                });
                let (until, known) = (
                    Instant::now() + UNKNOWN_TOPIC_BACKOFF,
                    self.omitted_until.len(),
                );
                self.omitted_until
                    .extend(gone.map(|(partition, _)| (partition.clone(), until)));
                return self.omitted_until.len() > known;
            }
            Some(_) => {}
        }
        false
    }
}

/// One partition's part of a transaction.
struct Part {
    partition: TopicPartition,
    topic_id: Option<Uuid>,
    next: OffsetAndMetadata,
    selection: Selection<Arc<Received>>,
}

async fn run(shared: &Arc<Shared>) -> Infallible {
    let Err(error) = commit_until_failure(shared).await;
    shared
        .transactions
        .rounds
        .send_modify(|rounds| rounds.has_failed = true);
    shared.fail(error);
    std::future::pending().await
}

async fn commit_until_failure(shared: &Arc<Shared>) -> Result<Infallible, ProcessorError> {
    let Transactions {
        turn,
        wanted,
        rounds,
        ..
    } = &shared.transactions;
    let starting = turn.lock().await;
    until_admitted(shared).await?;
    let producer = shared.producer().await?;
    (shared.transactions.producer).get_or_init(|| producer.clone());
    let wait = TransactionWait::ProducerId(actor_kit::now());
    let started = shared
        .transactions
        .wait_for(wait, producer.init_transactions());
    started.await.map_err(cannot_write)?;
    drop(starting);
    let (mut next_round, mut failures) =
        (Instant::now() + shared.settings.commit_interval(), 0_u32);
    let (mut restrictions, mut check) = (Restrictions::default(), TopicIdCheck::default());
    loop {
        let is_round_due = tokio::select! {
            biased;
            () = wanted.notified(), if failures == 0 => true,
            () = sleep_until(next_round) => true,
            () = renewal::until_due(shared) => false,
        };
        let _turn = turn.lock().await;
        // The renewal comes first, because outputs that cannot be written hold a transaction until its timeout.
        renewals::renew_if_due(shared, producer, failures > 0).await?;
        if !is_round_due {
            continue;
        }
        next_round = Instant::now() + shared.settings.commit_interval();
        rounds.send_modify(|rounds| rounds.begun += 1);
        match round(shared, producer, &mut restrictions, &mut check).await? {
            Round::Complete => {
                rounds.send_modify(|rounds| rounds.complete = rounds.begun);
                failures = 0;
            }
            Round::Unfinished => {
                failures = 0;
                wanted.notify_one();
            }
            Round::Aborted => {
                next_round = Instant::now() + BACKOFF.delay(failures, fastrand::u64(..));
                failures = failures.saturating_add(1);
            }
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

enum Round {
    Complete,
    /// The next should follow at once: this one was capped, or was aborted for a record or a partition that the next omits.
    Unfinished,
    Aborted,
}

async fn round(
    shared: &Arc<Shared>,
    producer: &Producer,
    restrictions: &mut Restrictions,
    check: &mut TopicIdCheck,
) -> Result<Round, ProcessorError> {
    let member = identity(shared).await?;
    let mut parts = select(shared, restrictions);
    if check.is_due(!parts.is_empty(), Instant::now()) {
        shared.consumer.ports.metadata.do_send(LeaderUnknown);
    }
    let health = &shared.consumer.ports.registry;
    if parts.is_empty() {
        health.settle_transactions();
        return Ok(Round::Complete);
    }
    health.begin_transaction();
    let records = parts.iter().flat_map(|part| &part.selection.records);
    let mut messages = Vec::with_capacity(records.clone().map(|record| record.outputs.len()).sum());
    records.for_each(|record| messages.extend_from_slice(&record.outputs));
    let offsets = parts
        .iter()
        .map(|part| (&part.partition, part.topic_id, &part.next));
    let began = Instant::now();
    let result = transact(shared, producer, messages, member, offsets).await;
    let error = match result {
        Err(TransactionError::Unknown) if has_committed(shared, &parts).await => None,
        result => result.err(),
    };
    if error.is_none() {
        health.settle_transactions();
    }
    let bytes = parts.iter().map(|part| part.selection.bytes()).sum();
    let is_corrected = restrictions.learn(error.as_ref(), bytes, began);
    let round = match &error {
        None if parts.iter().any(|part| part.selection.is_capped) => Round::Unfinished,
        None => Round::Complete,
        Some(TransactionError::Aborted(AbortCause::Message(failure))) => {
            reject(shared, &mut parts, failure);
            Round::Unfinished
        }
        Some(_) if is_corrected => Round::Unfinished,
        Some(_) => Round::Aborted,
    };
    let awaited = &shared.transactions.awaited;
    drop(
        shared.with(|state| {
            awaited.observe(state, |state| end(shared, state, parts, error.as_ref()))
        }),
    );
    // A missing or denied output topic stops every run, which must not cost the offsets.
    if let Some(TransactionError::Fatal(FatalError::Produce(_))) = error {
        renewals::renew_before_failing(shared, producer).await;
    }
    report(shared, error)?;
    Ok(round)
}

/// `member` must have been read before the offsets were chosen. A newer generation could otherwise commit a partition that was lost in
/// between, since the broker checks only the generation.
async fn transact(
    shared: &Shared,
    producer: &Producer,
    messages: Vec<Message>,
    member: Member,
    offsets: impl Iterator<Item = (&TopicPartition, Option<Uuid>, &OffsetAndMetadata)>,
) -> Result<(), TransactionError> {
    let offsets = offsets.map(|(partition, topic_id, next)| {
        let next = InputOffset::new(next.offset, next.leader_epoch, next.metadata.clone());
        (partition.clone(), next.with_topic_id(topic_id))
    });
    let call = producer.transact(Transaction::new(messages, member, offsets.collect()));
    let wait = TransactionWait::Outcome(actor_kit::now());
    shared.transactions.wait_for(wait, call).await
}

async fn identity(shared: &Shared) -> crate::Result<Member> {
    let member = shared.consumer.group_metadata().await?;
    Ok(Member::new(
        member.group_id,
        member.generation_id,
        member.member_id,
        member.group_instance_id,
    ))
}

/// Logs an abort, and returns a fatal error.
fn report(shared: &Shared, error: Option<TransactionError>) -> Result<(), ProcessorError> {
    match error {
        None => {}
        Some(error @ TransactionError::Fatal(_)) => return Err(cannot_write(error)),
        // Every rebalance can cause this, and the next round has the new generation.
        Some(
            error @ TransactionError::Aborted(AbortCause::Membership(_) | AbortCause::Revoked),
        ) => {
            debug!(group = shared.group(), %error, "retrying the transaction")
        }
        Some(error) => {
            warn!(group = shared.group(), %error, "the transaction did not commit; retrying its records")
        }
    }
    Ok(())
}

fn select(shared: &Shared, restrictions: &mut Restrictions) -> Vec<Part> {
    let is_in_order = shared.settings.guarantee == Guarantee::ExactlyOnceInOrder;
    shared.with(|state| state.scheduler.begin_transaction());
    let (mut partitions, now) = (shared.assigned(), Instant::now());
    restrictions.omitted_until.retain(|_, until| *until > now);
    partitions.retain(|partition| !restrictions.omitted_until.contains_key(partition));
    let max_bytes = (restrictions.cap).map_or(u64::MAX, |(cap, _)| {
        cap.div_ceil(partitions.len().max(1) as u64)
    });
    let parts = partitions.into_iter().filter_map(|partition| {
        // The id is read before the position, so that a checkpoint of a deleted topic never gets the id of its successor.
        let topic_id = shared.consumer.ports.shared.owned(&partition)?.topic_id();
        synchronise(shared, &partition).then_some(())?;
        shared.with(|state| {
            // The broker has accepted the stored length, and the ranges in it cannot be dropped.
            let stored = state
                .commits
                .stored
                .get(&partition)
                .map_or(0, |stored| stored.metadata.len());
            let limit = state.commits.metadata_limit(&partition).max(stored);
            let encode = |Checkpoint {
                              position, finished, ..
                          }| {
                let (metadata, count) = finished.encode(&partition, position.offset, limit);
                // The next owner would write the outputs of an omitted range again.
                (count == finished.ranges.len()).then_some(OffsetAndMetadata {
                    offset: position.offset,
                    leader_epoch: position.leader_epoch,
                    metadata,
                })
            };
            let (selection, next) =
                state
                    .scheduler
                    .select(&partition, is_in_order, max_bytes, encode)?;
            let is_stored = state
                .commits
                .stored
                .get(&partition)
                .is_some_and(|stored| is_same(stored, &next));
            if selection.records.is_empty() && is_stored {
                state.scheduler.aborted(selection);
                return None;
            }
            Some(Part {
                partition: partition.clone(),
                topic_id,
                next,
                selection,
            })
        })
    });
    parts.collect()
}

/// Brokers do not always return the leader epoch.
fn is_same(one: &OffsetAndMetadata, other: &OffsetAndMetadata) -> bool {
    (one.offset, &one.metadata) == (other.offset, &other.metadata)
}

/// Decides a transaction whose outcome is unknown. It may have committed although this returns false, but only if its partitions have
/// since moved on under another owner. The retry then has a stale generation, and is rejected.
async fn has_committed(shared: &Shared, parts: &[Part]) -> bool {
    let mut attempt = 0_u32;
    loop {
        // A part with records always changes the commit. One match suffices, since a deleted topic loses its offsets.
        let owned = |part: &&Part| {
            !part.selection.records.is_empty()
                && shared.with(|state| state.scheduler.is_owned(&part.selection))
        };
        let parts: Vec<_> = parts.iter().filter(owned).collect();
        if parts.is_empty() {
            return false;
        }
        match shared
            .consumer
            .committed(parts.iter().map(|part| &part.partition))
            .await
        {
            Ok(stored) => {
                let is_stored = |part: &&Part| {
                    let stored = stored.get(&part.partition).and_then(Option::as_ref);
                    stored.is_some_and(|stored| is_same(stored, &part.next))
                };
                return parts.iter().any(is_stored);
            }
            Err(error) if error.needs_operator() && !shared.stopping.initialized() => {
                shared.fail(error.into())
            }
            Err(error) => shared.tolerate(error),
        }
        sleep(BACKOFF.delay(attempt, fastrand::u64(..))).await;
        attempt = attempt.saturating_add(1);
    }
}

/// Gives up the input record of a rejected output.
fn reject(shared: &Arc<Shared>, parts: &mut [Part], failure: &SendFailure) {
    let mut outputs = 0;
    let found = parts.iter_mut().find_map(|Part { selection, .. }| {
        let index = selection.records.iter().position(|record| {
            outputs += record.outputs.len();
            failure.index < outputs
        })?;
        Some((selection, index))
    });
    let rejected = found.and_then(|(selection, index)| {
        shared.with(|state| state.scheduler.reject(selection, index, actor_kit::now()))
    });
    let Some((work, how)) = rejected else { return };
    let (attempt, failure) = (
        Attempt::new(shared, work),
        Failure::Error(Permanent::new(failure.error.clone()).into()),
    );
    match how {
        Finish::DeadLettered => attempt.dead_letter_failed(failure),
        _ => attempt.reject(failure),
    }
}

/// Applies a transaction's outcome. Returns what it has finished, to be freed outside the lock.
fn end(
    shared: &Shared,
    state: &mut State,
    parts: Vec<Part>,
    error: Option<&TransactionError>,
) -> impl Sized + use<> {
    let no_rejections = BTreeMap::new();
    let rejections = match error {
        Some(TransactionError::Aborted(AbortCause::Offsets(rejections))) => rejections,
        _ => &no_rejections,
    };
    let (mut finished, now) = (Vec::new(), Instant::now());
    for Part {
        partition,
        next,
        selection,
        ..
    } in parts
    {
        let is_owned = state.scheduler.is_owned(&selection);
        if error.is_some() {
            let code = rejections.get(&partition).filter(|_| is_owned);
            if let Some(
                &(ErrorCode::OFFSET_METADATA_TOO_LARGE | ErrorCode::INVALID_COMMIT_OFFSET_SIZE),
            ) = code
            {
                state.commits.shorten(&partition, next.metadata.len());
            }
            state.scheduler.aborted(selection);
            continue;
        }
        selection
            .records
            .iter()
            .for_each(|record| state.totals.count(record.how, 1));
        finished.push(state.scheduler.committed(selection));
        if is_owned {
            // The consumer does not see a transaction's commit, and would count its lag from an older offset.
            if let Some(owned) = shared.consumer.ports.shared.owned(&partition) {
                owned.acknowledge(next.offset);
            }
            state.commits.renewal.committed(&partition, now);
            state.commits.stored.insert(partition, next);
        }
    }
    state.scheduler.end_transaction();
    count(state, error);
    finished
}

fn count(state: &mut State, error: Option<&TransactionError>) {
    let totals = state.totals.transactions.get_or_insert_default();
    match error {
        None => (totals.commits, totals.consecutive_aborts) = (totals.commits + 1, 0),
        Some(error) => {
            totals.aborts += 1;
            totals.consecutive_aborts += 1;
            totals.fenced += u64::from(matches!(
                error,
                TransactionError::Aborted(AbortCause::Membership(_))
            ));
            totals.last_abort = Some(error.to_string());
        }
    }
}
