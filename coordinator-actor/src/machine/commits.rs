//! Commits, in order: one request at a time, and what is asked for meanwhile goes into the next, the newest offset of each
//! partition. So an older commit never overwrites a newer one, and what waits is bounded by the partitions, not by the calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::context::{Context, Retry};
use super::finder::refused;
use crate::error::GroupError;
use crate::model::{Answer, AskId, CallId, Effect, Identity, Note, Offsets, Request};

#[derive(Debug, Default)]
pub(super) struct Commits {
    in_flight: Option<InFlight>,
    queued: Batch,
    retry: Retry,
}

#[derive(Debug)]
struct InFlight {
    id: AskId,
    batch: Batch,
    identity: Option<Identity>,
    /// Not this member's any more: a second attempt could undo what the next owner committed.
    let_go: BTreeSet<TopicPartition>,
}

#[derive(Debug, Default)]
struct Batch {
    offsets: Offsets,
    waiters: Vec<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    who: Who,
    partitions: Vec<TopicPartition>,
    deadline: Instant,
}

/// Who wants a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Who {
    /// The application.
    Call(CallId),
    /// `enable.auto.commit`, now and then.
    Interval,
    /// Before partitions become another's.
    Handover,
    /// Before the consumer closes.
    Close,
}

impl Who {
    const fn is_call(self) -> bool {
        matches!(self, Self::Call(_))
    }

    const fn is_retried(self) -> bool {
        !matches!(self, Self::Interval)
    }
}

/// Somebody's commit has ended.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) who: Who,
    pub(super) result: Result<(), GroupError>,
}

impl Commits {
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.queued.waiters.is_empty()
    }

    pub(super) fn wants_coordinator(&self) -> bool {
        !self.is_idle()
    }

    /// Whether this one waits already.
    pub(super) fn has(&self, who: Who) -> bool {
        let in_flight = self.in_flight.iter().flat_map(|sent| &sent.batch.waiters);
        let mut waiters = in_flight.chain(&self.queued.waiters);
        waiters.any(|waiter| waiter.who == who)
    }

    /// Whether a commit of the application is waiting for one of these partitions.
    pub(super) fn concerns(&self, partitions: &[TopicPartition]) -> bool {
        let partitions: BTreeSet<_> = partitions.iter().collect();
        self.called().any(|name| partitions.contains(name))
    }

    /// The partitions for which commits of the application are waiting.
    pub(super) fn called(&self) -> impl Iterator<Item = &TopicPartition> {
        let in_flight = self.in_flight.iter().flat_map(|sent| &sent.batch.waiters);
        let waiters = in_flight.chain(&self.queued.waiters);
        waiters
            .filter(|waiter| waiter.who.is_call())
            .flat_map(|waiter| &waiter.partitions)
    }

    /// Wants offsets committed until `deadline`.
    pub(super) fn insert(&mut self, who: Who, mut offsets: Offsets, deadline: Instant) {
        if who == Who::Interval {
            // Merging would replace the offset and the metadata that the application chose.
            for name in self.called() {
                offsets.remove(name);
            }
        }
        self.queued.waiters.push(Waiter {
            who,
            partitions: offsets.keys().cloned().collect(),
            deadline,
        });
        self.queued.offsets.extend(offsets);
    }

    /// The newest commit also waits for earlier commits of these partitions, which it can no longer carry itself.
    pub(super) fn also_await<'a>(&mut self, partitions: impl Iterator<Item = &'a TopicPartition>) {
        let Batch { offsets, waiters } = &mut self.queued;
        let sent = self.in_flight.as_ref().map(|sent| &sent.batch.offsets);
        let is_pending = |name: &&_| {
            offsets.contains_key(*name) || sent.is_some_and(|sent| sent.contains_key(*name))
        };
        if let Some(newest) = waiters.last_mut() {
            newest
                .partitions
                .extend(partitions.filter(is_pending).cloned());
        }
    }

    /// Sends what waits, as who the member is: `Err` if it is nobody who may commit now, `None` if that is known later.
    pub(super) fn act(
        &mut self,
        identity: Option<Result<Option<Identity>, GroupError>>,
        ended: &mut Vec<Ended>,
        context: &mut Context<'_>,
    ) {
        if self.in_flight.is_some() || self.queued.waiters.is_empty() {
            return;
        }
        if self.queued.offsets.is_empty() {
            // whoever wants nothing committed waits for those before, and there is none
            self.end_queued(&Ok(()), ended);
            return;
        }
        let identity = match identity {
            Some(Ok(identity)) => identity,
            Some(Err(error)) => {
                self.end_queued(&Err(error), ended);
                return;
            }
            None => return,
        };
        if !self.retry.is_due(context.now) {
            return;
        }
        let request = Request::OffsetCommit {
            identity: identity.clone(),
            offsets: self.queued.offsets.clone(),
        };
        if let Some(id) = context.ask(request) {
            self.in_flight = Some(InFlight {
                id,
                batch: std::mem::take(&mut self.queued),
                identity,
                let_go: BTreeSet::new(),
            });
        }
    }

    fn end_queued(&mut self, result: &Result<(), GroupError>, ended: &mut Vec<Ended>) {
        let batch = std::mem::take(&mut self.queued);
        ended.extend(batch.waiters.into_iter().map(|waiter| Ended {
            who: waiter.who,
            result: result.clone(),
        }));
    }

    /// There is no coordinator to be had for the group.
    pub(super) fn fail_all(&mut self, error: &GroupError, ended: &mut Vec<Ended>) {
        self.end_queued(&Err(error.clone()), ended);
    }

    /// These are not this member's any more: what was not committed of them may be another's to commit (F018).
    pub(super) fn let_go(
        &mut self,
        partitions: &[TopicPartition],
        cause: Option<&WireError>,
        ended: &mut Vec<Ended>,
        context: &Context<'_>,
    ) {
        if !partitions.is_empty() {
            let error = |_: &_| match (context.group(), cause) {
                (group, None | Some(WireError::Rejected { .. })) => {
                    GroupError::RebalanceInProgress { group }
                }
                (group, last) => GroupError::TimedOut {
                    group,
                    last: last.cloned(),
                },
            };
            self.cancel(|name| partitions.contains(name), error, ended);
        }
    }

    /// Fails the commits for topics deleted since `before`. A retry could reach a new topic of the same name and skip its records.
    pub(super) fn drop_deleted(
        &mut self,
        before: &ClusterSnapshot,
        ended: &mut Vec<Ended>,
        context: &Context<'_>,
    ) {
        const DELETED: ErrorCode = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let is_deleted = |name: &TopicPartition| {
            let id = |cluster: &ClusterSnapshot| Some(cluster.topics.get(name.topic())?.topic.id);
            match (id(before), id(context.cluster)) {
                (Some(old), Some(new)) => old != new && !old.is_nil() && !new.is_nil(),
                (Some(_), None) => context.cluster.missing.get(name.topic()) == Some(&DELETED),
                (None, _) => false,
            }
        };
        self.cancel(
            is_deleted,
            |name| commit_error(name, DELETED, context),
            ended,
        );
    }

    /// Fails the queued commits of some partitions, and does not retry the one in flight.
    fn cancel(
        &mut self,
        is_cancelled: impl Fn(&TopicPartition) -> bool,
        error: impl Fn(&TopicPartition) -> GroupError,
        ended: &mut Vec<Ended>,
    ) {
        if let Some(sent) = &mut self.in_flight {
            let names = sent.batch.offsets.keys();
            sent.let_go
                .extend(names.filter(|name| is_cancelled(name)).cloned());
        }
        self.queued.waiters.retain(|waiter| {
            let cancelled = waiter.partitions.iter().find(|name| is_cancelled(name));
            ended.extend(cancelled.map(|name| Ended {
                who: waiter.who,
                result: Err(error(name)),
            }));
            cancelled.is_none()
        });
        self.forget_the_unwanted();
    }

    /// Gives up on whoever waited long enough.
    pub(super) fn expire(
        &mut self,
        last: Option<&WireError>,
        ended: &mut Vec<Ended>,
        context: &Context<'_>,
    ) {
        let in_flight = self.in_flight.as_mut().map(|sent| &mut sent.batch.waiters);
        for waiters in in_flight.into_iter().chain([&mut self.queued.waiters]) {
            for waiter in waiters.extract_if(.., |waiter| waiter.deadline <= context.now) {
                let group = context.group();
                let last = last.cloned();
                ended.push(Ended {
                    who: waiter.who,
                    result: Err(GroupError::TimedOut { group, last }),
                });
            }
        }
        self.forget_the_unwanted();
    }

    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let in_flight = self.in_flight.iter().flat_map(|sent| &sent.batch.waiters);
        let waiters = in_flight.chain(&self.queued.waiters);
        let deadline = waiters.map(|waiter| waiter.deadline).min()?;
        let waits = self.in_flight.is_none() && !self.queued.waiters.is_empty();
        let retry = waits.then(|| self.retry.at(now)).flatten();
        Some(retry.map_or(deadline, |at| at.min(deadline)))
    }

    /// When whoever failed may try again.
    pub(super) fn retry_at(&self, now: Instant) -> Option<Instant> {
        self.retry.at(now)
    }

    pub(super) fn awaits(&self, id: AskId) -> bool {
        self.in_flight.as_ref().is_some_and(|sent| sent.id == id)
    }

    /// The answer to what is in flight, while the member is `identity`. Returns the worst of what was answered; what it says of a
    /// member that this one is not any more is nothing.
    pub(super) fn answered(
        &mut self,
        answer: Result<Answer, WireError>,
        identity: Option<&Identity>,
        ended: &mut Vec<Ended>,
        context: &mut Context<'_>,
    ) -> ErrorCode {
        let mut worst = ErrorCode::NONE;
        let Some(sent) = self.in_flight.take() else {
            return worst;
        };
        let codes = match answer {
            Ok(Answer::OffsetCommit(codes)) => codes,
            Ok(_) => BTreeMap::new(),
            // as if the broker had said to look for another
            Err(_) => sent
                .batch
                .offsets
                .keys()
                .map(|name| (name.clone(), ErrorCode::NETWORK_EXCEPTION))
                .collect(),
        };
        let epoch_moved = identity != sent.identity.as_ref();
        let mut acknowledged = Vec::new();
        let mut again = Offsets::new();
        let mut refused = BTreeMap::new();
        for (name, offset) in sent.batch.offsets {
            // a partition that the answer leaves out was not committed
            let code = codes.get(&name).copied();
            let code = code.unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
            if code.is_ok() {
                acknowledged.push((name, offset.offset));
                continue;
            }
            if severity(code) > severity(worst) {
                worst = code;
            }
            let meets_rebalance = match code {
                ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::STALE_MEMBER_EPOCH => {
                    sent.identity.is_some()
                }
                ErrorCode::ILLEGAL_GENERATION => epoch_moved && identity.is_some(),
                _ => false,
            };
            if (meets_rebalance || is_retried(code)) && !sent.let_go.contains(&name) {
                again.insert(name.clone(), offset);
            }
            refused.insert(name, code);
        }
        context.push(Effect::Acknowledged(acknowledged));
        if refused.is_empty() {
            self.retry.succeeded();
        } else {
            self.retry.failed(context);
        }
        for mut waiter in sent.batch.waiters {
            waiter.partitions.retain(|name| refused.contains_key(name));
            let fails = |name: &&TopicPartition| {
                let code = refused.get(*name).copied().unwrap_or_default();
                // An automatic commit must not hold up a rebalance for an error that may last.
                let may_last = match code {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::REBALANCE_IN_PROGRESS => {
                        true
                    }
                    ErrorCode::STALE_MEMBER_EPOCH => !epoch_moved,
                    _ => false,
                };
                !again.contains_key(*name)
                    || !waiter.who.is_retried()
                    || (may_last && !waiter.who.is_call())
            };
            let failed = waiter.partitions.iter().find(fails);
            if let Some(name) = failed {
                let code = refused.get(name).copied().unwrap_or_default();
                ended.push(Ended {
                    who: waiter.who,
                    result: Err(commit_error(name, code, context)),
                });
            } else if waiter.partitions.is_empty() {
                ended.push(Ended {
                    who: waiter.who,
                    result: Ok(()),
                });
            } else {
                self.queued.waiters.push(waiter);
            }
        }
        for (name, offset) in again {
            // what came meanwhile is newer
            self.queued.offsets.entry(name).or_insert(offset);
        }
        self.forget_the_unwanted();
        if epoch_moved && is_about_the_member(worst) {
            ErrorCode::NONE
        } else {
            worst
        }
    }

    /// Offsets for which nobody waits any more are not committed.
    fn forget_the_unwanted(&mut self) {
        let waiters = self.queued.waiters.iter();
        let wanted: BTreeSet<_> = waiters.flat_map(|waiter| &waiter.partitions).collect();
        self.queued.offsets.retain(|name, _| wanted.contains(name));
    }
}

/// Tells who waits, unless that is the machine itself.
pub(super) fn tell(ended: Ended, context: &mut Context<'_>) {
    match (ended.who, ended.result) {
        (Who::Call(call), result) => context.push(Effect::Committed(call, result)),
        (Who::Interval | Who::Handover | Who::Close, Err(error)) => {
            context.log(Note::AutoCommitFailed(error));
        }
        (Who::Interval | Who::Handover | Who::Close, Ok(())) => {}
    }
}

/// Whether the same commit may be made again, by the same member.
const fn is_retried(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::NETWORK_EXCEPTION
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    )
}

/// Whether it says something about who committed, rather than about the commit.
const fn is_about_the_member(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FENCED_INSTANCE_ID
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::REBALANCE_IN_PROGRESS
    )
}

const fn severity(code: ErrorCode) -> u8 {
    match code {
        ErrorCode::NONE => 0,
        ErrorCode::FENCED_INSTANCE_ID => 4,
        ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::FENCED_MEMBER_EPOCH => 3,
        ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::REQUEST_TIMED_OUT
        | ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::REBALANCE_IN_PROGRESS => 2,
        _ => 1,
    }
}

fn commit_error(name: &TopicPartition, error: ErrorCode, context: &Context<'_>) -> GroupError {
    let group = context.group();
    match error {
        ErrorCode::FENCED_INSTANCE_ID => GroupError::Fenced {
            group,
            instance_id: context.config.instance_id.clone(),
        },
        ErrorCode::REBALANCE_IN_PROGRESS => GroupError::RebalanceInProgress { group },
        ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::STALE_MEMBER_EPOCH
        | ErrorCode::FENCED_MEMBER_EPOCH => GroupError::CommitFailed { group, error },
        ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::INVALID_GROUP_ID => {
            refused(context, error)
        }
        _ => GroupError::OffsetRefused {
            group,
            partition: name.clone(),
            error,
        },
    }
}
