//! Deletes the oldest records of partitions, with one request to each leader.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_records_response::DeleteRecordsPartitionResult;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{
    ApiKey, BrokerId, DeleteRecordsRequest, ListOffsetsRequest, TopicName,
};
use kafka_protocol::protocol::VersionRange;
use kafka_types::{ErrorCode, Peer, TopicPartition};
use metadata_actor::admin::{ClusterClient, Connection, PinnedTopic, RequestError, text};
use tokio::time::Instant;

/// Bounds how much newer than the call a deleted record can be. It allows for silent bootstrap
/// servers and distant brokers.
const END_LIMIT: Duration = Duration::from_secs(10);
/// Later versions only add other kinds of offsets.
const LIST_OFFSETS: VersionRange = VersionRange { min: 1, max: 6 };
/// The timestamp that selects the high watermark.
const LATEST: i64 = -1;
/// The replica id of a client.
const CLIENT: BrokerId = BrokerId(-1);

/// Where a partition starts after [`delete_records`](super::Admin::delete_records). An `i64`
/// converts to `Offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DeleteBefore {
    /// The first offset to keep, from 0 to the high watermark.
    Offset(i64),
    /// The high watermark. The call looks up all ends in its first 10 s, and keeps the records that
    /// are written after that lookup. If an end is still unknown by then, it deletes nothing and
    /// fails with [`RequestError::EndUnknown`].
    End,
}

impl From<i64> for DeleteBefore {
    fn from(offset: i64) -> Self {
        Self::Offset(offset)
    }
}

/// The partitions of each topic, as the caller has listed them.
pub(super) type OffsetsByTopic = BTreeMap<Arc<str>, Vec<(i32, DeleteBefore)>>;

/// Why a call has failed, and for which of its topics, if that is known.
pub(super) struct DeletionError {
    pub(super) topic: Option<Arc<str>>,
    pub(super) cause: RequestError,
}

impl DeletionError {
    fn of_topic(topic: &str, cause: RequestError) -> Self {
        let topic = Some(topic.into());
        Self { topic, cause }
    }

    fn of_partition(name: &TopicPartition, cause: RequestError) -> Self {
        Self::of_topic(name.topic(), cause.in_partition(name.partition()))
    }
}

impl From<RequestError> for DeletionError {
    fn from(cause: RequestError) -> Self {
        Self { topic: None, cause }
    }
}

type DeletionResult<T> = Result<T, DeletionError>;

/// Returns the first offset that each listed partition has after the deletion.
pub(super) async fn delete(
    client: &ClusterClient,
    offsets: &OffsetsByTopic,
) -> DeletionResult<BTreeMap<TopicPartition, i64>> {
    if offsets.is_empty() {
        return Ok(BTreeMap::new());
    }
    let call = DeletionCall::new(client, offsets)?;
    call.resolve_ends().await?;
    call.retry(call.remaining(), async || call.delete_once().await)
        .await
}

/// The progress of one partition, which outlasts an attempt.
struct Deletion {
    name: TopicPartition,
    /// What the caller has passed.
    requested: DeleteBefore,
    /// The first offset to keep; `None` until an `End` has been looked up.
    offset: Cell<Option<i64>>,
    /// The partition's first offset, once its leader has confirmed the deletion.
    start: Cell<Option<i64>>,
}

impl Deletion {
    fn lacks_end(&self) -> bool {
        self.offset.get().is_none()
    }

    fn is_unfinished(&self) -> bool {
        self.start.get().is_none()
    }

    fn error(&self, api: ApiKey, code: ErrorCode) -> DeletionError {
        DeletionError::of_partition(&self.name, RequestError::rejected(api, code))
    }

    fn record_end(&self, result: &ListOffsetsPartitionResponse) -> DeletionResult<()> {
        let code = ErrorCode(result.error_code);
        if code != ErrorCode::NONE {
            return Err(self.error(ApiKey::ListOffsets, code));
        }
        if result.offset >= 0 {
            self.offset.set(Some(result.offset));
        }
        Ok(())
    }

    fn record_start(&self, result: &DeleteRecordsPartitionResult) -> DeletionResult<()> {
        match ErrorCode(result.error_code) {
            ErrorCode::NONE => {
                self.start.set(Some(result.low_watermark));
                Ok(())
            }
            // A new leader's high watermark can be behind its predecessor's until the followers
            // have fetched (KIP-207). The retry keeps the offset, which spares newer records.
            ErrorCode::OFFSET_OUT_OF_RANGE if self.requested == DeleteBefore::End => {
                Err(self.error(ApiKey::DeleteRecords, ErrorCode::OFFSET_NOT_AVAILABLE))
            }
            code => Err(self.error(ApiKey::DeleteRecords, code)),
        }
    }
}

/// A topic of a call, with its listed partitions by index.
struct TopicDeletions<'a> {
    pinned: PinnedTopic<'a>,
    partitions: BTreeMap<i32, Deletion>,
}

/// The partitions for one request to a leader, by topic and index.
struct LeaderPartitions<'a> {
    /// `None` for the partitions that have no leader.
    leader: Option<Peer>,
    topics: BTreeMap<&'a str, BTreeMap<i32, &'a Deletion>>,
}

impl LeaderPartitions<'_> {
    fn leader(&self) -> DeletionResult<Peer> {
        if let Some(leader) = &self.leader {
            return Ok(leader.clone());
        }
        let api = ApiKey::DeleteRecords;
        let code = ErrorCode::LEADER_NOT_AVAILABLE;
        match self.topics.values().flat_map(BTreeMap::values).next() {
            Some(deletion) => Err(deletion.error(api, code)),
            None => Err(RequestError::rejected(api, code).into()),
        }
    }

    fn get(&self, topic: &str, index: i32) -> Option<&Deletion> {
        self.topics.get(topic)?.get(&index).copied()
    }
}

/// The state of one call.
struct DeletionCall<'a> {
    client: &'a ClusterClient,
    topics: BTreeMap<&'a str, TopicDeletions<'a>>,
    began: Instant,
}

impl<'a> DeletionCall<'a> {
    fn new(client: &'a ClusterClient, offsets: &'a OffsetsByTopic) -> DeletionResult<Self> {
        let mut topics = BTreeMap::new();
        for (topic, offsets) in offsets {
            let deletions = TopicDeletions {
                pinned: PinnedTopic::new(topic),
                partitions: validate(topic, offsets)?,
            };
            topics.insert(&**topic, deletions);
        }
        Ok(Self {
            client,
            topics,
            began: Instant::now(),
        })
    }

    fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.topics
            .values()
            .flat_map(|topic| topic.partitions.values())
    }

    /// The rest of `default.api.timeout.ms`.
    fn remaining(&self) -> Duration {
        self.client
            .api_timeout()
            .saturating_sub(self.began.elapsed())
    }

    /// Retries for at most `limit`. A failure that concerns no single topic, such as a timeout, is
    /// reported for the first unfinished one.
    async fn retry<T>(
        &self,
        limit: Duration,
        attempt: impl AsyncFn() -> DeletionResult<T>,
    ) -> DeletionResult<T> {
        let mut failed_topic = None;
        let attempt = async || match attempt().await {
            Ok(value) => Ok(value),
            Err(error) => {
                failed_topic = error.topic;
                Err(error.cause)
            }
        };
        let cause = match self.client.retry_for(limit, attempt).await {
            Ok(value) => return Ok(value),
            Err(cause) => cause,
        };
        let unfinished = self.deletions().find(|it| it.is_unfinished());
        let topic = failed_topic.or(unfinished.map(|it| it.name.shared_topic()));
        Err(DeletionError { topic, cause })
    }

    /// Finds the offset of each `End`. Kafka could do that itself, but a request that is retried
    /// or arrives late would then delete newer records.
    async fn resolve_ends(&self) -> DeletionResult<()> {
        if !self.deletions().any(Deletion::lacks_end) {
            return Ok(());
        }
        let limit = END_LIMIT.min(self.client.api_timeout());
        let Err(error) = self.retry(limit, async || self.look_up_once().await).await else {
            return Ok(());
        };
        let has_timed_out = error.cause.is_retriable() && self.began.elapsed() >= limit;
        if !has_timed_out {
            return Err(error);
        }
        // The message quotes the last failure, so it names a partition of the same topic if it can.
        let unknown = || self.deletions().filter(|it| it.lacks_end());
        let in_failed_topic = unknown().find(|it| Some(it.name.topic()) == error.topic.as_deref());
        let Some(Deletion { name, .. }) = in_failed_topic.or_else(|| unknown().next()) else {
            return Err(error);
        };
        let cause = error.cause.into_end_unknown(name.partition(), limit);
        Err(DeletionError::of_topic(name.topic(), cause))
    }

    /// One attempt to look up the ends that are still unknown.
    async fn look_up_once(&self) -> DeletionResult<()> {
        let groups = self.group_by_leader(Deletion::lacks_end).await?;
        worst(join_all(groups.iter().map(|group| self.look_up_at(group))).await)?;
        match self.deletions().find(|it| it.lacks_end()) {
            Some(omitted) => {
                Err(omitted.error(ApiKey::ListOffsets, ErrorCode::OFFSET_NOT_AVAILABLE))
            }
            None => Ok(()),
        }
    }

    /// One attempt to delete the records of the unfinished partitions.
    async fn delete_once(&self) -> DeletionResult<BTreeMap<TopicPartition, i64>> {
        let groups = self.group_by_leader(Deletion::is_unfinished).await?;
        worst(join_all(groups.iter().map(|group| self.delete_at(group))).await)?;
        let mut starts = BTreeMap::new();
        for deletion in self.deletions() {
            let Some(start) = deletion.start.get() else {
                // The leader's response has omitted the partition.
                return Err(deletion.error(ApiKey::DeleteRecords, ErrorCode::UNKNOWN_SERVER_ERROR));
            };
            starts.insert(deletion.name.clone(), start);
        }
        Ok(starts)
    }

    /// Looks up the leaders, and groups the wanted partitions by them. A listed partition that
    /// does not exist fails the attempt before anything is deleted.
    async fn group_by_leader(
        &self,
        is_wanted: fn(&Deletion) -> bool,
    ) -> DeletionResult<Vec<LeaderPartitions<'_>>> {
        let names = Vec::from_iter(self.topics.keys().copied());
        let metadata = self.client.metadata(&names, false).await?;
        let mut groups = BTreeMap::new();
        for (&name, topic) in &self.topics {
            let leaders = topic.pinned.leaders(&metadata);
            let leaders = leaders.map_err(|cause| DeletionError::of_topic(name, cause))?;
            for (&index, deletion) in &topic.partitions {
                let Some(leader) = leaders.get(&index) else {
                    let code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                    return Err(deletion.error(ApiKey::DeleteRecords, code));
                };
                if !is_wanted(deletion) {
                    continue;
                }
                let node = leader.as_ref().and_then(|peer| peer.node);
                let group = groups.entry(node).or_insert_with(|| LeaderPartitions {
                    leader: leader.clone(),
                    topics: BTreeMap::new(),
                });
                group
                    .topics
                    .entry(name)
                    .or_default()
                    .insert(index, deletion);
            }
        }
        Ok(groups.into_values().collect())
    }

    /// Fails if the leader knows another topic by one of the group's names, or none.
    async fn confirm_topics(
        &self,
        leader: &Connection,
        group: &LeaderPartitions<'_>,
    ) -> DeletionResult<()> {
        let names = Vec::from_iter(group.topics.keys().copied());
        let metadata = self.client.metadata_from(leader, &names, false).await?;
        for name in names {
            let confirmed = self.topics[name].pinned.confirm(&metadata);
            confirmed.map_err(|cause| DeletionError::of_topic(name, cause))?;
        }
        Ok(())
    }

    async fn look_up_at(&self, group: &LeaderPartitions<'_>) -> DeletionResult<()> {
        let leader = self.client.connect(group.leader()?).await?;
        // A leader that has yet to learn of a recreation would return the end of the deleted topic.
        self.confirm_topics(&leader, group).await?;
        let mut request = ListOffsetsRequest::default().with_replica_id(CLIENT);
        for (name, deletions) in &group.topics {
            let partitions = deletions.keys().map(|&index| {
                ListOffsetsPartition::default()
                    .with_partition_index(index)
                    .with_timestamp(LATEST)
            });
            let topic = ListOffsetsTopic::default()
                .with_name(TopicName(text(name)?))
                .with_partitions(partitions.collect());
            request.topics.push(topic);
        }
        let version = leader.version(ApiKey::ListOffsets, LIST_OFFSETS)?;
        let mut results = Vec::new();
        for topic in leader.call_version(version, request).await?.topics {
            for result in &topic.partitions {
                if let Some(deletion) = group.get(&topic.name, result.partition_index) {
                    results.push(deletion.record_end(result));
                }
            }
        }
        worst(results)
    }

    async fn delete_at(&self, group: &LeaderPartitions<'_>) -> DeletionResult<()> {
        let leader = self.client.connect_for_deletion(group.leader()?).await?;
        // A topic may have been recreated while the connection was being opened.
        self.confirm_topics(&leader, group).await?;
        // The leader waits this long for its followers. Its report of a slow one must arrive while
        // the client still waits.
        let remaining_ms = self.remaining().as_millis().try_into().unwrap_or(i32::MAX);
        let timeout_ms = leader.timeout_ms().min(remaining_ms) / 4 * 3;
        let mut request = DeleteRecordsRequest::default().with_timeout_ms(timeout_ms);
        for (name, deletions) in &group.topics {
            let mut topic = DeleteRecordsTopic::default().with_name(TopicName(text(name)?));
            for (&index, deletion) in deletions {
                let Some(offset) = deletion.offset.get() else {
                    return Err(
                        deletion.error(ApiKey::ListOffsets, ErrorCode::OFFSET_NOT_AVAILABLE)
                    );
                };
                let partition = DeleteRecordsPartition::default()
                    .with_partition_index(index)
                    .with_offset(offset);
                topic.partitions.push(partition);
            }
            request.topics.push(topic);
        }
        let mut results = Vec::new();
        for topic in leader.call(request).await?.topics {
            for result in &topic.partitions {
                if let Some(deletion) = group.get(&topic.name, result.partition_index) {
                    results.push(deletion.record_start(result));
                }
            }
        }
        worst(results)
    }
}

fn validate(
    topic: &Arc<str>,
    offsets: &[(i32, DeleteBefore)],
) -> DeletionResult<BTreeMap<i32, Deletion>> {
    let mut deletions = BTreeMap::new();
    for &(index, requested) in offsets {
        let name = TopicPartition::new(Arc::clone(topic), index);
        let offset = match requested {
            // Kafka deletes everything for -1, which is also a common placeholder for an unknown
            // offset.
            DeleteBefore::Offset(..0) => {
                return Err(DeletionError::of_partition(
                    &name,
                    RequestError::NegativeOffset,
                ));
            }
            DeleteBefore::Offset(offset) => Some(offset),
            DeleteBefore::End => None,
        };
        if deletions.contains_key(&index) {
            return Err(DeletionError::of_partition(
                &name,
                RequestError::DuplicatePartition,
            ));
        }
        let deletion = Deletion {
            name,
            requested,
            offset: Cell::new(offset),
            start: Cell::new(None),
        };
        deletions.insert(index, deletion);
    }
    Ok(deletions)
}

/// Returns the first final error, or else the first retriable one.
fn worst(results: Vec<DeletionResult<()>>) -> DeletionResult<()> {
    let errors = results.into_iter().filter_map(Result::err);
    match errors.min_by_key(|error| error.cause.is_retriable()) {
        Some(error) => Err(error),
        None => Ok(()),
    }
}
