//! The topic that a partition's offsets belong to (KIP-516).

use actor_kit::Cursor;
use kafka_types::TopicMetadata;
use uuid::Uuid;

use super::PartitionState;

#[derive(Debug, Clone, Copy)]
pub(super) struct TopicIds {
    current: Option<Uuid>,
    /// The id of the deleted topic of the same name, and the partition's last position in that topic.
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
    /// After a topic is recreated, the id is updated only once the position has been reset. A caller that needs both
    /// must read the id first: an offset read afterwards may belong to a newer topic than the id, but never to an older
    /// one.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.lock().topic_ids.current
    }

    /// Returns the id of the topic that `offset`, supplied by the application, belongs to. That is normally the current
    /// topic. After a topic was recreated, the application may still pass an offset that it read from the deleted
    /// topic. An offset is treated as such if it is beyond the current position, but not beyond the last position in
    /// the deleted topic.
    pub fn topic_id_of(&self, offset: i64) -> Option<Uuid> {
        let progress = self.lock();
        match progress.topic_ids.predecessor {
            Some((id, end)) if progress.offsets.given < Some(offset) && offset <= end => Some(id),
            _ => progress.topic_ids.current,
        }
    }

    /// Updates the partition's topic id from the cluster metadata. If the metadata has no id for the topic, the
    /// previous id is kept.
    pub(crate) fn identify(&self, topics: &mut Cursor<'_, TopicMetadata>) {
        let known = topics.get(self.name.topic());
        if let Some(id) = known.map(|known| known.topic.id).filter(|id| !id.is_nil()) {
            let mut progress = self.lock();
            if progress.topic_ids.current.replace(id) != Some(id) {
                progress.entry.change();
            }
        }
    }

    /// Remembers the old topic's id and the last `position` in it, after the topic id has changed. It does nothing if
    /// the position was kept instead of being reset.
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
