//! The failure of a share consumer's acknowledgement.

use kafka_types::TopicPartition;
use share_actor::{AcknowledgeError, Acknowledged};

/// An acknowledgement failed, so its records may be delivered again.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{partition}: acknowledgement failed, so records may be redelivered: {cause}")]
#[non_exhaustive]
pub struct Unconfirmed {
    /// The partition.
    pub partition: TopicPartition,
    /// The first failure.
    pub cause: AcknowledgeError,
}

impl Unconfirmed {
    pub(crate) fn of(acknowledged: &Acknowledged) -> Option<Self> {
        let cause = acknowledged.result.clone().err()?;
        Some(Self {
            partition: acknowledged.partition.clone(),
            cause,
        })
    }
}
