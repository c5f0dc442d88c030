//! The leader and the backoff of each assigned partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use actor_kit::Backoff;
use kafka_types::{ClusterSnapshot, ErrorCode, NodeId, TopicPartition};
use kafka_wire::share::{PartitionKey, PartitionResponse};

use super::context::{Context, Effect};
use super::membership::Membership;
use super::retry::Retry;
use crate::ShareError;

/// Without it, a member that cannot read a partition would use up the delivery attempts of its records at network speed.
const UNREADABLE_BACKOFF: Backoff = Backoff {
    base: Duration::from_secs(30),
    max: Duration::from_secs(30),
};

pub(super) type Partitions = BTreeMap<PartitionKey, TopicPartition>;

#[derive(Debug)]
pub(super) struct Route {
    pub(super) name: TopicPartition,
    pub(super) leader: Option<NodeId>,
    leader_epoch: i32,
    pub(super) retry: Retry,
}

impl Route {
    fn fail(&mut self, error: ErrorCode, cx: &mut Context) {
        let partition = self.name.clone();
        self.retry.fail(
            ShareError::Partition { partition, error },
            cx.now,
            cx.config.retry,
            cx,
        );
        cx.refresh_metadata(None);
    }

    fn set_leader(&mut self, leader: Option<NodeId>, epoch: i32) {
        if leader != self.leader {
            self.retry.skip_backoff();
        }
        (self.leader, self.leader_epoch) = (leader, epoch);
    }
}

#[derive(Debug, Default)]
pub(super) struct Routes(pub(super) BTreeMap<PartitionKey, Route>);

impl Routes {
    /// Follows the assignment, without the topics that metadata lacks or the application has unsubscribed from.
    pub(super) fn update(
        &mut self,
        member: &Membership,
        cluster: &ClusterSnapshot,
        cx: &mut Context,
    ) {
        let subscribed = member
            .topics
            .iter()
            .filter_map(|name| cluster.topics.get(name));
        let topics: BTreeMap<_, _> = subscribed
            .map(|known| (known.topic.id, &known.topic.name))
            .collect();
        let mut previous = std::mem::take(&mut self.0);
        let previous_count = previous.len();
        for key in &member.assignment {
            let Some(&topic) = topics.get(&key.topic_id) else {
                continue;
            };
            let mut route = previous.remove(key).unwrap_or_else(|| Route {
                name: TopicPartition::new(std::sync::Arc::clone(topic), key.index),
                leader: None,
                leader_epoch: -1,
                retry: Retry::default(),
            });
            match cluster.leader(topic, key.index) {
                // A response has named a newer leader.
                Some((_, epoch)) if (0..route.leader_epoch).contains(&epoch) => {}
                Some((node, epoch)) => route.set_leader(Some(node), epoch),
                None => route.set_leader(None, -1),
            }
            self.0.insert(*key, route);
        }
        if !previous.is_empty() || self.0.len() != previous_count {
            cx.effects.push(Effect::Assigned(
                self.0.values().map(|route| route.name.clone()).collect(),
            ));
        }
    }

    /// Every leader, with its partitions that are neither excluded nor in backoff.
    pub(super) fn by_leader(
        &mut self,
        cluster: &ClusterSnapshot,
        excluded: &BTreeSet<TopicPartition>,
        cx: &mut Context,
    ) -> BTreeMap<NodeId, Partitions> {
        let mut leaders = BTreeMap::<_, Partitions>::new();
        for (key, route) in &mut self.0 {
            let leader = route
                .leader
                .filter(|node| cluster.brokers.contains_key(node));
            if leader.is_none() && route.retry.is_due(cx) {
                route.fail(ErrorCode::LEADER_NOT_AVAILABLE, cx);
            }
            let is_fetchable = route.retry.is_due(cx) && !excluded.contains(&route.name);
            let fetchable = is_fetchable.then(|| (*key, route.name.clone()));
            if let Some(node) = leader {
                leaders.entry(node).or_default().extend(fetchable);
            }
        }
        leaders
    }

    pub(super) fn unreadable(&mut self, error: ShareError, cx: &mut Context) {
        if let ShareError::CorruptBatch { partition, .. } = &error
            && let Some(route) = self.0.values_mut().find(|route| route.name == *partition)
        {
            route.retry.fail(error, cx.now, UNREADABLE_BACKOFF, cx);
            // The reader has reported it.
            route.retry.take_report();
        }
    }

    /// `node` has served a ShareFetch for the partition. An incremental response omits partitions with nothing to report.
    pub(super) fn fetched(
        &mut self,
        node: NodeId,
        key: &PartitionKey,
        response: Option<&PartitionResponse>,
        cx: &mut Context,
    ) {
        let Some(route) = self
            .0
            .get_mut(key)
            .filter(|route| route.leader == Some(node))
        else {
            return;
        };
        let Some(failed) = response.filter(|response| !response.fetch_error.is_ok()) else {
            return route.retry.succeed();
        };
        route.fail(failed.fetch_error, cx);
        if matches!(
            failed.fetch_error,
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH
        ) && let Some((leader, epoch)) = failed.leader
            && epoch > route.leader_epoch
        {
            route.set_leader(Some(leader), epoch);
        }
    }
}
