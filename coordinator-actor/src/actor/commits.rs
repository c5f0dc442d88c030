//! Passes the application's commits to the state machine, and returns their outcomes to the callers.

use std::time::Duration;

use actix::{Context, Handler};
use tokio::sync::oneshot;
use tracing::warn;

use super::CoordinatorActor;
use crate::commit::{BoundOffset, CommitOutcome};
use crate::error::{GroupError, list};
use crate::messages::{AreCommitsHeld, Commit, CommitBound, Selection, ToCommit};
use crate::model::CallId;

/// A commit call of the application that has not finished yet, with the channel for its result.
pub(super) struct Call {
    reply: Reply,
    /// Whether the application passed explicit offsets, rather than committing all delivered records. An explicit
    /// offset of a topic that was deleted and recreated fails the commit. Otherwise such an offset is skipped with a
    /// warning.
    is_chosen: bool,
}

enum Reply {
    Result(oneshot::Sender<Result<(), GroupError>>),
    Outcome(oneshot::Sender<CommitOutcome>),
}

impl Reply {
    fn is_awaited(&self) -> bool {
        match self {
            Self::Result(reply) => !reply.is_closed(),
            Self::Outcome(reply) => !reply.is_closed(),
        }
    }

    /// Sends the commit's outcome to the caller, unless the caller has stopped waiting.
    fn send(self, outcome: CommitOutcome) {
        match self {
            Self::Result(reply) => drop(reply.send(outcome.result())),
            Self::Outcome(reply) => drop(reply.send(outcome)),
        }
    }
}

impl CoordinatorActor {
    fn begin_commit(
        &mut self,
        selection: Selection,
        timeout: Option<Duration>,
        reply: Reply,
        ctx: &mut Context<Self>,
    ) {
        let is_chosen = matches!(selection, Selection::Chosen(_));
        let (offsets, lookups) =
            match self
                .holdings
                .commit(selection, self.machine.is_subscribed(), actor_kit::now())
            {
                Ok(commit) => commit,
                Err(error) => return reply.send(CommitOutcome::default().abort([], error)),
            };
        let call = self.next_call();
        self.commits.insert(call, Call { reply, is_chosen });
        if !is_chosen {
            self.holdings.begin_commit(call);
        }
        self.run(ctx, |machine, now, effects| {
            machine.renew(now, Some(call), lookups);
            machine.commit(now, call, offsets, timeout, effects);
        });
    }

    pub(super) fn end_commit(&mut self, call: CallId, mut outcome: CommitOutcome) {
        let Some(Call { reply, is_chosen }) = self.commits.remove(&call) else {
            return;
        };
        let group = &*self.config.group_id;
        if !is_chosen {
            // When the application commits all delivered records, offsets of a topic that was deleted and recreated are
            // skipped with a warning and do not fail the commit. Committing them just before the deletion would have
            // made no difference, because Kafka deletes a topic's committed offsets with the topic.
            let recreated = outcome.failed.extract_if(.., |_, error| {
                matches!(error, GroupError::TopicRecreated { .. })
            });
            let recreated: Vec<_> = recreated.map(|(name, _)| name).collect();
            if !recreated.is_empty() {
                warn!(
                    group,
                    partitions = list(&recreated),
                    "not committing positions in a topic that has been deleted and recreated"
                );
            }
        }
        let (result, uncovered) =
            self.holdings
                .end_commit(call, outcome.result(), reply.is_awaited());
        if !uncovered.is_empty() {
            warn!(
                group,
                partitions = list(&uncovered),
                "partitions were revoked before their records were committed; the records will be redelivered"
            );
        }
        reply.send(match result {
            Err(error @ GroupError::PartitionsRevoked { .. }) => outcome.abort(uncovered, error),
            _ => outcome,
        });
    }
}

impl Handler<CommitBound> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: CommitBound, ctx: &mut Context<Self>) {
        self.begin_commit(
            message.offsets,
            message.timeout,
            Reply::Outcome(message.reply),
            ctx,
        );
    }
}

impl Handler<Commit> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, message: Commit, ctx: &mut Context<Self>) {
        let bind = |offsets| BoundOffset::chosen(&self.shared, offsets);
        let selection = match message.offsets {
            ToCommit::Chosen(offsets) => Selection::Chosen(bind(offsets)),
            ToCommit::Given(offsets) => Selection::Delivered(bind(offsets)),
            ToCommit::GivenByNow => Selection::DeliveredByNow,
        };
        self.begin_commit(selection, None, Reply::Result(message.reply), ctx);
    }
}

impl Handler<AreCommitsHeld> for CoordinatorActor {
    type Result = bool;

    fn handle(&mut self, _: AreCommitsHeld, _: &mut Context<Self>) -> bool {
        self.machine.are_commits_held()
    }
}
