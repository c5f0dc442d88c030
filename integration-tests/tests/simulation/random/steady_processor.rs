//! A processor handles a steady load, before, during and long after an outage of its handler's
//! dependency. No record is bad. Besides the rules of [`inputs`](super::inputs), these hold:
//!
//! - Each record is handled, and none becomes a dead letter. With `give_up_when_full`, one that has
//!   failed may become one if the outage's first and last failed calls are at least 10 s apart.
//! - One maximum backoff after the last call of the outage, and after a few more calls for its
//!   batches to grow, the processor [has its rate again](super::recovery). This applies only on
//!   the paused clock.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use actix::{Actor, Context, Handler, ResponseFuture};
use anyhow::{Result, ensure};
use consumer_app::processor::{self, BoxError, Delivery, Processor, ProcessorError};
use futures_util::StreamExt;
use tokio::time::sleep;

use super::draw::{self, one_in, one_of};
use super::inputs::{InputId, Inputs, Order, TOPIC};
use super::members::{Members, Process};
use super::outage::Outage;
use super::outputs::DEFAULT_TOPIC_LIMIT;
use super::recovery::{Recovery, Timing};
use super::states::RareState;
use super::world::{Clock, World};
use crate::matrix::traffic::id_of;
use crate::matrix::world::SECOND;

const LETTERS: &str = "letters";
/// For how long `give_up_when_full` lets a key fail before it gives up one of its records.
pub(super) const GRACE: Duration = Duration::from_secs(10);
const DEFAULT_MAX_BACKOFF: Duration = Duration::from_secs(30);
const DEFAULT_METADATA_BYTES: usize = 4_096;
const DEFAULT_CONCURRENCY: usize = 16;
/// The processor could handle this many times the load, so that it catches up.
const HEADROOM: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    Run,
    Actor,
    Stream,
    Batches {
        max_records: usize,
    },
    Sink {
        max_records: usize,
        max_wait: Duration,
    },
}

/// What a call does if it needs a part of the dependency that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Symptom {
    Error,
    /// It returns [`processor::Outage`].
    ReportedOutage,
    Panic,
    /// It never returns. An actor or a stream has no `handler_timeout`, and applies its own.
    Hang,
}

/// Which part of the dependency a call needs.
#[derive(Clone, Copy, Debug)]
enum Routing {
    AnyReplica,
    ShardsOfKeys,
}

#[derive(Debug)]
struct Tuning {
    concurrency: usize,
    first_backoff: Duration,
    max_backoff: Duration,
}

#[derive(Debug)]
struct Plan {
    entry: Entry,
    order: Order,
    symptom: Symptom,
    routing: Routing,
    parts: usize,
    gives_up_when_full: bool,
    /// The time between two batches of inputs.
    interval: Duration,
    batch_records: usize,
    /// `None` stands for the defaults.
    tuning: Option<Tuning>,
}

impl Plan {
    /// Independent draws would rarely combine what an outage needs to do harm. So many of the runs
    /// with a short backoff or short commit metadata draw until they have such a plan.
    fn draw(world: &World) -> Self {
        let has_short_backoff = world.settings.timeouts.is_some();
        let has_short_metadata = world.cluster.metadata_bytes < DEFAULT_METADATA_BYTES;
        let is_wanted: fn(&Self) -> bool = if has_short_backoff && one_in(2) {
            Self::lets_needed_batches_hang
        } else if has_short_metadata && !one_in(3) {
            Self::may_give_up_beside_successes
        } else {
            |_| true
        };
        loop {
            let plan = Self::draw_any(world);
            if is_wanted(&plan) {
                return plan;
            }
        }
    }

    /// Whether large batches can hang, and calls of one record could not keep up afterwards.
    fn lets_needed_batches_hang(&self) -> bool {
        matches!(self.entry, Entry::Batches { .. })
            && self.symptom == Symptom::Hang
            && self.order != Order::Partition
            && !self.gives_up_when_full
            && 3 * self.slots() <= self.batch_records
    }

    /// Whether many records can fail while other calls succeed, which pays for last attempts.
    fn may_give_up_beside_successes(&self) -> bool {
        self.gives_up_when_full
            && self.symptom != Symptom::ReportedOutage
            && self.parts > 1
            && matches!(self.routing, Routing::ShardsOfKeys)
    }

    fn draw_any(world: &World) -> Self {
        let clock = world.clock;
        // A fetch may return only one batch, and a transaction in the inputs has four.
        let interval =
            draw::millis(clock.choose(300..=1_000, 50..=200)) + 8 * world.cluster.round_trip;
        let tuning = world.settings.timeouts.is_some().then(|| Tuning {
            concurrency: draw::size(1..=64),
            first_backoff: draw::millis(clock.choose(50..=500, 5..=50)),
            max_backoff: draw::millis(clock.choose(500..=5_000, 50..=200)),
        });
        // The load must outlast the maximum backoff, so a long one makes each record per second
        // expensive.
        let affordable = world.scale.records.min(2_000) / 16;
        let per_second = match tuning {
            Some(_) => draw::size(8..=affordable),
            None => draw::size(3..=affordable / 2),
        };
        let batch_records = (interval * per_second as u32).as_secs().max(1) as usize;
        let max_records = draw::size(HEADROOM * batch_records..=500.max(HEADROOM * batch_records));
        let batches = Entry::Batches { max_records };
        let sink = Entry::Sink {
            max_records,
            max_wait: draw::millis(1..=clock.choose(1_000, 50)),
        };
        let entry = one_of([
            Entry::Run,
            Entry::Run,
            Entry::Actor,
            Entry::Stream,
            batches,
            batches,
            sink,
        ]);
        let any = one_of([
            Symptom::Error,
            Symptom::ReportedOutage,
            Symptom::Panic,
            Symptom::Hang,
        ]);
        Self {
            entry,
            order: one_of([Order::Key, Order::Key, Order::Partition, Order::Unordered]),
            symptom: one_of([Symptom::Error, any]),
            routing: one_of([Routing::AnyReplica, Routing::ShardsOfKeys]),
            parts: one_of([1, 2, 2, 3, 3, 4]),
            gives_up_when_full: !one_in(6),
            interval,
            batch_records,
            tuning,
        }
    }

    fn slots(&self) -> usize {
        match (&self.tuning, self.entry) {
            (Some(tuning), _) => tuning.concurrency,
            (None, Entry::Sink { .. }) => 1,
            (None, _) => DEFAULT_CONCURRENCY,
        }
    }

    fn max_backoff(&self) -> Duration {
        let tuning = self.tuning.as_ref();
        tuning.map_or(DEFAULT_MAX_BACKOFF, |tuning| tuning.max_backoff)
    }

    /// The most records of a call.
    const fn max_records(&self) -> usize {
        match self.entry {
            Entry::Batches { max_records } | Entry::Sink { max_records, .. } => max_records,
            Entry::Run | Entry::Actor | Entry::Stream => 1,
        }
    }

    /// Draws how long a call takes, whatever its size. The load then keeps its [`HEADROOM`].
    fn draw_call_time(&self, world: &World, inputs: &Inputs) -> Duration {
        let parallel = match self.entry {
            Entry::Batches { .. } | Entry::Sink { .. } => 1,
            // A few keys are never busy evenly.
            Entry::Run | Entry::Actor | Entry::Stream => {
                self.slots().min(inputs.lanes().div_ceil(4))
            }
        };
        let mut records = parallel * self.max_records();
        // A batch has the records of one partition, so the memory limits it during a backlog.
        if let Entry::Batches { .. } = self.entry {
            records = records.min(inputs.held_per_partition());
        }
        // A partition then admits only as many records as its commit could list.
        if self.gives_up_when_full {
            records = records.min((world.cluster.metadata_bytes - 40) / 12);
        }
        let longest = self
            .interval
            .mul_f64(records as f64 / (HEADROOM * self.batch_records) as f64);
        let longest = longest.min(self.interval).as_millis() as usize;
        // Only slow calls make small batches too slow for the load, so they get most of the runs.
        match longest {
            0 => Duration::ZERO,
            _ if one_in(4) => draw::millis(1..=longest),
            _ => draw::millis(longest.div_ceil(2)..=longest),
        }
    }
}

struct Run {
    world: Arc<World>,
    plan: Plan,
    inputs: Inputs,
    call_time: Duration,
    timeout: Duration,
    /// Set when the load begins.
    outage: OnceLock<Outage>,
    /// From the end of the first failed call to that of the last.
    failures: Mutex<Option<Range<Duration>>>,
    /// By [`InputId`].
    timings: Mutex<Vec<Timing>>,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let plan = Plan::draw(world);
    let inputs = Inputs::create(world, world.scale.records, plan.order);
    world.create_topic(LETTERS, 1, DEFAULT_TOPIC_LIMIT);
    let call_time = plan.draw_call_time(world, &inputs);
    let timeout = 2 * call_time + draw::millis(world.clock.choose(200..=5_000, 200..=500));
    world.note(format_args!(
        "{plan:?}, calls of {call_time:?}, a timeout of {timeout:?}"
    ));
    let run = Arc::new(Run {
        world: Arc::clone(world),
        plan,
        inputs,
        call_time,
        timeout,
        outage: OnceLock::new(),
        failures: Mutex::default(),
        timings: Mutex::default(),
    });
    let own = Arc::clone(&run);
    let members = Members::start(world, 1, move |process| Arc::clone(&own).serve(process));
    let feed = async { world.check(run.feed().await) };
    run.inputs.consume_from(members, feed).await?;
    run.check_letters()
}

/// Notes the end of a failed call, whether that returns, panics or is dropped at its timeout.
struct FailingCall<'a>(&'a Run);

impl Drop for FailingCall<'_> {
    fn drop(&mut self) {
        let mut failures = self.0.failures.lock().unwrap();
        let now = self.0.world.now();
        failures.get_or_insert(now..now).end = now;
    }
}

struct Worker(Arc<Run>);

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Handler<Delivery> for Worker {
    type Result = ResponseFuture<Result<(), BoxError>>;

    fn handle(&mut self, record: Delivery, _: &mut Context<Self>) -> Self::Result {
        Box::pin(Arc::clone(&self.0).call(vec![record]))
    }
}

impl Run {
    /// Offers the load until long after the outage, and checks the rate.
    async fn feed(&self) -> Result<()> {
        let world = &self.world;
        self.offer(1);
        world.note("waiting for the first record");
        world.until(|| self.inputs.all()[0].handled > 0).await;

        let outage = self.outage.get_or_init(|| self.draw_outage());
        let recovery = self.recovery_after(outage.end());
        let end = world.clock.choose(recovery.earliest_end(), outage.end());
        let end = end + self.plan.interval * draw::size(1..=10) as u32;
        world.note(format_args!("{outage:?}, {recovery:?}, until {end:?}"));
        let mut next = world.now();
        while next < end {
            self.offer(self.plan.batch_records);
            next += self.plan.interval;
            world.sleep_until(next).await;
        }
        if world.clock == Clock::Real {
            return Ok(());
        }
        sleep(recovery.latency).await;
        recovery.check(&self.timings.lock().unwrap(), end)
    }

    fn offer(&self, count: usize) {
        let timing = Timing {
            offered: self.world.now(),
            finished: None,
        };
        self.timings.lock().unwrap().extend(vec![timing; count]);
        self.inputs
            .append(self.world.any_partition_of(TOPIC), count);
        self.world.progress();
    }

    /// With `give_up_when_full`, most outages are shorter than the [`GRACE`].
    fn draw_outage(&self) -> Outage {
        let millis = match self.world.clock {
            Clock::Real => 50..=1_500,
            Clock::Paused if self.plan.gives_up_when_full && !one_in(5) => 6_000..=10_000,
            Clock::Paused => 8_000..=30_000,
        };
        let start = self.world.now() + self.plan.interval;
        let parts = self.plan.parts;
        let failing = one_of([fastrand::usize(1..=parts), parts]);
        Outage::draw(parts, failing, start..start + draw::millis(millis))
    }

    fn recovery_after(&self, outage_end: Duration) -> Recovery {
        let plan = &self.plan;
        // In this time, each partition can have a call, even with half of the slots.
        let turns = self
            .inputs
            .partitions()
            .len()
            .div_ceil(plan.slots().div_ceil(2));
        let round = self.call_time * turns as u32;
        // Each partition's failed records need a few calls to rejoin full batches, and a sink also
        // doubles its size after each write.
        let search = 5 * round;
        let (max_wait, growth) = match plan.entry {
            Entry::Sink {
                max_records,
                max_wait,
            } => (max_wait, search + max_records.ilog2() * self.call_time),
            // One slot cannot be halved, so new records take about every second call instead.
            Entry::Batches { .. } if plan.slots() == 1 => (Duration::ZERO, 2 * search),
            Entry::Batches { .. } => (Duration::ZERO, search),
            Entry::Run | Entry::Actor | Entry::Stream => (Duration::ZERO, Duration::ZERO),
        };
        let last_call = match plan.symptom {
            Symptom::Hang => self.timeout,
            Symptom::Error | Symptom::ReportedOutage | Symptom::Panic => self.call_time,
        };
        let latency = plan.interval + max_wait + 2 * self.call_time;
        Recovery {
            due: outage_end + last_call + plan.max_backoff() + growth + latency,
            latency,
        }
    }

    fn configure(&self, process: &Process) -> Processor {
        let (world, plan) = (&self.world, &self.plan);
        let mut builder = world.settings.member(process.wire.builder());
        // Empty fetches would take most of the CPU time of a run with the default backoff.
        if plan.tuning.is_none() {
            builder = builder.set("fetch.max.wait.ms", "5000");
        }
        let mut processor = builder
            .processor([TOPIC])
            .order(plan.order.into())
            .retry_for(3_600 * SECOND)
            .max_commit_metadata(world.cluster.metadata_bytes)
            .dead_letter_topic(LETTERS);
        if let Some(tuning) = &plan.tuning {
            processor = processor
                .concurrency(tuning.concurrency)
                .retry_backoff(tuning.first_backoff, tuning.max_backoff);
        }
        if self.has_handler_timeout() {
            processor = processor.handler_timeout(self.timeout);
        }
        if plan.gives_up_when_full {
            processor = processor.give_up_when_full();
        }
        if world.clock == Clock::Paused {
            processor = processor.local();
        }
        processor
    }

    fn has_handler_timeout(&self) -> bool {
        self.plan.symptom == Symptom::Hang
            && !matches!(self.plan.entry, Entry::Actor | Entry::Stream)
    }

    async fn serve(self: Arc<Self>, process: Arc<Process>) -> Result<()> {
        let own = Arc::clone(&process);
        let signal = async move { own.signalled().await };
        let processor = self.configure(&process).shutdown_on(signal);
        let run = Arc::clone(&self);
        let call = move |records| Arc::clone(&run).call(records);
        match self.plan.entry {
            Entry::Run => processor.run(move |record| call(vec![record])).await?,
            Entry::Actor => {
                processor
                    .run_actor(Worker(self).start().recipient())
                    .await?
            }
            Entry::Stream => self.serve_stream(processor).await?,
            Entry::Batches { max_records } => processor.run_batches(max_records, call).await?,
            Entry::Sink {
                max_records,
                max_wait,
            } => processor.run_sink(max_records, max_wait, call).await?,
        }
        ensure!(
            process.is_signalled(),
            "the processor has stopped without a signal"
        );
        Ok(())
    }

    async fn serve_stream(
        self: Arc<Self>,
        processor: Processor<impl Future + Send + 'static>,
    ) -> Result<(), ProcessorError> {
        let mut deliveries = processor.stream().await?;
        while let Some(delivery) = deliveries.next().await {
            let delivery = delivery?;
            let call = Arc::clone(&self).call(vec![Delivery::clone(&delivery)]);
            self.world.spawn(async move {
                match call.await {
                    Ok(()) => delivery.ack(),
                    Err(error) => delivery.fail(error),
                }
            });
        }
        Ok(())
    }

    async fn call(self: Arc<Self>, records: Vec<Delivery>) -> Result<(), BoxError> {
        tracing::debug!(
            at = ?self.world.now(),
            partition = records[0].partition(),
            offset = records[0].offset(),
            attempt = records[0].attempt(),
            records = records.len(),
            "call"
        );
        if self.meets_outage(&records) {
            return Err(self.fail(&records).await);
        }
        if !self.call_time.is_zero() {
            sleep(self.call_time).await;
        }
        for record in &records {
            self.world.check(self.finish(record));
        }
        Ok(())
    }

    fn meets_outage(&self, records: &[Delivery]) -> bool {
        let Some(outage) = self.outage.get() else {
            return false;
        };
        let is_down = |part| {
            outage
                .downtime(part)
                .is_some_and(|it| it.contains(&self.world.now()))
        };
        let shard = |record: &Delivery| {
            usize::from(*record.key().unwrap().last().unwrap()) % self.plan.parts
        };
        match self.plan.routing {
            Routing::AnyReplica => is_down(fastrand::usize(..self.plan.parts)),
            Routing::ShardsOfKeys => records.iter().map(shard).any(is_down),
        }
    }

    async fn fail(&self, records: &[Delivery]) -> BoxError {
        const MESSAGE: &str = "the dependency is down";
        let _call = FailingCall(self);
        for record in records {
            self.inputs.all()[id_of(record.value())].is_expendable = self.plan.gives_up_when_full;
        }
        let time = match self.plan.symptom {
            Symptom::Hang if self.has_handler_timeout() => {
                self.world.reach(RareState::CancelledCall);
                return std::future::pending().await;
            }
            Symptom::Hang => self.timeout,
            _ => self.call_time.mul_f64(fastrand::f64()),
        };
        sleep(time).await;
        match self.plan.symptom {
            Symptom::Error | Symptom::Hang => MESSAGE.into(),
            Symptom::ReportedOutage => processor::Outage::new(MESSAGE).into(),
            Symptom::Panic => {
                self.world.reach(RareState::PanickedCall);
                // This panic skips the hook, which would fail the run.
                std::panic::resume_unwind(Box::new(MESSAGE))
            }
        }
    }

    fn finish(&self, record: &Delivery) -> Result<()> {
        let id = self
            .inputs
            .identify(record.partition(), record.offset(), record.value())?;
        self.inputs.handled(id);
        self.timings.lock().unwrap()[id]
            .finished
            .get_or_insert(self.world.now());
        Ok(())
    }

    fn check_letters(&self) -> Result<()> {
        let failures = self.failures.lock().unwrap().clone().unwrap_or_default();
        let is_short = failures.end - failures.start < GRACE;
        if is_short && !failures.is_empty() && self.plan.gives_up_when_full {
            self.world.reach(RareState::OutageWithinGrace);
        }
        let mut letters = BTreeSet::<InputId>::new();
        for letter in self.world.broker.records(LETTERS)? {
            self.world.reach(RareState::EarlyLetter);
            letters.insert(id_of(letter.value().map(|value| &value[..])));
        }
        for (id, input) in self.inputs.all().iter().enumerate() {
            if !letters.contains(&id) {
                ensure!(input.handled > 0, "a record is lost: {input:?}");
                continue;
            }
            ensure!(
                input.is_expendable && !is_short,
                "{} good records are given up, after calls have failed in {failures:?}; the first is {input:?}",
                letters.len()
            );
        }
        Ok(())
    }
}
