//! Remembers the topics for which an offset lookup has already failed.
//!
//! A lookup retries an unknown topic for a grace period, because the topic may be new. An application that looks up one
//! partition at a time would wait that long for each partition of a deleted topic. Later lookups therefore fail as soon
//! as one Metadata request, sent shortly after they began, confirms that the topic is still missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::ErrorCode;

use super::queries::{Ended, OffsetsUnknown, QueryId};

/// A topic is forgotten this long after its last failed lookup. That bounds the memory, and outlasts the interval of a
/// monitoring program.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);

/// The application may just have created the topic, which takes a moment to reach each broker. This also paces a loop that
/// waits for the topic.
const SHORT_GRACE: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct MissingTopics {
    /// When each topic is forgotten.
    topics: BTreeMap<Arc<str>, Instant>,
    /// The calls that need a further Metadata request, with the ends of their grace periods.
    waiting: BTreeMap<QueryId, Instant>,
    /// The calls whose grace period ended before the request in flight.
    covered: BTreeSet<QueryId>,
}

impl MissingTopics {
    pub(super) fn contains(&self, now: Instant, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|until| now < *until)
    }

    /// Remembers the topics that these calls have reported as unknown.
    pub(super) fn remember(&mut self, now: Instant, ended: &[Ended]) {
        for (_, result) in ended {
            if let Err(OffsetsUnknown::Refused(names, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) =
                result
            {
                for name in names {
                    self.topics
                        .insert(name.shared_topic(), now + REMEMBERED_FOR);
                }
            }
        }
    }

    /// Forgets the topics that exist again, or have expired.
    pub(super) fn forget(&mut self, now: Instant, exists: impl Fn(&str) -> bool) {
        self.topics
            .retain(|topic, until| now < *until && !exists(topic));
    }

    /// Records a new call that includes a missing topic.
    pub(super) fn call_began(&mut self, now: Instant, id: QueryId) {
        self.waiting.insert(id, now + SHORT_GRACE);
    }

    pub(super) fn call_ended(&mut self, id: QueryId) {
        self.waiting.remove(&id);
        self.covered.remove(&id);
    }

    /// Records that a Metadata request by name was sent.
    pub(super) fn request_sent(&mut self, now: Instant) {
        let due = self.waiting.extract_if(.., |_, end| *end <= now);
        self.covered.extend(due.map(|(id, _)| id));
    }

    /// Returns the calls that the response to that request decides.
    pub(super) fn take_covered(&mut self) -> BTreeSet<QueryId> {
        std::mem::take(&mut self.covered)
    }
}
