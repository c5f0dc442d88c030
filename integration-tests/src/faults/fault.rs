//! Injects a fault into a broker or its proxy and repairs it, or moves a leader.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::{OFFSETS, World, offsets_partition_of};
use crate::kafka::Error;

/// On a busy machine, a broker's start can take this many times the harness's timeout.
const START_TIMEOUTS: usize = 7;

/// What happens to a broker or its proxy.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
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
}

/// The node that a fault affects.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// The node with this id.
    Node(i32),
    /// The coordinator of this group.
    CoordinatorOf(&'static str),
    /// The leader of this topic and partition.
    LeaderOf(&'static str, i32),
}

impl World {
    /// Injects a fault for this time, and waits until it is repaired.
    pub fn inject(&self, fault: Fault, target: Target, length: Duration) -> Result<()> {
        let node = self.node_of(target)?;
        let node = node.with_context(|| format!("no node is {target:?}"))?;
        self.during(fault, node, 1, || {
            thread::sleep(length);
            Ok(())
        })
    }

    /// Injects a fault, and repairs it when `wait` has returned. It does neither if another fault
    /// has the node, or if more than `max_brokers_down` would be down.
    pub fn during(
        &self,
        fault: Fault,
        node: i32,
        max_brokers_down: usize,
        wait: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let claim = match fault {
            Fault::Kill | Fault::Restart | Fault::Freeze => {
                self.affected_brokers.take(node, max_brokers_down)
            }
            _ => self.affected_lines.take(node, usize::MAX),
        };
        let Some(_claim) = claim else { return Ok(()) };
        self.log(&format!("{fault:?}: node {node}"));
        let line = self.lines.get(&node).context("there is no such node")?;
        match fault {
            Fault::Kill => self.kafka.kill(node)?,
            Fault::Restart => self.stop(node)?,
            Fault::Freeze => self.kafka.freeze(node)?,
            Fault::Delay | Fault::Cut => line.silence(),
            Fault::LoseResponses => line.hold_responses(),
            Fault::Refuse => line.refuse(),
            Fault::Reset => line.reset(),
            Fault::Unplug => self.network.set_plugged(node, false)?,
        }
        wait()?;
        match fault {
            Fault::Kill | Fault::Restart => self.start_again(node)?,
            Fault::Freeze => self.kafka.thaw(node)?,
            Fault::Cut | Fault::LoseResponses => {
                // The reset discards the data that was held back.
                line.reset();
                line.mend();
            }
            Fault::Delay | Fault::Refuse | Fault::Reset => line.mend(),
            Fault::Unplug => self.network.set_plugged(node, true)?,
        }
        self.log(&format!("{fault:?}: node {node} is back"));
        Ok(())
    }

    /// A controlled shutdown needs the controller, so it is used only while no other broker is
    /// down.
    fn stop(&self, node: i32) -> Result<(), Error> {
        match self
            .affected_brokers
            .is_alone()
            .then(|| self.kafka.stop(node))
        {
            None | Some(Err(Error::NodeTimeout { .. })) => self.kafka.kill(node),
            Some(stopped) => stopped,
        }
    }

    fn start_again(&self, node: i32) -> Result<(), Error> {
        let first = self.kafka.start_node(node);
        (1..START_TIMEOUTS).fold(first, |started, _| {
            started.or_else(|_| self.kafka.await_node(node))
        })
    }

    /// Makes a replica the partition's leader. Returns `false` if that node is down or not in sync,
    /// or the partition is being moved.
    pub fn move_leader(&self, topic: &'static str, partition: i32, to: i32) -> Result<bool> {
        // Two concurrent moves of one partition would wait for each other.
        let Some(_claim) = self
            .affected_partitions
            .take((topic, partition), usize::MAX)
        else {
            return Ok(false);
        };
        let moved = self.kafka.move_leader(topic, partition, to);
        match &moved {
            Ok(()) => self.log(&format!("node {to} leads {topic}-{partition}")),
            Err(Error::Command { kind, .. }) => self.log(&format!(
                "node {to} does not lead {topic}-{partition}: {kind}"
            )),
            Err(error) => bail!("cannot move {topic}-{partition}: {error}"),
        }
        Ok(moved.is_ok())
    }

    /// `None` while the partition has no leader.
    pub fn node_of(&self, target: Target) -> Result<Option<i32>, Error> {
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
