//! The records that the subscribed topics held at the start, for `until_end` and
//! `ready.when.caught.up`. No clock, no I/O.
//!
//! An assignment proves nothing about the partitions outside it: they may be between two owners,
//! belong to a member that has crashed, or be in a topic without metadata. Such a partition is
//! therefore finished only when the group's commit has reached its end, or when its records no
//! longer exist. A [survey](crate::handle::survey) makes the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use buffer_actor::{PartitionState, ReadLimit};
use kafka_types::{ErrorCode, TopicPartition};
use metadata_actor::OffsetSpec;
use uuid::Uuid;

use crate::error::abridged;
use crate::status::Inputs;

/// The end of a partition is its high watermark. The last stable offset would omit the committed
/// records after an open transaction.
pub(crate) const END: ReadLimit = ReadLimit::HighWatermark;

/// The lookup of [`END`].
pub(crate) const END_SPEC: OffsetSpec = OffsetSpec::HighWatermark;

const NAMES_SHOWN: usize = 3;

/// Describes the open transaction that keeps a consumer with this limit from the partition's end,
/// if there is one.
pub(crate) fn open_transaction(state: &PartitionState, limit: ReadLimit) -> Option<String> {
    let stable = state.known_end(limit)?;
    let name = state.name();
    let is_blocked = state.is_at_limit(limit)? && stable < state.known_end(END)?;
    is_blocked.then(|| format!("{name} has an open transaction at offset {stable}"))
}

/// What Metadata has returned for a topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outline {
    pub(crate) id: Uuid,
    pub(crate) partitions: usize,
}

pub(crate) type Outlines = BTreeMap<Arc<str>, Result<Outline, ErrorCode>>;

#[derive(Debug, Default)]
struct Topic {
    /// The id at the start; `None` until Metadata has returned the partitions.
    id: Option<Uuid>,
    /// The current Metadata error, and since when the topic has had it.
    error: Option<(ErrorCode, Instant)>,
}

#[derive(Debug, Default)]
pub(crate) struct Partition {
    /// The first end that a lookup has found, unless the log has shrunk since.
    end: Option<i64>,
    /// The end at the latest lookup.
    log_end: i64,
    committed: Option<i64>,
}

impl Partition {
    pub(crate) const fn has_end(&self) -> bool {
        self.end.is_some()
    }

    /// A commit beyond the log is out of range, so its owner may still return to the log start.
    pub(crate) fn is_commit_in_doubt(&self) -> bool {
        self.committed > Some(self.log_end)
    }

    fn is_finished(&self) -> bool {
        let Some(end) = self.end else {
            return false;
        };
        let committed = match self.committed {
            Some(offset) if !self.is_commit_in_doubt() => offset,
            _ => 0,
        };
        committed >= end
    }
}

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    inputs: Option<Arc<Inputs>>,
    /// The id of the cluster that the topics and ends are from.
    cluster: Option<Arc<str>>,
    /// The topics of the start; `None` until they are known. A pattern's later topics have no
    /// records from before the start.
    topics: Option<BTreeMap<Arc<str>, Topic>>,
    /// The partitions that are not known to be finished.
    remaining: BTreeMap<TopicPartition, Partition>,
    /// When a partition last got its first end.
    end_found_at: Option<Instant>,
}

/// A backlog that a survey updates while others read it.
#[derive(Debug, Default)]
pub(crate) struct SharedBacklog(Mutex<Backlog>);

impl SharedBacklog {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backlog {
    /// Starts again if the subscription has changed.
    pub(crate) fn follow(&mut self, inputs: Option<Arc<Inputs>>) {
        if self.inputs != inputs {
            *self = Self {
                inputs,
                ..Self::default()
            };
        }
    }

    /// Starts again after a failover, and returns whether it has. The new cluster's topics have
    /// other ids, and would otherwise count as recreated and so as finished.
    pub(crate) fn follow_cluster(&mut self, id: Option<&Arc<str>>) -> bool {
        let Some(id) = id else {
            return false;
        };
        let has_moved = self.cluster.as_ref().is_some_and(|former| former != id);
        if has_moved {
            *self = Self {
                inputs: self.inputs.take(),
                ..Self::default()
            };
        }
        self.cluster = Some(Arc::clone(id));
        has_moved
    }

    pub(crate) fn follows(&self, inputs: &Arc<Inputs>) -> bool {
        self.inputs.as_ref() == Some(inputs)
    }

    /// Whether no end remains to be looked up. An end that any member looks up from now on is then
    /// at least as high as this one's.
    pub(crate) fn has_all_ends(&self) -> bool {
        self.has_all_partitions() && self.remaining.values().all(|state| state.end.is_some())
    }

    /// Since when the backlog [has all its ends](Self::has_all_ends).
    pub(crate) fn last_end_found(&self) -> Option<Instant> {
        if !self.has_all_ends() {
            return None;
        }
        self.end_found_at
    }

    /// Why the backlog is not finished even if the partitions for which `is_own` holds are.
    pub(crate) fn obstacle(&self, is_own: impl Fn(&TopicPartition) -> bool) -> Option<String> {
        let Some(topics) = &self.topics else {
            return Some("waiting for the list of topics".to_owned());
        };
        let others = Vec::from_iter(self.remaining.iter().filter(|(name, _)| !is_own(name)));
        let needed: BTreeSet<_> = others.iter().map(|(name, _)| name.topic()).collect();
        for (name, topic) in topics {
            match topic.error {
                Some((code, _)) if topic.id.is_none() || needed.contains(&**name) => {
                    return Some(format!(
                        "waiting for topic {name}: Metadata returned {code}"
                    ));
                }
                None if topic.id.is_none() => return Some(format!("waiting for topic {name}")),
                _ => {}
            }
        }
        let unknown = others.iter().filter(|(_, state)| state.end.is_none());
        let unknown = Vec::from_iter(unknown.map(|(name, _)| name));
        if !unknown.is_empty() {
            let names = abridged(&unknown, NAMES_SHOWN);
            return Some(format!("waiting for a leader to return the end of {names}"));
        }
        let offsets = others.iter().fold(0_i64, |sum, (_, state)| {
            let missing = state
                .end
                .unwrap_or(0)
                .saturating_sub(state.committed.unwrap_or(0));
            sum.saturating_add(missing.max(0))
        });
        let names = Vec::from_iter(others.iter().map(|(name, _)| name));
        (!names.is_empty()).then(|| {
            let names = abridged(&names, NAMES_SHOWN);
            format!("waiting for the group to commit {names} to the end; {offsets} offsets remain")
        })
    }

    /// The named topics that do not exist although the backlog needs them, each with the time since
    /// which it is missing.
    pub(crate) fn missing(&self) -> impl Iterator<Item = (&Arc<str>, Instant)> {
        self.topics.iter().flatten().filter_map(|(name, topic)| {
            let (code, since) = topic.error?;
            let is_needed = || self.remaining.keys().any(|of| *of.topic() == **name);
            let is_missing = code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                && self.is_named(name)
                && (topic.id.is_none() || is_needed());
            is_missing.then_some((name, since))
        })
    }

    fn is_named(&self, topic: &str) -> bool {
        self.inputs
            .as_ref()
            .is_some_and(|inputs| inputs.named.contains(topic))
    }

    fn has_all_partitions(&self) -> bool {
        self.topics
            .as_ref()
            .is_some_and(|topics| topics.values().all(|topic| topic.id.is_some()))
    }

    /// Whether only a request for all topics can supply the missing partitions.
    pub(crate) fn needs_listing(&self) -> bool {
        self.topics.as_ref().is_none_or(|topics| {
            topics
                .iter()
                .any(|(name, topic)| topic.id.is_none() && !self.is_named(name))
        })
    }

    /// Applies the metadata of subscribed topics. The first call must include every topic that
    /// matches the pattern.
    pub(crate) fn described(&mut self, outlines: &Outlines, now: Instant) {
        let topics = self.topics.get_or_insert_with(|| {
            let named = self.inputs.iter().flat_map(|inputs| &inputs.named);
            let names = named.chain(outlines.keys()).cloned();
            names.map(|name| (name, Topic::default())).collect()
        });
        for (name, topic) in topics {
            match outlines.get(name) {
                None => {}
                Some(Err(code)) => {
                    // An error that repeats keeps the time at which it was first seen.
                    let is_repeat = topic.error.is_some_and(|(earlier, _)| earlier == *code);
                    if !is_repeat {
                        topic.error = Some((*code, now));
                    }
                }
                Some(Ok(outline)) => {
                    topic.error = None;
                    match topic.id {
                        None => {
                            topic.id = Some(outline.id);
                            for index in (0..).take(outline.partitions) {
                                let partition = TopicPartition::new(Arc::clone(name), index);
                                self.remaining.insert(partition, Partition::default());
                            }
                        }
                        // The topic was recreated, so the records that it held at the start are
                        // gone. An old broker reports no id.
                        Some(id) if id != outline.id && !id.is_nil() && !outline.id.is_nil() => {
                            self.remaining
                                .retain(|partition, _| *partition.topic() != **name);
                        }
                        Some(_) => {}
                    }
                }
            }
        }
    }

    /// Forgets the pattern's topics that a listing omits. A listing also omits a denied topic, so
    /// one with known partitions must be among those for which ListOffsets has returned
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    pub(crate) fn forget_deleted(&mut self, listed: &Outlines, unknown: &[TopicPartition]) {
        let (Some(topics), Some(inputs)) = (&mut self.topics, &self.inputs) else {
            return;
        };
        topics.retain(|name, topic| {
            let is_unknown = || unknown.iter().any(|partition| *partition.topic() == **name);
            listed.contains_key(name)
                || inputs.named.contains(name)
                || (topic.id.is_some() && !is_unknown())
        });
        self.remaining
            .retain(|name, _| topics.contains_key(name.topic()));
    }

    pub(crate) fn select(
        &self,
        holds: impl Fn(&TopicPartition, &Partition) -> bool,
    ) -> Vec<TopicPartition> {
        let selected = self
            .remaining
            .iter()
            .filter(|(name, state)| holds(name, state));
        selected.map(|(name, _)| name.clone()).collect()
    }

    /// Applies a lookup of the partition's end offset. The lowest result counts, because after a
    /// truncation the commit might never reach an earlier, higher one.
    pub(crate) fn found_end(&mut self, name: &TopicPartition, end: i64, now: Instant) {
        let partition = self.remaining.get(name);
        if partition.is_some_and(|state| state.end.is_none()) {
            self.end_found_at = Some(now);
        }
        self.update(name, |state| {
            state.end = Some(state.end.map_or(end, |first| first.min(end)));
            state.log_end = end;
        });
    }

    pub(crate) fn found_log_start(&mut self, name: &TopicPartition, start: i64) {
        let end = self.remaining.get(name).and_then(|state| state.end);
        if end.is_some_and(|end| start >= end) {
            self.remaining.remove(name);
        }
    }

    pub(crate) fn found_commit(&mut self, name: &TopicPartition, committed: Option<i64>) {
        self.update(name, |state| state.committed = committed);
    }

    fn update(&mut self, name: &TopicPartition, change: impl FnOnce(&mut Partition)) {
        if let Some(state) = self.remaining.get_mut(name) {
            change(state);
            if state.is_finished() {
                self.remaining.remove(name);
            }
        }
    }
}
