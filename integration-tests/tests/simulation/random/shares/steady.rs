//! A share group handles a steady load, before, during and long after a trouble of some partitions.
//! No record fails. Besides the rules of [`queue`](super::queue) and [`slots`](super::slots), these
//! hold on the paused clock:
//!
//! - Soon after the trouble, all partitions [have their rate again](super::super::recovery).
//! - Under `run`, the other leaders' partitions keep their rate beside a slow or silent leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use test_broker::Link;
use tokio::time::sleep;

use super::super::draw::{self, Rate, one_in, one_of};
use super::super::inputs::TOPIC;
use super::super::members::Members;
use super::super::recovery::Recovery;
use super::super::states::RareState;
use super::super::world::{Clock, GROUP, World};
use super::application::{Application, Entry, Nature, Pauses, Plan, Policy};
use super::queue::{Drops, LETTERS};
use crate::matrix::world::SECOND;

/// A member could handle this many times the load, so that it catches up.
const HEADROOM: u32 = 4;
/// For how long a request may wait at an idle leader while another leader has records.
const IDLE_WAIT: Duration = Duration::from_millis(100);
/// The shortest time between two requests that pass aborted records.
const ABORTED_STEP: Duration = Duration::from_millis(3);
/// A request's byte limit, until larger responses have raised it.
const FIRST_BYTE_LIMIT: usize = 1 << 20;
/// A turn takes a request for all partitions, one for some of them, and its acknowledgements.
const ROUND_TRIPS_PER_TURN: u32 = 3;
/// The longest time for which a request that has no response reserves its slots.
const LONGEST_RESERVATION: Duration = Duration::from_millis(500);
/// `share.partition.max.record.locks`.
const WINDOW: usize = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// One broker's round trip grows by this time.
    SlowLeader(Duration),
    /// One broker is frozen until the run ends, and the controller moves its partitions.
    SilentLeader,
    /// The partitions of one broker move to the next.
    LeaderMoves,
    /// One partition has a transaction of so many records, which is aborted.
    Aborted(usize),
}

#[derive(Debug)]
struct Load {
    partitions: i32,
    /// The time between two bursts.
    interval: Duration,
    batches: usize,
    batch_records: usize,
    value_bytes: usize,
    trouble: Trouble,
}

impl Load {
    fn draw(world: &World, plan: &Plan) -> Self {
        let round_trip = world.cluster.round_trip;
        // A record is acquired in one round trip, and acknowledged in another.
        let mut cycle = plan.call_time + 2 * round_trip;
        if plan.entry != Entry::Run {
            cycle += IDLE_WAIT;
        }
        let interval = draw::millis(world.clock.choose(100..=500, 20..=100)).max(HEADROOM * cycle);
        let capacity = plan.records_at_once() as f64 * interval.div_duration_f64(cycle);
        // The batches of all partitions together then exceed a request's first byte limit.
        let is_wide = one_in(10);
        let trouble = Trouble::draw(world);
        let rate = match trouble {
            // A light load would keep its rate even if every request waited for the slow leader.
            Trouble::SlowLeader(_) if plan.entry == Entry::Run && !is_wide => 500,
            _ => world.scale.records.min(2_000) / 4,
        };
        let affordable = rate as f64 * interval.as_secs_f64();
        let most = (capacity / f64::from(HEADROOM)).min(affordable).max(1.0) as usize;
        let burst = draw::size(most.div_ceil(3)..=most);
        let batch_records = match is_wide {
            true => 1,
            false => draw::size(1..=burst),
        };
        Self {
            partitions: match is_wide {
                true => 36 * world.cluster.nodes,
                false => draw::size(1..=world.scale.partitions.min(12)) as i32,
            },
            interval,
            batches: burst / batch_records,
            batch_records,
            value_bytes: match is_wide {
                true => 32_000,
                false => draw::size(1..=world.scale.bytes.min(4 << 20) / 20 / burst),
            },
            trouble,
        }
    }

    /// For how many turns of other partitions a record may wait, if one broker leads them all. A
    /// request has room for two batches of each of its partitions.
    fn turns(&self) -> u32 {
        let room = 2 * self.batch_records * self.value_bytes;
        (self.partitions as usize * room / FIRST_BYTE_LIMIT) as u32
    }

    async fn offer(&self, world: &World, end: Duration) {
        let mut next = world.now();
        while next < end {
            for _ in 0..self.batches {
                let partition = fastrand::i32(0..self.partitions);
                (world.queue).append(world, partition, self.batch_records, self.value_bytes);
            }
            next += self.interval;
            world.sleep_until(next).await;
        }
    }
}

impl Trouble {
    fn draw(world: &World) -> Self {
        // Each aborted record may cost a request.
        let step = world.cluster.round_trip + ABORTED_STEP;
        let most = (world.scale.time / 4).div_duration_f64(step) as usize;
        let aborted = Self::Aborted(draw::size(most.div_ceil(30)..=most));
        if world.cluster.nodes == 1 {
            return aborted;
        }
        // A slow response arrives within the timeout, also after the longest wait for records.
        let longest = (world.settings.request_timeout() / 8).min(2 * SECOND);
        let slow = Self::SlowLeader(draw::millis(50..=longest.as_millis() as usize));
        // The client waits longest for a response that is almost overdue.
        let almost_overdue = Self::SlowLeader(draw::millis(250..=490).min(longest));
        one_of([
            slow,
            almost_overdue,
            Self::SilentLeader,
            Self::LeaderMoves,
            aborted,
        ])
    }

    fn draw_time(self, world: &World) -> Duration {
        match self {
            Self::SlowLeader(_) | Self::SilentLeader => {
                draw::millis(world.clock.choose(3_000..=9_000, 100..=1_000))
            }
            Self::LeaderMoves => Duration::ZERO,
            Self::Aborted(count) => (world.cluster.round_trip + ABORTED_STEP) * count as u32,
        }
    }

    /// Troubles `node`, which leads partition 0 and the others in `partitions`.
    async fn inflict(self, world: &World, node: i32, partitions: &BTreeSet<i32>, time: Duration) {
        let broker = &world.broker;
        let link = |delay| Link::default().round_trip(world.cluster.round_trip + delay);
        let elect = || {
            for partition in partitions {
                (broker.move_leader(TOPIC, *partition, next_node(world, node))).unwrap();
            }
        };
        match self {
            Self::SlowLeader(delay) => {
                world.reach(RareState::SlowLeader);
                broker.set_node_link(node, link(delay)).unwrap();
                sleep(time).await;
                broker.set_node_link(node, link(Duration::ZERO)).unwrap();
            }
            Self::SilentLeader => {
                world.reach(RareState::SilentLeader);
                broker.freeze_node(node).unwrap();
                sleep(time).await;
                elect();
            }
            Self::LeaderMoves => elect(),
            Self::Aborted(count) => world.queue.append_aborted(world, 0, count),
        }
        world.note("the trouble has had its last step");
    }
}

fn next_node(world: &World, node: i32) -> i32 {
    node % world.cluster.nodes + 1
}

fn draw_plan(world: &World) -> Plan {
    let is_tuned = world.settings.timeouts.is_some();
    let max_records = draw::size(8..=500);
    Plan {
        entry: one_of([
            Entry::Run,
            Entry::Run,
            Entry::Run,
            Entry::Batches { max_records },
            Entry::ExplicitLoop,
            Entry::ImplicitLoop,
        ]),
        policy: Policy::DeadLetters,
        trouble: Nature::Good,
        troubled: Rate::Never,
        call_time: draw::millis(1..=world.clock.choose(100, 5)),
        concurrency: is_tuned.then(|| draw::size(6..=64)),
        drain_timeout: None,
        pauses: Pauses::Never,
        has_fetch_limits: false,
        acquires_whole_batches: false,
    }
}

pub(in super::super) async fn run(world: &Arc<World>) -> Result<()> {
    let plan = draw_plan(world);
    let load = Load::draw(world, &plan);
    world.note(format_args!("{plan:?}, {load:?}"));
    world.queue.create(world, load.partitions, WINDOW);
    // A silent coordinator is another trouble, which lasts for a request's timeout.
    let node = world.leader(TOPIC, 0);
    (world.broker).move_coordinator(GROUP, next_node(world, node))?;
    (world.broker).move_leader(LETTERS, 0, next_node(world, node))?;
    let application = Application::new(world, plan);
    let own = Arc::clone(&application);
    let members = Members::start(world, 2, move |process| Arc::clone(&own).serve(process));
    for partition in 0..load.partitions {
        world.queue.append(world, partition, 1, 1);
    }
    world.queue.finished(world).await;

    judge_rates(world, &application.plan, &load, node).await?;
    world.broker.unfreeze_node(node)?;
    world.queue.finished(world).await;
    members.stop().await?;
    world.queue.check_results(world, Drops::OnlyIfReleased)
}

async fn judge_rates(world: &World, plan: &Plan, load: &Load, node: i32) -> Result<()> {
    let round_trip = world.cluster.round_trip;
    let is_led = |partition: &i32| world.leader(TOPIC, *partition) == node;
    let troubled = BTreeSet::from_iter((0..load.partitions).filter(is_led));
    let start = world.now() + 2 * load.interval;
    let time = load.trouble.draw_time(world);
    // A client needs a few round trips to find a new leader. It then works off the backlog.
    let reaction = 2 * SECOND + 10 * round_trip;
    let recovery = Recovery {
        due: start + (time + reaction) * HEADROOM / (HEADROOM - 1),
        latency: load.interval + SECOND / 2 + load.turns() * ROUND_TRIPS_PER_TURN * round_trip,
    };
    let end = world
        .clock
        .choose(recovery.earliest_end(), start + 2 * time);
    world.note(format_args!(
        "broker {node} is troubled at {start:?} for {time:?}; {recovery:?}, until {end:?}"
    ));
    let trouble = async {
        world.sleep_until(start).await;
        load.trouble.inflict(world, node, &troubled, time).await;
    };
    tokio::join!(biased; load.offer(world, end), trouble);
    if world.clock == Clock::Real {
        return Ok(());
    }
    sleep(recovery.latency).await;

    let of_troubled = world.queue.timings(|it| troubled.contains(&it));
    let of_others = world.queue.timings(|it| !troubled.contains(&it));
    (recovery.check(&of_troubled, end)).context("in the troubled broker's partitions")?;
    (recovery.check(&of_others, end)).context("in the other partitions")?;
    // The other entry points wait for all leaders together.
    if plan.entry == Entry::Run {
        // A record of an idle leader can wait for a request that has reserved all slots, which the
        // usual latency covers. A slow leader's next request can still reserve most of them.
        let next_reservation = match load.trouble {
            Trouble::SlowLeader(delay) => delay.min(LONGEST_RESERVATION),
            _ => Duration::ZERO,
        };
        let beside = Recovery {
            due: start,
            latency: recovery.latency + next_reservation,
        };
        (beside.check(&of_others, start + time)).context("beside the trouble")?;
    }
    Ok(())
}
