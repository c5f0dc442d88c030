//! Fetch requests, of any version and for either broker.

use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use uuid::Uuid;

use super::{text, topic_name};
use crate::engine::Names;

/// This constant and the following ones are the first Fetch versions with the named feature.
const SESSIONS: i16 = 7;
const LEADER_EPOCH: i16 = 9;
const RACK: i16 = 11;
const LAST_FETCHED_EPOCH: i16 = 12;
const TOPIC_IDS: i16 = 13;
const REPLICA_STATE: i16 = 15;

/// The max wait of a fetch that should return at once. It is longer than such a response takes on
/// any machine.
pub(crate) const AT_ONCE_MS: i32 = 5_000;

/// A builder for Fetch requests. It omits the fields that a version lacks.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    partitions: Vec<Wanted>,
    forgotten: Vec<(String, i32)>,
    max_wait_ms: i32,
    min_bytes: i32,
    max_bytes: i32,
    isolation_level: i8,
    session: Option<String>,
    epoch: i32,
    rack: String,
    replica: i32,
}

#[derive(Clone, Debug)]
struct Wanted {
    topic: String,
    fields: FetchPartition,
}

impl Fetch {
    /// Fetches these topics, partitions and offsets, in this order. By default the fetch is
    /// sessionless, allows 1 MiB per partition and 10 MiB in total, and is expected to return at
    /// once, with a max wait of 5 s.
    pub(crate) fn of<'a>(partitions: impl IntoIterator<Item = (&'a str, i32, i64)>) -> Self {
        let partitions = partitions
            .into_iter()
            .map(|(topic, partition, offset)| Wanted {
                topic: topic.to_owned(),
                fields: FetchPartition::default()
                    .with_partition(partition)
                    .with_fetch_offset(offset)
                    .with_partition_max_bytes(1 << 20)
                    .with_current_leader_epoch(-1)
                    .with_last_fetched_epoch(-1)
                    .with_log_start_offset(-1),
            });
        Self {
            partitions: partitions.collect(),
            forgotten: Vec::new(),
            max_wait_ms: AT_ONCE_MS,
            min_bytes: 1,
            max_bytes: 10 << 20,
            isolation_level: 0,
            session: None,
            epoch: -1,
            rack: String::new(),
            replica: -1,
        }
    }

    /// Builds an incremental request that changes nothing in the session.
    pub(crate) fn next(session: &str, epoch: i32) -> Self {
        Self::of([]).in_session(session, epoch)
    }

    /// Sets the max wait, for a fetch that is not expected to return at once.
    pub(crate) fn wait(mut self, ms: i32) -> Self {
        self.max_wait_ms = ms;
        self
    }

    pub(crate) fn min_bytes(mut self, bytes: i32) -> Self {
        self.min_bytes = bytes;
        self
    }

    pub(crate) fn max_bytes(mut self, bytes: i32) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Sets the byte limit of every partition.
    pub(crate) fn partition_max_bytes(mut self, bytes: i32) -> Self {
        for wanted in &mut self.partitions {
            wanted.fields.partition_max_bytes = bytes;
        }
        self
    }

    /// Sets the byte limit of the last partition.
    pub(crate) fn last_max_bytes(mut self, bytes: i32) -> Self {
        if let Some(wanted) = self.partitions.last_mut() {
            wanted.fields.partition_max_bytes = bytes;
        }
        self
    }

    /// Sets the current leader epoch of every partition (version 9 and later).
    pub(crate) fn leader_epoch(mut self, epoch: i32) -> Self {
        for wanted in &mut self.partitions {
            wanted.fields.current_leader_epoch = epoch;
        }
        self
    }

    /// Sets the last fetched epoch of every partition (version 12 and later).
    pub(crate) fn last_fetched_epoch(mut self, epoch: i32) -> Self {
        for wanted in &mut self.partitions {
            wanted.fields.last_fetched_epoch = epoch;
        }
        self
    }

    pub(crate) fn isolation(mut self, level: i8) -> Self {
        self.isolation_level = level;
        self
    }

    pub(crate) fn in_session(mut self, session: &str, epoch: i32) -> Self {
        self.session = Some(session.to_owned());
        self.with_epoch(epoch)
    }

    pub(crate) fn with_epoch(mut self, epoch: i32) -> Self {
        self.epoch = epoch;
        self
    }

    pub(crate) fn forget(mut self, topic: &str, partition: i32) -> Self {
        self.forgotten.push((topic.to_owned(), partition));
        self
    }

    /// Sets the client's rack (version 11 and later).
    pub(crate) fn rack(mut self, rack: &str) -> Self {
        rack.clone_into(&mut self.rack);
        self
    }

    /// Sends the request as the follower on `node`.
    pub(crate) fn replica(mut self, node: i32) -> Self {
        self.replica = node;
        self
    }

    pub(crate) fn request(&self, version: i16, names: &Names) -> FetchRequest {
        let mut request = FetchRequest::default()
            .with_max_wait_ms(self.max_wait_ms)
            .with_min_bytes(self.min_bytes)
            .with_max_bytes(self.max_bytes)
            .with_isolation_level(self.isolation_level)
            .with_topics(self.topics(version, names));
        if version >= SESSIONS {
            request.session_epoch = self.epoch;
            let session = self.session.as_deref();
            request.session_id = session.map_or(0, |session| names.session(session));
            request.forgotten_topics_data = self.forgotten_topics(version, names);
        }
        if version >= RACK {
            request.rack_id = text(&self.rack);
        }
        if version < REPLICA_STATE {
            request.replica_id = BrokerId(self.replica);
        } else if self.replica >= 0 {
            request.replica_state = ReplicaState::default().with_replica_id(BrokerId(self.replica));
        }
        request
    }

    /// Groups consecutive partitions of one topic into one entry.
    fn topics(&self, version: i16, names: &Names) -> Vec<FetchTopic> {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for wanted in &self.partitions {
            let mut fields = wanted.fields.clone();
            if version < LEADER_EPOCH {
                fields.current_leader_epoch = -1;
            }
            if version < LAST_FETCHED_EPOCH {
                fields.last_fetched_epoch = -1;
            }
            let (name, id) = topic(&wanted.topic, version, names);
            match topics.last_mut() {
                Some(last) if last.topic == name && last.topic_id == id => {
                    last.partitions.push(fields);
                }
                _ => topics.push(
                    FetchTopic::default()
                        .with_topic(name)
                        .with_topic_id(id)
                        .with_partitions(vec![fields]),
                ),
            }
        }
        topics
    }

    fn forgotten_topics(&self, version: i16, names: &Names) -> Vec<ForgottenTopic> {
        let forgotten = self.forgotten.iter();
        forgotten
            .map(|(name, partition)| {
                let (name, id) = topic(name, version, names);
                ForgottenTopic::default()
                    .with_topic(name)
                    .with_topic_id(id)
                    .with_partitions(vec![*partition])
            })
            .collect()
    }
}

/// Identifies a topic by name or by id, as the version requires.
fn topic(name: &str, version: i16, names: &Names) -> (TopicName, Uuid) {
    if version >= TOPIC_IDS {
        (TopicName::default(), names.topic(name))
    } else {
        (topic_name(name), Uuid::nil())
    }
}
