//! Merges a Metadata response into the cluster snapshot, and completes the application's calls that
//! waited for it, such as `list_topics`.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use actor_kit::Cursor;
use buffer_actor::messages::IdChange;
use kafka_types::{ClusterSnapshot, ErrorCode};

use super::super::failure::report_interval;
use super::super::listing::list;
use super::super::request_queue::TopicSelector;
use super::super::topic_ids::{TopicId, TopicIdHistory};
use super::super::unavailable::{ReportDelays, partition_error};
use super::super::view::{MetadataView, TopicView, merge_topic};
use super::{Effect, MetadataMachine};

impl MetadataMachine {
    /// Merges a Metadata response into the snapshot, and queues further requests if a needed topic
    /// or leader is still missing. Returns true if nothing is missing.
    pub(super) fn merge(
        &mut self,
        now: Instant,
        view: MetadataView,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let kind = self.requests.succeeded();
        self.follow_cluster(&view, kind, effects);
        // A pattern subscription discovers new topics only when all topics are requested, every
        // `metadata.max.age.ms`. While there is such a subscription, a response for only some
        // topics must not restart that timer.
        if kind == TopicSelector::All || !self.watch.topics().all {
            self.refreshed = Some(now);
        }
        if kind == TopicSelector::All {
            let calls = self.listings.take_completed();
            if !calls.is_empty() {
                let list = Arc::new(list(&view.topics));
                effects.push(Effect::Topics(calls, Ok(list)));
            }
        }
        let wanted = self.names();
        let mut next = ClusterSnapshot {
            cluster_id: view.cluster_id,
            brokers: view.brokers.into_iter().collect(),
            racks: view.racks,
            topics: BTreeMap::new(),
            missing: BTreeMap::new(),
        };
        // A broker that is starting, or that rejects the request, returns an empty broker list. The
        // snapshot then keeps the brokers that it already had.
        if next.brokers.is_empty() {
            next.cluster_id.clone_from(&self.snapshot.cluster_id);
            next.brokers.clone_from(&self.snapshot.brokers);
            next.racks.clone_from(&self.snapshot.racks);
        }
        let mut errors: BTreeMap<Arc<str>, ErrorCode> = BTreeMap::new();
        let mut described = HashSet::with_capacity(view.topics.len());
        let mut merged = Vec::with_capacity(view.topics.len());
        let mut cached = Cursor::new(&self.snapshot.topics);
        let mut has_previous_id = false;
        for topic in view.topics {
            if !self.is_needed(kind, &wanted, &topic) {
                continue;
            }
            let known = cached.get(&topic.name);
            let name = known.map_or_else(
                || topic.name.as_str().into(),
                |known| Arc::clone(&known.topic.name),
            );
            if topic.error == ErrorCode::NONE {
                described.insert(Arc::clone(&name));
                match self.topic_ids.classify(now, &name, topic.id) {
                    TopicId::Current => {}
                    // The buffer is notified of the new topic id before the snapshot is published,
                    // so that the recreated topic is not fetched at an offset of the deleted topic.
                    TopicId::Changed(change) => self.id_changed(Arc::clone(&name), change, effects),
                    TopicId::Previous => {
                        has_previous_id = true;
                        continue;
                    }
                }
                self.watch.described(&name);
                let is_working =
                    |node| next.brokers.contains_key(&node) && !self.failed_leaders.contains(&node);
                let topic = merge_topic(&name, topic, known, is_working);
                merged.push((name, topic));
            } else {
                // The topic's error is recorded, but its cached metadata is kept, because the error
                // may be transient.
                errors.insert(name, topic.error);
            }
        }
        if kind == TopicSelector::All {
            // A response for all topics omits both nonexistent and unauthorized topics. An omitted
            // topic that the consumer uses gets `UNKNOWN_TOPIC_OR_PARTITION` for now; a later
            // request by name returns its actual error.
            for name in &wanted {
                if !described.contains(name) {
                    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                    errors.entry(Arc::clone(name)).or_insert(unknown);
                }
            }
        }
        next.topics = BTreeMap::from_iter(merged);
        let mut merged = Cursor::new(&next.topics);
        let kept = self.snapshot.topics.iter().filter(|(name, _)| {
            merged.get(name).is_none()
                && (kind != TopicSelector::All
                    || described.contains(*name)
                    || errors.contains_key(*name))
        });
        let mut kept = kept
            .map(|(name, topic)| (Arc::clone(name), topic.clone()))
            .collect();
        next.topics.append(&mut kept);
        let lists_all = self.watch.topics().all;
        let is_used = |name: &Arc<str>| {
            described.contains(name)
                || wanted.binary_search(name).is_ok()
                || (lists_all && next.topics.contains_key(name))
        };
        for name in self.topic_ids.expire(now, is_used) {
            next.topics.remove(&name);
        }
        if has_previous_id {
            self.requests.want(kind);
        }
        let report_after = self.report_after();
        for (name, &error) in &errors {
            let known = next.topics.get(name);
            let is_new = self
                .watch
                .record_error(name, known, error, now + report_after);
            if is_new && !self.is_assigned(name) {
                effects.push(Effect::Missing(Arc::clone(name), error));
            }
        }
        self.lookups.start_missing_topics_at_oldest(|topic| {
            let is_unknown = errors.get(topic) == Some(&ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            is_unknown && !next.topics.contains_key(topic)
        });
        self.publish(next, effects);
        let retries_subscription = self.retry_subscription(now, kind, &errors, effects);
        // A request by topic id covers only the ids of a KIP-848 assignment. The remaining steps
        // concern topics that are requested by name, so they are skipped.
        if kind == TopicSelector::Ids {
            return !self.watch.is_waiting_for_ids(&self.snapshot.topics);
        }
        self.failed_leaders.clear();
        self.partition_counts
            .refreshed(&self.snapshot, &errors, now + report_after, effects);
        self.unavailable.record_errors(
            now,
            ReportDelays {
                missing: report_after,
                other: report_interval(self.config.api_timeout),
            },
            self.assigned.values(),
            &errors,
            &self.snapshot,
            effects,
        );
        let ended = self.queries.refreshed(now + report_after, |name| {
            match errors.get(name.topic()) {
                Some(error) => Some(*error),
                None if described.contains(name.topic()) => partition_error(name, &self.snapshot),
                // The response does not cover this topic, because the application's `list_offsets`
                // call began after the Metadata request was sent.
                None => None,
            }
        });
        self.end_queries(ended, effects);
        let complete = self.unavailable.is_empty()
            && self.partition_counts.is_empty()
            && !self.lookups.is_leaderless(&self.snapshot)
            && !self.watch.is_waiting_for_names();
        if !complete {
            self.requests.want(TopicSelector::Names);
        }
        complete && !retries_subscription && !has_previous_id
    }

    /// Forgets the former cluster after a failover. Its topic ids and leader epochs say nothing
    /// about the new one, whose topics would otherwise count as recreated and be read again.
    fn follow_cluster(
        &mut self,
        view: &MetadataView,
        kind: TopicSelector,
        effects: &mut Vec<Effect>,
    ) {
        let (Some(former), Some(current)) = (&self.snapshot.cluster_id, &view.cluster_id) else {
            return;
        };
        if former == current || view.brokers.is_empty() {
            return;
        }
        effects.push(Effect::ClusterChanged {
            former: Arc::clone(former),
            current: Arc::clone(current),
        });
        self.topic_ids = TopicIdHistory::default();
        self.snapshot = Arc::default();
        if kind != TopicSelector::All && self.watch.topics().all {
            self.requests.want(TopicSelector::All);
        }
        if kind == TopicSelector::Ids {
            self.requests.want(TopicSelector::Names);
        }
    }

    pub(super) fn id_changed(&self, topic: Arc<str>, change: IdChange, effects: &mut Vec<Effect>) {
        if let Some(partitions) = self.assigned_topics.get(&topic) {
            let partitions = partitions.iter().copied().collect();
            effects.push(Effect::Recreated(topic, partitions, change));
        }
    }

    /// Whether a topic of a Metadata response is one that the consumer uses, and so belongs in the
    /// snapshot. A response for all topics can contain others, for example if the pattern
    /// subscription has ended since the request was sent.
    fn is_needed(&self, kind: TopicSelector, wanted: &[Arc<str>], topic: &TopicView) -> bool {
        let watched = self.watch.topics();
        kind == TopicSelector::Names
            || watched.all
            || watched.ids.contains(&topic.id)
            || wanted
                .binary_search_by(|name| (**name).cmp(&topic.name))
                .is_ok()
    }

    pub(super) fn is_assigned(&self, topic: &str) -> bool {
        self.assigned_topics.contains_key(topic)
    }

    /// Sends the snapshot to the other actors if it has changed. If the group's assignment has a
    /// topic id that the snapshot lacks, it also queues a Metadata request by topic id.
    pub(super) fn publish(&mut self, mut next: ClusterSnapshot, effects: &mut Vec<Effect>) {
        next.missing = self.watch.missing(&next.topics);
        if next != *self.snapshot {
            self.snapshot = Arc::new(next);
            self.lookups.reroute();
            effects.push(Effect::Publish(Arc::clone(&self.snapshot)));
        }
        self.request_unknown_ids();
    }

    pub(super) fn request_unknown_ids(&mut self) {
        if self.watch.is_waiting_for_ids(&self.snapshot.topics) {
            self.requests.want(TopicSelector::Ids);
        } else {
            self.requests.drop(TopicSelector::Ids);
        }
    }

    /// Removes topics from the snapshot and publishes the result, so that they are no longer
    /// fetched. An assigned topic is removed only after brokers have reported it as unknown for
    /// some time, which distinguishes a deletion from slow metadata propagation.
    pub(super) fn forget(&mut self, topics: &[Arc<str>], effects: &mut Vec<Effect>) {
        let known = &self.snapshot.topics;
        if topics.iter().any(|topic| known.contains_key(topic)) {
            let mut next = ClusterSnapshot::clone(&self.snapshot);
            for topic in topics {
                next.topics.remove(topic);
            }
            self.publish(next, effects);
        }
    }
}
