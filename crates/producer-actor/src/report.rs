//! What an [isolating](crate::Producer::transact_isolating) transaction has found out about its
//! records and their partitions.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::{Message, ProduceError, SendFailure, View};

/// How the writes of one transaction went, whether or not it committed.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct WriteReport {
    /// The records that [cannot be written](ProduceError::is_caused_by_record), or whose topic
    /// [rejects](crate::UnwritableTopic::Reject) them, by ascending index.
    pub rejected: Vec<SendFailure>,
    /// The indices of the records that were neither acknowledged nor rejected, ascending.
    pub unwritten: Vec<usize>,
    /// The partitions that made the transaction fail.
    pub unavailable: Vec<Unavailable>,
    /// The Produce requests in which a broker acknowledged records.
    pub requests: u32,
    /// Whether a Produce or Metadata request failed, and was retried.
    pub has_retried: bool,
    /// The sum of the throttle times in the Produce responses (KIP-219).
    pub throttle_time: Duration,
    /// For how long a broker still throttled Produce requests when the writes ended.
    pub throttle_left: Duration,
    /// The time from the first Produce request until all records were acknowledged, or the
    /// transaction failed. `None` if it failed earlier.
    pub write_time: Option<Duration>,
    /// The time that counted against the timeout, including the abort.
    pub total_time: Duration,
    /// `transaction.timeout.ms`.
    pub timeout: Duration,
    /// Whether the transaction may have committed, although its result is an error.
    #[doc(hidden)]
    pub is_in_doubt: bool,
    /// What the coordinator has reported. It is meaningful only if the transaction is in doubt.
    #[doc(hidden)]
    pub verdict: Verdict,
}

/// What the coordinator has finally reported about a commit whose result was unknown.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Verdict {
    /// The coordinator's responses fit both outcomes.
    #[default]
    Inconclusive,
    /// The coordinator has confirmed the commit after the caller's deadline.
    Committed,
    /// The coordinator has aborted the transaction by itself. An earlier coordinator may still have
    /// written some commit markers.
    Aborted,
}

/// An output partition that takes no records at present, or a whole topic whose partitions are
/// unknown.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Unavailable {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition, and the topic's partition count.
    pub partition: Option<(i32, i32)>,
    /// The latest failure. `None` if the leader has not responded.
    pub error: Option<ProduceError>,
    /// The consecutive failures, including those in earlier transactions.
    pub(crate) failures: u32,
    /// Since when all of the consecutive failures have been ambiguous errors, such as a missing
    /// topic.
    pub(crate) ambiguous_since: Option<Instant>,
}

impl Unavailable {
    /// A partition with the topic's partition count, or the whole topic.
    pub const fn new(topic: Arc<str>, partition: Option<(i32, i32)>) -> Self {
        Self {
            topic,
            partition,
            error: None,
            failures: 0,
            ambiguous_since: None,
        }
    }

    /// The partition for `message`, by this partition count. `None` for a record that can go to any
    /// partition.
    pub fn partition_for(&self, message: &Message) -> Option<i32> {
        self.partition_of(message.view())
    }

    #[doc(hidden)]
    pub fn partition_of(&self, record: View<'_>) -> Option<i32> {
        let (_, count) = self.partition?;
        record.placement.partition(record.key, count)
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.topic)?;
        if let Some((partition, _)) = self.partition {
            write!(f, "-{partition}")?;
        }
        match &self.error {
            Some(error) => write!(f, " is unavailable: {error}"),
            None => f.write_str(" is unavailable: its leader does not respond to Produce"),
        }
    }
}
