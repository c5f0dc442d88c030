//! Counts one resource in the measured process.

use std::fmt;

use anyhow::{Context, Result};
use callgrind_profile::Span;
use consumer_app::ConsumerHandle;
use integration_tests::lab::{cpu_time, rss};
use serde::{Deserialize, Serialize};

use super::steps;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Meter {
    Instructions,
    /// The instructions that have updated a producer's counters for its topics, since it started.
    TopicCounters,
    BytesSent,
    /// The Fetch requests since the client started.
    Fetches,
    /// The peak resident bytes since the process started.
    PeakMemory,
    /// In microseconds.
    CpuTime,
    /// In microseconds of CPU time.
    LongestStep,
}

impl Meter {
    /// The instructions that callgrind must count, if this meter needs it.
    pub(crate) const fn span(self) -> Option<Span<'static>> {
        match self {
            Self::Instructions => Some(Span::FromStart),
            Self::TopicCounters => Some(Span::Function("*::TopicCounters>::add")),
            _ => None,
        }
    }

    /// Begins the measurement, and returns the amount to subtract from the final
    /// [`read`](Self::read).
    pub(crate) async fn start(self, consumer: Option<&ConsumerHandle>) -> Result<u64> {
        match self {
            Self::Instructions => callgrind_profile::start_counting().map(|()| 0),
            Self::LongestStep => steps::watch().map(|()| 0),
            Self::TopicCounters | Self::Fetches | Self::PeakMemory => Ok(0),
            Self::BytesSent | Self::CpuTime => self.read(consumer).await,
        }
    }

    /// The amount so far. It is 0 for instructions, which only the parent process can read.
    pub(crate) async fn read(self, consumer: Option<&ConsumerHandle>) -> Result<u64> {
        let consumer = || consumer.with_context(|| format!("counting {self} needs a consumer"));
        Ok(match self {
            Self::Instructions | Self::TopicCounters => 0,
            Self::BytesSent => consumer()?.metrics().await?.network.bytes_sent,
            Self::Fetches => consumer()?.metrics().await?.fetch_requests,
            Self::PeakMemory => rss("VmHWM")?,
            Self::CpuTime => cpu_time()?.as_micros().try_into()?,
            Self::LongestStep => steps::longest_micros(),
        })
    }
}

impl fmt::Display for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Instructions | Self::TopicCounters => "instructions",
            Self::BytesSent => "bytes sent",
            Self::Fetches => "fetches",
            Self::PeakMemory => "resident bytes",
            Self::CpuTime => "µs of CPU time",
            Self::LongestStep => "µs in one step",
        })
    }
}
