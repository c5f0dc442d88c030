//! The members of a share group: a processor or a poll loop, with a dependency that fails for some
//! records.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::processor::{BoxError, Delivery, Permanent, Processor, ProcessorHandle};
use consumer_app::share::AcknowledgeType;
use consumer_app::{ConsumerBuilder, Error, ShareConsumer};
use fastrand::Rng;
use tokio::sync::SetOnce;
use tokio::time::sleep;

use super::super::draw::{self, Rate, one_in};
use super::super::inputs::TOPIC;
use super::super::members::Process;
use super::super::states::RareState;
use super::super::world::{Clock, World};
use super::queue::{LETTERS, Outcome, Place};
use crate::matrix::world::SECOND;

const DEFAULT_CONCURRENCY: usize = 16;
const DEFAULT_DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
const DEFAULT_POLL_RECORDS: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Run,
    Batches {
        max_records: usize,
    },
    Sink {
        max_records: usize,
        max_wait: Duration,
    },
    /// It releases a record that fails, and rejects a bad one.
    ExplicitLoop,
    /// Its records never fail, because the next poll accepts them.
    ImplicitLoop,
}

/// What a processor does with a record that it gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    DeadLetters,
    Skip,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nature {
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

/// When an operator pauses a processor. The pauses end after the dependency's recovery.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pauses {
    Never,
    /// `longest` bounds each pause, and the time between two.
    Repeated {
        longest: Duration,
    },
    /// Once, as a last delivery arrives, so that a stop finds it waiting.
    AtLastDelivery,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) entry: Entry,
    pub(super) policy: Policy,
    /// The nature of the part of the records that fails.
    pub(super) trouble: Nature,
    pub(super) troubled: Rate,
    /// The longest time of a call, or of a loop's work on all records of a poll.
    pub(super) call_time: Duration,
    /// `None` stands for the default, also in the next field.
    pub(super) concurrency: Option<usize>,
    pub(super) drain_timeout: Option<Duration>,
    pub(super) pauses: Pauses,
    /// Whether the run's drawn limits for fetches apply.
    pub(super) has_fetch_limits: bool,
    /// `share.acquire.mode=batch_optimized`.
    pub(super) acquires_whole_batches: bool,
}

impl Plan {
    pub(super) fn has_lasting_trouble(&self) -> bool {
        matches!(self.trouble, Nature::Failing | Nature::Hanging) && self.troubled != Rate::Never
    }

    fn slots(&self) -> usize {
        self.concurrency.unwrap_or(DEFAULT_CONCURRENCY)
    }

    /// How many records a member works on at once.
    pub(super) fn records_at_once(&self) -> usize {
        match self.entry {
            Entry::Run => self.slots(),
            Entry::Batches { max_records } | Entry::Sink { max_records, .. } => max_records,
            Entry::ExplicitLoop | Entry::ImplicitLoop => DEFAULT_POLL_RECORDS,
        }
    }
}

pub(super) struct Application {
    world: Arc<World>,
    pub(super) plan: Plan,
    seed: u64,
    /// Set once the dependency of the troubled records has recovered.
    recovery: SetOnce<()>,
}

impl Application {
    pub(super) fn new(world: &Arc<World>, plan: Plan) -> Arc<Self> {
        Arc::new(Self {
            world: Arc::clone(world),
            plan,
            seed: fastrand::u64(..),
            recovery: SetOnce::new(),
        })
    }

    pub(super) fn recover(&self) {
        self.world.note("the dependency has recovered");
        self.recovery.set(()).unwrap();
    }

    pub(super) async fn serve(self: Arc<Self>, process: Arc<Process>) -> Result<()> {
        match self.plan.entry {
            Entry::Run | Entry::Batches { .. } | Entry::Sink { .. } => {
                self.run_processor(&process).await
            }
            Entry::ExplicitLoop | Entry::ImplicitLoop => self.poll_loop(&process).await,
        }
    }

    async fn run_processor(self: Arc<Self>, process: &Arc<Process>) -> Result<()> {
        let (world, plan) = (&self.world, &self.plan);
        let id = process.id;
        // Only the paused clock shows what a processor knew when it sent a request.
        if world.clock == Clock::Paused {
            world.last_deliveries.watch(id);
            if plan.entry == Entry::Run && !plan.acquires_whole_batches {
                world.slots.watch(id, plan.slots());
            }
        }
        let own = Arc::clone(process);
        let signal = async move { own.signalled().await };
        let processor = self.processor(process).shutdown_on(signal);
        let handle = processor.handle();
        let application = Arc::clone(&self);
        let own = Arc::clone(process);
        let call = move |records| Arc::clone(&application).call(Arc::clone(&own), records);
        let run = async {
            let result = match plan.entry {
                Entry::Run => processor.run(move |record| call(vec![record])).await,
                Entry::Batches { max_records } => processor.run_batches(max_records, call).await,
                Entry::Sink {
                    max_records,
                    max_wait,
                } => processor.run_sink(max_records, max_wait, call).await,
                Entry::ExplicitLoop | Entry::ImplicitLoop => {
                    unreachable!("a loop has no processor")
                }
            };
            ensure!(
                process.is_signalled(),
                "the processor returns {result:?} without a signal"
            );
            // A shutdown returns the error of an acknowledgement that the faults have prevented.
            world.note(format_args!("the shutdown returns {result:?}"));
            Ok(())
        };
        // A signal during a pause leaves the processor paused.
        let signal_time = async {
            process.unless_signalled(self.operate(id, &handle)).await;
            process.signalled().await;
            Ok(world.now())
        };
        let (signalled_at, ()) = tokio::try_join!(biased; signal_time, run)?;
        if plan.policy == Policy::Skip {
            world.queue.note_stop_without_letters(id);
        }
        let drain_timeout = plan.drain_timeout.unwrap_or(DEFAULT_DRAIN_TIMEOUT);
        (world.last_deliveries).check_stop(id, signalled_at + drain_timeout)
    }

    async fn operate(&self, process: usize, handle: &ProcessorHandle) {
        match self.plan.pauses {
            Pauses::Never => {}
            Pauses::Repeated { longest } => {
                let wait = || sleep(draw::millis(1..=longest.as_millis() as usize));
                while !self.recovery.initialized() {
                    wait().await;
                    self.pause_during(process, handle, wait()).await;
                }
            }
            Pauses::AtLastDelivery => {
                self.world.last_deliveries.next_arrival().await;
                self.pause_during(process, handle, self.recovery.wait())
                    .await;
            }
        }
    }

    /// A control fails only if the processor has ended, which its result reports.
    async fn pause_during(&self, process: usize, handle: &ProcessorHandle, time: impl Future) {
        (self.world).note(format_args!("process {process} is paused"));
        drop(handle.pause());
        time.await;
        (self.world).note(format_args!("process {process} is resumed"));
        drop(handle.resume());
    }

    fn builder(&self, process: &Process) -> ConsumerBuilder {
        let settings = &self.world.settings;
        let mut builder = settings.share_member(process.wire.builder());
        if self.plan.has_fetch_limits {
            builder = settings.fetch_limits(builder);
        }
        if self.plan.acquires_whole_batches {
            builder = builder.set("share.acquire.mode", "batch_optimized");
        }
        builder
    }

    fn processor(&self, process: &Process) -> Processor {
        let (world, plan) = (&self.world, &self.plan);
        let processor = self.builder(process).processor([TOPIC]).share_group();
        let mut processor = processor.retry_for(3_600 * SECOND);
        processor = match plan.policy {
            Policy::DeadLetters => processor.dead_letter_topic(LETTERS),
            Policy::Skip => processor.skip_failed(),
        };
        if let Some(concurrency) = plan.concurrency {
            processor = processor.concurrency(concurrency);
        }
        if let Some(drain_timeout) = plan.drain_timeout {
            processor = processor
                .drain_timeout(drain_timeout)
                .retry_backoff(world.scale.time / 100, world.scale.time / 10);
        }
        if world.clock == Clock::Paused {
            processor = processor.local();
        }
        processor
    }

    fn nature_of(&self, place: Place) -> Nature {
        let id = (place.partition as u64) << 32 | place.offset as u64;
        let mut random = Rng::with_seed(self.seed.wrapping_add(id));
        match self.plan.troubled.occurs_in(&mut random) {
            true => self.plan.trouble,
            false => Nature::Good,
        }
    }

    /// A call always takes time, so that [`slots`](super::slots) can tell what has waited for it.
    async fn work(&self) {
        let longest = self.plan.call_time.as_millis() as u64;
        sleep(Duration::from_millis(fastrand::u64(
            longest.div_ceil(2)..=longest,
        )))
        .await;
    }

    /// Returns the nature that makes this attempt fail.
    async fn use_dependency(&self, place: Place, attempt: u32) -> Result<(), Nature> {
        match self.nature_of(place) {
            Nature::Flaky if attempt == 1 => return Err(Nature::Flaky),
            Nature::Failing if !self.recovery.initialized() => return Err(Nature::Failing),
            Nature::Poison => return Err(Nature::Poison),
            Nature::Hanging => drop(self.recovery.wait().await),
            Nature::Good | Nature::Flaky | Nature::Failing => {}
        }
        Ok(())
    }

    async fn call(
        self: Arc<Self>,
        process: Arc<Process>,
        records: Vec<Delivery>,
    ) -> Result<(), BoxError> {
        let world = &self.world;
        let id = process.id;
        // A stop lifts the limit on a partition's share, so its waiting records start at once.
        let _slot = match process.is_signalled() {
            true => None,
            false => world.slots.start_call(world, id, place_of(&records[0])),
        };
        for record in &records {
            world.check(world.queue.check_delivery(place_of(record), record.key()));
            let is_last_delivery = world.last_deliveries.call_started(id, place_of(record));
            if is_last_delivery && process.is_signalled() {
                world.reach(RareState::LastDeliveryDuringStop);
            }
        }
        let result = self.handle(id, &records).await;
        for record in &records {
            world.last_deliveries.call_ended(id, place_of(record));
        }
        result
    }

    async fn handle(&self, process: usize, records: &[Delivery]) -> Result<(), BoxError> {
        let world = &self.world;
        self.work().await;
        for record in records {
            let place = place_of(record);
            match self.use_dependency(place, record.attempt()).await {
                Ok(()) => {}
                Err(Nature::Poison) => {
                    world.queue.note(world, process, place, Outcome::Refused);
                    return Err(Permanent::new("the record is bad").into());
                }
                Err(_) => return Err("the dependency is down".into()),
            }
        }
        for place in records.iter().map(place_of) {
            world.queue.note(world, process, place, Outcome::Finished);
        }
        Ok(())
    }

    /// The loop never cancels a poll, which would waste delivery attempts.
    async fn poll_loop(&self, process: &Process) -> Result<()> {
        let mut builder = self.builder(process);
        if self.plan.entry == Entry::ExplicitLoop {
            builder = builder.set("share.acknowledgement.mode", "explicit");
        }
        let mut consumer = match self.world.clock {
            Clock::Paused => builder.spawn_share_local()?,
            Clock::Real => builder.build_share().await?,
        };
        consumer.subscribe([TOPIC]).await?;
        let commits_each_poll = one_in(2);
        while !process.is_signalled() {
            self.poll_once(&mut consumer, process.id).await?;
            if commits_each_poll {
                drop(consumer.commit().await?);
            }
        }
        drop(consumer.commit().await?);
        let result = consumer.close(5 * SECOND).await;
        (self.world).note(format_args!("the close returns {result:?}"));
        Ok(())
    }

    async fn poll_once(&self, consumer: &mut ShareConsumer, process: usize) -> Result<()> {
        let world = &self.world;
        let records = match consumer.poll(world.scale.time / 20).await {
            Ok(records) => records,
            Err(error @ (Error::Share { .. } | Error::Unreachable { .. })) => {
                world.note(format_args!("a poll returns {error}"));
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        if !records.is_empty() {
            self.work().await;
        }
        for record in &records {
            let place = Place {
                partition: record.partition(),
                offset: record.offset(),
            };
            world.queue.check_delivery(place, record.key())?;
            if self.plan.entry == Entry::ImplicitLoop {
                world.queue.note(world, process, place, Outcome::Finished);
                continue;
            }
            let attempt = record.delivery_count().into();
            let (outcome, kind) = match self.use_dependency(place, attempt).await {
                Ok(()) => (Outcome::Finished, AcknowledgeType::Accept),
                Err(Nature::Poison) => (Outcome::Refused, AcknowledgeType::Reject),
                Err(_) => (Outcome::Released, AcknowledgeType::Release),
            };
            world.queue.note(world, process, place, outcome);
            consumer.acknowledge(&record, kind)?;
        }
        Ok(())
    }
}

fn place_of(record: &Delivery) -> Place {
    Place {
        partition: record.partition(),
        offset: record.offset(),
    }
}
