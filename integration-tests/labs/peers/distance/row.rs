//! The rows of the table: a workload over a link, and this client's target there.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use integration_tests::kafka::Partitioning;
use serde::{Deserialize, Serialize};

/// The way to the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) enum Link {
    Zone,
    Region,
    /// A broker in another zone that keeps its log in object storage.
    Storage,
}

impl Link {
    pub(super) const ALL: [Self; 3] = [Self::Zone, Self::Region, Self::Storage];

    pub(super) const fn round_trip(self) -> Duration {
        match self {
            Self::Zone | Self::Storage => Duration::from_millis(2),
            Self::Region => Duration::from_millis(100),
        }
    }

    /// The further delay of each Fetch and Produce.
    pub(super) const fn storage_delay(self) -> Option<Duration> {
        match self {
            Self::Zone | Self::Region => None,
            Self::Storage => Some(Duration::from_millis(300)),
        }
    }

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Zone => "2 ms",
            Self::Region => "100 ms",
            Self::Storage => "storage",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) enum Workload {
    Read(Backlog),
    Produce,
    Pipeline,
    ExactlyOnce,
}

/// The partitions that have records to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) enum Backlog {
    OneOfTwelve,
    Twelve,
    TwoHundred,
    /// Twelve, and the application works on a default fetch for about as long as that takes at
    /// 100 ms.
    WithWork,
}

impl Workload {
    /// Its name on the command line, and that of the topic that it reads.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Read(Backlog::OneOfTwelve) => "busy",
            Self::Read(Backlog::Twelve) => "12",
            Self::Read(Backlog::TwoHundred) => "200",
            Self::Read(Backlog::WithWork) => "work",
            Self::Produce => "produce",
            Self::Pipeline => "pipeline",
            Self::ExactlyOnce => "exactly-once",
        }
    }

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Read(Backlog::OneOfTwelve) => "one busy partition",
            Self::Read(Backlog::Twelve) => "12 partitions",
            Self::Read(Backlog::TwoHundred) => "200 partitions",
            Self::Read(Backlog::WithWork) => "12 partitions and 10 µs of work per record",
            Self::Produce => "producing",
            Self::Pipeline => "pipeline",
            Self::ExactlyOnce => "exactly-once",
        }
    }

    /// The value of the peers' `--timed`.
    pub(super) const fn task(self) -> &'static str {
        match self {
            Self::Read(_) => "read",
            Self::Produce => "write",
            Self::Pipeline | Self::ExactlyOnce => "copy",
        }
    }

    pub(super) const fn work(self) -> Duration {
        Duration::from_micros(match self {
            Self::Read(Backlog::WithWork) => 10,
            _ => 0,
        })
    }

    pub(super) const fn partitions(self) -> i32 {
        match self {
            Self::Read(Backlog::TwoHundred) => 200,
            _ => 12,
        }
    }

    /// How its topic is filled; `None` if it reads none.
    pub(super) const fn filling(self) -> Option<Partitioning> {
        match self {
            Self::Read(Backlog::OneOfTwelve) => Some(Partitioning::Fixed(0)),
            Self::Read(_) | Self::Pipeline | Self::ExactlyOnce => Some(Partitioning::RoundRobin),
            Self::Produce => None,
        }
    }

    pub(super) const fn value_bytes(self) -> u32 {
        match self {
            Self::Read(_) | Self::Produce => 1024,
            Self::Pipeline | Self::ExactlyOnce => 100,
        }
    }

    /// The number of records after which a run ends early.
    pub(super) const fn records(self) -> u64 {
        match self {
            Self::Read(_) | Self::Produce => 1_200_000,
            Self::Pipeline | Self::ExactlyOnce => 3_000_000,
        }
    }

    /// The duration of a run. A pipeline's is longer, because one turn of its loop can take over a
    /// second.
    pub(super) const fn seconds(self) -> u64 {
        match self {
            Self::Read(_) | Self::Produce => 4,
            Self::Pipeline | Self::ExactlyOnce => 6,
        }
    }

    pub(super) const fn unit(self) -> &'static str {
        match self {
            Self::Read(_) | Self::Produce => "MB/s",
            Self::Pipeline | Self::ExactlyOnce => "records/s",
        }
    }

    /// Converts a rate to its [unit](Self::unit).
    pub(super) fn figure(self, records_per_s: f64) -> f64 {
        match self {
            Self::Read(_) | Self::Produce => {
                records_per_s * f64::from(KEY_BYTES + self.value_bytes()) / 1e6
            }
            Self::Pipeline | Self::ExactlyOnce => records_per_s,
        }
    }
}

pub(super) const KEY_BYTES: u32 = 10;

/// The least rate of this client, relative to other clients with their defaults.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    TimesBest(f64),
    TimesJava(f64),
    /// A multiple of franz-go's rate, within the target for this client's memory.
    Franz(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct Row {
    pub(super) workload: Workload,
    pub(super) link: Link,
}

/// Many partitions are read only at 100 ms: the CPU limits them at 2 ms, and storage ranks the
/// clients by the same bytes per Fetch.
pub(super) const ROWS: [Row; 14] = [
    Row::new(Workload::Read(Backlog::OneOfTwelve), Link::Zone),
    Row::new(Workload::Read(Backlog::OneOfTwelve), Link::Region),
    Row::new(Workload::Read(Backlog::OneOfTwelve), Link::Storage),
    Row::new(Workload::Read(Backlog::Twelve), Link::Region),
    Row::new(Workload::Read(Backlog::TwoHundred), Link::Region),
    Row::new(Workload::Read(Backlog::WithWork), Link::Region),
    Row::new(Workload::Produce, Link::Zone),
    Row::new(Workload::Produce, Link::Region),
    Row::new(Workload::Produce, Link::Storage),
    Row::new(Workload::Pipeline, Link::Zone),
    Row::new(Workload::Pipeline, Link::Region),
    Row::new(Workload::Pipeline, Link::Storage),
    Row::new(Workload::ExactlyOnce, Link::Zone),
    Row::new(Workload::ExactlyOnce, Link::Region),
];

impl Row {
    pub(super) const fn new(workload: Workload, link: Link) -> Self {
        Self { workload, link }
    }

    pub(super) const fn target(self) -> Option<Target> {
        match (self.workload, self.link) {
            (Workload::Read(_), Link::Zone) => None,
            (Workload::Read(Backlog::OneOfTwelve), _) => Some(Target::TimesBest(8.0)),
            (Workload::Read(Backlog::Twelve), _) => Some(Target::TimesBest(2.0)),
            (Workload::Read(Backlog::TwoHundred), _) => Some(Target::TimesBest(0.9)),
            (Workload::Read(Backlog::WithWork), _) => Some(Target::TimesJava(1.5)),
            (Workload::Produce, Link::Zone) => Some(Target::Franz(1.0)),
            (Workload::Produce, Link::Region | Link::Storage) => Some(Target::Franz(1.2)),
            (Workload::Pipeline, Link::Zone) => Some(Target::Franz(1.1)),
            (Workload::Pipeline, Link::Region) => Some(Target::Franz(2.0)),
            (Workload::Pipeline, Link::Storage) => Some(Target::Franz(1.8)),
            (Workload::ExactlyOnce, _) => Some(Target::Franz(1.0)),
        }
    }

    pub(super) fn label(self) -> String {
        let Self { workload, link } = self;
        format!(
            "{}, {}: {}",
            workload.label(),
            link.label(),
            workload.unit()
        )
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = self.link.label().replace(' ', "");
        write!(f, "{}-{link}", self.workload.name())
    }
}

impl FromStr for Row {
    type Err = anyhow::Error;

    fn from_str(name: &str) -> anyhow::Result<Self> {
        let found = ROWS.into_iter().find(|row| row.to_string() == name);
        found.ok_or_else(|| crate::peers::unknown("row", name, ROWS.iter()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_is_found_by_its_name_and_a_wrong_name_lists_them() {
        for row in ROWS {
            assert_eq!(row.to_string().parse().ok(), Some(row));
        }
        let error = "busy".parse::<Row>().unwrap_err().to_string();
        assert!(error.contains("busy-100ms, busy-storage"), "{error}");
    }
}
