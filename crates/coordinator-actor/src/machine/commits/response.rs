//! Applies an OffsetCommit response, partition by partition.

use std::collections::BTreeMap;

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::codes::{
    commit_error, is_about_the_member, is_about_the_partition, is_missing, may_be_too_large,
    severity,
};
use super::{Commits, EndedCommit, Requester, Waiter, topics};
use crate::error::GroupError;
use crate::machine::context::Context;
use crate::model::{Connection, Effect, Identity, Response};

/// The next step for an offset that was not stored.
enum OffsetAction {
    /// The offset did not fit into the OffsetCommit request, or has failed during a join. It is
    /// sent in the next request.
    Deferred,
    /// The offset is sent again after a backoff. A periodic automatic commit is the exception: it
    /// fails, and a new automatic commit with the latest offsets takes its place.
    Retried(GroupError),
    /// A manual commit retries the offset after a backoff, whereas an automatic commit fails at
    /// once. The error can recur for a long time, and a rebalance that waits for an automatic
    /// commit must not be delayed by retries.
    RetriedByCalls(GroupError),
    Failed(GroupError),
}

const fn is_about_the_generation(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION
    )
}

/// Whether a classic group has rejected the commit because a rebalance has passed its join phase.
pub(in crate::machine) fn is_between_generations(response: &Result<Response, WireError>) -> bool {
    matches!(response, Ok(Response::OffsetCommit(codes)) if codes.values().copied().any(is_about_the_generation))
}

impl Commits {
    /// Whether the request in flight was sent during a join, and has failed for a reason other than
    /// one of its partitions. The join may have ended meanwhile, so that shows nothing about the
    /// membership, and the offsets are sent again.
    pub(in crate::machine) fn is_interim_failure(
        &self,
        response: &Result<Response, WireError>,
    ) -> bool {
        let is_decided = |code: &ErrorCode| code.is_ok() || is_about_the_partition(*code);
        self.in_flight
            .as_ref()
            .is_some_and(|sent| sent.connection == Connection::Spare)
            && !matches!(response, Ok(Response::OffsetCommit(codes)) if codes.values().all(is_decided))
    }

    /// Handles the response to the OffsetCommit request in flight, and returns its most severe
    /// error code for the caller to act on. `identity` is the member's current id and generation.
    /// If they have changed since the request was sent, a membership error such as
    /// ILLEGAL_GENERATION is outdated, and `NONE` is returned instead. `rejoins` means that a
    /// leaving member obtains the new generation for a retry.
    pub(in crate::machine) fn handle_response(
        &mut self,
        response: Result<Response, WireError>,
        identity: Option<&Identity>,
        rejoins: bool,
        ended: &mut Vec<EndedCommit>,
        context: &mut Context<'_>,
    ) -> ErrorCode {
        let is_interim_failure = self.is_interim_failure(&response);
        let Some(mut sent) = self.in_flight.take() else {
            return ErrorCode::NONE;
        };
        let is_member = sent.identity.is_some();
        let code_of = |name: &TopicPartition| match &response {
            Ok(Response::OffsetCommit(codes)) => codes
                .get(name)
                .copied()
                .unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR),
            Ok(_) => ErrorCode::UNKNOWN_SERVER_ERROR,
            Err(_) => ErrorCode::NETWORK_EXCEPTION,
        };
        let epoch_moved = identity != sent.identity.as_ref();
        let mut worst = ErrorCode::NONE;
        let mut backs_off = false;
        let mut stale = None;
        let mut acknowledged = sent.batch.offsets;
        let mut actions = BTreeMap::new();
        let unstored = acknowledged.extract_if(.., |name, _| {
            sent.split.deferred.contains(name) || !code_of(name).is_ok()
        });
        self.missing.expire(context.now);
        for (name, offset) in unstored {
            let action = match (code_of(&name), sent.split.reducible_bytes) {
                _ if sent.split.deferred.contains(&name) => OffsetAction::Deferred,
                (code, Some(bytes)) if may_be_too_large(code) => {
                    self.size.lower(bytes, context.now);
                    OffsetAction::Deferred
                }
                _ if is_interim_failure => OffsetAction::Deferred,
                (code, _) => {
                    let (code, error) = if code == ErrorCode::GROUP_ID_NOT_FOUND && is_member {
                        // GROUP_ID_NOT_FOUND for a member means that the member was removed and the
                        // group was then deleted, so it is handled like UNKNOWN_MEMBER_ID.
                        let group = context.group();
                        (
                            ErrorCode::UNKNOWN_MEMBER_ID,
                            GroupError::CommitFailed { group, error: code },
                        )
                    } else {
                        (code, commit_error(&name, code, context))
                    };
                    if severity(code) > severity(worst) {
                        worst = code;
                    }
                    let action = match code {
                        // The coordinator does not know the topic, and this consumer, which is not
                        // a group member, has never seen it either. The topic may not have been
                        // created yet, so, as in Java, a manual commit is retried until the topic
                        // exists or the commit times out.
                        _ if is_missing(code)
                            && !is_member
                            && !self.is_like_librdkafka
                            && !topics::has_existed(&name, offset.topic_id, context.cluster) =>
                        {
                            OffsetAction::RetriedByCalls(error)
                        }
                        _ if is_missing(code) => {
                            stale.get_or_insert_with(|| name.clone());
                            match topics::obsolete(&name, offset.topic_id, context) {
                                Some(error) => OffsetAction::Failed(error),
                                None if self.missing.is_retried(&name, context) => {
                                    OffsetAction::RetriedByCalls(error)
                                }
                                None => OffsetAction::Failed(error),
                            }
                        }
                        _ if rejoins && is_about_the_generation(code) => {
                            OffsetAction::Retried(error)
                        }
                        ErrorCode::STALE_MEMBER_EPOCH if is_member && epoch_moved => {
                            OffsetAction::Retried(error)
                        }
                        ErrorCode::STALE_MEMBER_EPOCH | ErrorCode::REBALANCE_IN_PROGRESS
                            if is_member =>
                        {
                            OffsetAction::RetriedByCalls(error)
                        }
                        ErrorCode::ILLEGAL_GENERATION if epoch_moved && identity.is_some() => {
                            OffsetAction::Retried(error)
                        }
                        _ if code.is_retried() => OffsetAction::Retried(error),
                        _ => OffsetAction::Failed(error),
                    };
                    // The retry backoff delays the commits of all partitions, so a non-retriable
                    // error that concerns only one partition does not start the backoff.
                    let is_isolated =
                        is_about_the_partition(code) && matches!(action, OffsetAction::Failed(_));
                    if !is_isolated {
                        backs_off = true;
                    }
                    action
                }
            };
            let action = match (action, sent.cancelled.remove(&name)) {
                (OffsetAction::Deferred, Some(error))
                | (OffsetAction::Retried(error) | OffsetAction::RetriedByCalls(error), Some(_))
                | (OffsetAction::Failed(error), _) => OffsetAction::Failed(error),
                (action, None) => {
                    // The offset is queued for a retry, unless a newer offset of the same partition
                    // was queued while the request was in flight.
                    self.queued.offsets.entry(name.clone()).or_insert(offset);
                    action
                }
            };
            actions.insert(name, action);
        }
        for name in acknowledged.keys() {
            self.missing.found(name);
        }
        context.push(Effect::Acknowledged(acknowledged));
        context.effects.extend(stale.map(Effect::RefreshMetadata));
        if backs_off {
            self.retry.failed(context);
        } else {
            self.retry.succeeded();
        }
        for (key, mut waiter) in sent.batch.waiters.drain() {
            waiter.apply(&actions);
            if waiter.partitions.is_empty() {
                ended.push(waiter.end());
            } else {
                self.queued.waiters.insert(key, waiter);
            }
        }
        self.queued.drop_unawaited(actions.keys());
        // A commit from outside the group shows nothing about a join that has begun since.
        if (epoch_moved || !is_member) && is_about_the_member(worst) {
            ErrorCode::NONE
        } else {
            worst
        }
    }
}

impl Waiter {
    /// Applies an OffsetCommit response to this commit: records the partitions that failed, and
    /// keeps as pending only the partitions whose offsets will be sent again.
    fn apply(&mut self, actions: &BTreeMap<TopicPartition, OffsetAction>) {
        self.unknown.clear();
        self.partitions.retain(|name| match actions.get(name) {
            None => false,
            Some(OffsetAction::Deferred) => true,
            Some(OffsetAction::Retried(_)) if self.requester != Requester::Interval => true,
            Some(OffsetAction::RetriedByCalls(error)) if self.requester.is_call() => {
                if matches!(error, GroupError::OffsetRefused { error, .. } if is_missing(*error)) {
                    self.unknown.insert(name.clone(), error.clone());
                }
                true
            }
            Some(
                OffsetAction::Retried(error)
                | OffsetAction::RetriedByCalls(error)
                | OffsetAction::Failed(error),
            ) => {
                self.outcome.failed.insert(name.clone(), error.clone());
                false
            }
        });
    }
}
