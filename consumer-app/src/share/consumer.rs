//! The polling side of a share consumer.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_wire::share::FetchLimits;
use share_actor::messages::ShareCommand;
use share_actor::{Acquisition, Demand, Event, Fetched, Leaders, PartitionReport, Scheduling};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tracing::warn;

use super::downloads::Downloads;
use super::reader::{Outbox, ShareReader};
use super::unreadable::has_wrong_crc;
use super::{
    AcknowledgeType, Acknowledged, CommitResults, Receipt, ShareError, ShareRecord, ShareRecords,
    Unconfirmed,
};
use crate::config::{ShareAcknowledgementMode, ShareAcquireMode};
use crate::reader::ReaderOptions;
use crate::records::HeldToken;
use crate::status::Inputs;
use crate::topic_name::check_subscribed_name;
use crate::{Consumer, ConsumerHandle, Error, Result, TopicPartition};

/// Keeps a deadline from overflowing.
const LONGEST_POLL: Duration = Duration::from_secs(u32::MAX as u64);

type Callback = Box<dyn FnMut(&Acknowledged) + Send + Sync>;

/// A member of a [share group](crate::share), from
/// [`ConsumerBuilder::build_share`](crate::ConsumerBuilder::build_share).
///
/// It acquires records only while a [`poll`](Self::poll) waits. Dropping it starts to
/// [`close`](Self::close) in the background.
#[non_exhaustive]
pub struct ShareConsumer {
    /// Owns the actors. Its buffer has no partitions.
    base: Consumer,
    events: UnboundedReceiver<Event>,
    /// The number of [`Event::Fetched`] so far.
    received: u64,
    /// The number of [`Event::NewPartitions`] so far.
    gains: u64,
    /// That number at the latest [`Self::take_new_partitions`]; `None` before the first.
    considered_gains: Option<u64>,
    round_trip: Option<Duration>,
    leaders: Option<Leaders>,
    reader: ShareReader,
    outbox: Outbox,
    /// Reported once the acquired records are delivered.
    failure: Option<ShareError>,
    results: CommitResults,
    /// The first failure since the last poll began or a commit returned.
    unconfirmed: Option<Unconfirmed>,
    callback: Option<Callback>,
    /// In implicit mode, until the warning about held records has been logged.
    held: Option<HeldToken>,
    /// In `record_limit` mode, until the warning about repeated downloads has been logged.
    downloads: Option<Downloads>,
}

impl ShareConsumer {
    pub(crate) fn new(base: Consumer, events: UnboundedReceiver<Event>) -> Self {
        let is_implicit =
            base.config().share_acknowledgement_mode() == ShareAcknowledgementMode::Implicit;
        let splits_batches = base.config().share_acquire_mode() == ShareAcquireMode::RecordLimit;
        Self {
            reader: ShareReader::new(
                ReaderOptions::new(base.config()).decode,
                base.ports.memory.clone(),
            ),
            base,
            events,
            received: 0,
            gains: 0,
            considered_gains: None,
            round_trip: None,
            leaders: None,
            outbox: Outbox {
                implicit: is_implicit.then(Default::default),
                ..Outbox::default()
            },
            failure: None,
            results: CommitResults::default(),
            unconfirmed: None,
            callback: None,
            held: is_implicit.then(HeldToken::default),
            downloads: splits_batches.then(Downloads::default),
        }
    }

    /// A handle for [`metrics`](ConsumerHandle::metrics), [`health`](ConsumerHandle::health), the
    /// inspector, the [`assignment`](ConsumerHandle::assignment) and cluster queries. Its methods
    /// to subscribe, assign, seek, pause and commit fail.
    ///
    /// ```
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// let handle = consumer.handle();
    /// if let Some(share) = handle.metrics().await?.share {
    ///     println!("{} locks held, {} records accepted", share.locks_held, share.accepted);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn handle(&self) -> ConsumerHandle {
        self.base.handle()
    }

    /// Replaces the subscription and joins the group in the background. An empty list leaves the
    /// group. Delivered records can still be acknowledged.
    ///
    /// ```
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// consumer.subscribe(["uploads"]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::BlankTopic`], [`Error::InvalidTopicName`], [`Error::Closed`].
    pub async fn subscribe(&mut self, topics: impl IntoIterator<Item: AsRef<str>>) -> Result<()> {
        let topics: BTreeSet<Arc<str>> = topics
            .into_iter()
            .map(|topic| topic.as_ref().into())
            .collect();
        for topic in &topics {
            check_subscribed_name(topic)?;
        }
        self.check_open()?;
        if topics.is_empty() {
            self.stop_reading();
            return self.base.unsubscribe().await;
        }
        let inputs = Arc::new(Inputs::names(topics.clone()));
        self.base.ports.status.subscribe(inputs, || {
            self.base.send_to_share(ShareCommand::Subscribe(topics))
        })
    }

    /// Sends the pending acknowledgements, then acquires up to `max.poll.records` records, waiting
    /// up to `timeout` for the first. In implicit mode, **starting a poll accepts the records of
    /// the previous one**.
    ///
    /// It returns everything that it acquires, so it may wait up to 500 ms longer for a response in
    /// flight. With `share.acquire.mode=batch_optimized`, and on Kafka 4.1, the broker rounds the
    /// count up to whole batches.
    ///
    /// This method is cancel-safe: the next poll returns what a dropped one has acquired. It works
    /// on any runtime.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// // In implicit mode, the next poll accepts these records.
    /// for record in &consumer.poll(Duration::from_secs(1)).await? {
    ///     println!("delivery {}: {:?}", record.delivery_count(), record.value());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Failed`] and [`Error::NothingAssigned`] as for
    /// [`Consumer::poll`]. The consumer keeps retrying after [`Error::Share`] and
    /// [`Error::Unreachable`]; a retriable cause is reported only if it lasts for about
    /// `default.api.timeout.ms`. Failed acknowledgements do not fail a poll; see
    /// [`commit`](Self::commit).
    pub async fn poll(&mut self, timeout: Duration) -> Result<ShareRecords> {
        let mode = self.base.config().share_acquire_mode();
        self.acquire(usize::MAX, mode, Scheduling::Rounds, timeout)
            .await
    }

    /// Like [`poll`](Self::poll), for at most `count` records, such as the number of idle workers.
    /// If a broker acquires more, the rest waits for the next poll.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer, idle_workers: usize) -> consumer_app::Result<()> {
    /// let records = consumer.poll_at_most(idle_workers, Duration::from_secs(1)).await?;
    /// assert!(records.len() <= idle_workers);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn poll_at_most(&mut self, count: usize, timeout: Duration) -> Result<ShareRecords> {
        self.acquire(
            count,
            ShareAcquireMode::RecordLimit,
            Scheduling::Rounds,
            timeout,
        )
        .await
    }

    /// Returns at most `count` records. In `BatchOptimized` mode, the rest of their batches waits
    /// for the next calls.
    pub(crate) async fn acquire(
        &mut self,
        count: usize,
        mode: ShareAcquireMode,
        scheduling: Scheduling,
        timeout: Duration,
    ) -> Result<ShareRecords> {
        self.unconfirmed = None;
        self.warn_if_held();
        self.accept_delivered();
        if let Err(error) = self.base.check_pollable(timeout).await {
            self.stop_reading();
            return Err(error);
        }
        let mut now = actor_kit::now();
        let deadline = now + timeout.min(LONGEST_POLL);
        let mut in_poll = self.base.ports.application.enter(now, timeout);
        let mut has_requested = false;
        loop {
            self.receive();
            self.check_open()?;
            let mut records = self.read(count, now);
            let failure = if records.is_empty() {
                self.take_failure()
            } else {
                None
            };
            let is_expired = has_requested && now >= deadline;
            if !records.is_empty() || failure.is_some() || is_expired || self.has_new_partitions() {
                // The gaps between new records wait for the acknowledgements of those records.
                if !has_requested || (records.is_empty() && !self.outbox.ready.is_empty()) {
                    self.flush();
                }
                if let Some(failure) = failure {
                    return Err(failure);
                }
                if !records.is_empty() {
                    records.records.held = self.held.clone();
                }
                return Ok(records);
            }
            let demand = Demand::new(self.limits(count, mode), deadline, self.received)
                .with_scheduling(scheduling)
                .with_considered_gains(self.considered_gains);
            let (done, finished) = oneshot::channel();
            self.base.send_to_share(ShareCommand::Poll(
                take(&mut self.outbox.ready),
                demand,
                done,
            ));
            in_poll.begin_wait();
            finished.await.map_err(|_| self.base.ports.status.gone())?;
            now = actor_kit::now();
            has_requested = true;
            in_poll.end_wait(now);
        }
    }

    fn read(&mut self, count: usize, now: Instant) -> ShareRecords {
        let (records, unreadable) = self.reader.read(count, now, &mut self.outbox);
        for error in unreadable {
            // The backoff leaves the batch to other members, none of which can read a wrong CRC.
            if let ShareError::CorruptBatch { cause, .. } = &error
                && !has_wrong_crc(cause)
            {
                self.base
                    .send_to_share(ShareCommand::Unreadable(error.clone()));
            }
            self.failure = Some(error);
        }
        records
    }

    /// Replaces the set of partitions from which polls acquire nothing.
    pub(crate) fn exclude(&self, partitions: BTreeSet<TopicPartition>) {
        self.base.send_to_share(ShareCommand::Exclude(partitions));
    }

    /// Returns whether the assignment has gained partitions since the previous call. From the first
    /// call on, such a change ends a poll, and no poll acquires records until the next call.
    pub(crate) fn take_new_partitions(&mut self) -> bool {
        self.receive();
        let has_new_partitions = self.has_new_partitions();
        self.considered_gains = Some(self.gains);
        has_new_partitions
    }

    fn has_new_partitions(&self) -> bool {
        self.considered_gains
            .is_some_and(|gains| gains < self.gains)
    }

    /// Gives the partitions to the other members. Acquired records can still be taken, renewed and
    /// acknowledged.
    pub(crate) fn begin_drain(&self) {
        self.base.send_to_share(ShareCommand::BeginDrain);
    }

    /// Returns up to `count` records that are already acquired, and acquires no others.
    pub(crate) fn take_acquired(&mut self, count: usize) -> ShareRecords {
        self.receive();
        self.read(count, actor_kit::now())
    }

    /// Returns acquired records with a chosen delivery count, before those that have arrived
    /// earlier.
    pub(crate) fn take_acquired_if(&mut self, is_chosen: fn(u16) -> bool) -> Option<ShareRecords> {
        self.receive();
        let count = self.reader.promote(is_chosen)?;
        Some(self.read(count, actor_kit::now()))
    }

    /// Whether acquired records are undelivered, or may arrive in a response that its poll did not
    /// wait for.
    pub(crate) async fn expects_records(&mut self) -> bool {
        match self.is_fetching().await {
            Some(is_fetching) => is_fetching || self.has_backlog(),
            None => false,
        }
    }

    /// Whether a ShareFetch awaits its response; `None` if the share actor has stopped.
    pub(crate) async fn is_fetching(&mut self) -> Option<bool> {
        let report = self.base.ports.share_report().await.ok()??;
        Some(report.sessions.values().any(|session| session.is_fetching))
    }

    /// The number of ShareFetch requests so far, unless no partition outside `excluded` has a
    /// session that could send one soon.
    pub(crate) async fn fetch_count(&mut self, excluded: &BTreeSet<TopicPartition>) -> Option<u64> {
        let report = self.base.ports.share_report().await.ok()??;
        let mut sessions = report
            .partitions
            .iter()
            .filter(|found| found.failure.is_none() && !excluded.contains(&found.name))
            .filter_map(|found| report.sessions.get(&found.leader?));
        sessions
            .any(|session| session.failure.is_none() && session.throttle.is_zero())
            .then_some(report.traffic.fetch_requests)
    }

    /// Whether every assigned partition's leader has responded without records or an error.
    pub(crate) async fn are_all_leaders_empty(&mut self) -> bool {
        let Ok(Some(report)) = self.base.ports.share_report().await else {
            return false;
        };
        let is_empty = |partition: &PartitionReport| {
            let session = partition.leader.and_then(|node| report.sessions.get(&node));
            partition.failure.is_none() && session.is_some_and(|session| session.is_empty)
        };
        !report.partitions.is_empty() && report.partitions.iter().all(is_empty)
    }

    /// The state of the leaders at the latest response; `None` unless there are several.
    pub(crate) const fn leaders(&self) -> Option<Leaders> {
        self.leaders
    }

    /// Waits for the share actor's next event, such as the records of an open request. It never
    /// completes once the actor has stopped.
    pub(crate) async fn next_event(&mut self) {
        match self.events.recv().await {
            Some(event) => self.apply(event),
            None => std::future::pending().await,
        }
    }

    /// The share actor's latest estimate of the round trip to a broker that has returned records.
    pub(crate) const fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    /// Whether acquired records are undelivered.
    pub(crate) fn has_backlog(&mut self) -> bool {
        self.receive();
        self.reader.has_backlog()
    }

    /// Notes the outcome of a record. The next poll, commit or close sends it; in a slow loop, this
    /// call sends the pending ones about once a second. After [`Renew`](AcknowledgeType::Renew) the
    /// record needs another acknowledgement, and is not returned again. Only the first of the other
    /// types counts.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use consumer_app::share::AcknowledgeType;
    /// # async fn resize(_: &[u8]) -> std::io::Result<()> { Ok(()) }
    ///
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// for record in &consumer.poll(Duration::from_secs(1)).await? {
    ///     let outcome = match record.value() {
    ///         None => AcknowledgeType::Reject,
    ///         Some(image) => match resize(image).await {
    ///             Ok(()) => AcknowledgeType::Accept,
    ///             Err(_) => AcknowledgeType::Release,
    ///         },
    ///     };
    ///     consumer.acknowledge(&record, outcome)?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShareError::ImplicitMode`]. An expired lock is reported by [`commit`](Self::commit).
    #[inline]
    pub fn acknowledge(&mut self, record: &ShareRecord<'_>, kind: AcknowledgeType) -> Result<()> {
        self.push(&record.stretch.acquisition, record.offset(), kind)
    }

    /// Like [`acknowledge`](Self::acknowledge), for a record that another task has processed.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use consumer_app::share::AcknowledgeType;
    ///
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut jobs = tokio::task::JoinSet::new();
    /// for record in &consumer.poll(Duration::from_secs(1)).await? {
    ///     let (receipt, job) = (record.receipt(), record.to_owned());
    ///     jobs.spawn(async move {
    ///         println!("processing {:?}", job.value());
    ///         receipt
    ///     });
    /// }
    /// while let Some(receipt) = jobs.join_next().await {
    ///     consumer.acknowledge_receipt(&receipt?, AcknowledgeType::Accept)?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShareError::ImplicitMode`].
    pub fn acknowledge_receipt(&mut self, receipt: &Receipt, kind: AcknowledgeType) -> Result<()> {
        self.push(&receipt.acquisition, receipt.offset, kind)
    }

    /// Like [`acknowledge_receipt`](Self::acknowledge_receipt) in explicit mode, for a caller that
    /// is about to poll or commit. It sends nothing, because the first of many acknowledgements
    /// would otherwise cost a round trip of its own.
    pub(crate) fn queue_acknowledgement(&mut self, receipt: &Receipt, kind: AcknowledgeType) {
        let offsets = receipt.offset..receipt.offset.saturating_add(1);
        self.outbox
            .ready
            .push(&receipt.acquisition, offsets, Some(kind));
    }

    /// Sends the pending acknowledgements and waits for all results, including those of
    /// acknowledgements that polls have sent since the previous commit. In implicit mode it accepts
    /// the delivered records. Cancel-safe.
    ///
    /// Each request is limited by `request.timeout.ms`. After a retriable error, such as
    /// `COORDINATOR_NOT_AVAILABLE`, an acknowledgement is retried while its lock lasts. A final
    /// failure is logged.
    ///
    /// ```
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// if let Err(failure) = consumer.commit().await?.into_result() {
    ///     eprintln!("records of {} may be redelivered: {}", failure.partition, failure.cause);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Failed`].
    pub async fn commit(&mut self) -> Result<CommitResults> {
        self.accept_delivered();
        let settled = self.flush().await;
        self.receive();
        settled.map_err(|_| self.base.ports.status.gone())?;
        self.unconfirmed = None;
        Ok(take(&mut self.results))
    }

    /// Like [`commit`](Self::commit), without waiting.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use consumer_app::share::AcknowledgeType;
    ///
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// for record in &consumer.poll(Duration::from_secs(1)).await? {
    ///     consumer.acknowledge(&record, AcknowledgeType::Accept)?;
    /// }
    /// consumer.commit_async();
    /// # Ok(()) }
    /// ```
    pub fn commit_async(&mut self) {
        self.accept_delivered();
        self.flush();
        self.receive();
    }

    /// Calls `callback` with the offsets and the result of all acknowledgements. It runs inside
    /// later polls, commits and `close`.
    ///
    /// ```
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// consumer.on_acknowledged(|acknowledged| {
    ///     if let Err(error) = &acknowledged.result {
    ///         eprintln!("{} {:?}: {error}", acknowledged.partition, acknowledged.offsets);
    ///     }
    /// });
    /// # Ok(()) }
    /// ```
    pub fn on_acknowledged(&mut self, callback: impl FnMut(&Acknowledged) + Send + Sync + 'static) {
        self.callback = Some(Box::new(callback));
    }

    /// Sends the explicit acknowledgements, releases all other records and leaves the group, within
    /// `timeout`. In implicit mode it does not accept the last poll's records:
    /// [`commit`](Self::commit) first.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(consumer: &mut consumer_app::ShareConsumer) -> consumer_app::Result<()> {
    /// consumer.commit().await?.into_result()?;
    /// consumer.close(Duration::from_secs(5)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unconfirmed`] if an acknowledgement has failed since the last poll or commit;
    /// [`Error::Closed`] or [`Error::Failed`] if there were acknowledgements to send and the actors
    /// had already stopped. The consumer is closed in any case.
    pub async fn close(&mut self, timeout: Duration) -> Result<()> {
        let has_pending = !self.outbox.ready.is_empty();
        let gone = self.base.ports.status.gone();
        let settled = self.flush();
        self.base.close(timeout).await?;
        self.receive();
        if has_pending && settled.await.is_err() {
            return Err(gone);
        }
        match self.unconfirmed.take() {
            Some(failure) => Err(failure.into()),
            None => Ok(()),
        }
    }

    #[inline]
    fn push(
        &mut self,
        acquisition: &Arc<Acquisition>,
        offset: i64,
        kind: AcknowledgeType,
    ) -> Result<()> {
        if self.outbox.implicit.is_some() {
            return Err(ShareError::ImplicitMode.into());
        }
        self.outbox
            .ready
            .push(acquisition, offset..offset.saturating_add(1), Some(kind));
        if acquisition.take_reminder() {
            self.flush();
        }
        Ok(())
    }

    /// Releases the undelivered records and sends the pending acknowledgements.
    fn stop_reading(&mut self) {
        self.receive();
        self.reader.release_all(&mut self.outbox);
        self.flush();
    }

    fn accept_delivered(&mut self) {
        if let Some(delivered) = &mut self.outbox.implicit {
            self.outbox.ready.append(delivered);
        }
    }

    fn warn_if_held(&mut self) {
        let accepts = self
            .outbox
            .implicit
            .as_ref()
            .is_some_and(|delivered| !delivered.is_empty());
        if accepts && self.held.as_ref().is_some_and(HeldToken::is_held) {
            // Without the token, this warning is not repeated.
            self.held = None;
            warn!(
                "this poll accepts records that the application still holds, which are lost if it stops; drop them first, or set share.acknowledgement.mode=explicit"
            );
        }
    }

    fn count_download(&mut self, fetched: &Fetched) {
        if let Some(downloads) = &mut self.downloads {
            downloads.add(fetched);
        }
        if let Some(downloads) = self.downloads.take_if(|totals| totals.is_excessive()) {
            downloads.warn(self.base.config().group_id());
        }
    }

    /// The result completes when all acknowledgements are settled.
    fn flush(&mut self) -> oneshot::Receiver<()> {
        let (done, settled) = oneshot::channel();
        self.base
            .send_to_share(ShareCommand::Commit(take(&mut self.outbox.ready), done));
        settled
    }

    fn receive(&mut self) {
        while let Ok(event) = self.events.try_recv() {
            self.apply(event);
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Fetched(fetched) => {
                self.received += 1;
                self.count_download(&fetched);
                self.round_trip = fetched.round_trip.or(self.round_trip);
                let state = self
                    .base
                    .ports
                    .shared
                    .unbuffered(&fetched.acquisition.partition);
                self.reader.push(fetched, state);
            }
            Event::Acknowledged(acknowledged) => {
                if let Some(callback) = &mut self.callback {
                    callback(&acknowledged);
                }
                self.unconfirmed = self
                    .unconfirmed
                    .take()
                    .or_else(|| Unconfirmed::of(&acknowledged));
                self.results.add(acknowledged);
            }
            Event::Failed(error) => self.failure = self.failure.take().or(Some(error)),
            Event::Leaders(leaders) => self.leaders = leaders,
            Event::NewPartitions => self.gains += 1,
            _ => {}
        }
    }

    fn take_failure(&mut self) -> Option<Error> {
        self.failure
            .take()
            .map(Error::from)
            .or_else(|| self.base.ports.status.take_failure())
    }

    fn check_open(&self) -> Result<()> {
        let status = &self.base.ports.status;
        if status.is_closed() || status.has_failed() {
            Err(status.gone())
        } else {
            Ok(())
        }
    }

    fn limits(&self, count: usize, mode: ShareAcquireMode) -> FetchLimits {
        let config = self.base.config();
        let memory = &self.base.ports.memory;
        let mut limits = FetchLimits::default();
        limits.max_wait = config.fetch_max_wait();
        limits.min_bytes = config.fetch_min_bytes().unsigned_abs().into();
        // The other half is left for decompression.
        limits.max_bytes = (memory.limit().saturating_sub(memory.kept()) / 2)
            .min(config.fetch_max_bytes().unsigned_abs().into());
        limits.max_records = count.min(config.max_poll_records().unsigned_abs() as usize);
        limits.is_exact = mode == ShareAcquireMode::RecordLimit;
        limits
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.flush();
    }
}

impl std::fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShareConsumer")
            .field("config", self.base.config())
            .finish_non_exhaustive()
    }
}
