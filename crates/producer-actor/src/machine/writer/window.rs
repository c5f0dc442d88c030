//! The time in which a processor's outputs may be sent.
//!
//! Once the member's session has ended, another member may have written later outputs of the same keys. The window has a fixed end,
//! so that it also closes while the process is frozen.

use std::time::Instant;

/// It is open until it gets an end.
#[derive(Debug, Default)]
pub(crate) struct Window {
    end: Option<Instant>,
    reopened: Option<Instant>,
}

impl Window {
    pub(super) fn is_open(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| now < end)
    }

    /// Returns whether this has reopened the window.
    pub(crate) fn set_end(&mut self, end: Instant, now: Instant) -> bool {
        let reopens = !self.is_open(now) && now < end;
        if reopens {
            self.reopened = Some(now);
        }
        self.end = Some(end);
        reopens
    }

    /// When the attempts for a record that has waited `since` then have begun; `None` while none is possible.
    pub(super) fn attempts_since(&self, since: Instant, now: Instant) -> Option<Instant> {
        let began = self.reopened.map_or(since, |reopened| reopened.max(since));
        self.is_open(now).then_some(began)
    }
}
