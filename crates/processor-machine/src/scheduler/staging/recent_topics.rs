//! Estimates whether a write will be acknowledged. Only then may the next record of its key start without waiting for it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use producer_actor::Message;

/// A key runs ahead if its oldest write is younger than this, and its topics have acknowledged a write within this time.
pub(super) const PROMPT: Duration = Duration::from_secs(2);

/// A hash of the topics of one record's outputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Topics(u64);

impl Topics {
    /// `None` if there are no outputs.
    pub(super) fn of(outputs: &[Message]) -> Option<Self> {
        let mut hasher = DefaultHasher::new();
        for run in outputs.chunk_by(|one, next| one.topic() == next.topic()) {
            run[0].topic().hash(&mut hasher);
        }
        (!outputs.is_empty()).then(|| Self(hasher.finish()))
    }
}

#[derive(Debug, Clone, Copy)]
struct Acknowledged {
    until: Instant,
    /// A larger dead letter may be rejected, which stops the processor. Unlike outputs, the handler's calls for the later records of
    /// its key could not be withdrawn then.
    largest_letter: u64,
}

/// The topics that have acknowledged a write lately. `letter` is always the size of a dead letter, or 0 for other outputs.
#[derive(Debug, Default)]
pub(super) struct RecentTopics(BTreeMap<Topics, Acknowledged>);

impl RecentTopics {
    pub(super) fn will_accept(&self, topics: Topics, letter: u64, now: Instant) -> bool {
        (self.0.get(&topics)).is_some_and(|it| now < it.until && letter <= it.largest_letter)
    }

    pub(super) fn acknowledged(&mut self, topics: Topics, letter: u64, now: Instant) {
        let until = now + PROMPT;
        if let Some(known) = self.0.get_mut(&topics).filter(|it| now < it.until) {
            (known.until, known.largest_letter) = (until, known.largest_letter.max(letter));
            return;
        }
        // The data may name any number of topics.
        if self.0.len().is_power_of_two() {
            self.0.retain(|_, known| now < known.until);
        }
        let largest_letter = letter;
        self.0.insert(
            topics,
            Acknowledged {
                until,
                largest_letter,
            },
        );
    }
}
