use uuid::Uuid;

use super::TestBroker;
use crate::cluster::{NewTopic, TopicError};
use crate::error::Error;
use crate::topic_config::TopicConfig;

impl TestBroker {
    /// Creates a topic with the default replication factor.
    ///
    /// # Errors
    /// [`Error::Topic`] if it exists, or the name or count is invalid.
    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<(), Error> {
        self.create_topic_with(name, partitions, [])
    }

    /// Creates a topic with Kafka topic configs. These take effect:
    ///
    /// | config | effect on a Produce request |
    /// |---|---|
    /// | `max.message.bytes` | MESSAGE_TOO_LARGE for a larger batch, before or after recompression |
    /// | `segment.bytes` | RECORD_LIST_TOO_LARGE for a larger batch |
    /// | `compression.type` | the broker recompresses a batch that has another codec |
    /// | `cleanup.policy` | with `compact`, INVALID_RECORD for a batch that has a record without a key |
    /// | `message.timestamp.after.max.ms`, `message.timestamp.before.max.ms` | INVALID_TIMESTAMP for a batch that has a record further from the broker's time; by default, over an hour ahead |
    /// | `message.timestamp.type` | with `LogAppendTime`, the broker's time replaces the timestamps |
    ///
    /// From Produce version 8, the response names each record with an invalid key or timestamp
    /// (KIP-467).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// # let broker = test_broker::TestBroker::builder().start_in_memory()?;
    /// broker.create_topic_with("audit", 3, [("message.timestamp.type", "LogAppendTime")])?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Topic`] if it exists or an argument is invalid.
    pub fn create_topic_with<'a>(
        &self,
        name: &str,
        partitions: i32,
        configs: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<(), Error> {
        let mut config = TopicConfig::default();
        for (key, value) in configs {
            let set = config.set(key, value);
            set.map_err(|error| topic_error(name, error))?;
        }
        let replication_factor = self.shared().cluster().settings.replication_factor;
        self.create(NewTopic {
            name: name.to_owned(),
            partitions,
            replication_factor,
            assignment: None,
            config,
        })
    }

    pub(crate) fn create(&self, topic: NewTopic) -> Result<(), Error> {
        let name = topic.name.clone();
        let mut cluster = self.shared().cluster();
        let created = cluster.create_topic(topic).map(drop);
        created.map_err(|error| topic_error(&name, error))
    }

    /// Deletes a topic and its data.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`].
    pub fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let deleted = self.shared().cluster().delete_topic(name);
        deleted.map(drop).ok_or_else(|| Error::UnknownTopic {
            topic: name.to_owned(),
        })
    }

    /// Deletes and recreates a topic: empty, with a new topic id and epochs from 0.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Topic`].
    pub fn recreate_topic(&self, name: &str) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        let Some(deleted) = cluster.delete_topic(name) else {
            return Err(Error::UnknownTopic {
                topic: name.to_owned(),
            });
        };
        let partitions = deleted.partitions.iter();
        let assignment = partitions.map(|partition| partition.replicas.clone());
        let again = NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignment: Some(assignment.collect()),
            config: deleted.config,
        };
        let created = cluster.create_topic(again).map(drop);
        created.map_err(|error| topic_error(name, error))
    }

    /// Grows a topic to `total` partitions.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`]; [`Error::Topic`] unless the count increases.
    pub fn add_partitions(&self, name: &str, total: i32) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        if cluster.topics.get(name).is_none() {
            return Err(Error::UnknownTopic {
                topic: name.to_owned(),
            });
        }
        let live: Vec<i32> = cluster.live_nodes().map(|node| node.id).collect();
        let planned = cluster.topics.plan_growth(name, total, None, &live);
        let replicas = planned.map_err(|error| topic_error(name, error))?;
        cluster.topics.grow(name, replicas);
        Ok(())
    }

    /// Adds an ACL that denies every client all operations on a topic, which need not exist.
    ///
    /// Requests for the topic fail with TOPIC_AUTHORIZATION_FAILED, and listings of all topics or
    /// offsets omit it. A group heartbeat fails only if it lists the topic. A KIP-848 pattern stops
    /// matching it when the group next resolves its patterns: for a new pattern, after any topic is
    /// created, or after ten minutes. The methods of `TestBroker`, CreateTopics and DeleteTopics
    /// ignore the ACL. In Kafka, the last two do so for a principal with those rights on the
    /// cluster.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// # let broker = test_broker::TestBroker::builder().start_in_memory()?;
    /// broker.deny_topic("payments");
    /// broker.allow_topic("payments");
    /// # Ok(())
    /// # }
    /// ```
    pub fn deny_topic(&self, topic: &str) {
        self.shared().cluster().topics.deny(topic);
    }

    /// Removes the ACL that [`deny_topic`](Self::deny_topic) added, if there is one.
    pub fn allow_topic(&self, topic: &str) {
        self.shared().cluster().topics.allow(topic);
    }

    /// The topic's id (KIP-516).
    ///
    /// # Errors
    /// [`Error::UnknownTopic`].
    pub fn topic_id(&self, name: &str) -> Result<Uuid, Error> {
        let cluster = self.shared().cluster();
        let topic = cluster.topics.get(name);
        topic
            .map(|topic| topic.id)
            .ok_or_else(|| Error::UnknownTopic {
                topic: name.to_owned(),
            })
    }
}

fn topic_error(topic: &str, error: TopicError) -> Error {
    Error::Topic {
        topic: topic.to_owned(),
        reason: error.message,
    }
}
