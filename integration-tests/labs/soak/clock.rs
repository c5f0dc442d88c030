//! The start and the end of the run, which all its threads share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

#[derive(Clone, Copy)]
pub(crate) struct Clock<'a> {
    pub(crate) begin: Instant,
    pub(crate) is_over: &'a AtomicBool,
}

impl Clock<'_> {
    pub(crate) fn is_over(self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub(crate) fn end(self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Sleeps for `duration` or until the run is over, and returns whether the run continues.
    pub(crate) fn wait(self, duration: Duration) -> bool {
        let end = Instant::now() + duration;
        while !self.is_over() {
            match end.checked_duration_since(Instant::now()) {
                Some(rest) => thread::sleep(rest.min(Duration::from_secs(1))),
                None => return true,
            }
        }
        false
    }

    pub(crate) fn log(self, event: &str) {
        println!("{:7.0} {event}", self.begin.elapsed().as_secs_f64());
    }

    /// Ends the run for all threads if this one has failed.
    pub(crate) fn end_on_error<T>(self, result: Result<T>) -> Result<T> {
        result.inspect_err(|_| self.end())
    }
}
