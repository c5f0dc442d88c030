//! The topic that a partition's offsets belong to (KIP-516).

use kafka_types::ClusterSnapshot;
use uuid::Uuid;

use super::PartitionState;

#[derive(Debug, Clone, Copy)]
pub(super) struct TopicIds {
    current: Option<Uuid>,
    /// The deleted topic of the same name, and the position that was given up with it.
    predecessor: Option<(Uuid, i64)>,
}

impl TopicIds {
    pub(super) const UNKNOWN: Self = Self {
        current: None,
        predecessor: None,
    };
}

impl PartitionState {
    /// The id of the topic that the position belongs to; `None` before the first metadata, or if the brokers have no topic ids.
    ///
    /// The id changes only after the position was reset. So read the id first: an offset that is read afterwards may belong to a
    /// newer topic, but never to an older one.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.lock().topic_ids.current
    }

    /// The id of the topic that an offset chosen by the application belongs to. After a recreation, an offset that only the deleted
    /// topic has reached stems from that topic.
    pub fn topic_id_of(&self, offset: i64) -> Option<Uuid> {
        let progress = self.lock();
        match progress.topic_ids.predecessor {
            Some((id, end)) if progress.offsets.given < Some(offset) && offset <= end => Some(id),
            _ => progress.topic_ids.current,
        }
    }

    /// Takes the id from metadata. A topic that is missing there keeps its id.
    pub(crate) fn identify(&self, cluster: &ClusterSnapshot) {
        let known = cluster.topics.get(self.name.topic());
        if let Some(id) = known.map(|known| known.topic.id).filter(|id| !id.is_nil()) {
            self.lock().topic_ids.current = Some(id);
        }
    }

    /// The topic id has changed while the position was `position`. Has no effect unless the position has been reset for that.
    pub(crate) fn remember_predecessor(&self, position: Option<i64>) {
        let progress = &mut *self.lock();
        if let (None, Some(predecessor)) = (
            progress.offsets.given,
            progress.topic_ids.current.zip(position),
        ) {
            progress.topic_ids.predecessor = Some(predecessor);
        }
    }
}
