//! Sends the responses to the reader's takes, and chooses the moment at which a Fetch response
//! wakes the reader.
//!
//! After a Fetch response, the actors exchange four more messages before the next request leaves. A
//! reader that is woken at once competes with them for a core, which costs context switches. The
//! lease of a small response therefore waits for that request. The wait is counted in polls of the
//! buffer's task, so it also ends if no request follows.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use actix::{ActorFuture, Context};
use tokio::sync::oneshot;

use super::BufferActor;
use crate::records::LeasedItem;

/// One yield each for the planner to offer the lane, for the planner to pass the grant on, and for
/// the lane to write.
const YIELDS: u8 = 3;

/// From this size on, reading a response takes much longer than the context switches, so the reader
/// should begin at once.
const LARGE_RESPONSE: u64 = 64 << 10;

/// Sends the responses to takes in order. Dropping it sends the postponed one.
#[derive(Default)]
pub(super) struct Replies {
    postponed: Option<(oneshot::Sender<Vec<LeasedItem>>, Vec<LeasedItem>)>,
    /// How often the buffer's task still yields before the postponed response is sent.
    yields_left: u8,
}

impl Replies {
    /// Notes a Fetch response of `bytes`. If it is small, the next lease is postponed.
    /// Call it only in a message handler, after which actix polls [`Countdown`].
    pub(super) fn fetched(&mut self, bytes: u64) {
        // A steady flow of Fetch responses must not prolong the wait.
        if bytes < LARGE_RESPONSE && self.postponed.is_none() {
            self.yields_left = YIELDS;
        }
    }

    pub(super) fn send(&mut self, to: oneshot::Sender<Vec<LeasedItem>>, lease: Vec<LeasedItem>) {
        self.flush();
        self.postponed = Some((to, lease));
        if self.yields_left == 0 {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if let Some((to, lease)) = self.postponed.take() {
            // Sending fails only if the reader was dropped. That can be ignored, because the
            // reader's `ReaderGone` message ends its leases.
            let _ = to.send(lease);
        }
    }

    fn count_down(&mut self, task: &TaskContext<'_>) {
        if self.postponed.is_some() && self.yields_left > 0 {
            self.yields_left -= 1;
            task.waker().wake_by_ref();
        } else {
            self.yields_left = 0;
            self.flush();
        }
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.flush();
    }
}

/// The future that sends postponed responses. It lasts as long as the actor, so a response costs no
/// allocation.
pub(super) struct Countdown;

impl ActorFuture<BufferActor> for Countdown {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut BufferActor,
        _: &mut Context<BufferActor>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        actor.replies.count_down(task);
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn respond(replies: &mut Replies) -> oneshot::Receiver<Vec<LeasedItem>> {
        let (to, response) = oneshot::channel();
        replies.send(to, Vec::new());
        response
    }

    #[test]
    fn further_fetch_responses_do_not_prolong_the_wait() {
        let mut replies = Replies::default();
        replies.fetched(100);
        let mut response = respond(&mut replies);
        for _ in 0..=YIELDS {
            assert!(response.try_recv().is_err());
            replies.fetched(100);
            replies.count_down(&TaskContext::from_waker(Waker::noop()));
        }
        assert!(response.try_recv().is_ok());
    }

    #[test]
    fn large_fetch_response_wakes_the_reader_at_once() {
        let mut replies = Replies::default();
        replies.fetched(LARGE_RESPONSE);
        assert!(respond(&mut replies).try_recv().is_ok());
    }

    #[test]
    fn fetch_response_without_a_lease_delays_no_later_take() {
        let mut replies = Replies::default();
        replies.fetched(100);
        replies.count_down(&TaskContext::from_waker(Waker::noop()));
        assert!(respond(&mut replies).try_recv().is_ok());
    }

    #[test]
    fn postponed_response_is_neither_overtaken_nor_lost() {
        let mut replies = Replies::default();
        replies.fetched(100);
        let (mut first, mut second) = (respond(&mut replies), respond(&mut replies));
        assert!(first.try_recv().is_ok());
        drop(replies);
        assert!(second.try_recv().is_ok());
    }
}
