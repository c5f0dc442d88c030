//! Determines each partition's previous owner from the members' claims, which may conflict.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use kafka_types::TopicPartition;

/// The partitions that a member claims to have owned.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Claims {
    pub(super) partitions: Vec<TopicPartition>,
    /// The generation in which the claimed partitions were assigned to the member, or -1 if it is
    /// unknown.
    pub(super) generation: i32,
}

/// The previous owner of one partition, as determined from all members that claim to have owned it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// The one member that claims the partition in the highest generation, identified by its
    /// position in the sorted member list.
    Member(usize),
    /// Several members claim to have owned the partition in the same, highest generation. No member
    /// is treated as the owner, since it is unknown which claim is right.
    Contested,
}

/// The previous owner of each partition. A member that missed a rebalance claims partitions that
/// others own by now, so the highest generation wins (KIP-792).
#[derive(Debug)]
pub(super) struct Owners<'a> {
    owners: HashMap<&'a TopicPartition, Claim>,
}

#[derive(Debug, Clone, Copy)]
struct Claim {
    generation: i32,
    rank: usize,
    contested: bool,
}

impl<'a> Owners<'a> {
    /// Determines each partition's previous owner. `claims` has one entry per member, with the
    /// partitions that the member reports having owned.
    pub(super) fn new(claims: &'a [Claims]) -> Self {
        let mut owners: HashMap<&TopicPartition, Claim> = HashMap::new();
        for (rank, claims) in claims.iter().enumerate() {
            let claim = Claim {
                generation: claims.generation,
                rank,
                contested: false,
            };
            for partition in &claims.partitions {
                match owners.entry(partition) {
                    Entry::Vacant(entry) => {
                        entry.insert(claim);
                    }
                    Entry::Occupied(mut entry) => {
                        let other = entry.get_mut();
                        if claim.generation > other.generation {
                            *other = claim;
                        } else if claim.generation == other.generation && claim.rank != other.rank {
                            other.contested = true;
                        }
                    }
                }
            }
        }
        Self { owners }
    }

    /// The previous owner of a partition, or `None` if no member claims it.
    pub(super) fn of(&self, partition: &TopicPartition) -> Option<Owner> {
        self.owners.get(partition).map(|claim| {
            if claim.contested {
                Owner::Contested
            } else {
                Owner::Member(claim.rank)
            }
        })
    }
}
