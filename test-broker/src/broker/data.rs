use bytes::Bytes;
use record_batch::{Compression, OwnedRecord, TopicPartition};

use super::{TestBroker, change, find, out_of_range};
use crate::error::Error;
use crate::log::{AppendError, ProduceLimits};
use crate::records::{BatchBuilder, ProducerRecord};

impl TestBroker {
    /// Appends one uncompressed batch and returns its base offset. Timestamps default to the
    /// broker's clock.
    ///
    /// ```
    /// use test_broker::{ProducerRecord, TestBroker};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// let broker = TestBroker::builder().topic("orders", 1).start_in_memory()?;
    /// assert_eq!(broker.produce("orders", 0, ["a", "b"])?, 0);
    /// assert_eq!(broker.produce("orders", 0, [ProducerRecord::tombstone("k")])?, 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`]; [`Error::Append`] if the batch is
    /// empty or too large.
    pub fn produce<R: Into<ProducerRecord>>(
        &self,
        topic: &str,
        partition: i32,
        records: impl IntoIterator<Item = R>,
    ) -> Result<i64, Error> {
        self.produce_compressed(topic, partition, Compression::None, records)
    }

    /// Appends one compressed batch and returns its base offset.
    ///
    /// # Errors
    /// As [`produce`](Self::produce).
    pub fn produce_compressed<R: Into<ProducerRecord>>(
        &self,
        topic: &str,
        partition: i32,
        codec: Compression,
        records: impl IntoIterator<Item = R>,
    ) -> Result<i64, Error> {
        let now = self.shared().cluster().settings.clock.now();
        let batch = BatchBuilder::new().compression(codec).timestamp(now);
        let records = records.into_iter();
        let batch = records.fold(batch, |batch, record| batch.record(record));
        self.append(topic, partition, &batch.build())
    }

    /// Validates and appends a batch as Produce does, assigning its offsets and leader epoch.
    /// Returns its base offset, or the original one for an idempotent producer's duplicate.
    ///
    /// Unlike Produce, it accepts any key and timestamp, and ignores the topic's `compression.type`
    /// and `segment.bytes`. A test can thus write what a log received before its configuration
    /// changed.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`]; [`Error::Append`] for a rejected
    /// batch.
    pub fn append(&self, topic: &str, partition: i32, batch: &Bytes) -> Result<i64, Error> {
        let mut cluster = self.shared().cluster();
        find(&mut cluster, topic, partition)?;
        let config = cluster.topics.get(topic).map(|topic| topic.config.clone());
        let config = config.unwrap_or_default();
        let now = cluster.settings.clock.now();
        let limits = ProduceLimits {
            log_append_time: config.log_append_time.then_some(now),
            ..ProduceLimits::of_size(config.max_message_bytes)
        };
        change(&mut cluster, topic, partition, |found, decoder| {
            let epoch = found.leader_epoch;
            let appended = found.log.append_produced(batch, epoch, &limits, decoder);
            let appended = appended.map_err(|error| append_error(topic, partition, &error))?;
            Ok(appended.base_offset)
        })
    }

    /// Appends entries with their offsets, epochs and checksums unchanged: compacted batches,
    /// transactions and markers, magic 0 and 1 messages, or batches with a bad CRC. For data that a
    /// log cannot hold, such as decreasing offsets, use [`Fault::records`](crate::Fault::records).
    ///
    /// ```
    /// use test_broker::{BatchBuilder, TestBroker};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// let broker = TestBroker::builder().topic("orders", 1).start_in_memory()?;
    /// let aborted = BatchBuilder::new().producer(7, 0, 0).transactional().record("never seen");
    /// broker.append_raw("orders", 0, &aborted.build())?;
    /// assert_eq!(broker.offsets("orders", 0)?.last_stable_offset, 0);
    /// let abort = BatchBuilder::end_transaction(7, 0, false).base_offset(1);
    /// broker.append_raw("orders", 0, &abort.build())?;
    /// assert_eq!(broker.offsets("orders", 0)?.last_stable_offset, 2);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`]; [`Error::Append`] for partial entries
    /// or non-increasing offsets.
    pub fn append_raw(&self, topic: &str, partition: i32, entries: &Bytes) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, decoder| {
            let appended = found.log.append_as_is(entries, decoder);
            appended.map_err(|error| append_error(topic, partition, &error))
        })
    }

    /// Returns the records of a topic, by partition and then by offset, as a `read_committed`
    /// consumer would receive them.
    ///
    /// ```
    /// use test_broker::TestBroker;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), test_broker::Error> {
    /// let broker = TestBroker::builder().topic("orders", 2).start_in_memory()?;
    /// broker.produce("orders", 1, ["a chair"])?;
    /// assert_eq!(broker.records("orders")?[0].value().unwrap(), "a chair");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Unreadable`].
    pub fn records(&self, topic: &str) -> Result<Vec<OwnedRecord>, Error> {
        let mut records = self.partition_records(topic, 0)?;
        for partition in 1.. {
            match self.partition_records(topic, partition) {
                Err(Error::UnknownPartition { .. }) => break,
                found => records.extend(found?),
            }
        }
        Ok(records)
    }

    /// Like [`records`](Self::records), for one partition.
    ///
    /// ```
    /// # fn example(broker: test_broker::TestBroker) -> Result<(), test_broker::Error> {
    /// assert!(broker.partition_records("orders", 0)?.is_empty());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`], [`Error::Unreadable`].
    pub fn partition_records(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<OwnedRecord>, Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, decoder| {
            let records = found.log.records(decoder);
            records.map_err(|error| Error::Unreadable {
                partition: TopicPartition::new(topic, partition),
                reason: error.to_string(),
            })
        })
    }

    /// Truncates a log to `offset`, as an unclean election does, including the batch that contains
    /// it. The leader and epoch are unchanged; see [`move_leader`](Self::move_leader).
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn truncate(&self, topic: &str, partition: i32, offset: i64) -> Result<(), Error> {
        let mut cluster = self.current_cluster();
        change(&mut cluster, topic, partition, |found, decoder| {
            found.log.truncate(offset, decoder);
            // Followers truncate with their leader.
            let end = found.log.log_end_offset();
            for held in found.follower_ends.values_mut() {
                *held = end.min(*held);
            }
            Ok(())
        })
    }

    /// Advances the log start to `offset`, as retention and DeleteRecords do.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`]; [`Error::OffsetOutOfRange`] above the
    /// high watermark.
    pub fn delete_records(&self, topic: &str, partition: i32, offset: i64) -> Result<(), Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, _| {
            let deleted = found.log.delete_records(offset);
            deleted.map_err(|_| out_of_range(topic, partition, offset, found))
        })
    }

    /// Compacts a log and returns the number of records removed. Keeps each key's last record,
    /// keyless records and transactions. Offsets are preserved, leaving gaps. Empty batches are
    /// removed, except an idempotent producer's last.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn compact(&self, topic: &str, partition: i32) -> Result<usize, Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, decoder| {
            Ok(found.log.compact(decoder))
        })
    }

    /// Forgets a partition's producers, as `producer.id.expiration.ms` does, and returns their
    /// number. The partition then accepts any sequence number from them, and appends a retried
    /// batch again. A producer with an open transaction stays.
    ///
    /// ```
    /// # fn example(broker: &test_broker::TestBroker) -> Result<(), test_broker::Error> {
    /// assert_eq!(broker.expire_producer_ids("orders", 0)?, 1);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn expire_producer_ids(&self, topic: &str, partition: i32) -> Result<usize, Error> {
        let mut cluster = self.current_cluster();
        change(&mut cluster, topic, partition, |found, _| {
            Ok(found.log.expire_producers())
        })
    }

    /// Removes the batches with these base offsets, leaving gaps. Returns the number removed.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::UnknownPartition`].
    pub fn remove_batches(
        &self,
        topic: &str,
        partition: i32,
        base_offsets: &[i64],
    ) -> Result<usize, Error> {
        let mut cluster = self.shared().cluster();
        change(&mut cluster, topic, partition, |found, decoder| {
            Ok(found.log.remove_batches(base_offsets, decoder))
        })
    }
}

fn append_error(topic: &str, partition: i32, error: &AppendError) -> Error {
    Error::Append {
        partition: TopicPartition::new(topic, partition),
        reason: error.to_string(),
    }
}
