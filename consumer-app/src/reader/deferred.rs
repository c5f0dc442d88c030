//! Keeps the leases that a [`Sink`](super::Sink) has no room for, so that its rounds need not visit
//! them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use buffer_actor::{PartitionId, PartitionState};
use kafka_types::TopicPartition;

use super::part::{Completed, Part};

/// The leases that the sink has deferred. Their parts are readable, so none has an error to report.
#[derive(Default)]
pub(super) struct DeferredLeases {
    /// Each part with its id. Every take lists all ids, which is quicker without a visit to each
    /// part.
    parts: BTreeMap<TopicPartition, (PartitionId, Box<Part>)>,
    /// The parts that hold a decompressed batch.
    decompressed: BTreeSet<TopicPartition>,
    /// The parts whose batch was closed, which the sink learns from their next turn.
    closed: Vec<TopicPartition>,
    /// The partitions whose lease has ended here, which the sink has yet to learn.
    ended: Vec<Arc<PartitionState>>,
}

impl DeferredLeases {
    pub(super) fn len(&self) -> usize {
        self.parts.len()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = PartitionId> {
        self.parts.values().map(|(id, _)| *id)
    }

    /// Defers the part, or returns it if its partition has a deferred part already. That happens
    /// after a seek, when one of the two is stale until the next poll drops it.
    pub(super) fn add(&mut self, mut part: Box<Part>) -> Option<Box<Part>> {
        part.share();
        let Entry::Vacant(entry) = self.parts.entry(part.state().name().clone()) else {
            return Some(part);
        };
        if part.has_decompressed_batch() {
            self.decompressed.insert(entry.key().clone());
        }
        entry.insert((part.partition(), part));
        None
    }

    pub(super) fn remove(&mut self, name: &TopicPartition) -> Option<Box<Part>> {
        self.decompressed.remove(name);
        let (_, part) = self.parts.remove(name)?;
        Some(part)
    }

    /// Drops the stale parts, and adds the rest of the paused ones to `returned`.
    pub(super) fn apply_changes(&mut self, returned: &mut Vec<Completed>) {
        let has_ended =
            |_: &_, (_, part): &mut (_, Box<Part>)| !part.is_valid() || part.is_paused();
        for (name, (_, part)) in self.parts.extract_if(.., has_ended) {
            self.decompressed.remove(&name);
            self.ended.push(Arc::clone(part.state()));
            if part.is_valid() {
                returned.push(part.into_remainder());
            }
        }
    }

    pub(super) fn close_batches(&mut self) {
        for name in std::mem::take(&mut self.decompressed) {
            if let Some((_, part)) = self.parts.get_mut(&name) {
                part.close_batch();
                self.closed.push(name);
            }
        }
    }

    pub(super) fn take_closed(&mut self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.closed)
    }

    pub(super) fn take_ended(&mut self) -> Vec<Arc<PartitionState>> {
        std::mem::take(&mut self.ended)
    }
}
