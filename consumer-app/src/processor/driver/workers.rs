//! The tasks that call the handlers. A route gets more of them as it runs more calls, up to one for
//! each slot.
//!
//! A *route* is a set of topics with one handler, and a *slot* is the right to run one of its
//! concurrent calls. A *worker* creates the tasks of one route. An [`Attempt`] is one call with its
//! records, and a [`TimeSlice`] is the time for which a task may run before it yields. A *sink* is
//! a handler whose batches can have records of several partitions.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use actix::Recipient;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use processor_machine::RouteId;
use producer_actor::Message;
use tokio::task::{JoinError, JoinSet};

use super::start::Processor;
use crate::output::Output;
use crate::processor::attempt::Attempt;
use crate::processor::model::{BoxError, Delivery, HandlerKind, Permanent, ProcessorError};
use crate::processor::shared::Shared;
use crate::processor::shared::time_slice::TimeSlice;
use crate::producer::traced;

type WorkerTask = BoxFuture<'static, Infallible>;

/// Creates the tasks of one handler. The handler's type is erased once per task and not per call,
/// so that a call allocates nothing.
pub(crate) struct Worker {
    pub(crate) kind: HandlerKind,
    placement: Placement,
    /// Creates one task, which makes the route's calls one after another.
    task: Box<dyn Fn(Arc<Shared>, RouteId) -> WorkerTask + Send + Sync>,
}

/// Where a worker's tasks run.
enum Placement {
    Runtime,
    /// An arbiter that stops drops these tasks before those of its runtime. One of the latter
    /// blocks until the processor has committed, and by then these tasks have reported their last
    /// replies and returned their slots.
    LocalSet,
}

impl Worker {
    /// A worker whose tasks call `handler` on the application's runtime. The handler returns the
    /// outputs to write, if any.
    fn new<H, F, E>(kind: HandlerKind, handler: H) -> Self
    where
        H: Fn(&Attempt) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Vec<Message>, E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        let handler = Arc::new(handler);
        Self {
            kind,
            placement: Placement::Runtime,
            task: Box::new(move |shared, route| {
                let handler = Arc::clone(&handler);
                Box::pin(async move {
                    let mut slice = TimeSlice::new();
                    loop {
                        let attempt = Attempt::next(&shared, route, &mut slice).await;
                        attempt.run(&*handler, &mut slice).await;
                    }
                })
            }),
        }
    }

    /// A worker that sends each record to `actor`, and awaits the reply. Its tasks run in the
    /// arbiter's `LocalSet`, so that the last commit includes the replies that arrived just before
    /// the arbiter stopped.
    pub(crate) fn for_actor(actor: Recipient<Delivery>) -> Self {
        Self {
            kind: HandlerKind::Record,
            placement: Placement::LocalSet,
            task: Box::new(move |shared, route| {
                let actor = actor.clone();
                Box::pin(async move {
                    let mut slice = TimeSlice::new();
                    loop {
                        let attempt = Attempt::next(&shared, route, &mut slice).await;
                        attempt.send_to(&actor).await;
                    }
                })
            }),
        }
    }

    pub(crate) fn for_records<H, F, E>(handler: H) -> Self
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        Self::new(HandlerKind::Record, move |attempt| {
            handler(attempt.first.clone()).map_ok(|()| Vec::new())
        })
    }

    /// A worker for `run_transform`. An invalid output fails its input record permanently.
    pub(crate) fn for_outputs<H, F, O, E>(handler: H) -> Self
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, E>> + Send + 'static,
        O: IntoIterator<Item = Output> + 'static,
        E: Into<BoxError> + 'static,
    {
        Self::new(HandlerKind::Transform, move |attempt| {
            let partitioner = attempt.shared.partitioner;
            handler(attempt.first.clone()).map(move |outputs| {
                let outputs = outputs.map_err(Into::into)?.into_iter();
                // The list waits in memory until it is written, and `collect` would give one output
                // room for four.
                let mut messages = Vec::with_capacity(outputs.size_hint().0);
                for output in outputs {
                    // This closure is part of the call's future, so the call's span is current.
                    let output = traced(output);
                    messages.push(output.into_message(partitioner).map_err(Permanent::new)?);
                }
                Ok::<_, BoxError>(messages)
            })
        })
    }

    /// A worker whose handler takes several records per call, and returns no outputs. `kind` is
    /// [`HandlerKind::Batch`] for batches of one partition, or [`HandlerKind::Sink`] for a sink.
    pub(crate) fn for_batches<H, F, E>(kind: HandlerKind, handler: H) -> Self
    where
        H: Fn(Vec<Delivery>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        Self::new(kind, move |attempt| {
            handler(attempt.deliveries().collect()).map_ok(|()| Vec::new())
        })
    }
}

impl<S: Future> Processor<S> {
    /// Starts the processor, spawns the workers' tasks as they are needed, and returns the
    /// processor's result. `own` is the handler of a processor without routes; with `None`, the
    /// routes' handlers run.
    pub(crate) async fn run_workers(mut self, own: Option<Worker>) -> Result<(), ProcessorError> {
        if let Some(own) = &own
            && let Some(route) = self.settings.routes.first_mut()
        {
            route.kind = own.kind;
        }
        let mut tasks = JoinSet::new();
        let (mut running, shutdown, routed) = self.start().await?;
        let shared = Arc::clone(&running.shared);
        // Each route's worker, with the number of tasks that it has spawned.
        let mut workers = Vec::from_iter(own.into_iter().chain(routed).map(|worker| (worker, 0)));
        let supervise = async {
            loop {
                // After the concurrency has been lowered, the surplus tasks find no slot and stay
                // idle.
                for (index, (worker, spawned)) in workers.iter_mut().enumerate() {
                    let route = RouteId::new(index);
                    let wanted = shared.with(|state| state.scheduler.workers(route));
                    while *spawned < wanted {
                        let task = (worker.task)(Arc::clone(&shared), route);
                        match worker.placement {
                            Placement::Runtime => tasks.spawn(task),
                            Placement::LocalSet => tasks.spawn_local(task),
                        };
                        *spawned += 1;
                    }
                }
                tokio::select! {
                    biased;
                    // Only a panic outside the handler ends a worker, for example in an error's
                    // `Display`.
                    Some(Err(error)) = tasks.join_next() => return error,
                    () = shared.workers_wanted.notified() => {}
                }
            }
        };
        let fail = |error: JoinError| shared.fail(ProcessorError::HandlerUnavailable(error.into()));
        let mut supervised = pin!(supervise.map(fail).fuse());
        tokio::select! {
            biased;
            result = running.result() => return result,
            stopper = Arc::clone(&shared.signal).watch(shutdown.first()) => shared.request_shutdown(stopper),
            () = &mut supervised => {}
        }
        // The supervision continues, because a drain may start more calls than ever ran at once.
        tokio::select! {
            biased;
            result = running.result() => result,
            () = supervised => running.result().await,
        }
    }
}
