//! Several handlers in one processor, each for its own topics.

use std::fmt;
use std::time::Duration;

use crate::ConsumerBuilder;
use crate::output::Output;
use crate::processor::driver::start::Processor;
use crate::processor::driver::workers::Worker;
use crate::processor::model::{
    BoxError, DeadLetterSink, Delivery, EntryPoint, FOREVER, HandlerKind, LastResort, Order,
    ProcessorError, RouteSettings, Topics, rate,
};

/// # Continue with a processor for a pattern or for routes
impl ConsumerBuilder {
    /// Like [`processor`](Self::processor), for all topics whose whole name matches `pattern`,
    /// including those created later; see
    /// [`subscribe_pattern`](crate::ConsumerHandle::subscribe_pattern). The pattern must not match
    /// the dead-letter topic.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor_matching(r"orders\.[a-z]{2}").dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    #[doc(alias = "regex")]
    pub fn processor_matching(self, pattern: &str) -> Processor {
        Processor::new(self, Some(Topics::pattern(pattern)))
    }

    /// Continues with a [`Processor`] that has a handler for each [`Route`].
    pub fn router(self) -> Processor {
        Processor::new(self, None)
    }
}

/// A topic or a pattern with its own handler, slots and limits. All routes of a processor share its
/// group membership and its memory.
///
/// The processor's settings apply to each route that does not override them. Only its
/// [`rate_limit`](Processor::rate_limit) is a limit for all routes together.
///
/// ```
/// use consumer_app::processor::{BoxError, Delivery, Order, Route};
/// # async fn charge(_: Delivery) -> Result<(), BoxError> { Ok(()) }
/// # async fn count(_: Delivery) -> Result<(), BoxError> { Ok(()) }
///
/// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
/// builder
///     .router()
///     .route(Route::topic("orders", charge).concurrency(64).dead_letter_topic("orders.dlq"))
///     .route(Route::pattern("clicks-.*", count).order(Order::Unordered).skip_failed())
///     .run_routes()
///     .await?;
/// # Ok(()) }
/// ```
#[must_use = "a route does nothing until it is added to a processor"]
#[non_exhaustive]
pub struct Route {
    settings: RouteSettings,
    worker: Worker,
}

impl Route {
    /// Calls `handler` for each record of `topic`, as [`Processor::run`] does.
    pub fn topic<H, F, E>(topic: &str, handler: H) -> Self
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        Self::new(topic, Worker::for_records(handler))
    }

    /// Calls `handler` for each topic whose whole name matches `pattern`, unless a route names that
    /// topic or an earlier pattern matches it.
    #[doc(alias = "regex")]
    pub fn pattern<H, F, E>(pattern: &str, handler: H) -> Self
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        Self::topic(pattern, handler).matching()
    }

    /// Calls `handler` with batches of one partition of `topic`, as [`Processor::run_batches`]
    /// does.
    pub fn batches<H, F, E>(topic: &str, max_records: usize, handler: H) -> Self
    where
        H: Fn(Vec<Delivery>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        let kind = HandlerKind::Batch(max_records);
        Self::new(topic, Worker::for_batches(kind, handler))
    }

    /// Collects the records of all partitions of `topic`, as [`Processor::run_sink`] does.
    pub fn sink<H, F, E>(topic: &str, max_records: usize, max_wait: Duration, handler: H) -> Self
    where
        H: Fn(Vec<Delivery>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        let kind = HandlerKind::Sink(max_records, max_wait);
        Self::new(topic, Worker::for_batches(kind, handler))
    }

    /// Writes the outputs that `handler` returns for each record of `topic`, as
    /// [`Processor::run_transform`] does.
    pub fn transform<H, F, O, E>(topic: &str, handler: H) -> Self
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, E>> + Send + 'static,
        O: IntoIterator<Item = Output> + 'static,
        E: Into<BoxError> + 'static,
    {
        Self::new(topic, Worker::for_outputs(handler))
    }

    /// Takes the route's topic for a [pattern](Self::pattern), whatever the kind of its handler.
    ///
    /// ```
    /// # use consumer_app::processor::{BoxError, Delivery, Route};
    /// # async fn insert(_: Vec<Delivery>) -> Result<(), BoxError> { Ok(()) }
    /// let clicks = Route::batches("clicks-.*", 100, insert).matching();
    /// ```
    #[doc(alias = "regex")]
    pub fn matching(mut self) -> Self {
        if let Topics::Names(names) = &self.settings.topics {
            self.settings.topics = Topics::pattern(&names[0]);
        }
        self
    }

    fn new(topic: &str, worker: Worker) -> Self {
        let settings = RouteSettings {
            kind: worker.kind,
            ..RouteSettings::new(Topics::Names(vec![topic.to_owned()]))
        };
        Self { settings, worker }
    }

    /// See [`Processor::order`].
    pub const fn order(mut self, order: Order) -> Self {
        self.settings.policy.order = Some(order);
        self
    }

    /// The route's own slots; see [`Processor::concurrency`].
    pub const fn concurrency(mut self, calls: usize) -> Self {
        self.settings.policy.concurrency = Some(calls);
        self
    }

    /// See [`Processor::adaptive_concurrency`]. Each route has its own limit.
    pub const fn adaptive_concurrency(mut self, call_time: Duration) -> Self {
        self.settings.policy.target_call_time = Some(call_time);
        self
    }

    /// See [`Processor::delay`]. `Duration::ZERO` exempts the route from the processor's delay.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.settings.policy.delay = Some(delay.min(FOREVER));
        self
    }

    /// A limit for this route, in addition to [the processor's](Processor::rate_limit).
    pub fn rate_limit(mut self, calls: u32, period: Duration) -> Self {
        self.settings.rate = rate(calls, period);
        self
    }

    /// See [`Processor::max_attempts`]. The route then ignores the processor's `retry_for`.
    pub const fn max_attempts(mut self, attempts: u32) -> Self {
        self.settings.policy.max_attempts = Some(attempts);
        self
    }

    /// See [`Processor::retry_for`]. The route then ignores the processor's `max_attempts`.
    pub fn retry_for(mut self, duration: Duration) -> Self {
        self.settings.policy.retry_for = Some(duration.min(FOREVER));
        self
    }

    /// See [`Processor::retry_backoff`].
    pub fn retry_backoff(mut self, initial: Duration, max: Duration) -> Self {
        self.settings.policy.set_backoff(initial, max);
        self
    }

    /// See [`Processor::handler_timeout`].
    pub const fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.settings.policy.handler_timeout = Some(timeout);
        self
    }

    /// See [`Processor::circuit_breaker`]. Each route has its own.
    pub const fn circuit_breaker(mut self) -> Self {
        self.settings.policy.breaker = Some(true);
        self
    }

    /// Exempts the route from the processor's [`circuit_breaker`](Processor::circuit_breaker).
    pub const fn without_circuit_breaker(mut self) -> Self {
        self.settings.policy.breaker = Some(false);
        self
    }

    /// Stops the processor after a record's last attempt, even if the processor's setting is to
    /// skip it or to write a dead letter.
    pub fn stop_on_failure(mut self) -> Self {
        self.settings.policy.last_resort = Some(LastResort::Stop);
        self
    }

    /// See [`Processor::skip_failed`].
    pub fn skip_failed(mut self) -> Self {
        self.settings.policy.last_resort = Some(LastResort::Skip);
        self
    }

    /// See [`Processor::dead_letter_topic`].
    pub fn dead_letter_topic(mut self, topic: &str) -> Self {
        self.settings.policy.set_dead_letter_topic(topic);
        self
    }

    /// See [`Processor::dead_letter_sink`].
    pub fn dead_letter_sink(mut self, sink: impl DeadLetterSink) -> Self {
        self.settings.policy.last_resort = Some(LastResort::sink(sink));
        self
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Route")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl<S> Processor<S> {
    /// Adds a route to a [`router`](ConsumerBuilder::router), which may have up to 64; see
    /// [`Route`].
    pub fn route(mut self, route: Route) -> Self {
        self.settings.routes.push(route.settings);
        self.workers.push(route.worker);
        self
    }
}

impl<S: Future> Processor<S> {
    /// Like [`run`](Self::run), with the handlers of the [routes](Route).
    ///
    /// # Errors
    /// As [`run`](Self::run). A failure that stops one route stops all.
    pub async fn run_routes(mut self) -> Result<(), ProcessorError> {
        self.settings.entry_point = EntryPoint::Routes;
        self.run_workers(None).await
    }
}
