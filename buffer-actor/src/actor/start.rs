//! The messages with which a group's start positions are chosen and committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::{Context, Handler, Message};
use tokio::sync::mpsc::UnboundedSender;
use uuid::Uuid;

use super::BufferActor;
use crate::ids::{FetchEpoch, PartitionId};
use crate::model::CommittedOffset;
use crate::shared::PartitionState;

/// A partition that is not fetched until its position is committed.
#[derive(Debug)]
pub struct HeldStart {
    id: PartitionId,
    epoch: FetchEpoch,
    /// The partition.
    pub state: Arc<PartitionState>,
    /// The position that a reset has chosen.
    pub position: CommittedOffset,
}

impl HeldStart {
    /// False after a commit of the position, a seek or a revocation.
    pub fn needs_commit(&self) -> bool {
        self.state.is_valid(self.epoch)
            && !self.state.is_revoked()
            && self.state.has_uncommitted_start()
    }
}

/// Makes the buffer hold each partition after a reset, and report it to this channel instead of an
/// earlier one.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct HoldStarts(pub UnboundedSender<HeldStart>);

/// Lets these partitions be fetched.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ReleaseStarts(pub Vec<HeldStart>);

/// What a member has found out about a topic before it joined.
#[derive(Debug)]
pub enum TopicStart {
    /// The topic is not subscribed.
    Other,
    /// The topic with this id was new to the group. Each partition has its start position, unless
    /// the lookup has failed.
    New(Uuid, Vec<Option<CommittedOffset>>),
}

/// The topics that existed when the member subscribed, and for which the group had no offsets;
/// `None` if that is unknown. In any other topic, a partition without an offset was added or
/// recreated since.
#[derive(Debug, Default, Message)]
#[rtype(result = "()")]
pub struct ChosenStarts(pub Option<BTreeMap<Arc<str>, TopicStart>>);

impl ChosenStarts {
    /// Where a partition without a committed offset starts. `found` is the coordinator's conclusion
    /// from the other partitions' offsets, which members that start together can mislead.
    pub(super) fn of(
        &self,
        state: &PartitionState,
        found: Option<CommittedOffset>,
    ) -> Option<CommittedOffset> {
        const ADDED: Option<CommittedOffset> = Some(CommittedOffset::MISSING);
        let Some(topics) = &self.0 else { return found };
        match topics.get(state.name().topic()) {
            None => ADDED,
            Some(TopicStart::Other) => found,
            Some(TopicStart::New(id, _)) if state.topic_id().is_some_and(|now| now != *id) => ADDED,
            Some(TopicStart::New(_, starts)) => {
                let index = usize::try_from(state.name().partition()).ok();
                *index.and_then(|index| starts.get(index)).unwrap_or(&ADDED)
            }
        }
    }
}

impl BufferActor {
    /// Reports a new position if it must be committed.
    pub(super) fn report_start(
        &self,
        id: PartitionId,
        epoch: FetchEpoch,
        position: CommittedOffset,
    ) {
        if let Some(starts) = &self.held_starts
            && let Some(state) = self.state(id)
            && self.machine.awaits_commit(id)
        {
            state.await_start_commit();
            // The receiver ends only with the consumer.
            let _ = starts.send(HeldStart {
                id,
                epoch,
                state: Arc::clone(state),
                position,
            });
        }
    }
}

impl Handler<HoldStarts> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: HoldStarts, _: &mut Context<Self>) {
        self.machine.hold_starts();
        self.held_starts = Some(message.0);
    }
}

impl Handler<ReleaseStarts> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: ReleaseStarts, ctx: &mut Context<Self>) {
        let starts = message.0.iter().map(|start| (start.id, start.epoch));
        Self::handle(self, ctx, |machine, _, effects| {
            machine.release_starts(starts, effects)
        });
    }
}

impl Handler<ChosenStarts> for BufferActor {
    type Result = ();

    fn handle(&mut self, message: ChosenStarts, _: &mut Context<Self>) {
        self.chosen_starts = message;
    }
}
