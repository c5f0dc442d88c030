//! Deletes the oldest records of a topic's partitions, with one request to each leader.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    ApiKey, BrokerId, DeleteRecordsRequest, ListOffsetsRequest, TopicName,
};
use kafka_protocol::protocol::VersionRange;
use kafka_types::{ErrorCode, Peer};
use metadata_actor::admin::{ClusterClient, PinnedTopic, RequestError, text};
use tokio::time::Instant;

use super::Outcome;

/// Bounds how much newer than the call a deleted record can be. It allows for silent bootstrap servers and distant brokers.
const END_LIMIT: Duration = Duration::from_secs(10);
/// Later versions only add other kinds of offsets.
const LIST_OFFSETS: VersionRange = VersionRange { min: 1, max: 6 };
/// The timestamp that selects the high watermark.
const LATEST: i64 = -1;
/// The replica id of a client.
const CLIENT: BrokerId = BrokerId(-1);

/// Where a partition starts after [`delete_records`](super::Admin::delete_records). An `i64` converts to `Offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DeleteBefore {
    /// The first offset to keep, from 0 to the high watermark.
    Offset(i64),
    /// The high watermark. The call looks up all ends in its first 10 s, and keeps the records that are written after that
    /// lookup. If an end is still unknown by then, it deletes nothing and fails with [`RequestError::EndUnknown`].
    End,
}

impl From<i64> for DeleteBefore {
    fn from(offset: i64) -> Self {
        Self::Offset(offset)
    }
}

/// The progress of one partition, which outlasts an attempt.
struct Deletion {
    before: Cell<DeleteBefore>,
    /// What the caller has passed. An `End` in `before` is replaced by its offset.
    requested: DeleteBefore,
    /// The partition's first offset, once its leader has confirmed the deletion.
    start: Cell<Option<i64>>,
}

/// The unfinished partitions of one leader.
type Pending<'a> = BTreeMap<i32, &'a Deletion>;

pub(super) async fn delete(
    client: &ClusterClient,
    topic: &str,
    offsets: Vec<(i32, DeleteBefore)>,
) -> Outcome<BTreeMap<i32, i64>> {
    let deletions = validate(offsets)?;
    let (name, topic) = (TopicName(text(topic)?), PinnedTopic::new(topic));
    let began = Instant::now();
    resolve_ends(client, &topic, &name, &deletions).await?;
    let attempt = async || {
        let leaders = client.leaders(&topic).await?;
        let requests = by_leader(&deletions, &leaders)?
            .map(|(leader, pending)| delete_at(client, leader, &topic, &name, pending, began));
        worst(join_all(requests).await)?;
        let starts = deletions.iter().map(|(&index, deletion)| {
            let omitted = || rejected(index, ErrorCode::UNKNOWN_SERVER_ERROR);
            Ok((index, deletion.start.get().ok_or_else(omitted)?))
        });
        starts.collect()
    };
    let remaining = client.api_timeout().saturating_sub(began.elapsed());
    client.retry_for(remaining, attempt).await
}

/// Replaces each `End` with an offset. Kafka could do that itself, but a request that is retried or arrives late would then
/// delete newer records.
async fn resolve_ends(
    client: &ClusterClient,
    topic: &PinnedTopic<'_>,
    name: &TopicName,
    deletions: &BTreeMap<i32, Deletion>,
) -> Outcome<()> {
    let first_unknown = || {
        let unknown = deletions
            .iter()
            .find(|(_, it)| it.before.get() == DeleteBefore::End);
        unknown.map(|(&index, _)| index)
    };
    if first_unknown().is_none() {
        return Ok(());
    }
    let attempt = async || {
        let leaders = client.leaders(topic).await?;
        let lookups = by_leader(deletions, &leaders)?
            .map(|(leader, pending)| look_up_ends(client, leader, topic, name, pending));
        worst(join_all(lookups).await)?;
        first_unknown().map_or(Ok(()), |index| {
            Err(rejected(index, ErrorCode::OFFSET_NOT_AVAILABLE))
        })
    };
    let (began, limit) = (Instant::now(), END_LIMIT.min(client.api_timeout()));
    match (client.retry_for(limit, attempt).await, first_unknown()) {
        (Err(error), Some(index)) if error.is_retriable() && began.elapsed() >= limit => {
            Err(error.into_end_unknown(index, limit))
        }
        (result, _) => result,
    }
}

fn validate(offsets: Vec<(i32, DeleteBefore)>) -> Outcome<BTreeMap<i32, Deletion>> {
    let mut deletions = BTreeMap::new();
    for (index, before) in offsets {
        // Kafka deletes everything for -1, which is also a common placeholder for an unknown offset.
        if matches!(before, DeleteBefore::Offset(..0)) {
            return Err(RequestError::NegativeOffset.in_partition(index));
        }
        let deletion = Deletion {
            before: Cell::new(before),
            requested: before,
            start: Cell::new(None),
        };
        if deletions.insert(index, deletion).is_some() {
            return Err(RequestError::DuplicatePartition.in_partition(index));
        }
    }
    Ok(deletions)
}

/// Groups the unfinished partitions. One that does not exist fails the attempt before anything is deleted.
fn by_leader<'a>(
    deletions: &'a BTreeMap<i32, Deletion>,
    leaders: &'a BTreeMap<i32, Option<Peer>>,
) -> Outcome<impl Iterator<Item = (Option<&'a Peer>, Pending<'a>)>> {
    let mut groups = BTreeMap::new();
    for (&index, deletion) in deletions.iter().filter(|(_, it)| it.start.get().is_none()) {
        let missing = || rejected(index, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        let leader = leaders.get(&index).ok_or_else(missing)?.as_ref();
        let group = groups.entry(leader.and_then(|peer| peer.node));
        let (_, pending) = group.or_insert_with(|| (leader, Pending::new()));
        pending.insert(index, deletion);
    }
    Ok(groups.into_values())
}

async fn delete_at(
    client: &ClusterClient,
    leader: Option<&Peer>,
    pinned: &PinnedTopic<'_>,
    topic: &TopicName,
    pending: Pending<'_>,
    began: Instant,
) -> Outcome<()> {
    let Some(leader) = leader else {
        return leaderless(&pending);
    };
    let leader = client.connect_for_deletion(leader.clone()).await?;
    // The topic may have been recreated while the connection was being opened.
    client.confirm_topic(&leader, pinned).await?;
    let partitions = pending
        .iter()
        .map(|(&index, deletion)| match deletion.before.get() {
            DeleteBefore::Offset(offset) => Ok(DeleteRecordsPartition::default()
                .with_partition_index(index)
                .with_offset(offset)),
            DeleteBefore::End => Err(rejected(index, ErrorCode::OFFSET_NOT_AVAILABLE)),
        });
    let entry = DeleteRecordsTopic::default()
        .with_name(topic.clone())
        .with_partitions(partitions.collect::<Outcome<_>>()?);
    // The leader waits this long for its followers. Its report of a slow one must arrive while the client still waits.
    let remaining = client.api_timeout().saturating_sub(began.elapsed());
    let remaining_ms = remaining.as_millis().try_into().unwrap_or(i32::MAX);
    let timeout_ms = leader.timeout_ms().min(remaining_ms) / 4 * 3;
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![entry])
        .with_timeout_ms(timeout_ms);
    let api = ApiKey::DeleteRecords;
    let results = RequestError::only(api, leader.call(request).await?.topics)?;
    worst(results.partitions.iter().map(|result| {
        let deletion = pending.get(&result.partition_index);
        let is_end = deletion.is_some_and(|it| it.requested == DeleteBefore::End);
        if is_end && ErrorCode(result.error_code) == ErrorCode::OFFSET_OUT_OF_RANGE {
            // A new leader's high watermark can be behind its predecessor's until the followers
            // have fetched (KIP-207). The retry keeps the offset, which spares newer records.
            return Err(rejected(
                result.partition_index,
                ErrorCode::OFFSET_NOT_AVAILABLE,
            ));
        }
        check(api, result.partition_index, result.error_code)?;
        if let Some(deletion) = deletion {
            deletion.start.set(Some(result.low_watermark));
        }
        Ok(())
    }))
}

async fn look_up_ends(
    client: &ClusterClient,
    leader: Option<&Peer>,
    pinned: &PinnedTopic<'_>,
    topic: &TopicName,
    mut unknown: Pending<'_>,
) -> Outcome<()> {
    unknown.retain(|_, deletion| deletion.before.get() == DeleteBefore::End);
    if unknown.is_empty() {
        return Ok(());
    }
    let Some(leader) = leader else {
        return leaderless(&unknown);
    };
    let leader = client.connect(leader.clone()).await?;
    // A leader that has yet to learn of a recreation would return the end of the deleted topic.
    client.confirm_topic(&leader, pinned).await?;
    let partitions = unknown.keys().map(|&index| {
        ListOffsetsPartition::default()
            .with_partition_index(index)
            .with_timestamp(LATEST)
    });
    let entry = ListOffsetsTopic::default()
        .with_name(topic.clone())
        .with_partitions(partitions.collect());
    let request = ListOffsetsRequest::default()
        .with_replica_id(CLIENT)
        .with_topics(vec![entry]);
    let api = ApiKey::ListOffsets;
    let version = leader.version(api, LIST_OFFSETS)?;
    let results = RequestError::only(api, leader.call_version(version, request).await?.topics)?;
    worst(results.partitions.iter().map(|result| {
        check(api, result.partition_index, result.error_code)?;
        if let (Some(deletion), 0..) = (unknown.get(&result.partition_index), result.offset) {
            deletion.before.set(DeleteBefore::Offset(result.offset));
        }
        Ok(())
    }))
}

fn leaderless(pending: &Pending<'_>) -> Outcome<()> {
    pending
        .keys()
        .try_for_each(|&index| Err(rejected(index, ErrorCode::LEADER_NOT_AVAILABLE)))
}

/// Consumes all results, and returns the first final error, or else the first retriable one.
fn worst(results: impl IntoIterator<Item = Outcome<()>>) -> Outcome<()> {
    let errors = results.into_iter().filter_map(Result::err);
    errors
        .min_by_key(RequestError::is_retriable)
        .map_or(Ok(()), Err)
}

fn check(api: ApiKey, partition: i32, code: i16) -> Outcome<()> {
    RequestError::check(api, code, None).map_err(|error| error.in_partition(partition))
}

fn rejected(partition: i32, code: ErrorCode) -> RequestError {
    RequestError::rejected(ApiKey::DeleteRecords, code).in_partition(partition)
}
