//! A network namespace that contains only our consumers, with one link to each broker.

use std::fs::File;
use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns};

use super::NODES;

/// The namespace. Dropping it deletes it and its links.
#[derive(Debug)]
pub struct Namespace {
    /// Distinguishes this namespace from those of other processes.
    number: u32,
}

impl Namespace {
    /// Creates it, which needs root and iproute2.
    pub fn make() -> Result<Self> {
        let namespace = Self {
            number: std::process::id() % 10_000,
        };
        let name = namespace.name();
        ip(&format!("netns add {name}")).context(
            "a network namespace cannot be made: run this test as root, with iproute2 installed",
        )?;
        // A link that is down loses its route, and the broker's packets would leave by the default
        // route.
        ip(&format!("route replace blackhole {}", namespace.network()))?;
        for node in 1..=NODES {
            let (ours, theirs) = (namespace.link(node), format!("node{node}"));
            ip(&format!(
                "link add {ours} type veth peer name {theirs} netns {name}"
            ))?;
            ip(&format!(
                "address add {}/30 dev {ours}",
                namespace.address(node)
            ))?;
            ip(&format!("link set {ours} up"))?;
            let at = Ipv4Addr::from_bits(namespace.address(node).to_bits() + 1);
            ip(&format!("-netns {name} address add {at}/30 dev {theirs}"))?;
            ip(&format!("-netns {name} link set {theirs} up"))?;
        }
        Ok(namespace)
    }

    fn name(&self) -> String {
        format!("chaos{}", self.number)
    }

    /// Returns the prefix that covers all addresses of the links.
    fn network(&self) -> String {
        format!("{}/28", Ipv4Addr::from_bits(self.address(0).to_bits() - 1))
    }

    /// Returns the interface name of the broker's end of a link.
    fn link(&self, node: i32) -> String {
        format!("chaos{}-{node}", self.number)
    }

    /// Returns the address of the broker's end of a link.
    pub(super) fn address(&self, node: i32) -> Ipv4Addr {
        let networks = self.number * 4 + u32::try_from(node).unwrap_or_default();
        Ipv4Addr::from_bits(Ipv4Addr::new(10, 200, 0, 1).to_bits() + 4 * networks)
    }

    /// Brings a link up or down. A link that is down drops packets silently.
    pub(super) fn set_plugged(&self, node: i32, plugged: bool) -> Result<()> {
        let state = if plugged { "up" } else { "down" };
        ip(&format!("link set {} {state}", self.link(node)))
    }

    pub(super) fn enter(&self) -> Result<()> {
        let file = File::open(format!("/run/netns/{}", self.name()))?;
        Ok(setns(file, CloneFlags::CLONE_NEWNET)?)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // The kernel removes a deleted namespace's links later, when the next test may already need
        // their names.
        let links = (1..=NODES).map(|node| format!("link delete {}", self.link(node)));
        for command in links.chain([
            format!("netns delete {}", self.name()),
            format!("route delete blackhole {}", self.network()),
        ]) {
            if let Err(error) = ip(&command) {
                eprintln!("{error:#}");
            }
        }
    }
}

fn ip(arguments: &str) -> Result<()> {
    let output = Command::new("ip")
        .args(arguments.split(' '))
        .output()
        .context("ip (iproute2)")?;
    ensure!(
        output.status.success(),
        "ip {arguments}: {}",
        String::from_utf8_lossy(&output.stderr).trim_end()
    );
    Ok(())
}
