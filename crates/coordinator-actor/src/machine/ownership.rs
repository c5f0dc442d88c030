//! The partitions that a member owns, and their *handover*: the steps that pass assigned and
//! revoked partitions to and from the application.
//!
//! Revoked partitions leave the buffer at once, so no later poll delivers their records. With
//! automatic commits, the next poll marks the delivered records as processed; the member commits
//! them, calls the listener, and then releases the partitions. Without a listener and without
//! automatic commits, the member keeps partitions with delivered, uncommitted records until those
//! are committed or the next poll begins.
//!
//! The group protocol calls `assign` and `revoke`, and the handovers then run one at a time, in
//! order. The effects are `Assign`, `Abandon`, `Event`, `Collect`, `Inspect` and `Release`. The
//! caller must report their results to `confirmed`, `committed` and `inspected`, call `inspect`
//! after each commit response, and call `release` and `act` after each input and at the time that
//! `due` returns.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::context::Context;
use crate::model::{Effect, EventId, LastPoll, RebalanceEvent};
use crate::report::History;

/// How long a member waits after `unsubscribe` for a poll that calls the rebalance listener. The
/// wait is limited because the application may never poll again, and other members may be waiting
/// for the partitions.
const LISTENER_GRACE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Ownership {
    owned: BTreeSet<TopicPartition>,
    handovers: VecDeque<Handover>,
    events: u64,
    /// The id of the `Assigned` rebalance event that the application's listener has not finished
    /// handling yet.
    announced: Option<EventId>,
    /// The id of a `Checkpoint` event that was sent to the reader when `max.poll.interval.ms`
    /// expired. Only a poll can handle that event, so the member rejoins the group once the reader
    /// reports it as handled.
    poll_check: Option<EventId>,
    /// Partitions that other members may own by now, and whose pending commits have yet to be
    /// cancelled.
    relinquished: Vec<TopicPartition>,
    revoked_at: Option<Instant>,
    /// Whether a revocation needs a second automatic commit after the listener's callback, because
    /// the callback may store further offsets.
    pub(super) commits_after_listener: bool,
    pub(super) history: History,
    /// The member was removed from the group, and has received no assignment since.
    pub(super) is_removed: bool,
}

#[derive(Debug)]
struct Handover {
    kind: HandoverKind,
    partitions: Vec<TopicPartition>,
    deadline: Instant,
    /// Whether the automatic commit of the revoked partitions waits for the next poll, which shows
    /// that the application has finished processing the delivered records. It is false after an
    /// unsubscribe, because the application may never poll again.
    waits_for_poll: bool,
    stage: HandoverStage,
    /// After an unsubscribe, the time at which the member stops waiting for a poll that calls the
    /// rebalance listener.
    absent_until: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HandoverKind {
    Revoked,
    /// The partitions are lost: the member was removed from the group, so other members may already
    /// own them.
    Lost,
    /// The partitions are lost with their topic, and other members may already own those of its
    /// successor.
    Deleted,
    /// The partitions are newly assigned. The assignment is queued behind earlier revocations, so
    /// that the listener sees those first.
    Assigned,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HandoverStage {
    Begin,
    /// The revocation waits for the next poll, which shows that the application has processed the
    /// delivered records, so that the automatic commit can include them. The id is that of the
    /// `Checkpoint` event that the poll must handle.
    Checkpoint(EventId),
    /// The revocation waits for the automatic commit of the processed records.
    Commit,
    /// The revocation waits for the application's listener to handle the `Revoked` or `Lost` event
    /// with this id.
    Callback(EventId),
    /// The revocation waits for a second automatic commit, which carries the offsets that the
    /// rebalance listener stored with `store_offset` in its `revoked` callback.
    Recommit,
    /// The revocation waits for the shell to report whether the partitions have delivered records
    /// that are not committed yet.
    Inspect,
    /// The revoked partitions have delivered, uncommitted records, so the revocation waits until
    /// the application commits them or polls again. The id is that of the `Checkpoint` event with
    /// which the next poll is detected.
    Uncommitted(EventId),
    /// The revocation's last stage: it accepts no new commits, and waits for the commits that the
    /// application has already started.
    Drain,
}

impl Handover {
    const fn is_held(&self) -> bool {
        matches!(
            self.stage,
            HandoverStage::Inspect | HandoverStage::Uncommitted(_)
        )
    }

    fn drain(&mut self, context: &mut Context<'_>) {
        if self.stage != HandoverStage::Drain {
            self.stage = HandoverStage::Drain;
            context.push(Effect::Release(self.partitions.clone()));
        }
    }
}

/// Whether a revocation is delayed so that the application can commit its delivered records
/// manually. That is necessary only if there is neither a rebalance listener nor automatic commits.
/// With either of them, the revocation waits for the next poll anyway, and the records can be
/// committed then.
const fn holds_for_commits(context: &Context<'_>) -> bool {
    !context.config.has_listener && context.config.auto_commit.is_none()
}

impl Ownership {
    pub(super) const fn owned(&self) -> &BTreeSet<TopicPartition> {
        &self.owned
    }

    /// The owned partitions, plus the revoked partitions whose listener call or commits have not
    /// finished yet.
    pub(super) fn held(&self) -> BTreeSet<TopicPartition> {
        let going = self
            .handovers
            .iter()
            .filter(|handover| handover.kind == HandoverKind::Revoked);
        let going = going.flat_map(|handover| &handover.partitions);
        self.owned.iter().chain(going).cloned().collect()
    }

    /// Whether a revocation or assignment is still waiting for the application's listener or for
    /// commits.
    pub(super) fn is_handing_over(&self) -> bool {
        !self.handovers.is_empty()
    }

    /// The time of the last revocation. Until the application polls again, it may still be
    /// processing records of the revoked partitions.
    pub(super) const fn revoked_at(&self) -> Option<Instant> {
        self.revoked_at
    }

    /// Whether the application's listener has yet to finish handling newly assigned partitions.
    pub(super) const fn is_announcing(&self) -> bool {
        self.announced.is_some()
    }

    /// Revokes partitions. `lost` means that other members may already own them.
    pub(super) fn revoke(
        &mut self,
        partitions: Vec<TopicPartition>,
        lost: bool,
        context: &mut Context<'_>,
    ) {
        let kind = if lost {
            HandoverKind::Lost
        } else {
            HandoverKind::Revoked
        };
        self.give_up(kind, partitions, context);
    }

    /// Reports the partitions of a deleted topic as lost. The commits of other partitions are not
    /// affected.
    pub(super) fn lose_deleted(
        &mut self,
        partitions: Vec<TopicPartition>,
        context: &mut Context<'_>,
    ) {
        self.give_up(HandoverKind::Deleted, partitions, context);
    }

    /// The partitions that were lost with their topic, and whose handover has not ended.
    pub(super) fn deleted(&self) -> impl Iterator<Item = &TopicPartition> {
        let handovers = self.handovers.iter();
        let deleted = handovers.filter(|handover| handover.kind == HandoverKind::Deleted);
        deleted.flat_map(|handover| &handover.partitions)
    }

    pub(super) fn is_losing_deleted(&self) -> bool {
        self.handovers
            .front()
            .is_some_and(|handover| handover.kind == HandoverKind::Deleted)
    }

    fn give_up(
        &mut self,
        kind: HandoverKind,
        partitions: Vec<TopicPartition>,
        context: &mut Context<'_>,
    ) {
        if partitions.is_empty() {
            return;
        }
        self.revoked_at = Some(context.now);
        for partition in &partitions {
            self.owned.remove(partition);
        }
        if kind == HandoverKind::Lost {
            self.relinquished.extend(partitions.iter().cloned());
        }
        let event = if kind == HandoverKind::Revoked {
            RebalanceEvent::Revoked
        } else {
            RebalanceEvent::Lost
        };
        self.history.record(context.now, event, &partitions);
        let abandoned = (kind == HandoverKind::Deleted).then(|| partitions.clone());
        self.queue(kind, partitions, context);
        context.push(Effect::Assign(self.owned.iter().cloned().collect()));
        if let Some(partitions) = abandoned {
            context.push(Effect::Abandon(partitions));
        }
        self.advance(context);
    }

    fn queue(
        &mut self,
        kind: HandoverKind,
        partitions: Vec<TopicPartition>,
        context: &Context<'_>,
    ) {
        self.handovers.push_back(Handover {
            kind,
            partitions,
            deadline: context.now + context.config.max_poll_interval,
            waits_for_poll: true,
            stage: HandoverStage::Begin,
            absent_until: None,
        });
    }

    /// Revokes all partitions.
    pub(super) fn revoke_all(&mut self, lost: bool, context: &mut Context<'_>) {
        // Newly assigned partitions may still be queued until an earlier revocation ends. They are
        // discarded, and the rebalance listener is never called for them.
        self.handovers
            .retain(|handover| handover.kind != HandoverKind::Assigned);
        if lost {
            self.is_removed = true;
            // A member that was removed from the group cannot commit, so pending revocations stop
            // waiting for manual commits.
            self.stop_holding(context);
        }
        self.revoke(self.owned.iter().cloned().collect(), lost, context);
    }

    /// Revokes all partitions after an unsubscribe. The automatic commit of their offsets starts at
    /// once. In other revocations it waits for the next poll, but after an unsubscribe the
    /// application may never poll again.
    pub(super) fn revoke_for_unsubscribe(&mut self, context: &mut Context<'_>) {
        self.revoke_all(false, context);
        self.stop_holding(context);
        for handover in &mut self.handovers {
            handover.waits_for_poll = false;
            match handover.stage {
                HandoverStage::Checkpoint(_) => {
                    handover.stage = HandoverStage::Commit;
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                }
                HandoverStage::Callback(_) => {
                    handover.absent_until = Some(context.now + LISTENER_GRACE)
                }
                HandoverStage::Begin
                | HandoverStage::Commit
                | HandoverStage::Recommit
                | HandoverStage::Inspect
                | HandoverStage::Uncommitted(_)
                | HandoverStage::Drain => {}
            }
        }
    }

    /// Handles a new subscription after an unsubscribe. The application is expected to poll again,
    /// so pending revocations once more wait for a poll, for up to `max.poll.interval.ms`.
    pub(super) fn resubscribed(&mut self) {
        for handover in &mut self.handovers {
            handover.absent_until = None;
            handover.waits_for_poll = true;
        }
    }

    /// Adds partitions to the member's assignment. The rebalance listener is called even if the
    /// list is empty.
    pub(super) fn assign(&mut self, partitions: Vec<TopicPartition>, context: &mut Context<'_>) {
        self.is_removed = false;
        if context.config.has_listener {
            self.queue(HandoverKind::Assigned, partitions, context);
            self.advance(context);
        } else {
            self.own(partitions, context);
        }
    }

    fn own(&mut self, partitions: Vec<TopicPartition>, context: &mut Context<'_>) {
        self.history
            .record(context.now, RebalanceEvent::Assigned, &partitions);
        if !partitions.is_empty() {
            self.owned.extend(partitions);
            context.push(Effect::Assign(self.owned.iter().cloned().collect()));
        }
    }

    /// Sends the reader a `Checkpoint` event after `max.poll.interval.ms` has expired. Only a poll
    /// can confirm the event, so its confirmation shows that the application is polling again.
    pub(super) fn request_poll_check(&mut self, context: &mut Context<'_>) {
        if self.poll_check.is_none() {
            self.poll_check = Some(self.emit(RebalanceEvent::Checkpoint, context));
        }
    }

    /// Whether the application has still not polled since it exceeded `max.poll.interval.ms`.
    pub(super) const fn awaits_poll_check(&self) -> bool {
        self.poll_check.is_some()
    }

    /// Records that the application has handled the rebalance event `event` and all earlier events.
    /// If the oldest pending revocation was waiting for one of them, it proceeds to its next step.
    pub(super) fn confirmed(&mut self, event: EventId, context: &mut Context<'_>) {
        if self.announced.is_some_and(|id| id <= event) {
            self.announced = None;
        }
        if self.poll_check.is_some_and(|id| id <= event) {
            self.poll_check = None;
        }
        if let Some(handover) = self.handovers.front_mut() {
            match handover.stage {
                HandoverStage::Checkpoint(id) if id <= event => {
                    handover.stage = HandoverStage::Commit;
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                }
                HandoverStage::Callback(id)
                    if id <= event
                        && self.commits_after_listener
                        && handover.kind == HandoverKind::Revoked =>
                {
                    handover.stage = HandoverStage::Recommit;
                    handover.absent_until = None;
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                }
                HandoverStage::Callback(id) | HandoverStage::Uncommitted(id) if id <= event => {
                    handover.drain(context)
                }
                _ => {}
            }
        }
    }

    /// If the oldest pending revocation is waiting for manual commits, emits an [`Effect::Inspect`]
    /// to learn whether its partitions still have delivered, uncommitted records.
    pub(super) fn inspect(&self, context: &mut Context<'_>) {
        if let Some(handover) = self.handovers.front().filter(|first| first.is_held()) {
            context.push(Effect::Inspect(handover.partitions.clone()));
        }
    }

    /// Receives the result of [`inspect`](Self::inspect): whether the revoked partitions have
    /// delivered, uncommitted records. If they do, the revocation waits for a commit or the next
    /// poll. Otherwise it proceeds.
    pub(super) fn inspected(
        &mut self,
        partitions: &[TopicPartition],
        has_uncommitted: bool,
        context: &mut Context<'_>,
    ) {
        let is_meant = |first: &mut Handover| first.is_held() && first.partitions == partitions;
        let Some(mut handover) = self.handovers.pop_front_if(is_meant) else {
            return;
        };
        if !has_uncommitted {
            handover.drain(context);
        } else if handover.stage == HandoverStage::Inspect {
            handover.stage =
                HandoverStage::Uncommitted(self.emit(RebalanceEvent::Checkpoint, context));
        }
        self.handovers.push_front(handover);
    }

    /// The revoked partitions that accept no new commits, and whose revocation waits only for
    /// commits already in progress.
    pub(super) fn draining(&self) -> impl Iterator<Item = &TopicPartition> {
        let draining = self
            .handovers
            .iter()
            .filter(|handover| handover.stage == HandoverStage::Drain);
        draining.flat_map(|handover| &handover.partitions)
    }

    /// Without a listener and without automatic commits, a revocation waits for the application to
    /// commit its delivered records. This method ends that wait for all pending revocations, which
    /// then wait only for commits that have already started.
    fn stop_holding(&mut self, context: &mut Context<'_>) {
        if holds_for_commits(context) {
            for handover in &mut self.handovers {
                handover.drain(context);
            }
        }
    }

    /// Completes the pending revocations that were waiting only for commits that have now ended.
    /// Returns whether any revocation was completed.
    pub(super) fn release(
        &mut self,
        is_committing: impl Fn(&[TopicPartition]) -> bool,
        context: &mut Context<'_>,
    ) -> bool {
        let mut has_released = false;
        while let Some(first) = self.handovers.front()
            && first.stage == HandoverStage::Drain
            && (first.kind != HandoverKind::Revoked || !is_committing(&first.partitions))
        {
            self.end_first(context);
            self.advance(context);
            has_released = true;
        }
        has_released
    }

    /// Advances the oldest pending revocation after its automatic commit has succeeded or failed.
    pub(super) fn committed(&mut self, context: &mut Context<'_>) {
        match self.handovers.front_mut() {
            Some(handover) if handover.stage == HandoverStage::Commit => {
                self.call_listener(context)
            }
            Some(handover) if handover.stage == HandoverStage::Recommit => handover.drain(context),
            _ => {}
        }
    }

    /// The deadline of the oldest pending revocation, which is `max.poll.interval.ms` after it
    /// began.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.handovers.front()?.deadline)
    }

    /// The time at which the oldest pending revocation stops waiting for the application. It is the
    /// earliest of the revocation's deadline, the deadline of a close and, after an unsubscribe,
    /// the end of the [`LISTENER_GRACE`].
    pub(super) fn due(&self, context: &Context<'_>) -> Option<Instant> {
        let first = self.handovers.front()?;
        let absent_until = match context.last_poll {
            // After an unsubscribe, the member waits up to `LISTENER_GRACE` for a poll to run the
            // rebalance listener. That time counts from the latest poll, because a cancelled poll
            // can leave the listener call unfinished for the next poll to resume.
            LastPoll::At(at) => first
                .absent_until
                .map(|until| until.max(at + LISTENER_GRACE)),
            // A poll is in progress, so the rebalance listener is running or about to run. The time
            // limit for an application that has stopped polling after an unsubscribe
            // (`LISTENER_GRACE`) therefore does not apply.
            LastPoll::Until(_) => None,
        };
        [Some(first.deadline), absent_until, context.closes_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Ends the pending revocations whose deadline has passed. If the listener has not been called
    /// for their partitions yet, it receives a `Lost` event for them before any later event.
    pub(super) fn act(&mut self, context: &mut Context<'_>) {
        while self.due(context).is_some_and(|due| due <= context.now) {
            if let Some(late) = self.handovers.front()
                && !matches!(
                    late.stage,
                    HandoverStage::Callback(_) | HandoverStage::Recommit | HandoverStage::Drain
                )
                && context.config.has_listener
            {
                let event = RebalanceEvent::Lost(late.partitions.clone());
                self.emit(event, context);
            }
            self.end_first(context);
            self.advance(context);
        }
    }

    /// Ends the oldest pending revocation, after which the application can start no more commits
    /// for its partitions.
    fn end_first(&mut self, context: &mut Context<'_>) {
        let Some(mut ended) = self.handovers.pop_front() else {
            return;
        };
        ended.drain(context);
        if ended.kind == HandoverKind::Revoked {
            self.relinquished.extend(ended.partitions);
        }
    }

    /// Returns the partitions that were lost, or whose revocation has ended, since this method was
    /// last called. Their pending commits must be cancelled.
    pub(super) fn take_relinquished(&mut self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.relinquished)
    }

    fn advance(&mut self, context: &mut Context<'_>) {
        while let Some(handover) = self.handovers.front()
            && handover.stage == HandoverStage::Begin
        {
            match handover.kind {
                HandoverKind::Revoked
                    if context.config.auto_commit.is_some() && !handover.waits_for_poll =>
                {
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                    if let Some(handover) = self.handovers.front_mut() {
                        handover.stage = HandoverStage::Commit;
                    }
                }
                HandoverKind::Revoked if context.config.auto_commit.is_some() => {
                    let id = self.emit(RebalanceEvent::Checkpoint, context);
                    if let Some(handover) = self.handovers.front_mut() {
                        handover.stage = HandoverStage::Checkpoint(id);
                    }
                }
                HandoverKind::Revoked if holds_for_commits(context) => {
                    if let Some(handover) = self.handovers.front_mut() {
                        handover.stage = HandoverStage::Inspect;
                    }
                    self.inspect(context);
                }
                HandoverKind::Revoked | HandoverKind::Lost | HandoverKind::Deleted => {
                    self.call_listener(context)
                }
                HandoverKind::Assigned => {
                    let Some(assigned) = self.handovers.pop_front() else {
                        return;
                    };
                    // The `Assigned` event is emitted before the buffer receives the partitions, so
                    // that the listener runs before any of their records is delivered.
                    let event = RebalanceEvent::Assigned(assigned.partitions.clone());
                    let id = self.emit(event, context);
                    // The member normally waits until the listener has handled the `Assigned`
                    // event. It skips that wait if earlier listener calls have already delayed this
                    // assignment by `max.poll.interval.ms`, so that a stuck listener cannot block
                    // the rebalance.
                    self.announced = (context.now < assigned.deadline).then_some(id);
                    self.own(assigned.partitions, context);
                }
            }
        }
    }

    /// Sends the listener the `Revoked` or `Lost` event of the oldest pending revocation, or skips
    /// that step if there is no listener.
    fn call_listener(&mut self, context: &mut Context<'_>) {
        let Some(handover) = self.handovers.front_mut() else {
            return;
        };
        if !context.config.has_listener {
            handover.drain(context);
            return;
        }
        let partitions = handover.partitions.clone();
        let event = match handover.kind {
            HandoverKind::Lost | HandoverKind::Deleted => RebalanceEvent::Lost(partitions),
            HandoverKind::Revoked | HandoverKind::Assigned => RebalanceEvent::Revoked(partitions),
        };
        let id = self.emit(event, context);
        if let Some(handover) = self.handovers.front_mut() {
            handover.stage = HandoverStage::Callback(id);
            let has_resigned = !handover.waits_for_poll;
            handover.absent_until = has_resigned.then(|| context.now + LISTENER_GRACE);
        }
    }

    fn emit(&mut self, event: RebalanceEvent, context: &mut Context<'_>) -> EventId {
        self.events += 1;
        let id = EventId(self.events);
        context.push(Effect::Event(id, event));
        id
    }
}
