//! Spares a task that waits for all partitions from checking each of them every time.

use kafka_types::TopicPartition;

use crate::scheduler::Sweep;

/// The partitions that the latest full check has found unfinished. While one of them still is, the
/// task has to wait anyway.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Laggards {
    partitions: Vec<TopicPartition>,
    /// Decides when a full check is due anyway.
    sweep: Sweep,
    /// The number of partitions in the latest full check.
    checked: usize,
}

impl Laggards {
    /// Whether a partition of the latest full check still `lags`, so that the task may skip its
    /// full check this time. With a small assignment, the result is always `false`.
    pub fn remain(&mut self, mut lags: impl FnMut(&TopicPartition) -> bool) -> bool {
        if self.sweep.is_due(self.checked) {
            return false;
        }
        while self.partitions.pop_if(|last| !lags(last)).is_some() {}
        !self.partitions.is_empty()
    }

    /// Like [`remain`](Self::remain), for a check that must see each change of an unfinished
    /// partition.
    pub fn check_again(&mut self, lags: impl FnMut(&TopicPartition) -> bool) -> bool {
        if self.sweep.is_due(self.checked) {
            return false;
        }
        self.partitions.retain(lags);
        !self.partitions.is_empty()
    }

    /// Calls `lags` for each of `partitions`, and returns whether any does.
    pub fn check_all(
        &mut self,
        partitions: &[TopicPartition],
        mut lags: impl FnMut(&TopicPartition) -> bool,
    ) -> bool {
        self.checked = partitions.len();
        self.partitions.clear();
        self.partitions
            .extend(partitions.iter().filter(|name| lags(name)).cloned());
        !self.partitions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checks_per_wakeup_do_not_grow_with_the_partitions() {
        for is_thorough in [false, true] {
            let [few, many] = [500, 5000].map(|count| {
                let names = Vec::from_iter((0..count).map(|at| TopicPartition::new("t", at)));
                let mut laggards = Laggards::default();
                let mut checks = 0;
                let mut lags = |name: &TopicPartition| {
                    checks += 1;
                    name.partition() == 7
                };
                for _ in 0..100 {
                    let remain = if is_thorough {
                        laggards.check_again(&mut lags)
                    } else {
                        laggards.remain(&mut lags)
                    };
                    assert!(remain || laggards.check_all(&names, &mut lags));
                }
                assert!(!laggards.remain(|_| false));
                checks
            });
            assert!(many <= 2 * few, "{few} checks, then {many}");
        }
    }
}
