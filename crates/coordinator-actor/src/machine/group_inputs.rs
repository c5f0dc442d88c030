//! The machine's inputs that concern the membership: the subscription, the metadata of its topics,
//! and the steps of a rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use kafka_types::{ClusterSnapshot, ErrorCode, Peer, TopicPartition};

use super::{CoordinatorMachine, bootstrap_peer};
use crate::assign::{AssignError, Assignments};
use crate::error::GroupError;
use crate::model::{Effect, EventId, JobId, LeaveOption, Subscription};

impl CoordinatorMachine {
    /// The cluster that the member's state and offsets are about.
    pub(crate) fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster.cluster_id.as_ref()
    }

    /// Applies a new metadata snapshot.
    pub(crate) fn cluster_changed(
        &mut self,
        now: Instant,
        cluster: Arc<ClusterSnapshot>,
        effects: &mut Vec<Effect>,
    ) {
        let brokers = cluster.brokers.iter();
        let peers = brokers.map(|(node, address)| Peer {
            node: Some(node.0),
            address: address.clone(),
        });
        // The bootstrap servers are appended to the brokers that FindCoordinator tries, as a
        // fallback in case all brokers from the metadata have been replaced.
        let bootstrap = self.config.bootstrap.iter().cloned().map(bootstrap_peer);
        self.finder.set_seeds(peers.chain(bootstrap).collect());
        let before = std::mem::replace(&mut self.cluster, cluster);
        let is_failover = match (&before.cluster_id, &self.cluster.cluster_id) {
            (Some(former), Some(current)) => former != current,
            _ => false,
        };
        self.handle(now, effects, |parts, context| {
            parts.commits.drop_deleted(&before, parts.ended, context);
            // The new cluster does not know this member. If it waited for a heartbeat to show that,
            // it would deliver records meanwhile, and again after it has rejoined.
            if is_failover {
                parts.commits.drop_all(parts.ended, context);
                parts.apply_error(ErrorCode::UNKNOWN_MEMBER_ID, None, context);
            }
            parts.committed.cluster_changed(context);
            parts.member.cluster_changed(context);
        });
        self.report_rejected_topics(effects);
    }

    /// Reports an error, once per topic, for each subscribed topic with a non-retriable Metadata
    /// error, such as a missing ACL or an invalid name. The application would otherwise wait for
    /// that topic's partitions indefinitely.
    fn report_rejected_topics(&mut self, effects: &mut Vec<Effect>) {
        let named = self.member.named().into_iter();
        let missing = named.filter_map(|topic| {
            let error = *self.cluster.missing.get(&topic)?;
            Some((topic, error))
        });
        // As in Java, a topic that does not exist yet is not an error.
        let rejected_topics: BTreeMap<_, _> =
            missing.filter(|(_, error)| !error.is_retried()).collect();
        for (topic, error) in &rejected_topics {
            if self.rejected_topics.get(topic) != Some(error) {
                effects.push(Effect::ReportOnce(GroupError::TopicRefused {
                    group: Arc::clone(&self.config.group_id),
                    topic: Arc::clone(topic),
                    error: *error,
                }));
            }
        }
        self.rejected_topics = rejected_topics;
    }

    /// Replaces the subscription, and joins the group if necessary.
    pub(crate) fn subscribe(
        &mut self,
        now: Instant,
        subscription: Subscription,
        effects: &mut Vec<Effect>,
    ) -> Result<(), GroupError> {
        let named = subscription.named();
        self.subscribe_named(now, subscription, named, effects)
    }

    /// Like [`subscribe`](Self::subscribe), with the topics that the application has named. A
    /// pattern may cover them.
    pub(crate) fn subscribe_named(
        &mut self,
        now: Instant,
        subscription: Subscription,
        named: BTreeSet<Arc<str>>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), GroupError> {
        self.note_alive(now);
        self.handle(now, effects, |parts, context| {
            parts.member.subscribe(subscription, named, context)?;
            parts.recover(context);
            Ok(())
        })?;
        // Each call of `subscribe` reports unauthorized or invalid topics again, even if they were
        // reported before.
        self.rejected_topics.clear();
        self.report_rejected_topics(effects);
        Ok(())
    }

    /// Revokes all partitions and ends the subscription. `option` decides whether the member leaves
    /// the group at once or stays until its session expires.
    pub(crate) fn unsubscribe(
        &mut self,
        now: Instant,
        option: LeaveOption,
        effects: &mut Vec<Effect>,
    ) {
        self.stats.discard_rebalance();
        self.handle(now, effects, |parts, context| {
            parts.recover(context);
            parts.member.unsubscribe(option, context);
        });
    }

    /// Requests a rebalance. It has no effect under KIP-848.
    pub(crate) fn enforce_rebalance(
        &mut self,
        now: Instant,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, _| {
            parts.member.enforce_rebalance(reason)
        });
    }

    /// Receives the result of an [`Effect::Compute`].
    pub(crate) fn computed(
        &mut self,
        now: Instant,
        id: JobId,
        result: Result<Assignments, AssignError>,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, _| parts.member.computed(id, result));
    }

    /// Records that the application has handled the rebalance event `event` and all earlier events,
    /// so that a rebalance that waited for the event can proceed.
    pub(crate) fn confirmed(&mut self, now: Instant, event: EventId, effects: &mut Vec<Effect>) {
        self.handle(now, effects, |parts, context| {
            parts.member.ownership_mut().confirmed(event, context);
        });
    }

    /// Receives the result of an [`Effect::Inspect`]: whether these revoked partitions have
    /// delivered records that are not committed yet.
    pub(crate) fn inspected(
        &mut self,
        now: Instant,
        partitions: &[TopicPartition],
        has_uncommitted: bool,
        effects: &mut Vec<Effect>,
    ) {
        self.handle(now, effects, |parts, context| {
            parts
                .member
                .ownership_mut()
                .inspected(partitions, has_uncommitted, context);
        });
    }
}
