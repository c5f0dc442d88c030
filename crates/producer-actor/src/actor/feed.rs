//! The part of the shell that serves an [intake](crate::intake).

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{ActorContext, AsyncContext, Context, Handler};
use actor_kit::{earlier, now};
use tokio::sync::oneshot;

use super::{ProducerActor, Reply};
use crate::intake::machine::{Gate, Intake};
use crate::intake::{Shared, Status};
use crate::machine::{CallId, Ending, Route};
use crate::{AbortCause, Cause, CreateError, NewTopic, TransactionError, topics};

/// A close waits no longer, so that its deadline fits the clock.
const LONGEST_CLOSE: Duration = Duration::from_secs(365 * 86_400);

/// Sender -> Producer.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) enum Command {
    Wake,
    Close(Duration),
    /// With the receivers of the transaction's start and of its result.
    Begin(CallId, oneshot::Sender<()>, Reply<TransactionError>),
    End(CallId, Ending),
    Describe(oneshot::Sender<Status>),
    CreateTopic(
        NewTopic,
        Duration,
        oneshot::Sender<Result<bool, CreateError>>,
    ),
    /// The task prepares and ends this transaction's commit.
    Commit(CallId, Pin<Box<dyn Future<Output = ()> + Send>>),
}

pub(crate) struct Feed {
    shared: Arc<Shared>,
    /// The partitions of the current round's parcels.
    taken: Vec<Route>,
    opening: Option<(CallId, oneshot::Sender<()>)>,
    /// The transactions whose commit has begun. A close waits for them.
    committing: BTreeSet<CallId>,
    close_at: Option<Instant>,
}

impl Feed {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            taken: Vec::new(),
            opening: None,
            committing: BTreeSet::new(),
            close_at: None,
        }
    }

    pub(super) fn opened(&mut self, id: CallId) {
        self.shared.with(|intake| {
            intake.set_gate(Gate::Open);
            intake.tally_failures(true);
        });
        if let Some((_, opened)) = self.opening.take_if(|(waiting, _)| *waiting == id) {
            // The caller may have dropped its future.
            let _ = opened.send(());
        }
    }
}

/// Gives every receipt a result, also after a panic or when the arbiter stops.
impl Drop for Feed {
    fn drop(&mut self) {
        let tally = self.shared.with(Intake::stop);
        if let Some(first) = tally.first {
            tracing::warn!(tally.not_written, tally.unknown, topic = %first.topic, "the producer has stopped with failed records that no flush has reported yet");
        }
        if !self.committing.is_empty() {
            tracing::warn!(
                "the producer has stopped during a commit, so that transaction may not have committed"
            );
        }
        self.shared.resolved.send_replace(Shared::STOPPED);
    }
}

impl ProducerActor {
    pub(super) fn begin_round(&mut self) {
        let Some(feed) = &mut self.feed else { return };
        let now = now();
        self.machine.writer().expire_topics(now);
        for parcel in feed
            .shared
            .with(|intake| intake.begin_round(now, self.machine.writer()))
        {
            feed.taken.push(parcel.route.clone());
            self.machine.accept(now, parcel);
        }
        if feed.close_at.is_some_and(|at| at <= now) {
            self.machine.writer().fail_all_parcels(&Cause::Closed);
        }
    }

    /// Returns when the next round is due.
    pub(super) fn end_round(&mut self, ctx: &mut Context<Self>) -> Option<Instant> {
        let (feed, now) = (self.feed.as_mut()?, now());
        let is_shut =
            self.machine.config().transactions.is_some() && !self.machine.is_transaction_open();
        let (resolved, is_empty, next) = feed.shared.with(|intake| {
            intake.end_round(now, self.machine.writer(), &feed.taken);
            if is_shut {
                intake.set_gate(Gate::Shut);
            }
            (intake.resolved(), intake.is_empty(), intake.next_timeout())
        });
        feed.taken.clear();
        feed.shared
            .resolved
            .send_if_modified(|known| std::mem::replace(known, resolved) != resolved);
        feed.opening
            .take_if(|(id, _)| !self.transactions.contains_key(id));
        let is_settled = !self.machine.is_transaction_active() && feed.committing.is_empty();
        if is_empty && feed.close_at.is_some_and(|at| at <= now || is_settled) {
            self.vital.stopped();
            ctx.stop();
        }
        earlier(next, feed.close_at)
    }
}

impl Handler<Command> for ProducerActor {
    type Result = ();

    fn handle(&mut self, command: Command, ctx: &mut Context<Self>) {
        // Each command follows the records that were admitted before it.
        self.advance(ctx);
        let Some(feed) = &mut self.feed else { return };
        match command {
            Command::Wake => return,
            Command::Close(timeout) => {
                feed.close_at = earlier(feed.close_at, Some(now() + timeout.min(LONGEST_CLOSE)));
                let ids = self.transactions.keys();
                for id in ids.filter(|id| !feed.committing.contains(id)) {
                    self.machine
                        .end(now(), *id, Ending::Abort(AbortCause::Requested));
                }
            }
            Command::Begin(..) if feed.close_at.is_some() => {}
            Command::Begin(id, opened, reply) => {
                feed.opening = Some((id, opened));
                self.transactions.insert(id, reply);
                self.machine.open(now(), id);
            }
            Command::End(id, ending) => {
                if self.machine.config().transactions.is_some() {
                    feed.shared.with(|intake| {
                        intake.hurry();
                        intake.tally_failures(false);
                    });
                }
                self.machine.end(now(), id, ending);
            }
            Command::Describe(reply) => {
                let mut status = self.machine.status(now());
                feed.shared
                    .with(|intake| intake.describe(now(), &mut status));
                drop(reply.send(status));
            }
            Command::CreateTopic(topic, timeout, reply) => {
                let created = topics::create(
                    topic,
                    self.machine.peers(),
                    self.link_options.clone(),
                    self.machine.config().retry,
                    timeout,
                );
                ctx.spawn(wrap_future(async { drop(reply.send(created.await)) }));
            }
            Command::Commit(id, task) => {
                feed.committing.insert(id);
                ctx.spawn(wrap_future::<_, Self>(task).map(move |(), actor, ctx| {
                    if let Some(feed) = &mut actor.feed {
                        feed.committing.remove(&id);
                    }
                    actor.advance(ctx);
                }));
            }
        }
        self.advance(ctx);
    }
}
