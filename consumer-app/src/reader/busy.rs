//! Makes a `recv` loop with a backlog yield, so that the timers and the other tasks of its thread
//! run.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

/// A caller that does not wait takes a yield for an empty buffer. It gets as many turns as from one
/// of tokio's channels.
const FREE_TURNS: u32 = 128;

/// The time between later yields. Tokio checks its timers only at every 61st yield of a spawned
/// task.
const YIELD_INTERVAL: Duration = Duration::from_millis(2);

/// The turns since the reader has last waited, or its caller has dropped a call that yielded.
#[derive(Debug, Default)]
pub(crate) struct Busy {
    turns: u32,
    next_yield: Option<Instant>,
    due_since: Option<Instant>,
}

impl Busy {
    /// Notes a turn that ends `at` this time.
    pub(super) fn end_turn(&mut self, at: Instant) {
        self.turns = self.turns.saturating_add(1);
        if self.turns >= FREE_TURNS && self.next_yield.is_none_or(|next| next <= at) {
            self.due_since = Some(at);
        }
    }

    #[inline]
    pub(crate) const fn is_yield_due(&self) -> bool {
        self.due_since.is_some()
    }

    /// If the caller has no task, the yield stays due for the next call.
    pub(crate) async fn yield_if_due(&mut self) {
        let Some(since) = self.due_since.take() else {
            return;
        };
        // The count starts again if this future is dropped.
        let turns = std::mem::take(&mut self.turns);
        match yield_once().await {
            true => self.next_yield = Some(since + YIELD_INTERVAL),
            false => self.due_since = Some(since),
        }
        self.turns = turns;
    }
}

/// Returns whether it has yielded.
///
/// Tokio's own ways to yield leave the wake-up to its scheduler, which another runtime's `block_on`
/// may be blocking.
async fn yield_once() -> bool {
    let mut has_yielded = false;
    poll_fn(|task| {
        // The waker of `now_or_never` has no task, and its caller would conclude that no record is
        // buffered.
        if has_yielded || task.waker().data().is_null() {
            return Poll::Ready(has_yielded);
        }
        has_yielded = true;
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}
