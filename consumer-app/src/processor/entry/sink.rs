//! The entry point that collects the records of all partitions into batches, and the error with
//! which it names the bad ones.

use std::time::Duration;

use crate::processor::driver::start::Processor;
use crate::processor::driver::workers::Worker;
use crate::processor::model::{BadRecordList, BoxError, Delivery, HandlerKind, ProcessorError};

impl<S> Processor<S> {
    /// Limits each batch of [`run_sink`](Self::run_sink) to this many bytes of keys, values and
    /// headers. A larger record is written alone. By default only `buffer.memory` limits a batch's
    /// bytes.
    ///
    /// ```
    /// # fn example(builder: consumer_app::ConsumerBuilder) {
    /// // The bulk API accepts 10 MB per request.
    /// let processor = builder.processor(["events"]).max_batch_bytes(8 << 20);
    /// # }
    /// ```
    pub fn max_batch_bytes(mut self, bytes: u64) -> Self {
        self.settings.batch_bytes = Some(bytes);
        self
    }
}

impl<S: Future> Processor<S> {
    /// Like [`run`](Self::run), with batches of records from all partitions. A batch is written
    /// when it has `max_records`, when its oldest record has waited for `max_wait`, when it reaches
    /// [`max_batch_bytes`](Self::max_batch_bytes) or fills the memory, and before a revocation or
    /// shutdown commits.
    ///
    /// A partition's records are in offset order, and a key may occur many times. One write runs at
    /// a time, unless [`concurrency`](Self::concurrency) is set; the [`order`](Self::order) then
    /// keeps a key out of two running writes.
    ///
    /// A failed batch is halved until the bad records are alone, and only then do they use
    /// attempts. Return [`BadRecords`] to name them instead, or
    /// [`Outage`](crate::processor::Outage) to retry the batch whole.
    ///
    /// A revocation or a shutdown leaves records to the next owner in these cases:
    ///
    /// - Half of `drain_timeout` has passed, or the rest of it is less than twice the time that
    ///   recent writes took.
    /// - The processor is paused, or is waiting for an outage to end.
    /// - The records are waiting for a retry backoff, or for a rate limit that does not allow a
    ///   write in time.
    /// - An error has stopped the processor. In a consumer group, it then starts no further write.
    /// - At a revocation, more than two batches are waiting.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use consumer_app::processor::{BoxError, Delivery};
    /// # async fn insert(_: Vec<Delivery>) -> Result<(), BoxError> { Ok(()) }
    ///
    /// # async fn example(builder: consumer_app::ConsumerBuilder) -> Result<(), BoxError> {
    /// builder
    ///     .processor(["events"])
    ///     .run_sink(10_000, Duration::from_secs(2), |rows: Vec<Delivery>| async move { insert(rows).await })
    ///     .await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn run_sink<H, F, E>(
        self,
        max_records: usize,
        max_wait: Duration,
        handler: H,
    ) -> Result<(), ProcessorError>
    where
        H: Fn(Vec<Delivery>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        let worker = Worker::for_batches(HandlerKind::Sink(max_records, max_wait), handler);
        self.run_workers(Some(worker)).await
    }
}

/// Names the records that made a [sink's](Processor::run_sink) write fail, which saves the search
/// for them. It is recognized like [`Permanent`](crate::processor::Permanent).
///
/// A record whose error is `Permanent` is given up as soon as the order allows, and one whose error
/// is an [`Outage`](crate::processor::Outage) joins a later batch after its own backoff, which
/// delays only its key. Any other is retried alone. If no record is named, or an index is not in
/// the batch, the batch is halved as usual. [`run_batches`](Processor::run_batches) instead retries
/// each named record alone, and then acts on the error of that call.
///
/// In a sink, a `Permanent` record is still retried first if an earlier record of its key is
/// unwritten, or if its failure would stop the processor, which is the default. If all records of a
/// partition's backlog get an `Outage`, the sink makes only occasional writes for that partition,
/// to detect its recovery.
///
/// After `others_written`, the records that the order puts after a retried one are written again.
/// Those are the later records of its key by default, all later ones of its partition with
/// `Order::Partition`, and none with `Order::Unordered`. If a record is given up without a retry,
/// they are not written again, and are committed after its dead letter.
///
/// [Report a failure](crate::processor#report-a-failure) compares it with the others.
///
/// ```
/// use consumer_app::processor::{BadRecords, BoxError, Delivery, Permanent};
/// # async fn bulk_index(_: &[Delivery]) -> Result<Vec<Result<(), String>>, BoxError> { Ok(Vec::new()) }
///
/// async fn index(rows: Vec<Delivery>) -> Result<(), BoxError> {
///     let mut bad = BadRecords::others_written();
///     for (index, result) in bulk_index(&rows).await?.into_iter().enumerate() {
///         if let Err(reason) = result {
///             bad = bad.with(index, Permanent::new(reason));
///         }
///     }
///     Ok(bad.into_result()?)
/// }
/// ```
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct BadRecords(#[source] BadRecordList);

impl BadRecords {
    /// The write had no effect, as after a rollback. The records that are not named are written
    /// again.
    pub const fn nothing_written() -> Self {
        Self::new(false)
    }

    /// **The records that are not named count as finished,** as with a bulk API that reports on
    /// each item.
    ///
    /// Those that the [`order`](Processor::order) puts after a retried record are written again
    /// after it, so that an upsert keeps the newest value. With
    /// [`Order::Unordered`](crate::processor::Order::Unordered), none is.
    pub const fn others_written() -> Self {
        Self::new(true)
    }

    const fn new(are_others_written: bool) -> Self {
        Self(BadRecordList {
            errors: Vec::new(),
            are_others_written,
        })
    }

    /// Names the record at `index` in the batch, as the handler received it.
    #[must_use]
    pub fn with(mut self, index: usize, error: impl Into<BoxError>) -> Self {
        self.0.errors.push((index, error.into().into()));
        self
    }

    /// `Ok` if no record is named and the others are written.
    ///
    /// # Errors
    /// This value, otherwise.
    pub fn into_result(self) -> Result<(), Self> {
        if self.0.errors.is_empty() && self.0.are_others_written {
            Ok(())
        } else {
            Err(self)
        }
    }
}
