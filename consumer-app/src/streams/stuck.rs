//! Decides when a partition's stream is stuck, from the samples of the driver's reviews. No clock,
//! no I/O.

use std::time::Instant;

use crate::reports::{STALL, Stuck};

/// What a review sees of a stream. Each offset is `None` if no record is known to lie at or after
/// it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    /// The first unprocessed offset, unless the stream is waiting for records.
    pub(super) busy_at: Option<i64>,
    /// The offset at which a replacement would begin.
    pub(super) restarts_at: Option<i64>,
}

/// The history of one assignment of a partition, which outlasts the replacements of its stream.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Watch {
    /// The offset at which the stream is busy, and since when.
    busy: Option<(i64, Instant)>,
    drops: Option<Drops>,
}

/// A series of drops after which the stream restarted at the same offset.
#[derive(Debug, Clone, Copy)]
struct Drops {
    offset: i64,
    count: u32,
    /// The start of the work that ended with the first drop.
    since: Instant,
    latest: Instant,
}

impl Watch {
    /// Records that the application dropped the stream at `at`, and that its replacement begins at
    /// `offset`.
    pub(super) fn dropped(&mut self, offset: i64, at: Instant) {
        let earlier = self.drops.filter(|drops| drops.offset == offset);
        let began = self.busy.map_or(at, |(_, since)| since.min(at));
        self.drops = Some(Drops {
            offset,
            count: earlier.map_or(1, |drops| drops.count.saturating_add(1)),
            since: earlier.map_or(began, |drops| drops.since),
            latest: at,
        });
    }

    /// Whether further samples of a waiting stream would change nothing.
    pub(super) const fn is_clear(&self) -> bool {
        self.busy.is_none() && self.drops.is_none()
    }

    pub(super) fn observe(&mut self, sample: Sample, now: Instant) -> Option<Stuck> {
        let earlier = self
            .busy
            .filter(|(offset, _)| Some(*offset) == sample.busy_at);
        self.busy = earlier.or(sample.busy_at.map(|offset| (offset, now)));
        // A replacement that survives may store its offsets only rarely, so the series also ends
        // without progress.
        self.drops = self
            .drops
            .filter(|drops| Some(drops.offset) == sample.restarts_at && now < drops.latest + STALL);
        // After a single drop, a replacement that has got past the offset is working, although it
        // may not have stored it yet.
        let is_failing = |drops: &Drops| drops.count > 1 || sample.busy_at == Some(drops.offset);
        let dropped = self
            .drops
            .filter(is_failing)
            .map(|drops| (drops.offset, drops.since, drops.count));
        let busy = self.busy.map(|(offset, since)| (offset, since, 0));
        let mut waits = dropped.into_iter().chain(busy);
        let (offset, since, drops) = waits.find(|(_, since, _)| *since + STALL <= now)?;
        Some(Stuck {
            offset,
            seconds: (now - since).as_secs(),
            drops,
        })
    }
}
