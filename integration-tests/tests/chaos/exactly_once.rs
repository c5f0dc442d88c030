//! Checks that a consumer with manual assignment delivers each record exactly once and in order.

use std::collections::BTreeMap;

use consumer_app::Records;
use integration_tests::Tally;
use integration_tests::kafka::Acknowledged;

/// A tally of the delivered records, and the violations found in them.
#[derive(Default)]
pub(crate) struct ExactlyOnce {
    /// The tally of each partition.
    tallies: BTreeMap<i32, Acknowledged>,
    pub(crate) violations: Vec<String>,
}

impl ExactlyOnce {
    pub(crate) fn delivered(&mut self, records: &Records) {
        for record in records {
            let lengths = (
                record.key().map(<[u8]>::len),
                record.value().map(<[u8]>::len),
            );
            self.add(record.partition(), record.offset(), lengths);
        }
    }

    fn add(&mut self, partition: i32, offset: i64, (key, value): (Option<usize>, Option<usize>)) {
        let tallies = self.tallies.entry(partition).or_default();
        if offset != tallies.end {
            self.violations.push(format!(
                "partition {partition}: received offset {offset}, expected {}",
                tallies.end
            ));
        }
        tallies.end = offset + 1;
        tallies.all.add(offset, key, value);
    }

    /// Returns the next expected offset of a partition.
    pub(crate) fn next(&self, partition: i32) -> i64 {
        self.tallies
            .get(&partition)
            .map_or(0, |tallies| tallies.end)
    }

    /// Returns, by partition, how many records before `ends` are still undelivered.
    pub(crate) fn missing(&self, ends: &BTreeMap<i32, i64>) -> BTreeMap<i32, i64> {
        let missing = ends
            .iter()
            .map(|(partition, end)| (*partition, end - self.next(*partition)));
        missing.filter(|(_, missing)| *missing > 0).collect()
    }

    /// Adds a violation unless the delivered records match the acknowledged ones, including the
    /// lengths of keys and values.
    pub(crate) fn compare(&mut self, acknowledged: &BTreeMap<i32, Acknowledged>) {
        if self.tallies != *acknowledged {
            self.violations.push(format!(
                "delivered: {:?}; acknowledged: {acknowledged:?}",
                self.tallies
            ));
        }
    }

    pub(crate) fn total(&self) -> Tally {
        self.tallies
            .values()
            .fold(Tally::default(), |mut total, tallies| {
                total.merge(&tallies.all);
                total
            })
    }
}

#[test]
fn missing_duplicated_and_changed_records_are_detected() {
    let tallies = |records: &[(i64, usize)]| {
        let mut checker = ExactlyOnce::default();
        for &(offset, length) in records {
            checker.add(0, offset, (None, Some(length)));
        }
        checker
    };
    let sound = tallies(&[(0, 5), (1, 6), (2, 7)]);
    let acknowledged = sound.tallies.clone();
    let ends = BTreeMap::from([(0, 3)]);
    assert!(sound.missing(&ends).is_empty());
    for (what, records) in [
        ("duplicated", [(0, 5), (1, 6), (1, 6), (2, 7)].as_slice()),
        ("a gap", &[(0, 5), (2, 7)]),
        ("of another length", &[(0, 5), (1, 9), (2, 7)]),
        ("too many", &[(0, 5), (1, 6), (2, 7), (3, 8)]),
    ] {
        let mut checker = tallies(records);
        checker.compare(&acknowledged);
        assert!(!checker.violations.is_empty(), "{what}");
    }
    assert_eq!(tallies(&[(0, 5)]).missing(&ends), BTreeMap::from([(0, 2)]));
    let mut sound = sound;
    sound.compare(&acknowledged);
    assert_eq!(sound.violations, Vec::<String>::new());
}
