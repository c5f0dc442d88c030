//! The consumer, which polls for records.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use buffer_actor::PartitionEof;
use coordinator_actor::LeaveOption;
use futures_util::stream::{self, Stream, StreamExt};
use tokio::sync::watch;

use crate::config::ConsumerConfig;
use crate::error::{Error, Result};
use crate::facade::Started;
use crate::group::{Callbacks, Rebalances};
use crate::handle::ConsumerHandle;
use crate::message::Message;
use crate::reader::{Batches, ErrorBackoff, Outlets, Reader, Sink};
use crate::records::Records;
use crate::status::Mode;

/// The timeout of the background close that dropping a [`Consumer`] starts.
const DROP_LIMIT: Duration = Duration::from_secs(1);

/// The timeout of each poll of a stream or of `recv`. The next poll follows at once.
const STREAM_WAIT: Duration = Duration::from_secs(60);

/// A Kafka consumer.
///
/// It prefetches in the background, within `buffer.memory`, and [`poll`](Self::poll) returns the
/// buffered records. It dereferences to [`ConsumerHandle`] for all other operations.
///
/// ```no_run
/// use std::time::Duration;
/// use consumer_app::{Consumer, TopicPartition};
///
/// # async fn example() -> consumer_app::Result<()> {
/// let mut consumer = Consumer::builder()
///     .bootstrap_servers("localhost:9092")
///     .build()
///     .await?;
/// consumer.assign([TopicPartition::new("orders", 0)]).await?;
/// let records = consumer.poll(Duration::from_millis(500)).await?;
/// for record in &records {
///     println!("{}: {:?}", record.offset(), record.value());
/// }
/// consumer.close(Duration::from_secs(5)).await
/// # }
/// ```
pub struct Consumer {
    handle: ConsumerHandle,
    reader: Reader,
    backoff: ErrorBackoff,
}

impl Consumer {
    pub(crate) fn new(
        started: Started,
        listener: Option<Arc<dyn Callbacks>>,
        config: ConsumerConfig,
        end: watch::Receiver<()>,
    ) -> Self {
        let Started { ports, group } = started;
        let mut reader = Reader::new(&ports, &config);
        if config.enable_auto_commit() && config.enable_auto_offset_store() {
            reader.watch_held_records();
        }
        let backoff = ErrorBackoff::new(ports.facade.clone().recipient());
        let handle = ConsumerHandle {
            ports,
            config: Arc::new(config),
            history: Arc::default(),
            end,
        };
        handle.keep_starts();
        if let Some(group) = group {
            reader.join(Rebalances::new(group, listener, handle.clone()));
        }
        Self {
            handle,
            reader,
            backoff,
        }
    }

    /// A handle for other tasks.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// let handle = consumer.handle();
    /// tokio::spawn(async move {
    ///     let _ = tokio::signal::ctrl_c().await;
    ///     // The polling task then receives `Error::Closed`.
    ///     handle.close(Duration::from_secs(10)).await
    /// });
    /// # Ok(()) }
    /// ```
    pub fn handle(&self) -> ConsumerHandle {
        self.handle.clone()
    }

    /// Returns up to `max.poll.records` records, waiting up to `timeout` for the first. Returns
    /// early and empty if a position advanced without a record (transaction markers, compacted
    /// batches), or to report [`Records::partition_eofs`].
    ///
    /// This method is cancel-safe: dropping it in `select!` loses no record. It works on any
    /// runtime.
    ///
    /// Starting a poll marks the previous poll's records as processed for `enable.auto.commit`,
    /// unless `enable.auto.offset.store=false`. Polls also apply rebalances and call the
    /// [`RebalanceListener`](crate::RebalanceListener). A member that does not poll for
    /// `max.poll.interval.ms` loses its partitions and rejoins at the next poll.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// loop {
    ///     match consumer.poll(Duration::from_secs(1)).await {
    ///         Ok(records) => {
    ///             for record in &records {
    ///                 println!("{} at {}", record.topic_partition(), record.offset());
    ///             }
    ///         }
    ///         Err(error) if error.needs_operator() => return Err(error),
    ///         Err(error) => eprintln!("retrying: {error}"),
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`] after a close. [`Error::NothingAssigned`], [`Error::Failed`] and a fatal
    /// [`Error::Group`] (a fenced static member, an invalid pattern, a broken assignor, an old
    /// broker) repeat, with a backoff of up to 1 s, until the application acts.
    ///
    /// The consumer remains usable after other errors. It reports a retriable failure that lasts
    /// for `default.api.timeout.ms`, and keeps retrying.
    /// - [`Error::Group`]: the coordinator rejects the member, or requests to it fail.
    /// - [`Error::Unreachable`], [`Error::BrokerUnusable`]: requests to all brokers, or to one,
    ///   fail.
    /// - [`Error::Partition`], [`Error::CorruptBatch`], [`Error::UnknownTopic`]: one partition or
    ///   topic fails; the others continue.
    /// - [`Error::MemoryHeld`]: records that the application holds use all of `buffer.memory`.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Records> {
        self.check_pollable(timeout).await?;
        self.reader.poll(timeout).await
    }

    /// Waits for the next record, and returns it as an owned [`Message`].
    ///
    /// ```
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// loop {
    ///     match consumer.recv().await {
    ///         Ok(message) => println!("{} at {}", message.topic_partition(), message.offset()),
    ///         Err(error) if error.needs_operator() => return Err(error),
    ///         Err(error) => eprintln!("retrying: {error}"),
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// It acts as a [`poll`](Self::poll) of one record, and the two can be mixed in any order. The
    /// position, commits and [`close`](Self::close) cover only the records that were returned. Each
    /// call applies rebalances, and counts for `max.poll.interval.ms`. Partitions take turns of up
    /// to `max.poll.records` records.
    ///
    /// Starting a call marks the previous message as processed for `enable.auto.commit`. If other
    /// tasks process the messages, set `enable.auto.offset.store=false`, and call
    /// [`store_offset`](ConsumerHandle::store_offset) in each partition's order.
    ///
    /// This method is cancel-safe: dropping it in `select!` or at a timeout loses no record. It
    /// works on any runtime, and yields regularly even while it has records, so that timers and
    /// other tasks run. To take only the buffered records, use `now_or_never`, for which it never
    /// yields. A `select!` continues with any branch that is ready, so call
    /// `tokio::task::yield_now()` in a loop that selects between two busy consumers.
    ///
    /// # Errors
    /// As [`poll`](Self::poll). With `enable.partition.eof=true`, [`Error::PartitionEof`] follows a
    /// partition's last record. With [`ConsumerConfig::librdkafka`], an empty
    /// [`assign`](ConsumerHandle::assign) is no error, and the call waits.
    pub async fn recv(&mut self) -> Result<Message> {
        if self.reader.busy.is_yield_due() {
            self.reader.busy.yield_if_due().await;
        }
        if let Some(message) = self.reader.continue_turn() {
            return Ok(message);
        }
        loop {
            match self.check_pollable(STREAM_WAIT).await {
                Err(Error::NothingAssigned) if self.waits_without_partitions() => {
                    self.backoff.reset()
                }
                checked => checked?,
            }
            if let Some(message) = self.reader.poll_one(STREAM_WAIT).await? {
                return Ok(message);
            }
        }
    }

    /// librdkafka waits after an empty `assign`, as a spare worker needs. Java fails.
    fn waits_without_partitions(&self) -> bool {
        let status = &self.ports.status;
        consumer_config::internal::is_librdkafka(self.config())
            && status.has_chosen()
            && !status.has_failed()
    }

    /// Like [`poll`](Self::poll), but returns whole batches, still compressed, for decoding on
    /// other threads. `max.poll.records` does not apply. The position advances past them; if
    /// [`PartitionBatches::decode`](crate::PartitionBatches::decode) fails, it returns to that
    /// batch and the next poll reports the error.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// let batches = consumer.poll_batches(Duration::from_secs(1)).await?;
    /// let workers: Vec<_> = batches
    ///     .into_partitions()
    ///     .map(|batches| tokio::task::spawn_blocking(move || batches.decode()))
    ///     .collect();
    /// // Finish all partitions before the next poll, which marks them as processed.
    /// for worker in workers {
    ///     let records = worker.await??;
    ///     println!("{}: {} records", records.topic_partition(), records.len());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn poll_batches(&mut self, timeout: Duration) -> Result<Batches> {
        self.check_pollable(timeout).await?;
        self.reader.poll_batches(timeout).await
    }

    /// Converts the consumer into a stream of non-empty [`poll`](Self::poll) results. The stream
    /// continues after errors, and ends after [`Error::Failed`] or a close through a
    /// [`handle`](Self::handle). Dropping it drops the consumer. With `enable.partition.eof`, an
    /// item may hold only [`partition_eofs`](Records::partition_eofs).
    ///
    /// Requesting an item marks the previous one as processed, so **automatic commits can lose
    /// records that are processed concurrently** (`buffer_unordered`, spawned tasks). In that case
    /// use the [`processor`](crate::processor), or set `enable.auto.commit=false` and commit each
    /// item's [`Records::next_offsets`] in stream order.
    ///
    /// ```no_run
    /// use consumer_app::Consumer;
    /// use futures_util::StreamExt;
    ///
    /// # async fn example(consumer: Consumer) -> consumer_app::Result<()> {
    /// let mut stream = std::pin::pin!(consumer.into_stream());
    /// while let Some(records) = stream.next().await {
    ///     for record in &records? {
    ///         println!("{}: {:?}", record.offset(), record.value());
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn into_stream(self) -> impl Stream<Item = Result<Records>> + Send + 'static {
        stream::unfold(Some(self), async |consumer| {
            let mut consumer = consumer?;
            loop {
                match consumer.poll(STREAM_WAIT).await {
                    Ok(records) if records.is_empty() && records.partition_eofs().is_empty() => {}
                    Err(Error::Closed) => return None,
                    Err(Error::Failed) => return Some((Err(Error::Failed), None)),
                    polled => return Some((polled, Some(consumer))),
                }
            }
        })
        .fuse()
    }

    /// Like [`poll`](Self::poll), but passes each partition's records to `sink`, as far as it has
    /// room for them.
    pub(crate) async fn poll_into(
        &mut self,
        sink: &mut impl Sink,
        timeout: Duration,
    ) -> Result<()> {
        self.check_pollable(timeout).await?;
        self.reader.poll_into(sink, timeout).await
    }

    /// Like [`poll`](Self::poll), but passes each partition's records to its outlet. Returns the
    /// end-of-partition signals.
    pub(crate) async fn poll_split(
        &mut self,
        outlets: &(impl Outlets + Sync),
        timeout: Duration,
    ) -> Result<Vec<PartitionEof>> {
        self.check_pollable(timeout).await?;
        self.reader.poll_split(outlets, timeout).await
    }

    /// Replaces the rebalance listener with one that wraps it. Does nothing without a group.
    pub(crate) fn wrap_listener(
        &mut self,
        wrap: impl FnOnce(Option<Arc<dyn Callbacks>>) -> Arc<dyn Callbacks>,
    ) {
        if let Some(group) = self.reader.rebalances() {
            group.wrap_listener(wrap);
        }
    }

    pub(crate) async fn check_pollable(&mut self, timeout: Duration) -> Result<()> {
        let status = &self.handle.ports.status;
        let is_stuck =
            status.has_failed() || status.mode() == Mode::Idle || self.reader.has_group_failed();
        if is_stuck {
            self.backoff.wait(timeout).await;
        } else {
            self.backoff.reset();
        }
        if self.ports.status.is_closed() {
            return Err(Error::Closed);
        }
        if !is_stuck || self.ports.status.mode() != Mode::Idle {
            return Ok(());
        }
        self.reader.drop_lease().await;
        Err(Error::NothingAssigned)
    }

    /// Calls the [`RebalanceListener`](crate::RebalanceListener), leaves the group (unless the
    /// member is static), closes fetch sessions and connections, and stops the actors, within
    /// `timeout`. A second call only returns the same result. Delivered records remain valid.
    ///
    /// `enable.auto.commit` commits **all delivered records, processed or not**, unless
    /// `enable.auto.offset.store=false`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// consumer.close(Duration::from_secs(10)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ClosedWithoutCommit`](crate::GroupError::ClosedWithoutCommit) if the automatic commit, or
    /// one that was still in progress, is missing. With automatic commits, [`Error::Failed`] if the
    /// actors had stopped. The consumer is closed in any case.
    pub async fn close(&mut self, timeout: Duration) -> Result<()> {
        self.close_with(timeout, LeaveOption::Default).await
    }

    /// Like [`close`](Self::close), but `option` decides whether to leave the group (KIP-1092).
    ///
    /// ```
    /// # use std::time::Duration;
    /// use consumer_app::LeaveOption;
    ///
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// // This static member will not return, so its partitions should move at once.
    /// consumer.close_with(Duration::from_secs(10), LeaveOption::LeaveGroup).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`close`](Self::close).
    pub async fn close_with(&mut self, timeout: Duration, option: LeaveOption) -> Result<()> {
        self.reader.mark_processed();
        self.handle.begin_close(timeout, option);
        self.reader.finish().await;
        self.handle.finish_close().await
    }
}

impl Deref for Consumer {
    type Target = ConsumerHandle;

    fn deref(&self) -> &ConsumerHandle {
        &self.handle
    }
}

impl Drop for Consumer {
    /// Starts to [`close`](Self::close) without waiting, and without counting the last poll's
    /// records as processed. If the process exits first, the member stays in its group until its
    /// session expires: call `close` before `main` returns.
    fn drop(&mut self) {
        self.handle.begin_close(DROP_LIMIT, LeaveOption::Default);
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer")
            .field("config", &self.handle.config)
            .finish_non_exhaustive()
    }
}
