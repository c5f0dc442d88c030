use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use crate::transactions::Outcome;

/// The committed offset of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Committed {
    pub(crate) topic_id: Uuid,
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record; -1 if the commit had none (KIP-320).
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: String,
    /// The commit time since broker startup.
    pub(crate) time: Duration,
}

/// What becomes of the offsets of a deleted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Orphans {
    Deleted,
    Kept,
}

/// An offset whose transaction is open.
#[derive(Clone, Debug)]
struct Pending {
    producer_id: i64,
    /// `None` once a later write has taken effect: the order of the writes decides, not that of the
    /// markers.
    committed: Option<Committed>,
}

/// A group's committed offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets {
    by_topic: BTreeMap<Arc<str>, BTreeMap<i32, Committed>>,
    /// The pending offsets of each partition, oldest first.
    pending: BTreeMap<(Arc<str>, i32), Vec<Pending>>,
}

impl Offsets {
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&Committed> {
        self.by_topic.get(topic)?.get(&partition)
    }

    pub(crate) fn set(&mut self, topic: &str, partition: i32, committed: Committed) {
        let pending = self.pending.get_mut(&(Arc::from(topic), partition));
        for earlier in pending.into_iter().flatten() {
            earlier.committed = None;
        }
        let partitions = self.by_topic.entry(Arc::from(topic)).or_default();
        partitions.insert(partition, committed);
    }

    pub(crate) fn set_pending(
        &mut self,
        producer_id: i64,
        topic: &str,
        partition: i32,
        committed: Committed,
    ) {
        let pending = self
            .pending
            .entry((Arc::from(topic), partition))
            .or_default();
        pending.retain(|earlier| earlier.producer_id != producer_id);
        pending.push(Pending {
            producer_id,
            committed: Some(committed),
        });
    }

    pub(crate) fn is_pending(&self, topic: &str, partition: i32) -> bool {
        self.pending.contains_key(&(Arc::from(topic), partition))
    }

    /// Commits or drops a producer's pending offsets.
    pub(super) fn end_transaction(&mut self, producer_id: i64, outcome: Outcome) {
        self.pending.retain(|(topic, partition), pending| {
            let Some(place) = pending
                .iter()
                .position(|own| own.producer_id == producer_id)
            else {
                return true;
            };
            if let (Some(committed), Outcome::Commit) = (pending.remove(place).committed, outcome) {
                let partitions = self.by_topic.entry(Arc::clone(topic)).or_default();
                partitions.insert(*partition, committed);
                for earlier in pending.iter_mut().take(place) {
                    earlier.committed = None;
                }
            }
            !pending.is_empty()
        });
    }

    /// Returns whether the partition had an offset.
    pub(crate) fn delete(&mut self, topic: &str, partition: i32) -> bool {
        let partitions = self.by_topic.get_mut(topic);
        let deleted = partitions.and_then(|partitions| partitions.remove(&partition));
        self.by_topic.retain(|_, partitions| !partitions.is_empty());
        deleted.is_some()
    }

    /// All topics, each with its partitions.
    pub(crate) fn topics(
        &self,
    ) -> impl Iterator<Item = (&str, impl Iterator<Item = (i32, &Committed)>)> {
        self.by_topic.iter().map(|(topic, partitions)| {
            let partitions = partitions.iter();
            (&**topic, partitions.map(|(index, found)| (*index, found)))
        })
    }

    /// Removes the offsets that were committed at or before `time`.
    pub(super) fn expire(&mut self, time: Duration) {
        self.by_topic.retain(|_, partitions| {
            partitions.retain(|_, committed| committed.time > time);
            !partitions.is_empty()
        });
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.by_topic.remove(topic);
        self.pending.retain(|(own, _), _| &**own != topic);
    }
}
