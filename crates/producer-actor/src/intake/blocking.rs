//! Blocks a caller's thread until the actor has completed a future.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread, ThreadId};
use std::time::{Duration, Instant};

use tokio::task::coop::unconstrained;

/// Blocks until `future` completes. Returns `None` after `limit`, and at once if the future is
/// pending on the actor's thread, because the actor could never run to complete it.
///
/// Tokio's `block_on` panics inside a runtime, where a `Drop` may well run, and no executor's can
/// give up after one poll.
pub fn block_on<F: Future>(
    actor_thread: ThreadId,
    limit: Option<Duration>,
    future: F,
) -> Option<F::Output> {
    #[expect(clippy::disallowed_methods, reason = "a thread blocks in real time")]
    let began = Instant::now();
    let current = thread::current();
    let is_actor_thread = current.id() == actor_thread;
    let waker = Waker::from(Arc::new(Unparker(current)));
    let mut context = Context::from_waker(&waker);
    // In a task that has used up tokio's budget, a channel stays pending until the task yields.
    let mut future = pin!(unconstrained(future));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return Some(output);
        }
        if is_actor_thread {
            return None;
        }
        match limit {
            Some(limit) => thread::park_timeout(limit.checked_sub(began.elapsed())?),
            None => thread::park(),
        }
    }
}

struct Unparker(Thread);

impl Wake for Unparker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_for_a_future_that_never_completes_ends_at_its_limit() {
        let actor_thread = thread::spawn(|| {}).thread().id();
        let limit = Some(Duration::from_millis(1));
        let never = std::future::pending::<()>();
        assert_eq!(block_on(actor_thread, limit, never), None);
    }
}
