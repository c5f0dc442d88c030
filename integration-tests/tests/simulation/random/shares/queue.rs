//! The topic that a share group reads, and the rules for its records:
//!
//! - No aborted record is delivered, and each other one is delivered at its offset.
//! - A process accepts only a record that it has finished or given up, and rejects only one that it
//!   has given up. It gives up only a bad record or a last delivery.
//! - Only a transaction's marker is acknowledged as a gap.
//! - In the end, each record is finished, rejected or a dead letter, unless the broker may have
//!   [dropped](Drops) it.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use test_broker::{AcknowledgeType, BatchBuilder, ProducerRecord};
use test_broker::{ShareGroupConfig, ShareOffsetReset, ShareRecordState};

use super::super::inputs::TOPIC;
use super::super::outputs::DEFAULT_TOPIC_LIMIT;
use super::super::recovery::Timing;
use super::super::states::RareState;
use super::super::world::{GROUP, World};

pub(super) const LETTERS: &str = "letters";
/// The default of `share.delivery.count.limit`, which the processor assumes.
pub(super) const LAST_DELIVERY: u16 = 5;
const PRODUCER: i64 = i64::MAX;

/// The partition and the offset of a record. Its key repeats them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Place {
    fn key(self) -> Vec<u8> {
        [
            &self.partition.to_be_bytes()[..],
            &self.offset.to_be_bytes(),
        ]
        .concat()
    }
}

/// When the broker may drop an unfinished record after its last delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drops {
    /// Only if a poll loop, or the stop of a processor without dead letters, has released it.
    OnlyIfReleased,
    /// Always, because a fault can cost that delivery.
    AtTheLimit,
}

/// What the application has done with a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Finished,
    /// The record is bad, so the process may give it up.
    Refused,
    /// A poll loop has released it.
    Released,
}

#[derive(Debug, Default)]
struct Record {
    offered: Duration,
    first_finished: Option<Duration>,
    /// The processes that have finished it.
    finished_by: BTreeSet<usize>,
    /// The processes that have found it bad, or have received its last delivery.
    expendable_for: BTreeSet<usize>,
    /// The process and the delivery count of each response that has brought it.
    deliveries: Vec<(usize, u16)>,
    is_released_at_limit: bool,
}

impl Record {
    fn note_release(&mut self, process: usize) {
        self.is_released_at_limit |= self.deliveries.contains(&(process, LAST_DELIVERY));
    }
}

#[derive(Debug)]
enum Offset {
    Record(Record),
    Aborted,
    Marker,
}

/// The offsets of each partition. Workloads without a share group have none.
#[derive(Default)]
pub(in super::super) struct Queue(Mutex<Vec<Vec<Offset>>>);

impl Queue {
    pub(super) fn create(&self, world: &World, partitions: i32, window: usize) {
        world.create_topic(TOPIC, partitions, DEFAULT_TOPIC_LIMIT);
        world.create_topic(LETTERS, 1, 2 * DEFAULT_TOPIC_LIMIT);
        let mut config = ShareGroupConfig::default()
            .offset_reset(ShareOffsetReset::Earliest)
            .read_committed(true)
            .max_record_locks(window as u32);
        if let Some(timeouts) = &world.settings.timeouts {
            config = config
                .heartbeat_interval(timeouts.heartbeat)
                .session_timeout(timeouts.session)
                .lock_duration(timeouts.session + world.settings.request_timeout());
        }
        world.broker.configure_share_group(GROUP, config);
        let mut logs = self.0.lock().unwrap();
        logs.resize_with(partitions as usize, Vec::new);
    }

    pub(super) fn append(&self, world: &World, partition: i32, count: usize, value_bytes: usize) {
        if count * value_bytes >= 900_000 {
            world.reach(RareState::MegabyteBatch);
        }
        let record = || Record {
            offered: world.now(),
            ..Record::default()
        };
        let offsets = (0..count).map(|_| Offset::Record(record()));
        self.write(world, partition, offsets, |first| {
            batch(first, count, value_bytes).build()
        });
    }

    pub(super) fn append_aborted(&self, world: &World, partition: i32, count: usize) {
        let offsets = (0..count).map(|_| Offset::Aborted);
        self.write(world, partition, offsets, |first| {
            let batch = batch(first, count, 1).producer(PRODUCER, 0, 0);
            batch.transactional().build()
        });
        self.write(world, partition, [Offset::Marker], |first| {
            let marker = BatchBuilder::end_transaction(PRODUCER, 0, false);
            marker.base_offset(first.offset).build()
        });
    }

    fn write(
        &self,
        world: &World,
        partition: i32,
        offsets: impl IntoIterator<Item = Offset>,
        encode: impl FnOnce(Place) -> bytes::Bytes,
    ) {
        let mut logs = self.0.lock().unwrap();
        let log = &mut logs[partition as usize];
        let offset = log.len() as i64;
        log.extend(offsets);
        let bytes = encode(Place { partition, offset });
        world.broker.append_raw(TOPIC, partition, &bytes).unwrap();
    }

    fn with<T>(&self, place: Place, action: impl FnOnce(&mut Offset) -> Result<T>) -> Result<T> {
        let mut logs = self.0.lock().unwrap();
        let offset = logs[place.partition as usize].get_mut(place.offset as usize);
        action(offset.with_context(|| format!("{place:?} is not in the log"))?)
    }

    pub(super) fn is_record(&self, place: Place) -> bool {
        let found = self.with(place, |offset| Ok(matches!(offset, Offset::Record(_))));
        found.unwrap_or(false)
    }

    /// Notes an offset in a response that has reached a process.
    pub(super) fn received(&self, world: &World, process: usize, place: Place, count: u16) {
        world.check(self.with(place, |offset| {
            if let Offset::Record(record) = offset {
                record.deliveries.push((process, count));
                if count >= LAST_DELIVERY {
                    world.reach(RareState::LastDelivery);
                    record.expendable_for.insert(process);
                }
            }
            Ok(())
        }));
    }

    /// Checks a record that the application has received.
    pub(super) fn check_delivery(&self, place: Place, key: Option<&[u8]>) -> Result<()> {
        ensure!(
            key == Some(&place.key()[..]),
            "the record with the key {key:?} is delivered as {place:?}"
        );
        self.with(place, |offset| match offset {
            Offset::Record(_) => Ok(()),
            Offset::Aborted | Offset::Marker => bail!("{offset:?} at {place:?} is delivered"),
        })
    }

    pub(super) fn note(&self, world: &World, process: usize, place: Place, outcome: Outcome) {
        world.check(self.with(place, |offset| {
            let Offset::Record(record) = offset else {
                bail!("{offset:?} at {place:?} is handled");
            };
            match outcome {
                Outcome::Finished => {
                    match record.first_finished {
                        Some(_) => world.reach(RareState::RepeatedRecord),
                        None => world.progress(),
                    }
                    record.first_finished.get_or_insert(world.now());
                    record.finished_by.insert(process);
                }
                Outcome::Refused => {
                    if record.expendable_for.insert(process) {
                        world.progress();
                    }
                }
                Outcome::Released => {
                    record.note_release(process);
                    world.progress();
                }
            }
            Ok(())
        }));
    }

    /// Notes that a process has stopped, and has released its unfinished last deliveries.
    pub(super) fn note_stop_without_letters(&self, process: usize) {
        for offset in self.0.lock().unwrap().iter_mut().flatten() {
            if let Offset::Record(record) = offset {
                record.note_release(process);
            }
        }
    }

    /// Checks an acknowledgement that a process sends.
    pub(super) fn check_acknowledgement(
        &self,
        process: usize,
        place: Place,
        kind: AcknowledgeType,
    ) -> Result<()> {
        self.with(place, |offset| {
            let is_right = match (&*offset, kind) {
                (Offset::Record(record), AcknowledgeType::Accept) => {
                    record.finished_by.contains(&process)
                        || record.expendable_for.contains(&process)
                }
                (Offset::Record(record), AcknowledgeType::Reject) => {
                    record.expendable_for.contains(&process)
                }
                (Offset::Record(record), AcknowledgeType::Release | AcknowledgeType::Renew) => {
                    record.deliveries.iter().any(|(to, _)| *to == process)
                }
                (Offset::Marker, AcknowledgeType::Accept | AcknowledgeType::Reject) => false,
                (Offset::Marker, _) => true,
                (Offset::Record(_) | Offset::Aborted, _) => false,
            };
            ensure!(
                is_right,
                "process {process} sends {kind:?} for {place:?}, which is {offset:?}"
            );
            Ok(())
        })
    }

    /// The timings of the records in the chosen partitions.
    pub(super) fn timings(&self, is_chosen: impl Fn(i32) -> bool) -> Vec<Timing> {
        let logs = self.0.lock().unwrap();
        let mut timings = Vec::new();
        for (_, log) in (0..).zip(&*logs).filter(|(index, _)| is_chosen(*index)) {
            for offset in log {
                if let Offset::Record(record) = offset {
                    timings.push(Timing {
                        offered: record.offered,
                        finished: record.first_finished,
                    });
                }
            }
        }
        timings
    }

    /// Waits until the broker will deliver no record again.
    pub(super) async fn finished(&self, world: &World) {
        world.note("waiting for the group to reach the log ends");
        let ends = Vec::from_iter(self.0.lock().unwrap().iter().map(Vec::len));
        for (partition, end) in (0..).zip(ends) {
            let is_at_end = || {
                let progress = world.broker.share_progress(GROUP, TOPIC, partition);
                progress.unwrap().start_offset.unwrap_or(0) >= end as i64
            };
            world.until(is_at_end).await;
        }
    }

    pub(super) fn check_results(&self, world: &World, drops: Drops) -> Result<()> {
        let letters = world.broker.records(LETTERS)?;
        let letters = BTreeSet::from_iter(letters.iter().filter_map(|letter| letter.key()));
        let letters = BTreeSet::from_iter(letters.into_iter().map(|key| key.to_vec()));
        for (partition, log) in (0..).zip(&*self.0.lock().unwrap()) {
            let progress = world.broker.share_progress(GROUP, TOPIC, partition)?;
            for (offset, content) in (0..).zip(log) {
                let Offset::Record(record) = content else {
                    continue;
                };
                let place = Place { partition, offset };
                let state = progress.records[&offset].state;
                if letters.contains(&place.key()) {
                    world.reach(RareState::DeadLetter);
                    ensure!(
                        !record.expendable_for.is_empty(),
                        "a good record is given up: {place:?}, {record:?}"
                    );
                } else if record.first_finished.is_none() && state != ShareRecordState::Rejected {
                    let may_be_dropped = drops == Drops::AtTheLimit || record.is_released_at_limit;
                    ensure!(
                        state == ShareRecordState::Exhausted && may_be_dropped,
                        "a record is lost: {place:?} is {state:?}, {record:?}"
                    );
                    world.reach(RareState::DroppedRecord);
                }
            }
        }
        Ok(())
    }
}

fn batch(first: Place, count: usize, value_bytes: usize) -> BatchBuilder {
    let value = bytes::Bytes::from(vec![0; value_bytes]);
    let mut batch = BatchBuilder::new().base_offset(first.offset);
    for offset in (first.offset..).take(count) {
        let key = Place { offset, ..first }.key();
        batch = batch.record(ProducerRecord::new(value.clone()).key(key));
    }
    batch
}
