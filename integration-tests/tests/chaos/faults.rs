//! Draws faults from the seed. Each fault runs on its own thread, which also repairs it.

use std::sync::Arc;
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use fastrand::Rng;
use integration_tests::faults::{
    Fault, NODES, Network, OFFSETS, OFFSETS_PARTITIONS, Target, World,
};

use super::member::{CLASSIC, CONSUMER};
use super::setup::{PARTITIONS, Seed, TOPIC};

#[derive(Clone, Copy, Debug)]
enum Drawn {
    /// With its length, and the most brokers that may be down at once. With two of three down,
    /// nothing can be written and much cannot be read.
    Fault(Fault, Target, Duration, usize),
    /// A topic, a partition and its next leader.
    Move(&'static str, i32, i32),
}

impl Drawn {
    fn draw(random: &mut Rng, network: &Network) -> Self {
        use Fault::{Cut, Delay, Freeze, Kill, LoseResponses, Refuse, Reset, Restart, Unplug};
        // Node 1 is chosen less often, because it is also the controller.
        let node = random.choice([1, 2, 2, 3, 3]).unwrap_or(NODES);
        match random.u8(..24) {
            0 => return Self::Move(OFFSETS, random.i32(0..OFFSETS_PARTITIONS), node),
            1..4 => return Self::Move(TOPIC, random.i32(0..PARTITIONS), node),
            _ => {}
        }
        let mut faults = vec![
            Kill, Kill, Kill, Restart, Freeze, Freeze, Freeze, Delay, Cut, Cut, Refuse, Reset,
            Reset,
        ];
        if !matches!(network, Network::Lines(_)) {
            faults.extend([Unplug; 6]);
        }
        let fault = random.choice(faults).unwrap_or(Kill);
        let target = match random.u8(..10) {
            0 => Target::CoordinatorOf(CLASSIC),
            1 => Target::CoordinatorOf(CONSUMER),
            _ => Target::Node(node),
        };
        let length = match fault {
            Kill | Restart => 0..4_000,
            // The duration may or may not exceed a broker's session (3 s) and a member's (6 s).
            Freeze | Cut | Unplug => 500..9_000,
            // The delay stays below `request.timeout.ms`, so that an old commit cannot arrive after
            // a newer one that used another connection.
            Delay => 100..1_500,
            Refuse | LoseResponses => 300..5_000,
            Reset => 0..1,
        };
        let max_brokers_down = if random.u8(..4) == 0 { 2 } else { 1 };
        Self::Fault(
            fault,
            target,
            Duration::from_millis(random.u64(length)),
            max_brokers_down,
        )
    }

    fn inject(self, world: &World) -> Result<()> {
        match self {
            Self::Move(topic, partition, to) => world.move_leader(topic, partition, to).map(drop),
            Self::Fault(fault, target, length, most) => match world.node_of(target) {
                Ok(Some(node)) => world.during(fault, node, most, || {
                    sleep(length);
                    Ok(())
                }),
                unknown => {
                    world.log(&format!("no node is {target:?}: {unknown:?}"));
                    Ok(())
                }
            },
        }
    }
}

/// Injects faults for the length of the run, or until `check` fails. Waits until all are repaired,
/// and returns their number.
pub(crate) fn inject_faults(
    world: &Arc<World>,
    seed: Seed,
    check: impl Fn() -> Result<()>,
) -> Result<usize> {
    let mut random = seed.rng(0);
    let begin = Instant::now();
    let mut threads: Vec<JoinHandle<Result<()>>> = Vec::new();
    let checked = loop {
        sleep(Duration::from_millis(random.u64(100..2_000)));
        if let Err(wrong) = check() {
            break Err(wrong);
        }
        if begin.elapsed() >= seed.length {
            break Ok(());
        }
        let drawn = Drawn::draw(&mut random, &world.network);
        let world = Arc::clone(world);
        threads.push(thread::spawn(move || {
            drawn.inject(&world).with_context(|| format!("{drawn:?}"))
        }));
    };
    let count = threads.len();
    for thread in threads {
        let ended = thread.join();
        ended.map_err(|_| anyhow!("the thread of a fault panicked"))??;
    }
    checked.map(|()| count)
}
