//! The compared clients and their measurements.

use std::fmt;

use consumer_app::Policy;
use serde::Deserialize;

/// A client, and how it treats buffered partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    /// Our consumer with this fetch policy.
    Ours(Policy),
    /// The Java client 4.4.0 with this `group.protocol`.
    Java(&'static str),
}

/// The client that the target applies to.
pub(crate) const DEFAULT: Client = Client::Ours(Policy::ReadAhead);
pub(crate) const JAVA_ASYNC: Client = Client::Java("consumer");

impl Client {
    /// `SkipNode` is Java's rule: it does not fetch from a node that has buffered partitions. It shows how much of the
    /// difference that rule causes.
    pub(crate) const ALL: [Self; 4] = [
        DEFAULT,
        JAVA_ASYNC,
        Self::Java("classic"),
        Self::Ours(Policy::SkipNode),
    ];
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ours(Policy::SkipNode) => "ours, skip-node",
            Self::Ours(_) => "ours",
            Self::Java("consumer") => "Java async 4.4.0",
            Self::Java(_) => "Java classic 4.4.0",
        })
    }
}

/// One run of one client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    pub(crate) client: Client,
    pub(crate) measured: Measured,
}

/// The records, elapsed time, polls and fetch requests of a run.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct Measured {
    pub(crate) records: u64,
    pub(crate) nanos: u64,
    pub(crate) polls: u64,
    pub(crate) fetches: u64,
}

impl Measured {
    pub(crate) fn seconds_per_record(&self) -> f64 {
        self.nanos as f64 / 1e9 / self.records as f64
    }

    pub(crate) fn records_per_fetch(&self) -> f64 {
        self.records as f64 / self.fetches as f64
    }

    pub(crate) fn polls_per_fetch(&self) -> f64 {
        self.polls as f64 / self.fetches as f64
    }
}
