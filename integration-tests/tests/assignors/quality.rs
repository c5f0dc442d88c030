//! Checks and scores an assignment, using only the assignor's input.

use std::collections::{BTreeMap, BTreeSet};

use record_batch::TopicPartition;

use crate::assignors::cases::Case;

/// The partitions of each member, by id.
pub(crate) type Assigned = BTreeMap<String, Vec<TopicPartition>>;

/// The score of an assignment; lower is better. Fields are compared in order, which is the sticky
/// assignors' order of priority (KIP-881).
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cost {
    /// Java's balance score: the differences between the loads of all pairs of members.
    pub(crate) unbalanced: usize,
    /// Partitions without a replica in the rack of their member. 0 where racks do not matter.
    pub(crate) off_rack: usize,
    /// Partitions that do not stay with the member that owned them.
    pub(crate) moved: usize,
}

impl Cost {
    pub(crate) fn of(case: &Case, assigned: &Assigned) -> Self {
        let loads: Vec<usize> = assigned.values().map(Vec::len).collect();
        let pairs = loads
            .iter()
            .enumerate()
            .flat_map(|(place, one)| loads[place + 1..].iter().map(|other| one.abs_diff(*other)));
        let owners = owners(case);
        let racks_matter = racks_matter(case);
        let mut cost = Self {
            unbalanced: pairs.sum(),
            off_rack: 0,
            moved: 0,
        };
        for member in &case.members {
            for partition in &assigned[&member.id] {
                let racks = &case.topics[partition.topic()][index(partition)];
                let off_rack = member
                    .rack
                    .as_ref()
                    .is_some_and(|rack| !racks.contains(rack));
                cost.off_rack += usize::from(racks_matter && off_rack);
                let stays = owners.get(partition) == Some(&Some(member.id.as_str()));
                cost.moved += usize::from(!stays);
            }
        }
        cost
    }
}

/// Returns the previous owner of each claimed partition: the claimant with the highest generation,
/// or `None` on a tie.
pub(crate) fn owners(case: &Case) -> BTreeMap<&TopicPartition, Option<&str>> {
    let claimed: BTreeSet<&TopicPartition> = case
        .members
        .iter()
        .flat_map(|member| &member.owned)
        .collect();
    let owner = |partition| {
        let claims = case
            .members
            .iter()
            .filter(|member| member.owned.contains(partition));
        let newest = claims.clone().map(|member| member.generation).max()?;
        let mut newest = claims.filter(|member| member.generation == newest);
        let first = newest.next()?;
        newest.next().is_none().then_some(first.id.as_str())
    };
    claimed
        .into_iter()
        .map(|partition| (partition, owner(partition)))
        .collect()
}

/// Asserts that every partition of a subscribed topic is assigned exactly once, and to a
/// subscriber.
pub(crate) fn check_complete(case: &Case, assigned: &Assigned) {
    let mut seen = BTreeSet::new();
    for member in &case.members {
        for partition in &assigned[&member.id] {
            assert!(
                member.subscribes_to(partition.topic()),
                "{} did not subscribe to {partition}: {case:?}",
                member.id
            );
            assert!(
                seen.insert(partition),
                "{partition} has two owners: {case:?}"
            );
        }
    }
    let wanted: usize = case
        .topics
        .iter()
        .filter(|(topic, _)| {
            case.members
                .iter()
                .any(|member| member.subscribes_to(topic))
        })
        .map(|(_, partitions)| partitions.len())
        .sum();
    assert_eq!(seen.len(), wanted, "partitions without an owner: {case:?}");
}

/// Whether every assigned partition exists and belongs to a subscriber of its topic.
pub(crate) fn is_possible(case: &Case, assigned: &Assigned) -> bool {
    case.members.iter().all(|member| {
        let mut partitions = assigned[&member.id].iter();
        partitions.all(|partition| case.has(partition) && member.subscribes_to(partition.topic()))
    })
}

/// Asserts Java's `isBalanced`: no member could take a partition from a member that has at least
/// two more.
pub(crate) fn check_balanced(case: &Case, assigned: &Assigned) {
    for member in &case.members {
        for other in &case.members {
            let could = assigned[&other.id]
                .iter()
                .any(|partition| member.subscribes_to(partition.topic()));
            let (less, more) = (assigned[&member.id].len(), assigned[&other.id].len());
            assert!(
                !could || less + 1 >= more,
                "{} has {less} and could have one of the {more} of {}: {case:?}",
                member.id,
                other.id
            );
        }
    }
}

fn index(partition: &TopicPartition) -> usize {
    usize::try_from(partition.partition()).expect("it was assigned")
}

/// Whether racks affect the assignment (KIP-881): some member shares a rack with a replica, and
/// some partition lacks a replica in some rack.
fn racks_matter(case: &Case) -> bool {
    let subscribed = case.topics.iter().filter(|(topic, _)| {
        case.members
            .iter()
            .any(|member| member.subscribes_to(topic))
    });
    let partitions: Vec<BTreeSet<&String>> = subscribed
        .flat_map(|(_, partitions)| partitions)
        .map(|racks| racks.iter().collect())
        .collect();
    let all: BTreeSet<&String> = partitions.iter().flatten().copied().collect();
    let near = case
        .members
        .iter()
        .filter_map(|member| member.rack.as_ref())
        .any(|rack| all.contains(rack));
    near && partitions.iter().any(|racks| *racks != all)
}
