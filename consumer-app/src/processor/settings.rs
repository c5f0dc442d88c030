//! The processor's settings and their limits.

use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;

use super::dead_letter::AnySink;
use crate::handle::topics::is_topic_name;

/// Longer durations are shortened to this, so that deadlines cannot overflow.
pub(super) const FOREVER: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Which records are handled one after another, in offset order. Different partitions are always independent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Order {
    /// Records with the same key. Records without a key count as one key.
    #[default]
    Key,
    /// All records of a partition.
    Partition,
    /// None.
    Unordered,
}

/// The action after a record's last failed attempt.
pub(super) enum LastResort {
    Stop,
    Skip,
    DeadLetter(Arc<dyn AnySink>),
}

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) topics: Vec<String>,
    pub(super) order: Option<Order>,
    pub(super) is_share_group: bool,
    pub(super) is_stream: bool,
    pub(super) concurrency: usize,
    pub(super) batch_size: usize,
    pub(super) max_attempts: u32,
    pub(super) backoff: Backoff,
    pub(super) handler_timeout: Option<Duration>,
    pub(super) commit_interval: Duration,
    pub(super) drain_timeout: Duration,
    pub(super) dead_letter_topic: Option<String>,
    pub(super) is_local: bool,
}

impl Settings {
    pub(super) fn new(topics: Vec<String>) -> Self {
        Self {
            topics,
            order: None,
            is_share_group: false,
            is_stream: false,
            concurrency: 16,
            batch_size: 1,
            max_attempts: 5,
            backoff: Backoff {
                base: Duration::from_millis(200),
                max: Duration::from_secs(30),
            },
            handler_timeout: None,
            commit_interval: Duration::from_secs(1),
            drain_timeout: Duration::from_secs(15),
            dead_letter_topic: None,
            is_local: false,
        }
    }

    /// The first rule that the settings break.
    pub(super) fn violation(&self) -> Option<&'static str> {
        let dead_letters = self.dead_letter_topic.as_ref();
        let rules = [
            (!self.topics.is_empty(), "at least one topic is required"),
            (
                self.topics
                    .iter()
                    .chain(dead_letters)
                    .all(|topic| is_topic_name(topic)),
                "a topic name must have 1 to 249 of the characters a-z, A-Z, 0-9, '.', '_' and '-'",
            ),
            (
                dead_letters.is_none_or(|topic| !self.topics.contains(topic)),
                "dead_letter_topic must not be one of the processed topics",
            ),
            (
                (1..=100_000).contains(&self.concurrency),
                "concurrency must be from 1 to 100000",
            ),
            (
                !self.is_share_group || self.order.is_none_or(|order| order == Order::Unordered),
                "a share group delivers in no order; use Order::Unordered, or a consumer group",
            ),
            (self.batch_size > 0, "the batch size must be at least 1"),
            (self.max_attempts > 0, "max_attempts must be at least 1"),
            (
                self.backoff.base <= self.backoff.max,
                "the initial retry_backoff must not exceed the maximum",
            ),
            (
                self.handler_timeout != Some(Duration::ZERO),
                "handler_timeout must not be zero",
            ),
            (
                !self.commit_interval.is_zero(),
                "commit_interval must not be zero",
            ),
        ];
        rules
            .into_iter()
            .find_map(|(holds, rule)| (!holds).then_some(rule))
    }
}
