//! Decides whether racks affect an assignment, and whether a consumer shares a rack with a
//! partition's replica (KIP-881).

use std::collections::{BTreeMap, BTreeSet};

use super::{Member, PartitionMetadata};

/// A small integer that identifies a rack, so that the assignors compare numbers instead of rack
/// names.
pub(super) type Rack = u32;

/// Maps rack names to numbers.
#[derive(Debug, Default)]
pub(super) struct Racks<'a> {
    numbers: BTreeMap<&'a str, Rack>,
}

impl<'a> Racks<'a> {
    fn number(&mut self, rack: &'a str) -> Rack {
        let next = u32::try_from(self.numbers.len()).unwrap_or(Rack::MAX);
        *self.numbers.entry(rack).or_insert(next)
    }

    /// Returns the number of the member's rack, or `None` if `client.rack` is unset or empty. A
    /// member without a rack counts as local to every partition.
    pub(super) fn of_member(&mut self, member: &'a Member) -> Option<Rack> {
        let rack = member.subscription.rack_id.as_deref()?;
        (!rack.is_empty()).then(|| self.number(rack))
    }

    pub(super) fn of_partition(&mut self, partition: &'a PartitionMetadata) -> BTreeSet<Rack> {
        partition
            .racks
            .iter()
            .map(|rack| self.number(rack))
            .collect()
    }
}

/// Whether racks affect the assignment. They do not if no consumer has a rack, if no replica is in
/// a consumer's rack, or if every partition has replicas in all racks.
pub(super) fn matter<'a>(
    consumers: impl Iterator<Item = Option<Rack>>,
    partitions: impl Iterator<Item = &'a BTreeSet<Rack>> + Clone,
) -> bool {
    let consumers: BTreeSet<Rack> = consumers.flatten().collect();
    let all: BTreeSet<Rack> = partitions.clone().flatten().copied().collect();
    !consumers.is_disjoint(&all) && partitions.into_iter().any(|racks| *racks != all)
}

/// Whether the consumer has a rack that holds no replica of the partition.
pub(super) fn mismatch(consumer: Option<Rack>, partition: &BTreeSet<Rack>) -> bool {
    consumer.is_some_and(|rack| !partition.contains(&rack))
}
