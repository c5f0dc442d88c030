//! The task that owns the consumer. It does not run on the application's runtime, so that even handlers that block cannot delay a
//! poll or a commit.

use std::convert::Infallible;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::Either;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::handover::{self, Listener};
use super::intake::Intake;
use super::shared::Shared;
use super::stuck::StuckWatch;
use super::workers::Worker;
use super::{
    Processor, ProcessorError, commits, control, dead_letter, fence, log, share_group, topics,
    transactions, until_end,
};
use crate::builder::ActorThread;
use crate::producer::{Writes, keys};
use crate::{Consumer, Error, ShareConsumer};

/// The limit for the final commit after a full drain, and again for leaving the group.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A started processor. Dropping it makes the driver commit and close in the background.
pub(super) struct Running {
    pub(super) shared: Arc<Shared>,
    /// Its sender is dropped when the driver has ended.
    ended: oneshot::Receiver<Infallible>,
}

impl Running {
    /// Waits for the driver's end. Cancel-safe, but completes only once.
    pub(super) async fn result(&mut self) -> Result<(), ProcessorError> {
        let _ = (&mut self.ended).await;
        self.shared
            .with(|state| state.error.take())
            .map_or(Ok(()), Err)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shared.halt();
    }
}

impl<S> Processor<S> {
    /// Returns the shutdown signal too, for the caller to watch, and the routes' workers.
    pub(super) async fn start(self) -> Result<(Running, S, Vec<Worker>), ProcessorError> {
        self.try_start().await.inspect_err(log::start_failed)
    }

    async fn try_start(mut self) -> Result<(Running, S, Vec<Worker>), ProcessorError> {
        for route in &mut self.settings.routes {
            route.topics.check()?;
            route.policy.inherit(&self.settings.policy);
        }
        if let Some(rule) = self.settings.violation(self.workers.len()) {
            return Err(ProcessorError::InvalidSetting(rule));
        }
        let runtime = Handle::try_current().map_err(cannot_start)?;
        let processor = self.handle();
        // The application's listener may block, which must not delay heartbeats. Outputs keep the actors' thread busy enough.
        let needs_thread =
            self.builder.has_listener() || !matches!(self.settings.writes(), Writes::DeadLetters);
        let (builder, share_events) = if self.settings.is_share_group {
            let (builder, events) = self.builder.for_share_processor();
            (builder, Some(events))
        } else {
            if self.settings.is_transactional() {
                // Outputs of an aborted input could not be taken back.
                self.builder = self.builder.set("isolation.level", "read_committed");
            }
            (
                self.builder.for_processor(|application| {
                    Arc::new(Listener {
                        processor,
                        application,
                    })
                }),
                None,
            )
        };
        let (consumer, host) = if self.settings.is_local {
            (builder.spawn_local()?, Host::Local)
        } else if needs_thread {
            (builder.build().await?, Host::OwnThread)
        } else {
            let (consumer, thread) = builder.build_with_thread().await?;
            (consumer, Host::Actors(thread))
        };
        let handle = consumer.handle();
        if let Some(rule) = keys::violation(handle.config(), self.settings.writes()) {
            return Err(ProcessorError::InvalidSetting(rule));
        }
        let member = if let Some(events) = share_events {
            let mut consumer = ShareConsumer::new(consumer, events);
            consumer
                .subscribe(self.settings.routes[0].topics.listed())
                .await?;
            Member::Share(Box::new(consumer))
        } else {
            topics::subscribe(&handle, &self.settings.routes).await?;
            Member::Consumer(Box::new(consumer))
        };
        let shared = Arc::new(Shared::new(self.settings, handle, runtime));
        {
            let mut early = self.early.lock();
            for (route, control) in early.drain(..) {
                const RULE: &str = "a handle was used for a route that does not exist";
                control::apply(&shared, route.as_deref(), control)
                    .or(Err(ProcessorError::InvalidSetting(RULE)))?;
            }
            self.started.send_replace(Some(Arc::clone(&shared)));
        }
        let (end, ended) = oneshot::channel();
        let running = Running {
            shared: Arc::clone(&shared),
            ended,
        };
        host.spawn(shared, member, end)?;
        Ok((running, self.shutdown, self.workers))
    }
}

/// Where the driver runs.
enum Host {
    /// The caller's `LocalSet`.
    Local,
    /// The actors' thread, which saves a wake-up for each response.
    Actors(ActorThread),
    OwnThread,
}

impl Host {
    /// Drops `end` when the driver has ended.
    fn spawn(
        self,
        shared: Arc<Shared>,
        member: Member,
        end: oneshot::Sender<Infallible>,
    ) -> Result<(), ProcessorError> {
        let task = |shared: Arc<Shared>| async move {
            drive(&shared, member).await;
            end
        };
        match self {
            Self::Local => drop(tokio::task::spawn_local(task(shared))),
            Self::Actors(thread) => thread.spawn(|| task(shared))?,
            Self::OwnThread => {
                let thread = std::thread::Builder::new().name("kafka-processor".to_owned());
                let spawned =
                    thread.spawn(
                        || match Builder::new_current_thread().enable_all().build() {
                            Ok(runtime) => drop(runtime.block_on(task(shared))),
                            Err(error) => shared.fail(cannot_start(error)),
                        },
                    );
                spawned.map_err(cannot_start)?;
            }
        }
        Ok(())
    }
}

fn cannot_start(error: impl ToString) -> ProcessorError {
    Error::Start(error.to_string()).into()
}

enum Member {
    Consumer(Box<Consumer>),
    Share(Box<ShareConsumer>),
}

async fn drive(shared: &Arc<Shared>, mut member: Member) {
    let stuck = StuckWatch::register(shared);
    let run = async {
        match &mut member {
            Member::Consumer(consumer) => run_consumer_group(shared, consumer).await,
            Member::Share(consumer) => share_group::run(shared, consumer).await,
        }
    };
    let life = async {
        tokio::select! {
            biased;
            never = log::lifecycle(shared) => match never {},
            never = dead_letter::check_topics(shared) => match never {},
            never = end_backoffs(shared) => match never {},
            never = stuck.run() => match never {},
            result = run => result,
        }
    };
    // The application's rebalance listener may panic.
    let result = AssertUnwindSafe(life).catch_unwind().await;
    if let Err(error) = result.unwrap_or(Err(Error::Failed)) {
        shared.fail(error.into());
        handover::release(shared, &shared.assigned());
    }
    log::stopped(shared);
}

async fn run_consumer_group(shared: &Arc<Shared>, consumer: &mut Consumer) -> Result<(), Error> {
    let drained = async {
        shared.stopping.wait().await;
        let (partitions, drain_timeout) = (shared.assigned(), shared.settings.drain_timeout);
        let close_at = Instant::now() + drain_timeout + CLOSE_TIMEOUT;
        handover::end_handlers(shared, &partitions, drain_timeout, CLOSE_TIMEOUT).await;
        if shared.settings.is_transactional() {
            let committed = transactions::commit_finally(shared, &partitions, close_at).await;
            return (Either::Left(ready(committed)), CLOSE_TIMEOUT);
        }
        let deadline = close_at + CLOSE_TIMEOUT;
        let mut commit =
            Box::pin(async move { commits::commit_finally(shared, &partitions, deadline).await });
        // A commit that waits for a rebalance is sent only when the close abandons the join.
        tokio::select! {
            biased;
            committed = &mut commit => (Either::Left(ready(committed)), CLOSE_TIMEOUT),
            _ = timeout_at(close_at, commits::until_held(shared)) => {
                (Either::Right(commit), deadline.saturating_duration_since(Instant::now()))
            }
        }
    };
    let commits = async {
        if shared.settings.is_transactional() {
            transactions::run(shared).await
        } else {
            commits::commit_periodically(shared).await
        }
    };
    let (commit, close_timeout) = tokio::select! {
        biased;
        drained = drained => drained,
        never = fence::watch_membership(shared) => match never {},
        never = until_end::run(shared) => match never {},
        never = commits => match never {},
        never = Intake::new(shared).run(consumer) => match never {},
    };
    // The close revokes the partitions, which must not start a second final commit.
    handover::release(shared, &shared.assigned());
    let (committed, closed) = tokio::join!(commit, consumer.close(close_timeout));
    committed.and(closed)
}

async fn end_backoffs(shared: &Shared) -> Infallible {
    loop {
        let next = shared.with(|state| {
            state.scheduler.end_backoffs(actor_kit::now());
            state.scheduler.next_retry()
        });
        let changed = shared.retry_changed.notified();
        match next {
            Some(due) => timeout_at(due.into(), changed).await.unwrap_or_default(),
            None => changed.await,
        }
        tokio::task::yield_now().await;
    }
}
