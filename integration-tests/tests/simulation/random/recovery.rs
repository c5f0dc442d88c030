//! Judges whether a client is back at the rate of a steady load, and stays there.
//!
//! The time after the recovery is divided into windows. In each, the client must finish 90 % as
//! many records as the load offers. A window also passes if 90 % of its own records finish with the
//! usual latency, because a few of them always finish in the next one.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};

/// The load continues for at least this many windows.
const WINDOWS: u32 = 3;

/// When the load has offered a record, and when the client has finished it successfully.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) offered: Duration,
    pub(super) finished: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct Recovery {
    /// From when the client must have its rate, on the run's clock.
    pub(super) due: Duration,
    /// The longest time that a record takes without a fault.
    pub(super) latency: Duration,
}

impl Recovery {
    fn window(&self) -> Duration {
        Duration::from_secs(1).max(2 * self.latency)
    }

    /// Until when the load must continue, at least.
    pub(super) fn earliest_end(&self) -> Duration {
        self.due + WINDOWS * self.window()
    }

    /// Checks the windows up to `end`, at which the load has stopped.
    pub(super) fn check(&self, timings: &[Timing], end: Duration) -> Result<()> {
        let mut start = self.due;
        while start + self.window() <= end {
            self.check_window(timings, start..start + self.window())?;
            start += self.window();
        }
        Ok(())
    }

    fn check_window(&self, timings: &[Timing], window: Range<Duration>) -> Result<()> {
        let own = || timings.iter().filter(|it| window.contains(&it.offered));
        let is_prompt = |it: &&Timing| {
            it.finished
                .is_some_and(|at| at <= it.offered + self.latency)
        };
        let ends = timings.iter().filter_map(|it| it.finished);
        let offered = own().count();
        let prompt = own().filter(is_prompt).count();
        let finished = ends.filter(|at| window.contains(at)).count();
        ensure!(
            10 * finished.max(prompt) >= 9 * offered,
            "the rate has not recovered: in {window:?}, {offered} records are offered and {finished} finish; {self:?}"
        );
        Ok(())
    }
}
