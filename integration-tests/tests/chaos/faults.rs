//! Draws faults from the seed. Each fault runs on its own thread, which also repairs it.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use fastrand::Rng;
use integration_tests::kafka::Error;

use super::member::{CLASSIC, CONSUMER};
use super::setup::{
    NODES, Network, OFFSETS, OFFSETS_PARTITIONS, PARTITIONS, Seed, TOPIC, World,
    offsets_partition_of,
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The broker receives SIGKILL and is started again.
    Kill,
    /// The broker receives SIGTERM and is started again.
    Restart,
    /// The broker receives SIGSTOP and later SIGCONT.
    Freeze,
    /// The proxy holds all traffic back, and then delivers it.
    Delay,
    /// The proxy holds all traffic back, and then resets its connections.
    Cut,
    /// The proxy delivers requests but no responses, and then resets its connections.
    LoseResponses,
    /// The proxy resets its connections, and new ones too.
    Refuse,
    /// The proxy resets its connections once.
    Reset,
    /// The network link into the consumers' namespace goes down.
    Unplug,
    /// Another replica becomes the leader.
    MoveLeader,
}

/// The node that a fault affects.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    Node(i32),
    CoordinatorOf(&'static str),
    LeaderOf(&'static str, i32),
}

#[derive(Clone, Copy, Debug)]
struct Drawn {
    fault: Fault,
    target: Target,
    length: Duration,
    /// The most brokers that may be down at once, including this one. With two of three down, nothing can be written
    /// and much cannot be read.
    max_brokers_down: usize,
    /// The topic and partition of a `MoveLeader` fault.
    partition: (&'static str, i32),
}

impl Drawn {
    fn draw(random: &mut Rng, network: &Network) -> Self {
        use Fault::{Cut, Delay, Freeze, Kill, MoveLeader, Refuse, Reset, Restart, Unplug};
        let mut faults = vec![
            Kill, Kill, Kill, Restart, Freeze, Freeze, Freeze, Delay, Cut, Cut, Refuse, Reset,
            Reset, MoveLeader, MoveLeader, MoveLeader,
        ];
        if !matches!(network, Network::Lines) {
            faults.extend([Unplug; 6]);
        }
        let fault = random.choice(faults).unwrap_or(Kill);
        // Node 1 is chosen less often, because it is also the controller.
        let node = random.choice([1, 2, 2, 3, 3]).unwrap_or(NODES);
        let target = match random.u8(..10) {
            0 => Target::CoordinatorOf(CLASSIC),
            1 => Target::CoordinatorOf(CONSUMER),
            _ => Target::Node(node),
        };
        let length = match fault {
            Kill | Restart => 0..4_000,
            // The duration may or may not exceed a broker's session (3 s) and a member's (6 s).
            Freeze | Cut | Unplug => 500..9_000,
            // The delay stays below `request.timeout.ms`, so that an old commit cannot arrive after a newer one that
            // used another connection.
            Delay => 100..1_500,
            Refuse | Fault::LoseResponses => 300..5_000,
            Reset | MoveLeader => 0..1,
        };
        let partition = if random.u8(..4) == 0 {
            (OFFSETS, random.i32(0..OFFSETS_PARTITIONS))
        } else {
            (TOPIC, random.i32(0..PARTITIONS))
        };
        Self {
            fault,
            target,
            length: Duration::from_millis(random.u64(length)),
            max_brokers_down: if random.u8(..4) == 0 { 2 } else { 1 },
            partition,
        }
    }
}

/// Injects faults for the length of the run, or until `check` fails. Waits until all are repaired, and returns their
/// number.
pub(crate) fn inject_faults(
    world: &Arc<World>,
    seed: Seed,
    check: impl Fn() -> Result<()>,
) -> Result<usize> {
    let mut random = seed.rng(0);
    let begin = Instant::now();
    let mut threads: Vec<JoinHandle<Result<()>>> = Vec::new();
    let checked = loop {
        thread::sleep(Duration::from_millis(random.u64(100..2_000)));
        if let Err(wrong) = check() {
            break Err(wrong);
        }
        if begin.elapsed() >= seed.length {
            break Ok(());
        }
        let drawn = Drawn::draw(&mut random, &world.network);
        let world = Arc::clone(world);
        threads.push(thread::spawn(move || {
            world.inject(drawn).with_context(|| format!("{drawn:?}"))
        }));
    };
    let count = threads.len();
    for thread in threads {
        let ended = thread.join();
        ended.map_err(|_| anyhow!("the thread of a fault panicked"))??;
    }
    checked.map(|()| count)
}

impl World {
    /// Injects one fault into a broker or its proxy, and waits until it is repaired.
    pub(crate) fn inject_one(&self, fault: Fault, target: Target, length: Duration) -> Result<()> {
        let node = self
            .node_of(target)?
            .with_context(|| format!("no node is {target:?}"))?;
        self.disturb(
            node,
            Drawn {
                fault,
                target,
                length,
                max_brokers_down: 1,
                partition: (TOPIC, 0),
            },
        )
    }

    fn inject(&self, drawn: Drawn) -> Result<()> {
        if let Fault::MoveLeader = drawn.fault {
            return self.move_leader(drawn);
        }
        let node = match self.node_of(drawn.target) {
            Ok(Some(node)) => node,
            unknown => {
                self.log(&format!("no node is {:?}: {unknown:?}", drawn.target));
                return Ok(());
            }
        };
        self.disturb(node, drawn)
    }

    fn disturb(&self, node: i32, drawn: Drawn) -> Result<()> {
        match drawn.fault {
            Fault::Kill | Fault::Restart | Fault::Freeze => self.broker(node, drawn),
            _ => self.line_or_link(node, drawn),
        }
    }

    fn broker(&self, node: i32, drawn: Drawn) -> Result<()> {
        let Some(_taken) = self.affected_brokers.take(node, drawn.max_brokers_down) else {
            return Ok(());
        };
        let (fault, length) = (drawn.fault, drawn.length);
        self.log(&format!(
            "{fault:?}: node {node} ({:?}) for {length:?}",
            drawn.target
        ));
        match fault {
            Fault::Freeze => self.kafka.freeze(node)?,
            Fault::Kill => self.kafka.kill(node)?,
            // A controlled shutdown needs the controller, so it is used only while no other broker is down.
            _ if self.affected_brokers.is_alone() => self.kafka.stop(node)?,
            _ => self.kafka.kill(node)?,
        }
        thread::sleep(length);
        match fault {
            Fault::Freeze => self.kafka.thaw(node)?,
            _ => self.kafka.start_node(node)?,
        }
        self.log(&format!("{fault:?}: node {node} is back"));
        Ok(())
    }

    fn line_or_link(&self, node: i32, drawn: Drawn) -> Result<()> {
        let Some(_taken) = self.affected_lines.take(node, usize::MAX) else {
            return Ok(());
        };
        let (fault, length) = (drawn.fault, drawn.length);
        self.log(&format!(
            "{fault:?}: the line to node {node} ({:?}) for {length:?}",
            drawn.target
        ));
        let line = self.line(node)?;
        match fault {
            Fault::Delay | Fault::Cut => line.silence(),
            Fault::LoseResponses => line.hold_responses(),
            Fault::Refuse => line.refuse(),
            Fault::Reset => line.reset(),
            _ => self.network.set_plugged(node, false)?,
        }
        thread::sleep(length);
        match fault {
            // The reset discards the data that was held back.
            Fault::Cut | Fault::LoseResponses => line.reset(),
            Fault::Unplug => self.network.set_plugged(node, true)?,
            _ => {}
        }
        line.mend();
        self.log(&format!("{fault:?}: the line to node {node} is restored"));
        Ok(())
    }

    fn move_leader(&self, drawn: Drawn) -> Result<()> {
        let (topic, partition) = drawn.partition;
        let Target::Node(to) = drawn.target else {
            return Ok(());
        };
        // Two concurrent moves of one partition would wait for each other.
        let taken = self.affected_partitions.take(drawn.partition, usize::MAX);
        let Some(_taken) = taken else { return Ok(()) };
        match self.kafka.move_leader(topic, partition, to) {
            Ok(()) => self.log(&format!("MoveLeader: node {to} leads {topic}-{partition}")),
            // The node is down, or has not caught up in time.
            Err(Error::Command { kind, .. }) => self.log(&format!(
                "MoveLeader: node {to} does not lead {topic}-{partition}: {kind}"
            )),
            Err(error) => bail!(error),
        }
        Ok(())
    }

    fn node_of(&self, target: Target) -> Result<Option<i32>, Error> {
        let (topic, partition) = match target {
            Target::Node(node) => return Ok(Some(node)),
            Target::CoordinatorOf(group) => (OFFSETS, offsets_partition_of(group)),
            Target::LeaderOf(topic, partition) => (topic, partition),
        };
        let description = self.kafka.describe_topic(topic)?;
        let partition = description.partitions.get(&partition);
        Ok(partition.and_then(|partition| partition.leader))
    }
}
