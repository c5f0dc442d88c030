//! The scenarios that the lab measures.

use std::time::Duration;

use clap::ValueEnum;

/// The conditions under which single records are delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Setting {
    /// A record arrives every 10 ms, round-robin on three nodes.
    Trickle,
    /// One node receives no records.
    IdleNode,
    /// One node responds after 5 s.
    SlowNode,
    /// One node never responds.
    FrozenNode,
    /// `fetch.min.bytes` of 1 MiB, `fetch.max.wait.ms` of 500.
    MinBytes,
    /// The application cancels each poll after 1 ms.
    Storm,
    /// 1,000 partitions, of which one has records.
    OneOfMany,
    /// The application pauses and resumes partitions at random.
    Pauses,
}

pub(crate) const ALL: [Setting; 8] = [
    Setting::Trickle,
    Setting::IdleNode,
    Setting::SlowNode,
    Setting::FrozenNode,
    Setting::MinBytes,
    Setting::Storm,
    Setting::OneOfMany,
    Setting::Pauses,
];

/// How the application polls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum PollPattern {
    /// Waits in each poll for records.
    Waits,
    /// Ends each poll after 1 ms: by dropping its future, or in Java by a timeout.
    Storms,
    /// Polls with a timeout of 20 ms, and pauses or resumes a partition after each poll.
    Pauses,
}

impl Setting {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Trickle => "trickle",
            Self::IdleNode => "idle-node",
            Self::SlowNode => "slow-node",
            Self::FrozenNode => "frozen-node",
            Self::MinBytes => "min-bytes",
            Self::Storm => "storm",
            Self::OneOfMany => "one-of-many",
            Self::Pauses => "pauses",
        }
    }

    /// The number of assigned partitions. Their leaders are spread round-robin, starting with partition 0 on node 1.
    pub(crate) fn partitions(self) -> usize {
        match self {
            Self::OneOfMany => 1_000,
            Self::Pauses => 6,
            _ => 3,
        }
    }

    /// Partitions that records are written to.
    pub(crate) fn live(self) -> &'static [i32] {
        match self {
            Self::Trickle | Self::MinBytes | Self::Storm => &[0, 1, 2],
            Self::IdleNode | Self::SlowNode | Self::FrozenNode => &[0, 1],
            Self::OneOfMany => &[617],
            Self::Pauses => &[0, 1, 2, 3, 4, 5],
        }
    }

    /// Time between two records.
    pub(crate) fn period(self) -> Duration {
        Duration::from_millis(10)
    }

    pub(crate) fn pattern(self) -> PollPattern {
        match self {
            Self::Storm => PollPattern::Storms,
            Self::Pauses => PollPattern::Pauses,
            _ => PollPattern::Waits,
        }
    }

    pub(crate) fn properties(self, servers: &str) -> Vec<String> {
        let min_bytes = match self {
            Self::MinBytes => 1 << 20,
            _ => 1,
        };
        vec![
            format!("bootstrap.servers={servers}"),
            "auto.offset.reset=earliest".into(),
            "fetch.max.wait.ms=500".into(),
            format!("fetch.min.bytes={min_bytes}"),
        ]
    }

    /// How long the fetch settings let a broker hold back a record.
    pub(crate) fn broker_wait(self) -> Duration {
        match self {
            Self::MinBytes => Duration::from_millis(500),
            _ => Duration::ZERO,
        }
    }
}
