//! The controls that a seed selects for all members, and the limits that each processor draws for itself.

use std::time::Duration;

use consumer_app::processor::Order;

use super::{Phase, Trouble, millis};
use crate::checker::processor::calls::{Process, WriteLimits};
use crate::checker::processor::flow::{Flow, Rate};
use crate::checker::processor::retries::Retries;

/// The topic of the first route, and the pattern of the second. The pattern matches that topic too, but a name takes precedence.
pub(super) const ROUTES: [&str; 2] = ["t", "[t-v]"];

/// A thorough run must reach each of these, or a rule could hold only because nothing has tested it.
pub(crate) const SITUATIONS: &[&str] = &[
    "the processor's rate limit",
    "a route's rate limit",
    "a changed rate limit",
    "a raised concurrency",
    "a lowered concurrency",
    "a pause with waiting records",
    "the end of a hold",
    "the end of a RetryAfter",
    "a deadline",
    "an inherited deadline",
    "a record given up after its retries",
    "an open breaker",
    "an open breaker past a deadline",
    "a record given up despite a breaker",
    "the operator's skip",
    "the operator's dead_letter",
    "a waiting record dismissed",
    "a running record dismissed",
    "a failed record dismissed",
    "a record dismissed during a pause",
    "a write of max_records",
    "a write near max_batch_bytes",
    "a record beyond max_batch_bytes",
    "a write of several partitions",
    "a key twice in a write",
    "a halved write",
    "BadRecords::others_written",
    "BadRecords::nothing_written",
    "a flush at a rebalance",
    "a flush at a shutdown",
    "a route's own dead-letter topic",
    "until_end before later records",
    "a whole job",
    "a letter that failed its redrive",
];

/// How the processor subscribes and runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Names,
    Pattern,
    Routes,
    Sink,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Controls {
    pub(super) entry: Entry,
    /// By route.
    pub(super) orders: [Order; 2],
    /// Dead letters go to a `DeadLetterSink`. It shows the checker when a record is given up, which the handler cannot know unless
    /// its error was `Permanent`.
    pub(super) has_table: bool,
    /// Such a record makes its partition stall. The processor then pauses it and fetches its records again, so like a stuck
    /// partition it is left out of the runs that measure the traffic.
    has_stubborn_records: bool,
    pub(super) retry_for: Option<Duration>,
    pub(super) has_breaker: bool,
    has_rate_limits: bool,
    /// Handlers return `RetryAfter` and `Outage::retry_after`.
    pub(super) has_delays: bool,
    /// The dependency is down for all partitions at times. With a breaker, the handlers do not mark these errors.
    pub(super) has_full_outages: bool,
    /// An operator uses each processor's [handle](super::handle).
    pub(super) uses_handle: bool,
    /// Some processors run `until_end`.
    pub(super) runs_jobs: bool,
    pub(super) redrives: bool,
}

impl Controls {
    pub(super) fn of(seed: u64, trouble: Trouble) -> Self {
        let order = |number| match number % 7 {
            0 => Order::Partition,
            1 => Order::Unordered,
            _ => Order::Key,
        };
        let has_table = fastrand::bool();
        let has_breaker = has_table && fastrand::u8(..5) < 2;
        Self {
            entry: match seed % 5 {
                0 => Entry::Names,
                1 => Entry::Routes,
                2 => Entry::Pattern,
                _ => Entry::Sink,
            },
            orders: [order(seed), order(fastrand::u64(..4))],
            has_table,
            has_stubborn_records: has_table && trouble > Trouble::None,
            retry_for: (has_table && fastrand::u8(..3) > 0).then(|| millis(500..8_000)),
            has_breaker,
            has_rate_limits: fastrand::u8(..3) == 0,
            has_delays: fastrand::bool(),
            has_full_outages: trouble > Trouble::None && (has_breaker || fastrand::u8(..3) == 0),
            uses_handle: fastrand::bool(),
            runs_jobs: fastrand::u8(..3) == 0,
            redrives: !has_table && fastrand::bool(),
        }
    }

    pub(super) fn is_sink(self) -> bool {
        self.entry == Entry::Sink
    }

    /// The route of a topic, by their indexes.
    pub(super) fn route_of(self, topic: usize) -> usize {
        if self.entry == Entry::Routes {
            topic
        } else {
            0
        }
    }

    /// The handler returns `Permanent`. A sink has fewer such records, because each takes many writes to find.
    pub(super) fn is_poison(self, offset: i64) -> bool {
        offset % if self.is_sink() { 115 } else { 23 } == 7
    }

    /// The handler returns an ordinary error at every attempt.
    pub(super) fn is_stubborn(self, offset: i64) -> bool {
        self.has_stubborn_records && [13, 27, 41, 60, 150].contains(&offset)
    }
}

/// At least 100 calls per second, so that the group can settle in time.
pub(super) fn random_rate() -> Rate {
    let calls = fastrand::u32(1..50);
    let period = calls * millis(3..10);
    Rate { calls, period }
}

pub(super) struct Limits {
    pub(super) rate: Option<Rate>,
    /// The concurrency and the rate limit of each route.
    pub(super) routes: Vec<(usize, Option<Rate>)>,
    pub(super) writes: Option<WriteLimits>,
    pub(super) wait: Duration,
}

impl Limits {
    pub(super) fn random(controls: Controls, phase: Phase) -> Self {
        if phase == Phase::Flush {
            let (records, bytes) = (10_000, None);
            return Self {
                rate: None,
                routes: vec![(1, None)],
                writes: Some(WriteLimits { records, bytes }),
                wait: Duration::from_secs(3_600),
            };
        }
        let rate = || (controls.has_rate_limits && fastrand::u8(..4) > 0).then(random_rate);
        Self {
            rate: rate(),
            routes: match controls.entry {
                Entry::Names | Entry::Pattern => vec![(fastrand::usize(4..32), None)],
                Entry::Routes => vec![
                    (fastrand::usize(4..32), rate()),
                    (fastrand::usize(2..8), rate()),
                ],
                Entry::Sink => vec![([1, 1, 2, 5][fastrand::usize(..4)], None)],
            },
            writes: controls.is_sink().then(|| WriteLimits {
                records: [3, 10, 50, 400][fastrand::usize(..4)],
                bytes: fastrand::bool().then(|| 1 << fastrand::u8(10..22)),
            }),
            // A job must not wait for records that cannot come.
            wait: match phase {
                Phase::Job => Duration::from_secs(3_600),
                _ => millis(1..1_500),
            },
        }
    }

    pub(super) fn rules(&self, controls: Controls) -> Process {
        let breakers = usize::from(controls.has_breaker) * self.routes.len();
        Process::new(
            Flow::new(self.rate, &self.routes),
            Retries::new(controls.retry_for, breakers),
            self.writes,
        )
    }
}
