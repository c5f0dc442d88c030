//! The few records to which other rules apply: those that the operator gives up, and those with dead letters.

use std::time::Duration;

use super::ProcessorChecker;

/// What is known about a record across all members.
#[derive(Clone, Copy, Default)]
pub(crate) struct Marks {
    /// The operator's requests that may have taken it or interrupted its call.
    pub(crate) requests: u32,
    /// One of them has succeeded.
    pub(super) is_dismissed: bool,
    /// The operator's requests for a dead letter: those that may have written one, and those that have.
    pub(crate) letter_requests: u32,
    pub(crate) written_requests: u32,
    /// A drain has timed out while its letter was being written.
    is_letter_cancelled: bool,
    /// Its first ordinary failure in a call of its own.
    pub(super) first_failure: Option<Duration>,
}

impl Marks {
    /// Whether it may be handled twice even in a graceful run.
    pub(crate) const fn may_repeat(self) -> bool {
        self.is_letter_cancelled || self.requests > 0
    }
}

/// The operator's request to give a record up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) log: usize,
    pub(crate) offset: i64,
    pub(crate) wants_letter: bool,
}

impl ProcessorChecker {
    /// By log and offset.
    pub(crate) fn marks(&self, id: (usize, i64)) -> Marks {
        self.marks.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn letter_cancelled(&mut self, id: (usize, i64)) {
        self.marks.entry(id).or_default().is_letter_cancelled = true;
    }

    /// Returns whether the record is in a call.
    pub(crate) fn requested(&mut self, member: &str, request: Request) -> bool {
        let id = (request.log, request.offset);
        let marks = self.marks.entry(id).or_default();
        marks.requests += 1;
        marks.letter_requests += u32::from(request.wants_letter);
        self.journal.note(format_args!("{member}: {request:?}"));
        self.processes.of(member).is_running(id)
    }

    /// The processor has rejected the request at once, so it had no effect.
    pub(crate) fn request_rejected(&mut self, request: Request) {
        let marks = self.marks.entry((request.log, request.offset)).or_default();
        marks.requests -= 1;
        marks.letter_requests -= u32::from(request.wants_letter);
    }

    pub(crate) fn request_granted(&mut self, member: &str, request: Request, was_running: bool) {
        let (id, offset) = ((request.log, request.offset), request.offset);
        let marks = self.marks.entry(id).or_default();
        marks.is_dismissed = true;
        marks.written_requests += u32::from(request.wants_letter);
        let (log, process) = (&mut self.logs[request.log], self.processes.of(member));
        log.dismissed(member, offset);
        let line = format_args!("{member} has given up offset {offset} of {log}");
        if process.is_running(id) {
            self.journal
                .violation(format_args!("{line}, but its call is running"));
        }
        self.journal.note(line);
        self.journal
            .reach(match (process.retries.dismissed(id), was_running) {
                (_, true) => "a running record dismissed",
                (true, false) => "a failed record dismissed",
                (false, false) => "a waiting record dismissed",
            });
        self.journal.reach(match request.wants_letter {
            true => "the operator's dead_letter",
            false => "the operator's skip",
        });
    }
}
