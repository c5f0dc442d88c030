//! The CPU time and memory that this process has used.
//!
//! The time comes from `getrusage`, because `/proc` counts only hundredths of a second.

use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(super) struct Cost {
    /// The user and system time of all threads, including those that have ended.
    pub(super) cpu: Duration,
    /// The peak resident memory.
    pub(super) max_rss_bytes: u64,
}

#[cfg(unix)]
impl Cost {
    /// Measures the usage since the process started.
    pub(super) fn so_far() -> anyhow::Result<Self> {
        use nix::sys::resource::{UsageWho, getrusage};

        /// The unit of `ru_maxrss`: bytes on macOS, KiB elsewhere.
        const UNIT: u64 = if cfg!(target_vendor = "apple") {
            1
        } else {
            1024
        };

        let usage = getrusage(UsageWho::RUSAGE_SELF)?;
        Ok(Self {
            cpu: duration(usage.user_time()) + duration(usage.system_time()),
            max_rss_bytes: u64::try_from(usage.max_rss())? * UNIT,
        })
    }
}

#[cfg(unix)]
fn duration(time: nix::sys::time::TimeVal) -> Duration {
    let seconds = u64::try_from(time.tv_sec()).unwrap_or(0);
    let micros = u64::try_from(time.tv_usec()).unwrap_or(0);
    Duration::from_secs(seconds) + Duration::from_micros(micros)
}

#[cfg(not(unix))]
impl Cost {
    /// Fails, because this platform has no `getrusage`.
    pub(super) fn so_far() -> anyhow::Result<Self> {
        anyhow::bail!("measuring CPU time and memory requires a Unix system")
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_and_peak_memory_are_measured() {
        let before = Cost::so_far().unwrap();
        let bytes = std::hint::black_box(vec![1_u8; 64 << 20]);
        let after = Cost::so_far().unwrap();
        assert!(after.cpu > before.cpu, "{before:?}, {after:?}");
        assert!(after.max_rss_bytes >= bytes.len() as u64, "{after:?}");
        assert!(after.max_rss_bytes < 1 << 40, "{after:?}");
    }
}
