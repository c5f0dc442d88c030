//! Drives the result of [`Callbacks::prepare`](super::Callbacks::prepare) from polls that do not
//! await it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use actix::Recipient;
use buffer_actor::messages::WakeReader;

use super::listener::Callback;
use super::stored::StoredCallback;

pub(super) struct Preparation {
    work: StoredCallback,
    alarm: Arc<Alarm>,
}

/// The waker of the work. A poll that waits for records wakes only when the buffer responds.
struct Alarm {
    has_rung: AtomicBool,
    buffer: Recipient<WakeReader>,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        if !self.has_rung.swap(true, Ordering::AcqRel) {
            self.buffer.do_send(WakeReader);
        }
    }
}

impl Preparation {
    pub(super) fn new(work: Callback, buffer: Recipient<WakeReader>) -> Self {
        let has_rung = AtomicBool::new(true);
        Self {
            work: StoredCallback::new(work),
            alarm: Arc::new(Alarm { has_rung, buffer }),
        }
    }

    /// Advances the work if it has been woken. Its next wake-up ends the reader's wait for records.
    pub(super) fn advance(&mut self) -> Poll<()> {
        if !self.alarm.has_rung.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(&self.alarm));
        self.work.poll(&mut Context::from_waker(&waker))
    }

    /// Advances the work for a poll that awaits it.
    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<()> {
        // The work now has the task's waker, so a later `advance` must not wait for the alarm.
        self.alarm.has_rung.store(true, Ordering::Release);
        self.work.poll(task)
    }
}
