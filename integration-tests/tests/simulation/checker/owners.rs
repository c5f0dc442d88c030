//! Which member owns which partition, according to the rebalance listeners.

use std::collections::BTreeMap;

use consumer_app::TopicPartition;

use super::journal::Journal;

/// Keeps a `T` for each ownership.
pub(super) struct Owners<T> {
    /// No partition is lost or has two owners.
    is_exclusive: bool,
    owners: BTreeMap<TopicPartition, BTreeMap<String, T>>,
}

impl<T> Owners<T> {
    pub(super) const fn new(is_exclusive: bool) -> Self {
        Self {
            is_exclusive,
            owners: BTreeMap::new(),
        }
    }

    pub(super) fn assigned(
        &mut self,
        journal: &mut Journal,
        member: &str,
        partitions: &[TopicPartition],
        state: impl Fn() -> T,
    ) {
        journal.note(format_args!("{member} is assigned {}", names(partitions)));
        for partition in partitions {
            let owners = self.owners.entry(partition.clone()).or_default();
            if let Some(other) = owners.keys().next().filter(|_| self.is_exclusive) {
                journal.violation(format_args!(
                    "{member} is assigned {partition}, which {other} owns"
                ));
            }
            owners.insert(member.to_owned(), state());
        }
    }

    /// The partitions were revoked or lost, as `how` says.
    pub(super) fn released(
        &mut self,
        journal: &mut Journal,
        member: &str,
        how: &str,
        partitions: &[TopicPartition],
    ) {
        journal.note(format_args!("{member}: {how} {}", names(partitions)));
        if self.is_exclusive && how == "lost" {
            journal.violation(format_args!("{member} lost {}", names(partitions)));
        }
        for partition in partitions {
            let owners = self.owners.get_mut(partition);
            if owners.and_then(|owners| owners.remove(member)).is_none() {
                journal.violation(format_args!(
                    "{member} {how} {partition}, which it does not own"
                ));
            }
        }
    }

    pub(super) fn ended(&mut self, journal: &mut Journal, member: &str, is_graceful: bool) {
        let how = if is_graceful { "has closed" } else { "is gone" };
        journal.note(format_args!("{member} {how}"));
        for (partition, owners) in &mut self.owners {
            if owners.remove(member).is_some() && is_graceful {
                journal.violation(format_args!(
                    "{member} has closed without a revocation of {partition}"
                ));
            }
        }
    }

    pub(super) fn get_mut(&mut self, member: &str, partition: &TopicPartition) -> Option<&mut T> {
        self.owners.get_mut(partition)?.get_mut(member)
    }
}

fn names(partitions: &[TopicPartition]) -> String {
    let mut names: Vec<_> = partitions.iter().map(ToString::to_string).collect();
    names.sort_unstable();
    format!("[{}]", names.join(", "))
}
