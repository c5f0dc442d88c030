//! What an answer changes of the cluster as it is known, and which questions it answers or leaves open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use buffer_actor::PartitionId;
use buffer_actor::messages::IdChange;
use kafka_types::{ClusterSnapshot, ErrorCode};

use super::super::failure::Stall;
use super::super::listing::list;
use super::super::topic_ids::TopicId;
use super::super::troubles::of_partition;
use super::super::turns::Kind;
use super::super::view::{TopicView, View, merge_topic};
use super::{Effect, MetadataMachine};

impl MetadataMachine {
    /// Brings an answer into the snapshot, and sees to what it leaves open. Returns whether that is nothing.
    pub(super) fn merge(&mut self, now: Instant, view: View, effects: &mut Vec<Effect>) -> bool {
        let kind = self.turns.succeeded();
        // to whoever waits for topics that come, an answer about some by name tells nothing
        if kind == Kind::All || !self.watch.topics().all {
            self.refreshed = Some(now);
        }
        if kind == Kind::All {
            let askers = self.listings.answered();
            if !askers.is_empty() {
                let list = Arc::new(list(&view.topics));
                effects.push(Effect::Topics(askers, Ok(list)));
            }
        }
        let wanted = self.names();
        let mut next = ClusterSnapshot {
            brokers: view.brokers.into_iter().collect(),
            racks: view.racks,
            topics: self.snapshot.topics.clone(),
            missing: BTreeMap::new(),
        };
        // a broker that is starting, or that rejects the request, lists no brokers
        if next.brokers.is_empty() {
            next.brokers.clone_from(&self.snapshot.brokers);
            next.racks.clone_from(&self.snapshot.racks);
        }
        let mut errors: BTreeMap<Arc<str>, ErrorCode> = BTreeMap::new();
        let mut described = BTreeSet::new();
        let mut has_previous_id = false;
        for topic in view.topics {
            let name: Arc<str> = topic.name.as_str().into();
            if !self.is_of_use(kind, &wanted, &topic) {
                continue;
            }
            if topic.error == ErrorCode::NONE {
                described.insert(Arc::clone(&name));
                match self.topic_ids.judge(now, &name, topic.id) {
                    TopicId::Current => {}
                    // before the snapshot, so that the new topic is not fetched at a position of the old one
                    TopicId::Changed(change) => self.id_changed(Arc::clone(&name), change, effects),
                    TopicId::Previous => {
                        has_previous_id = true;
                        continue;
                    }
                }
                self.watch.described(&name);
                let known = next.topics.get(&name);
                let merged = merge_topic(&name, topic, known);
                next.topics.insert(name, merged);
            } else {
                // it keeps what was known of it: a passing error must not make its partitions vanish
                errors.insert(name, topic.error);
            }
        }
        if kind == Kind::All {
            // a list has all that there is and may be seen; of what somebody needs the reason is asked for by name
            for name in &wanted {
                if !described.contains(name) {
                    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                    errors.entry(Arc::clone(name)).or_insert(unknown);
                }
            }
            next.topics
                .retain(|name, _| described.contains(name) || errors.contains_key(name));
        }
        let lists_all = self.watch.topics().all;
        let is_used = |name: &Arc<str>| {
            wanted.binary_search(name).is_ok()
                || described.contains(name)
                || (lists_all && next.topics.contains_key(name))
        };
        for name in self.topic_ids.expire(now, is_used) {
            next.topics.remove(&name);
        }
        if has_previous_id {
            self.turns.want(kind);
        }
        let report_after = self.report_after();
        for (name, &error) in &errors {
            let known = next.topics.get(name);
            let news = self.watch.refused(name, known, error, now + report_after);
            if news && !self.is_assigned(name) {
                effects.push(Effect::Missing(Arc::clone(name), error));
            }
        }
        self.publish(next, effects);
        let retries_subscription = self.retry_subscription(now, kind, &errors, effects);
        // by id nothing is told of what is known by name
        if kind == Kind::Ids {
            return !self.watch.is_waiting_for_ids(&self.snapshot.topics);
        }
        self.partition_counts
            .refreshed(&self.snapshot, &errors, now + report_after, effects);
        self.troubles.note(
            now + report_after,
            Stall::begin(now, self.config.api_timeout),
            self.assigned.values(),
            &errors,
            &self.snapshot,
            effects,
        );
        let ended = self.queries.refreshed(now + report_after, |name| {
            match errors.get(name.topic()) {
                Some(error) => Some(*error),
                None if described.contains(name.topic()) => of_partition(name, &self.snapshot),
                // the call began after the request was sent
                None => None,
            }
        });
        self.end_queries(ended, effects);
        let complete = self.troubles.is_empty()
            && self.partition_counts.is_empty()
            && !self.lookups.is_leaderless(&self.snapshot)
            && !self.watch.is_waiting_for_names();
        if !complete {
            self.turns.want(Kind::Names);
        }
        complete && !retries_subscription && !has_previous_id
    }

    pub(super) fn id_changed(&self, topic: Arc<str>, change: IdChange, effects: &mut Vec<Effect>) {
        let named = self.assigned.iter();
        let named = named.filter(|(_, name)| *name.topic() == *topic);
        let partitions: Vec<PartitionId> = named.map(|(id, _)| *id).collect();
        if !partitions.is_empty() {
            effects.push(Effect::Recreated(topic, partitions, change));
        }
    }

    /// Whether anybody wants to know of the topic. A list may have been asked for by a watch that is over, or in place of ids.
    fn is_of_use(&self, kind: Kind, wanted: &[Arc<str>], topic: &TopicView) -> bool {
        let watched = self.watch.topics();
        kind == Kind::Names
            || watched.all
            || watched.ids.contains(&topic.id)
            || wanted
                .binary_search_by(|name| (**name).cmp(&topic.name))
                .is_ok()
    }

    pub(super) fn is_assigned(&self, topic: &str) -> bool {
        self.assigned.values().any(|name| name.topic() == topic)
    }

    /// Tells of the cluster if it is not what it was, and asks for the ids that it does not have.
    pub(super) fn publish(&mut self, mut next: ClusterSnapshot, effects: &mut Vec<Effect>) {
        next.missing = self.watch.missing(&next.topics);
        if next != *self.snapshot {
            self.snapshot = Arc::new(next);
            effects.push(Effect::Publish(Arc::clone(&self.snapshot)));
        }
        if self.watch.is_waiting_for_ids(&self.snapshot.topics) {
            self.turns.want(Kind::Ids);
        } else {
            self.turns.drop(Kind::Ids);
        }
    }

    /// Topics that the brokers have not known for long are gone, not on their way between them: nobody asks for their records.
    pub(super) fn forget(&mut self, topics: &[Arc<str>], effects: &mut Vec<Effect>) {
        let known = &self.snapshot.topics;
        if topics.iter().any(|topic| known.contains_key(topic)) {
            let mut next = ClusterSnapshot::clone(&self.snapshot);
            next.topics.retain(|topic, _| !topics.contains(topic));
            self.publish(next, effects);
        }
    }
}
