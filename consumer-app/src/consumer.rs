//! What a service holds: the consumer that polls, and handles for everything else.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use actix::dev::ToEnvelope;
use actix::{Actor, Addr, Handler, Message};
use actor_kit::Command;
use buffer_actor::Start;
use buffer_actor::messages::{Assign, GetStatus, NoPosition, Pause};
use coordinator_actor::LeaveOption;
use coordinator_actor::messages::GetGroupCounts;
use futures_util::stream::{self, Stream, StreamExt};
use kafka_types::TopicPartition;
use metadata_actor::{AskPartitions, PartitionsUnknown};
use share_actor::ShareError;
use tokio::sync::watch;

use crate::builder::ConsumerBuilder;
use crate::config::ConsumerConfig;
use crate::error::{Error, Result};
use crate::facade::{Close, Ports, Started};
use crate::metrics::{Metrics, Sources};
use crate::reader::{Batches, ErrorBackoff, Reader, Sink};
use crate::records::Records;
use crate::status::Mode;

/// How long [`Consumer`]'s drop lets the brokers take to be told, on the actors' thread.
const DROP_LIMIT: Duration = Duration::from_secs(1);

/// How long a poll of a stream waits; the next one follows at once.
const STREAM_WAIT: Duration = Duration::from_secs(60);

/// A Kafka consumer.
///
/// It prefetches in the background, within `buffer.memory`, and [`poll`](Self::poll) returns the buffered records. It
/// dereferences to [`ConsumerHandle`] for all other operations.
///
/// ```no_run
/// use std::time::Duration;
/// use consumer_app::{Consumer, OffsetReset, TopicPartition};
///
/// # async fn example() -> consumer_app::Result<()> {
/// let mut consumer = Consumer::builder()
///     .bootstrap_servers("localhost:9092")
///     .auto_offset_reset(OffsetReset::Earliest)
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
    /// Returns a builder with the default settings.
    pub fn builder() -> ConsumerBuilder {
        ConsumerBuilder::default()
    }

    pub(crate) fn new(started: Started, config: ConsumerConfig, end: watch::Receiver<()>) -> Self {
        let Started { ports, group } = started;
        let mut reader = ports.reader(&config);
        if config.enable_auto_commit() && config.enable_auto_offset_store() {
            reader.watch_held_records();
        }
        let backoff = ErrorBackoff::new(ports.facade.clone().recipient());
        let handle = ConsumerHandle {
            ports,
            config: Arc::new(config),
            end,
        };
        if let Some(group) = group {
            reader.join(group.rebalances(handle.clone()));
        }
        Self {
            handle,
            reader,
            backoff,
        }
    }

    /// A handle for other tasks.
    pub fn handle(&self) -> ConsumerHandle {
        self.handle.clone()
    }

    /// Returns up to `max.poll.records` records, waiting up to `timeout` for the first. Returns early and empty if a position
    /// advanced without a record (transaction markers, compacted batches), or to report [`Records::partition_eofs`].
    ///
    /// This method is cancel-safe: dropping it in `select!` loses no record. It works on any runtime.
    ///
    /// Starting a poll marks the previous poll's records as processed for `enable.auto.commit`, unless
    /// `enable.auto.offset.store=false`. Polls also apply rebalances and call the
    /// [`RebalanceListener`](crate::RebalanceListener). A member that does not poll for `max.poll.interval.ms` loses its
    /// partitions and rejoins at the next poll.
    ///
    /// # Errors
    /// [`Error::Closed`] after a close. [`Error::NothingAssigned`], [`Error::Failed`] and a fatal [`Error::Group`] (a fenced
    /// static member, an invalid pattern, a broken assignor, an old broker) repeat, with a backoff of up to 1 s, until the
    /// application acts.
    ///
    /// The consumer remains usable after other errors. It reports a retriable failure that lasts for `default.api.timeout.ms`,
    /// and keeps retrying.
    /// - [`Error::Group`]: the coordinator rejects the member, or requests to it fail.
    /// - [`Error::Unreachable`], [`Error::BrokerUnusable`]: requests to all brokers, or to one, fail.
    /// - [`Error::Partition`], [`Error::CorruptBatch`], [`Error::UnknownTopic`]: one partition or topic fails; the others
    ///   continue.
    /// - [`Error::MemoryHeld`]: records that the application holds use all of `buffer.memory`.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Records> {
        self.check_pollable(timeout).await?;
        self.reader.poll(timeout).await
    }

    /// Like [`poll`](Self::poll), but returns whole batches, still compressed, for decoding on other threads. `max.poll.records`
    /// does not apply. The position advances past them; if [`PartitionBatches::decode`](crate::PartitionBatches::decode) fails,
    /// it returns to that batch and the next poll reports the error.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn poll_batches(&mut self, timeout: Duration) -> Result<Batches> {
        self.check_pollable(timeout).await?;
        self.reader.poll_batches(timeout).await
    }

    /// Converts the consumer into a stream of non-empty [`poll`](Self::poll) results. The stream continues after errors, and ends
    /// after [`Error::Failed`] or a close through a [`handle`](Self::handle). Dropping it drops the consumer. With
    /// `enable.partition.eof`, an item may hold only [`partition_eofs`](Records::partition_eofs).
    ///
    /// Requesting an item marks the previous one as processed, so **automatic commits can lose records that are processed
    /// concurrently** (`buffer_unordered`, spawned tasks). In that case use the [`processor`](crate::processor), or set
    /// `enable.auto.commit=false` and commit each item's [`Records::next_offsets`] in stream order.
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

    /// Like [`poll`](Self::poll), but passes each partition's records to `sink`, as far as it has room for them.
    pub(crate) async fn poll_into(
        &mut self,
        sink: &mut impl Sink,
        timeout: Duration,
    ) -> Result<()> {
        self.check_pollable(timeout).await?;
        self.reader.poll_into(sink, timeout).await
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

    /// Calls the [`RebalanceListener`](crate::RebalanceListener), leaves the group (unless the member is static), closes fetch
    /// sessions and connections, and stops the actors, within `timeout`. A second call does nothing. Delivered records remain
    /// valid.
    ///
    /// `enable.auto.commit` commits **all delivered records, processed or not**, unless `enable.auto.offset.store=false`.
    ///
    /// # Errors
    /// None: failures are logged. To check the final commit, call [`commit`](ConsumerHandle::commit) first.
    pub async fn close(&mut self, timeout: Duration) -> Result<()> {
        self.close_with(timeout, LeaveOption::Default).await
    }

    /// Like [`close`](Self::close), but `option` decides whether to leave the group (KIP-1092).
    ///
    /// # Errors
    /// None.
    pub async fn close_with(&mut self, timeout: Duration, option: LeaveOption) -> Result<()> {
        self.reader.process();
        self.handle.begin_close(timeout, option);
        self.reader.finish().await;
        self.handle.ended().await;
        Ok(())
    }
}

impl Deref for Consumer {
    type Target = ConsumerHandle;

    fn deref(&self) -> &ConsumerHandle {
        &self.handle
    }
}

impl Drop for Consumer {
    /// Starts to [`close`](Self::close) without waiting, and without counting the last poll's records as processed. If the process exits
    /// first, the member stays in its group until its session expires: call `close` before `main` returns.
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

/// A cheaply cloned handle for everything except polling, from any task or thread.
///
/// Operations start when called and take effect in call order, even if their futures are dropped. The futures do not borrow the
/// handle. A poll waits for earlier calls to be applied.
#[derive(Clone)]
pub struct ConsumerHandle {
    pub(crate) ports: Ports,
    pub(crate) config: Arc<ConsumerConfig>,
    end: watch::Receiver<()>,
}

impl std::fmt::Debug for ConsumerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsumerHandle").finish_non_exhaustive()
    }
}

impl ConsumerHandle {
    /// The effective configuration.
    pub fn config(&self) -> &ConsumerConfig {
        &self.config
    }

    /// Replaces the manual assignment; an empty list clears it. Retained partitions keep their position, pause state and buffered
    /// records. Unless you [`seek`](Self::seek), new ones start at the committed offset of `group.id`, or else by
    /// `auto.offset.reset`.
    ///
    /// # Errors
    /// [`Error::BlankTopic`], [`Error::Closed`], [`Error::MixedUse`] while there is a subscription.
    pub fn assign<I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator,
        I::Item: Into<TopicPartition>,
    {
        let partitions = partitions.into_iter().map(Into::into);
        let start = match self.ports.coordinator {
            Some(_) => Start::Committed,
            None => Start::Reset,
        };
        self.assign_from(partitions.map(|partition| (partition, start)).collect())
    }

    /// Like [`assign`](Self::assign), with a start offset for each new partition, which saves the offset lookup.
    ///
    /// # Errors
    /// As [`assign`](Self::assign), and [`Error::NegativeOffset`].
    pub fn assign_at<I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = (TopicPartition, i64)>,
    {
        let partitions = partitions.into_iter();
        self.assign_from(
            partitions
                .map(|(partition, offset)| (partition, Start::Offset(offset)))
                .collect(),
        )
    }

    fn assign_from(
        &self,
        partitions: Vec<(TopicPartition, Start)>,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        let refused = partitions.iter().find_map(|(partition, start)| {
            if partition.topic().trim().is_empty() {
                return Some(Error::BlankTopic);
            }
            match *start {
                Start::Offset(offset) if offset < 0 => Some(Error::NegativeOffset {
                    partition: partition.clone(),
                    offset,
                }),
                Start::Offset(_) | Start::Committed | Start::Reset => None,
            }
        });
        let sent = match refused {
            Some(error) => Err(error),
            None if self.ports.share.is_some() => Err(ShareError::NotApplicable.into()),
            None => self.ports.status.assign(!partitions.is_empty(), || {
                self.command(&self.ports.buffer, Assign(partitions))
            }),
        };
        async move { sent?.await }
    }

    /// Has an actor do something when what was asked for before is done, whether or not what comes of it is waited for.
    pub(crate) fn command<A, M>(
        &self,
        actor: &Addr<A>,
        message: M,
    ) -> impl Future<Output = Result<M::Result>> + Send + 'static + use<A, M>
    where
        A: Actor + Handler<Command<M>>,
        A::Context: ToEnvelope<A, Command<M>>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        let answer = self.ports.shared.commands().send(actor, message);
        let status = self.ports.status.clone();
        async move { answer.await.map_err(|_| status.gone()) }
    }

    /// The assigned partitions, unordered.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let states = self.ports.shared.all();
        states.iter().map(|state| state.name().clone()).collect()
    }

    /// Returns the partitions of any topic. Retries a few times for an unknown topic, which may be new. With
    /// `allow.auto.create.topics`, the broker may create it.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`] with the broker's error, within `default.api.timeout.ms`; [`Error::Unreachable`].
    pub fn partitions_for(
        &self,
        topic: &str,
    ) -> impl Future<Output = Result<Vec<TopicPartition>>> + Send + 'static + use<> {
        let status = self.ports.status.clone();
        let topic: Arc<str> = topic.into();
        let asked = self.ports.metadata.send(AskPartitions(Arc::clone(&topic)));
        async move {
            match asked.await.map_err(|_| status.gone())? {
                Ok(count) => Ok((0..count)
                    .filter_map(|index| i32::try_from(index).ok())
                    .map(|index| TopicPartition::new(Arc::clone(&topic), index))
                    .collect()),
                Err(PartitionsUnknown::Refused(error)) => Err(Error::UnknownTopic { topic, error }),
                Err(PartitionsUnknown::Unreachable(source)) => Err(Error::Unreachable { source }),
            }
        }
    }

    /// Stops fetching and delivering these partitions. Their buffered records are kept while memory allows, and delivered after
    /// [`resume`](Self::resume) without another fetch.
    ///
    /// # Errors
    /// [`Error::NoPosition`] if one of them is not assigned; then none is paused.
    pub fn pause<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.set_paused(partitions, true)
    }

    /// Reverses [`pause`](Self::pause). Ignores partitions that are not paused.
    ///
    /// # Errors
    /// As [`pause`](Self::pause).
    pub fn resume<'a, I>(
        &self,
        partitions: I,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        self.set_paused(partitions, false)
    }

    fn set_paused<'a, I>(
        &self,
        partitions: I,
        paused: bool,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<I>
    where
        I: IntoIterator<Item = &'a TopicPartition>,
    {
        let pause = Pause {
            partitions: partitions.into_iter().cloned().collect(),
            paused,
        };
        let done = self.command(&self.ports.buffer, pause);
        async move { Ok(done.await?.map_err(NoPosition::from)?) }
    }

    /// The paused partitions, unordered.
    pub fn paused(&self) -> Vec<TopicPartition> {
        let states = self.ports.shared.all();
        let paused = states.iter().filter(|state| state.is_paused());
        paused.map(|state| state.name().clone()).collect()
    }

    /// Returns a snapshot of the metrics. Its only cost is at most one message per actor.
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn metrics(&self) -> impl Future<Output = Result<Metrics>> + Send + 'static + use<> {
        let status = self.ports.status.clone();
        let sources = Sources {
            client_id: self.config.client_id().into(),
            isolation: self.config.isolation_level(),
            stats: Arc::clone(&self.ports.stats),
            shared: self.ports.shared.clone(),
            application: self.ports.application.clone(),
        };
        let buffer = self.ports.buffer.send(GetStatus);
        let fetch = self.ports.fetch.send(fetch_actor::CountMessages);
        let coordinator = self.ports.coordinator.as_ref();
        let group = coordinator.map(|coordinator| coordinator.send(GetGroupCounts));
        let share = self.share_report();
        async move {
            let buffer = buffer.await.map_err(|_| status.gone())?;
            let planner_messages = fetch.await.map_err(|_| status.gone())?;
            let group = match group {
                Some(group) => Some(group.await.map_err(|_| status.gone())?),
                None => None,
            };
            let share = share.await?;
            let mut metrics = sources.read(actor_kit::now(), &buffer, planner_messages, group);
            if let Some(report) = share {
                metrics.add_share(&report, actor_kit::now());
            }
            Ok(metrics)
        }
    }

    /// Like [`Consumer::close`], from any task, but does not mark the last poll's records as processed: they may still be in use.
    /// A poll in progress calls the rebalance listener.
    ///
    /// # Errors
    /// None.
    pub fn close(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<()>> + Send + 'static + use<> {
        self.begin_close(timeout, LeaveOption::Default);
        let ended = self.ended();
        async move {
            ended.await;
            Ok(())
        }
    }

    /// Until the consumer is closed and its last actor has stopped.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let mut end = self.end.clone();
        async move {
            // the sender is dropped when the last actor has stopped
            let _ = end.changed().await;
        }
    }

    fn begin_close(&self, timeout: Duration, option: LeaveOption) {
        if self.ports.status.close() {
            // what was called before is done before
            drop(self.command(&self.ports.facade, Close { timeout, option }));
        }
    }
}
