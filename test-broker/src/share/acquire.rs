//! Which records a ShareFetch acquires.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::record::Lock;
use super::{SharePartition, ShareRecord, ShareRecordState};
use crate::log::{PartitionLog, ReadLimits, WholeBatch};

/// How a ShareFetch applies `MaxRecords` (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareAcquireMode {
    /// The limit is rounded up to whole batches. This is the only mode of version 1.
    BatchOptimized,
    /// The limit is strict.
    RecordLimit,
}

/// What a ShareFetch may take from one partition.
#[derive(Debug)]
pub(crate) struct Demand<'a> {
    pub(crate) member: &'a Arc<str>,
    pub(crate) mode: ShareAcquireMode,
    pub(crate) max_records: i64,
    pub(crate) batch_size: i64,
    pub(crate) max_bytes: usize,
    /// Whether the first batch may exceed `max_bytes` (KIP-74).
    pub(crate) at_least_one: bool,
}

/// Consecutive offsets with the same delivery count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AcquiredRange {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) delivery_count: u16,
}

/// What a ShareFetch has taken from one partition.
#[derive(Debug, Default)]
pub(crate) struct Acquisition {
    pub(crate) ranges: Vec<AcquiredRange>,
    /// All batches from the first range to the last.
    pub(crate) records: Vec<Bytes>,
    /// How much was read from the log, whether or not it was acquired.
    pub(crate) bytes_read: usize,
}

/// The offsets chosen so far, ascending, and how many more are wanted.
struct Selection {
    offsets: Vec<i64>,
    wanted: i64,
}

impl SharePartition {
    /// Offsets left in the lock window.
    fn room(&self) -> i64 {
        i64::from(self.config.max_record_locks) - (self.end - self.start)
    }

    /// `None` if the lock window is full and nothing in it is available.
    pub(crate) fn fetch_offset(&self) -> Option<i64> {
        let mut in_flight = self.records.range(self.start..);
        match in_flight.find(|(_, record)| record.is_available()) {
            Some((offset, _)) => Some(*offset),
            None => (self.room() > 0).then_some(self.end),
        }
    }

    /// Caches the position of the fetch offset. Returns whether it had to be looked up.
    pub(crate) fn locate(&mut self) -> bool {
        let Some(offset) = self.fetch_offset() else {
            return false;
        };
        self.located.replace(offset) != Some(offset)
    }

    /// The bytes that count towards `MinBytes`.
    pub(crate) fn available_bytes(&self, log: &PartitionLog) -> u64 {
        let end = log.position_of(log.end_for(self.config.isolation, None));
        self.fetch_offset()
            .map_or(0, |offset| end.saturating_sub(log.position_of(offset)))
    }

    /// Reads from the fetch offset, and locks records.
    pub(crate) fn acquire(
        &mut self,
        log: &PartitionLog,
        demand: &Demand<'_>,
        now: Duration,
    ) -> Acquisition {
        let Some(from) = self.fetch_offset() else {
            return Default::default();
        };
        let limits = ReadLimits {
            max_bytes: demand.max_bytes,
            at_least_one: demand.at_least_one,
            isolation: self.config.isolation,
            replica_end: None,
        };
        let batches = log.whole_batches(from, limits);
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Default::default();
        };
        let available = usize::try_from(self.available_bytes(log)).unwrap_or(usize::MAX);
        let bytes_read = available.min(demand.max_bytes.max(first.bytes.len()));
        if from < first.offsets.start {
            self.update(|offset, record| {
                if offset < first.offsets.start && record.is_available() {
                    record.unlock(ShareRecordState::Deleted);
                }
            });
            self.move_start();
        }
        let room = self.room();
        let mut selection = Selection {
            offsets: Vec::new(),
            wanted: match room {
                1.. => demand.max_records.min(room),
                _ => demand.max_records,
            },
        };
        self.select_redeliveries(last.offsets.end, demand.mode, &mut selection);
        if room > 0 && selection.wanted > 0 {
            self.select_new(&batches, demand, &mut selection);
        }
        let lock = Lock {
            member: Arc::clone(demand.member),
            expires: now.saturating_add(self.config.lock_duration),
        };
        let ranges = self.lock(&selection.offsets, &batches, &lock);
        if batches.len() == 1 && !ranges.is_empty() {
            // Kafka does not trim a read of one whole batch, so the start of the next one may
            // follow it.
            let records = log.read(from, limits).unwrap_or_default().records;
            return Acquisition {
                ranges,
                records,
                bytes_read,
            };
        }
        let span = ranges.first().zip(ranges.last());
        let sent = batches.into_iter().filter(|batch| {
            span.is_some_and(|(low, high)| {
                low.first < batch.offsets.end && batch.offsets.start <= high.last
            })
        });
        let records = sent.map(|batch| batch.bytes).collect();
        Acquisition {
            ranges,
            records,
            bytes_read,
        }
    }

    fn select_redeliveries(&self, end: i64, mode: ShareAcquireMode, selection: &mut Selection) {
        let in_flight = self.records.range(self.start..);
        let available: Vec<_> = in_flight
            .filter(|(offset, record)| **offset < end && record.is_available())
            .collect();
        for cohort in available.chunk_by(|(_, a), (_, b)| a.cohort == b.cohort) {
            let throttled = cohort
                .iter()
                .any(|(_, record)| self.throttle(record).is_some());
            if selection.wanted <= 0 || (throttled && !selection.offsets.is_empty()) {
                selection.wanted = 0;
                return;
            }
            let mut limit = match mode {
                ShareAcquireMode::BatchOptimized => i64::MAX,
                ShareAcquireMode::RecordLimit => selection.wanted,
            };
            for (taken, (offset, record)) in (0..).zip(cohort) {
                limit = limit.min(self.throttle(record).unwrap_or(limit));
                if taken >= limit {
                    break;
                }
                selection.offsets.push(**offset);
                selection.wanted -= 1;
            }
            if throttled {
                selection.wanted = 0;
            }
        }
    }

    /// The largest delivery that may include a record. Kafka isolates poison records: after half of
    /// the attempts it halves the cohort with each one, and the last attempt is made alone.
    fn throttle(&self, record: &ShareRecord) -> Option<i64> {
        let limit = self.config.delivery_limit;
        let excess = record
            .delivery_count
            .checked_sub(limit.div_ceil(2).max(2))?;
        if record.delivery_count + 1 >= limit {
            return Some(1);
        }
        let size = record.cohort.end - record.cohort.start;
        Some(size.checked_shr(u32::from(excess) + 1).unwrap_or(0).max(1))
    }

    /// Extends the window by whole batches, in either mode. Offsets that are missing between two
    /// batches are acquired too.
    fn select_new(
        &mut self,
        batches: &[WholeBatch],
        demand: &Demand<'_>,
        selection: &mut Selection,
    ) {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return;
        };
        let start = self.end.max(first.offsets.start);
        if self.start == self.end {
            self.start = start;
        }
        let limit = last.offsets.end.min(start.saturating_add(selection.wanted));
        let end = batch_with(batches, limit - 1).map_or(limit, |batch| batch.offsets.end);
        let mut cohort_start = start;
        let mut cohorts = Vec::new();
        if demand.mode == ShareAcquireMode::BatchOptimized {
            for base in batches.iter().map(|batch| batch.offsets.start) {
                if base < end && base - cohort_start >= demand.batch_size.max(1) {
                    cohorts.push(cohort_start..base);
                    cohort_start = base;
                }
            }
        }
        cohorts.push(cohort_start..end);
        for cohort in cohorts {
            let records = cohort
                .clone()
                .map(|offset| (offset, ShareRecord::new(cohort.clone())));
            self.records.extend(records);
        }
        selection.offsets.extend(match demand.mode {
            ShareAcquireMode::BatchOptimized => start..end,
            ShareAcquireMode::RecordLimit => start..limit,
        });
        self.end = self.end.max(end);
    }

    fn lock(&mut self, offsets: &[i64], batches: &[WholeBatch], lock: &Lock) -> Vec<AcquiredRange> {
        self.highest_acquired = self.highest_acquired.max(offsets.last().copied());
        let mut ranges: Vec<AcquiredRange> = Vec::new();
        self.update(|offset, record| {
            if offsets.binary_search(&offset).is_err() {
                return;
            }
            if batch_with(batches, offset).is_some_and(|batch| batch.aborted) {
                return record.unlock(ShareRecordState::Aborted);
            }
            record.acquire(lock.clone());
            let delivery_count = record.delivery_count;
            match ranges.last_mut() {
                Some(range)
                    if range.last + 1 == offset && range.delivery_count == delivery_count =>
                {
                    range.last = offset
                }
                _ => ranges.push(AcquiredRange {
                    first: offset,
                    last: offset,
                    delivery_count,
                }),
            }
        });
        ranges
    }
}

fn batch_with(batches: &[WholeBatch], offset: i64) -> Option<&WholeBatch> {
    let index = batches.partition_point(|batch| batch.offsets.end <= offset);
    batches
        .get(index)
        .filter(|batch| batch.offsets.contains(&offset))
}
