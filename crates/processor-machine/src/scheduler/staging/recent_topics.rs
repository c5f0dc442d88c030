//! Estimates whether a write will be acknowledged. Only then may the next record of its key start without waiting for it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use producer_actor::Message;

use crate::state::{Finish, Write};

/// A key runs ahead if it has waited for less than this, and its topics have acknowledged a write within this time.
pub(super) const PROMPT: Duration = Duration::from_secs(2);

pub(super) fn topics_of(outputs: &[Message]) -> u32 {
    let mut hasher = DefaultHasher::new();
    for run in outputs.chunk_by(|one, next| one.topic() == next.topic()) {
        run[0].topic().hash(&mut hasher);
    }
    hasher.finish() as u32
}

/// The size of a write if it is a dead letter, or else 0. A letter that is larger than the recent ones may be rejected, which stops
/// the processor. Unlike outputs, the handler's calls for the later records of its key could not be withdrawn then.
fn letter_bytes(write: Write) -> u32 {
    write.bytes * u32::from(write.how == Finish::DeadLettered)
}

/// The topics that have acknowledged a write lately, with the end of that time and their largest dead letter.
#[derive(Debug, Default)]
pub(super) struct RecentTopics(BTreeMap<u32, (Instant, u32)>);

impl RecentTopics {
    pub(super) fn will_accept(&self, write: Write, now: Instant) -> bool {
        let known = self.0.get(&write.topics);
        known.is_some_and(|(until, largest)| now < *until && letter_bytes(write) <= *largest)
    }

    pub(super) fn acknowledged(&mut self, write: Write, now: Instant) {
        let (until, letter) = (now + PROMPT, letter_bytes(write));
        if let Some(known) = self.0.get_mut(&write.topics).filter(|it| now < it.0) {
            return *known = (until, known.1.max(letter));
        }
        // The data may name any number of topics.
        if self.0.len().is_power_of_two() {
            self.0.retain(|_, (until, _)| now < *until);
        }
        self.0.insert(write.topics, (until, letter));
    }
}
