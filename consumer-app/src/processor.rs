//! Concurrent handlers with at-least-once delivery, retries and dead letters.
//!
//! ```no_run
//! use consumer_app::processor::{Delivery, Order};
//! use consumer_app::Consumer;
//!
//! # async fn charge(_: Option<&[u8]>, _: Option<&[u8]>) -> std::io::Result<()> { Ok(()) }
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! Consumer::builder()
//!     .bootstrap_servers("localhost:9092")
//!     .group_id("billing")
//!     .processor(["orders"])
//!     .order(Order::Key)
//!     .concurrency(64)
//!     .run(|record: Delivery| async move {
//!         charge(record.key(), record.value()).await
//!     })
//!     .await?;
//! # Ok(())
//! # }
//! ```
//!
//! A commit never passes an unfinished record. Records can be delivered again after a crash, so
//! handlers must be idempotent. The guide is [`crate::guide::processor`].
//!
//! # Run a processor
//!
//! Begin with `run`. Each of these methods of [`Processor`] starts it:
//!
//! | to | use |
//! |---|---|
//! | handle one record per call | [`run`](Processor::run) |
//! | handle several records of one partition per call, without waiting for more | [`run_batches`](Processor::run_batches) |
//! | collect the records of all partitions for large writes | [`run_sink`](Processor::run_sink) |
//! | write the handler's results to Kafka, at least once or exactly once | [`run_transform`](Processor::run_transform) |
//! | give each topic its own handler and limits, in a [`router`](ConsumerBuilder::router) | [`run_routes`](Processor::run_routes) |
//! | call a `tower::Service`, with the feature `tower` | [`run_service`](Processor#method.run_service) |
//! | receive the records in your own loop, and acknowledge each | [`stream`](Processor::stream) |
//! | send the records to an actix actor | [`start_actor`](Processor::start_actor) |
//! | send them to an actor, and await the processor as a future | [`run_actor`](Processor::run_actor) |
//!
//! Prefer `start_actor` to `run_actor`. If `System::stop()` drops the future of `run_actor`, the
//! process can exit before the last commit.
//!
//! # Report a failure
//!
//! Begin with [`retry_for`](Processor::retry_for) and [`Permanent`]. Add the others only for the
//! cases that they name. The guide is [`crate::guide::failures`].
//!
//! | when | use | effect |
//! |---|---|---|
//! | a retry may succeed | any error, and set [`retry_for`](Processor::retry_for) | The record is retried with backoff until that time has passed |
//! | the record is at fault | [`Permanent`] | This attempt is the record's last |
//! | the dependency is down, and no record may be given up for that | [`Outage`] | The record is retried without using an attempt, also after `retry_for` |
//! | the same, but the handler cannot tell an outage from a bad record | [`circuit_breaker`](Processor::circuit_breaker) | Once several records have failed without a later success, errors count as an `Outage` |
//! | the dependency says when to retry this record | [`RetryAfter`] | Its delay replaces the backoff. The failure uses an attempt |
//! | the dependency says when your client may call again | [`Outage::retry_after`] | No call of this handler starts during the delay |
//! | the dependency rejects calls because of their number | [`Overloaded`] | The limit of [`adaptive_concurrency`](Processor::adaptive_concurrency) falls. Without that setting, it is an `Outage` |
//! | the dependency has rejected some records of a batch | [`BadRecords`] | The processor need not halve the batch to find them |
//!
//! # When failed records fill a partition
//!
//! A commit's metadata has room for a limited number of unfinished records. Failed records take
//! that room, and so do the later records of their keys. The
//! [guide](crate::guide::failures#when-failed-records-fill-a-partition) has an example.
//!
//! | setting | once the room is gone | a graceful restart |
//! |---|---|---|
//! | none | good records continue until the memory is full too, and then wait | repeats the finished records that the metadata cannot list |
//! | [`wait_when_full`](Processor::wait_when_full) | good records wait | repeats no finished record |
//! | [`give_up_when_full`](Processor::give_up_when_full) | good records continue, and the oldest failed ones are given up early | repeats no finished record |
//!
//! [`max_commit_metadata`](Processor::max_commit_metadata) makes more room for any of these, if the
//! brokers allow longer metadata.

// A folder uses only those that are listed after it.
mod entry;

mod driver;

mod commit;

mod attempt;

mod shared;

mod model;

use std::time::{Duration, SystemTime};

pub use self::driver::control::ControlError;
pub use self::driver::handle::ProcessorHandle;
use self::driver::shutdown::ShutdownSources;
pub use self::driver::start::Processor;
pub use self::entry::actor::{Join, ProcessorActor, Shutdown};
pub use self::entry::handlers::with_state;
pub use self::entry::route::Route;
pub use self::entry::sink::BadRecords;
pub use self::entry::stream::PendingDelivery;
pub use self::model::dead_letter::{DeadLetter, DeadLetterSink};
pub use self::model::delivery::Delivery;
#[cfg(feature = "test-util")]
pub use self::model::delivery_builder::DeliveryBuilder;
pub use self::model::error::{
    BoxError, Failure, Outage, Overloaded, Permanent, ProcessorError, RetryAfter,
};
pub use self::model::metadata::FullMetadata;
pub use self::model::settings::Order;
use self::model::settings::{FOREVER, LastResort};
use self::model::topics::Topics;
pub use self::model::unwritable_topic::UnwritableTopic;
use crate::ConsumerBuilder;
pub use crate::output::{IntoTopic, Output};
pub use crate::reports::{
    HandlerTime, ProcessorMetrics, RouteMetrics, TransactionMetrics, UnfinishedRecord,
};

/// # Continue with a processor
impl ConsumerBuilder {
    /// Continues with a [`Processor`] for these topics, which requires `group.id`. The processor
    /// makes all commits, whatever `enable.auto.commit` and `enable.auto.offset.store` say.
    ///
    /// ```
    /// # use consumer_app::Consumer;
    /// # fn example() {
    /// let processor = Consumer::builder()
    ///     .bootstrap_servers("localhost:9092")
    ///     .group_id("billing")
    ///     .processor(["orders", "refunds"])
    ///     .concurrency(64);
    /// # }
    /// ```
    pub fn processor(self, topics: impl IntoIterator<Item: AsRef<str>>) -> Processor {
        let topics = topics.into_iter().map(|topic| topic.as_ref().to_owned());
        Processor::new(self, Some(Topics::Names(topics.collect())))
    }
}

impl<S> Processor<S> {
    /// Which records are handled one after another. The default is [`Order::Key`].
    ///
    /// ```
    /// use consumer_app::processor::Order;
    ///
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // The orders of one partition are handled one at a time.
    /// let processor = builder.processor(["orders"]).order(Order::Partition);
    /// # }
    /// ```
    pub fn order(mut self, order: Order) -> Self {
        self.settings.policy.order = Some(order);
        self
    }

    /// Joins `group.id` as a [share group](crate::share), which implies [`Order::Unordered`]. The
    /// processor acquires records only for free slots, renews their locks until they are finished,
    /// and then accepts them; skipped records are rejected. A record in backoff keeps its lock but
    /// not its slot. After a run of such records, their partition waits until one of them finishes,
    /// and the other partitions continue. `enable.auto.commit` must not be set.
    ///
    /// The broker delivers only `share.partition.max.record.locks` offsets, 2,000 by default, from
    /// a partition's oldest unfinished record on. Even one failing record thus stops its partition
    /// until it is given up, so keep [`retry_for`](Self::retry_for) short.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.group_id("thumbnails").processor(["uploads"]).share_group();
    /// # }
    /// ```
    pub fn share_group(mut self) -> Self {
        self.settings.source = processor_machine::Source::ShareGroup;
        self
    }

    /// The maximum number of simultaneous handler calls, from 1 to 100,000. The default is 16, and
    /// 1 for a [sink](Self::run_sink).
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // Each handler needs one of the database pool's 32 connections.
    /// let processor = builder.processor(["orders"]).concurrency(32);
    /// # }
    /// ```
    pub fn concurrency(mut self, calls: usize) -> Self {
        self.settings.policy.concurrency = Some(calls);
        self
    }

    /// The attempts per record, including the first. The default is 5, or no limit with
    /// [`retry_for`](Self::retry_for). When the last one fails, the processor stops with
    /// [`ProcessorError::RecordFailed`], unless it is set to skip the record or to write a dead
    /// letter.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder
    ///     .processor(["orders"])
    ///     .max_attempts(3)
    ///     .dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.settings.policy.max_attempts = Some(attempts);
        self
    }

    /// The delay before the first retry, which doubles up to `max`. Each delay has 20 % jitter, but
    /// never exceeds `max`. The defaults are 200 ms and 30 s. A record in backoff occupies no
    /// handler, and delays only the records that are ordered after it.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // The delays are about 1, 2, 4, 8 and 10 s.
    /// let processor = builder
    ///     .processor(["orders"])
    ///     .max_attempts(6)
    ///     .retry_backoff(Duration::from_secs(1), Duration::from_secs(10));
    /// # }
    /// ```
    pub fn retry_backoff(mut self, initial: Duration, max: Duration) -> Self {
        self.settings.policy.set_backoff(initial, max);
        self
    }

    /// Cancels a handler call after `timeout`, as a failed attempt. There is no timeout by default.
    /// Keep it below the [`drain_timeout`](Self::drain_timeout), so that a call that hangs does not
    /// use up a drain.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["orders"]).handler_timeout(Duration::from_secs(10));
    /// # }
    /// ```
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.settings.policy.handler_timeout = Some(timeout);
        self
    }

    /// Logs and commits a record that fails its last attempt. **The record is not delivered
    /// again.** Replaces a dead-letter setting.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // Losing a page view is better than stopping.
    /// let processor = builder.processor(["page-views"]).max_attempts(2).skip_failed();
    /// # }
    /// ```
    pub fn skip_failed(self) -> Self {
        self.last_resort(LastResort::Skip)
    }

    /// Writes a record that fails its last attempt to `topic` on the same cluster, with its
    /// original bytes and [headers](DeadLetter::headers). It is finished once the write is
    /// acknowledged with `acks=all`; a rejected write stops the processor. Replaces
    /// [`skip_failed`](Self::skip_failed) or a sink.
    ///
    /// A missing topic causes a warning at the start. The broker may create it at the first letter.
    /// With [`on_unwritable_topic`](Self::on_unwritable_topic), a letter waits for a missing or
    /// denied topic instead of stopping the processor.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let hour = std::time::Duration::from_secs(3600);
    /// let processor = builder.processor(["orders"]).retry_for(hour).dead_letter_topic("orders.dlq");
    /// # }
    /// ```
    pub fn dead_letter_topic(mut self, topic: &str) -> Self {
        self.settings.policy.set_dead_letter_topic(topic);
        self
    }

    /// Like [`dead_letter_topic`](Self::dead_letter_topic), for any other destination.
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, DeadLetter, DeadLetterSink};
    /// # async fn insert_failure(_: Option<&[u8]>, _: String) -> Result<(), BoxError> { Ok(()) }
    ///
    /// struct FailureTable;
    ///
    /// impl DeadLetterSink for FailureTable {
    ///     async fn write(&self, letter: DeadLetter) -> Result<(), BoxError> {
    ///         insert_failure(letter.record.value(), letter.failure.to_string()).await
    ///     }
    /// }
    ///
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let hour = std::time::Duration::from_secs(3600);
    /// let processor = builder.processor(["orders"]).retry_for(hour).dead_letter_sink(FailureTable);
    /// # }
    /// ```
    pub fn dead_letter_sink(self, sink: impl DeadLetterSink) -> Self {
        self.last_resort(LastResort::sink(sink))
    }

    /// What happens when the topic of an output or of a dead letter is missing, or an ACL denies
    /// it. The default is [`UnwritableTopic::Stop`]. It applies to all routes. A dead letter is
    /// never dropped: it waits, or stops the processor.
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery, Output, UnwritableTopic};
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// // An order of a tenant without a topic becomes a dead letter, and the other tenants continue.
    /// builder
    ///     .processor(["orders"])
    ///     .dead_letter_topic("orders.dlq")
    ///     .on_unwritable_topic(UnwritableTopic::FailRecord)
    ///     .run_transform(|order: Delivery| async move {
    ///         let tenant = String::from_utf8_lossy(order.key().unwrap_or_default());
    ///         Ok::<_, BoxError>([Output::to(format!("invoices.{tenant}")).value("due")])
    ///     })
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn on_unwritable_topic(mut self, action: UnwritableTopic) -> Self {
        self.settings.unwritable_topic = action;
        self
    }

    fn last_resort(mut self, last_resort: LastResort) -> Self {
        self.settings.policy.last_resort = Some(last_resort);
        self
    }

    /// The time between commits. The default is 1 s, or 100 ms with
    /// [`exactly_once`](Self::exactly_once). The processor also commits on revocation and at
    /// shutdown.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // A shorter interval redelivers fewer records after a crash.
    /// let processor = builder.processor(["orders"]).commit_interval(Duration::from_millis(250));
    /// # }
    /// ```
    pub fn commit_interval(mut self, interval: Duration) -> Self {
        self.settings.commit_interval = Some(interval.min(FOREVER));
        self
    }

    /// Chooses between repeating and waiting when a partition has too many unfinished records for a
    /// commit's metadata, as in a long partial outage. The default is [`FullMetadata::Continue`].
    /// Under [`exactly_once`](Self::exactly_once), outputs always wait.
    /// [`wait_when_full`](Self::wait_when_full) is short for [`FullMetadata::Wait`].
    ///
    /// [A table](crate::processor#when-failed-records-fill-a-partition) compares the settings for a
    /// full partition.
    ///
    /// ```
    /// use consumer_app::processor::FullMetadata;
    /// # fn example(builder: consumer_app::ConsumerBuilder, may_repeat: bool) {
    /// let action = if may_repeat { FullMetadata::Continue } else { FullMetadata::Wait };
    /// let processor = builder.processor(["payments"]).on_full_commit_metadata(action);
    /// # }
    /// ```
    pub const fn on_full_commit_metadata(mut self, action: FullMetadata) -> Self {
        self.settings.on_full_metadata = action;
        self
    }

    /// The brokers' `offset.metadata.max.bytes`, up to 32,767. The default is 4,096. If a broker
    /// rejects this length, the processor warns and shortens the metadata.
    ///
    /// [A table](crate::processor#when-failed-records-fill-a-partition) compares the settings for a
    /// full partition.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["payments"]).max_commit_metadata(32_000);
    /// # }
    /// ```
    pub const fn max_commit_metadata(mut self, bytes: usize) -> Self {
        self.settings.max_metadata = bytes;
        self
    }

    /// How long a revocation or shutdown waits for running handlers before it cancels them. The
    /// default is 15 s. A revocation waits at most half of `max.poll.interval.ms`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // With up to 10 s to close, the shutdown fits a grace period of 30 s.
    /// let processor = builder.processor(["orders"]).drain_timeout(Duration::from_secs(18));
    /// # }
    /// ```
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.settings.drain_timeout = timeout.min(FOREVER);
        self
    }

    /// Shuts down when `signal` completes: drains, commits and leaves the group, within the
    /// [`drain_timeout`](Self::drain_timeout) plus 10 s.
    ///
    /// To stop on the operating system's signals too, call
    /// [`shutdown_on_signals`](Self::shutdown_on_signals) **before** this method. The first source
    /// that completes stops the processor.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    /// let processor = builder.processor(["orders"]).shutdown_on_signals().shutdown_on(stopped);
    /// # }
    /// ```
    ///
    /// A processor holds one future, so combine several with `select`. If another call of either
    /// method follows this one, the start fails with [`ProcessorError::InvalidSetting`].
    pub fn shutdown_on<T: IntoFuture>(self, signal: T) -> Processor<T::IntoFuture> {
        self.map_shutdown(|sources| sources.with_future(signal.into_future()))
    }

    fn map_shutdown<T>(
        self,
        change: impl FnOnce(ShutdownSources<S>) -> ShutdownSources<T>,
    ) -> Processor<T> {
        Processor {
            builder: self.builder,
            settings: self.settings,
            workers: self.workers,
            early: self.early,
            started: self.started,
            shutdown: change(self.shutdown),
        }
    }

    /// Makes the `process` span of a call a child of the span in its record's `traceparent` header,
    /// so that one trace covers the producer and the handler. By default, each call begins a trace,
    /// which only links to the producer's. A call with several records always does. The guide has
    /// [an example](crate::guide::operations#traces).
    ///
    /// Requires the feature `opentelemetry`.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["orders"]).continue_traces();
    /// # }
    /// ```
    #[cfg(feature = "opentelemetry")]
    pub const fn continue_traces(mut self) -> Self {
        self.settings.continues_traces = true;
        self
    }

    /// Starts no threads, and runs the consumer in the current tokio `LocalSet`, like
    /// [`ConsumerBuilder::spawn_local`]. For paused-clock tests and simulations.
    pub fn local(mut self) -> Self {
        self.settings.is_local = true;
        self
    }

    /// Replaces the clock of retry deadlines and delays, for simulations in which each host's tokio
    /// clock has its own origin.
    #[doc(hidden)]
    pub fn wall_clock(mut self, now: fn() -> SystemTime) -> Self {
        self.settings.wall_clock = Some(now);
        self
    }

    /// A handle for metrics and controls. Take it before running the processor.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// let processor = builder.processor(["orders"]);
    /// let handle = processor.handle();
    /// tokio::spawn(async move {
    ///     loop {
    ///         tokio::time::sleep(Duration::from_secs(60)).await;
    ///         println!("{} records handled", handle.metrics().succeeded);
    ///     }
    /// });
    /// # }
    /// ```
    pub fn handle(&self) -> ProcessorHandle {
        ProcessorHandle {
            started: self.started.subscribe(),
            early: std::sync::Arc::clone(&self.early),
            route: None,
        }
    }
}

impl<S> std::fmt::Debug for Processor<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Processor")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
