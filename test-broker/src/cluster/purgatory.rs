use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use tokio::sync::Notify;
use uuid::Uuid;

/// Identifies a partition by topic id, so that a recreated topic's partitions are distinct.
pub(crate) type PartitionId = (Uuid, i32);

/// The fetches that wait for data, indexed by partition.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    waiting: HashMap<PartitionId, BTreeMap<u64, Arc<Notify>>>,
    next: u64,
}

/// A waiting fetch's registration in the purgatory.
#[derive(Debug)]
pub(crate) struct Waiter {
    number: u64,
    partitions: Vec<PartitionId>,
    pub(crate) woken: Arc<Notify>,
}

impl Purgatory {
    pub(crate) fn enter(&mut self, partitions: Vec<PartitionId>) -> Waiter {
        let number = self.next;
        self.next += 1;
        let woken = Arc::new(Notify::new());
        for partition in &partitions {
            let waiting = self.waiting.entry(*partition).or_default();
            waiting.insert(number, Arc::clone(&woken));
        }
        Waiter {
            number,
            partitions,
            woken,
        }
    }

    pub(crate) fn leave(&mut self, waiter: &Waiter) {
        for partition in &waiter.partitions {
            if let Some(waiting) = self.waiting.get_mut(partition) {
                waiting.remove(&waiter.number);
                if waiting.is_empty() {
                    self.waiting.remove(partition);
                }
            }
        }
    }

    /// Wakes the fetches that wait for a partition, in arrival order.
    pub(crate) fn wake(&mut self, partition: PartitionId) {
        let waiting = self.waiting.get(&partition);
        for woken in waiting.into_iter().flat_map(BTreeMap::values) {
            woken.notify_one();
        }
    }
}
