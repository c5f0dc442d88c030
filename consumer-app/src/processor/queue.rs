//! The waiting records of one partition, in the order in which they may start.
//!
//! The collections release their memory as they shrink, so a burst in one partition leaves no capacity behind that the budget does not count.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

use super::sorted::SortedMap;
use super::tracker::Receipt;

/// Records with the same value run one after another. A hash collision only costs concurrency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct OrderKey(pub(super) u64);

/// An [`OrderKey`] is already a keyed hash.
#[derive(Default)]
struct Identity(u64);

impl Hasher for Identity {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = u64::from_ne_bytes(bytes.try_into().unwrap_or_default());
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// One unfinished record.
#[derive(Debug)]
pub(super) struct Job<T> {
    pub(super) record: T,
    pub(super) receipt: Receipt,
    pub(super) key: Option<OrderKey>,
    pub(super) bytes: u64,
    /// Lower numbers start first.
    pub(super) sequence: u64,
    /// Failures that count towards `max_attempts`.
    pub(super) failures: u32,
    /// All failures. A job that has failed is not batched again.
    pub(super) retries: u32,
    /// It is the first unfinished record of its key.
    pub(super) holds_key: bool,
}

impl<T> Job<T> {
    const fn is_retry(&self) -> bool {
        self.retries > 0
    }
}

#[derive(Debug)]
pub(super) struct Queue<T> {
    ready: SortedMap<u64, Job<T>>,
    blocked: BTreeMap<(OrderKey, u64), Job<T>>,
    /// Keys with a job that is ready, running or in backoff.
    held_keys: HashSet<OrderKey, BuildHasherDefault<Identity>>,
    ready_retries: usize,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self {
            ready: SortedMap::default(),
            blocked: BTreeMap::new(),
            held_keys: HashSet::default(),
            ready_retries: 0,
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        self.ready.len() > 0
    }

    /// The jobs that are ready for their first attempt.
    pub(super) fn fresh(&self) -> usize {
        self.ready.len() - self.ready_retries
    }

    pub(super) fn len(&self) -> usize {
        self.ready.len() + self.blocked.len()
    }

    pub(super) fn push(&mut self, job: Job<T>) {
        match job.key {
            Some(key) if !job.holds_key && !self.held_keys.insert(key) => {
                self.blocked.insert((key, job.sequence), job);
            }
            _ => self.make_ready(job),
        }
    }

    fn make_ready(&mut self, mut job: Job<T>) {
        job.holds_key = true;
        self.ready_retries += usize::from(job.is_retry());
        self.ready.insert(job.sequence, job);
    }

    /// Takes the oldest ready job, and others that may follow it in a batch of `size`, oldest first.
    pub(super) fn pop(&mut self, size: usize) -> Option<(Job<T>, Vec<Job<T>>)> {
        let first = self.ready.pop_first()?;
        self.ready_retries -= usize::from(first.is_retry());
        let mut rest: Vec<Job<T>> = Vec::new();
        // The next job of each key in the batch.
        let mut successors = BTreeMap::new();
        while !first.is_retry() && rest.len() + 1 < size {
            if let Some(key) = rest.last().unwrap_or(&first).key
                && let Some(next) = self.successor(key).filter(|next| !next.is_retry())
            {
                successors.insert(next.sequence, key);
            }
            let oldest = successors.keys().next().copied().unwrap_or(u64::MAX);
            let next = match self.ready.first() {
                Some((sequence, ready)) if *sequence < oldest && !ready.is_retry() => {
                    self.ready.pop_first()
                }
                _ => successors
                    .pop_first()
                    .and_then(|(sequence, key)| self.blocked.remove(&(key, sequence))),
            };
            let Some(next) = next else { break };
            rest.push(next);
        }
        Some((first, rest))
    }

    fn successor(&self, key: OrderKey) -> Option<&Job<T>> {
        let ((found, _), job) = self.blocked.range((key, 0)..).next()?;
        (*found == key).then_some(job)
    }

    /// A job has left for good, so the next one of its key may start.
    pub(super) fn release(&mut self, job: &Job<T>) {
        let Some(key) = job.key.filter(|_| job.holds_key) else {
            return;
        };
        let sequence = self.successor(key).map(|next| next.sequence);
        if let Some(next) = sequence.and_then(|sequence| self.blocked.remove(&(key, sequence))) {
            self.make_ready(next);
        } else {
            self.held_keys.remove(&key);
            if self.held_keys.capacity() > 64 + 8 * self.held_keys.len() {
                self.held_keys.shrink_to_fit();
            }
        }
    }

    /// Removes all waiting jobs. Their keys stay held until they are released.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Job<T>> + use<T> {
        self.ready_retries = 0;
        let mut ready = std::mem::take(&mut self.ready);
        std::iter::from_fn(move || ready.pop_first())
            .chain(std::mem::take(&mut self.blocked).into_values())
    }
}
