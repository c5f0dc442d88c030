//! Decodes a Fetch response into an [`Answer`] for the machine. Of the records, it reads only the
//! batch headers.

use std::time::Duration;

use actor_kit::Spare;
use buffer_actor::machine::TruncatedBatch;
use buffer_actor::{EpochEnd, Fetched, FetchedRecords, Flaw, PartitionId};
use bytes::Bytes;
use kafka_types::{Address, ErrorCode, NodeId};
use kafka_wire::Malformed;
use kafka_wire::fetch::{FetchDecoder, FetchResponse, Partition};
use metadata_actor::messages::NewLeader;
use record_batch::AbortedTransaction;

use crate::fetch_session::FetchSession;
use crate::machine::{Answer, AnswerPartition};

/// How many partitions beyond the requested number are decoded from a Fetch response. Only a faulty
/// broker returns extra partitions; decoding a few lets the fetch session detect them and reject
/// the response.
const SLACK: usize = 16;

/// Decodes a response whose correlation id has been removed. The records remain slices of `body`.
/// Large truncated batches are appended to `truncated`.
pub(crate) fn decode(
    decoder: &mut FetchDecoder,
    version: i16,
    body: &Bytes,
    session: &FetchSession,
    spare: &mut Spare<AnswerPartition<FetchedRecords>>,
    truncated: &mut Vec<TruncatedBatch>,
) -> Result<Answer<FetchedRecords>, Malformed> {
    let response = decoder.decode(version, body, session.len() + SLACK)?;
    let mut partitions = spare.take(response.partition_count());
    let mut leaders = Vec::new();
    for topic in response.topics() {
        let known = session.topic(topic.key());
        for part in topic.partitions() {
            let partition = known.and_then(|known| known.get(&part.partition)).copied();
            let requested_offset = partition.and_then(|partition| session.asked_offset(partition));
            leaders.extend(partition.and_then(|partition| new_leader(response, &part, partition)));
            partitions.push(AnswerPartition {
                partition,
                error_code: part.error_code.0,
                high_watermark: part.high_watermark,
                last_stable_offset: part.last_stable_offset,
                log_start_offset: part.log_start_offset,
                preferred_replica: part.preferred_read_replica.map(NodeId),
                diverging: part.diverging_epoch.map(|end| EpochEnd {
                    leader_epoch: end.epoch,
                    offset: end.end_offset,
                }),
                fetched: match (partition, requested_offset) {
                    (Some(id), Some(offset)) => fetched(&part, id, offset, truncated),
                    _ => None,
                },
            });
        }
    }
    Ok(Answer {
        error_code: response.error_code.0,
        session_id: response.session_id,
        throttle: Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0)),
        partitions,
        leaders,
    })
}

/// Returns the new leader that a Fetch response names for a partition with a leader error, with
/// that leader's address if the response includes it (KIP-951).
fn new_leader(
    response: FetchResponse<'_>,
    part: &Partition<'_>,
    partition: PartitionId,
) -> Option<NewLeader> {
    let leader_errors = [
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::FENCED_LEADER_EPOCH,
    ];
    let leader = part.current_leader?;
    if !leader_errors.contains(&part.error_code) {
        return None;
    }
    let mut endpoints = response.node_endpoints();
    let endpoint = endpoints.find(|endpoint| endpoint.node_id == leader.leader_id);
    let address = endpoint.and_then(|endpoint| {
        let port = u16::try_from(endpoint.port).ok()?;
        Some(Address::new(endpoint.host, port))
    });
    Some(NewLeader {
        partition,
        node: NodeId(leader.leader_id),
        epoch: leader.leader_epoch,
        address,
    })
}

fn fetched(
    part: &Partition<'_>,
    id: PartitionId,
    offset: i64,
    truncated: &mut Vec<TruncatedBatch>,
) -> Option<Fetched<FetchedRecords>> {
    if part.records_len() == 0 {
        return None;
    }
    let bytes = part.records();
    let scan = record_batch::scan(&bytes, offset);
    if let Some(tail) = scan.tail
        && let Some(size) = tail.needed
        && let Some(batch) = TruncatedBatch::if_large(id, scan.whole_bytes, tail.present, size)
    {
        truncated.push(batch);
    }
    let flaw = if scan.corrupt.is_some() {
        Flaw::Corrupt
    } else if scan.entries == 0 {
        let claimed = scan.tail.and_then(|tail| tail.needed);
        Flaw::NoWholeBatch {
            needed: claimed.unwrap_or(0) as u64,
        }
    } else {
        Flaw::None
    };
    let aborted = part
        .aborted_transactions()
        .map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id,
            first_offset: aborted.first_offset,
        })
        .collect();
    Some(Fetched {
        bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
        next_offset: scan.next_offset,
        leader_epoch: scan.last_leader_epoch,
        largest_batch: u32::try_from(scan.largest_entry).unwrap_or(u32::MAX),
        flaw,
        data: FetchedRecords {
            bytes,
            aborted,
            claim: None,
        },
    })
}
