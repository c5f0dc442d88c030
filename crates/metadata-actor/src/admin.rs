//! Calls about the cluster that no actor's state depends on: those of an `Admin`, and their
//! counterparts in the consumer and the producer. They have connections of their own, so they delay
//! no fetch, write or heartbeat.

mod client;
mod connections;
mod error;
mod offsets;
mod partitions;
mod peers;
mod probe;
mod round;
mod throttle;
mod topics;

pub use self::client::{
    Broker, ClusterClient, ClusterConfig, ClusterDescription, ClusterMetadata, Connection,
};
pub use self::error::RequestError;
pub use self::offsets::offsets_of;
pub use self::partitions::PinnedTopic;
pub use self::throttle::ThrottledResponse;
pub use self::topics::NewTopic;

use kafka_protocol::protocol::StrBytes;

/// Converts the application's text. A broker would close the connection at a longer one, which
/// looks like an outage.
pub fn text(text: &str) -> Result<StrBytes, RequestError> {
    match i16::try_from(text.len()) {
        Ok(_) => Ok(text.to_owned().into()),
        Err(_) => Err(RequestError::TooLong { bytes: text.len() }),
    }
}
