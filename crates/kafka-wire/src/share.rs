//! ShareFetch and ShareAcknowledge (KIP-932). The `kafka-protocol` crate lacks v2, which adds the
//! record limit (KIP-1206) and lock renewal (KIP-1222).

mod request;
mod response;

use kafka_protocol::protocol::VersionRange;
use uuid::Uuid;

pub use self::request::{AcknowledgeType, AcknowledgementBatch, FetchLimits, ShareRequest};
pub use self::response::{AcquiredRange, PartitionResponse, ShareResponse};

/// The supported versions of both APIs.
pub const VERSIONS: VersionRange = VersionRange { min: 1, max: 2 };

/// The first version with lock renewal and the record limit.
pub const RENEWAL_SINCE: i16 = 2;

/// A partition as share requests name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub struct PartitionKey {
    /// The topic id.
    pub topic_id: Uuid,
    /// The partition index.
    pub index: i32,
}

impl PartitionKey {
    /// Names a partition.
    pub const fn new(topic_id: Uuid, index: i32) -> Self {
        Self { topic_id, index }
    }
}
