//! Processors handle records, some of which fail, while an operator skips others. Besides the rules
//! of [`inputs`](super::inputs), these hold for each input that was neither skipped nor deleted:
//!
//! - It has all its outputs, or it is bad and has a dead letter. With `give_up_when_full`, one that
//!   keeps failing may have one too.
//! - Its outputs follow those of the inputs that it must follow.
//! - No output appears more often than the handler has returned it. With exactly-once, each output
//!   or letter appears once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use consumer_app::health::ProblemKind;
use consumer_app::processor::{
    BoxError, Delivery, FullMetadata, Output, Permanent, Processor, ProcessorHandle,
};
use consumer_app::{OffsetReset, OwnedRecord};
use fastrand::Rng;
use tokio::sync::SetOnce;
use tokio::time::sleep;

use super::draw::{self, Rate, one_in, one_of};
use super::faults::{Event, Kind};
use super::inputs::{InputId, Inputs, Order, TOPIC};
use super::members::{Members, Process};
use super::outputs::{DEFAULT_TOPIC_LIMIT, Logged, OutputId, Outputs};
use super::states::RareState;
use super::steady_processor::GRACE;
use super::world::{Clock, GROUP, World};
use crate::matrix::traffic::id_of;
use crate::matrix::world::SECOND;

const LETTERS: &str = "letters";
/// For how long records keep failing after the last input. The health reports full metadata only
/// after 5 s.
const LONGEST_OUTAGE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Run,
    Transform,
    ExactlyOnce,
    ExactlyOnceInOrder,
}

impl Mode {
    const fn is_exactly_once(self) -> bool {
        matches!(self, Self::ExactlyOnce | Self::ExactlyOnceInOrder)
    }
}

/// `auto.offset.reset`, which must not affect a group that has offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reset {
    Earliest,
    Latest,
}

/// What the handler does with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Nature {
    Good,
    /// Its first attempt fails.
    Flaky,
    /// It fails until the dependency has recovered.
    Failing,
    /// Its call waits until the dependency has recovered.
    Hanging,
    /// It fails permanently.
    Poison,
}

#[derive(Debug)]
struct Plan {
    seed: u64,
    mode: Mode,
    order: Order,
    /// The outputs of each input.
    fan_out: usize,
    /// The nature of the part of the records that fails.
    trouble: Nature,
    troubled: Rate,
    longest_call: Duration,
    skips: Rate,
    gives_up_when_full: bool,
    reset: Reset,
    /// `None` stands for the defaults.
    tuning: Option<Tuning>,
}

#[derive(Debug)]
struct Tuning {
    concurrency: usize,
    commit_interval: Duration,
    drain_timeout: Duration,
    full_metadata: FullMetadata,
}

impl Plan {
    /// A takeover has most to lose if the previous owner leaves gaps. So most runs with takeovers
    /// draw until they have such a plan.
    fn draw(world: &World) -> Self {
        let must_be_risky = world.faults.plan.has_takeovers() && !one_in(4);
        loop {
            let plan = Self::draw_any(world);
            if plan.leaves_gaps() || !must_be_risky {
                return plan;
            }
        }
    }

    /// Whether a commit can list finished records after one that outlasts the drain.
    fn leaves_gaps(&self) -> bool {
        self.trouble == Nature::Failing
            && self.troubled != Rate::Never
            && self.order != Order::Partition
            && self.mode != Mode::ExactlyOnceInOrder
    }

    fn draw_any(world: &World) -> Self {
        let clock = world.clock;
        // After an unclean election, an offset can name two records, and a reset can repeat
        // outputs.
        let has_elections = (world.faults.plan).has(Kind::Event(Event::UncleanElection));
        Self {
            seed: fastrand::u64(..),
            mode: match one_in(2) && !has_elections {
                true => one_of([
                    Mode::ExactlyOnce,
                    Mode::ExactlyOnce,
                    Mode::ExactlyOnceInOrder,
                ]),
                false => one_of([Mode::Run, Mode::Transform, Mode::Transform, Mode::Transform]),
            },
            order: one_of([Order::Key, Order::Key, Order::Partition, Order::Unordered]),
            fan_out: draw::size(1..=4),
            trouble: one_of([
                Nature::Flaky,
                Nature::Failing,
                Nature::Failing,
                Nature::Hanging,
                Nature::Poison,
            ]),
            troubled: match one_in(3) {
                true => Rate::Never,
                false => Rate::OneIn(draw::size(2..=30)),
            },
            longest_call: draw::millis(1..=clock.choose(200, 5)),
            skips: match has_elections {
                true => Rate::Never,
                false => Rate::in_one_run_of(2, 2..=30),
            },
            gives_up_when_full: one_in(3),
            reset: match world.settings.are_minimal {
                true => Reset::Earliest,
                false => one_of([Reset::Earliest, Reset::Latest, Reset::Latest]),
            },
            tuning: world.settings.timeouts.is_some().then(|| Tuning {
                concurrency: draw::size(2..=200),
                commit_interval: draw::millis(clock.choose(50..=2_000, 5..=200)),
                drain_timeout: draw::millis(1..=clock.choose(15_000, 500)),
                full_metadata: one_of([FullMetadata::default(), FullMetadata::Wait]),
            }),
        }
    }

    fn nature_of(&self, id: InputId) -> Nature {
        let mut random = Rng::with_seed(self.seed.wrapping_add(id as u64));
        match self.troubled.occurs_in(&mut random) {
            true => self.trouble,
            false => Nature::Good,
        }
    }

    const fn outputs_of(&self, id: InputId) -> Range<OutputId> {
        match self.mode {
            Mode::Run => 0..0,
            _ => id * self.fan_out..(id + 1) * self.fan_out,
        }
    }
}

struct Run {
    world: Arc<World>,
    plan: Plan,
    inputs: Inputs,
    outputs: Outputs,
    /// Set once the dependency of the troubled records has recovered.
    recovery: SetOnce<()>,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let plan = Plan::draw(world);
    world.note(format_args!("{plan:?}"));
    let outputs = Outputs::create(world);
    world.create_topic(LETTERS, 1, DEFAULT_TOPIC_LIMIT);
    let run = Arc::new(Run {
        world: Arc::clone(world),
        inputs: Inputs::create_growing(world, outputs.count.div_ceil(plan.fan_out), plan.order),
        outputs,
        plan,
        recovery: SetOnce::new(),
    });
    // A new group would start at the log end, and rightly skip the first records.
    if run.plan.reset != Reset::Earliest {
        for partition in run.inputs.partitions() {
            world.broker.set_committed(GROUP, TOPIC, partition, 0)?;
        }
    }
    let own = Arc::clone(&run);
    let members = Members::start(world, 3, move |process| Arc::clone(&own).serve(process));
    let outage = async {
        let is_lasting = matches!(run.plan.trouble, Nature::Failing | Nature::Hanging);
        if is_lasting && run.plan.troubled != Rate::Never {
            // On the real clock, the inputs end so soon that no key would fail for long enough to
            // be given up early.
            if run.plan.gives_up_when_full && world.clock == Clock::Real {
                sleep(GRACE).await;
            }
            sleep(LONGEST_OUTAGE.mul_f64(fastrand::f64())).await;
        }
        world.note("the dependency has recovered");
        run.recovery.set(()).unwrap();
    };
    run.inputs.consume(members, outage).await?;
    world.transactions_ended().await;
    run.check_results()
}

fn mentions(letter: &OwnedRecord, text: &str) -> bool {
    let mut values = letter.headers().iter().filter_map(|header| header.value());
    values.any(|value| String::from_utf8_lossy(value).contains(text))
}

/// Counts a call whose future is dropped.
struct Call<'a> {
    world: &'a World,
    has_returned: bool,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if !self.has_returned {
            self.world.reach(RareState::CancelledCall);
        }
    }
}

impl Run {
    fn configure(&self, process: &Process) -> Processor {
        let (world, plan) = (&self.world, &self.plan);
        let builder = world.settings.member(process.wire.builder());
        let builder = match plan.reset {
            Reset::Earliest => builder,
            Reset::Latest => builder.auto_offset_reset(OffsetReset::Latest),
        };
        let mut processor = (world.settings.writer(builder).processor([TOPIC]))
            .order(plan.order.into())
            .retry_for(3_600 * SECOND)
            .max_commit_metadata(world.cluster.metadata_bytes)
            .dead_letter_topic(LETTERS);
        if let Some(tuning) = &plan.tuning {
            processor = processor
                .concurrency(tuning.concurrency)
                .commit_interval(tuning.commit_interval)
                .drain_timeout(tuning.drain_timeout)
                .retry_backoff(world.scale.time / 100, world.scale.time / 10)
                .on_full_commit_metadata(tuning.full_metadata);
        }
        if plan.gives_up_when_full {
            processor = processor.give_up_when_full();
        }
        if world.clock == Clock::Paused {
            processor = processor.local();
        }
        match plan.mode {
            Mode::Run | Mode::Transform => processor,
            Mode::ExactlyOnce => processor.exactly_once(),
            Mode::ExactlyOnceInOrder => processor.exactly_once_in_order(),
        }
    }

    async fn serve(self: Arc<Self>, process: Arc<Process>) -> Result<()> {
        let processor = self.configure(&process);
        let (handle, own) = (processor.handle(), Arc::clone(&process));
        let processor = processor.shutdown_on(async move { own.signalled().await });
        tokio::task::spawn_local(Arc::clone(&self).watch_health(handle.clone()));
        let run = Arc::clone(&self);
        let call = move |record| Arc::clone(&run).call(handle.clone(), record);
        let result = match self.plan.mode {
            Mode::Run => {
                let without_outputs = move |record| {
                    let call = call(record);
                    async move { call.await.map(drop) }
                };
                processor.run(without_outputs).await
            }
            _ => processor.run_transform(call).await,
        };
        // A shutdown returns the error of a last commit that the faults have prevented.
        if process.is_signalled() {
            (self.world).note(format_args!("the shutdown returns {result:?}"));
            return Ok(());
        }
        result?;
        bail!("the processor has stopped without a signal")
    }

    async fn watch_health(self: Arc<Self>, processor: ProcessorHandle) {
        let Some(consumer) = processor.consumer().await else {
            return;
        };
        while !self.recovery.initialized() {
            sleep(self.world.scale.time / 20).await;
            let mut problems = consumer.health().await.problems.into_iter();
            if problems.any(|problem| problem.kind == ProblemKind::CommitMetadataFull) {
                self.world.reach(RareState::FullMetadata);
            }
        }
    }

    async fn call(
        self: Arc<Self>,
        processor: ProcessorHandle,
        record: Delivery,
    ) -> Result<Vec<Output>, BoxError> {
        let identified =
            (self.inputs).identify(record.partition(), record.offset(), record.value());
        let id = match identified {
            Ok(id) => id,
            Err(breach) => {
                self.world.check(Err(breach));
                return std::future::pending().await;
            }
        };
        if self.plan.skips.occurs() {
            tokio::spawn(Arc::clone(&self).skip(processor, record.clone(), id));
        }
        let mut call = Call {
            world: &self.world,
            has_returned: false,
        };
        let result = self.work(id, record.attempt()).await;
        call.has_returned = true;
        result
    }

    async fn work(&self, id: InputId, attempt: u32) -> Result<Vec<Output>, BoxError> {
        if one_in(2) {
            sleep(self.plan.longest_call.mul_f64(fastrand::f64())).await;
        }
        match self.plan.nature_of(id) {
            Nature::Flaky if attempt == 1 => return Err("the first attempt fails".into()),
            Nature::Failing if !self.recovery.initialized() => {
                self.inputs.all()[id].is_expendable = self.plan.gives_up_when_full;
                return Err("the dependency is down".into());
            }
            Nature::Poison => {
                self.inputs.handled(id);
                return Err(Permanent::new("the record is bad").into());
            }
            Nature::Hanging => drop(self.recovery.wait().await),
            Nature::Good | Nature::Flaky | Nature::Failing => {}
        }
        self.inputs.handled(id);
        Ok(Vec::from_iter(
            self.plan.outputs_of(id).map(|id| self.outputs.get(id)),
        ))
    }

    /// The skip can meet the record in its call or in a backoff, and its outputs in a queue, in
    /// compression or in flight.
    async fn skip(self: Arc<Self>, processor: ProcessorHandle, record: Delivery, id: InputId) {
        let (partition, offset) = (record.topic_partition().clone(), record.offset());
        drop(record);
        let longest = 2 * (self.plan.longest_call + self.world.cluster.round_trip);
        sleep(longest.mul_f64(fastrand::f64())).await;
        let has_outputs = {
            let input = &mut self.inputs.all()[id];
            input.skips += 1;
            input.handled > 0 && self.plan.mode != Mode::Run
        };
        let result = processor.skip(&partition, offset).await;
        (self.world).note(format_args!("skip of {partition}@{offset}: {result:?}"));
        match result {
            Ok(()) if has_outputs => self.world.reach(RareState::WithdrawnOutputs),
            Ok(()) => {}
            Err(_) => self.inputs.all()[id].skips -= 1,
        }
    }

    fn check_results(&self) -> Result<()> {
        let logs = self.outputs.read_logs(&self.world)?;
        let mut copies = BTreeMap::<OutputId, u32>::new();
        for logged in logs.iter().flatten() {
            *copies.entry(logged.id).or_default() += 1;
        }
        for log in &logs {
            self.check_order(log, &copies)?;
        }
        let (mut letters, mut too_slow) = (BTreeMap::<InputId, u32>::new(), BTreeSet::new());
        let mut early = BTreeSet::new();
        for letter in self.world.broker.records(LETTERS)? {
            self.world.reach(RareState::DeadLetter);
            let id = id_of(letter.value().map(|value| &value[..]));
            *letters.entry(id).or_default() += 1;
            if mentions(&letter, "given up early") {
                self.world.reach(RareState::EarlyLetter);
                early.insert(id);
            }
            // An input fails if its outputs outlast the transaction's timeout three times. A busy
            // machine can cause that.
            if self.world.clock == Clock::Real && mentions(&letter, "transaction.timeout.ms") {
                too_slow.insert(id);
            }
        }
        for (id, input) in self.inputs.all().iter().enumerate() {
            let outputs = self.plan.outputs_of(id);
            let copies = Vec::from_iter(outputs.clone().map(|id| *copies.get(&id).unwrap_or(&0)));
            let letters = *letters.get(&id).unwrap_or(&0);
            let found = || {
                format!(
                    "{input:?} has {letters} letters, and its outputs {outputs:?} appear {copies:?} times"
                )
            };
            let is_bad = self.plan.nature_of(id) == Nature::Poison
                || input.is_expendable && early.contains(&id)
                || too_slow.contains(&id)
                || outputs.clone().any(|id| self.outputs.may_be_rejected(id));
            ensure!(
                letters == 0 || is_bad,
                "a good record is given up: {}",
                found()
            );
            let is_complete = input.handled > 0
                && self.plan.nature_of(id) != Nature::Poison
                && !copies.contains(&0);
            ensure!(
                is_complete
                    || letters > 0
                    || input.skips > 0
                    || input.is_truncated
                    || input.is_deleted,
                "a result is lost: {}",
                found()
            );
            ensure!(
                copies.iter().all(|count| *count <= input.handled),
                "a retry has repeated an output: {}",
                found()
            );
            if self.plan.mode.is_exactly_once() {
                let is_whole = copies.iter().all(|count| *count == copies[0]);
                ensure!(
                    is_whole && copies[0] + letters <= 1,
                    "the result is not exactly once: {}",
                    found()
                );
            }
        }
        Ok(())
    }

    /// Checks the order of a partition's outputs, apart from the repeated ones.
    fn check_order(&self, log: &[Logged], copies: &BTreeMap<OutputId, u32>) -> Result<()> {
        let (inputs, mut latest_of_lane) = (self.inputs.all(), BTreeMap::new());
        for logged in log {
            let id = logged.id / self.plan.fan_out;
            let input = &inputs[id];
            // The outputs of a record that was given up can be missing at first, and appear after a
            // redelivery.
            let is_given_up = input.skips > 0
                || input.is_truncated
                || input.is_deleted
                || input.is_expendable
                || (self.plan.outputs_of(id)).any(|id| self.outputs.may_be_rejected(id));
            if copies[&logged.id] > 1 || is_given_up {
                continue;
            }
            let latest = latest_of_lane.insert((input.partition, input.lane), logged.id);
            ensure!(
                latest < Some(logged.id),
                "{logged:?} of {input:?} follows the output {latest:?}"
            );
        }
        Ok(())
    }
}
