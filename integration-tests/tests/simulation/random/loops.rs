//! The members of a group read in plain loops, which seek back to the records that fail, while
//! other tasks seek, pause and commit. Besides the rules of [`inputs`](super::inputs), no error
//! needs an operator, and graceful rebalances repeat no record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use consumer_app::{
    Consumer, ConsumerHandle, Error, GroupError, Message, PartitionStream, Record, Records,
    TopicPartition,
};
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::draw::{self, Pace, Rate, one_in, one_of};
use super::faults::{Event, Kind};
use super::inputs::{InputId, Inputs, Order, TOPIC};
use super::members::{self, Members, Process};
use super::states::RareState;
use super::world::{Clock, World};
use crate::matrix::traffic::id_of;

const WORKERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Poll,
    /// It calls `commit` after each poll, and makes no automatic commits.
    PollAndCommit,
    PollAndStore,
    /// Its calls are often cancelled.
    Recv,
    /// It passes the messages to other tasks, which store their offsets.
    RecvAndStore,
    Streams,
    StreamsAndStore,
}

impl Style {
    fn draw(world: &World) -> Self {
        if world.settings.are_minimal {
            return one_of([Self::Poll, Self::Recv, Self::Streams]);
        }
        one_of([
            Self::Poll,
            Self::PollAndCommit,
            Self::PollAndStore,
            Self::Recv,
            Self::RecvAndStore,
            Self::RecvAndStore,
            Self::Streams,
            Self::StreamsAndStore,
        ])
    }

    const fn stores(self) -> bool {
        matches!(
            self,
            Self::PollAndStore | Self::RecvAndStore | Self::StreamsAndStore
        )
    }
}

/// The call with which a loop returns to a failed record.
#[derive(Clone, Copy, Debug)]
enum Retry {
    Seek,
    SeekWithEpoch,
}

#[derive(Debug)]
struct Plan {
    /// `None` lets each process draw its own.
    style: Option<Style>,
    work: Pace,
    /// How often a delivery fails, so that the loop seeks back to its record.
    failures: Rate,
    /// The longest time between a failure and its seek.
    longest_backoff: Duration,
    /// How often another task than the loop seeks, pauses or commits in the whole run.
    interventions: usize,
}

struct Run {
    world: Arc<World>,
    plan: Plan,
    inputs: Inputs,
    interventions: AtomicUsize,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let (count, faults) = (world.scale.draw_records(), &world.faults.plan);
    let plan = Plan {
        style: one_in(2).then(|| Style::draw(world)),
        work: Pace::draw(count, world.scale.time),
        failures: match one_in(3) {
            true => Rate::Never,
            // Each seek fetches records again, so a larger run must not have more of them.
            false => Rate::OneIn(2 + count / draw::size(2..=40)),
        },
        longest_backoff: draw::millis(1..=world.clock.choose(1_000, 20)),
        interventions: match one_in(2) {
            true => draw::size(world.clock.choose(3..=60, 30..=1_000)),
            false => 0,
        },
    };
    world.note(format_args!("{plan:?}"));
    let run = Arc::new(Run {
        world: Arc::clone(world),
        plan,
        inputs: Inputs::create_growing(world, count, Order::Partition),
        interventions: AtomicUsize::new(0),
    });
    let own = Arc::clone(&run);
    let members = Members::start(world, 3, move |process| Arc::clone(&own).serve(process));
    run.inputs.consume(members, async {}).await?;
    // On the real clock, a busy machine can cost a member its session. A `recv` releases the
    // revoked partitions, also while other tasks still have their messages.
    if world.clock == Clock::Paused
        && run.plan.style.is_some_and(|it| it != Style::RecvAndStore)
        && run.plan.interventions == 0
        && faults.has_only(&[Kind::Event(Event::Churn)])
    {
        run.inputs.check_no_repeat()?;
    }
    Ok(())
}

/// Ignores the errors after which the guide's loops continue.
pub(super) fn tolerate<T>(result: Result<T, Error>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.needs_operator() => Err(error.into()),
        Err(_) => Ok(None),
    }
}

impl Run {
    async fn serve(self: Arc<Self>, process: Arc<Process>) -> Result<()> {
        let world = &self.world;
        let style = self.plan.style.unwrap_or_else(|| Style::draw(world));
        world.note(format_args!("the process runs {style:?}"));
        let mut builder = world.settings.member(process.wire.builder());
        if style == Style::PollAndCommit {
            builder = builder.set("enable.auto.commit", "false");
        }
        if style.stores() {
            builder = builder.enable_auto_offset_store(false);
        }
        let mut consumer = members::start_consumer(world, builder).await?;
        consumer.subscribe([TOPIC]).await?;
        world.spawn(Arc::clone(&self).intervene(Arc::clone(&process), consumer.handle(), style));
        match style {
            Style::Poll | Style::PollAndCommit | Style::PollAndStore => {
                self.poll(&process, &mut consumer, style).await?;
            }
            Style::Recv => self.recv(&process, &mut consumer).await?,
            Style::RecvAndStore => self.distribute(&process, &mut consumer).await?,
            Style::Streams | Style::StreamsAndStore => {
                return self.split(&process, consumer, style).await;
            }
        }
        tolerate(consumer.close(self.close_timeout()).await).map(drop)
    }

    fn close_timeout(&self) -> Duration {
        self.world.settings.request_timeout() + 3 * self.world.scale.time
    }

    async fn handle(&self, partition: i32, offset: i64, value: Option<&[u8]>) -> Result<()> {
        let id = self.inputs.identify(partition, offset, value)?;
        self.plan.work.step().await;
        self.inputs.handled(id);
        Ok(())
    }

    async fn handle_record(&self, record: &Record<'_>) -> Result<()> {
        (self.handle(record.partition(), record.offset(), record.value())).await
    }

    async fn handle_message(&self, message: &Message) -> Result<()> {
        (self.handle(message.partition(), message.offset(), message.value())).await
    }

    async fn back_off(&self) {
        if one_in(2) {
            sleep(self.plan.longest_backoff.mul_f64(fastrand::f64())).await;
        }
    }

    /// Seeks back to a record that was delivered but not handled. Returns false if the seek fails.
    async fn seek_back(
        &self,
        consumer: &ConsumerHandle,
        id: InputId,
        retry: Retry,
    ) -> Result<bool> {
        let input = self.inputs.all()[id].clone();
        let offset = input.offset;
        let partition = TopicPartition::new(TOPIC, input.partition);
        let position = consumer.position(&partition);
        let result = match retry {
            Retry::Seek => consumer.seek(&partition, offset).await,
            Retry::SeekWithEpoch => {
                let epoch = input.leader_epoch;
                consumer.seek_with_epoch(&partition, offset, epoch).await
            }
        };
        self.world.note(format_args!(
            "retry of {partition}@{offset} from {position:?}: {result:?}"
        ));
        match result {
            Ok(()) => {}
            Err(Error::NoPosition(_) | Error::Closed) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        if input.is_truncated {
            self.world.reach(RareState::RetryOfRemovedRecord);
        }
        let (leader, _) = self.world.broker.leader(TOPIC, input.partition)?;
        if leader.is_none() {
            self.world.reach(RareState::RetryWithoutLeader);
        }
        Ok(true)
    }

    /// Seeks each partition of a poll to its first record after the `handled` ones, as the guide
    /// advises. Returns whether all seeks have succeeded.
    async fn retry_rest(
        &self,
        consumer: &ConsumerHandle,
        records: &Records,
        handled: usize,
        retry: Retry,
    ) -> Result<bool> {
        let mut partitions = BTreeSet::new();
        let mut have_succeeded = true;
        for record in records.iter().skip(handled) {
            let is_first = partitions.insert(record.partition());
            if is_first {
                let id = id_of(record.value());
                have_succeeded &= self.seek_back(consumer, id, retry).await?;
            }
        }
        Ok(have_succeeded)
    }

    /// Draws whether a message fails, and seeks back to it if so.
    async fn retries(&self, consumer: &ConsumerHandle, message: &Message) -> Result<bool> {
        if !self.plan.failures.occurs() {
            return Ok(false);
        }
        self.back_off().await;
        let id = id_of(message.value());
        self.seek_back(consumer, id, Retry::Seek).await?;
        Ok(true)
    }

    fn check_store(&self, result: Result<(), Error>) -> Result<()> {
        match result {
            Ok(()) | Err(Error::Closed) => {}
            Err(Error::Group(error)) if matches!(*error, GroupError::NotAssigned { .. }) => {
                self.world.reach(RareState::StoreAfterRevocation);
            }
            Err(Error::OffsetBeyondPosition { .. }) => self.world.reach(RareState::StoreAfterSeek),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    async fn poll(&self, process: &Process, consumer: &mut Consumer, style: Style) -> Result<()> {
        let wait = self.world.scale.time / 10;
        while let Some(polled) = process.unless_signalled(consumer.poll(wait)).await {
            let Some(records) = tolerate(polled)? else {
                continue;
            };
            for (handled, record) in records.iter().enumerate() {
                if self.plan.failures.occurs() {
                    self.back_off().await;
                    self.retry_rest(&consumer.handle(), &records, handled, Retry::Seek)
                        .await?;
                    break;
                }
                self.handle_record(&record).await?;
                if style == Style::PollAndStore {
                    self.check_store(consumer.store_offset(&record))?;
                }
            }
            if style == Style::PollAndCommit {
                tolerate(consumer.commit().await)?;
            }
        }
        Ok(())
    }

    async fn recv(&self, process: &Process, consumer: &mut Consumer) -> Result<()> {
        let longest_wait = self.world.scale.time.as_millis() as usize / 4;
        while !process.is_signalled() {
            let received = timeout(draw::millis(1..=longest_wait), consumer.recv()).await;
            if let Ok(received) = received
                && let Some(message) = tolerate(received)?
                && !self.retries(&consumer.handle(), &message).await?
            {
                self.handle_message(&message).await?;
            }
        }
        Ok(())
    }

    async fn distribute(
        self: &Arc<Self>,
        process: &Process,
        consumer: &mut Consumer,
    ) -> Result<()> {
        let (mut queues, mut workers) = (Vec::new(), Vec::new());
        for _ in 0..WORKERS {
            let (queue, messages) = mpsc::channel(draw::size(1..=200));
            queues.push(queue);
            let (run, consumer) = (Arc::clone(self), consumer.handle());
            workers.push(self.world.spawn(async move {
                run.world.check(run.work(messages, consumer).await);
            }));
        }
        while let Some(received) = process.unless_signalled(consumer.recv()).await {
            if let Some(message) = tolerate(received)?
                && !self.retries(&consumer.handle(), &message).await?
            {
                let queue = &queues[message.partition() as usize % WORKERS];
                queue.send(message).await?;
            }
        }
        drop(queues);
        try_join_all(workers).await?;
        Ok(())
    }

    async fn work(
        &self,
        mut messages: mpsc::Receiver<Message>,
        consumer: ConsumerHandle,
    ) -> Result<()> {
        while let Some(message) = messages.recv().await {
            self.handle_message(&message).await?;
            self.check_store(consumer.store_offset(&message))?;
        }
        Ok(())
    }

    async fn split(
        self: &Arc<Self>,
        process: &Process,
        consumer: Consumer,
        style: Style,
    ) -> Result<()> {
        let handle = consumer.handle();
        let close = async {
            process.signalled().await;
            tolerate(handle.close(self.close_timeout()).await)
        };
        let mut streams = consumer.into_partition_streams(2 * self.world.scale.time);
        let read = async {
            let mut latest = BTreeMap::<i32, Arc<AtomicBool>>::new();
            while let Some(stream) = streams.next().await {
                if let Some(stream) = tolerate(stream)? {
                    let partition = stream.topic_partition().partition();
                    let is_replaced = Arc::new(AtomicBool::new(false));
                    if let Some(former) = latest.insert(partition, Arc::clone(&is_replaced)) {
                        former.store(true, Ordering::Relaxed);
                    }
                    let run = Arc::clone(self);
                    let consumer = handle.clone();
                    (self.world).spawn(async move {
                        let result = run.read(stream, &consumer, style, &is_replaced).await;
                        run.world.check(result);
                    });
                }
            }
            Ok(())
        };
        tokio::try_join!(biased; close, read).map(drop)
    }

    async fn read(
        &self,
        mut stream: PartitionStream,
        consumer: &ConsumerHandle,
        style: Style,
        is_replaced: &AtomicBool,
    ) -> Result<()> {
        while let Some(records) = stream.next().await {
            for (handled, record) in records.iter().enumerate() {
                if self.plan.failures.occurs() {
                    self.back_off().await;
                    // In a later assignment, a plain seek to this record is a forward seek, which
                    // no client can validate. The guide requires the epoch there.
                    let retry = if is_replaced.load(Ordering::Relaxed) {
                        Retry::SeekWithEpoch
                    } else {
                        Retry::Seek
                    };
                    match self.retry_rest(consumer, &records, handled, retry).await? {
                        true => break,
                        // A request for the next item would mark this one as processed.
                        false => return Ok(()),
                    }
                }
                self.handle_record(&record).await?;
                if style == Style::StreamsAndStore {
                    self.check_store(self.store(&stream, consumer, &record))?;
                }
            }
        }
        Ok(())
    }

    fn store(
        &self,
        stream: &PartitionStream,
        consumer: &ConsumerHandle,
        record: &Record<'_>,
    ) -> Result<(), Error> {
        let faults = &self.world.faults.plan;
        let has_elections = faults.has(Kind::Event(Event::UncleanElection));
        // A retry leaves removed records unstored. The consumer cannot tell their offsets from
        // those of the new records, so it would commit only the divergence offset.
        if has_elections && self.plan.failures != Rate::Never {
            return consumer.store_offset(record);
        }
        stream.store_next_offset(record.offset() + 1)
    }

    /// Each call can fail for a partition that the member does not own, which the rules need not
    /// know.
    async fn intervene(
        self: Arc<Self>,
        process: Arc<Process>,
        consumer: ConsumerHandle,
        style: Style,
    ) {
        let (world, most) = (&self.world, self.plan.interventions);
        // This task chooses its target apart from the deliveries, so the consumer could not know
        // whether the offset belongs to a log that an election has replaced.
        let may_seek = !(world.faults.plan).has(Kind::Event(Event::UncleanElection));
        let longest_pause = 2 * world.scale.time.as_millis() as usize / most.max(1);
        let pause = || sleep(draw::millis(1..=longest_pause));
        while !process.is_signalled() && self.interventions.fetch_add(1, Ordering::Relaxed) < most {
            pause().await;
            // The target is a record, and never the offset after the last one. A seek stores
            // nothing, so the commit reaches the end only if that record is delivered and stored
            // again.
            let Some(input) = self.inputs.recently_handled() else {
                continue;
            };
            let partition = TopicPartition::new(TOPIC, input.partition);
            if may_seek && one_in(2) {
                let result = consumer.seek(&partition, input.offset).await;
                world.note(format_args!(
                    "seek to {partition}@{}: {result:?}",
                    input.offset
                ));
            }
            if one_in(4) {
                drop(consumer.pause([&partition]).await);
                pause().await;
                drop(consumer.resume([&partition]).await);
            }
            // With automatic stores, a commit would cover the records on which the loop is still
            // working.
            if style.stores() {
                drop(timeout(draw::millis(1..=longest_pause), consumer.commit()).await);
            }
        }
    }
}
