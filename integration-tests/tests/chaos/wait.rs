//! Waits for an event, with a limit that only guards against a hang.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

pub(crate) fn until(event: &str, has_happened: impl Fn() -> bool) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !has_happened() {
        ensure!(Instant::now() < deadline, "timed out waiting for {event}");
        sleep(Duration::from_millis(20));
    }
    Ok(())
}
