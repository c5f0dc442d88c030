//! The log of received requests, for tests to inspect.

use std::collections::VecDeque;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use record_batch::TopicPartition;

use crate::share::{AcknowledgementBatch, ShareAcquireMode};

/// A request that a node received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestRecord {
    /// The node.
    pub node: i32,
    /// The connection, numbered from 0 across all nodes in accept order.
    pub connection: u64,
    /// The API.
    pub api_key: ApiKey,
    /// The API version.
    pub api_version: i16,
    /// The correlation id.
    pub correlation_id: i32,
    /// `client.id`.
    pub client_id: Option<String>,
    /// The arrival time since broker startup, on tokio's clock.
    pub time: Duration,
    /// The decoded request.
    pub summary: RequestSummary,
}

impl RequestRecord {
    /// The summary, if this is a ShareFetch or ShareAcknowledge.
    pub fn share(&self) -> Option<&ShareSummary> {
        match &self.summary {
            RequestSummary::Share(share) => Some(share),
            _ => None,
        }
    }

    /// The summary, if this is a Fetch.
    pub fn fetch(&self) -> Option<&FetchSummary> {
        match &self.summary {
            RequestSummary::Fetch(fetch) => Some(fetch),
            _ => None,
        }
    }
}

/// The main fields of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestSummary {
    /// Fetch.
    Fetch(FetchSummary),
    /// Produce.
    Produce {
        /// 0, 1, or -1 for all.
        acks: i16,
        /// The partitions and the bytes of records for each.
        partitions: Vec<(TopicPartition, usize)>,
    },
    /// ListOffsets.
    ListOffsets {
        /// 0 read_uncommitted, 1 read_committed.
        isolation_level: i8,
        /// Each partition, its current leader epoch (-1 unchecked) and the requested timestamp.
        partitions: Vec<(TopicPartition, i32, i64)>,
    },
    /// OffsetForLeaderEpoch.
    OffsetForLeaderEpoch {
        /// Each partition, its current leader epoch (-1 unchecked) and the requested epoch.
        partitions: Vec<(TopicPartition, i32, i32)>,
    },
    /// Metadata.
    Metadata {
        /// The requested topic names or ids; `None` for all.
        topics: Option<Vec<String>>,
        /// Whether topics that do not exist may be created.
        allow_auto_topic_creation: bool,
    },
    /// FindCoordinator.
    FindCoordinator {
        /// 0 group, 1 transaction, 2 share group.
        key_type: i8,
        /// The requested groups or transactional ids.
        keys: Vec<String>,
    },
    /// JoinGroup.
    JoinGroup {
        /// The group.
        group: String,
        /// The member id; empty until one is assigned.
        member: String,
        /// `group.instance.id` of a static member (KIP-345).
        instance: Option<String>,
        /// The supported protocols, in order of preference.
        protocols: Vec<String>,
        /// The join reason (KIP-800).
        reason: Option<String>,
    },
    /// SyncGroup.
    SyncGroup {
        /// The group.
        group: String,
        /// The member's id.
        member: String,
        /// The generation.
        generation: i32,
        /// The number of member assignments; 0 unless sent by the leader.
        assigns: usize,
    },
    /// Heartbeat.
    Heartbeat {
        /// The group.
        group: String,
        /// The member's id.
        member: String,
        /// The generation.
        generation: i32,
    },
    /// LeaveGroup.
    LeaveGroup {
        /// The group.
        group: String,
        /// The ids of the members that leave; empty for those named by their instance ids.
        members: Vec<String>,
    },
    /// ConsumerGroupHeartbeat (KIP-848). `None` means unchanged.
    ConsumerGroupHeartbeat {
        /// The group.
        group: String,
        /// The member's id.
        member: String,
        /// The member epoch: 0 joins, -1 leaves, -2 leaves temporarily (static members).
        epoch: i32,
        /// `group.instance.id` of a static member (KIP-345).
        instance: Option<String>,
        /// The subscribed topics.
        topics: Option<Vec<String>>,
        /// The subscribed pattern.
        regex: Option<String>,
        /// The requested assignor.
        assignor: Option<String>,
        /// The owned partitions. An unknown topic id appears as the topic name.
        owned: Option<Vec<TopicPartition>>,
    },
    /// OffsetCommit.
    OffsetCommit {
        /// The group.
        group: String,
        /// The member id; empty for a non-member.
        member: String,
        /// Generation or member epoch; -1 for a non-member.
        generation: i32,
        /// The partitions and their offsets.
        offsets: Vec<(TopicPartition, i64)>,
    },
    /// OffsetFetch.
    OffsetFetch {
        /// The requested groups.
        groups: Vec<String>,
        /// Whether to wait for pending transactional commits (KIP-447).
        require_stable: bool,
    },
    /// ShareGroupHeartbeat (KIP-932).
    #[non_exhaustive]
    ShareGroupHeartbeat {
        /// The group.
        group: String,
        /// The member's id.
        member: String,
        /// The member epoch: 0 joins, -1 leaves.
        epoch: i32,
        /// The subscribed topics; `None` means unchanged.
        topics: Option<Vec<String>>,
    },
    /// ShareFetch or ShareAcknowledge (KIP-932).
    Share(ShareSummary),
    /// InitProducerId.
    #[non_exhaustive]
    InitProducerId {
        /// `transactional.id`; `None` for a producer that is only idempotent.
        transactional_id: Option<String>,
        /// The current producer id; -1 for a new instance (KIP-360).
        producer_id: i64,
        /// The current producer epoch; -1 for a new instance.
        producer_epoch: i16,
        /// `transaction.timeout.ms`.
        timeout_ms: i32,
    },
    /// AddPartitionsToTxn.
    #[non_exhaustive]
    AddPartitionsToTxn {
        /// `transactional.id`.
        transactional_id: String,
        /// The producer id.
        producer_id: i64,
        /// The producer epoch.
        producer_epoch: i16,
        /// The partitions.
        partitions: Vec<TopicPartition>,
    },
    /// AddOffsetsToTxn.
    #[non_exhaustive]
    AddOffsetsToTxn {
        /// `transactional.id`.
        transactional_id: String,
        /// The producer id.
        producer_id: i64,
        /// The producer epoch.
        producer_epoch: i16,
        /// The group.
        group: String,
    },
    /// TxnOffsetCommit.
    #[non_exhaustive]
    TxnOffsetCommit {
        /// `transactional.id`.
        transactional_id: String,
        /// The producer id.
        producer_id: i64,
        /// The producer epoch.
        producer_epoch: i16,
        /// The group.
        group: String,
        /// The member id; empty for a non-member.
        member: String,
        /// Generation or member epoch; -1 for a non-member.
        generation: i32,
        /// The partitions and their offsets.
        offsets: Vec<(TopicPartition, i64)>,
    },
    /// EndTxn.
    #[non_exhaustive]
    EndTxn {
        /// `transactional.id`.
        transactional_id: String,
        /// The producer id.
        producer_id: i64,
        /// The producer epoch.
        producer_epoch: i16,
        /// Whether the transaction commits or aborts.
        commit: bool,
    },
    /// PushTelemetry.
    #[non_exhaustive]
    PushTelemetry {
        /// The id that GetTelemetrySubscriptions assigned to the client.
        client_instance_id: [u8; 16],
        /// Whether this is the last push of a closing client.
        terminating: bool,
        /// The OpenTelemetry `MetricsData`, as sent.
        metrics: Vec<u8>,
    },
    /// Another API.
    Other,
}

/// The main fields of a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchSummary {
    /// The session (KIP-227), 0 for none.
    pub session_id: i32,
    /// 0 creates a session, -1 uses none, positive epochs are incremental.
    pub session_epoch: i32,
    /// The partitions listed in the request, in order, without the rest of its session.
    pub partitions: Vec<FetchPartitionSummary>,
    /// The partitions that leave the session.
    pub forgotten: Vec<TopicPartition>,
    /// `fetch.max.wait.ms`.
    pub max_wait_ms: i32,
    /// `fetch.min.bytes`.
    pub min_bytes: i32,
    /// The response size limit.
    pub max_bytes: i32,
    /// 0 read_uncommitted, 1 read_committed.
    pub isolation_level: i8,
    /// `client.rack`, empty for none.
    pub rack: String,
}

/// A partition listed in a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FetchPartitionSummary {
    /// The partition. An unknown topic id appears as the topic name.
    pub partition: TopicPartition,
    /// The requested offset.
    pub fetch_offset: i64,
    /// The partition's size limit.
    pub max_bytes: i32,
    /// The leader epoch that the client knows, -1 for none.
    pub current_leader_epoch: i32,
}

/// The fields of a ShareFetch or ShareAcknowledge request. The limits are 0 for a ShareAcknowledge.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareSummary {
    /// The group.
    pub group: String,
    /// The member's id.
    pub member: String,
    /// 0 opens the share session, -1 closes it.
    pub session_epoch: i32,
    /// Whether the request declares that it renews locks (KIP-1222).
    pub is_renew_ack: bool,
    /// The partitions listed in the request, in order. An unknown topic id appears as the topic
    /// name.
    pub partitions: Vec<TopicPartition>,
    /// The acknowledged ranges, in order.
    pub acknowledgements: Vec<(TopicPartition, AcknowledgementBatch)>,
    /// The partitions that leave the session.
    pub forgotten: Vec<TopicPartition>,
    /// The number of records to acquire.
    pub max_records: i32,
    /// The preferred size of an acquired range.
    pub batch_size: i32,
    /// `fetch.max.wait.ms`.
    pub max_wait_ms: i32,
    /// `fetch.min.bytes`.
    pub min_bytes: i32,
    /// The response size limit.
    pub max_bytes: i32,
    /// How `max_records` applies; `None` for a ShareAcknowledge.
    pub acquire_mode: Option<ShareAcquireMode>,
}

/// The last requests, oldest first.
#[derive(Debug)]
pub(crate) struct RequestLog {
    records: VecDeque<RequestRecord>,
    capacity: usize,
}

impl RequestLog {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            records: VecDeque::new(),
            capacity,
        }
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.capacity > 0
    }

    pub(crate) fn push(&mut self, record: RequestRecord) {
        if self.capacity == 0 {
            return;
        }
        if self.records.len() >= self.capacity {
            self.records.pop_front();
        }
        self.records.push_back(record);
    }

    pub(crate) fn records(&mut self) -> &[RequestRecord] {
        self.records.make_contiguous()
    }

    pub(crate) fn clear(&mut self) {
        self.records.clear();
    }
}
