//! The byte limit of a ShareFetch, and the number of partitions that share it.
//!
//! The broker divides `MaxBytes` equally among a request's partitions, and returns a batch that
//! exceeds this *room* only at the start of a response. It also reads every batch header within the
//! room, however few records it acquires. Too little room thus leaves responses almost empty, and
//! too much costs the broker CPU time.
//!
//! A *portion* is one partition's bytes in a response, which are whole batches. A response is *cut*
//! if it is not full and a portion takes over half of its room, so that the next batch may not have
//! fitted.

use kafka_wire::share::{FetchLimits, PartitionKey, PartitionResponse};

use super::selection::{Narrowing, Scope};

/// The next request leaves room for this multiple of the latest sizes.
const HEADROOM: u64 = 2;

/// The limit that a response has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reached {
    /// The response is full.
    Records,
    /// The response is cut.
    Bytes,
    Neither,
}

/// The sizes in a response that has records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub(super) reached: Reached,
    /// The partition with the largest portion.
    busiest: PartitionKey,
    largest_portion: u64,
    /// The bytes per acquired record.
    record: u64,
}

impl Sizes {
    /// Measures the `served` partitions of a request for `partitions`; `None` if there are none.
    pub(super) fn of(
        served: &[&PartitionResponse],
        limits: FetchLimits,
        partitions: usize,
    ) -> Option<Self> {
        let busiest = served.iter().max_by_key(|found| found.records.len())?;
        let largest_portion = busiest.records.len() as u64;
        let bytes: u64 = served.iter().map(|found| found.records.len() as u64).sum();
        let ranges = served.iter().flat_map(|found| &found.acquired);
        let counts = ranges.map(|range| range.offsets.end.abs_diff(range.offsets.start));
        let records = counts.fold(0, u64::saturating_add);
        let room = limits.max_bytes / partitions.max(1) as u64;
        let reached = if records >= limits.max_records as u64 {
            Reached::Records
        } else if largest_portion > room / 2 {
            Reached::Bytes
        } else {
            Reached::Neither
        };
        Some(Self {
            reached,
            busiest: busiest.key,
            largest_portion,
            record: bytes.div_ceil(records.max(1)),
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Sizing {
    /// The sizes in the latest response, if it has reached a limit.
    latest: Option<Sizes>,
    /// Whether the leader has a backlog that does not fit into a request for all partitions.
    is_crowded: bool,
}

impl Sizing {
    /// Notes the response to a request with this `scope` and these `limits`.
    pub(super) fn responded(&mut self, sizes: Option<Sizes>, scope: Scope, limits: FetchLimits) {
        let reached = sizes.map_or(Reached::Neither, |sizes| sizes.reached);
        match reached {
            Reached::Records => self.is_crowded &= scope == Scope::Narrowed,
            // A long poll returns with its first batch, so it shows no backlog. Fewer partitions
            // would make each record of a quiet topic change the broker's session.
            Reached::Bytes => self.is_crowded |= limits.max_wait.is_zero(),
            // The response says nothing about the partitions that it has omitted.
            Reached::Neither if scope == Scope::Priority => return,
            Reached::Neither => return *self = Self::default(),
        }
        self.latest = sizes;
    }

    /// Whether the latest response was cut. The next request then does not wait, and so shows
    /// whether the leader has a backlog.
    pub(super) fn is_cut(&self) -> bool {
        self.latest
            .is_some_and(|sizes| sizes.reached == Reached::Bytes)
    }

    /// The partitions that a request of `max_bytes` has room for, if the leader needs fewer than
    /// all. `most` is `max.partition.fetch.bytes`.
    pub(super) fn narrowing(&self, max_bytes: u64, most: u64) -> Option<Narrowing> {
        if !self.is_crowded {
            return None;
        }
        let sizes = self.latest?;
        let room = (sizes.largest_portion * HEADROOM).min(most).max(1);
        Some(Narrowing {
            busiest: sizes.busiest,
            count: usize::try_from(max_bytes / room).unwrap_or(usize::MAX),
        })
    }

    /// The room that each partition needs in a request for `records`, up to `most`.
    pub(super) fn room(&self, records: usize, scope: Scope, most: u64) -> u64 {
        match self.latest {
            // Only a backlog has many headers to read. A partition whose batches are too large for
            // this room is passed over, and its priority fetch has all the room.
            Some(sizes) if sizes.reached == Reached::Records && scope != Scope::Priority => {
                let requested = sizes.record.saturating_mul(records as u64);
                let needed = requested.max(sizes.largest_portion);
                needed.saturating_mul(HEADROOM).clamp(1, most.max(1))
            }
            _ => most,
        }
    }
}
