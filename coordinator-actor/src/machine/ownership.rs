//! What a member owns, and how it is taken from the application and given to it.
//!
//! Revoked partitions leave the buffer at once, so no later poll delivers their records. With automatic commits, the next poll marks
//! the delivered records as processed; the member commits them, calls the listener, and then releases the partitions.
//! Without a listener and without automatic commits, the member keeps partitions with
//! delivered, uncommitted records until those are committed or the next poll begins.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::context::Context;
use crate::model::{Effect, EventId, LastPoll, RebalanceEvent};
use crate::report::History;

/// Who unsubscribes need not poll again, and its listener is called by a poll. For so long one is waited for before the member leaves: others
/// may want its partitions.
const FAREWELL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Seat {
    owned: BTreeSet<TopicPartition>,
    handovers: VecDeque<Handover>,
    events: u64,
    /// The application was told of new partitions and has not confirmed it.
    announced: Option<EventId>,
    /// Asked to confirm that it polls.
    roll_call: Option<EventId>,
    /// Not held any more: others may own them by now.
    let_go: Vec<TopicPartition>,
    taken_at: Option<Instant>,
    /// The listener may store offsets, which take a second automatic commit.
    pub(super) commits_after_listener: bool,
    pub(super) history: History,
    /// Everything was lost, and nothing has been assigned since.
    pub(super) is_removed: bool,
}

#[derive(Debug)]
struct Handover {
    kind: Kind,
    partitions: Vec<TopicPartition>,
    deadline: Instant,
    /// What was given counts as processed, and is committed, when the application polls again.
    waits_for_poll: bool,
    stage: Stage,
    /// The listener of an application that has unsubscribed and does not poll is not waited for any longer than this.
    absent_until: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Revoked,
    /// They are somebody else's already.
    Lost,
    /// New ones, after a revocation that the listener hears of first.
    Given,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Begin,
    /// The application confirms that what it was given is processed.
    Checkpoint(EventId),
    /// What was processed is being committed.
    Commit,
    /// The listener is called.
    Callback(EventId),
    /// What the listener stored is being committed.
    Recommit,
    /// Waits to learn whether there are delivered, uncommitted records.
    Inspect,
    /// There are: waits until they are committed, or until the next poll confirms this event.
    Uncommitted(EventId),
    /// Waits for the commits that the application has already started.
    Drain,
}

impl Handover {
    const fn is_held(&self) -> bool {
        matches!(self.stage, Stage::Inspect | Stage::Uncommitted(_))
    }

    fn drain(&mut self, context: &mut Context<'_>) {
        if self.stage != Stage::Drain {
            self.stage = Stage::Drain;
            context.push(Effect::Release(self.partitions.clone()));
        }
    }
}

/// With a listener or automatic commits a handover waits for the next poll in any case.
const fn holds_for_commits(context: &Context<'_>) -> bool {
    !context.config.has_listener && context.config.auto_commit.is_none()
}

impl Seat {
    pub(super) const fn owned(&self) -> &BTreeSet<TopicPartition> {
        &self.owned
    }

    /// What is owned, and what the application has not let go yet.
    pub(super) fn held(&self) -> BTreeSet<TopicPartition> {
        let going = self
            .handovers
            .iter()
            .filter(|handover| handover.kind == Kind::Revoked);
        let going = going.flat_map(|handover| &handover.partitions);
        self.owned.iter().chain(going).cloned().collect()
    }

    /// Whether partitions were taken away that the application still has to let go.
    pub(super) fn is_handing_over(&self) -> bool {
        !self.handovers.is_empty()
    }

    /// When partitions were last taken away: until the application polls, it may have records of them in hand.
    pub(super) const fn taken_at(&self) -> Option<Instant> {
        self.taken_at
    }

    /// Whether the application still has to take notice of new partitions.
    pub(super) const fn is_announcing(&self) -> bool {
        self.announced.is_some()
    }

    /// Takes partitions away: `lost` if they are somebody else's already.
    pub(super) fn take_away(
        &mut self,
        partitions: Vec<TopicPartition>,
        lost: bool,
        context: &mut Context<'_>,
    ) {
        if partitions.is_empty() {
            return;
        }
        self.taken_at = Some(context.now);
        for partition in &partitions {
            self.owned.remove(partition);
        }
        if lost {
            self.let_go.extend(partitions.iter().cloned());
        }
        let event = if lost {
            RebalanceEvent::Lost
        } else {
            RebalanceEvent::Revoked
        };
        self.history.record(context.now, event, &partitions);
        let kind = if lost { Kind::Lost } else { Kind::Revoked };
        self.queue(kind, partitions, context);
        context.push(Effect::Assign(self.owned.iter().cloned().collect()));
        self.advance(context);
    }

    fn queue(&mut self, kind: Kind, partitions: Vec<TopicPartition>, context: &Context<'_>) {
        self.handovers.push_back(Handover {
            kind,
            partitions,
            deadline: context.now + context.config.max_poll_interval,
            waits_for_poll: true,
            stage: Stage::Begin,
            absent_until: None,
        });
    }

    /// Takes everything away.
    pub(super) fn take_all(&mut self, lost: bool, context: &mut Context<'_>) {
        // nor is there anything to be given any more
        self.handovers
            .retain(|handover| handover.kind != Kind::Given);
        if lost {
            self.is_removed = true;
            // nothing can be committed any more
            self.stop_holding(context);
        }
        self.take_away(self.owned.iter().cloned().collect(), lost, context);
    }

    /// Gives everything up because the application wants no more of it. What it has processed is committed, without waiting for
    /// a poll, which may not come.
    pub(super) fn resign(&mut self, context: &mut Context<'_>) {
        self.take_all(false, context);
        self.stop_holding(context);
        for handover in &mut self.handovers {
            handover.waits_for_poll = false;
            match handover.stage {
                Stage::Checkpoint(_) => {
                    handover.stage = Stage::Commit;
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                }
                Stage::Callback(_) => handover.absent_until = Some(context.now + FAREWELL),
                Stage::Begin
                | Stage::Commit
                | Stage::Recommit
                | Stage::Inspect
                | Stage::Uncommitted(_)
                | Stage::Drain => {}
            }
        }
    }

    /// The application that wanted no more of it does: its listener has the time of any other.
    pub(super) fn stay(&mut self) {
        for handover in &mut self.handovers {
            handover.absent_until = None;
            handover.waits_for_poll = true;
        }
    }

    /// Gives partitions; the application is told even if there are none.
    pub(super) fn give(&mut self, partitions: Vec<TopicPartition>, context: &mut Context<'_>) {
        self.is_removed = false;
        if context.config.has_listener {
            self.queue(Kind::Given, partitions, context);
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

    /// Asks the application for a sign that it polls.
    pub(super) fn call_roll(&mut self, context: &mut Context<'_>) {
        if self.roll_call.is_none() {
            self.roll_call = Some(self.tell(RebalanceEvent::Checkpoint, context));
        }
    }

    /// Whether it was asked and did not answer.
    pub(super) const fn is_calling_roll(&self) -> bool {
        self.roll_call.is_some()
    }

    /// The application confirms an event, and with it those before.
    pub(super) fn confirmed(&mut self, event: EventId, context: &mut Context<'_>) {
        if self.announced.is_some_and(|id| id <= event) {
            self.announced = None;
        }
        if self.roll_call.is_some_and(|id| id <= event) {
            self.roll_call = None;
        }
        if let Some(handover) = self.handovers.front_mut() {
            match handover.stage {
                Stage::Checkpoint(id) if id <= event => {
                    handover.stage = Stage::Commit;
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                }
                Stage::Callback(id)
                    if id <= event
                        && self.commits_after_listener
                        && handover.kind == Kind::Revoked =>
                {
                    handover.stage = Stage::Recommit;
                    handover.absent_until = None;
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                }
                Stage::Callback(id) | Stage::Uncommitted(id) if id <= event => {
                    handover.drain(context)
                }
                _ => {}
            }
        }
    }

    /// Asks whether the first handover still has to wait for a commit.
    pub(super) fn inspect(&self, context: &mut Context<'_>) {
        if let Some(handover) = self.handovers.front().filter(|first| first.is_held()) {
            context.push(Effect::Inspect(handover.partitions.clone()));
        }
    }

    /// The result of [`inspect`](Self::inspect).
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
        } else if handover.stage == Stage::Inspect {
            handover.stage = Stage::Uncommitted(self.tell(RebalanceEvent::Checkpoint, context));
        }
        self.handovers.push_front(handover);
    }

    /// Revoked partitions that only wait for commits in progress.
    pub(super) fn draining(&self) -> impl Iterator<Item = &TopicPartition> {
        let draining = self
            .handovers
            .iter()
            .filter(|handover| handover.stage == Stage::Drain);
        draining.flat_map(|handover| &handover.partitions)
    }

    /// Stops waiting for manual commits that have not been started.
    fn stop_holding(&mut self, context: &mut Context<'_>) {
        if holds_for_commits(context) {
            for handover in &mut self.handovers {
                handover.drain(context);
            }
        }
    }

    /// Ends the handovers whose last commits have ended. Returns whether there was one.
    pub(super) fn release(
        &mut self,
        is_committing: impl Fn(&[TopicPartition]) -> bool,
        context: &mut Context<'_>,
    ) -> bool {
        let mut has_released = false;
        while let Some(first) = self.handovers.front()
            && first.stage == Stage::Drain
            && (first.kind == Kind::Lost || !is_committing(&first.partitions))
        {
            self.end_first(context);
            self.advance(context);
            has_released = true;
        }
        has_released
    }

    /// The commit that a handover waits for has ended, one way or the other.
    pub(super) fn committed(&mut self, context: &mut Context<'_>) {
        match self.handovers.front_mut() {
            Some(handover) if handover.stage == Stage::Commit => self.call_listener(context),
            Some(handover) if handover.stage == Stage::Recommit => handover.drain(context),
            _ => {}
        }
    }

    /// Until when the first handover may take.
    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.handovers.front()?.deadline)
    }

    /// The same, or until a close is over, or the application has been away for long after it unsubscribed.
    pub(super) fn due(&self, context: &Context<'_>) -> Option<Instant> {
        let first = self.handovers.front()?;
        let absent_until = match context.last_poll {
            // one whose polls are dropped comes back to its listener with the next
            LastPoll::At(at) => first.absent_until.map(|until| until.max(at + FAREWELL)),
            // it is with its listener, or about to be
            LastPoll::Until(_) => None,
        };
        [Some(first.deadline), absent_until, context.closes_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// An application that takes too long is not waited for. It hears of what it lost that way before anything else.
    pub(super) fn act(&mut self, context: &mut Context<'_>) {
        while self.due(context).is_some_and(|due| due <= context.now) {
            if let Some(late) = self.handovers.front()
                && !matches!(
                    late.stage,
                    Stage::Callback(_) | Stage::Recommit | Stage::Drain
                )
                && context.config.has_listener
            {
                let event = RebalanceEvent::Lost(late.partitions.clone());
                self.tell(event, context);
            }
            self.end_first(context);
            self.advance(context);
        }
    }

    /// The first handover is over.
    fn end_first(&mut self, context: &mut Context<'_>) {
        let Some(mut ended) = self.handovers.pop_front() else {
            return;
        };
        ended.drain(context);
        if ended.kind == Kind::Revoked {
            self.let_go.extend(ended.partitions);
        }
    }

    /// What is not held any more since this was last asked for.
    pub(super) fn take_let_go(&mut self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.let_go)
    }

    fn advance(&mut self, context: &mut Context<'_>) {
        while let Some(handover) = self.handovers.front()
            && handover.stage == Stage::Begin
        {
            match handover.kind {
                Kind::Revoked
                    if context.config.auto_commit.is_some() && !handover.waits_for_poll =>
                {
                    context.push(Effect::Collect(Some(handover.partitions.clone())));
                    if let Some(handover) = self.handovers.front_mut() {
                        handover.stage = Stage::Commit;
                    }
                }
                Kind::Revoked if context.config.auto_commit.is_some() => {
                    let id = self.tell(RebalanceEvent::Checkpoint, context);
                    if let Some(handover) = self.handovers.front_mut() {
                        handover.stage = Stage::Checkpoint(id);
                    }
                }
                Kind::Revoked if holds_for_commits(context) => {
                    if let Some(handover) = self.handovers.front_mut() {
                        handover.stage = Stage::Inspect;
                    }
                    self.inspect(context);
                }
                Kind::Revoked | Kind::Lost => self.call_listener(context),
                Kind::Given => {
                    let Some(given) = self.handovers.pop_front() else {
                        return;
                    };
                    // first, so that the application hears of them before it gets their records
                    let event = RebalanceEvent::Assigned(given.partitions.clone());
                    let id = self.tell(event, context);
                    // a listener that has used up the rebalance timeout is not waited for again
                    self.announced = (context.now < given.deadline).then_some(id);
                    self.own(given.partitions, context);
                }
            }
        }
    }

    /// The last step of the first handover; without a listener it is done.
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
            Kind::Lost => RebalanceEvent::Lost(partitions),
            Kind::Revoked | Kind::Given => RebalanceEvent::Revoked(partitions),
        };
        let id = self.tell(event, context);
        if let Some(handover) = self.handovers.front_mut() {
            handover.stage = Stage::Callback(id);
            let has_resigned = !handover.waits_for_poll;
            handover.absent_until = has_resigned.then(|| context.now + FAREWELL);
        }
    }

    fn tell(&mut self, event: RebalanceEvent, context: &mut Context<'_>) -> EventId {
        self.events += 1;
        let id = EventId(self.events);
        context.push(Effect::Event(id, event));
        id
    }
}
