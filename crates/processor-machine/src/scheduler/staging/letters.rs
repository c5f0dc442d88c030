//! Decides whether a key may *run ahead* of a dead letter: whether its next record may start before
//! the broker has acknowledged that letter.
//!
//! A rejected dead letter stops the processor. Unlike outputs, the handler's calls for the later
//! records of its key cannot be withdrawn then, and the next owner repeats them. A key therefore
//! runs ahead only within a *flood*, a quick succession of accepted dead letters, where waiting
//! would be slow.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::scheduler::RouteId;

/// A longer gap between two letters ends a flood. Their topic may have been deleted or denied in
/// the meantime.
const GAP: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Flood {
    /// When the flood ends, unless a further letter is accepted.
    until: Instant,
    /// The size of the flood's largest letter. One with more bytes may exceed the topic's
    /// `max.message.bytes`.
    largest: u32,
}

/// The latest flood of each route, by its index, since a route has one dead-letter topic.
#[derive(Debug, Default)]
pub(super) struct AcceptedLetters(BTreeMap<usize, Flood>);

impl AcceptedLetters {
    fn flood(&self, route: RouteId, now: Instant) -> Option<&Flood> {
        self.0.get(&route.0).filter(|flood| now < flood.until)
    }

    /// Whether the route's dead-letter topic has just accepted a letter of at least this size.
    pub(super) fn will_accept(&self, route: RouteId, bytes: u32, now: Instant) -> bool {
        self.flood(route, now)
            .is_some_and(|flood| bytes <= flood.largest)
    }

    /// Notes an acknowledged letter, which begins or extends the route's flood.
    pub(super) fn accepted(&mut self, route: RouteId, bytes: u32, now: Instant) {
        let earlier = self.flood(route, now).map_or(0, |flood| flood.largest);
        let until = now + GAP;
        let largest = earlier.max(bytes);
        self.0.insert(route.0, Flood { until, largest });
    }
}
