//! The identifiers used in the buffer's messages.

use std::fmt;

/// One of the two connections that carry fetches to a node.
///
/// A broker serves one request per connection at a time, so a request that must not wait behind a
/// long poll needs a second connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Lane 1 holds the node's incremental fetch session (KIP-227) and sends long polls.
    Session,
    /// Lane 2 fetches the partitions that cannot wait for lane 1. It opens on demand and is
    /// sessionless (epoch -1), so it takes no slot in the broker's session cache.
    Quick,
}

impl Lane {
    /// Both lanes, lane 1 first.
    pub const ALL: [Self; 2] = [Self::Session, Self::Quick];
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Session => "session",
            Self::Quick => "quick",
        })
    }
}

/// Identifies an assigned partition by its index (`slot`) in the buffer's partition table. An index
/// is reused after an unassignment, so the id also holds a reuse count (`generation`) that
/// distinguishes the old partition from the new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionId {
    slot: u32,
    generation: u32,
}

impl PartitionId {
    /// Creates an id from an index in the buffer's partition table (`slot`) and the number of times
    /// that index has been used (`generation`).
    pub const fn new(slot: u32, generation: u32) -> Self {
        Self { slot, generation }
    }

    /// The partition's index in the buffer's partition table. Indexes are small and reused, so they
    /// can index a vector with one entry per assigned partition.
    pub const fn slot(self) -> usize {
        self.slot as usize
    }

    /// How many partitions, including this one, have used this index of the buffer's partition
    /// table. It is unrelated to the generation of a consumer group.
    pub const fn generation(self) -> u32 {
        self.generation
    }
}

/// A counter that rises with each event that makes a fetch in flight stale: a seek, reset,
/// reassignment or leader change (I3). Responses are matched by epoch, not by offset, because a
/// seek back to the same offset also makes them stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FetchEpoch(pub u64);

/// Identifies a granted Fetch request until it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TicketId(pub u64);

/// Identifies a `Take`, the reader's request for records, until the buffer has returned its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TakeId(pub u64);
