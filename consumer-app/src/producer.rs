//! Publishes records from anywhere in a service: an HTTP route, a timer or an outbox.
//!
//! ```no_run
//! use consumer_app::producer::{Output, Producer};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let producer = Producer::builder().bootstrap_servers("localhost:9092").build().await?;
//! let written = producer.send(Output::to("orders").key("alice").value("250")).await?;
//! println!("partition {}, offset {:?}", written.partition, written.offset);
//! producer.close(std::time::Duration::from_secs(10)).await?;
//! # Ok(()) }
//! ```
//!
//! By default, writes are idempotent, and wait for all in-sync replicas. A failed send has an
//! [`Outcome`], which says whether the record can be in the log. The guide is
//! [`crate::guide::producing`].

mod blocking;
mod builder;
mod error;
mod inputs;
mod of_processor;
mod partitions;
mod settings;
mod status;
mod transaction;
pub(crate) mod unknown_outcome;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread::ThreadId;
use std::time::Duration;

use producer_actor::intake::{self, Sender};
pub use producer_actor::{
    AbortCause, CreateError, FatalError, NewTopic, Outcome, TransactionError, Written,
};

pub use self::builder::ProducerBuilder;
use self::error::Reason;
pub use self::error::{FlushError, SendError, SendErrorKind};
pub(crate) use self::inputs::member_of;
use self::settings::{Mode, Settings};
pub use self::status::{NodeMetrics, ProducerMetrics, TopicMetrics};
pub use self::transaction::Transaction;
use crate::Error;
use crate::counters::network::NetworkStats;
pub use crate::output::Output;
use crate::topic_name::check_subscribed_name;

/// Writes records to Kafka. Clones share the connections and `buffer.memory`, and work on any
/// thread and executor.
///
/// Dropping the last clone blocks its thread for up to 5 s while records are unsent, and logs those
/// that remain. It cannot wait on the thread that runs the producer. [`close`](Self::close) also
/// returns the failures.
#[derive(Clone)]
#[non_exhaustive]
pub struct Producer {
    sender: Sender,
    settings: Settings,
    network: Arc<NetworkStats>,
    client_id: Arc<str>,
    /// The thread that runs the producer's actor, on which no call may block.
    actor_thread: ThreadId,
}

/// The future of an admitted record's result. Dropping it withdraws nothing; a
/// [flush](Producer::flush) then reports a failure. A share consumer acknowledges with a
/// [`share::Receipt`](crate::share::Receipt) instead.
#[non_exhaustive]
pub struct Receipt {
    result: intake::Receipt,
    actor_thread: ThreadId,
}

impl Producer {
    /// Begins a configuration.
    /// [`ConsumerBuilder::build_producer`](crate::ConsumerBuilder::build_producer) has typed
    /// methods for TLS and SASL.
    pub fn builder() -> ProducerBuilder {
        ProducerBuilder::default()
    }

    /// Writes a record, and waits until all in-sync replicas have it, or with `acks=1` and
    /// `allow.leader.acks=true` the leader. It is [`enqueue`](Self::enqueue), followed by the
    /// receipt.
    ///
    /// ```
    /// # use consumer_app::producer::{Outcome, Output, Producer};
    /// # async fn example(producer: Producer) {
    /// match producer.send(Output::to("orders").key("alice").value("250")).await {
    ///     Ok(written) => println!("written to partition {}", written.partition),
    ///     Err(error) if error.outcome() == Outcome::NotWritten => println!("safe to send again: {error}"),
    ///     Err(error) => println!("may have been written: {error}"),
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of `enqueue`; a permanent rejection; or [`TimedOut`](SendErrorKind::TimedOut) after
    /// `delivery.timeout.ms`.
    pub async fn send(&self, output: Output) -> Result<Written, SendError> {
        self.admit(output, Mode::Plain).await?.await
    }

    /// Copies a record into the producer's memory, and waits only for room there. A partition's
    /// records are written in the order of their admission. If the future is dropped before it
    /// completes, the record is not sent.
    ///
    /// ```
    /// # use consumer_app::producer::{Output, Producer};
    /// # async fn example(producer: Producer, lines: Vec<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// let producer = producer.clone(); // Each task flushes its own clone.
    /// for line in lines {
    ///     producer.enqueue(Output::to("events").value(line)).await?;
    /// }
    /// producer.flush().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Full`](SendErrorKind::Full) after `max.block.ms`; at once for an invalid or oversized
    /// record, or a closed producer.
    pub async fn enqueue(&self, output: Output) -> Result<Receipt, SendError> {
        self.admit(output, Mode::Plain).await
    }

    /// Like [`enqueue`](Self::enqueue), without waiting.
    ///
    /// ```
    /// # use consumer_app::producer::{Output, Producer};
    /// # fn example(producer: Producer, overflow: &mut Vec<Output>) {
    /// if let Err(error) = producer.try_enqueue(Output::to("events").value("clicked")) {
    ///     overflow.extend(error.into_output());
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// As `enqueue`, but `Full` comes at once.
    pub fn try_enqueue(&self, output: Output) -> Result<Receipt, SendError> {
        let output = traced(output);
        let admitted = self
            .view(&output, Mode::Plain)
            .and_then(|record| Ok(self.sender.try_enqueue(&record)?));
        admitted
            .map(|result| self.receipt(result))
            .map_err(|reason| SendError::unadmitted(output, reason))
    }

    /// Waits for the results of all records that any clone has admitted before this call.
    ///
    /// ```
    /// # async fn example(producer: consumer_app::Producer) {
    /// if let Err(error) = producer.flush().await {
    ///     eprintln!("{} records were not written, and {} may be", error.not_written, error.unknown);
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// The failures that neither a receipt has returned, nor a flush of this clone that ended
    /// before this call. Tasks that share one handle can thus take each other's failures, so let
    /// each task enqueue and flush on its own clone.
    pub fn flush(&self) -> impl Future<Output = Result<(), FlushError>> + Send + 'static + use<> {
        let tally = self.sender.flush();
        async { FlushError::check(tally.await) }
    }

    /// Ends the admission for all clones, flushes, and aborts an open transaction unless its commit
    /// has begun. Records that have no result after `timeout` fail as
    /// [`Closed`](SendErrorKind::Closed).
    ///
    /// ```
    /// # async fn example(producer: consumer_app::Producer) -> Result<(), consumer_app::producer::FlushError> {
    /// producer.close(std::time::Duration::from_secs(10)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`flush`](Self::flush), or a [partial commit](FlushError::partial_commit) that neither
    /// `commit` nor `begin` has returned.
    pub fn close(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), FlushError>> + Send + 'static + use<> {
        let closed = self.sender.close(timeout);
        async {
            match closed.await {
                (tally, Some(partial)) => Err(FlushError::after_partial_commit(&tally, partial)),
                (tally, None) => FlushError::check(tally),
            }
        }
    }

    /// Creates a topic. Returns `false` if it exists already, with whatever settings; a retry can
    /// also find that.
    ///
    /// ```
    /// # use consumer_app::producer::{NewTopic, Producer};
    /// # async fn example(producer: Producer) -> consumer_app::Result<bool> {
    /// producer.create_topic(NewTopic::new("orders", 12).replication_factor(3)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// An invalid name; [`Error::TopicNotCreated`] for a rejection, or after
    /// `default.api.timeout.ms`.
    pub fn create_topic(
        &self,
        topic: NewTopic,
    ) -> impl Future<Output = crate::Result<bool>> + Send + 'static + use<> {
        let sent = check_subscribed_name(topic.name())
            .map(|()| (topic.name().into(), self.sender.create_topic(topic)));
        async {
            let (topic, created) = sent?;
            created
                .await
                .map_err(|_| Error::ProducerClosed)?
                .map_err(|source| Error::TopicNotCreated {
                    topic,
                    source: Box::new(source),
                })
        }
    }

    #[cfg(feature = "inspector")]
    pub(crate) fn client_id(&self) -> &str {
        &self.client_id
    }

    /// The wait for memory is boxed, so that thousands of tasks which await their records stay
    /// small enough for the CPU's cache.
    async fn admit(&self, output: Output, mode: Mode) -> Result<Receipt, SendError> {
        let waiting = {
            let output = traced(output);
            if let Ok(record) = self.view(&output, mode)
                && let Ok(receipt) = self.sender.enqueue_if_next(&record)
            {
                return Ok(self.receipt(receipt));
            }
            Box::pin(self.admit_in_turn(output, mode))
        };
        waiting.await
    }

    async fn admit_in_turn(&self, output: Output, mode: Mode) -> Result<Receipt, SendError> {
        let admitted = async { Ok(self.sender.enqueue(&self.view(&output, mode)?).await?) }.await;
        admitted
            .map(|result| self.receipt(result))
            .map_err(|reason| SendError::unadmitted(output, reason))
    }

    const fn receipt(&self, result: intake::Receipt) -> Receipt {
        Receipt {
            result,
            actor_thread: self.actor_thread,
        }
    }

    fn view<'a>(&self, output: &'a Output, mode: Mode) -> Result<producer_actor::View<'a>, Reason> {
        match mode == self.settings.mode {
            true => output
                .view(self.settings.partitioner)
                .map_err(Reason::Invalid),
            false => Err(Reason::NeedsTransaction),
        }
    }
}

/// Adds the current span's W3C trace context, unless the record has one.
#[cfg(feature = "opentelemetry")]
pub(crate) fn traced(output: Output) -> Output {
    use opentelemetry::propagation::TextMapPropagator;
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    let span = tracing::Span::current();
    if span.is_none() || output.headers().any(|(name, _)| name == "traceparent") {
        return output;
    }
    let mut headers = std::collections::HashMap::new();
    opentelemetry_sdk::propagation::TraceContextPropagator::new()
        .inject_context(&span.context(), &mut headers);
    let headers = ["traceparent", "tracestate"]
        .into_iter()
        .filter_map(|name| headers.remove_entry(name));
    headers
        .filter(|(_, value)| !value.is_empty())
        .fold(output, |output, (name, value)| output.header(name, value))
}

#[cfg(not(feature = "opentelemetry"))]
pub(crate) const fn traced(output: Output) -> Output {
    output
}

impl Future for Receipt {
    type Output = Result<Written, SendError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.result)
            .poll(task)
            .map_err(SendError::admitted)
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("client_id", &self.client_id)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt").finish_non_exhaustive()
    }
}
