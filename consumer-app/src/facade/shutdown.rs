//! The actor that keeps the other actors alive, reports their failures and stops them in order. It
//! is not on the data path.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::prelude::*;
use actor_kit::{ActorFailed, Command, Stop};
use buffer_actor::messages::WakeReader;
use coordinator_actor::LeaveOption;
use coordinator_actor::messages::{self, GetCloseResult, GroupFailed};
use fetch_actor::messages::CloseAll;
use kafka_types::{ClusterSnapshot, NodeId};
use producer_actor::Producer;
use share_actor::messages::ShareCommand;
use tokio::sync::oneshot;
use tracing::{debug, error, warn};

use super::wiring::{Direct, Wiring};
use super::{Ports, TelemetryTask};
use crate::Error;

/// Upper limit on the time to close the fetch sessions.
const LONGEST_CLOSE: Duration = Duration::from_secs(30);

/// How long a failed consumer may take to commit and call its listener before it leaves the group.
const FAILED_CLOSE: Duration = Duration::from_secs(5);

pub(crate) struct FacadeActor {
    pub(super) ports: Ports,
    pub(super) wiring: Rc<Wiring<Direct>>,
    /// The latest metadata.
    pub(super) snapshot: Option<Arc<ClusterSnapshot>>,
    /// The dead-letter producer, which starts on first use.
    pub(super) producer: Option<Producer>,
    /// `None` with `enable.metrics.push=false`.
    pub(super) telemetry: Option<TelemetryTask>,
    /// The leaders whose log ends are being looked up.
    pub(super) end_lookups: BTreeSet<NodeId>,
    /// Dropped to signal that shutdown is complete.
    pub(super) ended: Option<oneshot::Sender<()>>,
}

impl Actor for FacadeActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        // Actix also starts an actor that is dropped before its first poll, which can happen
        // outside the runtime.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.watch_log_ends(ctx);
        }
    }
}

impl Drop for FacadeActor {
    /// A stopped arbiter sends no heartbeats, so polls must not deliver the records that the reader
    /// still holds.
    fn drop(&mut self) {
        if !self.ports.status.is_closed() {
            self.ports.status.fail();
        }
    }
}

impl Handler<ActorFailed> for FacadeActor {
    type Result = ();

    fn handle(&mut self, failed: ActorFailed, ctx: &mut Context<Self>) {
        if ctx.state() != ActorState::Running {
            // The runtime was dropped with all its actors, so this is not a panic.
            return;
        }
        let ActorFailed { actor, state } = failed;
        error!(
            target: "consumer_app::facade",
            actor, state, "an actor panicked; the consumer has failed and must be recreated"
        );
        self.ports.status.fail();
        if let Some(coordinator) = &self.ports.coordinator
            && !self.ports.status.is_closed()
        {
            // Otherwise heartbeats would keep partitions assigned that the application cannot read.
            coordinator.do_send(messages::Close {
                option: LeaveOption::Default,
                timeout: FAILED_CLOSE,
                done: oneshot::channel().0,
            });
        }
        if let Some(share) = &self.ports.share {
            share.do_send(ShareCommand::Close(FAILED_CLOSE, oneshot::channel().0));
        }
        self.ports.buffer.do_send(WakeReader);
    }
}

/// Handle -> Facade: commit and leave the group, close the fetch sessions, then stop the remaining
/// actors.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
pub(crate) struct Close {
    /// How long to wait for the brokers.
    pub(crate) timeout: Duration,
    /// Whether to leave the group.
    pub(crate) option: LeaveOption,
}

impl<M> Handler<Command<M>> for FacadeActor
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

impl Handler<Close> for FacadeActor {
    type Result = ();

    fn handle(&mut self, message: Close, ctx: &mut Context<Self>) {
        debug!(target: "consumer_app::facade", "closing the consumer");
        let until = tokio::time::Instant::now().checked_add(message.timeout);
        let left = self.ports.coordinator.clone().map(|coordinator| {
            let (done, left) = oneshot::channel();
            coordinator.do_send(messages::Close {
                option: message.option,
                timeout: message.timeout,
                done,
            });
            (coordinator, left)
        });
        let fetch = self.ports.fetch.clone();
        let share = self.ports.share.clone();
        let last_push = self.telemetry.as_mut().map(TelemetryTask::close);
        let commits_automatically = self.wiring.plan.config.enable_auto_commit();
        let closing = async move {
            // The metrics must be collected before an actor stops.
            if let Some(queued) = last_push {
                queued.await;
            }
            if let Some(share) = share {
                let (done, closed) = oneshot::channel();
                share.do_send(ShareCommand::Close(message.timeout, done));
                let _ = closed.await;
            }
            let mut committed = Ok(());
            if let Some((coordinator, left)) = left {
                // The coordinator must outlive its timeout to report lost partitions to the
                // listener.
                let _ = left.await;
                committed = match coordinator.send(GetCloseResult).await {
                    Ok(result) => result.map_err(Error::from),
                    // The coordinator has panicked.
                    Err(_) if commits_automatically => Err(Error::Failed),
                    Err(_) => Ok(()),
                };
                coordinator.do_send(Stop);
            }
            // A consumer that was dropped has no caller to receive the error.
            if let Err(error) = &committed {
                warn!(target: "consumer_app::facade", "{error}");
            }
            let (done, closed) = oneshot::channel();
            fetch.do_send(CloseAll { done });
            let longest = tokio::time::Instant::now() + LONGEST_CLOSE;
            let until = until.map_or(longest, |until| until.min(longest));
            // The planner drops `done` when its last fetch connection has closed.
            let _ = tokio::time::timeout_at(until, closed).await;
            committed
        };
        ctx.spawn(closing.into_actor(self).map(|committed, actor, ctx| {
            if let Some(producer) = &actor.producer {
                producer.address().do_send(Stop);
            }
            actor.ports.fetch.do_send(Stop);
            actor.ports.metadata.do_send(Stop);
            actor.ports.buffer.do_send(Stop);
            actor.telemetry = None;
            actor.ports.status.complete_close(committed);
            actor.ended = None;
            ctx.stop();
        }));
    }
}

/// Consumer -> Facade: drop `wake` at this time.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
pub(crate) struct WakeAt {
    pub(crate) at: Instant,
    pub(crate) wake: oneshot::Sender<()>,
}

impl Handler<WakeAt> for FacadeActor {
    type Result = ();

    fn handle(&mut self, WakeAt { at, mut wake }: WakeAt, ctx: &mut Context<Self>) {
        ctx.spawn(actix::fut::wrap_future(async move {
            let _ = tokio::time::timeout_at(at.into(), wake.closed()).await;
        }));
    }
}

impl Handler<GroupFailed> for FacadeActor {
    type Result = ();

    fn handle(&mut self, GroupFailed(error): GroupFailed, _: &mut Context<Self>) {
        self.ports.status.set_failure(error.into());
        self.ports.buffer.do_send(WakeReader);
    }
}
