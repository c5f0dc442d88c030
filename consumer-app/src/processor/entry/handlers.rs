//! The entry points that call a handler: a function, a batch function, an actor or a service.

use std::sync::Arc;

use actix::Recipient;

use crate::processor::attempt::actor::deliver;
use crate::processor::driver::start::Processor;
use crate::processor::driver::workers::Worker;
#[cfg(feature = "tower")]
use crate::processor::model::Unavailable;
use crate::processor::model::{BoxError, Delivery, HandlerKind, ProcessorError};
use crate::processor::shared::log;

/// Passes a clone of `state` to each call of `handler`, for [`Processor::run`], the batch entry
/// points and [routes](crate::processor::Route). An async closure cannot capture state itself,
/// because its calls would borrow from it. Wrap the state in an `Arc` unless its clones are cheap,
/// as a connection pool's are.
///
/// ```
/// use consumer_app::processor::{BoxError, Delivery, with_state};
/// # #[derive(Clone)] struct Pool;
/// # impl Pool { async fn insert(&self, _: Option<&[u8]>) -> Result<(), BoxError> { Ok(()) } }
///
/// # async fn example(builder: consumer_app::ConsumerBuilder, pool: Pool) -> Result<(), BoxError> {
/// let handler = with_state(pool, async |pool, record: Delivery| pool.insert(record.value()).await);
/// builder.processor(["orders"]).run(handler).await?;
/// # Ok(()) }
/// ```
pub fn with_state<T: Clone, A, F: Future>(
    state: T,
    handler: impl Fn(T, A) -> F,
) -> impl Fn(A) -> F {
    move |argument| handler(state.clone(), argument)
}

impl<S: Future> Processor<S> {
    /// Calls `handler` for each record, in tasks on the current tokio runtime, until
    /// [shutdown](Self::shutdown_on) or an error. A record is finished when the handler returns
    /// `Ok`.
    ///
    /// Dropping this future cancels the running handlers. Finished records are then committed in
    /// the background, if the process lives long enough.
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery, Permanent};
    /// # async fn book(_: i64) -> Result<(), BoxError> { Ok(()) }
    ///
    /// async fn charge(record: Delivery) -> Result<(), BoxError> {
    ///     // A retry cannot repair a malformed record, so these errors are permanent.
    ///     let text = record.value_str()?.unwrap_or_default();
    ///     let cents = text.parse().map_err(Permanent::new)?;
    ///     book(cents).await
    /// }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), consumer_app::processor::ProcessorError> {
    /// builder.processor(["payments"]).run(charge).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Any [`ProcessorError`]. The processor drains, commits and leaves its group first.
    pub async fn run<H, F, E>(self, handler: H) -> Result<(), ProcessorError>
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        self.run_workers(Some(Worker::for_records(handler))).await
    }

    /// Like [`run`](Self::run), with up to `max_records` records of one partition per call, in
    /// offset order. Unlike [`run_sink`](Self::run_sink), it does not wait to fill a batch.
    /// Under [`Order::Key`](crate::processor::Order::Key) a key can occur repeatedly in a batch,
    /// but not in two running batches.
    ///
    /// A failed batch is halved until the bad records are alone, and only then do they use
    /// attempts. The partition's other failed records join full batches again once three of their
    /// calls have succeeded in a row. A batch that returns [`Outage`](crate::processor::Outage) is
    /// retried whole. With
    /// [`BadRecords::others_written`](crate::processor::BadRecords::others_written), only the named
    /// records and those ordered after them are retried.
    ///
    /// The search begins after one backoff, and other keys and partitions continue meanwhile. A
    /// batch that exceeds `handler_timeout` is halved too, so a record that hangs in a batch of 500
    /// costs nine timeouts before its first attempt. The parts of such batches take at most half of
    /// the [`concurrency`](Self::concurrency), rounded up. If a partition has several such records,
    /// some return to full batches, and cost further timeouts.
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery};
    /// # async fn insert_rows(_: &[&[u8]]) -> Result<(), BoxError> { Ok(()) }
    ///
    /// async fn store(batch: Vec<Delivery>) -> Result<(), BoxError> {
    ///     let rows: Vec<_> = batch.iter().filter_map(Delivery::value).collect();
    ///     insert_rows(&rows).await
    /// }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), consumer_app::processor::ProcessorError> {
    /// builder.processor(["payments"]).run_batches(100, store).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn run_batches<H, F, E>(
        self,
        max_records: usize,
        handler: H,
    ) -> Result<(), ProcessorError>
    where
        H: Fn(Vec<Delivery>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        let worker = Worker::for_batches(HandlerKind::Batch(max_records), handler);
        self.run_workers(Some(worker)).await
    }

    /// Like [`run`](Self::run), with an actor whose reply is the acknowledgement. Prefer
    /// [`start_actor`](Self::start_actor): if `System::stop()` drops this future, the process can
    /// exit before the last commit.
    ///
    /// The processor cannot stop a call that the actor has begun, so an asynchronous handler should
    /// watch [`Delivery::cancelled`] and apply its own timeout.
    ///
    /// If a supervised restart or a panic drops a reply while the mailbox stays open, the attempt
    /// fails with [`Failure::Dropped`](crate::processor::Failure::Dropped), and the record is
    /// retried.
    ///
    /// ```
    /// use actix::{Actor, Context, Handler};
    /// use consumer_app::processor::{BoxError, Delivery};
    ///
    /// struct Ledger;
    ///
    /// impl Actor for Ledger {
    ///     type Context = Context<Self>;
    /// }
    ///
    /// impl Handler<Delivery> for Ledger {
    ///     type Result = Result<(), BoxError>;
    ///
    ///     fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Self::Result {
    ///         println!("booking {:?}", record.value_str()?);
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), consumer_app::processor::ProcessorError> {
    /// builder.processor(["payments"]).run_actor(Ledger.start().recipient()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`run`](Self::run); [`ProcessorError::HandlerUnavailable`] if the mailbox closes;
    /// [`ProcessorError::InvalidSetting`] with a [`handler_timeout`](Self::handler_timeout), whose
    /// retry would overlap the call that timed out.
    pub async fn run_actor(self, actor: Recipient<Delivery>) -> Result<(), ProcessorError> {
        self.reject_handler_timeout()?;
        let actor = Arc::new(actor);
        self.run(move |record| {
            let actor = Arc::clone(&actor);
            async move { deliver(&actor, record).await }
        })
        .await
    }

    /// Like [`run`](Self::run), with a `tower::Service`. Each call waits for its readiness, and
    /// that wait counts towards the [`handler_timeout`](Self::handler_timeout).
    ///
    /// Requires the feature `tower`.
    ///
    /// ```
    /// use std::future::{Ready, ready};
    /// use std::task::{Context, Poll};
    /// use consumer_app::processor::{BoxError, Delivery};
    ///
    /// struct Audit;
    ///
    /// impl tower_service::Service<Delivery> for Audit {
    ///     type Response = ();
    ///     type Error = BoxError;
    ///     type Future = Ready<Result<(), BoxError>>;
    ///
    ///     fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
    ///         Poll::Ready(Ok(()))
    ///     }
    ///
    ///     fn call(&mut self, record: Delivery) -> Self::Future {
    ///         println!("{} at {}", record.topic_partition(), record.offset());
    ///         ready(Ok(()))
    ///     }
    /// }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), consumer_app::processor::ProcessorError> {
    /// builder.processor(["payments"]).run_service(Audit).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`run`](Self::run); [`ProcessorError::HandlerUnavailable`] if `poll_ready` fails.
    #[cfg(feature = "tower")]
    pub async fn run_service<T>(self, service: T) -> Result<(), ProcessorError>
    where
        T: tower_service::Service<Delivery, Response = (), Error: Into<BoxError>, Future: Send>
            + Send
            + 'static,
    {
        // A service must not be used again after `poll_ready` has failed.
        let service = Arc::new(tokio::sync::Mutex::new(Ok::<T, String>(service)));
        self.run(move |record| {
            let service = Arc::clone(&service);
            async move {
                let mut guard = service.lock().await;
                let service = guard
                    .as_mut()
                    .map_err(|error| Unavailable(error.as_str().into()))?;
                let ready = std::future::poll_fn(|task| {
                    service.poll_ready(task).map_err(Into::<BoxError>::into)
                });
                if let Err(error) = ready.await {
                    *guard = Err(error.to_string());
                    return Err(BoxError::from(Unavailable(error)));
                }
                // The lock covers `poll_ready` and `call`, but not the response, so that calls
                // overlap.
                let call = service.call(record);
                drop(guard);
                call.await.map_err(Into::into)
            }
        })
        .await
    }

    /// Fails the start of a stream or an actor that has a `handler_timeout`. The processor cannot
    /// stop their work, so a retry would overlap the call that timed out.
    pub(crate) fn reject_handler_timeout(&self) -> Result<(), ProcessorError> {
        const RULE: &str =
            "handler_timeout cannot cancel the work of a stream or an actor; apply a timeout there";
        if self.settings.policy.handler_timeout.is_none() {
            return Ok(());
        }
        let error = ProcessorError::InvalidSetting(RULE);
        log::start_failed(&error);
        Err(error)
    }
}
