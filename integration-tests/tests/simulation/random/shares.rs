//! Processors or poll loops read a queue in a share group. Some records fail, while members stop,
//! restart and crash. The rules are those of [`queue`], [`slots`] and [`last_deliveries`].

mod application;
mod exchange;
mod last_deliveries;
mod queue;
mod slots;
pub(super) mod steady;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use self::application::{Application, Entry, Nature, Pauses, Plan, Policy};
pub(super) use self::exchange::Exchange;
pub(super) use self::last_deliveries::LastDeliveries;
use self::queue::Drops;
pub(super) use self::queue::Queue;
pub(super) use self::slots::Slots;
use super::draw::{self, Pace, Rate, one_in, one_of};
use super::faults::{ClusterFault, Event, Kind};
use super::members::Members;
use super::world::{Scale, World};

/// The faults that cannot cost a response, or the time to finish a last delivery.
const HARMLESS: [Kind; 5] = [
    Kind::Event(Event::Churn),
    Kind::Event(Event::Replacement),
    Kind::Event(Event::Expulsion),
    Kind::Cluster(ClusterFault::LeaderMove),
    Kind::Cluster(ClusterFault::CoordinatorMove),
];
const LARGEST_BATCH: usize = 1_000_000;

/// A response has whole batches, however few of their records it acquires. The draws therefore
/// bound how often a member downloads a batch.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    records: usize,
    batch_records: usize,
    value_bytes: usize,
}

impl Sizes {
    fn draw(scale: Scale, plan: &Plan) -> Self {
        let records = scale.draw_records().min(2_000);
        let batch_records = draw::size(records.div_ceil(100)..=records);
        let downloads = batch_records.div_ceil(plan.records_at_once());
        let affordable = (4 * scale.bytes).min(32 << 20) / (records * downloads);
        let largest_batch = LARGEST_BATCH.min(scale.bytes / 4);
        let largest = affordable.min(largest_batch / batch_records).max(1);
        Self {
            records,
            batch_records,
            value_bytes: one_of([largest, draw::size(1..=largest)]),
        }
    }

    /// A few batches of the largest size, whatever the run's scale is.
    fn draw_largest(plan: &Plan) -> Self {
        let batch_records = draw::size(1..=(8 * plan.records_at_once()).min(500));
        Self {
            records: batch_records * fastrand::usize(1..=4),
            batch_records,
            value_bytes: LARGEST_BATCH / batch_records,
        }
    }
}

#[derive(Debug)]
struct Load {
    sizes: Sizes,
    partitions: i32,
    /// How often an aborted transaction precedes a batch.
    aborts: Rate,
    most_aborted: usize,
    /// `share.partition.max.record.locks`.
    window: usize,
    /// How often a member is replaced while the troubled records fail.
    restarts: usize,
}

impl Load {
    fn draw(world: &World, plan: &Plan) -> Self {
        let scale = world.scale;
        let sizes = match one_in(12) {
            true => Sizes::draw_largest(plan),
            false => Sizes::draw(scale, plan),
        };
        let window = match world.settings.timeouts {
            Some(_) => draw::size(100..=4_000),
            None => 2_000,
        };
        Self {
            sizes,
            partitions: draw::size(1..=scale.partitions) as i32,
            aborts: Rate::in_one_run_of(3, 1..=4),
            // Kafka stalls at a transaction that fills the window.
            most_aborted: draw::size(1..=(2 * sizes.batch_records).min(window - 1)),
            window,
            restarts: match plan.has_lasting_trouble() && !one_in(4) {
                true => draw::size(4..=10),
                false => 0,
            },
        }
    }

    async fn feed(&self, world: &World) {
        let Sizes {
            records,
            batch_records,
            value_bytes,
        } = self.sizes;
        let batches = 2 * records / (batch_records + 1);
        let pace = Pace::draw(batches, world.scale.time / 4);
        let mut left = records;
        while left > 0 {
            let partition = fastrand::i32(0..self.partitions);
            if self.aborts.occurs() {
                let count = fastrand::usize(1..=self.most_aborted);
                world.queue.append_aborted(world, partition, count);
            }
            let count = one_of([batch_records, fastrand::usize(1..=batch_records)]);
            let count = count.min(left);
            world.queue.append(world, partition, count, value_bytes);
            left -= count;
            world.progress();
            pace.step().await;
        }
    }
}

fn draw_plan(world: &World) -> Plan {
    let is_tuned = world.settings.timeouts.is_some();
    let max_records = draw::size(2..=500);
    let max_wait = draw::millis(1..=world.clock.choose(2_000, 100));
    let longest = draw::millis(world.clock.choose(200..=5_000, 20..=300));
    Plan {
        entry: one_of([
            Entry::Run,
            Entry::Run,
            Entry::Run,
            Entry::Batches { max_records },
            Entry::Sink {
                max_records,
                max_wait,
            },
            Entry::ExplicitLoop,
            Entry::ImplicitLoop,
        ]),
        policy: one_of([Policy::DeadLetters, Policy::DeadLetters, Policy::Skip]),
        trouble: one_of([
            Nature::Flaky,
            Nature::Failing,
            Nature::Failing,
            Nature::Hanging,
            Nature::Poison,
        ]),
        troubled: match one_in(4) {
            true => Rate::Never,
            false => Rate::OneIn(draw::size(2..=30)),
        },
        call_time: draw::millis(1..=world.clock.choose(100, 5)),
        concurrency: is_tuned.then(|| draw::size(1..=200)),
        drain_timeout: is_tuned.then(|| draw::millis(1..=world.clock.choose(15_000, 500))),
        pauses: one_of([
            Pauses::Never,
            Pauses::Repeated { longest },
            Pauses::AtLastDelivery,
        ]),
        has_fetch_limits: true,
        acquires_whole_batches: is_tuned && one_in(3),
    }
}

pub(super) async fn run(world: &Arc<World>) -> Result<()> {
    let plan = draw_plan(world);
    let load = Load::draw(world, &plan);
    world.note(format_args!("{plan:?}, {load:?}"));
    let drops = match world.faults.plan.has_only(&HARMLESS) {
        true => Drops::OnlyIfReleased,
        false => Drops::AtTheLimit,
    };
    world.queue.create(world, load.partitions, load.window);
    let application = Application::new(world, plan);
    let own = Arc::clone(&application);
    let members = Members::start(world, 3, move |process| Arc::clone(&own).serve(process));
    let work = async {
        load.feed(world).await;
        if application.plan.has_lasting_trouble() {
            outage(world, &members, load.restarts).await;
        }
        application.recover();
        world.queue.finished(world).await;
    };
    let on_event = |event| members.on_event(event);
    world.faults.during(world, on_event, work).await;
    members.stop().await?;
    world.queue.check_results(world, drops)
}

/// Lets the troubled records keep failing. Each restart spends one of their delivery attempts.
async fn outage(world: &World, members: &Members, restarts: usize) {
    let interval = draw::millis(world.clock.choose(200..=3_000, 50..=300));
    let interval: Duration = interval + 10 * world.cluster.round_trip;
    sleep(interval).await;
    for _ in 0..restarts {
        members.on_event(Event::Replacement);
        world.progress();
        sleep(interval).await;
    }
}
