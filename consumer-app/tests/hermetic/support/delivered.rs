//! Tracks the records delivered to the application, and checks that each partition's offsets rise
//! without a gap.

use std::collections::BTreeMap;

use consumer_app::{Consumer, Records, TopicPartition};

/// The next offset of each partition.
#[derive(Debug, Default, Clone)]
pub(crate) struct Delivered {
    next: BTreeMap<TopicPartition, i64>,
    pub(crate) records: usize,
}

impl Delivered {
    /// Counts the records, and asserts that each has its partition's next offset. Partitions start
    /// at offset 0.
    pub(crate) fn take(&mut self, records: &Records) {
        for record in records {
            let partition = record.topic_partition();
            let next = match self.next.get_mut(partition) {
                Some(next) => next,
                None => self.next.entry(partition.clone()).or_insert(0),
            };
            assert_eq!(record.offset(), *next, "{partition}");
            *next += 1;
            self.records += 1;
        }
    }

    /// Polls until `total` records have been delivered.
    pub(crate) async fn read_to(&mut self, consumer: &mut Consumer, total: usize) {
        while self.records < total {
            self.take(&super::poll(consumer).await);
        }
    }

    /// Sets the next expected offset, after the application has sought to it.
    pub(crate) fn seek(&mut self, partition: &TopicPartition, offset: i64) {
        self.next.insert(partition.clone(), offset);
    }

    /// Returns the partition's next expected offset.
    pub(crate) fn next(&self, partition: &TopicPartition) -> i64 {
        self.next.get(partition).copied().unwrap_or(0)
    }
}
