//! The resident memory of this process.

use std::fs;

use anyhow::{Context, Result};

/// A line of `/proc/self/status`, such as `VmRSS` or its peak `VmHWM`, in bytes.
pub fn rss(field: &str) -> Result<u64> {
    let status = fs::read_to_string("/proc/self/status")
        .context("measuring resident memory requires Linux")?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let number = line.and_then(|line| line.trim().strip_suffix(" kB"));
    let kilobytes: u64 = number.context(field.to_owned())?.parse()?;
    Ok(kilobytes * 1024)
}
