//! The messages that the actor receives.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::fut::{ActorFutureExt, wrap_future};
use actix::{ActorContext, AsyncContext, Context, Handler};
use actor_kit::{Stop, earlier, now};
use metadata_actor::admin::{ClusterClient, NewTopic, RequestError};
use metadata_actor::messages::SnapshotChanged;
use tokio::sync::oneshot::Sender as Reply;

use super::ProducerActor;
use crate::intake::Status;
use crate::intake::machine::Intake;
use crate::machine::{CallId, Ending, TransactionCall};
use crate::{AbortCause, Message, SendFailure, TransactionError, Verdict, WriteReport};

/// The longest timeout of a close. A longer one could overflow `Instant`.
const LONGEST_CLOSE: Duration = Duration::from_secs(365 * 86_400);

/// The result of a transaction.
pub(crate) type Concluded = (Result<(), TransactionError>, WriteReport);

/// A message from a `Producer`, a `Sender` or an `OpenTransaction` to the actor.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub(crate) enum Command {
    /// A caller's thread has changed the machine.
    Wake,
    /// Writes the records of one `send_all` call.
    Send(CallId, Vec<Message>, Reply<Result<(), SendFailure>>),
    /// The caller has dropped the future of this call.
    Cancel(CallId),
    /// Queues a call of the transactional producer.
    Run(CallId, TransactionCall, Reply<Concluded>),
    /// Begins an application's transaction. The fields are its id, the time at which `begin` was
    /// called, the reply for when it takes records, and the reply for its result.
    Open(CallId, Instant, Reply<()>, Reply<Concluded>),
    /// Runs the task that prepares and ends this transaction's commit. The reply gets a verdict
    /// only if the commit is in doubt.
    Commit(
        CallId,
        Pin<Box<dyn Future<Output = ()> + Send>>,
        Reply<Verdict>,
    ),
    /// Commits or aborts an application's open transaction.
    End(CallId, Ending),
    /// The member is about to release input partitions.
    Revoke,
    /// Requests the state for the health and the metrics.
    Describe(Reply<Status>),
    /// Creates a topic. The result is `false` if it existed.
    CreateTopic(NewTopic, Reply<Result<bool, RequestError>>),
    CountPartitions(Arc<str>, Reply<Result<usize, RequestError>>),
    /// Stops the actor when all records have their results, or after this time.
    Close(Duration),
}

impl Handler<Command> for ProducerActor {
    type Result = ();

    fn handle(&mut self, command: Command, ctx: &mut Context<Self>) {
        match command {
            Command::Wake => self.advance(ctx),
            Command::Send(id, messages, reply) => {
                self.sends.insert(id, reply);
                self.update(ctx, |intake| intake.machine.send(id, &messages));
            }
            Command::Cancel(id) => {
                self.sends.remove(&id);
                self.transactions.remove(&id);
                self.update(ctx, |intake| intake.machine.cancel(id));
            }
            Command::Run(id, call, reply) => {
                self.transactions.insert(id, reply);
                self.update(ctx, |intake| intake.machine.begin(id, call));
            }
            // A closing producer begins no transaction. Dropping the replies makes `begin` fail.
            Command::Open(..) if self.close_at.is_some() => {}
            Command::Open(id, called, opened, reply) => {
                self.opening = Some((id, opened));
                self.handle(Command::Run(id, TransactionCall::Open(called), reply), ctx);
            }
            Command::Commit(id, task, verdict) => {
                self.committing.insert(id);
                self.verdicts.insert(id, verdict);
                ctx.spawn(wrap_future::<_, Self>(task).map(move |(), actor, ctx| {
                    actor.committing.remove(&id);
                    actor.verdicts.remove(&id);
                    // A close may have been waiting for this commit.
                    actor.advance(ctx);
                }));
            }
            Command::End(id, ending) => self.update(ctx, |intake| intake.end(id, ending)),
            Command::Revoke => self.update(ctx, |intake| intake.machine.revoke()),
            Command::Describe(reply) => {
                let status = self.shared.with(Intake::status);
                drop(reply.send(status));
            }
            Command::CreateTopic(topic, reply) => {
                self.administer(ctx, reply, async move |client| {
                    client.create_topic(&topic).await
                });
            }
            Command::CountPartitions(topic, reply) => {
                let auto_create = self.config.auto_create_topics;
                self.administer(ctx, reply, async move |client| {
                    client.partition_count(&topic, auto_create).await
                });
            }
            Command::Close(timeout) => {
                self.close_at = earlier(self.close_at, Some(now() + timeout.min(LONGEST_CLOSE)));
                // A close aborts every transaction whose commit has not begun.
                let ids = self.transactions.keys().copied();
                let aborted = Vec::from_iter(ids.filter(|id| !self.committing.contains(id)));
                self.update(ctx, |intake| {
                    for id in aborted {
                        intake.machine.end(id, Ending::Abort(AbortCause::Requested));
                    }
                });
            }
        }
    }
}

impl ProducerActor {
    /// Runs a call of the admin client, with the brokers that the producer knows.
    fn administer<T: 'static>(
        &self,
        ctx: &mut Context<Self>,
        reply: Reply<T>,
        call: impl AsyncFnOnce(&ClusterClient) -> T + 'static,
    ) {
        let client = Rc::clone(&self.admin);
        let known = |intake: &mut Intake| Vec::from_iter(intake.machine.writer.cluster.peers(&[]));
        client.set_brokers(self.shared.with(known));
        ctx.spawn(wrap_future(async move {
            drop(reply.send(call(&client).await));
        }));
    }
}

/// Adopts the consumer's broker list, so that the producer does not depend on the bootstrap
/// servers.
impl Handler<SnapshotChanged> for ProducerActor {
    type Result = ();

    fn handle(&mut self, SnapshotChanged(snapshot): SnapshotChanged, ctx: &mut Context<Self>) {
        let brokers = snapshot.brokers.clone();
        self.update(ctx, |intake| {
            intake.machine.writer.cluster.set_brokers(brokers)
        });
    }
}

impl Handler<Stop> for ProducerActor {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        self.vital.stopped();
        ctx.stop();
    }
}
