//! Which records of a set a run has.
//!
//! A *set* is the records that one caller waits for, and a record's index is its place in that set.
//! A *run* is the part of a set that is consecutive in one batch.

use std::ops::Range;

/// A list of this many indices takes less memory than the second run that it saves.
const FIRST_CAPACITY: usize = 32;

/// Ascending indices, of which there is at least one.
#[derive(Debug, Clone)]
pub(crate) enum Indices {
    Consecutive(Range<usize>),
    /// The set's records between these indices have gone to other partitions.
    Scattered(Vec<u32>),
}

impl Indices {
    pub(in crate::machine) const fn single(index: usize) -> Self {
        Self::Consecutive(index..index + 1)
    }

    pub(crate) const fn len(&self) -> usize {
        match self {
            Self::Consecutive(range) => range.end - range.start,
            Self::Scattered(list) => list.len(),
        }
    }

    pub(crate) fn first(&self) -> usize {
        self.at(0)
    }

    pub(crate) fn last(&self) -> usize {
        self.at(self.len() - 1)
    }

    /// The index of the record that follows `skipped` others.
    pub(super) fn at(&self, skipped: usize) -> usize {
        match self {
            Self::Consecutive(range) => range.start + skipped,
            Self::Scattered(list) => list[skipped] as usize,
        }
    }

    /// How many records precede the one with this index; `None` if it is not among them.
    pub(crate) fn position(&self, index: usize) -> Option<usize> {
        match self {
            Self::Consecutive(range) => range.contains(&index).then(|| index - range.start),
            Self::Scattered(list) => list.binary_search(&(index as u32)).ok(),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> {
        (0..self.len()).map(|skipped| self.at(skipped))
    }

    /// Appends a higher index, and returns the memory that this has added.
    pub(super) fn push(&mut self, index: usize) -> usize {
        match self {
            Self::Consecutive(range) if range.end == index => {
                range.end += 1;
                0
            }
            Self::Consecutive(range) => {
                let mut list = Vec::with_capacity(FIRST_CAPACITY.max(2 * range.len()));
                list.extend(range.clone().chain([index]).map(|index| index as u32));
                let added = list.capacity() * size_of::<u32>();
                *self = Self::Scattered(list);
                added
            }
            Self::Scattered(list) => {
                let before = list.capacity();
                list.push(index as u32);
                (list.capacity() - before) * size_of::<u32>()
            }
        }
    }
}
