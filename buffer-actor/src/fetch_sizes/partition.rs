//! One partition's fetch size: its [window](super::node), within its [limit](super::limit).

use std::time::Instant;

use actor_kit::Derived;

use super::limit::FetchLimit;
use super::node::{Bottleneck, Bounds, Window};
use super::{FetchSizes, NodeSize};

/// One partition's records in a response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Served {
    /// The most bytes that the request allowed.
    pub(crate) requested: u32,
    pub(crate) bytes: u32,
    pub(crate) largest_batch: u32,
    /// The broker has more records.
    pub(crate) has_backlog: bool,
    /// The reader has none of the partition's earlier records left.
    pub(crate) is_awaited: bool,
}

/// What [`FetchSizes`] knows about one partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct PartitionSize {
    /// The size of the window before it grows.
    pub(super) first: u32,
    /// The partition's topic is among the [`WaitingTopics`](super::WaitingTopics).
    pub(super) is_waiting: bool,
    pub(super) window: Derived<Window>,
    pub(super) limit: FetchLimit,
}

impl PartitionSize {
    /// The bytes to request from `offset`.
    #[inline]
    pub(crate) fn request(&self, offset: i64) -> u32 {
        self.limit
            .request_size(offset, self.window.bytes(self.first))
    }

    /// The fetch size without the window's growth. It determines the credit.
    #[inline]
    pub(crate) fn base(&self) -> u64 {
        self.limit.cap(self.first).into()
    }

    /// Whether a partition with these undelivered bytes has no credit for another fetch.
    #[inline]
    pub(crate) fn is_at_credit(&self, queued: u64, leased: u64) -> bool {
        match self.is_on_demand() {
            true => queued > 0 || leased > 0,
            false => queued > self.base(),
        }
    }

    /// Whether the partition is fetched only while it has no undelivered records.
    #[inline]
    pub(crate) fn is_on_demand(&self) -> bool {
        self.limit.is_on_demand()
    }

    /// Notes a fetch whose largest batch has `batch` bytes.
    #[inline]
    pub(crate) fn fetched(&mut self, batch: u32) {
        self.limit.fit(batch);
    }

    /// Notes a fetch without a whole batch, whose retry needs the full size.
    pub(crate) const fn made_no_progress(&mut self) {
        self.limit = FetchLimit::NONE;
    }

    /// Notes that the reader has taken a fetch.
    #[inline]
    pub(crate) const fn leased(&mut self) {
        self.limit.leased();
    }

    /// Notes a pause or a resumption. A paused partition may lose its records to an eviction, so
    /// its window starts again.
    pub(crate) fn paused(&mut self) {
        self.limit.paused();
        self.interrupted();
    }

    /// Notes a jump or a throttle, after which the partition's earlier rate no longer applies.
    pub(crate) fn interrupted(&mut self) {
        self.window = Derived::default();
    }
}

impl FetchSizes {
    pub(crate) fn new_partition(&self, topic: &str) -> PartitionSize {
        let waiting = self.waiting_topics.0.as_ref();
        PartitionSize {
            is_waiting: waiting.is_some_and(|topics| topics.0(topic)),
            first: self.first,
            window: Derived::default(),
            limit: FetchLimit::NONE,
        }
    }

    /// The partition's new size, if the latest assignment has changed it.
    pub(crate) fn updated(&self, size: &PartitionSize) -> Option<PartitionSize> {
        let first = match self.first_waiting {
            Some(first) if size.is_waiting => first,
            _ => self.first,
        };
        (size.first != first).then(|| PartitionSize {
            first,
            ..size.clone()
        })
    }

    /// Sizes the fetch that follows `served`, up to `most` bytes.
    pub(crate) fn resize(
        &self,
        node: &mut NodeSize,
        size: &mut PartitionSize,
        served: Served,
        most: u32,
        now: Instant,
    ) {
        let bounds = Bounds {
            first: size.first,
            configured: self.configured,
            most,
        };
        // A broker that has more records has reached the limit by its own count, which may be of
        // uncompressed bytes.
        let used = match served.has_backlog {
            true => served.bytes.max(served.requested),
            false => served.bytes,
        };
        let bottleneck = match served.has_backlog && served.is_awaited {
            true => Bottleneck::Fetches,
            false => Bottleneck::Elsewhere,
        };
        node.sizer
            .resize(&mut size.window, used, bottleneck, bounds, now);
        if size.window.holds_several(served.largest_batch) {
            size.limit = FetchLimit::NONE;
        }
    }

    /// An upper bound on the fetch sizes of a request's partitions.
    #[inline]
    pub(crate) fn largest_fetch<'a>(
        &self,
        node: &NodeSize,
        sizes: impl Iterator<Item = &'a PartitionSize>,
    ) -> u32 {
        let mut largest = node.sizer.largest_window();
        for size in sizes {
            largest = largest.max(size.limit.cap(self.first));
            if largest >= self.first {
                break;
            }
        }
        largest
    }
}
