use consumer_app::Records;

use super::journal::Journal;

/// Checks that a consumer with manual assignment delivers every offset once and in order.
pub(crate) struct OrderChecker {
    pub(crate) journal: Journal,
    /// By partition: the next expected offset.
    next: Vec<i64>,
    /// By partition: how many records were produced.
    produced: Vec<i64>,
}

impl OrderChecker {
    pub(crate) fn new(partitions: usize) -> Self {
        Self {
            journal: Journal::default(),
            next: vec![0; partitions],
            produced: vec![0; partitions],
        }
    }

    pub(crate) fn produced(&mut self, partition: i32, count: usize) {
        if let Some(produced) = self.produced.get_mut(index(partition)) {
            *produced += i64::try_from(count).unwrap_or(i64::MAX);
        }
    }

    pub(crate) fn delivered(&mut self, records: &Records) {
        if records.is_empty() {
            return;
        }
        for record in records {
            let (partition, offset) = (record.partition(), record.offset());
            let Some(next) = self.next.get_mut(index(partition)) else {
                self.journal
                    .violation(format_args!("a record of partition {partition}"));
                continue;
            };
            let expected = *next;
            *next = offset + 1;
            if offset != expected {
                let what = if offset < expected {
                    "again"
                } else {
                    "too early"
                };
                self.journal.violation(format_args!(
                    "partition {partition}: offset {offset} was delivered {what}, expected {expected}"
                ));
            }
        }
        self.journal.note(format_args!(
            "{} records, next are {:?}",
            records.len(),
            self.next
        ));
    }

    /// Whether every produced record was delivered.
    pub(crate) fn is_complete(&self) -> bool {
        self.next == self.produced
    }

    /// Describes the undelivered records, for a failure message.
    pub(crate) fn missing(&self) -> String {
        format!("next are {:?} of {:?}", self.next, self.produced)
    }
}

fn index(partition: i32) -> usize {
    usize::try_from(partition).unwrap_or(usize::MAX)
}
