//! The checks of the model test.

use super::{Entry, Segments};

impl Segments {
    /// Recomputes what the segments cache.
    pub(crate) fn check(&self) {
        let finished = || {
            self.list
                .iter()
                .flat_map(|segment| &segment.entries)
                .filter(|entry| entry.is_finished())
        };
        assert_eq!(self.waste, finished().map(Entry::bytes).sum::<u64>());
        assert_eq!(
            self.tombstones,
            finished().filter(|entry| entry.length == 0).count()
        );
        assert_eq!(self.unfinished, self.from(0).count());
        assert!(
            self.from(0)
                .is_sorted_by(|one, next| one.receipt().number < next.receipt().number)
        );
        for segment in &self.list {
            let entries = || segment.entries.iter();
            assert_eq!(
                Some(segment.first),
                entries().position(|entry| !entry.is_finished())
            );
            assert_eq!(
                segment.finished,
                entries().filter(|entry| entry.is_finished()).count()
            );
        }
    }
}
