//! The model checker's scenarios. Each defines the initial state of one search and limits the
//! events that may occur in it.

use std::time::Duration;

use buffer_actor::{Policy, Start};

use crate::broker::PARTITIONS;
use crate::events::Allowance as A;
use crate::events::Allowances;

/// A small cluster, its consumer, and how many events of each kind may occur.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// The initial number of batches in each log.
    pub(crate) batches: [i64; PARTITIONS],
    /// For each partition, the size in bytes of its even-numbered batches and of its odd-numbered
    /// batches.
    pub(crate) sizes: [[u32; 2]; PARTITIONS],
    pub(crate) leaders: [usize; PARTITIONS],
    /// The partitions that are assigned initially.
    pub(crate) assigned: [bool; PARTITIONS],
    /// The starting position of the assigned partitions.
    pub(crate) start: Start,
    pub(crate) policy: Policy,
    /// The consumer's `buffer.memory` setting, in bytes.
    pub(crate) memory: u64,
    /// The consumer's `max.partition.fetch.bytes` setting.
    pub(crate) partition_max: u32,
    /// Whether the application has left that setting at its default, which makes it a starting
    /// size.
    pub(crate) sizes_automatically: bool,
    /// The response time that the buffer measures. It does not advance the clock. Windows grow only
    /// at a distance.
    pub(crate) round_trip: Duration,
    /// The consumer's `max.poll.records` setting.
    pub(crate) poll_records: u32,
    /// Whether the application holds on to delivered records for an arbitrary time, which keeps
    /// their memory in use.
    pub(crate) keeps: bool,
    /// Whether a response's length prefix and its body arrive in separate steps, so that other
    /// events can occur between them.
    pub(crate) splits_bodies: bool,
    /// Whether the search skips the consumer's startup. If so, the initial messages and Fetch
    /// requests run in one fixed order, and the search begins when no message or network step is
    /// pending.
    pub(crate) warm: bool,
    pub(crate) allowances: Allowances,
    /// The number of states at which the search stops, or `None` for an exhaustive search.
    pub(crate) limit: Option<usize>,
}

impl Scenario {
    /// A partition's fetch size before its window grows. An automatic one lets two partitions hold
    /// four fetches each.
    pub(crate) fn first_window(&self) -> u64 {
        match self.sizes_automatically {
            true => u64::from(self.partition_max).min(self.memory / 8),
            false => self.partition_max.into(),
        }
    }
}

/// The size of a record batch in bytes. It is just below the scenarios'
/// `max.partition.fetch.bytes`, so a response has at most one batch per partition.
const BATCH: u32 = 1_000_000;
const PARTITION_MAX: u32 = 1 << 20;
/// A fetch of one such batch is small enough to be joined. A fingerprint takes this size for a
/// counter, but it is above every real one, so it changes no other rank.
const SMALL_BATCH: u32 = 65_000;

const PLAIN: Scenario = Scenario {
    name: "plain",
    batches: [2, 1],
    sizes: [[BATCH; 2]; PARTITIONS],
    leaders: [0, 0],
    assigned: [true; PARTITIONS],
    start: Start::Offset(0),
    policy: Policy::ReadAhead,
    memory: 64 << 20,
    partition_max: PARTITION_MAX,
    sizes_automatically: false,
    round_trip: Duration::ZERO,
    poll_records: 1,
    keeps: false,
    splits_bodies: false,
    warm: true,
    allowances: Allowances::of([]),
    limit: None,
};

/// A scenario that allows every kind of event. It has too many states to visit them all, so it is
/// tested with random sequences of events.
pub(crate) const WIDE: Scenario = Scenario {
    name: "wide",
    warm: false,
    sizes: [[BATCH, 3 * BATCH], [2 * BATCH, BATCH]],
    batches: [2, 1],
    memory: 6_000_000,
    splits_bodies: true,
    allowances: Allowances::of([
        (A::Poll, 4),
        (A::Cancel, 1),
        (A::Wake, 1),
        (A::Seek, 2),
        (A::Skip, 2),
        (A::LookUp, 1),
        (A::Pause, 2),
        (A::Resume, 2),
        (A::Revoke, 1),
        (A::Assign, 1),
        (A::Produce, 2),
        (A::Move, 2),
        (A::Snapshot, 3),
        (A::Elect, 1),
        (A::Evict, 1),
        (A::Refuse, 1),
        (A::Lose, 2),
        (A::Time, 4),
        (A::Fire, 6),
    ]),
    ..PLAIN
};

/// Returns the scenario of [`ALL`] with this name.
pub(crate) fn named(name: &str) -> Scenario {
    let found = ALL.into_iter().find(|scenario| scenario.name == name);
    found.unwrap_or_else(|| panic!("no scenario is called {name:?}"))
}

/// The scenarios that are searched exhaustively.
pub(crate) const ALL: [Scenario; 25] = [
    Scenario {
        name: "startup",
        warm: false,
        batches: [1, 0],
        allowances: Allowances::of([(A::Poll, 1), (A::Pause, 1), (A::Resume, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "seek",
        allowances: Allowances::of([(A::Poll, 2), (A::Seek, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "forward seeks",
        assigned: [true, false],
        batches: [3, 0],
        allowances: Allowances::of([(A::Poll, 2), (A::Skip, 2)]),
        ..PLAIN
    },
    Scenario {
        name: "pause",
        allowances: Allowances::of([(A::Poll, 3), (A::Pause, 1), (A::Resume, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "seek and pause",
        batches: [1, 1],
        allowances: Allowances::of([(A::Poll, 2), (A::Seek, 1), (A::Pause, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "polls given up",
        batches: [1, 1],
        allowances: Allowances::of([(A::Poll, 3), (A::Cancel, 1), (A::Seek, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "woken",
        batches: [1, 0],
        allowances: Allowances::of([(A::Poll, 3), (A::Cancel, 1), (A::Wake, 1), (A::Pause, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "rebalance",
        batches: [1, 1],
        allowances: Allowances::of([(A::Poll, 2), (A::Revoke, 1), (A::Assign, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "leaders",
        batches: [1, 1],
        allowances: Allowances::of([(A::Move, 2), (A::Snapshot, 2)]),
        ..PLAIN
    },
    Scenario {
        name: "elections",
        assigned: [true, false],
        batches: [1, 0],
        allowances: Allowances::of([
            (A::Move, 1),
            (A::Snapshot, 2),
            (A::Elect, 1),
            (A::Fire, 1),
            (A::Poll, 1),
        ]),
        ..PLAIN
    },
    Scenario {
        name: "a node left and found again",
        assigned: [true, false],
        batches: [1, 0],
        allowances: Allowances::of([(A::Move, 2), (A::Snapshot, 2), (A::Lose, 1), (A::Fire, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "connections",
        batches: [1, 1],
        allowances: Allowances::of([
            (A::Lose, 2),
            (A::Fire, 2),
            (A::Snapshot, 1),
            (A::Poll, 1),
            (A::Produce, 1),
        ]),
        ..PLAIN
    },
    Scenario {
        name: "sessions",
        batches: [1, 1],
        allowances: Allowances::of([
            (A::Poll, 1),
            (A::Evict, 1),
            (A::Refuse, 1),
            (A::Lose, 1),
            (A::Fire, 1),
            (A::Produce, 1),
        ]),
        ..PLAIN
    },
    Scenario {
        name: "no slot for a session",
        batches: [1, 0],
        allowances: Allowances::of([
            (A::Evict, 1),
            (A::Refuse, 1),
            (A::Seek, 1),
            (A::Pause, 1),
            (A::Resume, 1),
            (A::Fire, 1),
        ]),
        ..PLAIN
    },
    Scenario {
        name: "read-ahead",
        batches: [3, 0],
        allowances: Allowances::of([(A::Poll, 1), (A::Produce, 1), (A::Pause, 1), (A::Resume, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "touch",
        batches: [3, 0],
        allowances: Allowances::of([(A::Poll, 1), (A::Produce, 1), (A::Time, 2), (A::Fire, 2)]),
        ..PLAIN
    },
    Scenario {
        name: "memory",
        warm: false,
        leaders: [0, 1],
        sizes: [[BATCH, 3 * BATCH], [2 * BATCH, BATCH]],
        batches: [2, 2],
        memory: 3_000_000,
        keeps: true,
        splits_bodies: true,
        allowances: Allowances::of([(A::Poll, 3)]),
        ..PLAIN
    },
    Scenario {
        name: "memory and lost connections",
        warm: false,
        leaders: [0, 1],
        sizes: [[BATCH, 3 * BATCH], [2 * BATCH, BATCH]],
        memory: 3_000_000,
        keeps: true,
        splits_bodies: true,
        allowances: Allowances::of([(A::Poll, 1), (A::Lose, 1), (A::Fire, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "memory of the paused",
        sizes: [[BATCH, 2 * BATCH], [2 * BATCH, BATCH]],
        batches: [2, 2],
        memory: 3_000_000,
        allowances: Allowances::of([
            (A::Poll, 2),
            (A::Pause, 1),
            (A::Resume, 1),
            (A::Time, 1),
            (A::Fire, 1),
        ]),
        ..PLAIN
    },
    Scenario {
        name: "joined fetches and a seek",
        sizes_automatically: true,
        assigned: [true, false],
        sizes: [[SMALL_BATCH; 2]; PARTITIONS],
        batches: [1, 0],
        allowances: Allowances::of([(A::Poll, 1), (A::Produce, 1), (A::Skip, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "joined fetches and a pause",
        sizes_automatically: true,
        assigned: [true, false],
        sizes: [[SMALL_BATCH; 2]; PARTITIONS],
        batches: [1, 0],
        allowances: Allowances::of([(A::Poll, 2), (A::Produce, 1), (A::Pause, 1), (A::Resume, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "a growing window and a full budget",
        sizes_automatically: true,
        round_trip: Duration::from_millis(100),
        assigned: [true, false],
        batches: [12, 0],
        memory: 8_000_000,
        poll_records: 8,
        keeps: true,
        allowances: Allowances::of([(A::Poll, 6)]),
        ..PLAIN
    },
    Scenario {
        name: "a growing window beside a quiet partition",
        sizes_automatically: true,
        round_trip: Duration::from_millis(100),
        batches: [8, 1],
        memory: 8_000_000,
        poll_records: 8,
        keeps: true,
        allowances: Allowances::of([(A::Poll, 3)]),
        ..PLAIN
    },
    Scenario {
        name: "lookups",
        assigned: [true, false],
        batches: [1, 0],
        allowances: Allowances::of([(A::LookUp, 2), (A::Move, 1), (A::Snapshot, 1)]),
        ..PLAIN
    },
    Scenario {
        name: "committed positions",
        warm: false,
        start: Start::Committed,
        batches: [1, 0],
        allowances: Allowances::of([(A::Seek, 1)]),
        ..PLAIN
    },
];
