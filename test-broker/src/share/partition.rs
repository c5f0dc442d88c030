//! The record states of one group in one partition.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::ResponseError;

use super::{
    AcknowledgeType, AcknowledgementBatch, ShareGroupConfig, ShareOffsetReset, ShareRecord,
    ShareRecordState,
};
use crate::cluster::Partition;

#[derive(Debug)]
pub(crate) struct SharePartition {
    pub(super) config: ShareGroupConfig,
    /// The start of the lock window. All earlier offsets are finished.
    pub(super) start: i64,
    /// The first offset after the batches in flight.
    pub(super) end: i64,
    pub(super) highest_acquired: Option<i64>,
    /// Entries below `start` are kept for inspection only.
    pub(super) records: BTreeMap<i64, ShareRecord>,
    /// The fetch offset whose position in the log the leader has cached.
    pub(super) located: Option<i64>,
    /// The epoch of the leader that holds the state in memory. A new leader loads it at its first
    /// ShareFetch.
    loaded_in: Option<i32>,
    next_expiry: Option<Duration>,
}

impl SharePartition {
    pub(crate) fn new(config: ShareGroupConfig, partition: &Partition) -> Self {
        let start = match config.offset_reset {
            ShareOffsetReset::Earliest => partition.log.log_start_offset(),
            ShareOffsetReset::Latest => partition.log.high_watermark(),
        };
        Self {
            config,
            start,
            end: start,
            highest_acquired: None,
            records: BTreeMap::new(),
            located: None,
            loaded_in: None,
            next_expiry: None,
        }
    }

    pub(crate) fn load(&mut self, partition: &Partition) {
        self.loaded_in = Some(partition.leader_epoch);
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.loaded_in.is_some()
    }

    pub(crate) fn start_offset(&self) -> i64 {
        self.start
    }

    /// The records up to the last one that was ever acquired.
    pub(crate) fn reached(&self) -> BTreeMap<i64, ShareRecord> {
        let mut records = self.records.clone();
        records.retain(|offset, _| Some(*offset) <= self.highest_acquired);
        records
    }

    pub(crate) fn next_expiry(&self) -> Option<Duration> {
        self.next_expiry
    }

    pub(super) fn advance(&mut self, partition: &Partition, now: Duration) {
        if self
            .loaded_in
            .take_if(|epoch| *epoch != partition.leader_epoch)
            .is_some()
        {
            self.located = None;
            // Kafka does not persist acquisitions.
            self.update(|_, record| {
                if record.lock.is_some() {
                    record.delivery_count -= 1;
                    record.unlock(ShareRecordState::Available);
                }
            });
        }
        if self.next_expiry.is_some_and(|expiry| expiry <= now) {
            self.release_if(|record| record.lock.as_ref().is_some_and(|lock| lock.expires <= now));
        }
        let log_start = partition.log.log_start_offset();
        if self.start < log_start {
            self.end = self.end.max(log_start);
            self.update(|offset, record| {
                if offset < log_start && record.is_available() {
                    record.unlock(ShareRecordState::Deleted);
                }
            });
            self.move_start();
        }
    }

    pub(super) fn release_all(&mut self, member: &str) {
        self.release_if(|record| record.holder() == Some(member));
    }

    fn release_if(&mut self, condition: impl Fn(&ShareRecord) -> bool) {
        let limit = self.config.delivery_limit;
        let mut released = false;
        self.update(|_, record| {
            if condition(record) {
                record.release(limit);
                released = true;
            }
        });
        if released {
            self.move_start();
        }
    }

    /// Applies all of the validated batches, or none.
    pub(crate) fn acknowledge(
        &mut self,
        member: &str,
        batches: &[AcknowledgementBatch],
        now: Duration,
    ) -> Result<(), ResponseError> {
        let config = self.config;
        let mut changes = BTreeMap::new();
        for batch in batches
            .iter()
            .filter(|batch| batch.last_offset >= self.start)
        {
            if self.start == self.end {
                return Err(ResponseError::InvalidRecordState);
            }
            if batch.last_offset >= self.end {
                return Err(ResponseError::InvalidRequest);
            }
            let offsets = batch.first_offset.max(self.start)..=batch.last_offset;
            for (offset, record) in self.records.range(offsets) {
                let kind = batch
                    .type_at(*offset)
                    .ok_or(ResponseError::InvalidRequest)?;
                let repeated = changes.insert(*offset, kind).is_some();
                let disabled = kind == AcknowledgeType::Renew && !config.renewal;
                if repeated || disabled || record.holder() != Some(member) {
                    return Err(ResponseError::InvalidRecordState);
                }
            }
        }
        self.update(|offset, record| match changes.get(&offset) {
            Some(AcknowledgeType::Gap) => record.unlock(ShareRecordState::Gap),
            Some(AcknowledgeType::Accept) => record.unlock(ShareRecordState::Accepted),
            Some(AcknowledgeType::Reject) => record.unlock(ShareRecordState::Rejected),
            Some(AcknowledgeType::Release) => record.release(config.delivery_limit),
            Some(AcknowledgeType::Renew) => {
                if let Some(lock) = &mut record.lock {
                    lock.expires = now.saturating_add(config.lock_duration);
                }
            }
            Some(AcknowledgeType::Unknown(_)) | None => {}
        });
        if changes.values().any(|kind| *kind != AcknowledgeType::Renew) {
            self.move_start();
        }
        Ok(())
    }

    /// Changes the records in flight, then recomputes the next lock expiry.
    pub(super) fn update(&mut self, mut change: impl FnMut(i64, &mut ShareRecord)) {
        for (offset, record) in self.records.range_mut(self.start..) {
            change(*offset, record);
        }
        let in_flight = self.records.range(self.start..);
        let locks = in_flight.filter_map(|(_, record)| record.lock.as_ref());
        self.next_expiry = locks.map(|lock| lock.expires).min();
    }

    /// Moves the lock window past the finished offsets. Kafka does so when a lock ends or records
    /// are deleted, but not when it skips aborted records. A long aborted transaction therefore
    /// fills the window, and stalls the partition.
    pub(super) fn move_start(&mut self) {
        let mut in_flight = self.records.range(self.start..);
        let unfinished = in_flight.find(|(_, record)| !record.state.is_finished());
        self.start = unfinished.map_or(self.end, |(offset, _)| *offset);
    }
}
