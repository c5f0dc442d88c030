//! Detects that the assignment of a restarted static member is stale.
//!
//! The coordinator returns the old assignment to such a member without comparing subscriptions (KAFKA-12759), and the
//! new process does not know the old subscription. The leader therefore puts hashes of the assignment's inputs into the
//! user data of each static member's assignment. The standard assignors of other clients ignore that field.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf, Bytes};

/// The inputs from which a member's assignment was computed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Basis {
    /// The hash of the member's topics.
    pub(super) subscription: u64,
    /// The hash of the partition counts of all members' topics.
    pub(super) partitions: u64,
}

impl Basis {
    /// Identifies this format and its version.
    const PREFIX: &[u8] = b"basis1";

    pub(super) fn encode(self) -> Bytes {
        let hashes = [self.subscription, self.partitions].map(u64::to_be_bytes);
        [Self::PREFIX, hashes.as_flattened()].concat().into()
    }

    /// Returns `None` for the user data of another client.
    pub(super) fn decode(user_data: &[u8]) -> Option<Self> {
        let mut hashes = user_data.strip_prefix(Self::PREFIX)?;
        Some(Self {
            subscription: hashes.try_get_u64().ok()?,
            partitions: hashes.try_get_u64().ok()?,
        })
    }
}

pub(super) fn hash_subscription<'a>(topics: impl IntoIterator<Item = &'a Arc<str>>) -> u64 {
    let sorted = BTreeSet::from_iter(topics);
    hash_partitions(sorted.into_iter().map(|topic| (topic, 0)))
}

/// Hashes sorted topics with their partition counts. It uses FNV-1a, because members of different builds must agree.
pub(super) fn hash_partitions<'a>(topics: impl Iterator<Item = (&'a Arc<str>, usize)>) -> u64 {
    let bytes = topics.flat_map(|(name, count)| name.bytes().chain((count as u64).to_be_bytes()));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
