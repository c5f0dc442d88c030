//! A decoded Metadata response, the merging of its topics with cached ones, and the mapping of its
//! errors for the application.
//!
//! The merge ignores a stale leader from a lagging broker, for as long as the cached one works.

use std::collections::BTreeMap;
use std::sync::Arc;

use buffer_actor::PartitionError;
use kafka_types::{
    Address, ErrorCode, NodeId, PartitionLeader, Replicas, Topic, TopicMetadata, TopicPartition,
};
use uuid::Uuid;

/// A decoded Metadata response.
#[derive(Debug, Clone, Default)]
pub(crate) struct MetadataView {
    pub(crate) cluster_id: Option<Arc<str>>,
    pub(crate) brokers: Vec<(NodeId, Address)>,
    pub(crate) racks: BTreeMap<NodeId, Arc<str>>,
    pub(crate) topics: Vec<TopicView>,
}

/// A topic of a Metadata response.
#[derive(Debug, Clone)]
pub(crate) struct TopicView {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) error: ErrorCode,
    pub(crate) internal: bool,
    pub(crate) partitions: Vec<PartitionView>,
}

/// A partition of a Metadata response.
#[derive(Debug, Clone)]
pub(crate) struct PartitionView {
    pub(crate) index: i32,
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: i32,
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) in_sync: Vec<NodeId>,
    pub(crate) offline: Vec<NodeId>,
}

/// Merges a topic into its cached entry. A lower leader epoch comes from a lagging broker
/// (KIP-320), and is ignored while the cached leader `is_working`. After a rejection, the cached epoch
/// proves nothing: it may be that of an earlier topic of this name, or of a cluster that has since
/// been restored from a backup.
pub(super) fn merge_topic(
    name: &Arc<str>,
    view: TopicView,
    known: Option<&TopicMetadata>,
    is_working: impl Fn(NodeId) -> bool,
) -> TopicMetadata {
    let same = known.filter(|known| known.topic.id == view.id);
    let topic = same.map_or_else(
        || {
            Arc::new(Topic {
                name: Arc::clone(name),
                id: view.id,
            })
        },
        |known| Arc::clone(&known.topic),
    );
    let count = view
        .partitions
        .iter()
        .filter_map(|partition| usize::try_from(partition.index).ok())
        .max()
        .map_or(0, |highest| highest + 1)
        // The partition count is capped at the number of partitions that the response lists, so
        // that an invalid, huge partition index cannot cause a huge allocation.
        .min(view.partitions.len());
    let leaderless = PartitionLeader {
        node: None,
        epoch: -1,
    };
    let mut partitions = vec![leaderless; count];
    let mut replicas = vec![Vec::new(); count];
    for partition in view.partitions {
        let Ok(index) = usize::try_from(partition.index) else {
            continue;
        };
        let (Some(slot), Some(copies)) = (partitions.get_mut(index), replicas.get_mut(index))
        else {
            continue;
        };
        let former = same.and_then(|known| {
            Some((
                known.partitions.get(index)?,
                known.replicas.of(partition.index),
            ))
        });
        match former {
            Some((former, replicas))
                if former.node.is_some_and(&is_working)
                    // The cached leader is kept only if the response has an older leader epoch. An
                    // unknown epoch (-1) does not count as older.
                    && (0..former.epoch).contains(&partition.leader_epoch) =>
            {
                *slot = *former;
                *copies = replicas.to_vec();
            }
            _ => {
                *slot = PartitionLeader {
                    node: partition.leader,
                    epoch: partition.leader_epoch,
                };
                *copies = partition.replicas;
            }
        }
    }
    let replicas: Replicas = replicas.into_iter().collect();
    let unmoved = same.filter(|known| *known.replicas == replicas);
    TopicMetadata {
        topic,
        partitions,
        replicas: unmoved.map_or_else(|| Arc::new(replicas), |known| Arc::clone(&known.replicas)),
        internal: view.internal,
    }
}

/// Converts a Metadata error code to the application's error, if the code says that the topic or
/// partition is unknown, unauthorized or invalid. Returns `None` for other codes, which may be
/// transient.
pub(super) fn missing_error(name: &TopicPartition, code: ErrorCode) -> Option<PartitionError> {
    let partition = name.clone();
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => {
            Some(PartitionError::UnknownPartition { partition })
        }
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            Some(PartitionError::TopicAuthorizationFailed { partition })
        }
        ErrorCode::INVALID_TOPIC_EXCEPTION => Some(PartitionError::InvalidTopic { partition }),
        _ => None,
    }
}

/// Converts the error code of a ListOffsets or OffsetForLeaderEpoch response to an error for
/// `poll`. Returns `None` if a retry may succeed.
pub(super) fn lookup_error(name: &TopicPartition, code: ErrorCode) -> Option<PartitionError> {
    let partition = name.clone();
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            Some(PartitionError::TopicAuthorizationFailed { partition })
        }
        ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT | ErrorCode::UNSUPPORTED_VERSION => {
            Some(PartitionError::LookupRefused {
                partition,
                error_code: code.0,
            })
        }
        _ => None,
    }
}
