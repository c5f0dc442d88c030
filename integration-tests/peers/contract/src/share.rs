//! The contract of a share group's member. It makes one pass, in which it accepts `--records`
//! records with its client's defaults. Only this client and franz-go support it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

use crate::Tally;

/// The options of a share group's member.
#[derive(Debug, clap::Args)]
pub struct Sharing {
    /// Reads as a member of this share group.
    #[arg(long)]
    pub share_group: Option<String>,
    /// Each value begins with the time of its send: eight big-endian bytes, in microseconds since
    /// the Unix epoch. The pass reports each record's latency.
    #[arg(long)]
    pub stamped: bool,
}

impl Tally {
    /// Notes the latency of a [stamped](Sharing::stamped) value.
    ///
    /// # Errors
    /// Fails if the value has no stamp, or the clock has been set back.
    pub fn add_latency(&mut self, value: &[u8]) -> Result<()> {
        let stamp = value.first_chunk().context("a value has no stamp")?;
        let sent = UNIX_EPOCH + Duration::from_micros(u64::from_be_bytes(*stamp));
        let latency = SystemTime::now().duration_since(sent)?;
        self.latencies_s.push(latency.as_secs_f64());
        Ok(())
    }
}
