//! Checks a group that commits: no record is lost, and redelivery starts at a committed offset.

use std::collections::{BTreeMap, BTreeSet};

/// The number that identifies a member within its group.
pub(crate) type Name = u32;

/// Checks the members of one group, which read one topic from its beginning.
///
/// - While a member owns a partition, it delivers the partition's records without a gap.
/// - A new owner skips no undelivered record. It starts where a poll of the group ended, and not
///   before the offset that was committed when it was assigned the partition.
/// - A member delivers no record of a partition that it does not own.
#[derive(Default)]
pub(crate) struct AtLeastOnce {
    partitions: BTreeMap<i32, Partition>,
    held: BTreeMap<(Name, i32), Run>,
    runs: u64,
    /// The number of redelivered records.
    pub(crate) redelivered: u64,
    pub(crate) violations: Vec<String>,
}

#[derive(Default)]
struct Partition {
    /// Every record before this offset was delivered to some member.
    end: i64,
    /// The highest offset whose commit was confirmed to a member.
    committed: i64,
    /// The offsets at which polls ended. Only these can be committed.
    ends_of_polls: BTreeSet<i64>,
}

/// One member's uninterrupted ownership of a partition.
#[derive(Clone, Copy)]
struct Run {
    number: u64,
    /// The committed offset when the ownership began.
    committed: i64,
    next: Option<i64>,
}

/// The offsets of a commit that a member has requested.
pub(crate) struct PendingCommit(Vec<(i32, Run, i64)>);

impl AtLeastOnce {
    pub(crate) fn assigned(&mut self, member: Name, partitions: &[i32]) {
        for partition in partitions {
            self.runs += 1;
            let run = Run {
                number: self.runs,
                committed: self.partitions.entry(*partition).or_default().committed,
                next: None,
            };
            self.held.insert((member, *partition), run);
        }
    }

    pub(crate) fn released(&mut self, member: Name, partitions: &[i32]) {
        for partition in partitions {
            if self.held.remove(&(member, *partition)).is_none() {
                self.violations.push(format!(
                    "{member} released {partition}, which it does not own"
                ));
            }
        }
    }

    /// Records that a member has closed. Its listener must have released all its partitions by
    /// then.
    pub(crate) fn ended(&mut self, member: Name) {
        let left = self.held.extract_if(.., |(holder, _), _| *holder == member);
        let left: Vec<i32> = left.map(|((_, partition), _)| partition).collect();
        if !left.is_empty() {
            self.violations
                .push(format!("{member} has closed without releasing {left:?}"));
        }
    }

    /// Checks the records of one poll.
    pub(crate) fn delivered(
        &mut self,
        member: Name,
        records: impl IntoIterator<Item = (i32, i64)>,
    ) {
        let mut touched = BTreeSet::new();
        for (partition, offset) in records {
            let Some(run) = self.held.get_mut(&(member, partition)) else {
                self.violations.push(format!(
                    "{member} delivered offset {offset} of {partition}, which it does not own"
                ));
                continue;
            };
            let state = self.partitions.entry(partition).or_default();
            let wrong = match run.next {
                Some(next) if next == offset => None,
                Some(next) => Some(format!("expected {next}")),
                None if offset > state.end => {
                    Some(format!("offset {} was never delivered", state.end))
                }
                None if offset < run.committed => Some(format!("{} is committed", run.committed)),
                None if offset != 0 && !state.ends_of_polls.contains(&offset) => {
                    Some("no poll ended there".to_owned())
                }
                None => None,
            };
            if let Some(wrong) = wrong {
                self.violations.push(format!(
                    "{member} delivered offset {offset} of {partition}: {wrong}"
                ));
            }
            run.next = Some(offset + 1);
            self.redelivered += u64::from(offset < state.end);
            state.end = state.end.max(offset + 1);
            touched.insert(partition);
        }
        for partition in touched {
            let next = self.held.get(&(member, partition)).and_then(|run| run.next);
            let state = self.partitions.entry(partition).or_default();
            state.ends_of_polls.extend(next);
        }
    }

    /// Returns the offsets that the member would commit now.
    pub(crate) fn pending_commit(&self, member: Name) -> PendingCommit {
        let held = self.held.range((member, i32::MIN)..=(member, i32::MAX));
        let delivered =
            held.filter_map(|((_, partition), run)| Some((*partition, *run, run.next?)));
        PendingCommit(delivered.collect())
    }

    /// Records a successful commit. The member must have polled since, so that every partition it
    /// still owns was also owned at the time of the commit.
    pub(crate) fn committed(&mut self, member: Name, pending: &PendingCommit) {
        for (partition, before, offset) in &pending.0 {
            let run = self.held.get(&(member, *partition));
            if run.is_some_and(|run| run.number == before.number) {
                let state = self.partitions.entry(*partition).or_default();
                state.committed = state.committed.max(*offset);
            }
        }
    }

    /// Returns, by partition, how many records before `ends` are still undelivered.
    pub(crate) fn missing(&self, ends: &BTreeMap<i32, i64>) -> BTreeMap<i32, i64> {
        let at = |partition| self.partitions.get(&partition).map_or(0, |state| state.end);
        let missing = ends
            .iter()
            .map(|(partition, end)| (*partition, end - at(*partition)));
        missing.filter(|(_, missing)| *missing > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Member 1 reads offsets 0 to 9 of partition 0 in two polls, and commits after the first.
    fn half_committed() -> AtLeastOnce {
        let mut checker = AtLeastOnce::default();
        checker.assigned(1, &[0]);
        checker.delivered(1, (0..5).map(|offset| (0, offset)));
        let pending = checker.pending_commit(1);
        checker.delivered(1, (5..10).map(|offset| (0, offset)));
        checker.committed(1, &pending);
        assert_eq!(checker.violations, Vec::<String>::new());
        checker
    }

    fn resumed_at(offset: i64) -> AtLeastOnce {
        let mut checker = half_committed();
        checker.released(1, &[0]);
        checker.assigned(2, &[0]);
        checker.delivered(2, [(0, offset), (0, offset + 1)]);
        checker
    }

    #[test]
    fn a_new_owner_may_start_only_at_the_commit_or_at_the_end_of_a_later_poll() {
        let repeats = resumed_at(5);
        assert_eq!((repeats.violations, repeats.redelivered), (vec![], 2));
        let continues = resumed_at(10);
        assert_eq!((continues.violations, continues.redelivered), (vec![], 0));
        for wrong in [0, 4, 7, 11] {
            assert_eq!(resumed_at(wrong).violations.len(), 1, "{wrong}");
        }
    }

    #[test]
    fn gaps_and_ownership_violations_are_detected() {
        let mut gap = half_committed();
        gap.delivered(1, [(0, 11)]);
        assert_eq!(gap.violations.len(), 1);
        let mut foreign = half_committed();
        foreign.delivered(2, [(0, 10)]);
        assert_eq!(foreign.violations.len(), 1);
        let mut forgotten = half_committed();
        forgotten.ended(1);
        assert_eq!(forgotten.violations.len(), 1);
        let missing = half_committed().missing(&BTreeMap::from([(0, 12), (1, 1)]));
        assert_eq!(missing, BTreeMap::from([(0, 2), (1, 1)]));
    }

    #[test]
    fn a_commit_does_not_count_for_a_partition_revoked_meanwhile() {
        let mut checker = half_committed();
        let pending = checker.pending_commit(1);
        checker.released(1, &[0]);
        checker.assigned(1, &[0]);
        checker.committed(1, &pending);
        checker.delivered(1, [(0, 5)]);
        assert_eq!(checker.violations, Vec::<String>::new());
    }
}
