//! Groups the partitions that any member can take equally well, because their topics have the same
//! subscribers and their replicas are in the same racks.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::subscribed_owner;
use crate::assign::owners::Owners;
use crate::assign::racks::{self, Rack, Racks};
use crate::assign::subscribers::Subscribers;

/// The racks of a group's members and partitions.
#[derive(Debug)]
pub(super) struct Locations {
    /// Each member's rack, indexed by rank.
    members: Vec<Option<Rack>>,
    /// The replica racks of each partition, in the order of the topics and the partition numbers.
    partitions: Vec<BTreeSet<Rack>>,
}

impl Locations {
    /// Returns `None` if racks do not affect the assignment.
    pub(super) fn if_relevant(group: &Subscribers<'_>) -> Option<Self> {
        let mut numbers = Racks::default();
        let members = group.members.iter();
        let members: Vec<_> = members.map(|member| numbers.of_member(member)).collect();
        if members.iter().all(Option::is_none) {
            return None;
        }
        let partitions = group.topics.iter().flat_map(|topic| topic.partitions);
        let partitions: Vec<_> = partitions.map(|one| numbers.of_partition(one)).collect();
        racks::matter(members.iter().copied(), partitions.iter()).then_some(Self {
            members,
            partitions,
        })
    }
}

/// A partition, ordered by topic and then by number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Partition {
    /// The index of the topic in [`Subscribers::topics`].
    pub(super) topic: usize,
    pub(super) index: usize,
}

/// The members that subscribe to a topic. Topics with the same subscribers share one audience.
#[derive(Debug)]
pub(super) struct Audience<'a> {
    pub(super) ranks: &'a [usize],
    /// The number of partitions of the audience's topics.
    pub(super) partitions: usize,
}

/// The partitions that have the same audience and the same replica racks.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// The partitions that a subscriber owned before, by its rank.
    pub(super) owned: BTreeMap<usize, Vec<Partition>>,
    pub(super) unowned: Vec<Partition>,
}

#[derive(Debug)]
pub(super) struct Pools<'a> {
    pub(super) audiences: Vec<Audience<'a>>,
    /// The pools, by the index of their audience and their replica racks.
    pub(super) pools: BTreeMap<(usize, BTreeSet<Rack>), Pool>,
    /// Each member's rack, indexed by rank. All are `None` if racks do not affect the assignment.
    pub(super) racks: Vec<Option<Rack>>,
}

impl<'a> Pools<'a> {
    pub(super) fn new(
        group: &'a Subscribers<'_>,
        owners: &Owners<'_>,
        locations: Option<Locations>,
    ) -> Self {
        let locations = locations.unwrap_or_else(|| Locations {
            members: vec![None; group.members.len()],
            partitions: Vec::new(),
        });
        let mut replica_racks = locations.partitions.into_iter();
        let mut numbers: HashMap<&[usize], usize> = HashMap::new();
        let mut audiences = Vec::new();
        let mut pools: BTreeMap<_, Pool> = BTreeMap::new();
        for (place, topic) in group.topics.iter().enumerate() {
            let audience = *numbers.entry(&topic.subscribers).or_insert_with(|| {
                audiences.push(Audience {
                    ranks: &topic.subscribers,
                    partitions: 0,
                });
                audiences.len() - 1
            });
            audiences[audience].partitions += topic.partitions.len();
            for index in 0..topic.partitions.len() {
                let racks = replica_racks.next().unwrap_or_default();
                let pool = pools.entry((audience, racks)).or_default();
                let partitions = match subscribed_owner(owners, topic, index) {
                    Some(rank) => pool.owned.entry(rank).or_default(),
                    None => &mut pool.unowned,
                };
                partitions.push(Partition {
                    topic: place,
                    index,
                });
            }
        }
        Self {
            audiences,
            pools,
            racks: locations.members,
        }
    }

    pub(super) const fn members(&self) -> usize {
        self.racks.len()
    }
}
