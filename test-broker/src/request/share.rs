//! ShareFetch and ShareAcknowledge requests in one form, independent of the version.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use super::decoded;
use crate::cluster::PartitionId;
use crate::share::{AcknowledgementBatch, SessionKey, ShareAcquireMode};
use crate::wire::{Malformed, split_share_v2};

/// A ShareAcknowledge, or the same fields of a ShareFetch.
#[derive(Debug)]
pub(crate) struct ShareRequest {
    pub(crate) group: Arc<str>,
    pub(crate) member: Arc<str>,
    pub(crate) epoch: i32,
    pub(crate) renews: bool,
    pub(crate) partitions: Vec<(PartitionId, Vec<AcknowledgementBatch>)>,
}

/// The remaining fields of a ShareFetch.
#[derive(Debug)]
pub(crate) struct ShareFetchOptions {
    pub(crate) max_wait_ms: i32,
    pub(crate) min_bytes: i32,
    pub(crate) max_bytes: i32,
    pub(crate) max_records: i32,
    pub(crate) batch_size: i32,
    pub(crate) mode: ShareAcquireMode,
    pub(crate) forgotten: Vec<PartitionId>,
}

/// `kafka-protocol` has separate types with the same fields for the two requests.
macro_rules! common_fields {
    ($request:ident, $renews:ident) => {{
        let mut partitions = Vec::new();
        for topic in &$request.topics {
            for partition in &topic.partitions {
                let batches = partition.acknowledgement_batches.iter().map(|batch| {
                    let types = &batch.acknowledge_types;
                    AcknowledgementBatch::new(batch.first_offset, batch.last_offset, types)
                });
                let id = (topic.topic_id, partition.partition_index);
                partitions.push((id, batches.collect()));
            }
        }
        ShareRequest {
            group: Arc::from($request.group_id.unwrap_or_default().as_str()),
            member: Arc::from($request.member_id.unwrap_or_default().as_str()),
            epoch: $request.share_session_epoch,
            renews: $renews != 0,
            partitions,
        }
    }};
}

impl ShareRequest {
    pub(super) fn decode_acknowledge(body: Bytes, version: i16) -> Result<Self, Malformed> {
        let (body, [renews]) = split_share_v2(body, version, 1)?;
        let request: ShareAcknowledgeRequest = decoded(body, 1)?;
        Ok(common_fields!(request, renews))
    }

    pub(super) fn decode_fetch(
        body: Bytes,
        version: i16,
    ) -> Result<(Self, ShareFetchOptions), Malformed> {
        let (body, [mode, renews]) = split_share_v2(body, version, 6)?;
        let request: ShareFetchRequest = decoded(body, 1)?;
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| (topic.topic_id, *index))
        });
        let options = ShareFetchOptions {
            max_wait_ms: request.max_wait_ms,
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            max_records: request.max_records,
            batch_size: request.batch_size,
            mode: match mode {
                0 => ShareAcquireMode::BatchOptimized,
                1 => ShareAcquireMode::RecordLimit,
                _ => return Err(Malformed::Undecodable(format!("acquire mode {mode}"))),
            },
            forgotten: forgotten.collect(),
        };
        Ok((common_fields!(request, renews), options))
    }

    pub(crate) fn session(&self, node: i32) -> SessionKey {
        SessionKey {
            group: Arc::clone(&self.group),
            member: Arc::clone(&self.member),
            node,
        }
    }

    pub(crate) fn named(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions.iter().map(|(id, _)| *id)
    }

    pub(crate) fn has_acknowledgements(&self) -> bool {
        self.partitions
            .iter()
            .any(|(_, batches)| !batches.is_empty())
    }
}
