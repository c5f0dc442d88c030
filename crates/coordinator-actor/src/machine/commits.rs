//! The commit queue. One OffsetCommit request is in flight at a time, and commits that arrive
//! meanwhile are merged into the next, with the newest offset of each partition. An older commit
//! therefore never overwrites a newer one, and the queued offsets are bounded by the number of
//! partitions, not of calls.
//!
//! Partitions succeed and fail independently, and a commit ends when all its partitions have a
//! result. Offsets that do not fit within the request size limit go into the following requests.
//!
//! The inputs are `insert`, `handle_response`, `cancel_partitions` and the `drop_` methods. The
//! effects are OffsetCommit requests, acknowledged offsets, metadata refreshes, and one [`EndedCommit`] per
//! commit that `prune` has not removed. The caller must call `expire` and `act` after each input
//! and at the time that `due` returns.

mod codes;
mod earlier;
mod response;
mod size;
mod topics;
mod waiters;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use kafka_types::{ClusterSnapshot, TopicPartition};
use kafka_wire::WireError;

pub(super) use self::earlier::EarlierCommits;
pub(super) use self::response::is_between_generations;
use self::size::{SizeLimit, Split};
use self::topics::MissingPartitions;
pub(super) use self::topics::{is_deleted, is_replaced};
use self::waiters::{CommitKey, Waiters};
use super::context::{Context, Retry};
#[cfg(test)]
use super::tests::commit_cost::count_visit;
use crate::commit::{BoundOffset, BoundOffsets, CommitOutcome};
use crate::error::GroupError;
use crate::model::{CallId, Connection, Effect, Identity, Note, Request, RequestId};

#[derive(Debug, Default)]
pub(super) struct Commits {
    in_flight: Option<SentOffsetCommit>,
    queued: MergedCommits,
    next_key: CommitKey,
    retry: Retry,
    size: SizeLimit,
    missing: MissingPartitions,
    /// Whether the commit of a topic that the consumer has never seen fails as promptly as that of
    /// a deleted topic.
    pub(super) is_like_librdkafka: bool,
}

#[derive(Debug)]
struct SentOffsetCommit {
    id: RequestId,
    /// The commits whose result depends on the OffsetCommit request in flight, with all their
    /// offsets. This includes offsets that the request size limit kept out of the request.
    batch: MergedCommits,
    split: Split,
    identity: Option<Identity>,
    connection: Connection,
    /// The partitions that were revoked, or whose topic was deleted, while the OffsetCommit request
    /// was in flight, each with the error to report. Their offsets are not retried if the request
    /// fails, because a retry could overwrite the next owner's commit or reach a new topic of the
    /// same name.
    cancelled: BTreeMap<TopicPartition, GroupError>,
}

#[derive(Debug, Default)]
struct MergedCommits {
    offsets: BoundOffsets,
    waiters: Waiters,
    /// The partitions whose offsets have not been compared with the current metadata yet. `None`
    /// stands for all.
    unchecked: Option<Vec<TopicPartition>>,
}

impl MergedCommits {
    /// Removes the offsets of those `partitions` that belong to no pending commit, for example
    /// because their commit has timed out, so that they are not sent.
    fn drop_unawaited<'a>(&mut self, partitions: impl IntoIterator<Item = &'a TopicPartition>) {
        for name in partitions {
            if self.waiters.waiting_for(name).next().is_none() {
                self.offsets.remove(name);
            }
        }
    }
}

#[derive(Debug)]
struct Waiter {
    requester: Requester,
    /// The partitions of this commit that have no final result yet: their offsets are queued, in
    /// flight or waiting for a retry.
    partitions: Vec<TopicPartition>,
    /// The pending partitions that the last response rejected as unknown, each with its error.
    unknown: BTreeMap<TopicPartition, GroupError>,
    deadline: Instant,
    outcome: CommitOutcome,
}

impl Waiter {
    fn end(self) -> EndedCommit {
        EndedCommit {
            requester: self.requester,
            outcome: self.outcome,
        }
    }

    /// Ends the commit at its deadline. If it waits only for unknown partitions, the coordinator is
    /// not the cause, so those partitions fail with their own errors instead of `timeout`.
    fn expire(mut self, timeout: GroupError) -> EndedCommit {
        if self.unknown.is_empty()
            || self
                .partitions
                .iter()
                .any(|name| !self.unknown.contains_key(name))
        {
            return self.abort(timeout);
        }
        self.outcome.failed.append(&mut self.unknown);
        self.end()
    }

    fn abort(self, error: GroupError) -> EndedCommit {
        EndedCommit {
            requester: self.requester,
            outcome: self.outcome.abort(self.partitions, error),
        }
    }
}

/// The origin of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Requester {
    /// A manual commit, which the application requested with this call.
    Call(CallId),
    /// The periodic automatic commit.
    Interval,
    /// The automatic commit of partitions that are being revoked.
    Handover,
    /// The final automatic commit of manually assigned partitions when the consumer closes.
    Close,
}

impl Requester {
    const fn is_call(self) -> bool {
        matches!(self, Self::Call(_))
    }
}

/// A finished commit and its outcome.
#[derive(Debug)]
pub(super) struct EndedCommit {
    pub(super) requester: Requester,
    pub(super) outcome: CommitOutcome,
}

impl Commits {
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.queued.waiters.is_empty()
    }

    pub(super) fn wants_coordinator(&self) -> bool {
        !self.is_idle()
    }

    /// The commits in flight, and the queued ones.
    fn batches(&self) -> impl Iterator<Item = &MergedCommits> {
        let in_flight = self.in_flight.iter().map(|sent| &sent.batch);
        in_flight.chain([&self.queued])
    }

    /// Whether the periodic automatic commit is queued or in flight.
    pub(super) fn has_periodic(&self) -> bool {
        self.batches().any(|batch| batch.waiters.has_periodic())
    }

    /// Whether an offset of this partition is queued or in flight.
    pub(super) fn is_pending(&self, name: &TopicPartition) -> bool {
        self.batches().any(|batch| batch.offsets.contains_key(name))
    }

    /// Whether a manual commit that is queued or in flight includes any partition.
    pub(super) fn has_manual(&self) -> bool {
        self.batches().any(|batch| batch.waiters.has_manual())
    }

    /// Whether a manual commit that is queued or in flight includes this partition.
    pub(super) fn has_manual_for(&self, name: &TopicPartition) -> bool {
        self.batches()
            .any(|batch| batch.waiters.has_manual_for(name))
    }

    /// Queues a commit, which times out at `deadline`.
    ///
    /// The commit also waits for earlier, unfinished commits of the `revoked` partitions. It can no
    /// longer include those, but the application takes its success to mean that all delivered
    /// records are committed.
    pub(super) fn insert<'a>(
        &mut self,
        requester: Requester,
        mut offsets: BoundOffsets,
        revoked: impl IntoIterator<Item = &'a TopicPartition>,
        deadline: Instant,
    ) {
        if requester == Requester::Interval && self.has_manual() {
            // A periodic automatic commit skips partitions that have a pending manual commit,
            // because merging the two would replace the offset and metadata that the application
            // chose.
            offsets.retain(|name, _| !self.has_manual_for(name));
        }
        let revoked = revoked.into_iter().filter(|name| self.is_pending(name));
        let partitions = offsets.keys().cloned().chain(revoked.cloned()).collect();
        let waiter = Waiter {
            requester,
            partitions,
            unknown: BTreeMap::new(),
            deadline,
            outcome: CommitOutcome::default(),
        };
        self.queued.waiters.insert(self.next_key, waiter);
        self.next_key += 1;
        if let Some(unchecked) = &mut self.queued.unchecked {
            unchecked.extend(offsets.keys().cloned());
        }
        if self.queued.offsets.is_empty() {
            self.queued.offsets = offsets;
        } else {
            self.queued.offsets.extend(offsets);
        }
    }

    /// See [`Waiters::prune`]. Only the queued commits can grow in number.
    pub(super) fn prune<'a>(
        &mut self,
        is_abandoned: impl Fn(CallId) -> bool,
        lookups: impl Iterator<Item = &'a EarlierCommits>,
    ) -> Vec<CallId> {
        let boundaries = lookups.map(EarlierCommits::boundary);
        self.queued.waiters.prune(is_abandoned, boundaries)
    }

    /// Sends the queued offsets in an OffsetCommit request, unless a request is in flight or a
    /// backoff is running. `identity` is the member id and generation to send. If it is an error,
    /// the queued commits fail with that error. If it is `None`, the member is joining or leaving
    /// the group, and the commits stay queued.
    pub(super) fn act(
        &mut self,
        identity: Option<Result<Option<Identity>, GroupError>>,
        connection: Connection,
        ended: &mut Vec<EndedCommit>,
        context: &mut Context<'_>,
    ) {
        if self.in_flight.is_some() || self.queued.waiters.is_empty() {
            return;
        }
        let unchecked = self.queued.unchecked.replace(Vec::new());
        self.fail_queued(
            unchecked,
            |name, offset| topics::obsolete(name, offset.topic_id, context),
            ended,
        );
        if self.queued.offsets.is_empty() {
            // No offsets are left to send, so the queued commits, which are all empty, finish
            // without an OffsetCommit request.
            ended.extend(self.queued.waiters.drain().map(|(_, waiter)| waiter.end()));
            return;
        }
        let identity = match identity {
            Some(Ok(identity)) => identity,
            Some(Err(error)) => return self.fail_all(&error, ended),
            None => return,
        };
        if !self.retry.is_due(context.now) || context.coordinator.is_none() {
            return;
        }
        let split = self
            .size
            .split(&context.config.group_id, &self.queued.offsets, context.now);
        let mut offsets = self.queued.offsets.clone();
        for name in &split.deferred {
            offsets.remove(name);
        }
        let request = Request::OffsetCommit {
            identity: identity.clone(),
            offsets,
        };
        if let Some(id) = context.send_on(connection, request) {
            self.in_flight = Some(SentOffsetCommit {
                id,
                batch: std::mem::take(&mut self.queued),
                split,
                identity,
                connection,
                cancelled: BTreeMap::new(),
            });
        }
    }

    /// Fails all queued commits.
    pub(super) fn fail_all(&mut self, error: &GroupError, ended: &mut Vec<EndedCommit>) {
        let waiters = std::mem::take(&mut self.queued).waiters.drain();
        ended.extend(waiters.map(|(_, waiter)| waiter.abort(error.clone())));
    }

    /// Fails the pending commits of partitions that this member no longer owns, since a retry could
    /// overwrite the next owner's commit.
    pub(super) fn cancel_partitions(
        &mut self,
        partitions: &[TopicPartition],
        cause: Option<&WireError>,
        ended: &mut Vec<EndedCommit>,
        context: &Context<'_>,
    ) {
        if partitions.is_empty() {
            return;
        }
        let error = match (context.group(), cause) {
            (group, None | Some(WireError::Rejected { .. })) => {
                GroupError::RebalanceInProgress { group }
            }
            (group, last) => GroupError::TimedOut {
                group,
                last: last.cloned(),
            },
        };
        let partitions: BTreeSet<_> = partitions.iter().collect();
        self.cancel_in_flight(|name, _| partitions.contains(name).then(|| error.clone()));
        let affected = partitions
            .iter()
            .flat_map(|name| self.queued.waiters.waiting_for(name));
        for key in BTreeSet::from_iter(affected) {
            if let Some(waiter) = self.queued.waiters.remove(key) {
                self.queued.drop_unawaited(&waiter.partitions);
                ended.push(waiter.abort(error.clone()));
            }
        }
    }

    /// Fails the pending offsets that have no topic id and whose topic was deleted or recreated
    /// between the metadata snapshot `before` and the current snapshot. A retry could otherwise
    /// commit them to a new topic of the same name.
    pub(super) fn drop_deleted(
        &mut self,
        before: &ClusterSnapshot,
        ended: &mut Vec<EndedCommit>,
        context: &Context<'_>,
    ) {
        let error = |name: &TopicPartition, offset: &BoundOffset| match offset.topic_id {
            Some(_) => None,
            None => topics::deleted_since(name, before, context),
        };
        self.cancel_in_flight(error);
        self.fail_queued(None, error, ended);
        self.queued.unchecked = None;
    }

    /// Fails all pending offsets after a failover, because they belong to the former cluster's
    /// topics.
    pub(super) fn drop_all(&mut self, ended: &mut Vec<EndedCommit>, context: &Context<'_>) {
        let error = |name: &TopicPartition, _: &BoundOffset| {
            Some(GroupError::TopicRecreated {
                group: context.group(),
                partition: name.clone(),
            })
        };
        self.cancel_in_flight(error);
        self.fail_queued(None, error, ended);
    }

    /// Fails the queued offsets of partitions that were lost with their deleted topic. A position
    /// that was reset meanwhile has the id of the new topic, and would overwrite the commits of
    /// that topic's owner.
    pub(super) fn drop_lost_with_topic(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        ended: &mut Vec<EndedCommit>,
        context: &Context<'_>,
    ) {
        let error = |name: &TopicPartition, _: &BoundOffset| {
            Some(GroupError::TopicRecreated {
                group: context.group(),
                partition: name.clone(),
            })
        };
        let partitions = partitions.iter().copied().cloned().collect();
        self.fail_queued(Some(partitions), error, ended);
    }

    /// Marks offsets of the OffsetCommit request in flight so that they are not retried if the
    /// request fails. The callback `error` selects those offsets by returning the error to report
    /// for each.
    fn cancel_in_flight(
        &mut self,
        error: impl Fn(&TopicPartition, &BoundOffset) -> Option<GroupError>,
    ) {
        if let Some(sent) = &mut self.in_flight {
            let offsets = sent.batch.offsets.iter();
            sent.cancelled.extend(
                offsets.filter_map(|(name, offset)| Some((name.clone(), error(name, offset)?))),
            );
        }
    }

    /// Fails each queued offset for which the function `error` returns an error, `among` some
    /// partitions or else all. The commits that contain those offsets continue with their other
    /// partitions.
    fn fail_queued(
        &mut self,
        among: Option<Vec<TopicPartition>>,
        error: impl Fn(&TopicPartition, &BoundOffset) -> Option<GroupError>,
        ended: &mut Vec<EndedCommit>,
    ) {
        let MergedCommits {
            offsets, waiters, ..
        } = &mut self.queued;
        let failure = |(name, offset): (&TopicPartition, &BoundOffset)| {
            count_visit();
            error(name, offset).map(|error| (name.clone(), error))
        };
        let errors: BTreeMap<_, _> = match among {
            Some(names) => names
                .iter()
                .filter_map(|name| failure(offsets.get_key_value(name)?))
                .collect(),
            None => offsets.iter().filter_map(failure).collect(),
        };
        let mut affected = BTreeSet::new();
        for name in errors.keys() {
            offsets.remove(name);
            affected.extend(waiters.waiting_for(name));
        }
        for key in affected {
            let Some(mut waiter) = waiters.remove(key) else {
                continue;
            };
            let failed = waiter
                .partitions
                .iter()
                .filter_map(|name| Some((name.clone(), errors.get(name)?.clone())));
            waiter.outcome.failed.extend(failed);
            waiter.partitions.retain(|name| !errors.contains_key(name));
            if waiter.partitions.is_empty() {
                ended.push(waiter.end());
            } else {
                waiters.insert(key, waiter);
            }
        }
    }

    /// Fails the commits whose deadline has passed. `last` is the latest request failure, which a
    /// `TimedOut` error names as its cause.
    pub(super) fn expire(
        &mut self,
        last: Option<&WireError>,
        ended: &mut Vec<EndedCommit>,
        context: &Context<'_>,
    ) {
        let error = || GroupError::TimedOut {
            group: context.group(),
            last: last.cloned(),
        };
        while let Some(sent) = &mut self.in_flight
            && let Some(waiter) = sent.batch.waiters.pop_expired(context.now)
        {
            ended.push(waiter.expire(error()));
        }
        while let Some(waiter) = self.queued.waiters.pop_expired(context.now) {
            self.queued.drop_unawaited(&waiter.partitions);
            ended.push(waiter.expire(error()));
        }
    }

    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let deadlines = self
            .batches()
            .filter_map(|batch| batch.waiters.next_deadline());
        let deadline = deadlines.min()?;
        let waits = self.in_flight.is_none() && !self.queued.waiters.is_empty();
        let retry = if waits { self.retry.at(now) } else { None };
        Some(retry.map_or(deadline, |at| at.min(deadline)))
    }

    /// The end of the backoff after a failed OffsetCommit request, if that backoff is still
    /// running.
    pub(super) fn retry_at(&self, now: Instant) -> Option<Instant> {
        self.retry.at(now)
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        self.in_flight.as_ref().is_some_and(|sent| sent.id == id)
    }
}

/// Returns a finished manual commit's outcome to the application. For an automatic commit, which
/// has no caller, it only logs a failure.
pub(super) fn report_outcome(
    EndedCommit { requester, outcome }: EndedCommit,
    context: &mut Context<'_>,
) {
    if let Requester::Call(call) = requester {
        context.push(Effect::Committed(call, outcome));
    } else if let Err(error) = outcome.result() {
        context.log(Note::AutoCommitFailed(error));
    }
}

/// Tests count the visits of pending commits and offsets, to check that a commit costs the same
/// however many wait.
#[cfg(not(test))]
const fn count_visit() {}
