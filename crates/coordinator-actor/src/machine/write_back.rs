//! Renews offsets that another client may have changed: reads the group's stable offsets, and
//! commits them again at once.
//!
//! Neither request is retried, because the offsets would grow old meanwhile; a later commit begins
//! another attempt. The application has not requested these commits, so their failures are only
//! logged.
//!
//! The inputs are `insert`, `cancel`, `hurry`, `hold`, `handle_response` and `write`. The effects
//! are OffsetFetch and OffsetCommit requests, and `LookedUp`, after which the caller must call
//! `write`. It must call `act` after each input and at the time that `due` returns.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::commits::{Commits, EndedCommit, Requester};
use super::context::Context;
use crate::commit::{BoundOffsets, GroupOffset, Lookups};
use crate::model::{CallId, Effect, Identity, Note, Request, RequestId, Response};
use crate::renewal::RENEWAL_TIMEOUT;

/// With 4 KiB of metadata each, this many offsets fit into the default `message.max.bytes` of the
/// offsets topic.
const OFFSETS_PER_REQUEST: usize = 200;

#[derive(Debug, Default)]
pub(super) struct WriteBack {
    queued: Lookups,
    /// The partitions of the lookup in flight that may still be written.
    requested: Lookups,
    stage: WriteBackStage,
    /// The end of the attempt in progress, if any.
    deadline: Option<Instant>,
    /// The calls that wait for the attempt, because the process may end as soon as they return.
    callers: BTreeSet<CallId>,
    held: Vec<EndedCommit>,
    is_failing: bool,
}

#[derive(Debug, Default)]
enum WriteBackStage {
    #[default]
    Idle,
    Reading(RequestId),
    /// The shell decides which of the offsets are safe to write.
    Deciding,
    Writing(BTreeSet<RequestId>),
}

impl WriteBack {
    pub(super) const fn is_idle(&self) -> bool {
        self.deadline.is_none()
    }

    pub(super) const fn due(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) fn insert(
        &mut self,
        lookups: Lookups,
        caller: Option<CallId>,
        now: Instant,
        api_timeout: Duration,
    ) {
        if !lookups.is_empty() {
            self.queued.extend(lookups);
            self.callers.extend(caller);
            self.deadline
                .get_or_insert(now + RENEWAL_TIMEOUT.min(api_timeout));
        }
    }

    /// Drops partitions that are no longer owned, or for which a commit with a newer offset has
    /// begun.
    pub(super) fn cancel<'a>(&mut self, partitions: impl IntoIterator<Item = &'a TopicPartition>) {
        if !self.is_idle() {
            for name in partitions {
                self.queued.remove(name);
                self.requested.remove(name);
            }
        }
    }

    /// Leaves half of the time before `until` to a revocation or a close, which must still leave
    /// the group.
    pub(super) fn hurry(&mut self, now: Instant, until: Instant) {
        let halfway = now + until.saturating_duration_since(now) / 2;
        self.deadline = self.deadline.min(Some(halfway));
    }

    /// Keeps a commit's result until the attempt has ended, or else returns it. A revocation waits,
    /// because its partitions cannot be renewed once they are released. Calls return in their
    /// order.
    pub(super) fn hold(&mut self, ended: EndedCommit) -> Option<EndedCommit> {
        let waits = match ended.requester {
            Requester::Call(call) => self.callers.contains(&call) || !self.held.is_empty(),
            Requester::Handover => !self.is_idle(),
            Requester::Interval | Requester::Close => false,
        };
        if !waits {
            return Some(ended);
        }
        self.held.push(ended);
        None
    }

    pub(super) fn act(
        &mut self,
        identity: Option<Identity>,
        commits: &Commits,
        ended: &mut Vec<EndedCommit>,
        context: &mut Context<'_>,
    ) {
        let Some(deadline) = self.deadline else {
            return;
        };
        if matches!(self.stage, WriteBackStage::Idle) && context.now < deadline {
            // A commit that is being retried could take effect between the lookup and the write.
            self.queued.retain(|name, _| !commits.is_pending(name));
            if !self.queued.is_empty() {
                let request = Request::OffsetFetch {
                    identity,
                    partitions: Some(self.queued.keys().cloned().collect()),
                    topic_ids: self
                        .queued
                        .iter()
                        .filter_map(|(name, id)| Some((name.shared_topic(), (*id)?)))
                        .collect(),
                };
                if let Some(id) = context.send(request) {
                    self.requested = std::mem::take(&mut self.queued);
                    self.stage = WriteBackStage::Reading(id);
                }
            }
        }
        let is_done = matches!(self.stage, WriteBackStage::Idle) && self.queued.is_empty();
        if is_done || deadline <= context.now {
            // A request in flight keeps its stage, so that a silent coordinator does not receive
            // one for each commit.
            self.deadline = None;
            self.queued.clear();
            self.requested.clear();
            self.callers.clear();
            ended.splice(..0, self.held.drain(..));
        }
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        match &self.stage {
            WriteBackStage::Reading(sent) => *sent == id,
            WriteBackStage::Writing(sent) => sent.contains(&id),
            WriteBackStage::Idle | WriteBackStage::Deciding => false,
        }
    }

    /// Handles a response, and returns its first error code.
    pub(super) fn handle_response(
        &mut self,
        id: RequestId,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    ) -> ErrorCode {
        let error = match &response {
            Ok(response) => response.error(),
            Err(_) => Some(ErrorCode::NETWORK_EXCEPTION),
        };
        match (error, &self.stage) {
            // An open transaction is about to commit an offset itself.
            (Some(ErrorCode::UNSTABLE_OFFSET_COMMIT), _) | (None, WriteBackStage::Reading(_)) => {}
            (None, _) => self.is_failing = false,
            (Some(error), _) => {
                if !self.is_failing {
                    self.is_failing = true;
                    context.log(Note::RenewalFailed(error));
                }
            }
        }
        match (&mut self.stage, response) {
            (WriteBackStage::Reading(_), Ok(Response::OffsetFetch(Ok(fetched)))) => {
                let found = fetched.into_iter().filter_map(|(name, next)| {
                    let topic_id = *self.requested.get(&name)?;
                    let next = next.ok()?;
                    Some((name, GroupOffset { topic_id, next }))
                });
                context.push(Effect::LookedUp(found.collect()));
                self.stage = WriteBackStage::Deciding;
            }
            (WriteBackStage::Writing(sent), _) if sent.len() > 1 => {
                sent.remove(&id);
            }
            _ => self.stage = WriteBackStage::Idle,
        }
        error.unwrap_or(ErrorCode::NONE)
    }

    /// Commits the offsets that the shell has approved. `identity` is `None` if the member cannot
    /// commit at present.
    pub(super) fn write(
        &mut self,
        offsets: BoundOffsets,
        identity: Option<Option<Identity>>,
        context: &mut Context<'_>,
    ) {
        let requested = std::mem::take(&mut self.requested);
        let mut offsets = offsets
            .into_iter()
            .filter(|(name, _)| requested.contains_key(name))
            .peekable();
        let mut sent = BTreeSet::new();
        while let Some(identity) = &identity
            && offsets.peek().is_some()
        {
            sent.extend(context.send(Request::OffsetCommit {
                identity: identity.clone(),
                offsets: offsets.by_ref().take(OFFSETS_PER_REQUEST).collect(),
            }));
        }
        self.stage = if sent.is_empty() {
            WriteBackStage::Idle
        } else {
            WriteBackStage::Writing(sent)
        };
    }
}
