//! Writes the input records, and enters each into the history.

use std::ops::Range;
use std::time::Duration;

use test_broker::{BatchBuilder, ProducerRecord};

use super::axes::{Keys, Life, Load, Order, Scenario};
use super::history::{Input, Record, RecordId};
use super::world::World;

/// Each partition receives one record in this time.
pub(super) const INTERVAL: Duration = Duration::from_secs(2);

/// The records that each partition receives at once, to measure the recovery.
pub(super) const BURST: usize = 12;

/// The original topic that the letters of a redrive name. Their offsets are their ids.
pub(super) const ORIGIN: &str = "origin";

/// Those of the one input whose outputs nearly fill the budget.
pub(super) const MOST_OUTPUTS: usize = 110;
const KEYS: u32 = 12;
const SMALL: usize = 20;

/// A record's value begins with its id.
pub(crate) fn id_of(value: Option<&[u8]>) -> RecordId {
    usize::from_be_bytes(*value.unwrap().first_chunk().unwrap())
}

/// A batch's size and contents.
#[derive(Clone, Copy)]
struct Shape {
    records: usize,
    bytes: usize,
    outputs: usize,
    /// Longer calls let few records show a rate.
    is_measured: bool,
}

const fn small(records: usize) -> Shape {
    Shape {
        records,
        bytes: SMALL,
        outputs: 1,
        is_measured: false,
    }
}

/// A transaction in the troubled partition that has not ended.
pub(super) struct OpenTransaction {
    producer: i64,
    records: Range<RecordId>,
}

impl World {
    /// The history of the topics that the group starts at their end.
    pub(super) fn write_earlier_records(&self) {
        for input in Input::ALL.into_iter().filter(|input| *input != Input::Late) {
            self.write_few(input);
        }
        let history = &mut *self.history();
        history.earlier_records = history.records.len();
        history
            .records
            .iter_mut()
            .for_each(|record| record.committed = None);
    }

    /// A few records in every partition.
    pub(super) fn write_first_records(&self) {
        for input in Input::ALL {
            self.write(input, small(6), None);
        }
    }

    /// The records that wait in the troubled partition when the trouble begins. A transaction among
    /// them may be left open.
    pub(super) fn write_backlog(&self) -> Option<OpenTransaction> {
        let batches =
            |count, shape| (0..count).for_each(|_| self.write(Input::Troubled, shape, None));
        let sized = |records, bytes| Shape {
            bytes,
            ..small(records)
        };
        match self.scenario.load {
            Load::Light | Load::Quiet => batches(4, small(10)),
            Load::Backlog => batches(10, small(40)),
            Load::Large => batches(10, sized(4, 30_000)),
            Load::Flood => batches(30, sized(40, 1_000)),
            Load::SmallBudget | Load::Wide => (0..8).for_each(|_| {
                batches(1, sized(10, 20_000));
                batches(2, small(5));
            }),
            Load::FanOut => {
                batches(
                    8,
                    Shape {
                        outputs: 8,
                        ..small(10)
                    },
                );
                batches(
                    1,
                    Shape {
                        outputs: MOST_OUTPUTS,
                        ..small(1)
                    },
                );
            }
            Load::Transactional => {
                self.end(&self.begin(10), true);
                self.end(&self.begin(5), false);
                let open = self.begin(1);
                batches(3, small(10));
                return Some(open);
            }
        }
        None
    }

    pub(super) fn write_traffic(&self) {
        self.write_to_each(small(1));
    }

    pub(super) fn write_burst(&self) -> Range<RecordId> {
        let burst = self.written_by(|| {
            self.write_to_each(Shape {
                is_measured: true,
                ..small(BURST)
            })
        });
        self.history().backlogs.burst = burst.clone();
        burst
    }

    pub(super) fn write_bystander_backlog(&self) -> Range<RecordId> {
        let records = if self.scenario.order == Order::Partition {
            BURST
        } else {
            3 * BURST
        };
        let backlog = self.written_by(|| {
            self.write(
                Input::Neighbour,
                Shape {
                    is_measured: true,
                    ..small(records)
                },
                None,
            )
        });
        self.history().backlogs.bystander = backlog.clone();
        backlog
    }

    pub(super) fn written_by(&self, write: impl FnOnce()) -> Range<RecordId> {
        let first = self.history().records.len();
        write();
        first..self.history().records.len()
    }

    /// Writes to each partition that has steady traffic.
    fn write_to_each(&self, shape: Shape) {
        let idle = self.history().without_producers;
        for input in Input::ALL
            .into_iter()
            .filter(|input| self.scenario.has_traffic(*input) && idle != Some(*input))
        {
            if input == Input::Troubled && self.scenario.load == Load::Transactional {
                self.end(&self.begin(shape.records), true);
            } else {
                self.write(input, shape, None);
            }
        }
    }

    pub(super) fn write_few(&self, input: Input) {
        self.write(input, small(4), None);
    }

    fn begin(&self, records: usize) -> OpenTransaction {
        let first = self.history().records.len();
        let producer = 1_000_000 + first as i64;
        self.write(Input::Troubled, small(records), Some(producer));
        OpenTransaction {
            producer,
            records: first..first + records,
        }
    }

    pub(super) fn end(&self, transaction: &OpenTransaction, commits: bool) {
        self.append(
            Input::Troubled,
            BatchBuilder::end_transaction(transaction.producer, 0, commits),
        );
        for record in &mut self.history().records[transaction.records.clone()] {
            record.committed = commits.then(|| self.now());
        }
    }

    /// Writes nothing while the topic is missing.
    fn write(&self, input: Input, shape: Shape, producer: Option<i64>) {
        let Ok(offsets) = self.broker.offsets(input.topic(), input.partition()) else {
            return;
        };
        let mut batch = match producer {
            Some(producer) => BatchBuilder::new().producer(producer, 0, 0).transactional(),
            None => BatchBuilder::new(),
        };
        for offset in (offsets.log_end_offset..).take(shape.records) {
            let mut history = self.history();
            let (id, key) = (history.records.len(), self.key(input, offset));
            batch = batch.record(self.record(id, key, shape.bytes));
            history.records.push(Record {
                id,
                input,
                offset,
                key,
                bytes: shape.bytes,
                written: self.now(),
                begins_batch: offset == offsets.log_end_offset,
                call_time: self.scenario.call_time(shape.is_measured),
                handled: None,
                committed: producer.is_none().then(|| self.now()),
                deleted: None,
                outputs: shape.outputs,
                is_bad: false,
                calls: 0,
                failures: 0,
                effects: Vec::new(),
                letters: Vec::new(),
                is_retried: false,
                finish: None,
                passed: None,
            });
        }
        self.append(input, batch);
    }

    fn append(&self, input: Input, batch: BatchBuilder) {
        let (topic, partition) = (input.topic(), input.partition());
        let end = self
            .broker
            .offsets(topic, partition)
            .unwrap()
            .log_end_offset;
        let (_, epoch) = self.broker.leader(topic, partition).unwrap();
        let batch = batch.timestamp(self.now().as_millis() as i64);
        let bytes = batch.base_offset(end).leader_epoch(epoch).build();
        self.broker.append_raw(topic, partition, &bytes).unwrap();
        self.history().totals.produced_bytes += bytes.len() as u64;
    }

    fn key(&self, input: Input, offset: i64) -> Option<u32> {
        // Memory is hardest to bound when some keys run far ahead of others.
        let keys = match (self.scenario.keys, self.scenario.load) {
            (Keys::Even, Load::FanOut) if offset > 20 => Keys::Hot,
            (Keys::Even, Load::Wide) => Keys::Hot,
            (keys, _) => keys,
        };
        match (input, keys) {
            (Input::Troubled, Keys::Hot) if offset % 10 == 9 => Some(offset as u32),
            (Input::Troubled, Keys::Hot) => Some(0),
            // This order treats the two kinds of records differently, so one partition has both.
            (Input::Troubled, Keys::Null)
                if self.scenario.order == Order::NonNullKey && offset % 2 == 0 =>
            {
                Some(offset as u32 % KEYS)
            }
            (Input::Troubled, Keys::Null) => None,
            (_, Keys::Distinct) => Some(offset as u32),
            _ => Some(offset as u32 % KEYS),
        }
    }

    fn record(&self, id: RecordId, key: Option<u32>, bytes: usize) -> ProducerRecord {
        let mut value = vec![0; bytes];
        value[..size_of::<RecordId>()].copy_from_slice(&id.to_be_bytes());
        let mut record = ProducerRecord::new(value);
        if let Some(key) = key {
            record = record.key(key.to_string());
        }
        if self.scenario.life == Life::Redrive {
            record = (record.header("__dlq.errors.topic", ORIGIN))
                .header("__dlq.errors.partition", "0")
                .header("__dlq.errors.offset", id.to_string());
        }
        record
    }
}

impl Scenario {
    pub(super) fn has_traffic(&self, input: Input) -> bool {
        match input {
            Input::Quiet => self.load != Load::Quiet,
            Input::Late => false,
            _ => true,
        }
    }
}
