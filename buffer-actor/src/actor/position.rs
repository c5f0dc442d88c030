//! The buffer's handlers for assignments, seeks, and calls that wait until a partition's position
//! is known.

use std::future::ready;

use actix::{Context, Handler, ResponseFuture};
use tokio::sync::oneshot;

use super::BufferActor;
use crate::ids::PartitionId;
use crate::machine::NotAssigned;
use crate::messages::{Assign, AwaitPosition, NoPosition, Seek, SeekInEpoch, SeekTo};
use crate::model::CommittedOffset;
use crate::shared::NewPosition;

impl BufferActor {
    pub(super) fn position(&mut self, id: PartitionId, to: NewPosition) {
        let Some(state) = self.state(id) else {
            return;
        };
        state.jump_to(to);
        self.shared.count_jump();
        let Some(offset) = to.offset else {
            return;
        };
        let start = CommittedOffset {
            offset,
            leader_epoch: to.leader_epoch,
        };
        self.report_start(id, to.data_epoch, start);
        let name = state.name().clone();
        for found in self.awaited.remove(&name).into_iter().flatten() {
            // A send error is ignored, because the caller that requested the position may have
            // stopped waiting for it.
            let _ = found.send(offset);
        }
    }
}

impl Handler<AwaitPosition> for BufferActor {
    type Result = ResponseFuture<Result<i64, NoPosition>>;

    fn handle(&mut self, message: AwaitPosition, _: &mut Context<Self>) -> Self::Result {
        let name = message.partition;
        let not_assigned = NoPosition::from(NotAssigned(name.clone()));
        let Some(state) = self.shared.get(&name) else {
            return Box::pin(ready(Err(not_assigned)));
        };
        if let Some(offset) = state.offsets().given {
            return Box::pin(ready(Ok(offset)));
        }
        let (found, position) = oneshot::channel();
        self.awaited.entry(name.clone()).or_default().push(found);
        Box::pin(async move {
            match tokio::time::timeout(message.limit, position).await {
                Ok(Ok(offset)) => Ok(offset),
                Ok(Err(_)) => Err(not_assigned),
                Err(_) => Err(NoPosition::TimedOut(name)),
            }
        })
    }
}

impl Handler<Assign> for BufferActor {
    type Result = ();

    fn handle(&mut self, Assign(wanted): Assign, ctx: &mut Context<Self>) {
        let seeks = self.machine.seeks_of(&wanted);
        Self::handle(self, ctx, |machine, now, effects| {
            machine.assign(now, wanted, effects);
        });
        for (partition, offset) in seeks {
            let to = SeekTo::Offset(offset);
            let seek = Seek { partition, to };
            let sought = Handler::<Seek>::handle(self, seek, ctx);
            debug_assert!(sought.is_ok(), "a retained partition is assigned");
        }
    }
}

impl Handler<SeekInEpoch> for BufferActor {
    type Result = bool;

    fn handle(&mut self, message: SeekInEpoch, ctx: &mut Context<Self>) -> bool {
        let state = self.shared.get(&message.seek.partition);
        state.is_some_and(|state| state.offsets().data_epoch == message.data_epoch)
            && Handler::<Seek>::handle(self, message.seek, ctx).is_ok()
    }
}

impl Handler<Seek> for BufferActor {
    type Result = Result<(), NotAssigned>;

    fn handle(&mut self, message: Seek, ctx: &mut Context<Self>) -> Result<(), NotAssigned> {
        let name = message.partition;
        let state = self.shared.get(&name);
        if let Some(state) = &state {
            state.begin_seek(message.to);
        }
        let shared = self.shared.clone();
        let sought = Self::handle(self, ctx, |machine, now, effects| match message.to {
            SeekTo::Offset(offset) => {
                if let Some(state) = &state
                    && let Some(to) = shared.seek_back_target(state, offset)
                {
                    return machine.seek_back(now, &name, to, effects);
                }
                // A forward seek keeps the buffered records from the target offset on, instead of
                // fetching them again.
                if let Some(state) = state
                    && state.offsets().given < Some(offset)
                    && machine.skip_to(&name, offset, state.take_lease(), effects)
                {
                    return Ok(());
                }
                machine.seek(now, &name, offset, effects)
            }
            SeekTo::Behind(offset, leader_epoch) => {
                machine.seek_behind(now, &name, offset, leader_epoch, effects)
            }
            SeekTo::End(end) => machine.seek_to(now, &name, end, effects),
        });
        // A seek also applies to a partition that is being revoked. The next commit still includes
        // that partition, and must not skip the records that the seek rewinds to.
        let sought = match sought {
            Err(_) if self.shared.seek_revoked(&name, message.to) => Ok(()),
            sought => sought,
        };
        self.shared.count_jump();
        sought
    }
}
