//! The path from the clients to the brokers' proxies.

use std::io;
use std::time::Duration;

use anyhow::{Result, bail};

#[cfg(target_os = "linux")]
use super::Namespace;
use crate::Line;

/// How clients reach the brokers.
#[derive(Debug)]
pub enum Network {
    /// Clients connect to proxies on the loopback interface, which add this round trip.
    Lines(Duration),
    /// Clients run in their own network namespace, and reach each proxy over a link that can be
    /// taken down.
    #[cfg(target_os = "linux")]
    Namespace(Namespace),
}

impl Network {
    /// Proxies that add no delay.
    pub const LOCAL: Self = Self::Lines(Duration::ZERO);

    pub(super) fn open_line(&self, node: i32) -> io::Result<Line> {
        match self {
            Self::Lines(round_trip) => Line::with_delay(*round_trip / 2),
            #[cfg(target_os = "linux")]
            Self::Namespace(namespace) => Line::open(namespace.address(node).into()),
        }
    }

    /// Moves this thread, and the threads that it starts, into this network.
    pub fn enter(&self) -> Result<()> {
        match self {
            Self::Lines(_) => Ok(()),
            #[cfg(target_os = "linux")]
            Self::Namespace(namespace) => namespace.enter(),
        }
    }

    /// Brings the link to a node up or down. Only a namespace has links.
    pub fn set_plugged(&self, node: i32, plugged: bool) -> Result<()> {
        match self {
            Self::Lines(_) => {
                bail!("cannot set the link to node {node} (up: {plugged}) without a namespace")
            }
            #[cfg(target_os = "linux")]
            Self::Namespace(namespace) => namespace.set_plugged(node, plugged),
        }
    }
}
