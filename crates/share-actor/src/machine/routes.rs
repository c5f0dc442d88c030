//! The leader and the backoff of each assigned partition, which together are its *route*. Each
//! input of the machine examines only the routes that have changed.
//!
//! A partition is *excluded* while the application wants none of its records.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::Backoff;
use kafka_types::{ClusterSnapshot, ErrorCode, NodeId, TopicPartition};
use kafka_wire::share::{PartitionKey, PartitionResponse};

use super::context::{Context, Effect};
use super::membership::Membership;
use super::retry::Retry;
use crate::{Event, ShareError};

/// The backoff after a batch that cannot be decoded. Without it, this member would use up the
/// delivery attempts of the partition's records at network speed.
const UNREADABLE_BACKOFF: Backoff = Backoff {
    base: Duration::from_secs(30),
    max: Duration::from_secs(30),
};

pub(super) type Partitions = BTreeMap<PartitionKey, TopicPartition>;

#[derive(Debug)]
pub(super) struct Route {
    pub(super) name: TopicPartition,
    pub(super) leader: Option<NodeId>,
    /// The epoch of `leader`, or -1 if it is unknown.
    leader_epoch: i32,
    leader_source: LeaderSource,
    retry: Retry,
    /// Whether the latest failure is that the metadata had no leader.
    has_lacked_leader: bool,
    indexed: IndexEntry,
}

/// The state of a route as the [`Index`] and the sessions last received it.
#[derive(Debug, Clone, Copy, Default)]
struct IndexEntry {
    /// The leader, if its address is known.
    leader: Option<NodeId>,
    /// The partition is neither excluded nor in backoff.
    is_fetchable: bool,
    /// The end of the backoff, if the partition is in one.
    backoff: Option<Instant>,
}

impl IndexEntry {
    /// The leader whose session may fetch the partition.
    fn session(self) -> Option<NodeId> {
        if self.is_fetchable { self.leader } else { None }
    }
}

/// A change of the partitions that a leader's session may fetch.
#[derive(Debug)]
pub(super) enum Change {
    Add(PartitionKey, TopicPartition),
    Remove(PartitionKey),
}

#[derive(Debug, Default)]
struct LeaderPartitions {
    /// How many assigned partitions the broker leads, including those that cannot be fetched now.
    partitions: usize,
    /// The partitions whose last attempt has failed.
    failing: BTreeSet<PartitionKey>,
}

/// All routes, by leader and by the end of their backoff.
#[derive(Debug, Default)]
struct Index {
    leaders: BTreeMap<NodeId, LeaderPartitions>,
    backoffs: BTreeSet<(Instant, PartitionKey)>,
    /// The changes that `Routes::advance` has yet to return for the sessions.
    changes: Vec<(NodeId, Change)>,
}

impl Index {
    /// Replaces the route's entry with `next`, and notes the resulting changes for the sessions.
    fn place(&mut self, key: PartitionKey, route: &mut Route, next: IndexEntry) {
        #[cfg(test)]
        super::tests::count_visit();
        let former = std::mem::replace(&mut route.indexed, next);
        if let Some(at) = former.backoff {
            self.backoffs.remove(&(at, key));
        }
        if let Some(at) = next.backoff {
            self.backoffs.insert((at, key));
        }
        if let Some(node) = former.leader
            && let Entry::Occupied(mut leader) = self.leaders.entry(node)
        {
            leader.get_mut().partitions -= 1;
            leader.get_mut().failing.remove(&key);
            if leader.get().partitions == 0 {
                leader.remove();
            }
        }
        if let Some(node) = next.leader {
            let leader = self.leaders.entry(node).or_default();
            leader.partitions += 1;
            if route.retry.is_failing() {
                leader.failing.insert(key);
            }
        }
        if former.session() != next.session() {
            if let Some(node) = former.session() {
                self.changes.push((node, Change::Remove(key)));
            }
            if let Some(node) = next.session() {
                self.changes
                    .push((node, Change::Add(key, route.name.clone())));
            }
        }
    }
}

/// What decides a route's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaderSource {
    /// Each snapshot replaces the leader. The metadata actor has filtered out stale ones.
    Metadata,
    /// A ShareFetch response has named the leader, which stays until the snapshot reaches its epoch.
    Hint,
}

impl Route {
    /// Why the partition cannot be fetched, and for how long. The lack of a leader ends as soon as
    /// the metadata has one, because under a quota the next ShareFetch can be a minute later.
    pub(super) fn failure(&self) -> Option<(ShareError, Duration)> {
        if self.has_lacked_leader && self.indexed.leader.is_some() {
            None
        } else {
            self.retry.failure()
        }
    }

    /// Starts the partition's backoff, and requests metadata in case its leader has changed.
    fn fail(&mut self, error: ErrorCode, cx: &mut Context) {
        let partition = self.name.clone();
        self.retry.fail(
            ShareError::Partition { partition, error },
            cx.now,
            cx.config.retry,
            cx,
        );
        // After a failure, the epoch of a hint proves nothing.
        self.leader_source = LeaderSource::Metadata;
        cx.refresh_metadata(self.leader);
    }

    /// The leader, if the metadata has its address.
    fn reachable_leader(&self, cluster: &ClusterSnapshot) -> Option<NodeId> {
        self.leader
            .filter(|node| cluster.brokers.contains_key(node))
    }

    fn set_leader(&mut self, leader: Option<NodeId>, epoch: i32, source: LeaderSource) {
        // The backoff was for the former leader, so the new one is tried at once.
        if leader != self.leader {
            self.retry.skip_backoff();
        }
        self.leader = leader;
        self.leader_epoch = epoch;
        self.leader_source = source;
    }
}

#[derive(Debug, Default)]
pub(super) struct Routes {
    all: BTreeMap<PartitionKey, Route>,
    /// The key of each route in `all`, because the application names partitions by topic name.
    keys: BTreeMap<TopicPartition, PartitionKey>,
    /// The partitions of which the application wants no records for now.
    excluded: BTreeSet<TopicPartition>,
    /// The routes whose entry in the index may be outdated.
    changed: BTreeSet<PartitionKey>,
    /// The routes that have failed since a poll last looked for errors.
    failed: BTreeSet<PartitionKey>,
    index: Index,
}

impl Routes {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&PartitionKey, &Route)> {
        self.all.iter()
    }

    /// Follows the assignment, without the topics that metadata lacks or the application has
    /// unsubscribed from.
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
        let mut previous = std::mem::take(&mut self.all);
        let previous_count = previous.len();
        for key in &member.assignment {
            let Some(&topic) = topics.get(&key.topic_id) else {
                continue;
            };
            let mut route = previous.remove(key).unwrap_or_else(|| Route {
                name: TopicPartition::new(std::sync::Arc::clone(topic), key.index),
                leader: None,
                leader_epoch: -1,
                leader_source: LeaderSource::Metadata,
                retry: Retry::default(),
                has_lacked_leader: false,
                indexed: IndexEntry::default(),
            });
            let is_hinted = route.leader_source == LeaderSource::Hint;
            match cluster.leader(topic, key.index) {
                Some((_, epoch)) if is_hinted && (0..route.leader_epoch).contains(&epoch) => {}
                Some((node, epoch)) => route.set_leader(Some(node), epoch, LeaderSource::Metadata),
                None => route.set_leader(None, -1, LeaderSource::Metadata),
            }
            // `advance` must index a new route or a new leader, and must fail a route that has
            // none.
            if route.indexed.leader.is_none()
                || route.indexed.leader != route.reachable_leader(cluster)
            {
                self.changed.insert(*key);
            }
            self.all.insert(*key, route);
        }
        // `previous` now has only the partitions that are no longer assigned. If it is empty,
        // another count means that partitions were added.
        if !previous.is_empty() || self.all.len() != previous_count {
            let keys = self
                .all
                .iter()
                .map(|(key, route)| (route.name.clone(), *key));
            self.keys = keys.collect();
            cx.effects
                .push(Effect::Assigned(self.keys.keys().cloned().collect()));
        }
        let kept_count = previous_count - previous.len();
        if self.all.len() > kept_count {
            cx.gains += 1;
            cx.effects.push(Effect::Emit(Event::NewPartitions));
        }
        for (key, mut route) in previous {
            // The default entry has no leader, which removes the partition from its session.
            self.index.place(key, &mut route, IndexEntry::default());
        }
    }

    /// Replaces the set of excluded partitions.
    pub(super) fn exclude(&mut self, partitions: BTreeSet<TopicPartition>) {
        let names = self.excluded.symmetric_difference(&partitions);
        self.changed
            .extend(names.filter_map(|name| self.keys.get(name)));
        self.excluded = partitions;
    }

    /// Returns how the fetchable partitions of each leader have changed since the previous call.
    pub(super) fn advance(
        &mut self,
        cluster: &ClusterSnapshot,
        cx: &mut Context,
    ) -> Vec<(NodeId, Change)> {
        let ended = self
            .index
            .backoffs
            .iter()
            .take_while(|(at, _)| *at <= cx.now);
        self.changed.extend(ended.map(|(_, key)| key));
        for key in std::mem::take(&mut self.changed) {
            let Some(route) = self.all.get_mut(&key) else {
                continue;
            };
            let leader = route.reachable_leader(cluster);
            // A missing leader counts as a failed attempt, so metadata is requested after each
            // backoff, and a poll reports the error if it lasts.
            if leader.is_none() && route.retry.is_due(cx) {
                route.fail(ErrorCode::LEADER_NOT_AVAILABLE, cx);
                route.has_lacked_leader = true;
                self.failed.insert(key);
            }
            let backoff = route.retry.not_before().filter(|at| cx.now < *at);
            let indexed = IndexEntry {
                leader,
                is_fetchable: backoff.is_none() && !self.excluded.contains(&route.name),
                backoff,
            };
            self.index.place(key, route, indexed);
        }
        // This sets the timer for the backoff that ends first.
        if let Some(&(at, _)) = self.index.backoffs.first() {
            cx.is_due(at);
        }
        std::mem::take(&mut self.index.changes)
    }

    /// The brokers that lead an assigned partition, even an excluded one.
    pub(super) fn leaders(&self) -> impl Iterator<Item = NodeId> {
        self.index.leaders.keys().copied()
    }

    pub(super) fn is_leader(&self, node: NodeId) -> bool {
        self.index.leaders.contains_key(&node)
    }

    /// The errors that are due for a poll.
    pub(super) fn take_reports(&mut self) -> impl Iterator<Item = ShareError> {
        let failed = std::mem::take(&mut self.failed).into_iter();
        failed.filter_map(|key| self.all.get_mut(&key)?.retry.take_report())
    }

    /// Makes the partition of a corrupt batch back off.
    pub(super) fn unreadable(&mut self, error: ShareError, cx: &mut Context) {
        if let ShareError::CorruptBatch { partition, .. } = &error
            && let Some(key) = self.keys.get(partition)
            && let Some(route) = self.all.get_mut(key)
        {
            route.retry.fail(error, cx.now, UNREADABLE_BACKOFF, cx);
            route.has_lacked_leader = false;
            // The reader has returned this error already, so no later poll may return it again.
            route.retry.take_report();
            self.changed.insert(*key);
        }
    }

    /// Updates the routes after `node` has served a ShareFetch for the partitions that
    /// `is_requested` accepts. An incremental response omits partitions with nothing to report,
    /// which ends the failure of those that were failing.
    pub(super) fn fetched(
        &mut self,
        node: NodeId,
        is_requested: impl Fn(&PartitionKey) -> bool,
        responses: &BTreeMap<PartitionKey, PartitionResponse>,
        cx: &mut Context,
    ) {
        let errors = responses
            .values()
            .filter(|found| !found.fetch_error.is_ok());
        let failing = self
            .index
            .leaders
            .get(&node)
            .into_iter()
            .flat_map(|leader| &leader.failing);
        let keys = errors.map(|found| found.key).chain(failing.copied());
        for key in BTreeSet::from_iter(keys.filter(is_requested)) {
            self.partition_fetched(node, key, responses.get(&key), cx);
        }
    }

    /// Ends a partition's failure, or notes a new one and follows the leader that the response
    /// names.
    fn partition_fetched(
        &mut self,
        node: NodeId,
        key: PartitionKey,
        response: Option<&PartitionResponse>,
        cx: &mut Context,
    ) {
        let Some(route) = self.all.get_mut(&key) else {
            return;
        };
        // The leader has changed since the request, so the response says nothing about the new one.
        if route.leader != Some(node) {
            return;
        }
        self.changed.insert(key);
        route.has_lacked_leader = false;
        let Some(failed) = response.filter(|response| !response.fetch_error.is_ok()) else {
            return route.retry.succeed();
        };
        route.fail(failed.fetch_error, cx);
        self.failed.insert(key);
        // With these errors, the broker may name the current leader, which saves the wait for
        // metadata (KIP-951).
        if matches!(
            failed.fetch_error,
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH
        ) && let Some((leader, epoch)) = failed.leader
            && epoch > route.leader_epoch
        {
            route.set_leader(Some(leader), epoch, LeaderSource::Hint);
        }
    }
}
