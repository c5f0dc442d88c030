//! What the actor and the polling task exchange.
//!
//! The *polling task* is the application's side of a share consumer, which decodes and delivers the
//! records. A *gap* is an acquired offset that has no record to deliver.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_types::{NodeId, TopicPartition};
use kafka_wire::share::{AcknowledgeType, AcquiredRange, FetchLimits, PartitionKey};

use crate::{AcknowledgeError, ShareError};

/// The records of one partition in one response. Acknowledgements name their acquisition, so that
/// they go to the broker that holds the locks and never apply to a later delivery. Two acquisitions
/// are the same only if they have the same address.
#[derive(Debug)]
#[non_exhaustive]
pub struct Acquisition {
    /// The partition.
    pub partition: TopicPartition,
    pub(crate) key: PartitionKey,
    /// The broker that holds the locks.
    pub(crate) node: NodeId,
    /// The actor sets this flag; see [`Self::is_lost`].
    pub(crate) is_lost: AtomicBool,
    /// The actor sets this flag, and [`Self::take_reminder`] clears it.
    pub(crate) has_reminder: AtomicBool,
}

impl Acquisition {
    /// Whether pending acknowledgements should be sent now. The actor sets this periodically while
    /// locks are held, so that a slow loop sends them in time without reading a clock.
    #[inline]
    pub fn take_reminder(&self) -> bool {
        self.has_reminder.load(Ordering::Relaxed)
            && self.has_reminder.swap(false, Ordering::Relaxed)
    }

    /// Whether any of its locks has expired or was lost with the session.
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

/// Acquired records, not yet decoded.
#[non_exhaustive]
pub struct Fetched {
    /// The partition and the response from which the records come.
    pub acquisition: Arc<Acquisition>,
    /// Whole batches.
    pub records: Bytes,
    /// The offsets to deliver or to acknowledge as gaps.
    pub ranges: Vec<AcquiredRange>,
    /// From this time on, the locks may have expired; `None` if the actor renews them.
    pub deliver_by: Option<Instant>,
    /// The round trip to the records' broker, once its responses have shown it.
    #[doc(hidden)]
    pub round_trip: Option<Duration>,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for Fetched {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fetched")
            .field("acquisition", &self.acquisition)
            .field("records", &self.records.len())
            .field("ranges", &self.ranges)
            .field("deliver_by", &self.deliver_by)
            .finish_non_exhaustive()
    }
}

/// The request of one poll.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Demand {
    /// The limits for all leaders together.
    pub(crate) limits: FetchLimits,
    pub(crate) deadline: Instant,
    /// How many [`Event::Fetched`] the caller had taken, in total, when it began the poll.
    pub(crate) received: u64,
    pub(crate) scheduling: Scheduling,
    /// How many [`Event::NewPartitions`] the caller had considered; `None` if it ignores them.
    pub(crate) considered_gains: Option<u64>,
}

/// How a poll's demand becomes ShareFetch requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Scheduling {
    /// The poll waits for all leaders, and so returns everything that it acquires.
    Rounds,
    /// The poll returns the first leader's records, and the other requests stay open. The caller
    /// must poll again, and may replace a poll by one with a larger demand.
    Independent,
}

/// The state of several leaders, which a poll for one leader's records does not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct Leaders {
    /// Whether a leader that the member can fetch from keeps filling its responses.
    pub has_backlog: bool,
    /// The round trip to the nearest leader, once responses have shown it.
    pub round_trip: Option<Duration>,
}

impl Demand {
    /// `limits` cover all brokers together. `received` counts the [`Event::Fetched`] that the
    /// caller has taken, so that nothing more is acquired while one is in transit.
    pub const fn new(limits: FetchLimits, deadline: Instant, received: u64) -> Self {
        Self {
            limits,
            deadline,
            received,
            scheduling: Scheduling::Rounds,
            considered_gains: None,
        }
    }

    /// Replaces the default of rounds.
    #[doc(hidden)]
    pub const fn with_scheduling(mut self, scheduling: Scheduling) -> Self {
        self.scheduling = scheduling;
        self
    }

    /// Ends the poll once the actor has emitted more than this many [`Event::NewPartitions`],
    /// before it acquires any record of those partitions.
    #[doc(hidden)]
    pub const fn with_considered_gains(mut self, gains: Option<u64>) -> Self {
        self.considered_gains = gains;
        self
    }
}

/// An event from the actor for the polling task.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// Records were acquired.
    Fetched(Fetched),
    /// Acknowledgements have their result.
    Acknowledged(Acknowledged),
    /// A poll should return this error.
    Failed(ShareError),
    /// The state of the leaders has changed; `None` if the member has only one.
    #[doc(hidden)]
    Leaders(Option<Leaders>),
    /// The assignment has gained partitions.
    #[doc(hidden)]
    NewPartitions,
}

/// The result of some acknowledgements of one partition.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Acknowledged {
    /// The partition.
    pub partition: TopicPartition,
    /// The offsets, and how they were acknowledged.
    pub offsets: Vec<(Range<i64>, AcknowledgeType)>,
    /// `Ok` if the broker has confirmed them.
    pub result: Result<(), AcknowledgeError>,
}

/// Consecutive offsets of one acquisition that are acknowledged in the same way.
#[derive(Debug, Clone)]
pub(crate) struct Acknowledgement {
    pub(crate) acquisition: Arc<Acquisition>,
    pub(crate) offsets: Range<i64>,
    /// `None` for a gap.
    pub(crate) kind: Option<AcknowledgeType>,
    /// When its lock ends; `None` until the session has found the lock and queued the
    /// acknowledgement.
    pub(crate) expires_at: Option<Instant>,
    /// Whether this is a renewal that the application has not requested.
    pub(crate) is_automatic: bool,
}

impl Acknowledgement {
    pub(crate) fn is_renewal(&self) -> bool {
        self.kind == Some(AcknowledgeType::Renew)
    }

    /// Extends this acknowledgement by `offsets` if they follow it directly and have the same kind,
    /// and returns whether it did. Different acquisitions stay apart, because their locks expire
    /// separately.
    #[inline]
    pub(crate) fn absorb(
        &mut self,
        acquisition: &Arc<Acquisition>,
        offsets: &Range<i64>,
        kind: Option<AcknowledgeType>,
    ) -> bool {
        let follows = self.offsets.end == offsets.start
            && self.kind == kind
            && Arc::ptr_eq(&self.acquisition, acquisition);
        if follows {
            self.offsets.end = offsets.end;
        }
        follows
    }
}

/// Acknowledgements in call order, with consecutive offsets merged.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Acknowledgements(pub(crate) Vec<Acknowledgement>);

impl Acknowledgements {
    /// Adds offsets, unless the range is empty. A `kind` of `None` marks a gap.
    #[inline]
    pub fn push(
        &mut self,
        acquisition: &Arc<Acquisition>,
        offsets: Range<i64>,
        kind: Option<AcknowledgeType>,
    ) {
        if offsets.is_empty() {
            return;
        }
        if let Some(last) = self.0.last_mut()
            && last.absorb(acquisition, &offsets, kind)
        {
            return;
        }
        self.0.push(Acknowledgement {
            acquisition: Arc::clone(acquisition),
            offsets,
            kind,
            expires_at: None,
            is_automatic: false,
        });
    }

    /// Moves all of `other` to the end.
    pub fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
    }

    /// Whether there are none.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
