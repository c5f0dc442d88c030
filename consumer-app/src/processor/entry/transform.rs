//! The entry point whose handler returns records to write, at least once or exactly once.

use crate::output::Output;
use crate::processor::driver::start::Processor;
use crate::processor::driver::workers::Worker;
use crate::processor::model::{BoxError, Delivery, Guarantee, ProcessorError};

impl<S> Processor<S> {
    /// Commits the outputs of [`run_transform`](Self::run_transform), the dead letters and the
    /// input offsets in one Kafka transaction every 100 ms, so that a `read_committed` consumer
    /// sees each output once. Handlers run concurrently, and do not wait for commits.
    ///
    /// A handler can still be called again for a record, so its effects outside Kafka remain
    /// at-least-once. It needs a consumer group and Kafka 2.5, and implies
    /// `isolation.level=read_committed`. The guide is [`crate::guide::exactly_once`].
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery, Output};
    /// # async fn invoice(_: &Delivery) -> Result<(Vec<u8>, Vec<u8>), BoxError> { Ok(Default::default()) }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// builder
    ///     .processor(["orders"])
    ///     .concurrency(64)
    ///     .exactly_once()
    ///     .run_transform(|record: Delivery| async move {
    ///         let (key, value): (Vec<u8>, Vec<u8>) = invoice(&record).await?;
    ///         Ok::<_, BoxError>(vec![Output::to("invoices").key(key).value(value)])
    ///     })
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn exactly_once(mut self) -> Self {
        self.settings.guarantee = Guarantee::ExactlyOnce;
        self
    }

    /// Like [`exactly_once`](Self::exactly_once), but a record's outputs wait until all earlier
    /// records of its partition have finished. The committed offset alone then says what was
    /// written, so a client that ignores our commit metadata can take the group over without
    /// duplicates. One slow record delays the outputs of its whole partition.
    pub fn exactly_once_in_order(mut self) -> Self {
        self.settings.guarantee = Guarantee::ExactlyOnceInOrder;
        self
    }
}

impl<S: Future> Processor<S> {
    /// Like [`run`](Self::run), with a handler that returns any number of [`Output`]s. A failed
    /// attempt writes nothing. Outputs keep the [`order`](Self::order) of their inputs, and count
    /// against `buffer.memory` until they are written.
    ///
    /// A record is finished when the broker has acknowledged its outputs, so a crash can write them
    /// twice, unless [`exactly_once`](Self::exactly_once) is set. An output that is invalid, or
    /// that the broker rejects as too large, fails its input record like a
    /// [`Permanent`](crate::processor::Permanent) error.
    ///
    /// With the feature `opentelemetry`, an output without a `traceparent` header gets that of its
    /// call's [span](Delivery::span).
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery, Output};
    ///
    /// async fn split(record: Delivery) -> Result<Vec<Output>, BoxError> {
    ///     let words = record.value_str()?.unwrap_or_default().split_whitespace();
    ///     Ok(words.map(|word| Output::to("words").key(word.to_owned()).value("1")).collect())
    /// }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// builder.processor(["lines"]).run_transform(split).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`run`](Self::run); [`ProcessorError::CannotWrite`] if transactions are unavailable, and
    /// for a missing topic or ACL unless [`on_unwritable_topic`](Self::on_unwritable_topic) is set.
    pub async fn run_transform<H, F, O, E>(self, handler: H) -> Result<(), ProcessorError>
    where
        H: Fn(Delivery) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, E>> + Send + 'static,
        O: IntoIterator<Item = Output> + 'static,
        E: Into<BoxError> + 'static,
    {
        self.run_workers(Some(Worker::for_outputs(handler))).await
    }
}
