//! Explains why no records are being printed. This module does no I/O: it returns the text of the
//! note.

#[cfg(test)]
mod tests;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use consumer_app::{Consumer, TopicPartition};

/// The time without records before the first note, which allows for a slow broker.
const FIRST_NOTE_DELAY: Duration = Duration::from_secs(3);
/// The interval between later checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A note names this many partitions, and counts the rest.
const NAMED: usize = 3;

/// Produces one note for each cause of a period without records.
#[derive(Debug)]
pub(super) struct Silence {
    next_check: Instant,
    reported: Option<Cause>,
    /// This note appears only once, or a topic with occasional records would repeat it after each
    /// of them.
    has_reported_end: bool,
    is_throttled: bool,
    /// This note appears only once, because a quota causes one delay after another.
    has_reported_throttle: bool,
}

/// The step that the program is waiting in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stage {
    /// It has requested the metadata of these topics.
    Topics(Vec<String>),
    /// It is reading these assigned partitions.
    Reading(Vec<View>),
}

/// The progress of an assigned partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct View {
    pub(super) name: TopicPartition,
    /// The next offset to be printed.
    pub(super) position: Option<i64>,
    /// The end offset in the latest Fetch response.
    pub(super) end: Option<i64>,
    pub(super) waits_for_transaction: bool,
}

impl Stage {
    pub(super) fn of(consumer: &Consumer) -> Self {
        // The paused partitions are those that have been read to their end offsets.
        let paused = consumer.paused();
        let mut views: Vec<_> = consumer
            .assignment()
            .into_iter()
            .filter(|name| !paused.contains(name))
            .map(|name| View {
                position: consumer.position(&name),
                end: consumer.known_end(&name),
                waits_for_transaction: consumer.waits_for_transaction(&name),
                name,
            })
            .collect();
        views.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Self::Reading(views)
    }
}

/// The reasons why no records arrive, the most serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    NoTopics,
    NoPosition,
    NoResponse,
    Stuck,
    Throttled,
    OpenTransaction,
    AtEnd,
}

impl View {
    fn cause(&self, is_throttled: bool) -> Cause {
        match (self.position, self.end) {
            (None, _) => Cause::NoPosition,
            _ if self.waits_for_transaction => Cause::OpenTransaction,
            (Some(position), end) if is_throttled && end.is_none_or(|end| position < end) => {
                Cause::Throttled
            }
            (Some(_), None) => Cause::NoResponse,
            (Some(position), Some(end)) if position < end => Cause::Stuck,
            (Some(_), Some(_)) => Cause::AtEnd,
        }
    }

    fn describe(&self, text: &mut String) {
        let name = &self.name;
        // Writing to a `String` cannot fail.
        let _ = match (self.position, self.end) {
            (Some(position), Some(end)) if position < end => {
                write!(text, "{name} at offset {position} of {end}")
            }
            (Some(position), _) => write!(text, "{name} at offset {position}"),
            (None, _) => write!(text, "{name}"),
        };
    }
}

impl Silence {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            next_check: now + FIRST_NOTE_DELAY,
            reported: None,
            has_reported_end: false,
            is_throttled: false,
            has_reported_throttle: false,
        }
    }

    /// Restarts the wait, because records have arrived.
    pub(super) fn reset(&mut self, now: Instant) {
        self.next_check = now + FIRST_NOTE_DELAY;
        self.reported = None;
    }

    /// Records whether a broker throttles this client.
    pub(super) fn set_throttled(&mut self, is_throttled: bool) {
        self.is_throttled = is_throttled;
    }

    /// The earliest time at which [`check`](Self::check) can return a note.
    pub(super) fn next_check(&self) -> Instant {
        self.next_check
    }

    /// Returns the note that is due now, if any.
    pub(super) fn check(&mut self, now: Instant, stage: impl FnOnce() -> Stage) -> Option<String> {
        if now < self.next_check {
            return None;
        }
        self.next_check = now + CHECK_INTERVAL;
        let (cause, text) = explain(&stage(), self.is_throttled)?;
        let is_new = self.reported.replace(cause) != Some(cause);
        let is_known = match cause {
            Cause::AtEnd => std::mem::replace(&mut self.has_reported_end, true),
            Cause::Throttled => std::mem::replace(&mut self.has_reported_throttle, true),
            _ => false,
        };
        (is_new && !is_known).then_some(text)
    }
}

fn explain(stage: &Stage, is_throttled: bool) -> Option<(Cause, String)> {
    let views = match stage {
        Stage::Topics(topics) => {
            let text = format!("waiting: no metadata for {}", topics.join(", "));
            return Some((Cause::NoTopics, text));
        }
        Stage::Reading(views) => views,
    };
    let cause = views.iter().map(|view| view.cause(is_throttled)).min()?;
    let mut text = String::from(match cause {
        Cause::NoTopics | Cause::NoPosition => "waiting: no position yet for ",
        Cause::NoResponse => "waiting: no Fetch response for ",
        Cause::Stuck => "waiting: records exist but are not arriving from ",
        Cause::Throttled => "waiting: the broker throttles this client (quota); reading ",
        Cause::OpenTransaction => "waiting: a transaction is open in ",
        Cause::AtEnd => "waiting at the end: no new records in ",
    });
    let concerned = || {
        views
            .iter()
            .filter(|view| view.cause(is_throttled) == cause)
    };
    for (index, view) in concerned().take(NAMED).enumerate() {
        if index > 0 {
            text.push_str(", ");
        }
        view.describe(&mut text);
    }
    let more = concerned().count().saturating_sub(NAMED);
    if more > 0 {
        let _ = write!(text, " and {more} more");
    }
    Some((cause, text))
}
