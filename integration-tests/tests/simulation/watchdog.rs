//! Notices a run that never yields. It would stop the paused clock, so no timeout within the run
//! could end it.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A deadlock uses no CPU time, and some systems do not report that time. No busy machine delays a
/// run for this long.
const WALL_LIMIT: Duration = Duration::from_secs(1_200);

/// The work has not ended, and its thread was left behind.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stuck;

/// Runs `work` on a thread of its own, and returns its result and its CPU time.
///
/// The limit is one of CPU time, so that the load of the machine does not decide a test.
pub(crate) fn watch<T: Send + 'static>(
    cpu_limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<(T, Duration), Stuck> {
    let (sender, ended) = mpsc::channel();
    let statistics = Arc::new(OnceLock::new());
    let own = Arc::clone(&statistics);
    thread::spawn(move || {
        let statistics = own.get_or_init(statistics_of_this_thread);
        let output = work();
        // The receiver is gone if it has given up.
        drop(sender.send((output, cpu_time(statistics))));
    });
    for _ in 0..WALL_LIMIT.as_millis() / CHECK_INTERVAL.as_millis() {
        match ended.recv_timeout(CHECK_INTERVAL) {
            Ok(ended) => return Ok(ended),
            Err(RecvTimeoutError::Disconnected) => panic!("the watched thread has panicked"),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if (statistics.get()).is_some_and(|statistics| cpu_time(statistics) > cpu_limit) {
            break;
        }
    }
    Err(Stuck)
}

/// Linux's file for the calling thread, under a name that other threads can use.
fn statistics_of_this_thread() -> PathBuf {
    std::fs::canonicalize("/proc/thread-self/schedstat").unwrap_or_default()
}

/// Returns zero on other systems than Linux.
fn cpu_time(statistics: &Path) -> Duration {
    let text = std::fs::read_to_string(statistics).unwrap_or_default();
    let nanoseconds = text.split(' ').next().and_then(|field| field.parse().ok());
    Duration::from_nanos(nanoseconds.unwrap_or(0))
}

#[test]
#[cfg(target_os = "linux")]
fn a_loop_that_never_yields_is_reported() {
    let (stop, stopped) = mpsc::channel::<()>();
    let spin = move || while stopped.try_recv() == Err(mpsc::TryRecvError::Empty) {};
    assert_eq!(watch(Duration::from_millis(20), spin), Err(Stuck));
    drop(stop);
}
