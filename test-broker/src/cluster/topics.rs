use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use fastrand::Rng;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use record_batch::TopicPartition;
use uuid::Uuid;

use super::{Partition, PartitionId};
use crate::topic_config::TopicConfig;

/// The maximum number of partitions in a topic.
const MAX_PARTITIONS: i32 = 100_000;
const MAX_NAME: usize = 249;

#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) name: Arc<str>,
    pub(crate) id: Uuid,
    pub(crate) config: TopicConfig,
    pub(crate) partitions: Vec<Partition>,
}

impl Topic {
    pub(crate) fn partition(&self, partition: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(partition).ok()?)
    }

    pub(crate) fn partition_mut(&mut self, partition: i32) -> Option<&mut Partition> {
        self.partitions.get_mut(usize::try_from(partition).ok()?)
    }
}

/// The parameters of a topic to create.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewTopic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i16,
    /// Each partition's replicas. If set, it overrides the partition count and replication factor.
    pub(crate) assignment: Option<Vec<Vec<i32>>>,
    pub(crate) config: TopicConfig,
}

/// The error code and message of a failed topic operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicError {
    pub(crate) error: ResponseError,
    pub(crate) message: String,
}

impl TopicError {
    pub(crate) fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: message.into(),
        }
    }
}

impl From<ResponseError> for TopicError {
    fn from(error: ResponseError) -> Self {
        Self::new(error, "")
    }
}

#[derive(Debug, Default)]
pub(crate) struct Topics {
    by_name: BTreeMap<Arc<str>, Topic>,
    names: HashMap<Uuid, Arc<str>>,
    /// The topics by their names in metrics, which must differ.
    by_metric_name: HashMap<String, Arc<str>>,
    /// The names that have a DENY ACL. An ACL does not depend on its topic's existence.
    denied: BTreeSet<Arc<str>>,
    /// The number of topics ever created.
    created: u64,
}

fn metric_name(topic: &str) -> String {
    topic.replace('.', "_")
}

impl Topics {
    pub(crate) fn deny(&mut self, name: &str) {
        self.denied.insert(Arc::from(name));
    }

    pub(crate) fn allow(&mut self, name: &str) {
        self.denied.remove(name);
    }

    pub(crate) fn denied(&self) -> &BTreeSet<Arc<str>> {
        &self.denied
    }

    /// Checks a client's access. It precedes the check for existence, so that an error does not
    /// reveal a topic.
    pub(crate) fn authorize(&self, name: &str) -> Result<(), ResponseError> {
        match self.denied.contains(name) {
            true => Err(ResponseError::TopicAuthorizationFailed),
            false => Ok(()),
        }
    }

    /// Like [`authorize`](Self::authorize). An unknown id passes, because it has no name that an
    /// ACL could match.
    pub(crate) fn authorize_id(&self, id: Uuid) -> Result<(), ResponseError> {
        self.name_of(id).map_or(Ok(()), |name| self.authorize(name))
    }

    /// Checks the topics that a heartbeat lists. A heartbeat that omits its unchanged subscription
    /// passes.
    pub(crate) fn authorize_subscription(
        &self,
        names: Option<&[TopicName]>,
    ) -> Result<(), ResponseError> {
        names
            .into_iter()
            .flatten()
            .try_for_each(|name| self.authorize(name))
    }

    pub(crate) fn created(&self) -> u64 {
        self.created
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Topic> {
        self.by_name.get(name)
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Topic> {
        self.by_name.get_mut(name)
    }

    pub(crate) fn configure(&mut self, name: &str, config: TopicConfig) {
        if let Some(topic) = self.get_mut(name) {
            topic.config = config;
        }
    }

    pub(crate) fn name_of(&self, id: Uuid) -> Option<&Arc<str>> {
        self.names.get(&id)
    }

    /// A partition and the name of its topic.
    pub(crate) fn partition_by_id(
        &self,
        (topic, index): PartitionId,
    ) -> Result<(&str, &Partition), ResponseError> {
        let topic = self.name_of(topic).and_then(|name| self.get(name));
        let topic = topic.ok_or(ResponseError::UnknownTopicId)?;
        let partition = topic
            .partition(index)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        Ok((&topic.name, partition))
    }

    /// Like [`partition_by_id`](Self::partition_by_id), but fails unless `node` is the leader.
    pub(crate) fn led_by(
        &self,
        id: PartitionId,
        node: i32,
    ) -> Result<(&str, &Partition), ResponseError> {
        let (name, partition) = self.partition_by_id(id)?;
        partition.check_access(node, -1, true)?;
        Ok((name, partition))
    }

    /// Names a partition. An unknown topic id stands in for the topic name.
    pub(crate) fn label(&self, (topic, index): PartitionId) -> TopicPartition {
        match self.name_of(topic) {
            Some(name) => TopicPartition::new(&**name, index),
            None => TopicPartition::new(topic.to_string().as_str(), index),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Topic> {
        self.by_name.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Topic> {
        self.by_name.values_mut()
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Topic> {
        let topic = self.by_name.remove(name)?;
        self.names.remove(&topic.id);
        self.by_metric_name.remove(&metric_name(name));
        Some(topic)
    }

    /// Validates a new topic against the live nodes and returns each partition's replicas.
    pub(crate) fn plan(&self, topic: &NewTopic, live: &[i32]) -> Result<Vec<Vec<i32>>, TopicError> {
        check_name(&topic.name)?;
        if self.by_name.contains_key(topic.name.as_str()) {
            let message = format!("Topic '{}' already exists.", topic.name);
            return Err(TopicError::new(ResponseError::TopicAlreadyExists, message));
        }
        if let Some(other) = self.by_metric_name.get(&metric_name(&topic.name)) {
            let message = format!(
                "Topic '{}' and the existing '{other}' would have the same metric names.",
                topic.name
            );
            return Err(TopicError::new(
                ResponseError::InvalidTopicException,
                message,
            ));
        }
        match &topic.assignment {
            Some(assignment) => check_assignment(assignment, live),
            None => assign(topic, live),
        }
    }

    pub(super) fn create(
        &mut self,
        topic: NewTopic,
        live: &[i32],
        rng: &mut Rng,
    ) -> Result<&Topic, TopicError> {
        let replicas = self.plan(&topic, live)?;
        let name: Arc<str> = Arc::from(topic.name);
        let id = new_id(rng);
        self.created += 1;
        self.names.insert(id, Arc::clone(&name));
        self.by_metric_name
            .insert(metric_name(&name), Arc::clone(&name));
        let partitions = replicas.into_iter().map(Partition::new).collect();
        let created = Topic {
            name: Arc::clone(&name),
            id,
            config: topic.config,
            partitions,
        };
        Ok(self.by_name.entry(name).or_insert(created))
    }

    /// Validates a topic's growth to `total` partitions, and returns the replicas of the new ones.
    /// Without an `assignment`, they are placed as if the topic had been created with that count.
    pub(crate) fn plan_growth(
        &self,
        name: &str,
        total: i32,
        assignment: Option<&[Vec<i32>]>,
        live: &[i32],
    ) -> Result<Vec<Vec<i32>>, TopicError> {
        let topic = self
            .get(name)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let existing = topic.partitions.len();
        let added = usize::try_from(total).unwrap_or(0).saturating_sub(existing);
        if added == 0 {
            let message = format!("it has {existing} partitions already");
            return Err(TopicError::new(ResponseError::InvalidPartitions, message));
        }
        let replicas = topic.partitions.first().map_or(1, |p| p.replicas.len());
        if let Some(assignment) = assignment {
            if assignment.len() != added || assignment.iter().any(|it| it.len() != replicas) {
                let message = format!("Assign {added} partitions with {replicas} replicas each.");
                return Err(TopicError::new(
                    ResponseError::InvalidReplicaAssignment,
                    message,
                ));
            }
            return check_assignment(assignment, live);
        }
        let grown = NewTopic {
            partitions: total,
            replication_factor: i16::try_from(replicas).unwrap_or(1),
            ..NewTopic::default()
        };
        Ok(assign(&grown, live)?.split_off(existing))
    }

    /// Adds partitions with these replicas.
    pub(crate) fn grow(&mut self, name: &str, replicas: Vec<Vec<i32>>) {
        if let Some(topic) = self.get_mut(name) {
            topic
                .partitions
                .extend(replicas.into_iter().map(Partition::new));
        }
    }
}

/// Generates a random topic id.
pub(super) fn new_id(rng: &mut Rng) -> Uuid {
    uuid::Builder::from_random_bytes(rng.u128(..).to_be_bytes()).into_uuid()
}

/// Validates a topic name like Kafka's `Topic.validate`.
pub(crate) fn check_name(name: &str) -> Result<(), TopicError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let message = match name {
        "" => "it must not be empty".to_owned(),
        "." | ".." => format!("it must not be '{name}'"),
        _ if name.len() > MAX_NAME => {
            format!("it has {} characters, {MAX_NAME} are allowed", name.len())
        }
        _ if !name.chars().all(legal) => {
            format!("'{name}' has characters other than ASCII letters, digits, '.', '_' and '-'")
        }
        _ => return Ok(()),
    };
    Err(TopicError::new(
        ResponseError::InvalidTopicException,
        format!("Topic name is invalid: {message}"),
    ))
}

fn check_assignment(assignment: &[Vec<i32>], live: &[i32]) -> Result<Vec<Vec<i32>>, TopicError> {
    for replicas in assignment {
        let known = replicas.iter().all(|replica| live.contains(replica));
        let mut distinct = replicas.clone();
        distinct.sort_unstable();
        distinct.dedup();
        let alike = assignment.first().map(Vec::len) == Some(replicas.len());
        if replicas.is_empty() || !known || !alike || distinct.len() != replicas.len() {
            let message = format!(
                "{replicas:?}: each partition needs the same number of distinct live brokers."
            );
            return Err(TopicError::new(
                ResponseError::InvalidReplicaAssignment,
                message,
            ));
        }
    }
    Ok(assignment.to_vec())
}

/// Places leaders round-robin over the live nodes, and each partition's followers on the next
/// nodes.
fn assign(topic: &NewTopic, live: &[i32]) -> Result<Vec<Vec<i32>>, TopicError> {
    if !(1..=MAX_PARTITIONS).contains(&topic.partitions) {
        let message = format!("Number of partitions must be 1 to {MAX_PARTITIONS}.");
        return Err(TopicError::new(ResponseError::InvalidPartitions, message));
    }
    let replicas = usize::try_from(topic.replication_factor).unwrap_or(0);
    if replicas == 0 || replicas > live.len() {
        let message = format!(
            "Replication factor is {}, but must be 1 to {}.",
            topic.replication_factor,
            live.len()
        );
        return Err(TopicError::new(
            ResponseError::InvalidReplicationFactor,
            message,
        ));
    }
    let partitions = 0..topic.partitions as usize;
    Ok(partitions
        .map(|first| {
            let nodes = live.iter().cycle().skip(first % live.len());
            nodes.take(replicas).copied().collect()
        })
        .collect())
}
