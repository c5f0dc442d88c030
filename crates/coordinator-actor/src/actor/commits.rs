//! Passes the application's commits to the state machine, and returns their outcomes to the
//! callers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::{Context, Handler};
use kafka_types::TopicPartition;
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::CoordinatorActor;
use crate::commit::{BoundOffset, BoundOffsets, CommitOutcome};
use crate::error::{GroupError, list};
use crate::holdings::{Committer, Prepared, Settlement};
use crate::messages::{
    AreCommitsHeld, Commit, CommitBound, RenewOffsets, Selection, ToCommit, UseTransactions,
};
use crate::model::{CallId, Effect};
use crate::renewal::RENEWAL_TIMEOUT;

/// A commit call of the application that has not finished yet, with the channel for its result.
pub(super) struct CommitCall {
    reply: Reply,
    /// Whether the application passed explicit offsets, rather than committing all delivered
    /// records. An explicit offset of a topic that was deleted and recreated fails the commit.
    /// Otherwise such an offset is skipped with a warning.
    is_chosen: bool,
    settlement: Settlement,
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
    pub(super) fn acknowledge(&mut self, offsets: &BoundOffsets) {
        let is_replaced = |topic: &str, id| self.machine.is_replaced(topic, id);
        self.holdings.acknowledge(offsets, is_replaced);
    }

    fn begin_commit(
        &mut self,
        selection: Selection,
        timeout: Option<Duration>,
        reply: Reply,
        ctx: &mut Context<Self>,
    ) {
        let is_chosen = matches!(selection, Selection::Chosen(_));
        let Prepared {
            offsets,
            lookups,
            settlement,
        } = match self
            .holdings
            .commit(selection, self.machine.is_subscribed(), actor_kit::now())
        {
            Ok(commit) => commit,
            Err(error) => return reply.send(CommitOutcome::default().abort([], error)),
        };
        let is_abandoned = |call| {
            self.commits
                .get(&call)
                .is_some_and(|call| !call.reply.is_awaited())
        };
        for call in self.machine.prune_commits(is_abandoned) {
            self.commits.remove(&call);
            self.holdings.forget_commit(call);
        }
        let call = self.next_call();
        self.commits.insert(
            call,
            CommitCall {
                reply,
                is_chosen,
                settlement,
            },
        );
        if !is_chosen {
            self.holdings.begin_commit(call);
        }
        self.run(ctx, |machine, now, effects| {
            machine.renew(now, Some(call), lookups);
            machine.commit(now, call, offsets, timeout, effects);
        });
    }

    /// Reads the offsets of an automatic commit: of these revoked partitions, or else of the
    /// assigned ones.
    pub(super) fn collect(
        &mut self,
        partitions: Option<&[TopicPartition]>,
        now: Instant,
        effects: &mut Vec<Effect>,
    ) {
        let prepared = match partitions {
            Some(partitions) => self.holdings.handed_over(partitions, now),
            None => self
                .holdings
                .processed(|name| self.machine.has_manual_commit(name), now),
        };
        if partitions.is_none() {
            self.automatic = prepared.settlement;
        }
        self.machine.renew(now, None, prepared.lookups);
        self.machine
            .collected(now, partitions, prepared.offsets, effects);
    }

    /// Renews the offsets that the last `commit()` has omitted, because their retention would
    /// otherwise count from an earlier one. It leaves half of the `timeout` for leaving. An
    /// automatic commit covers them itself.
    pub(super) fn renew_before_leaving(&mut self, timeout: Duration, ctx: &mut Context<Self>) {
        if self.config.auto_commit.is_some() {
            return;
        }
        let offsets = self.holdings.postponed(actor_kit::now());
        if !offsets.is_empty() {
            let call = self.next_call();
            let timeout = RENEWAL_TIMEOUT.min(timeout / 2);
            self.run(ctx, |machine, now, effects| {
                machine.commit(now, call, offsets, Some(timeout), effects);
            });
        }
    }

    /// The records of a deleted topic cannot be redelivered, so a close needs no commit of them.
    pub(super) fn abandon_deleted_topics(&self) {
        self.holdings.abandon_where(|state| {
            let name = state.name();
            let is_replaced = |id| self.machine.is_replaced(name.topic(), id);
            self.machine.is_deleted(name) || state.topic_id().is_some_and(is_replaced)
        });
    }

    /// The error of a close that has ended without its automatic commit, or before one of the
    /// application's.
    pub(super) fn missing_commit(&self) -> Option<GroupError> {
        let expects_commit = self.config.auto_commit.is_some()
            || self.closes_during_commit
            || !self.commits.is_empty();
        if !expects_commit {
            return None;
        }
        let partitions = self.holdings.processed_but_uncommitted();
        (!partitions.is_empty()).then(|| GroupError::ClosedWithoutCommit {
            group: Arc::clone(&self.config.group_id),
            partitions,
        })
    }

    pub(super) fn end_commit(&mut self, call: CallId, mut outcome: CommitOutcome) {
        let group = &*self.config.group_id;
        let Some(CommitCall {
            reply,
            is_chosen,
            settlement,
        }) = self.commits.remove(&call)
        else {
            // Only a renewal has no caller.
            if let Some(error) = outcome.error() {
                info!(group, %error, "cannot renew the offsets of quiet partitions");
            }
            return;
        };
        settlement.apply(&outcome);
        if !is_chosen {
            // When the application commits all delivered records, offsets of a topic that was
            // deleted and recreated are skipped with a warning and do not fail the commit.
            // Committing them just before the deletion would have made no difference, because Kafka
            // deletes a topic's committed offsets with the topic.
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

impl Handler<RenewOffsets> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, _: RenewOffsets, ctx: &mut Context<Self>) {
        let Prepared {
            offsets, lookups, ..
        } = self.holdings.renewed(actor_kit::now());
        let call = self.next_call();
        self.run(ctx, |machine, now, effects| {
            machine.renew(now, None, lookups);
            machine.commit(now, call, offsets, Some(RENEWAL_TIMEOUT), effects);
        });
    }
}

impl Handler<AreCommitsHeld> for CoordinatorActor {
    type Result = bool;

    fn handle(&mut self, _: AreCommitsHeld, _: &mut Context<Self>) -> bool {
        self.machine.are_commits_held()
    }
}

impl Handler<UseTransactions> for CoordinatorActor {
    type Result = ();

    fn handle(&mut self, _: UseTransactions, _: &mut Context<Self>) {
        self.holdings.note_committer(Committer::Processor);
    }
}
