//! Paces the metadata refreshes that follow transactions.

use std::time::{Duration, Instant};

/// A full buffer sends no Fetch that would reveal a recreated topic. The metadata is therefore
/// refreshed at most this long after each transaction, so that the position in the new topic soon
/// replaces the old one, which only TxnOffsetCommit v6 rejects.
const TOPIC_ID_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Decides when the metadata is refreshed, to notice a recreated input topic.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TopicIdCheck {
    /// The earliest time of the next refresh; `None` before the first.
    not_before: Option<Instant>,
    /// A transaction has run since the last refresh.
    is_wanted: bool,
}

impl TopicIdCheck {
    /// Whether the caller should refresh the metadata now.
    pub fn is_due(&mut self, begins_transaction: bool, now: Instant) -> bool {
        self.is_wanted |= begins_transaction;
        let is_due = self.is_wanted && self.not_before <= Some(now);
        if is_due {
            self.not_before = Some(now + TOPIC_ID_CHECK_INTERVAL);
            // A transaction that begins now ends after this refresh, so it needs another.
            self.is_wanted = begins_transaction;
        }
        is_due
    }
}
