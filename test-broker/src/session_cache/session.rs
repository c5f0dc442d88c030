use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

/// A partition as a Fetch request identifies it: by topic id from version 13 (KIP-516), and by name
/// before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionKey {
    /// The topic's name; `None` while its id is unknown.
    pub(crate) topic: Option<Arc<str>>,
    /// The topic's id, nil before version 13.
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
}

/// The identity of a partition within a session: by topic id if there is one, otherwise by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Identity {
    Id(Uuid, i32),
    Name(Option<Arc<str>>, i32),
}

impl PartitionKey {
    pub(crate) fn identity(&self) -> Identity {
        if self.topic_id.is_nil() {
            Identity::Name(self.topic.clone(), self.partition)
        } else {
            Identity::Id(self.topic_id, self.partition)
        }
    }
}

/// A request's parameters for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchParameters {
    pub(crate) fetch_offset: i64,
    pub(crate) max_bytes: i32,
    /// The leader epoch that the client knows; -1 skips the check.
    pub(crate) current_leader_epoch: i32,
    /// The epoch of the last fetched batch, or -1. Only followers send it.
    pub(crate) last_fetched_epoch: i32,
}

/// A partition of a session, with the offsets last sent to the client.
#[derive(Clone, Debug)]
pub(super) struct SessionPartition {
    pub(super) key: PartitionKey,
    pub(super) parameters: FetchParameters,
    /// The last high watermark sent. It is -1 initially and after an error, so that the next
    /// response lists the partition.
    pub(super) high_watermark: i64,
    /// The last log start offset sent; -1 initially.
    pub(super) log_start_offset: i64,
}

/// One incremental fetch session.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: i32,
    pub(super) privileged: bool,
    pub(super) uses_topic_ids: bool,
    pub(super) created: Duration,
    pub(super) last_used: Duration,
    /// The epoch that the next request must carry.
    pub(super) epoch: i32,
    /// The partition count at the last use, which eviction compares.
    pub(super) cached_size: usize,
    places: HashMap<Identity, u64>,
    order: BTreeMap<u64, SessionPartition>,
    next_place: u64,
}

impl Session {
    pub(super) fn new(
        id: i32,
        privileged: bool,
        uses_topic_ids: bool,
        partitions: Vec<SessionPartition>,
        now: Duration,
    ) -> Self {
        let mut session = Self {
            id,
            privileged,
            uses_topic_ids,
            created: now,
            last_used: now,
            epoch: 1,
            cached_size: 0,
            places: HashMap::new(),
            order: BTreeMap::new(),
            next_place: 0,
        };
        for partition in partitions {
            session.push(partition);
        }
        session.cached_size = session.len();
        session
    }

    fn push(&mut self, partition: SessionPartition) {
        let place = self.next_place;
        self.next_place += 1;
        if let Some(old) = self.places.insert(partition.key.identity(), place) {
            self.order.remove(&old);
        }
        self.order.insert(place, partition);
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.order.values().map(|partition| &partition.key)
    }

    pub(super) fn partitions_mut(&mut self) -> impl Iterator<Item = &mut SessionPartition> {
        self.order.values_mut()
    }

    pub(super) fn get_mut(&mut self, identity: &Identity) -> Option<&mut SessionPartition> {
        let place = self.places.get(identity)?;
        self.order.get_mut(place)
    }

    /// Adds a partition or updates its parameters. A new partition is always listed in its first
    /// response.
    pub(super) fn update(&mut self, key: PartitionKey, parameters: FetchParameters) {
        match self.get_mut(&key.identity()) {
            Some(partition) => partition.parameters = parameters,
            None => self.push(SessionPartition {
                key,
                parameters,
                high_watermark: -1,
                log_start_offset: -1,
            }),
        }
    }

    pub(super) fn forget(&mut self, identity: &Identity) {
        if let Some(place) = self.places.remove(identity) {
            self.order.remove(&place);
        }
    }

    /// Moves a partition that returned records to the end, so that no other starves (KAFKA-12330).
    pub(super) fn move_to_end(&mut self, identity: &Identity) {
        let Some(place) = self.places.get(identity) else {
            return;
        };
        if let Some(partition) = self.order.remove(place) {
            self.push(partition);
        }
    }
}

/// The next session epoch. It wraps from 2^31 - 1 to 1, because 0 requests a new session.
pub(super) fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
