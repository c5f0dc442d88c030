//! Busy executors send a steady load through one producer, before, during and long after some
//! trouble: brokers are silent, or leaders move away and back. Besides the rules of
//! [`sends`](super::sends), these hold:
//!
//! - A record with a receipt is in the log, and a record fails only when its time is over.
//! - One maximum backoff after the trouble, the producer [has its rate again](super::recovery).
//! - While a leader responds and memory is free, the writes of records without a key never pause
//!   for a second. After all brokers were silent, that holds once a lookup has had the time to try
//!   each one that still is.
//!
//! The last two apply only on the paused clock.

use std::iter::{repeat, repeat_n};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::producer::Producer;
use futures_util::future::{join_all, try_join_all};
use test_broker::{ApiKey, Fault, ResponseError};
use tokio::time::sleep;

use super::draw::{self, one_in};
use super::executor::Executor;
use super::members;
use super::outage::Outage;
use super::outputs::{OutputId, Outputs};
use super::producer::{has_run_out_of_time, write_to_each_partition};
use super::recovery::{Recovery, Timing};
use super::sends::{Send, Sends};
use super::states::RareState;
use super::wire::Wire;
use super::world::{Clock, World};
use crate::matrix::world::SECOND;

/// `retry.backoff.max.ms` and `reconnect.backoff.max.ms`, with their jitter.
const MAX_BACKOFF: Duration = Duration::from_millis(1_200);
/// The memory that a record takes besides its value, if it shares its batch with a few others.
const MEMORY_OVERHEAD: usize = 700;
/// The memory that is granted to a waiting sender besides its value. It suffices for a new batch.
const GRANT_OVERHEAD: usize = 2_000;
/// The room that a new batch may keep for further records.
const FIRST_BUFFER: usize = 1_024;
/// The buffer that a batch takes once its first is full.
const SECOND_BUFFER: usize = 4_096;
/// An upper bound of what a record adds to its value in a request, in a batch of its own.
const REQUEST_OVERHEAD: usize = 150;

/// Independent draws would rarely combine what a shortage or a partial outage needs to do harm. So
/// those are kinds of their own, with narrower loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// Any brokers are silent, under any load.
    Silence,
    /// All brokers are silent until the memory is full, and several records arrive while a woken
    /// task waits for its executor.
    Shortage,
    /// Some brokers are silent, and several records without a key arrive before a response is
    /// overdue.
    PartialSilence,
    /// Leaders move away and back, while the errors of other partitions cause lookups.
    LeaderMoves,
}

impl Trouble {
    fn draw(world: &World) -> Self {
        let can_fill_memory = world.settings.memory_bytes() <= 2 * world.scale.bytes;
        if can_fill_memory && !one_in(3) {
            return Self::Shortage;
        }
        if world.cluster.nodes == 1 {
            return Self::Silence;
        }
        match fastrand::usize(..6) {
            0 => Self::Silence,
            1 => Self::LeaderMoves,
            _ => Self::PartialSilence,
        }
    }
}

/// The records come in bursts, so that some follow each other closely even at a low rate, which is
/// cheap to simulate.
#[derive(Debug)]
struct Load {
    /// The time from the start of a burst to that of the next.
    interval: Duration,
    burst_records: usize,
    /// The time between two records of a burst.
    gap: Duration,
    value_bytes: usize,
    executors: usize,
    /// For how long an executor does other work before it polls a woken task.
    other_work: Duration,
    /// That of the most distant broker.
    round_trip: Duration,
}

impl Load {
    /// Takes any load if the limits allow none that suits the trouble.
    fn draw(world: &World, trouble: Trouble, round_trip: Duration) -> Self {
        let mut attempts = repeat_n(trouble, 100).chain(repeat(Trouble::Silence));
        let load = attempts.find_map(|trouble| Self::try_draw(world, trouble, round_trip));
        load.unwrap()
    }

    /// Returns `None` if the load is too expensive, or leaves the producer no room to catch up.
    fn try_draw(world: &World, trouble: Trouble, round_trip: Duration) -> Option<Self> {
        let other_work = match trouble {
            Trouble::Shortage => draw::millis(world.clock.choose(30..=100, 1..=20)),
            _ if one_in(4) => draw::millis(world.clock.choose(1..=200, 1..=20)),
            _ => Duration::ZERO,
        };
        let burst_records = match trouble {
            Trouble::PartialSilence => draw::size(5..=10),
            _ => draw::size(1..=8),
        };
        let gap = round_trip.mul_f64(fastrand::f64()) + Duration::from_millis(1);
        let interval = match trouble {
            Trouble::Shortage => other_work * burst_records as u32 / fastrand::u32(3..=8),
            _ => draw::millis(world.clock.choose(4..=700, 1..=100)),
        };
        let mut load = Self {
            interval,
            burst_records,
            gap: gap.min(interval / burst_records as u32),
            value_bytes: 0,
            executors: draw::size(1..=16),
            other_work,
            round_trip,
        };
        // The records of a busy executor share their requests, so they cost less.
        let seconds = match trouble {
            Trouble::Shortage => world.clock.choose(8, 2),
            _ => world.clock.choose(16, 2),
        };
        if load.records_in(seconds * SECOND) > affordable_records(world) {
            return None;
        }
        let largest = load.largest_value(world)?;
        let filling_time = world.clock.choose(3 * SECOND, SECOND / 2);
        let smallest = match trouble {
            Trouble::Shortage => world.settings.memory_bytes() / load.records_in(filling_time),
            _ => 0,
        };
        if smallest >= largest {
            return None;
        }
        load.value_bytes = draw::size(smallest + 1..=largest);
        let has_room = load.has_room_for_grants(world)
            && load.has_room_for_bursts(world)
            && load.has_room_for_batches(world);
        has_room.then_some(load)
    }

    /// Whether a partition's half of the memory holds a batch in flight and an open one, if the
    /// load needs batches of several records.
    fn has_room_for_batches(&self, world: &World) -> bool {
        let joins_lingering_batch = self.interval <= world.settings.linger();
        if !joins_lingering_batch && self.records_in(self.round_trip) <= 2 {
            return true;
        }
        let batch = 2 * self.value_bytes + GRANT_OVERHEAD + SECOND_BUFFER;
        4 * batch <= world.settings.memory_bytes()
    }

    /// Whether each record of a burst could open a batch, if the load needs that.
    fn has_room_for_bursts(&self, world: &World) -> bool {
        let may_wait = !world.settings.max_block().is_zero();
        // A busy executor sends several records at once, and so does a burst within the linger.
        let shares_batches = !self.other_work.is_zero() || self.gap < world.settings.linger();
        if self.burst_records == 1 || (may_wait && shares_batches) {
            return true;
        }
        let held = self.records_in(self.usual_latency(world));
        let bytes = held * (self.value_bytes + GRANT_OVERHEAD + FIRST_BUFFER);
        2 * bytes <= world.settings.memory_bytes()
    }

    /// Whether the memory has grants for more senders than arrive while one waits for its executor.
    /// A line of senders could otherwise never shrink.
    fn has_room_for_grants(&self, world: &World) -> bool {
        let bytes = self.records_in(self.other_work) * (self.value_bytes + GRANT_OVERHEAD);
        // A line may use half of the memory.
        self.other_work.is_zero() || 3 * bytes <= world.settings.memory_bytes()
    }

    /// The most records that the load offers in this time.
    fn records_in(&self, time: Duration) -> usize {
        let bursts = time.div_duration_f64(self.interval) as usize + 1;
        bursts * self.burst_records
    }

    /// Returns `None` if the producer could not keep up even with the smallest records.
    fn largest_value(&self, world: &World) -> Option<usize> {
        let settings = &world.settings;
        let held = self.records_in(self.usual_latency(world));
        if settings.held_records().is_some_and(|most| most < 2 * held) {
            return None;
        }
        // One partition may use half of the memory.
        let by_memory = (settings.memory_bytes() / (4 * held)).checked_sub(MEMORY_OVERHEAD)?;
        let batch_bytes = settings.batch_bytes().min(settings.request_bytes());
        let by_batch = batch_bytes / (2 * self.records_in(self.round_trip));
        let bytes_per_second = world.cluster.bytes_per_second.unwrap_or(usize::MAX);
        let by_link = bytes_per_second / (4 * self.records_in(SECOND));
        let by_cost = world.scale.bytes / 50;
        let in_request = by_batch.min(by_link).checked_sub(REQUEST_OVERHEAD)?;
        let largest = by_memory.min(in_request).min(by_cost).min(40_000);
        (largest > 0).then_some(largest)
    }

    /// A record waits for its executor, for its batch, and for the request before its own.
    fn usual_latency(&self, world: &World) -> Duration {
        self.other_work + world.settings.linger() + 2 * self.round_trip
    }
}

struct Run {
    world: Arc<World>,
    load: Load,
    outputs: Outputs,
    sends: Sends,
    executors: Vec<Executor>,
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let trouble = Trouble::draw(world);
    let round_trip = match trouble {
        Trouble::LeaderMoves => world.draw_distances(300),
        // Records for a near broker wait for its response, instead of a request of their own.
        Trouble::PartialSilence if !one_in(3) => world.draw_distances(4),
        _ => world.cluster.round_trip,
    };
    let load = Load::draw(world, trouble, round_trip);
    world.note(format_args!("{trouble:?}, {load:?}"));
    let is_keyless = trouble == Trouble::PartialSilence || !one_in(3);
    let most_partitions = 2 * world.scale.partitions;
    let partitions = match trouble {
        Trouble::PartialSilence => draw::size(3..=most_partitions),
        _ => draw::size(1..=most_partitions),
    };
    let executors = (0..load.executors).map(|_| Executor::new(load.other_work));
    let run = Arc::new(Run {
        world: Arc::clone(world),
        outputs: Outputs::create_equal(world, load.value_bytes, partitions, is_keyless),
        sends: Sends::default(),
        executors: executors.collect(),
        load,
    });
    let builder = world.settings.producer(Wire::new(world, 0).builder());
    let producer = members::start_producer(world, builder).await?;
    write_to_each_partition(world, &run.outputs, &producer).await?;
    // The timers of the first lookups wake the producer, as nothing does in a long-running service.
    sleep(world.clock.choose(2, 0) * SECOND).await;

    let period = run.draw_period();
    let outage = draw_outage(world, trouble, period.clone());
    let recovery = run.recovery_after(outage.as_ref().map_or(period.end, Outage::end));
    let end = (world.clock).choose(recovery.earliest_end(), period.end) + run.draw_time();
    world.note(format_args!("{outage:?}, {recovery:?}, until {end:?}"));
    let disturb = async {
        match &outage {
            Some(outage) => silence_brokers(world, outage).await,
            None => move_leaders(world, period).await,
        }
    };
    let (offers, ()) = tokio::join!(biased; run.offer_until(&producer, end), disturb);
    let offers = offers?;

    run.check_results()?;
    if world.clock == Clock::Real {
        return Ok(());
    }
    if let Some(outage) = &outage
        && is_keyless
    {
        run.check_pauses(outage)?;
    }
    recovery.check(&run.timings(&offers), end)
}

/// Nearly each record has a request of its own, which makes it more expensive than in other runs.
fn affordable_records(world: &World) -> usize {
    world.scale.records.min(4_000)
}

fn draw_outage(world: &World, trouble: Trouble, period: Range<Duration>) -> Option<Outage> {
    let nodes = world.cluster.nodes as usize;
    let silent = match trouble {
        Trouble::Silence => fastrand::usize(1..=nodes),
        Trouble::Shortage => nodes,
        Trouble::PartialSilence => fastrand::usize(1..nodes),
        Trouble::LeaderMoves => return None,
    };
    Some(Outage::draw(nodes, silent, period))
}

async fn silence_brokers(world: &World, outage: &Outage) {
    let silence = async |node: i32| {
        let Some(downtime) = outage.downtime(node as usize - 1) else {
            return;
        };
        world.sleep_until(downtime.start).await;
        world.note(format_args!("broker {node} is silent"));
        world.broker.freeze_node(node).unwrap();
        world.sleep_until(downtime.end).await;
        world.note(format_args!("broker {node} responds again"));
        world.broker.unfreeze_node(node).unwrap();
    };
    join_all((1..=world.cluster.nodes).map(silence)).await;
}

async fn move_leaders(world: &World, period: Range<Duration>) {
    let broker = &world.broker;
    let pause = || {
        let time = Duration::from_millis(fastrand::u64(5..400));
        world.sleep_until(period.end.min(world.now() + time))
    };
    world.sleep_until(period.start).await;
    while world.now() < period.end {
        let (topic, partition) = world.any_partition();
        let former = world.leader(&topic, partition);
        let other = former % world.cluster.nodes + 1;
        world.note(format_args!("{topic}-{partition} moves to {other}"));
        broker.move_leader(&topic, partition, other).unwrap();
        let error = Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce);
        let failing = world.any_partition_of(&topic);
        broker.inject(error.partition(&topic, failing).times(2));
        pause().await;
        world.note(format_args!("{topic}-{partition} returns to {former}"));
        broker.move_leader(&topic, partition, former).unwrap();
        world.reach(RareState::ReturnedLeader);
        pause().await;
    }
    broker.clear_faults();
}

fn written_at(send: &Send) -> Option<Duration> {
    let (ended, result) = send.result.as_ref()?;
    result.is_ok().then_some(*ended)
}

impl Run {
    /// Draws a time in which the load offers a part of the affordable records.
    fn draw_time(&self) -> Duration {
        let most = affordable_records(&self.world) / 5;
        let bursts = draw::size(most / 30..=most) / self.load.burst_records;
        let time = self.load.interval * bursts as u32;
        time.min(self.world.clock.choose(400, 1) * SECOND)
    }

    /// Draws the time of the trouble, which mostly lasts long enough to show a pause.
    fn draw_period(&self) -> Range<Duration> {
        let start = self.world.now() + 4 * self.load.usual_latency(&self.world) + SECOND / 10;
        let least = draw::millis(self.world.clock.choose(3_000..=5_000, 500..=1_500));
        start..start + least + self.draw_time()
    }

    fn latency(&self) -> Duration {
        2 * self.load.usual_latency(&self.world) + 2 * self.load.interval
    }

    fn recovery_after(&self, trouble_end: Duration) -> Recovery {
        // The producer may have to connect and to look the leaders up before it writes.
        let reconnection = 4 * self.load.round_trip;
        Recovery {
            due: trouble_end + MAX_BACKOFF + reconnection + self.latency(),
            latency: self.latency(),
        }
    }

    /// Starts a task for each record, and waits for their results. Returns each record's id, and
    /// the start of its task.
    async fn offer_until(
        self: &Arc<Self>,
        producer: &Producer,
        end: Duration,
    ) -> Result<Vec<(OutputId, Duration)>> {
        let world = &self.world;
        let mut tasks = Vec::new();
        let mut burst_start = world.now();
        while burst_start < end {
            for index in 0..self.load.burst_records {
                let offered = burst_start + self.load.gap * index as u32;
                world.sleep_until(offered).await;
                let executor = fastrand::usize(..self.executors.len());
                let send = Arc::clone(self).send(producer.clone(), executor);
                tasks.push(world.spawn(async move { (send.await, offered) }));
            }
            world.progress();
            burst_start += self.load.interval;
        }
        Ok(try_join_all(tasks).await?)
    }

    async fn send(self: Arc<Self>, producer: Producer, executor: usize) -> OutputId {
        let world = &self.world;
        let enqueue = async {
            let id = self.sends.begin(world);
            (id, producer.enqueue(self.outputs.get(id)).await)
        };
        let (id, admission) = self.executors[executor].run(enqueue).await;
        let result = match admission {
            Ok(receipt) => {
                self.sends.admitted(world, id);
                receipt.await
            }
            Err(error) => Err(error),
        };
        self.sends.ended(world, id, result);
        world.progress();
        id
    }

    fn check_results(&self) -> Result<()> {
        let places = self.sends.compare(&self.outputs.read_logs(&self.world)?)?;
        for (id, send) in self.sends.all().iter() {
            let (ended, result) = send.result.as_ref().unwrap();
            match result {
                Ok(_) => ensure!(places.contains_key(id), "record {id} is lost: {send:?}"),
                Err(failure) => ensure!(
                    has_run_out_of_time(&self.world, send, *ended, failure),
                    "record {id} fails without a cause of its own: {send:?}"
                ),
            }
        }
        Ok(())
    }

    fn timings(&self, offers: &[(OutputId, Duration)]) -> Vec<Timing> {
        let sends = self.sends.all();
        let timing = |&(id, offered)| Timing {
            offered,
            finished: written_at(&sends[&id]),
        };
        offers.iter().map(timing).collect()
    }

    /// When a send first found no room. Records for silent brokers may rightly hold all memory from
    /// then on.
    fn first_shortage(&self) -> Option<Duration> {
        let has_waited = |send: &&Send| send.admitted.is_none_or(|at| at.time > send.called.time);
        let sends = self.sends.all();
        Some(sends.values().find(has_waited)?.called.time)
    }

    fn check_pauses(&self, outage: &Outage) -> Result<()> {
        let end = self.first_shortage().unwrap_or(Duration::MAX);
        let end = end.min(outage.end());
        let start = self.sends.all()[&0].called.time;
        for node in self.world.leaders() {
            let Some(downtime) = outage.downtime(node as usize - 1) else {
                self.check_no_pause(node, start..end)?;
                continue;
            };
            self.check_no_pause(node, start..downtime.start.min(end))?;
            let found = downtime.end + self.search_time(outage, downtime.end);
            self.check_no_pause(node, self.recovery_after(found).due..end)?;
        }
        Ok(())
    }

    /// How long the producer may need to find a broker that has returned at `time`. Without any
    /// leader, it sends its Metadata request to the brokers in rotation.
    fn search_time(&self, outage: &Outage, time: Duration) -> Duration {
        if !outage.is_total() {
            return Duration::ZERO;
        }
        let attempt = self.world.settings.request_timeout() + MAX_BACKOFF;
        attempt * outage.returning_after(time) as u32
    }

    /// Checks a period in which the broker `node` responds. It may be empty.
    fn check_no_pause(&self, node: i32, period: Range<Duration>) -> Result<()> {
        let longest = SECOND + self.latency();
        if period.start + longest >= period.end {
            return Ok(());
        }
        self.world.reach(RareState::KeylessBesideSilentBroker);
        let mut times = Vec::from_iter(self.sends.all().values().filter_map(written_at));
        times.retain(|time| period.contains(time));
        times.extend([period.start, period.end]);
        times.sort_unstable();
        for pair in times.windows(2) {
            ensure!(
                pair[1] - pair[0] < longest,
                "records without a key pause: none is written in {pair:?}, although broker {node} responds"
            );
        }
        Ok(())
    }
}
