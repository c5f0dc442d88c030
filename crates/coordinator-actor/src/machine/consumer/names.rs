//! Translates between the topic ids that the coordinator uses and the topic names that the rest of
//! the consumer uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_types::{ClusterSnapshot, TopicPartition};
use uuid::Uuid;

use crate::machine::commits::is_replaced;

/// A cache of the names and ids of the assigned topics. A deleted topic disappears from the
/// metadata, but the member still needs its name and id to revoke its partitions and to report them
/// in heartbeats.
#[derive(Debug, Default)]
pub(super) struct TopicNames {
    names: BTreeMap<Uuid, Arc<str>>,
    /// The id of each topic, by name. For a recreated topic, this is the id that the coordinator
    /// assigned most recently.
    ids: BTreeMap<Arc<str>, Uuid>,
}

impl TopicNames {
    /// Translates an assignment from topic ids to topic names, and returns its partitions. Topics
    /// whose names are not known yet are omitted, and are reconciled when their metadata arrives.
    /// So are deleted topics whose name belongs to a new topic.
    pub(super) fn resolve(
        &mut self,
        assignment: &[(Uuid, Vec<i32>)],
        cluster: &ClusterSnapshot,
        is_excluded: impl Fn(&str) -> bool,
    ) -> BTreeSet<TopicPartition> {
        let lacking: BTreeSet<Uuid> = assignment
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| !self.names.contains_key(id))
            .collect();
        if !lacking.is_empty() {
            let topics = cluster.topics.values().map(|metadata| &metadata.topic);
            for topic in topics.filter(|topic| lacking.contains(&topic.id)) {
                self.names.insert(topic.id, Arc::clone(&topic.name));
            }
        }
        let mut partitions = BTreeSet::new();
        for (id, indexes) in assignment {
            let name = self.names.get(id);
            if let Some(name) =
                name.filter(|name| !is_excluded(name) && !is_replaced(name, *id, cluster))
            {
                self.ids.insert(Arc::clone(name), *id);
                let named = indexes.iter().filter(|index| **index >= 0);
                partitions.extend(named.map(|index| TopicPartition::new(Arc::clone(name), *index)));
            }
        }
        partitions
    }

    /// The id under which the coordinator has assigned the topic.
    pub(super) fn id_of(&self, name: &str) -> Option<Uuid> {
        self.ids.get(name).copied()
    }

    /// The topics of the `owned` partitions whose ids the target `assignment` lacks.
    pub(super) fn dropped(
        &self,
        assignment: &[(Uuid, Vec<i32>)],
        owned: &BTreeSet<TopicPartition>,
    ) -> Vec<Arc<str>> {
        let kept = assignment.iter().filter(|(_, indexes)| !indexes.is_empty());
        let kept: BTreeSet<Uuid> = kept.map(|(id, _)| *id).collect();
        let topics: BTreeSet<&str> = owned.iter().map(TopicPartition::topic).collect();
        let dropped = self
            .ids
            .iter()
            .filter(|(name, id)| topics.contains(&***name) && !kept.contains(*id));
        dropped.map(|(name, _)| Arc::clone(name)).collect()
    }

    /// Groups partitions by topic id, as a heartbeat lists them.
    pub(super) fn ids_of(&self, partitions: &BTreeSet<TopicPartition>) -> Vec<(Uuid, Vec<i32>)> {
        let mut by_topic: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for partition in partitions {
            if let Some(id) = self.ids.get(partition.topic()) {
                by_topic.entry(*id).or_default().push(partition.partition());
            }
        }
        by_topic.into_iter().collect()
    }

    /// Removes from the cache the topics that are neither in the target `assignment` nor among the
    /// `held` partitions, which the member still owns.
    pub(super) fn retain(
        &mut self,
        assignment: &[(Uuid, Vec<i32>)],
        held: &BTreeSet<TopicPartition>,
    ) {
        let used: BTreeSet<Uuid> = assignment.iter().map(|(id, _)| *id).collect();
        let topics: BTreeSet<&str> = held.iter().map(TopicPartition::topic).collect();
        self.ids
            .retain(|name, id| used.contains(id) || topics.contains(&**name));
        let kept: BTreeSet<Uuid> = self.ids.values().copied().collect();
        self.names
            .retain(|id, _| used.contains(id) || kept.contains(id));
    }
}
