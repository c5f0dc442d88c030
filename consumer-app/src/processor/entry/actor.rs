//! The entry point that gives the processor an address and a life cycle.

use std::sync::Arc;

use actix::dev::{MessageResponse, OneshotSender};
use actix::{Actor, Addr, Context, Handler, Message, Recipient};
use processor_machine::Stop;
use tokio::sync::SetOnce;

use crate::processor::driver::exit_guard;
use crate::processor::driver::handle::ProcessorHandle;
use crate::processor::driver::start::Processor;
use crate::processor::driver::workers::Worker;
use crate::processor::model::{Delivery, ProcessorError};

type Outcome = Result<(), Arc<ProcessorError>>;

impl<S: Future + 'static> Processor<S> {
    /// Starts the processor in the current arbiter, and sends each record to `actor`, whose reply
    /// is the acknowledgement. Replies and restarts have the same effects as under
    /// [`run_actor`](Self::run_actor). All errors, including those of the start, arrive through
    /// [`Join`] and [`Shutdown`]. The guide is [`crate::guide::actix_services`].
    ///
    /// If the arbiter ends first, its thread waits up to 5 s while the processor commits the
    /// acknowledged records and leaves its group. Call this in the system's own arbiter, because
    /// the process does not wait for the others. A [`local`](Self::local) processor ends with its
    /// arbiter, without a commit.
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery, Shutdown};
    /// # use consumer_app::{ConsumerBuilder, ShutdownSignal};
    ///
    /// # async fn example(builder: ConsumerBuilder, ledger: actix::Recipient<Delivery>) -> Result<(), BoxError> {
    /// let kafka = builder.processor(["payments"]).start_actor(ledger);
    /// ShutdownSignal::listen()?.await;
    /// kafka.send(Shutdown).await??;
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    /// Outside an arbiter or a `LocalSet`, like [`Actor::start`].
    pub fn start_actor(self, actor: Recipient<Delivery>) -> Addr<ProcessorActor> {
        let processor = self.handle();
        let outcome = Arc::new(SetOnce::new());
        // The guard blocks the arbiter's thread until the last commit. A local processor runs on
        // that thread, so it could not commit meanwhile.
        if !self.settings.is_local && !self.builder.is_on_paused_clock() {
            let outcome = Arc::clone(&outcome);
            exit_guard::spawn(self.handle(), async move {
                outcome.wait().await;
            });
        }
        // The task is not in the actor's context, which ends with its last address.
        actix_rt::spawn({
            let outcome = Arc::clone(&outcome);
            async move {
                let result = self.run_in_arbiter(actor).await;
                let _ = outcome.set(result.map_err(Arc::new));
            }
        });
        ProcessorActor { processor, outcome }.start()
    }

    /// Runs the processor in a task of its own, so that a panic becomes its result.
    async fn run_in_arbiter(self, actor: Recipient<Delivery>) -> Result<(), ProcessorError> {
        self.reject_handler_timeout()?;
        let processor = self.handle();
        match actix_rt::spawn(self.run_workers(Some(Worker::for_actor(actor)))).await {
            Ok(result) => result,
            // The application's shutdown future has panicked, which stops the driver.
            Err(panic) => {
                if let Some(consumer) = processor.consumer().await {
                    consumer.ended().await;
                }
                Err(ProcessorError::HandlerUnavailable(panic.into()))
            }
        }
    }
}

/// A processor from [`Processor::start_actor`]. It handles [`Shutdown`] and [`Join`], also after
/// the processor has ended. Dropping its address does not stop the processor.
#[derive(Debug)]
#[non_exhaustive]
pub struct ProcessorActor {
    processor: ProcessorHandle,
    /// The processor's result, once it has ended.
    outcome: Arc<SetOnce<Outcome>>,
}

impl Actor for ProcessorActor {
    type Context = Context<Self>;
}

/// Makes a [`ProcessorActor`] drain, commit and leave its group, as
/// [`shutdown_on`](Processor::shutdown_on) does. It then replies as to [`Join`].
///
/// The drain needs the replies of the actor that receives the records, so that actor must not block
/// its mailbox on this message.
#[derive(Debug, Clone, Copy)]
pub struct Shutdown;

impl Message for Shutdown {
    type Result = Result<(), Arc<ProcessorError>>;
}

impl Handler<Shutdown> for ProcessorActor {
    type Result = WhenEnded;

    fn handle(&mut self, _: Shutdown, context: &mut Context<Self>) -> Self::Result {
        let processor = self.processor.clone();
        actix_rt::spawn(async move {
            if let Some(shared) = processor.await_start().await {
                shared.stop(Stop::Requested);
            }
        });
        self.handle(Join, context)
    }
}

/// Makes a [`ProcessorActor`] reply when the processor has ended, for any reason. Each reply has
/// the same result.
#[derive(Debug, Clone, Copy)]
pub struct Join;

impl Message for Join {
    type Result = Result<(), Arc<ProcessorError>>;
}

impl Handler<Join> for ProcessorActor {
    type Result = WhenEnded;

    fn handle(&mut self, _: Join, _: &mut Context<Self>) -> Self::Result {
        WhenEnded(Arc::clone(&self.outcome))
    }
}

/// Replies with the outcome, unless the caller stops waiting. A `ResponseFuture` would keep a task
/// for each [`Join`] that a `select!` loop has dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct WhenEnded(Arc<SetOnce<Outcome>>);

impl<M: Message<Result = Outcome>> MessageResponse<ProcessorActor, M> for WhenEnded {
    fn handle(self, _: &mut Context<ProcessorActor>, caller: Option<OneshotSender<Outcome>>) {
        let Some(mut caller) = caller else { return };
        actix_rt::spawn(async move {
            tokio::select! {
                biased;
                outcome = self.0.wait() => drop(caller.send(outcome.clone())),
                () = caller.closed() => {}
            }
        });
    }
}
