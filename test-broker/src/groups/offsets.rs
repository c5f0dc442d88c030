use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The committed offset of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Committed {
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record; -1 if the commit had none (KIP-320).
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: String,
    /// The commit time since broker startup.
    pub(crate) time: Duration,
}

/// A group's committed offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets {
    by_topic: BTreeMap<Arc<str>, BTreeMap<i32, Committed>>,
}

impl Offsets {
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&Committed> {
        self.by_topic.get(topic)?.get(&partition)
    }

    pub(crate) fn set(&mut self, topic: &str, partition: i32, committed: Committed) {
        let partitions = self.by_topic.entry(Arc::from(topic)).or_default();
        partitions.insert(partition, committed);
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
    }
}
