//! An empty vector that keeps its allocation from one event to the next.

use crate::Derived;

/// A larger vector is freed. Its allocation is cheap beside the work on its entries, and no budget
/// covers it.
const MAX_BYTES: usize = 16 << 10;

/// Keeps a small vector's allocation for reuse. All spares are equal, so they do not distinguish a
/// machine's states.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Spare<T>(Derived<Option<Vec<T>>>);

impl<T> Spare<T> {
    /// Creates a spare without an allocation.
    pub const fn new() -> Self {
        Self(Derived(None))
    }

    /// Returns an empty vector with room for at least `capacity` entries.
    #[inline]
    pub fn take(&mut self, capacity: usize) -> Vec<T> {
        let fitting = self.0.take_if(|kept| kept.capacity() >= capacity);
        fitting.unwrap_or_else(|| Vec::with_capacity(capacity))
    }

    /// Drops the entries of `used`, and keeps its allocation if that is the more useful one.
    #[inline]
    pub fn put(&mut self, mut used: Vec<T>) {
        if used.capacity() == 0 || used.capacity() * size_of::<T>() > MAX_BYTES {
            return;
        }
        used.clear();
        match &mut *self.0 {
            Some(kept) if kept.capacity() >= used.capacity() => {}
            Some(kept) => *kept = used,
            none @ None => *none = Some(used),
        }
    }
}

impl<T> Default for Spare<T> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_allocation_is_kept_and_never_its_entries() {
        let mut spare = Spare::new();
        for length in [8, 0, MAX_BYTES + 1] {
            spare.put(vec![1_u8; length]);
        }
        let reused = spare.take(0);
        assert_eq!((reused.len(), reused.capacity()), (0, 8));
    }
}
