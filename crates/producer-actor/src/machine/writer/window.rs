//! The time in which a processor's outputs may be sent.
//!
//! Once the member's session has ended, another member may have written later outputs of the same
//! keys. The window has a fixed end, so that it also closes while the process is frozen.
//!
//! An *output* is a record that a processor writes for one of its input records. The processor
//! moves the end forward while its membership of the group is confirmed.

use std::time::Instant;

/// The time in which batches may be sent. It has no end until the first call of
/// [`set_end`](Self::set_end).
#[derive(Debug, Default)]
pub(crate) struct SendWindow {
    end: Option<Instant>,
    /// When the window last opened after it had been closed.
    reopened: Option<Instant>,
}

impl SendWindow {
    pub(super) fn is_open(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| now < end)
    }

    /// Moves the end of the window. Returns whether it was closed, and is open now.
    pub(crate) fn set_end(&mut self, end: Instant, now: Instant) -> bool {
        let reopens = !self.is_open(now) && now < end;
        if reopens {
            self.reopened = Some(now);
        }
        self.end = Some(end);
        reopens
    }

    /// From when a record that was waiting at `since` could be sent without an interruption; `None`
    /// while the window is closed.
    pub(super) fn attempts_since(&self, since: Instant, now: Instant) -> Option<Instant> {
        let began = self.reopened.map_or(since, |reopened| reopened.max(since));
        self.is_open(now).then_some(began)
    }
}
