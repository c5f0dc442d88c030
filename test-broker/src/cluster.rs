//! The state of the whole cluster: nodes, topics, leaders. One lock guards it; every change is
//! synchronous.

mod markers;
mod node;
mod partition;
mod purgatory;
mod topics;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use kafka_protocol::ResponseError;
use record_batch::{DecodeOptions, Decoder};
use uuid::Uuid;

pub(crate) use node::Node;
pub(crate) use partition::Partition;
pub(crate) use purgatory::{PartitionId, Purgatory, Waiter};
pub(crate) use topics::{NewTopic, Topic, TopicError, Topics, check_name};

use crate::api::MetricsSubscription;
use crate::clock;
use crate::fault::Faults;
use crate::groups::Groups;
use crate::quota::Quota;
use crate::request_log::RequestLog;
use crate::sasl::Credentials;
use crate::settings::Settings;
use crate::share::Shares;
use crate::transactions::Transactions;

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) settings: Settings,
    pub(crate) id: String,
    /// The system time at the start, in milliseconds.
    pub(crate) started: i64,
    pub(crate) nodes: BTreeMap<i32, Node>,
    pub(crate) topics: Topics,
    pub(crate) groups: Groups,
    pub(crate) shares: Shares,
    pub(crate) fetch_quota: Quota,
    pub(crate) transactions: Transactions,
    pub(crate) purgatory: Purgatory,
    pub(crate) faults: Faults,
    pub(crate) requests: RequestLog,
    pub(crate) credentials: Credentials,
    pub(crate) metrics_subscription: MetricsSubscription,
    pub(crate) decoder: Decoder,
    rng: Rng,
}

impl Cluster {
    pub(crate) fn new(settings: Settings) -> Self {
        let mut rng = Rng::with_seed(settings.seed);
        let ids: Vec<i32> = settings.nodes.keys().copied().collect();
        let nodes = settings.nodes.iter().map(|(id, spec)| {
            let node = Node::new(*id, spec.clone(), &settings.session_cache, rng.fork());
            (*id, node)
        });
        Self {
            nodes: nodes.collect(),
            started: clock::system_time(),
            id: Uuid::from_bytes(rng.u128(..).to_be_bytes())
                .simple()
                .to_string(),
            topics: Topics::default(),
            groups: Groups::new(&ids, settings.groups.clone(), rng.fork()),
            shares: Shares::default(),
            fetch_quota: Quota::default(),
            transactions: Transactions::new(&ids, settings.transactions),
            purgatory: Purgatory::default(),
            faults: Faults::default(),
            requests: RequestLog::new(settings.request_log_capacity),
            credentials: Credentials::default(),
            metrics_subscription: MetricsSubscription::default(),
            decoder: Decoder::new(DecodeOptions::default()),
            rng,
            settings,
        }
    }

    /// Expires group members, record locks and transactions.
    pub(crate) fn advance(&mut self, now: Duration) {
        self.groups.advance(now);
        self.advance_transactions(now);
        self.shares.advance(&self.topics, now);
    }

    pub(crate) fn connection_closed(&mut self, node: i32, connection: u64, now: Duration) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.counters.connections_open -= 1;
        }
        self.shares
            .disconnected(connection, &self.topics, &mut self.purgatory, now);
    }

    /// The controller id reported to clients: the first live node, since any KRaft broker forwards
    /// requests to the controller.
    pub(crate) fn controller(&self) -> i32 {
        let mut live = self.live_nodes();
        live.next().map_or(-1, |node| node.id)
    }

    pub(crate) fn live_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.alive)
    }

    pub(crate) fn new_topic_id(&mut self) -> Uuid {
        topics::new_id(&mut self.rng)
    }

    pub(crate) fn create_topic(&mut self, topic: NewTopic) -> Result<&Topic, TopicError> {
        let live: Vec<i32> = self.live_nodes().map(|node| node.id).collect();
        self.topics.create(topic, &live, &mut self.rng)
    }

    /// Deletes a topic and its committed offsets, and wakes the fetches that wait for it.
    pub(crate) fn delete_topic(&mut self, name: &str) -> Option<Topic> {
        let topic = self.topics.remove(name)?;
        self.groups.forget_topic(name);
        for partition in 0..topic.partitions.len() {
            self.purgatory.wake((topic.id, partition as i32));
        }
        Some(topic)
    }

    /// Deletes an empty group with its offsets or, for a share group, its record states.
    pub(crate) fn delete_group(&mut self, id: &str) -> Result<(), ResponseError> {
        let group = self.groups.get(id).ok_or(ResponseError::GroupIdNotFound)?;
        if !group.describe(&self.topics).members.is_empty() {
            return Err(ResponseError::NonEmptyGroup);
        }
        self.groups.delete(id);
        self.shares
            .partitions
            .retain(|(group, _), _| **group != *id);
        Ok(())
    }

    /// Returns a partition, the decoder needed to change its log, and its id. After a change, the
    /// caller must wake the waiting fetches.
    pub(crate) fn partition_mut(
        &mut self,
        topic: &str,
        partition: i32,
    ) -> Option<(&mut Partition, &mut Decoder, PartitionId)> {
        let topic = self.topics.get_mut(topic)?;
        let id = (topic.id, partition);
        let partition = topic.partition_mut(partition)?;
        Some((partition, &mut self.decoder, id))
    }

    /// Fails over a dead node. Its partitions move to another in-sync replica or become leaderless,
    /// and its groups and transactional ids move to another node.
    pub(crate) fn node_died(&mut self, id: i32, now: Duration) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        node.alive = false;
        node.forget_sessions(&self.settings.session_cache, self.rng.fork());
        let live: Vec<i32> = self.live_nodes().map(|node| node.id).collect();
        self.groups.node_died(id, &live, now);
        self.transactions.coordinators.node_died(id, &live);
        self.each_partition(|partition| partition.node_died(id, &live));
    }

    /// Restores a restarted node. It leads its leaderless partitions and follows the others.
    pub(crate) fn node_returned(&mut self, id: i32, now: Duration) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.alive = true;
            self.groups.node_returned(id, now);
            self.transactions.coordinators.node_returned(id);
            self.each_partition(|partition| partition.node_returned(id));
        }
    }

    fn each_partition(&mut self, mut change: impl FnMut(&mut Partition) -> bool) {
        for topic in self.topics.iter_mut() {
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                if change(partition) {
                    self.purgatory.wake((topic.id, index as i32));
                }
            }
        }
    }
}
