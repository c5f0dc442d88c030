//! Fetches committed offsets with OffsetFetch, for the positions of newly assigned partitions and
//! for the application's calls. Each lookup first waits for the earlier commits of its partitions.
//!
//! The inputs are `look_up`, `call`, `retain` and `handle_response`. The effects are one request at
//! a time, the positions for the buffer, and one result per call. The caller must call `expire` and
//! `act` after each input and at the time that `due` returns.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use buffer_actor::{CommittedOffset, FetchEpoch, PartitionId};
use kafka_protocol::messages::ApiKey;
use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::commits::{Commits, EarlierCommits};
use super::context::{Context, Retry};
use super::finder::rejection_error;
use super::first_start::{self, SeenTopics};
use crate::config::FirstStart;
use crate::error::GroupError;
use crate::model::{
    CallId, Effect, Fetched, Identity, OffsetAndMetadata, Request, RequestId, Response, TopicIds,
};

#[derive(Debug, Default)]
pub(super) struct CommittedOffsets {
    in_flight: Option<SentOffsetFetch>,
    positions: BTreeMap<PartitionId, PositionLookup>,
    calls: Vec<LookupCall>,
    retry: Retry,
    /// Whether the last OffsetFetch request was for all of the group's partitions. Such requests
    /// alternate with requests for listed partitions, so that a partition that keeps failing cannot
    /// starve a call for all offsets.
    was_for_all: bool,
    /// The coordinator did not know a topic id of the last request.
    had_unknown_id: bool,
    seen: SeenTopics,
    pub(super) start: LookupStart,
}

/// When the lookup of a position begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LookupStart {
    /// The actor may never receive metadata.
    #[default]
    AtOnce,
    /// The request needs the topic's id, to exclude the offset of a deleted topic of the same name.
    AfterMetadata,
}

impl LookupStart {
    fn defers(self, name: &TopicPartition, cluster: &ClusterSnapshot) -> bool {
        self == Self::AfterMetadata
            && !cluster.topics.contains_key(name.topic())
            && !cluster.missing.contains_key(name.topic())
    }
}

#[derive(Debug)]
struct SentOffsetFetch {
    id: RequestId,
    identity: Option<Identity>,
}

#[derive(Debug)]
struct PositionLookup {
    epoch: FetchEpoch,
    name: TopicPartition,
    earlier: EarlierCommits,
    /// Whether the OffsetFetch request in flight was sent for this lookup. If the lookup was queued
    /// only after the request was sent, the response is not used for it, because it could predate
    /// the last commit of the partition's previous owner.
    is_requested: bool,
    /// The topic did not exist when the request was sent, so an offset in the response is that of a
    /// deleted topic.
    was_missing: bool,
    /// The partition has no offset, so its requests include its topic's other partitions.
    needs_siblings: bool,
}

/// What a call for all offsets does with one that an open transaction is about to change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unstable {
    Awaited,
    /// Only such partitions are returned without an offset.
    Listed,
}

#[derive(Debug)]
struct LookupCall {
    id: CallId,
    missing: BTreeSet<TopicPartition>,
    /// Whether the application requested all of the group's committed offsets, which needs a
    /// separate OffsetFetch request without a partition list.
    wants_all: bool,
    unstable: Unstable,
    earlier: EarlierCommits,
    found: BTreeMap<TopicPartition, Option<OffsetAndMetadata>>,
    deadline: Instant,
    is_requested: bool,
}

impl CommittedOffsets {
    pub(super) fn wants_coordinator(&self) -> bool {
        !self.positions.is_empty() || !self.calls.is_empty()
    }

    pub(super) fn has_positions(&self) -> bool {
        !self.positions.is_empty()
    }

    /// The commits that each lookup is waiting for.
    pub(super) fn earlier_commits(&self) -> impl Iterator<Item = &EarlierCommits> {
        let positions = self.positions.values().map(|wanted| &wanted.earlier);
        let calls = self.calls.iter().map(|call| &call.earlier);
        positions.chain(calls)
    }

    /// Queues the lookup of a newly assigned partition's committed offset, from which the buffer
    /// starts fetching. It replaces a pending lookup of the same partition.
    pub(super) fn look_up(
        &mut self,
        partition: PartitionId,
        epoch: FetchEpoch,
        name: TopicPartition,
        commits: &Commits,
    ) {
        let earlier = commits.before_lookup(Some(std::slice::from_ref(&name)));
        let wanted = PositionLookup {
            epoch,
            name,
            earlier,
            was_missing: false,
            needs_siblings: false,
            is_requested: false,
        };
        self.positions.insert(partition, wanted);
    }

    /// Cancels the pending committed-offset lookups of partitions that are no longer assigned.
    pub(super) fn retain(&mut self, is_owned: impl Fn(&TopicPartition) -> bool) {
        self.positions.retain(|_, wanted| is_owned(&wanted.name));
    }

    /// Queues the application's call for the offsets of these partitions, or of all if `None`.
    pub(super) fn call(
        &mut self,
        id: CallId,
        partitions: Option<Vec<TopicPartition>>,
        unstable: Unstable,
        deadline: Instant,
        commits: &Commits,
    ) {
        self.calls.push(LookupCall {
            id,
            wants_all: partitions.is_none(),
            unstable,
            earlier: commits.before_lookup(partitions.as_deref()),
            missing: partitions.into_iter().flatten().collect(),
            found: BTreeMap::new(),
            deadline,
            is_requested: false,
        });
    }

    pub(super) fn act(
        &mut self,
        identity: Option<Identity>,
        commits: &Commits,
        context: &mut Context<'_>,
    ) {
        self.calls.retain_mut(|call| {
            let waits = call.wants_all || !call.missing.is_empty();
            if !waits {
                let found = std::mem::take(&mut call.found);
                context.push(Effect::Fetched(call.id, Ok(found)));
            }
            waits
        });
        // JoinGroup blocks the connection until all members have joined, so a request behind it
        // would time out.
        if context.requests.is_in_flight(ApiKey::JoinGroup)
            || self.in_flight.is_some()
            || context.coordinator.is_none()
            || !self.retry.is_due(context.now)
        {
            return;
        }
        for wanted in self.positions.values_mut() {
            wanted.earlier.update(commits);
        }
        for call in &mut self.calls {
            call.earlier.update(commits);
        }
        let ready_positions = self
            .positions
            .values()
            .filter(|wanted| wanted.earlier.have_ended());
        let mut ready_calls = self.calls.iter().filter(|call| call.earlier.have_ended());
        let positions = ready_positions.map(|wanted| &wanted.name);
        let calls = ready_calls.clone().flat_map(|call| &call.missing);
        let uncommitted = self
            .positions
            .values()
            .filter(|wanted| wanted.needs_siblings);
        let siblings =
            first_start::siblings(uncommitted.map(|wanted| &wanted.name), context.cluster);
        let deferred: BTreeSet<_> = positions
            .clone()
            .filter(|name| self.start.defers(name, context.cluster))
            .map(TopicPartition::shared_topic)
            .collect();
        let partitions: BTreeSet<_> = positions
            .chain(calls)
            .cloned()
            .chain(siblings)
            .filter(|name| !deferred.contains(name.topic()))
            .collect();
        let any_wants_all = ready_calls.any(|call| call.wants_all);
        if partitions.is_empty() && !any_wants_all {
            return;
        }
        let all = partitions.is_empty() || (any_wants_all && !self.was_for_all);
        // The metadata of a topic that is no longer assigned may never be refreshed. Only a
        // position needs the id.
        let topic_ids = if self.had_unknown_id && self.positions.is_empty() {
            TopicIds::default()
        } else {
            topic_ids(&partitions, context.cluster)
        };
        let request = Request::OffsetFetch {
            identity: identity.clone(),
            topic_ids,
            partitions: (!all).then(|| partitions.into_iter().collect()),
        };
        if let Some(id) = context.send(request) {
            self.in_flight = Some(SentOffsetFetch { id, identity });
            self.was_for_all = all;
            for wanted in self.positions.values_mut() {
                let topic = wanted.name.topic();
                wanted.is_requested =
                    !all && !deferred.contains(topic) && wanted.earlier.have_ended();
                wanted.was_missing = !context.cluster.topics.contains_key(topic)
                    && context.cluster.missing.contains_key(topic);
            }
            for call in &mut self.calls {
                call.is_requested = call.wants_all == all && call.earlier.have_ended();
            }
        }
    }

    pub(super) fn cluster_changed(&mut self, context: &Context<'_>) {
        if context.config.first_start != FirstStart::Fixed {
            self.seen.note_missing(context.cluster);
        }
    }

    pub(super) fn expire(&mut self, last: Option<&WireError>, context: &mut Context<'_>) {
        for call in self
            .calls
            .extract_if(.., |call| call.deadline <= context.now)
        {
            let error = GroupError::TimedOut {
                group: context.group(),
                last: last.cloned(),
            };
            context.effects.push(Effect::Fetched(call.id, Err(error)));
        }
    }

    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let deadline = self.calls.iter().map(|call| call.deadline).min();
        let waits = self.wants_coordinator() && self.in_flight.is_none();
        let retry = if waits { self.retry.at(now) } else { None };
        deadline.into_iter().chain(retry).min()
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        self.in_flight.as_ref().is_some_and(|sent| sent.id == id)
    }

    /// Handles the response to the OffsetFetch request in flight, and returns its group-level error
    /// code for the caller to act on. `identity` is the member's current id and epoch. If the
    /// request carried another id or epoch, or none, UNKNOWN_MEMBER_ID does not mean that this
    /// member was removed, so `NONE` is returned instead.
    pub(super) fn handle_response(
        &mut self,
        response: Result<Response, WireError>,
        identity: Option<&Identity>,
        context: &mut Context<'_>,
    ) -> ErrorCode {
        let Some(sent) = self.in_flight.take() else {
            return ErrorCode::NONE;
        };
        match response {
            Ok(Response::OffsetFetch(Ok(fetched))) => {
                let mut results = fetched.iter();
                let unknown =
                    results.find(|(_, found)| **found == Err(ErrorCode::UNKNOWN_TOPIC_ID));
                self.had_unknown_id = unknown.is_some();
                if let Some((name, _)) = unknown {
                    context.push(Effect::RefreshMetadata(name.clone()));
                }
                let waits = self.found(&fetched, context);
                if waits {
                    self.retry.failed(context);
                } else {
                    self.retry.succeeded();
                }
                ErrorCode::NONE
            }
            Ok(Response::OffsetFetch(Err(error))) => {
                self.retry.failed(context);
                // OffsetFetch is also retried after UNKNOWN_MEMBER_ID and STALE_MEMBER_EPOCH,
                // although Kafka does not mark them as retriable. The request can succeed once the
                // member has rejoined or received its new epoch.
                let is_retriable = error.is_retried()
                    || matches!(
                        error,
                        ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::STALE_MEMBER_EPOCH
                    );
                if !is_retriable {
                    self.fail_all(&unreadable(error, context), context);
                }
                let is_of_another = sent.identity.is_none() || sent.identity.as_ref() != identity;
                if is_of_another && error == ErrorCode::UNKNOWN_MEMBER_ID {
                    ErrorCode::NONE
                } else {
                    error
                }
            }
            Ok(_) => {
                self.retry.failed(context);
                ErrorCode::NONE
            }
            Err(_) => {
                self.retry.failed(context);
                ErrorCode::NETWORK_EXCEPTION
            }
        }
    }

    /// Passes the committed offsets from an OffsetFetch response to the buffer, as starting
    /// positions, and to the application calls that requested them. Returns whether any partition
    /// must be requested again.
    fn found(&mut self, fetched: &Fetched, context: &mut Context<'_>) -> bool {
        let mut again = false;
        let mut positions = Vec::new();
        let first_start = context.config.first_start;
        let committed_topics = LazyCell::new(|| first_start::committed_topics(fetched));
        self.positions
            .retain(|partition, wanted| match fetched.get(&wanted.name) {
                _ if !wanted.is_requested => true,
                // The OffsetFetch response omits this partition, so it is requested again.
                None => {
                    again = true;
                    true
                }
                Some(Ok(Some(_))) if wanted.was_missing => {
                    again = true;
                    true
                }
                Some(Ok(offset)) => {
                    let mut committed = offset.as_ref().map(|offset| CommittedOffset {
                        offset: offset.offset,
                        leader_epoch: offset.leader_epoch,
                    });
                    let is_added = first_start != FirstStart::Fixed
                        && self.seen.observe(&wanted.name, context.cluster);
                    let reads_siblings = first_start == FirstStart::Committed;
                    if is_added
                        || (reads_siblings && committed_topics.contains(wanted.name.topic()))
                    {
                        committed.get_or_insert(CommittedOffset::MISSING);
                    } else if reads_siblings && !wanted.needs_siblings {
                        wanted.needs_siblings = true;
                        return true;
                    }
                    positions.push((*partition, wanted.epoch, committed));
                    false
                }
                Some(Err(error)) if error.is_retried() => {
                    again = true;
                    true
                }
                Some(Err(error)) => {
                    context.push(Effect::NoPosition(wanted.name.clone(), *error));
                    // Even after a non-retriable error, the offset lookup is retried and the error
                    // is reported each time, until the cause is fixed or the partition is no longer
                    // assigned.
                    again = true;
                    true
                }
            });
        if !positions.is_empty() {
            context.push(Effect::Positions(positions));
        }
        self.calls.retain_mut(|call| {
            if !call.is_requested {
                return true;
            }
            if call.wants_all {
                let found = fetched.iter();
                let found = found.filter_map(|(name, offset)| match (offset, call.unstable) {
                    (Ok(None), Unstable::Listed) => None,
                    (Err(ErrorCode::UNSTABLE_OFFSET_COMMIT), Unstable::Listed) => {
                        Some(Ok((name.clone(), None)))
                    }
                    _ => Some(offset.clone().map(|offset| (name.clone(), offset))),
                });
                let found = match found.collect() {
                    Err(error) if ErrorCode::is_retried(error) => {
                        again = true;
                        return true;
                    }
                    Err(error) => Err(unreadable(error, context)),
                    Ok(found) => Ok(found),
                };
                context.push(Effect::Fetched(call.id, found));
                return false;
            }
            // The response is for all calls, so each looks only at its own partitions.
            let own = call
                .missing
                .iter()
                .filter_map(|name| fetched.get_key_value(name));
            for (name, result) in own.collect::<Vec<_>>() {
                match result {
                    Ok(offset) => {
                        call.missing.remove(name);
                        call.found.insert(name.clone(), offset.clone());
                    }
                    Err(error)
                        if error.is_retried()
                            && *error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION =>
                    {
                        again = true;
                    }
                    Err(error) => {
                        let why = unreadable(*error, context);
                        context.push(Effect::Fetched(call.id, Err(why)));
                        return false;
                    }
                }
            }
            if !call.missing.is_empty() {
                again = true;
            }
            true
        });
        again
    }

    /// Fails the application's pending calls for committed offsets with the error `why`. Lookups
    /// for the starting positions of assigned partitions keep being retried, since an operator may
    /// fix the cause, and the next poll returns the error for them.
    pub(super) fn fail_all(&mut self, why: &GroupError, context: &mut Context<'_>) {
        for call in self.calls.drain(..) {
            context.push(Effect::Fetched(call.id, Err(why.clone())));
        }
        if !self.positions.is_empty() {
            context.report_once(why.clone());
        }
    }
}

fn topic_ids(partitions: &BTreeSet<TopicPartition>, cluster: &ClusterSnapshot) -> TopicIds {
    let known = partitions.iter().filter_map(|name| {
        let id = cluster.topics.get(name.topic())?.topic.id;
        (!id.is_nil()).then(|| (name.shared_topic(), id))
    });
    known.collect()
}

fn unreadable(error: ErrorCode, context: &Context<'_>) -> GroupError {
    match error {
        ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::INVALID_GROUP_ID => {
            rejection_error(context, error)
        }
        _ => GroupError::OffsetsUnreadable {
            group: context.group(),
            error,
        },
    }
}
