//! Checks a processor's settings, and starts its consumer and its driver.
//!
//! The *driver* is the task that polls and commits. A *route* is a set of topics with one handler.
//! A *control* is a pause or a limit that a `ProcessorHandle` sets.

use std::future::Pending;
use std::sync::Arc;

use buffer_actor::WaitingTopics;
use buffer_actor::messages::DivideBudget;
use futures_util::FutureExt;
use processor_machine::{Source, Stop};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

use super::control::{self, EarlyControls};
use super::handover::Listener;
use super::shutdown::ShutdownSources;
use super::workers::Worker;
use super::{Member, drive};
use crate::ConsumerBuilder;
use crate::builder::ActorThread;
use crate::handle::start::HeldStarts;
use crate::processor::model::{ProcessorError, Settings, Topics, lock, topics};
use crate::processor::shared::{Shared, log};
use crate::producer_keys::{self, Writes};
use crate::{Error, ShareConsumer};

/// Configures and runs concurrent handlers; see the [module](crate::processor). `S` is the shutdown
/// signal.
///
/// The module's page compares the [ways to run it](crate::processor#run-a-processor).
#[must_use = "a processor does nothing until it is run"]
pub struct Processor<S = Pending<()>> {
    pub(crate) builder: ConsumerBuilder,
    pub(crate) settings: Settings,
    /// The handlers of the routes.
    pub(crate) workers: Vec<Worker>,
    /// Publishes the running processor to its handles. It is dropped without a value if the start
    /// fails.
    pub(crate) started: watch::Sender<Option<Arc<Shared>>>,
    /// The controls that handles have set before the start.
    pub(crate) early: EarlyControls,
    pub(crate) shutdown: ShutdownSources<S>,
}

impl Processor {
    pub(crate) fn new(builder: ConsumerBuilder, topics: Option<Topics>) -> Self {
        Self {
            builder,
            settings: Settings::new(topics),
            workers: Vec::new(),
            started: watch::Sender::new(None),
            early: EarlyControls::default(),
            shutdown: ShutdownSources::none(),
        }
    }
}

/// A started processor. Dropping it makes the driver commit and close in the background.
pub(crate) struct Running {
    pub(crate) shared: Arc<Shared>,
    /// Receives the driver's result.
    ended: oneshot::Receiver<Result<(), ProcessorError>>,
}

impl Running {
    /// Waits for the driver's end. Cancel-safe, but completes only once.
    pub(crate) async fn result(&mut self) -> Result<(), ProcessorError> {
        match (&mut self.ended).await {
            Ok(result) => result,
            // The driver has panicked, or its runtime has dropped it.
            Err(_) => Err(Error::Failed.into()),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shared.stop(Stop::NoHandler);
    }
}

impl<S> Processor<S> {
    /// Starts the consumer and the driver. Also returns the shutdown sources, for the caller to
    /// watch, and the routes' workers.
    pub(crate) async fn start(
        self,
    ) -> Result<(Running, ShutdownSources<S>, Vec<Worker>), ProcessorError> {
        self.try_start().await.inspect_err(log::start_failed)
    }

    async fn try_start(
        mut self,
    ) -> Result<(Running, ShutdownSources<S>, Vec<Worker>), ProcessorError> {
        if let Some(rule) = self.shutdown.violation() {
            return Err(ProcessorError::InvalidSetting(rule));
        }
        for route in &mut self.settings.routes {
            route.topics.check()?;
            route.inherit(&self.settings.policy);
        }
        if let Some(rule) = self.settings.violation(self.workers.len()) {
            return Err(ProcessorError::InvalidSetting(rule));
        }
        if !self.settings.is_local {
            self.settings.is_local = self.builder.must_start_locally()?;
        }
        // `Writes::DeadLetters` means that no handler returns outputs.
        if self.settings.writes() != Writes::DeadLetters {
            producer_keys::warn_of_guessed_partitioner(self.builder.settings());
        }
        let runtime = Handle::try_current().map_err(cannot_start)?;
        let processor = self.handle();
        self.settings.has_listener = self.builder.has_listener();
        // The driver gets its own thread if the application has a listener, which may block and
        // must not delay heartbeats, or if the handlers return outputs, which keep the actors'
        // thread busy enough.
        let needs_thread =
            self.settings.has_listener || self.settings.writes() != Writes::DeadLetters;
        if self.settings.is_transactional() {
            // Outputs of an aborted input could not be taken back.
            self.builder = self.builder.set("isolation.level", "read_committed");
        } else {
            self.builder = self.builder.for_writes_without_transactions();
        }
        let listener = |application| {
            Arc::new(Listener {
                processor,
                application,
            }) as _
        };
        let (builder, share_events) = match self.settings.source {
            Source::ShareGroup => {
                let (builder, events) = self.builder.for_share_processor();
                (builder, Some(events))
            }
            _ => (self.builder.for_processor(listener), None),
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
        if let Some(rule) = producer_keys::violation(handle.config(), self.settings.writes()) {
            return Err(ProcessorError::InvalidSetting(rule));
        }
        let member = match share_events {
            Some(events) => {
                let mut consumer = ShareConsumer::new(consumer, events);
                // The checks above have ensured that a share group has one route, and no pattern.
                let topics = self.settings.routes[0].topics.listed();
                consumer.subscribe(topics).await?;
                Member::Share(Box::new(consumer))
            }
            None => {
                if self.settings.has_delay() {
                    // Delayed records wait in the consumer's memory, where they must leave room for
                    // the others. These messages make fetches smaller: those of all topics if there
                    // is one route, and otherwise those of the delayed topics.
                    match self.settings.routes.len() {
                        1 => handle.ports.buffer.do_send(DivideBudget::default()),
                        _ => handle.ports.buffer.do_send(delayed_topics(&self.settings)),
                    }
                }
                // After a start at `latest` or `by_duration`, a partition waits until the driver
                // has committed its position.
                let starts = HeldStarts::new(&handle).map(Box::new);
                topics::subscribe(&handle, &self.settings.routes).await?;
                Member::Consumer(Box::new(consumer), starts)
            }
        };
        let shared = Arc::new(Shared::new(self.settings, handle, runtime));
        // The lock is held until the processor is published, so that no control is lost in between.
        {
            let mut early = lock(&self.early);
            for (route, control) in early.drain(..) {
                const RULE: &str = "a handle was used for a route that does not exist";
                if control::apply(&shared, route.as_deref(), control).is_err() {
                    return Err(ProcessorError::InvalidSetting(RULE));
                }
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
    /// Starts the driver, which sends its result to `end`.
    fn spawn(
        self,
        shared: Arc<Shared>,
        member: Member,
        end: oneshot::Sender<Result<(), ProcessorError>>,
    ) -> Result<(), ProcessorError> {
        let driver = || async move { drive(&shared, member).await };
        let report = |result| drop(end.send(result));
        match self {
            Self::Local => drop(tokio::task::spawn_local(driver().map(report))),
            Self::Actors(thread) => thread.spawn(driver, report)?,
            Self::OwnThread => {
                let thread = std::thread::Builder::new().name("kafka-processor".to_owned());
                let run = || match Builder::new_current_thread().enable_all().build() {
                    Ok(runtime) => report(runtime.block_on(driver())),
                    Err(error) => report(Err(cannot_start(error))),
                };
                thread.spawn(run).map_err(cannot_start)?;
            }
        }
        Ok(())
    }
}

/// The topics that a route with a delay names or matches.
fn delayed_topics(settings: &Settings) -> WaitingTopics {
    let delayed = settings
        .routes
        .iter()
        .filter(|route| route.policy.delay().is_some());
    let topics = Vec::from_iter(delayed.map(|route| route.topics.clone()));
    WaitingTopics::new(move |name| {
        topics
            .iter()
            .any(|topics| topics.names(name) || topics.matches(name))
    })
}

fn cannot_start(error: impl ToString) -> ProcessorError {
    Error::Start(error.to_string()).into()
}
