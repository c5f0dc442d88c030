//! The checks of the model test.

use super::{Chains, OrderKey, Write};

impl Chains {
    /// Checks the chains against each unfinished write of the partition, with its key and its
    /// record's number.
    pub(in crate::scheduler) fn check(&self, writes: &[(Option<OrderKey>, u64, Write, bool)]) {
        for (key, chain) in &self.by_key {
            let own = writes.iter().filter(|(own, ..)| *own == Some(*key));
            let mut places = Vec::from_iter(own.map(|(_, _, write, _)| write.place));
            let finished = self
                .ahead
                .iter()
                .filter(|(at, number)| at.0 == *key && number.is_none());
            places.extend(finished.map(|((_, place), _)| *place));
            places.sort_unstable();
            assert!(places.into_iter().eq(chain.first..chain.next));
        }
        for &(key, number, write, is_recalled) in writes {
            let waiting = key.and_then(|key| *self.ahead.get(&(key, write.place))?);
            let is_written = write.unacknowledged == 0 && !is_recalled;
            assert_eq!(waiting, is_written.then_some(number));
        }
    }
}
