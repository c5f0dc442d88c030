//! Calls an assignor, which may be the application's own code, and validates its result before the
//! group uses it.

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use kafka_types::TopicPartition;

use super::cooperative_sticky::claims;
use super::owners::{Claims, Owner, Owners};
use super::{AssignError, Assignor, Member, RebalanceProtocol, TopicsMetadata};

/// Runs the assignor and validates its assignment.
///
/// # Errors
/// [`AssignError::Nonsense`] if the assignment is invalid or the assignor panics.
pub(crate) fn assign(
    assignor: &dyn Assignor,
    rebalances: RebalanceProtocol,
    cluster: &TopicsMetadata,
    group: &[Member],
) -> Result<Vec<Vec<TopicPartition>>, AssignError> {
    let nonsense = |reason| nonsense(assignor, reason);
    let assigned = catch_panic(assignor, || assignor.assign(cluster, group))?;
    verify(&assigned, cluster, group).map_err(nonsense)?;
    if rebalances == RebalanceProtocol::Cooperative {
        verify_handover(&assigned, group).map_err(nonsense)?;
    }
    Ok(assigned)
}

/// Returns the assignor's user data for this member's subscription.
///
/// # Errors
/// [`AssignError::Nonsense`] for a panic.
pub(crate) fn user_data(
    assignor: &dyn Assignor,
    owned: &[TopicPartition],
    generation: i32,
    topics: &[Arc<str>],
) -> Result<Option<Bytes>, AssignError> {
    catch_panic(assignor, || assignor.user_data(owned, generation, topics))
}

/// Runs a call into the assignor, and converts its panic into an error. Asserting unwind safety is
/// sound, because only the call's return value is kept.
fn catch_panic<T>(assignor: &dyn Assignor, call: impl FnOnce() -> T) -> Result<T, AssignError> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|_| nonsense(assignor, "it panicked".into()))
}

fn nonsense(assignor: &dyn Assignor, reason: String) -> AssignError {
    AssignError::Nonsense {
        assignor: assignor.name().to_owned(),
        reason,
    }
}

fn verify(
    assigned: &[Vec<TopicPartition>],
    cluster: &TopicsMetadata,
    group: &[Member],
) -> Result<(), String> {
    if assigned.len() != group.len() {
        return Err(format!(
            "it assigns to {} members where the group has {}",
            assigned.len(),
            group.len()
        ));
    }
    let mut taken = HashSet::new();
    for (partitions, member) in assigned.iter().zip(group) {
        let topics: HashSet<&str> = member
            .subscription
            .topics
            .iter()
            .map(|topic| &**topic)
            .collect();
        for partition in partitions {
            let count = cluster.partitions(partition.topic()).len();
            let index = usize::try_from(partition.partition());
            if index.is_ok_and(|index| index >= count) || index.is_err() {
                return Err(format!(
                    "it assigns {partition}, and the topic has {count} partitions"
                ));
            }
            if !topics.contains(partition.topic()) {
                return Err(format!(
                    "it assigns {partition} to {}, which does not subscribe to the topic",
                    member.id
                ));
            }
            if !taken.insert(partition) {
                return Err(format!("it assigns {partition} twice"));
            }
        }
    }
    Ok(())
}

/// Checks that no member gets a partition that another still owns and may be reading (KIP-429).
fn verify_handover(assigned: &[Vec<TopicPartition>], group: &[Member]) -> Result<(), String> {
    let claims: Vec<Claims> = group.iter().map(claims).collect();
    let owners = Owners::new(&claims);
    for (rank, (partitions, member)) in assigned.iter().zip(group).enumerate() {
        for partition in partitions {
            if let Some(Owner::Member(owner)) = owners.of(partition)
                && owner != rank
            {
                return Err(format!(
                    "it assigns {partition} to {} while another member owns it, which a cooperative assignor must not",
                    member.id
                ));
            }
        }
    }
    Ok(())
}
