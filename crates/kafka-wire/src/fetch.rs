//! The Fetch codec. It replaces that of `kafka-protocol`, which allocates vectors, strings and maps
//! for every partition of every response.
//!
//! [`FetchRequest`] encodes directly from the caller's structures, [`FetchDecoder`] reuses its
//! vectors, and records are not copied out of the response.

mod request;
mod response;
mod view;

pub use request::{
    EncodeError, FetchPartition, FetchRequest, FetchTopic, ForgottenPartition, IsolationLevel,
};
pub use response::{EpochEndOffset, FetchDecoder, LeaderIdAndEpoch, PartitionData};
pub use view::{
    AbortedTransaction, AbortedTransactions, FetchResponse, NodeEndpoint, Partition, Topic,
    TopicKey,
};

use kafka_protocol::protocol::VersionRange;

/// The supported versions of Fetch. Versions before v4 lack transactions, and those after v17 add
/// nothing for a consumer.
pub const VERSIONS: VersionRange = VersionRange { min: 4, max: 17 };

/// The first version that identifies topics by id instead of by name (KIP-516).
pub const TOPIC_IDS_SINCE: i16 = 13;

/// The first version with incremental fetch sessions (KIP-227).
pub const SESSIONS_SINCE: i16 = 7;

/// The first version with compact lengths and tagged fields (KIP-482).
const FLEXIBLE_SINCE: i16 = 12;

/// The first version with a rack in the request and a preferred read replica in the response
/// (KIP-392).
const RACKS_SINCE: i16 = 11;

/// The first version with a log start offset.
const LOG_START_SINCE: i16 = 5;
