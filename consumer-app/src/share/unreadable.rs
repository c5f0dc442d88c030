//! Decides whether the records of an unreadable batch are released or rejected.
//!
//! No member can read a batch whose CRC is wrong in the log, and the broker would deliver each of
//! its records up to the limit before any later one. But the damage may have occurred in transit,
//! so such a batch is rejected only at its second delivery. Any other batch is always released,
//! because a member with other codecs or settings may be able to read it.

use std::collections::BTreeMap;

use record_batch::{BatchError, BatchErrorKind};
use tracing::error;

use super::AcknowledgeType;
use crate::TopicPartition;

pub(super) fn has_wrong_crc(cause: &BatchError) -> bool {
    matches!(cause.kind(), BatchErrorKind::WrongCrc { .. })
}

/// Each partition's latest batch with a wrong CRC, and how it was acknowledged. A record limit can
/// split a batch over many responses, each of which is the first delivery of its own records.
#[derive(Default)]
pub(super) struct UnreadableBatches(BTreeMap<TopicPartition, (BatchError, AcknowledgeType)>);

impl UnreadableBatches {
    /// Returns `Release` or `Reject` for the acquired records of a batch, and logs the batch's
    /// first rejection. `delivery_count` is that of the first of these records.
    pub(super) fn judge(
        &mut self,
        partition: &TopicPartition,
        cause: &BatchError,
        delivery_count: u16,
    ) -> AcknowledgeType {
        if !has_wrong_crc(cause) {
            return AcknowledgeType::Release;
        }
        let earlier = match self.0.get(partition) {
            Some((latest, kind)) if is_same_damage(latest, cause) => Some(*kind),
            _ => None,
        };
        let kind = if delivery_count > 1 || earlier.is_some() {
            AcknowledgeType::Reject
        } else {
            AcknowledgeType::Release
        };
        if kind == AcknowledgeType::Reject && earlier != Some(kind) {
            error!(
                %partition,
                offset = cause.base_offset(),
                last_offset = cause.last_offset(),
                error = %cause.kind(),
                "rejecting a corrupt batch that was delivered before; its records are dropped"
            );
        }
        self.0.insert(partition.clone(), (cause.clone(), kind));
        kind
    }
}

/// The kind includes the computed CRC, which differs if the bytes differ.
fn is_same_damage(one: &BatchError, other: &BatchError) -> bool {
    one.base_offset() == other.base_offset() && one.kind() == other.kind()
}
