//! The line of JSON that each timed client prints for a pass, in any language and in any lab.

#[cfg(feature = "peers-lab")]
use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

/// The fields are documented in `peers/contract/src/lib.rs`. A client may omit those that its lab
/// does not read.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Pass {
    #[serde(default)]
    pub(crate) client: String,
    pub(crate) records: u64,
    #[serde(default)]
    pub(crate) bytes: u64,
    pub(crate) wall_s: f64,
    pub(crate) cpu_s: f64,
    #[serde(default)]
    pub(crate) max_rss: u64,
    #[serde(default)]
    pub(crate) checksum: String,
    #[serde(default)]
    pub(crate) polls: u64,
    /// The seconds that all records have spent in a handler.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) handler_s: Option<f64>,
    #[cfg(feature = "peers-lab")]
    #[serde(default, skip_serializing)]
    pub(crate) latencies_s: Vec<f64>,
    #[cfg(feature = "peers-lab")]
    #[serde(default, skip_serializing)]
    pub(crate) progress: Progress,
}

/// What a timed pass adds. Its fields are documented in `peers/contract/src/timed.rs`.
#[cfg(feature = "peers-lab")]
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Progress {
    pub(crate) counts: Vec<i64>,
    pub(crate) samples: Vec<(f64, u64)>,
}

impl Pass {
    /// Checks that it read the records that were written.
    #[cfg(feature = "peers-lab")]
    pub(crate) fn verify(&self, records: u64, checksum: u64) -> Result<()> {
        ensure!(
            self.records == records && self.checksum == checksum.to_string(),
            "it read {} records with the checksum {}; written were {records} with {checksum}",
            self.records,
            self.checksum,
        );
        Ok(())
    }

    /// Records per second.
    pub(crate) fn rate(&self) -> f64 {
        self.records as f64 / self.wall_s
    }

    /// The process's CPU time per record, in nanoseconds.
    pub(crate) fn cpu_ns(&self) -> f64 {
        self.cpu_s * 1e9 / self.records as f64
    }

    /// The mean seconds of a record in its handler.
    pub(crate) fn handler_time(&self) -> f64 {
        self.handler_s.unwrap_or(f64::NAN) / self.records as f64
    }
}
