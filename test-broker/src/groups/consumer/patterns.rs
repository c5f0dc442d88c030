//! The resolution of subscription patterns.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use regex::{Regex, RegexBuilder};
use uuid::Uuid;

use crate::cluster::Topics;

/// The memory limit for a member's compiled pattern.
const REGEX_SIZE: usize = 1 << 20;
/// `group.consumer.regex.refresh.interval.ms`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// The ACLs as of a group's last resolution of its patterns. A change of ACLs does not trigger a
/// resolution, so a topic stays assigned for a while after it is denied, and stays unassigned after
/// it is allowed.
#[derive(Debug, Default)]
pub(super) struct Resolution {
    time: Duration,
    topics_created: u64,
    denied: BTreeSet<Arc<str>>,
}

impl Resolution {
    pub(super) fn new(topics: &Topics, now: Duration) -> Self {
        Self {
            time: now,
            topics_created: topics.created(),
            denied: topics.denied().clone(),
        }
    }

    /// Whether the refresh interval has passed or any topic has been created.
    pub(super) fn is_stale(&self, topics: &Topics, now: Duration) -> bool {
        self.topics_created != topics.created() || now > self.time + REFRESH_INTERVAL
    }

    /// The authorized topics that match a pattern; none if the pattern is empty.
    pub(super) fn matching(&self, pattern: &str, topics: &Topics) -> BTreeSet<Uuid> {
        let regex = Some(pattern).filter(|pattern| !pattern.is_empty());
        // Invalid patterns were already rejected on arrival.
        let Some(regex) = regex.and_then(|regex| compile(regex).ok()) else {
            return BTreeSet::new();
        };
        topics
            .iter()
            .filter(|topic| regex.is_match(&topic.name) && !self.denied.contains(&topic.name))
            .map(|topic| topic.id)
            .collect()
    }
}

/// Compiles a pattern that must match a whole topic name. Callers must filter out the empty
/// pattern, which means no pattern.
pub(super) fn compile(pattern: &str) -> Result<Regex, ResponseError> {
    // The pattern is first compiled alone, so that an unbalanced `)` cannot close the enclosing
    // group.
    Regex::new(pattern).map_err(|_| ResponseError::InvalidRegularExpression)?;
    let whole = RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(REGEX_SIZE)
        .build();
    whole.map_err(|_| ResponseError::InvalidRegularExpression)
}
