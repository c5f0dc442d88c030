//! Makes handlers that never wait share their thread, above all with the shutdown signal.
//!
//! Tokio makes a task yield after a number of operations, however long each takes. A worker here
//! also yields after a time, so that the runtime can receive a signal, and as soon as the signal's
//! task has been woken.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;
use tokio::task::{coop, yield_now};

/// The length of a time slice.
const LENGTH: Duration = Duration::from_millis(5);

/// A worker does not wait for the signal's task without limit, because the application may have
/// stopped polling it.
const MAX_YIELDS: usize = 1000;

/// The time for which a worker may run before it yields.
#[derive(Debug)]
pub(crate) struct TimeSlice {
    ends: Instant,
}

impl TimeSlice {
    pub(crate) fn new() -> Self {
        let ends = actor_kit::now() + LENGTH;
        Self { ends }
    }

    pub(crate) fn restart(&mut self, now: Instant) {
        self.ends = now + LENGTH;
    }

    /// Whether the worker should yield: its time is up, or the signal's task is waiting to run.
    pub(crate) fn is_over(&self, now: Instant, signal: &Signal) -> bool {
        now >= self.ends || signal.is_woken.load(Ordering::Relaxed)
    }

    /// Yields if the slice is over, and until the shutdown signal's task has run. Returns the time
    /// at which the worker continues. Cancel-safe.
    pub(crate) async fn yield_if_over(&mut self, signal: &Signal) -> Instant {
        coop::consume_budget().await;
        let mut now = actor_kit::now();
        for _ in 0..MAX_YIELDS {
            if !self.is_over(now, signal) {
                return now;
            }
            yield_now().await;
            now = actor_kit::now();
            self.restart(now);
        }
        // The signal's task has not run after all these yields. Clearing the flag spares the next
        // calls the same wait.
        signal.is_woken.store(false, Ordering::Relaxed);
        now
    }
}

/// The waker of the application's shutdown future. It passes each wake-up on to the task that polls
/// the future, and shows the workers that this task is waiting to run.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    /// The future has been woken, and not polled since.
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Signal {
    /// Waits for `shutdown`.
    pub(crate) async fn watch<T>(self: Arc<Self>, shutdown: impl Future<Output = T>) -> T {
        let waker = Waker::from(Arc::clone(&self));
        let mut shutdown = pin!(shutdown);
        poll_fn(|task| {
            self.task.register(task.waker());
            self.is_woken.store(false, Ordering::Relaxed);
            shutdown.as_mut().poll(&mut Context::from_waker(&waker))
        })
        .await
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.task.wake();
    }
}
