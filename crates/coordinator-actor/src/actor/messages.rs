//! Handles the messages that concern neither subscriptions nor commits.

use std::time::Duration;

use actix::{ActorContext, Context, Handler, Message, MessageResult};
use actor_kit::{Command, Stop, now};
use buffer_actor::messages::LookUpCommitted;
use metadata_actor::messages::SnapshotChanged;

use super::CoordinatorActor;
use crate::error::GroupError;
use crate::messages::{
    Close, Confirm, FetchCommitted, GetCloseResult, GetGroupCounts, GetGroupMetadata, GetMemberId,
    ListCommitted, UsePartitionStreams,
};

/// The upper limit for the timeout that the application passes when it closes the consumer.
const LONGEST_CLOSE: Duration = Duration::from_secs(3600);

impl Handler<SnapshotChanged> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: SnapshotChanged, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.cluster_changed(now, message.0, effects);
        });
    }
}

impl Handler<LookUpCommitted> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: LookUpCommitted, ctx: &mut Context<Self>) {
        let lookups = message.0.into_iter();
        let lookups = lookups.map(|lookup| (lookup.partition, lookup.epoch, lookup.name));
        self.run(ctx, |machine, now, effects| {
            machine.look_up(now, lookups.collect(), effects);
        });
    }
}

impl<M> Handler<Command<M>> for CoordinatorActor
where
    Self: Handler<M>,
    M: Message + Send + 'static,
    M::Result: Send,
{
    type Result = ();

    fn handle(&mut self, command: Command<M>, ctx: &mut Context<Self>) {
        command.handle_by(self, ctx);
    }
}

impl Handler<Confirm> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: Confirm, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, now, effects| {
            machine.confirmed(now, message.0, effects);
        });
    }
}

impl Handler<FetchCommitted> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: FetchCommitted, ctx: &mut Context<Self>) {
        let call = self.next_call();
        self.fetches.insert(call, message.reply);
        self.run(ctx, |machine, now, effects| {
            machine.fetch_committed(now, call, message.partitions, effects);
        });
    }
}

impl Handler<ListCommitted> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: ListCommitted, ctx: &mut Context<Self>) {
        let call = self.next_call();
        self.fetches.insert(call, message.0);
        self.run(ctx, |machine, now, effects| {
            machine.list_committed(now, call, effects)
        });
    }
}

impl Handler<UsePartitionStreams> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, _: UsePartitionStreams, _: &mut Context<Self>) {
        self.machine.attach_listener();
        self.store_offsets_manually();
    }
}

impl Handler<GetGroupMetadata> for CoordinatorActor {
    type Result = MessageResult<GetGroupMetadata>;

    fn handle(
        &mut self,
        _: GetGroupMetadata,
        _: &mut Context<Self>,
    ) -> MessageResult<GetGroupMetadata> {
        self.holdings.share_identity();
        self.machine.polled(self.poll_clock.last());
        MessageResult(self.machine.identity())
    }
}

impl Handler<GetMemberId> for CoordinatorActor {
    type Result = MessageResult<GetMemberId>;

    fn handle(&mut self, _: GetMemberId, _: &mut Context<Self>) -> MessageResult<GetMemberId> {
        self.machine.polled(self.poll_clock.last());
        MessageResult(self.machine.identity().member_id)
    }
}

impl Handler<GetGroupCounts> for CoordinatorActor {
    type Result = MessageResult<GetGroupCounts>;

    fn handle(
        &mut self,
        _: GetGroupCounts,
        _: &mut Context<Self>,
    ) -> MessageResult<GetGroupCounts> {
        MessageResult(self.machine.counts(now()))
    }
}

impl Handler<Close> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: Close, ctx: &mut Context<Self>) {
        self.cancel_preparation(ctx);
        // A consumer that has failed is closed twice, and the first close releases its partitions.
        if !self.has_begun_close {
            self.has_begun_close = true;
            self.closes_during_commit = !self.commits.is_empty();
            self.holdings.forget_earlier_releases();
        }
        // The metadata lists a deleted topic only while the consumer wants to read it.
        self.abandon_deleted_topics();
        self.renew_before_leaving(message.timeout, ctx);
        self.closing = Some(message.done);
        self.run(ctx, |machine, now, effects| {
            let until = now + message.timeout.min(LONGEST_CLOSE);
            machine.close(now, message.option, until, effects);
        });
    }
}

impl Handler<GetCloseResult> for CoordinatorActor {
    type Result = Result<(), GroupError>;

    fn handle(&mut self, _: GetCloseResult, _: &mut Context<Self>) -> Self::Result {
        // The last commit may have revealed a recreation.
        self.abandon_deleted_topics();
        self.missing_commit().map_or(Ok(()), Err)
    }
}

impl Handler<Stop> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        self.vital.stopped();
        self.last_request = None;
        ctx.stop();
    }
}
