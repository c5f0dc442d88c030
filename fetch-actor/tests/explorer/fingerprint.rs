//! Computes the *fingerprint* of a model state: the hash by which the search recognizes states that
//! it has already visited. States that behave alike should have the same fingerprint.
//!
//! The machines number their tickets, epochs, partition lists and requests with increasing
//! counters, which they only compare and increment. Two states that differ only in how far the
//! counters have advanced therefore behave alike. So a fingerprint hashes the relative order of the
//! counters, not their values. As a result, a long poll that expires and is sent again leads back
//! to a visited state.
//!
//! Counters are distinguished from other numbers by their magnitude: [`World`](crate::world::World)
//! chooses byte sizes, durations and node ids that are 0 or at least [`COUNTERS`]. Integer arrays
//! are hashed as bytes, so a counter in one would be hashed by value; the model has no such array.

use std::cell::{Cell, OnceCell, RefCell};
use std::hash::{Hash, Hasher};
use std::rc::Rc;

/// When a model state is hashed, a `u64` or `i32` from 1 up to this bound is taken for a counter,
/// such as an epoch or a ticket id. Only its order relative to the other counters is hashed, so
/// states that differ only in how far their counters have advanced get the same hash.
pub(crate) const COUNTERS: u64 = 1 << 16;

const COUNTER_64: u64 = 1 << 63;
const COUNTER_32: u64 = 1 << 62;
const PLAIN: u64 = COUNTER_32 - 1;

/// A copy-on-write part of the model's state: cloned states share it until one of them changes it.
#[derive(Debug)]
pub(crate) struct Shared<T>(Rc<Part<T>>);

#[derive(Debug)]
struct Part<T> {
    value: T,
    tape: OnceCell<Tape>,
    is_known: Cell<bool>,
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<T: Clone> Clone for Part<T> {
    fn clone(&self) -> Self {
        Self {
            value: self.value.clone(),
            tape: OnceCell::new(),
            is_known: Cell::new(false),
        }
    }
}

impl<T: Clone + Hash> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Rc::new(Part {
            value,
            tape: OnceCell::new(),
            is_known: Cell::new(false),
        }))
    }

    pub(crate) fn get(&self) -> &T {
        &self.0.value
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        let part = Rc::make_mut(&mut self.0);
        part.tape.take();
        part.is_known.set(false);
        &mut part.value
    }

    /// Returns true the first time that it is called for a new or modified value, and false
    /// afterwards. Model states that share the value also share this flag, so an expensive check
    /// runs once per value and not once per state.
    pub(crate) fn is_new(&self) -> bool {
        !self.0.is_known.replace(true)
    }

    fn tape(&self) -> &Tape {
        self.0.tape.get_or_init(|| {
            let mut tape = Tape::new();
            self.0.value.hash(&mut tape);
            tape
        })
    }
}

/// The cached hash input of one part of the model's state, such as the buffer. Counters (epochs,
/// ticket ids and the like) are kept in a list and not hashed yet, because only their order across
/// the whole state matters. All other data is already hashed.
#[derive(Debug)]
struct Tape {
    /// The hash of all data in this part of the model's state except the values of counters such as
    /// epochs and ticket ids. Each counter contributes only a fixed placeholder.
    plain: u64,
    counters: Vec<u64>,
}

impl Tape {
    fn new() -> Self {
        Self {
            plain: 0x9e37_79b9_7f4a_7c15,
            counters: Vec::new(),
        }
    }

    fn push(&mut self, word: u64) {
        self.plain = mix(self.plain, word & PLAIN);
    }

    fn push_counter(&mut self, kind: u64, counter: u64) {
        self.plain = mix(self.plain, kind);
        self.counters.push(kind | counter);
    }
}

impl Hasher for Tape {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(7) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.push(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, value: u8) {
        self.push(u64::from(value));
    }

    fn write_u16(&mut self, value: u16) {
        self.push(u64::from(value));
    }

    fn write_u32(&mut self, value: u32) {
        self.push(u64::from(value));
    }

    fn write_u64(&mut self, value: u64) {
        if (1..COUNTERS).contains(&value) {
            self.push_counter(COUNTER_64, value);
        } else {
            self.push(value);
        }
    }

    fn write_usize(&mut self, value: usize) {
        self.push(value as u64);
    }

    fn write_i16(&mut self, value: i16) {
        self.push(value as u64);
    }

    fn write_i32(&mut self, value: i32) {
        if (1..COUNTERS as i32).contains(&value) {
            self.push_counter(COUNTER_32, value as u64);
        } else {
            self.push(value as u64);
        }
    }

    fn write_i64(&mut self, value: i64) {
        self.push(value as u64);
    }

    fn write_isize(&mut self, value: isize) {
        self.push(value as u64);
    }

    fn finish(&self) -> u64 {
        0
    }
}

/// The set of the values of all counters (epochs, ticket ids and the like) in one model state. It
/// maps each value to its rank, the number of smaller values in the set. The state's hash uses the
/// ranks in place of the values.
struct Ranks {
    bits: Vec<u64>,
    before: Vec<u32>,
    /// The length of the prefix of the bit set `bits` that may have bits set. Only this prefix is
    /// cleared and counted, which saves time because the set is rebuilt for every state of the
    /// search.
    end: usize,
}

impl Ranks {
    fn new() -> Self {
        let words = (COUNTERS / 64) as usize;
        Self {
            bits: vec![0; words],
            before: vec![0; words],
            end: 0,
        }
    }

    fn clear(&mut self) {
        self.bits[..self.end].fill(0);
        self.end = 0;
    }

    fn insert(&mut self, counter: u64) {
        let word = (counter / 64) as usize;
        self.bits[word] |= 1 << (counter % 64);
        self.end = self.end.max(word + 1);
    }

    fn count(&mut self) {
        let mut sum = 0;
        for (bits, before) in self.bits[..self.end].iter().zip(&mut self.before) {
            *before = sum;
            sum += bits.count_ones();
        }
    }

    fn rank(&self, counter: u64) -> u64 {
        let word = (counter / 64) as usize;
        let below = self.bits[word] & ((1 << (counter % 64)) - 1);
        u64::from(self.before[word] + below.count_ones())
    }
}

thread_local! {
    static RANKS: RefCell<[Ranks; 2]> = RefCell::new([Ranks::new(), Ranks::new()]);
}

/// Combines the parts of a model state into one hash, by which the search recognizes states that it
/// has already visited.
pub(crate) struct Fingerprint<'a> {
    tapes: Vec<&'a Tape>,
    own: Tape,
}

impl<'a> Fingerprint<'a> {
    pub(crate) fn new() -> Self {
        Self {
            tapes: Vec::with_capacity(16),
            own: Tape::new(),
        }
    }

    pub(crate) fn part<T: Clone + Hash>(&mut self, part: &'a Shared<T>) {
        self.tapes.push(part.tape());
    }

    pub(crate) fn value(&mut self, value: &impl Hash) {
        value.hash(&mut self.own);
    }

    pub(crate) fn finish(self) -> u64 {
        RANKS.with_borrow_mut(|[wide, narrow]| {
            let tapes = || self.tapes.iter().copied().chain([&self.own]);
            wide.clear();
            narrow.clear();
            for counter in tapes().flat_map(|tape| &tape.counters) {
                if counter & COUNTER_64 != 0 {
                    wide.insert(counter & PLAIN);
                } else {
                    narrow.insert(counter & PLAIN);
                }
            }
            wide.count();
            narrow.count();
            let mut sum = 0;
            for tape in tapes() {
                sum = mix(sum, tape.plain);
                for counter in &tape.counters {
                    let ranks = if counter & COUNTER_64 != 0 {
                        &*wide
                    } else {
                        &*narrow
                    };
                    sum = mix(sum, ranks.rank(counter & PLAIN));
                }
            }
            sum
        })
    }
}

/// Mixes one word into the hash, using a 128-bit product whose upper and lower halves are combined
/// by XOR.
fn mix(sum: u64, word: u64) -> u64 {
    let product =
        u128::from(sum ^ 0xa076_1d64_78bd_642f) * u128::from(word ^ 0xe703_7ed1_a0b4_28db);
    (product as u64) ^ ((product >> 64) as u64) ^ sum.rotate_left(23)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(value: &impl Hash) -> u64 {
        let mut print = Fingerprint::new();
        print.value(value);
        print.finish()
    }

    #[test]
    fn model_checker_treats_states_as_equal_if_their_counters_have_the_same_relative_order() {
        assert_eq!(print(&(3u64, 9u64, 3u64)), print(&(10u64, 11u64, 10u64)));
        assert_ne!(print(&(3u64, 9u64, 3u64)), print(&(9u64, 3u64, 9u64)));
        assert_ne!(print(&(3u64, 9u64, 3u64)), print(&(3u64, 9u64, 9u64)));
        assert_eq!(print(&(5i32, 7u64)), print(&(1i32, 1u64)));
    }

    #[test]
    fn model_checker_treats_states_as_different_if_they_differ_in_a_value_other_than_a_counter() {
        assert_ne!(print(&70_000u64), print(&70_001u64));
        assert_ne!(print(&0u64), print(&1u64));
        assert_ne!(print(&1i64), print(&2i64));
        assert_ne!(print(&"a"), print(&"b"));
        assert_ne!(print(&1u8), print(&2u8));
    }
}
