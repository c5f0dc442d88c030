//! Counts an application's records by topic, for the metrics.
//!
//! A topic is forgotten like its metadata, when it has had no record for `metadata.max.age.ms`. The
//! counters are not a part of that metadata, because a missing or denied topic has none, and its
//! errors must count too.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::queue::Queues;
use crate::intake::TopicTotals;

#[derive(Debug)]
pub(super) struct TopicCounters {
    /// `metadata.max.age.ms`.
    max_age: Duration,
    /// Each topic's totals, and when they last changed.
    topics: HashMap<Arc<str>, (TopicTotals, Instant)>,
}

impl TopicCounters {
    pub(super) fn new(max_age: Duration) -> Self {
        Self {
            max_age,
            topics: HashMap::new(),
        }
    }

    /// Adds the counts of one batch.
    // `lab scale metrics` finds this function by its name, to count its instructions.
    #[inline(never)]
    pub(super) fn add(
        &mut self,
        now: Instant,
        queues: &Queues,
        topic: &Arc<str>,
        added: TopicTotals,
    ) {
        if let Some((totals, changed)) = self.topics.get_mut(topic) {
            totals.written += added.written;
            totals.written_bytes += added.written_bytes;
            totals.retried += added.retried;
            totals.failed += added.failed;
            *changed = now;
            return;
        }
        // An application may write to any number of topics and never read the metrics, so the idle
        // topics are also removed before the map grows.
        if self.topics.len() == self.topics.capacity() {
            self.forget_idle(now, queues);
        }
        self.topics.insert(Arc::clone(topic), (added, now));
    }

    /// The totals of the topics that are in use, in any order.
    pub(super) fn read(&mut self, now: Instant, queues: &Queues) -> Vec<(Arc<str>, TopicTotals)> {
        self.forget_idle(now, queues);
        let topics = self.topics.iter();
        Vec::from_iter(topics.map(|(topic, (totals, _))| (Arc::clone(topic), *totals)))
    }

    fn forget_idle(&mut self, now: Instant, queues: &Queues) {
        self.topics
            .retain(|topic, (_, changed)| now - *changed < self.max_age || queues.has_topic(topic));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::identity::Epochs;

    #[test]
    fn idle_topics_are_removed_although_the_metrics_are_never_read() {
        let second = Duration::from_secs(1);
        let queues = Queues::new(Epochs::Producer);
        let mut counters = TopicCounters::new(10 * second);
        let start = actor_kit::now();
        for index in 0..10_000 {
            let topic = index.to_string().into();
            let now = start + index * second;
            counters.add(now, &queues, &topic, TopicTotals::default());
            assert!(counters.topics.len() < 100);
        }
    }
}
