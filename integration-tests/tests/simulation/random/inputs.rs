//! The topic that a group reads, and the rules for handling its records:
//!
//! - A record is handled only after the one that it must follow.
//! - No commit passes a record before it is handled.
//! - In the end, the commits have passed all records.
//!
//! A record that a truncation or the retention has removed need not be handled.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Result, anyhow, bail, ensure};
use consumer_app::processor;
use test_broker::{BatchBuilder, Compression, ProducerRecord};

use super::draw::{self, Pace, Rate, one_in, one_of};
use super::faults::Event;
use super::members::Members;
use super::outputs::DEFAULT_TOPIC_LIMIT;
use super::retention;
use super::states::RareState;
use super::world::{Clock, GROUP, World};
use crate::matrix::traffic::id_of;

pub(super) const TOPIC: &str = "in";
/// The id in a record of an aborted transaction.
const ABORTED: InputId = InputId::MAX;

pub(super) type InputId = usize;

/// Which records the application handles one after another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Partition,
    Key,
    Unordered,
}

impl From<Order> for processor::Order {
    fn from(order: Order) -> Self {
        match order {
            Order::Partition => Self::Partition,
            Order::Key => Self::Key,
            Order::Unordered => Self::Unordered,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Input {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    /// The records with the same partition and lane are ordered.
    pub(super) lane: usize,
    previous: Option<InputId>,
    /// How often the application has finished its work on the record.
    pub(super) handled: u32,
    /// The calls of `skip` that have not failed.
    pub(super) skips: u32,
    /// It has failed in a processor that may give it up before its deadline.
    pub(super) is_expendable: bool,
    /// An unclean election has removed it.
    pub(super) is_truncated: bool,
    /// Retention has deleted it before a commit had passed it.
    pub(super) is_deleted: bool,
}

impl Input {
    const fn is_finished(&self) -> bool {
        self.handled > 0 || self.skips > 0 || self.is_expendable || self.is_deleted
    }
}

#[derive(Default)]
struct Log {
    records: Vec<InputId>,
    /// The offsets at which no batch and no transaction is cut.
    boundaries: Vec<i64>,
    last_of_lane: BTreeMap<usize, InputId>,
}

#[derive(Debug)]
struct Plan {
    count: usize,
    partitions: i32,
    /// The others are added when the first of them gets a record.
    first_partitions: i32,
    keys: usize,
    order: Order,
    batch_records: usize,
    value_bytes: usize,
    codec: Compression,
    transactions: Rate,
}

pub(super) struct Inputs {
    world: Arc<World>,
    plan: Plan,
    inputs: Mutex<Vec<Input>>,
    logs: Mutex<Vec<Log>>,
}

impl Inputs {
    pub(super) fn create(world: &Arc<World>, count: usize, order: Order) -> Self {
        Self::draw(world, count, order, |partitions| partitions)
    }

    /// Like [`create`](Self::create), but some runs add partitions while the group reads.
    pub(super) fn create_growing(world: &Arc<World>, count: usize, order: Order) -> Self {
        // A classic group finds them after `metadata.max.age.ms`, which is too long for the real
        // clock.
        let grows = world.clock == Clock::Paused && one_in(5);
        Self::draw(world, count, order, |partitions| match grows {
            true => fastrand::i32(1..=partitions),
            false => partitions,
        })
    }

    fn draw(
        world: &Arc<World>,
        count: usize,
        order: Order,
        first_partitions: impl FnOnce(i32) -> i32,
    ) -> Self {
        let partitions = draw::size(1..=world.scale.partitions) as i32;
        let plan = Plan {
            count,
            partitions,
            first_partitions: first_partitions(partitions),
            keys: one_of([count, draw::size(1..=count)]),
            order,
            batch_records: draw::size(count.div_ceil(50)..=count.div_ceil(4)),
            value_bytes: draw::size(8..=(world.scale.bytes / count).clamp(8, 5_000)),
            codec: one_of([Compression::None, Compression::None, Compression::Lz4]),
            transactions: Rate::in_one_run_of(3, 1..=4),
        };
        world.note(format_args!("{plan:?}"));
        world.create_topic(TOPIC, plan.first_partitions, DEFAULT_TOPIC_LIMIT);
        Self {
            world: Arc::clone(world),
            inputs: Mutex::default(),
            logs: Mutex::new(Vec::from_iter((0..plan.partitions).map(|_| Log::default()))),
            plan,
        }
    }

    pub(super) fn all(&self) -> MutexGuard<'_, Vec<Input>> {
        self.inputs.lock().unwrap()
    }

    /// The partitions that exist now.
    pub(super) fn partitions(&self) -> Range<i32> {
        0..self.world.partition_count(TOPIC)
    }

    /// How many records of each partition a processor holds if all have a backlog, by the rule in
    /// the tuning guide.
    pub(super) fn held_per_partition(&self) -> usize {
        let memory = self.world.settings.consumer_memory_bytes() / 2;
        let records = memory / (self.plan.value_bytes + 500);
        (records / self.plan.partitions as usize).max(1)
    }

    /// How many records of one partition the application can handle at once.
    pub(super) const fn lanes(&self) -> usize {
        match self.plan.order {
            Order::Partition => 1,
            Order::Key => self.plan.keys,
            Order::Unordered => self.plan.count,
        }
    }

    fn end_of(&self, partition: i32) -> i64 {
        let offsets = self.world.broker.offsets(TOPIC, partition).unwrap();
        offsets.log_end_offset
    }

    /// Appends a batch, which some runs put in a transaction and follow with an aborted one.
    pub(super) fn append(&self, partition: i32, count: usize) {
        let broker = &self.world.broker;
        let (mut logs, mut inputs) = (self.logs.lock().unwrap(), self.all());
        let log = &mut logs[partition as usize];
        let (_, leader_epoch) = broker.leader(TOPIC, partition).unwrap();
        let start = self.end_of(partition);
        log.boundaries.push(start);
        let mut batch = BatchBuilder::new().compression(self.plan.codec);
        for offset in (start..).take(count) {
            let (id, key) = (inputs.len(), fastrand::usize(..self.plan.keys));
            let lane = match self.plan.order {
                Order::Partition => 0,
                Order::Key => key,
                Order::Unordered => id,
            };
            inputs.push(Input {
                partition,
                offset,
                leader_epoch,
                lane,
                previous: log.last_of_lane.insert(lane, id),
                handled: 0,
                skips: 0,
                is_expendable: false,
                is_truncated: false,
                is_deleted: false,
            });
            log.records.push(id);
            batch = batch.record(self.record(id).key(key.to_string()));
        }
        let append = |batch: BatchBuilder| {
            let batch = batch.base_offset(self.end_of(partition));
            let bytes = batch.leader_epoch(leader_epoch).build();
            broker.append_raw(TOPIC, partition, &bytes).unwrap();
        };
        if !self.plan.transactions.occurs() {
            return append(batch);
        }
        let aborted = BatchBuilder::new().record(self.record(ABORTED));
        for (batch, commits) in [(batch, true), (aborted, false)] {
            append(batch.producer(i64::MAX, 0, 0).transactional());
            append(BatchBuilder::end_transaction(i64::MAX, 0, commits));
        }
    }

    fn record(&self, id: InputId) -> ProducerRecord {
        let mut value = vec![0; self.plan.value_bytes];
        value[..size_of::<InputId>()].copy_from_slice(&id.to_be_bytes());
        ProducerRecord::new(value)
    }

    async fn feed(&self) {
        let batches = 2 * self.plan.count / (self.plan.batch_records + 1);
        let pace = Pace::draw(batches, self.world.scale.time);
        let mut left = self.plan.count;
        while left > 0 {
            let count = fastrand::usize(1..=self.plan.batch_records).min(left);
            let is_early = left > self.plan.count / 2;
            let partition = match is_early {
                true => fastrand::i32(self.partitions()),
                false => fastrand::i32(0..self.plan.partitions),
            };
            if !self.partitions().contains(&partition) {
                self.world.add_partitions(TOPIC, self.plan.partitions);
            }
            let partition = partition.min(self.partitions().end - 1);
            self.append(partition, count);
            left -= count;
            self.world.progress();
            pace.step().await;
        }
    }

    /// Elects a leader that lacks the last batches of a partition, and appends others in their
    /// place.
    fn elect_uncleanly(&self) {
        let (world, partition) = (&self.world, fastrand::i32(self.partitions()));
        {
            let (mut logs, mut inputs) = (self.logs.lock().unwrap(), self.all());
            let log = &mut logs[partition as usize];
            // The chosen node may be down.
            if log.boundaries.is_empty()
                || (world.broker.move_leader(TOPIC, partition, world.any_node())).is_err()
            {
                return;
            }
            let kept = log.boundaries.len() - draw::size(1..=log.boundaries.len());
            let end = log.boundaries[kept];
            log.boundaries.truncate(kept);
            world.note(format_args!("{TOPIC}-{partition} is truncated to {end}"));
            world.broker.truncate(TOPIC, partition, end).unwrap();
            world.broker.bump_leader_epoch(TOPIC, partition).unwrap();
            while let Some(id) = log.records.pop_if(|id| inputs[*id].offset >= end) {
                inputs[id].is_truncated = true;
            }
            log.last_of_lane = (log.records.iter().map(|id| (inputs[*id].lane, *id))).collect();
            let committed = world.broker.committed(GROUP, TOPIC, partition);
            if committed.is_some_and(|committed| committed.offset > end) {
                world.reach(RareState::TruncatedCommit);
            }
        }
        for _ in 0..draw::size(1..=4) {
            self.append(partition, fastrand::usize(1..=self.plan.batch_records));
        }
    }

    fn enforce_retention(&self) {
        for partition in self.partitions() {
            let last = self.logs.lock().unwrap()[partition as usize]
                .records
                .last()
                .copied();
            let last = last.map_or(0, |id| self.all()[id].offset);
            if let Some(start) = retention::draw_log_start(&self.world, partition, last) {
                self.delete_before(partition, start);
            }
        }
    }

    fn delete_before(&self, partition: i32, start: i64) {
        let world = &self.world;
        let logs = self.logs.lock().unwrap();
        let mut inputs = self.all();
        for &id in &logs[partition as usize].records {
            let input = &mut inputs[id];
            if input.offset >= start {
                break;
            }
            if self.is_committed(input) {
                continue;
            }
            if !input.is_finished() {
                world.reach(RareState::DeletedUnfinishedRecord);
            }
            input.is_deleted = true;
        }
        world.note(format_args!("{TOPIC}-{partition} now starts at {start}"));
        world
            .broker
            .delete_records(TOPIC, partition, start)
            .unwrap();
    }

    /// Checks a record that the application has received, and returns its id.
    pub(super) fn identify(
        &self,
        partition: i32,
        offset: i64,
        value: Option<&[u8]>,
    ) -> Result<InputId> {
        let (id, inputs) = (id_of(value), self.all());
        let Some(input) = inputs.get(id) else {
            bail!("the aborted record at {TOPIC}-{partition}@{offset} is delivered");
        };
        ensure!(
            (input.partition, input.offset) == (partition, offset),
            "{input:?} is delivered as {TOPIC}-{partition}@{offset}"
        );
        if let Some(previous) = input.previous.map(|id| &inputs[id]) {
            ensure!(
                previous.is_finished() || input.is_truncated,
                "{input:?} is delivered before {previous:?}"
            );
        }
        Ok(id)
    }

    /// Notes that the application has finished its work on a record.
    pub(super) fn handled(&self, id: InputId) {
        let mut inputs = self.all();
        let input = &mut inputs[id];
        if input.handled > 0 {
            self.world.reach(RareState::RepeatedRecord);
        } else {
            self.world.progress();
        }
        if !input.is_finished() && !input.is_truncated && self.is_committed(input) {
            let committed = self.world.broker.committed(GROUP, TOPIC, input.partition);
            let breach = anyhow!("{committed:?} has passed {input:?}");
            self.world.check(Err(breach));
        }
        input.handled += 1;
    }

    /// Whether the partition's next owner would begin after the record. With an earlier leader
    /// epoch in the commit, it would detect the truncation that has made room for the record
    /// (KIP-320).
    fn is_committed(&self, input: &Input) -> bool {
        let committed = self.world.broker.committed(GROUP, TOPIC, input.partition);
        committed.is_some_and(|committed| {
            committed.offset > input.offset
                && !(0..input.leader_epoch).contains(&committed.leader_epoch)
        })
    }

    /// One of the last records of a partition that have been handled.
    pub(super) fn recently_handled(&self) -> Option<Input> {
        let (logs, inputs) = (self.logs.lock().unwrap(), self.all());
        let records = &fastrand::choice(&*logs)?.records;
        let handled = records.partition_point(|id| inputs[*id].handled > 0);
        let index = handled.checked_sub(draw::size(1..=30))?;
        Some(inputs[records[index]].clone())
    }

    fn are_committed(&self) -> bool {
        let (logs, inputs) = (self.logs.lock().unwrap(), self.all());
        let mut last_records = logs.iter().filter_map(|log| log.records.last());
        last_records.all(|id| self.is_committed(&inputs[*id]))
    }

    /// Feeds the members among the faults, and stops them once they have committed everything.
    /// `meanwhile` is what the workload does after the last input, before the faults stop.
    pub(super) async fn consume(
        &self,
        members: Members,
        meanwhile: impl Future<Output = ()>,
    ) -> Result<()> {
        let feed = async {
            self.feed().await;
            meanwhile.await;
        };
        self.consume_from(members, feed).await
    }

    /// Like [`consume`](Self::consume), for a workload whose own `feed` appends the inputs.
    pub(super) async fn consume_from(
        &self,
        members: Members,
        feed: impl Future<Output = ()>,
    ) -> Result<()> {
        let (world, faults) = (&self.world, &self.world.faults);
        let on_event = |event| match event {
            Event::UncleanElection => self.elect_uncleanly(),
            Event::Retention => self.enforce_retention(),
            event => members.on_event(event),
        };
        let work = async {
            feed.await;
            world.note("waiting for the last record of each partition");
            world.until(|| self.have_ended()).await;
        };
        faults.during(world, on_event, work).await;
        // A commit that has timed out can overwrite a later one, with any client. Only another
        // record repairs that.
        if faults.plan.has_late_requests() {
            self.partitions()
                .for_each(|partition| self.append(partition, 1));
        }
        world.note("waiting for the commits");
        world.until(|| self.are_committed()).await;
        members.stop().await?;
        for input in self.all().iter() {
            ensure!(
                input.is_finished() || input.is_truncated,
                "{input:?} is committed, and was never handled"
            );
        }
        Ok(())
    }

    /// Whether the application has finished the last record of each partition, or has passed it
    /// with a commit.
    fn have_ended(&self) -> bool {
        let (logs, inputs) = (self.logs.lock().unwrap(), self.all());
        let mut last_records = logs.iter().filter_map(|log| log.records.last());
        last_records.all(|id| inputs[*id].is_finished() || self.is_committed(&inputs[*id]))
    }

    /// For a run in which nothing gives a reason to repeat a record.
    pub(super) fn check_no_repeat(&self) -> Result<()> {
        match self.all().iter().find(|input| input.handled > 1) {
            Some(input) => bail!("{input:?} is repeated without a fault"),
            None => Ok(()),
        }
    }
}
