//! Hashes the `Debug` output of the machine, so that the search recognizes a state without knowing
//! any of its types.
//!
//! States that differ only in their history get the same hash: ids count by their order, times by
//! their rough distance from the present, and the [`IGNORED_FIELDS`] not at all. A field or an id
//! that these rules miss only adds states.
//!
//! The rules match names, so renaming a part of the machine can change them. A new field that has
//! one of the ignored names, or a new tuple struct whose name ends in `Id`, may merge states that
//! differ. After such a change, compare the numbers of states that the explorer prints.

use std::hash::{DefaultHasher, Hasher};
use std::time::Instant;

/// The fields that cannot change what the producer writes or reports in a scenario.
const IGNORED_FIELDS: &[&str] = &[
    // These are constant.
    "config",
    "timeout",
    // These are statistics, and the counter from which ids are taken.
    "totals",
    "topic_counters",
    "requests",
    // Each backoff ends at the next wait, whatever its jitter.
    "jitter",
    // These choose the broker for a lookup, and all brokers respond alike.
    "avoided",
    "unanswered",
    // Every record names its partition.
    "spread",
    // This matters only for requests of more than 100 kB.
    "largest_accepted",
    // Only a processor's choice of its next record depends on this.
    "is_accepting",
];

/// Ids from here on are chosen by the caller of the machine, and count by their value.
pub(super) const FIRST_FIXED_ID: u64 = 1 << 20;

const SECOND: i128 = 1_000_000_000;

pub(super) fn fingerprint(state: &str, now: Instant) -> u64 {
    let now = Scanner::new(&format!("{now:?}")["Instant".len()..]).instant();
    let mut scanner = Scanner::new(state);
    let mut hasher = DefaultHasher::new();
    let mut ids = Vec::new();
    // The text is hashed in long pieces, between the parts that are replaced.
    let mut hashed = 0;
    while let Some(word) = scanner.word() {
        let (start, end) = (scanner.at - word.len(), scanner.at);
        match scanner.peek() {
            b':' if IGNORED_FIELDS.contains(&word) => scanner.skip_value(),
            b' ' if word == "Slab" => panic!("a slab's `Debug` output omits its entries"),
            b' ' if word == "Instant" => hasher.write_i64(distance(scanner.instant() - now)),
            b'(' if is_counted_id(word) && scanner.has_number_at(end + 1) => {
                match scanner.number() {
                    fixed @ FIRST_FIXED_ID.. => hasher.write_u64(fixed),
                    counted => ids.push((word, counted)),
                }
            }
            _ if scanner.has_number_at(start) && word.ends_with('s') => {
                hasher.write_u8(duration_class(word));
            }
            _ => continue,
        }
        hasher.write(&state.as_bytes()[hashed..start]);
        hashed = scanner.at;
    }
    hasher.write(&state.as_bytes()[hashed..]);

    let mut ordered = ids.clone();
    ordered.sort_unstable();
    ordered.dedup();
    for id in &ids {
        hasher.write_usize(ordered.partition_point(|other| other < id));
    }
    hasher.finish()
}

/// Whether the type takes its values from a counter, so that only their order matters.
fn is_counted_id(name: &str) -> bool {
    name.ends_with("Id") && !matches!(name, "NodeId" | "QueueId")
}

/// The clock advances by much less than a second, or else by about a minute.
fn distance(nanos: i128) -> i64 {
    let minutes = (nanos.abs() + 30 * SECOND) / (60 * SECOND);
    let class = match nanos.abs() < SECOND / 2 {
        true => 1,
        false => 2 + minutes as i64,
    };
    if nanos > 0 { class } else { -class }
}

/// Distinguishes a duration such as `12µs`, which pacing ignores, from one such as `11ms` and one
/// such as `60s`.
fn duration_class(text: &str) -> u8 {
    match text.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.') {
        "ns" | "µs" => 0,
        "ms" => 1,
        _ => 2,
    }
}

struct Scanner<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Scanner<'a> {
    const fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    fn peek(&self) -> u8 {
        self.text.as_bytes().get(self.at).copied().unwrap_or(0)
    }

    fn has_number_at(&self, at: usize) -> bool {
        self.text.as_bytes()[at].is_ascii_digit()
    }

    /// The next name, number or duration. This loop sees every byte, so it avoids the calls that a
    /// test build does not inline.
    fn word(&mut self) -> Option<&'a str> {
        let (bytes, end) = (self.text.as_bytes(), self.text.len());
        let (mut start, mut at) = (self.at, self.at);
        while at < end {
            match bytes[at] {
                b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'.' | 0x80.. => {}
                _ if start == at => start += 1,
                _ => break,
            }
            at += 1;
        }
        self.at = at;
        (start < at).then(|| &self.text[start..at])
    }

    fn number(&mut self) -> u64 {
        let number = std::iter::from_fn(|| self.word()).find_map(|word| word.parse().ok());
        number.expect("a number follows")
    }

    /// Reads `{ tv_sec: 1, tv_nsec: 2 }`, and returns the nanoseconds.
    fn instant(&mut self) -> i128 {
        i128::from(self.number()) * SECOND + i128::from(self.number())
    }

    /// Moves to the comma or the bracket that ends a field.
    const fn skip_value(&mut self) {
        let (bytes, mut depth) = (self.text.as_bytes(), 0);
        loop {
            match bytes[self.at] {
                b',' | b')' | b']' | b'}' if depth == 0 => return,
                b'(' | b'[' | b'{' => depth += 1,
                b')' | b']' | b'}' => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
    }
}

#[test]
fn states_differ_by_the_order_of_their_ids_and_the_age_of_their_times_but_not_by_their_history() {
    let now = actor_kit::now() + std::time::Duration::from_secs(600);
    let print = |ids: [u64; 2], age_ms, batches, sequence| {
        let ([first, second], sent) = (ids, now - std::time::Duration::from_millis(age_ms));
        let state = format!(
            "State {{ ids: [RequestId({first}), RequestId({second})], sent: {sent:?}, \
             totals: Totals {{ batches: {batches} }}, sequence: {sequence} }}"
        );
        fingerprint(&state, now)
    };
    let original = print([1, 2], 0, 1, 0);
    assert_eq!(print([5, 9], 11, 7, 0), original);
    assert_ne!(print([2, 1], 0, 1, 0), original);
    assert_ne!(print([1, 1], 0, 1, 0), original);
    assert_ne!(print([1, 2], 60_000, 1, 0), original);
    assert_ne!(print([1, 2], 0, 1, 1), original);
}
