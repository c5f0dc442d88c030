//! Decides how many bytes a Fetch request may return, in all and for each partition. It has no
//! clock and does no I/O.
//!
//! The buffer reports assignments, responses and evictions to [`FetchSizes`], and gets its limits
//! from there. It stores a [`PartitionSize`] with each partition and a [`NodeSize`] with each node,
//! which saves a lookup, but cannot see into them.
//!
//! | module | rule |
//! |---|---|
//! | this one | the budget bounds the first and the largest size of a partition's fetches |
//! | [`node`] | between those, the size follows the partition's rate |
//! | [`limit`] | an eviction reduces it, until the reader takes the partition's records steadily |
//! | [`truncated`] | a fetch ends near the end of a batch |
//! | [`share`] | the nodes divide the budget |
//! | [`link`] | a response arrives within a few seconds |

mod limit;
mod link;
mod node;
mod partition;
mod share;
mod truncated;

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::Instant;

use actor_kit::Derived;

pub use self::link::{LinkLimit, Transfer};
pub use self::node::Arrival;
pub(crate) use self::partition::{PartitionSize, Served};
pub(crate) use self::share::NodeSize;
pub use self::truncated::TruncatedBatch;
use crate::model::BufferConfig;

/// A partition's part of the budget has room for this many fetches: two buffered, one leased and
/// one in flight.
const FETCHES_PER_SHARE: u64 = 4;
/// Takes 4 s at 1 MB/s. On a fast link, one response of this size lifts the limit above the default
/// `fetch.max.bytes`.
const FIRST_LINK_LIMIT: u64 = 4 << 20;
/// The backlogs leave one in this many bytes of a response to the quiet partitions.
const QUIET_DIVISOR: u64 = 16;

/// Selects the topics whose records wait in the buffer, as for a delay. A few of their partitions
/// would fill the budget with fetches of the usual size, and the others could be fetched only after
/// an eviction.
#[derive(Clone)]
pub struct WaitingTopics(Arc<dyn Fn(&str) -> bool + Send + Sync + RefUnwindSafe>);

impl WaitingTopics {
    /// The topics whose names `selects` accepts.
    pub fn new(selects: impl Fn(&str) -> bool + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self(Arc::new(selects))
    }
}

impl fmt::Debug for WaitingTopics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("WaitingTopics")
    }
}

/// The owner of the rules for fetch sizes. All sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct FetchSizes {
    /// `buffer.memory`.
    budget: u64,
    /// `max.partition.fetch.bytes`.
    configured: u32,
    /// `fetch.min.bytes`. The broker would delay its response to a request for less.
    least: u32,
    /// The application has not chosen a size.
    is_automatic: bool,
    waiting_topics: Derived<Option<WaitingTopics>>,
    /// The largest first window among the assigned partitions.
    first: u32,
    /// The first window of a partition whose records wait, if one is assigned.
    first_waiting: Option<u32>,
    /// The size up to which a window may grow.
    most: u32,
    first_link_limit: u64,
    enlarges_until: Derived<Option<Instant>>,
}

fn narrow(bytes: u64) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

impl FetchSizes {
    pub(crate) fn new(config: &BufferConfig) -> Self {
        let configured = config.max_partition_fetch_bytes;
        Self {
            budget: config.buffer_memory,
            configured,
            least: config.fetch_min_bytes.max(1),
            is_automatic: false,
            waiting_topics: Derived(None),
            first_waiting: None,
            first: configured,
            most: configured,
            first_link_limit: u64::MAX,
            enlarges_until: Derived(None),
        }
    }

    /// Begins with small requests, for a caller that reports how each response has arrived.
    pub(crate) const fn measure_links(&mut self) {
        self.first_link_limit = FIRST_LINK_LIMIT;
    }

    /// Lets the budget bound the windows instead of `max.partition.fetch.bytes`. Call it before the
    /// first assignment.
    pub(crate) fn size_automatically(&mut self) {
        self.is_automatic = true;
        self.most = narrow(self.fetch_among(1));
    }

    /// Limits each partition of `topics` that is assigned from now on to an equal part of the
    /// budget, until its window grows.
    pub(crate) fn divide_budget(&mut self, topics: WaitingTopics) {
        self.waiting_topics.0 = Some(topics);
    }

    /// Notes the assigned partitions. Then replace the sizes that are [outdated](Self::updated).
    pub(crate) fn assigned<'a>(&mut self, sizes: impl Iterator<Item = &'a PartitionSize>) {
        let mut all = 0;
        let mut waiting = 0;
        for size in sizes {
            all += 1;
            if size.is_waiting {
                waiting += 1;
            }
        }
        self.first_waiting = (waiting > 0).then(|| self.first_among(all));
        self.first = match self.first_waiting {
            Some(first) if waiting == all => first,
            // Any two partitions fit, so that one backlog cannot take the whole budget.
            _ if self.is_automatic => self.first_among(2),
            _ => self.configured,
        };
    }

    /// The size at which the fetches of this many partitions fit into the budget together.
    fn fetch_among(&self, partitions: usize) -> u64 {
        self.budget / (FETCHES_PER_SHARE * partitions.max(1) as u64)
    }

    /// The [fetch size](Self::fetch_among) for this many partitions, kept within the settings.
    fn first_among(&self, partitions: usize) -> u32 {
        let bytes = narrow(self.fetch_among(partitions));
        bytes.max(self.least).min(self.configured)
    }

    /// Whether the budget, rather than the configured size, determines first windows.
    pub(crate) const fn is_divided(&self) -> bool {
        self.first_waiting.is_some() || self.first < self.configured
    }

    pub(crate) fn can_grow(&self) -> bool {
        self.first_waiting.unwrap_or(self.first) < self.most
    }

    /// The largest window for each of `backlogs` partitions that share a response of `room` bytes.
    pub(crate) fn largest_window(&self, room: u64, backlogs: usize) -> u32 {
        let part = (room - room / QUIET_DIVISOR) / backlogs.max(1) as u64;
        self.most.min(narrow(part))
    }
}
