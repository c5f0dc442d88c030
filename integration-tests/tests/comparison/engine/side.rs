//! The connections to one of the two brokers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use kafka_protocol::protocol::Request;
use tokio::time::{Instant, sleep};

use super::connection::{Connection, Received};
use super::names::Names;

/// A connection that has been idle for longer is not reused, because the broker may be about to
/// close it.
const REUSED_WITHIN: Duration = Duration::from_secs(1);

/// The time that a broker gets to reach an expected state.
pub(super) const WAIT_LIMIT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Side {
    addresses: BTreeMap<i32, SocketAddr>,
    connections: BTreeMap<i32, Connection>,
    pub(crate) names: Names,
}

impl Side {
    pub(crate) fn new(addresses: BTreeMap<i32, SocketAddr>) -> Self {
        let ports = addresses
            .iter()
            .map(|(node, address)| (*node, address.port()));
        Self {
            names: Names::new(ports),
            addresses,
            connections: BTreeMap::new(),
        }
    }

    /// Opens a dedicated connection.
    pub(crate) async fn connect(&self, node: i32) -> Result<Connection> {
        let address = self.addresses.get(&node);
        let address = address.with_context(|| format!("there is no node {node}"))?;
        Connection::open(*address).await
    }

    /// Sends a request over the connection that the cases share, and waits for the response.
    pub(crate) async fn call<R: Request>(
        &mut self,
        node: i32,
        request: &R,
        version: i16,
    ) -> Result<Received<R::Response>> {
        let known = self.connections.remove(&node);
        let mut connection = match known.filter(|known| known.idle() < REUSED_WITHIN) {
            Some(known) => known,
            None => self.connect(node).await?,
        };
        let received = connection.call(request, version).await?;
        if received.response.is_ok() {
            self.connections.insert(node, connection);
        }
        Ok(received)
    }

    /// Repeats a request until `done` accepts the response.
    pub(crate) async fn wait_until<R: Request>(
        &mut self,
        node: i32,
        request: &R,
        version: i16,
        done: impl Fn(&R::Response) -> bool,
    ) -> Result<()>
    where
        R::Response: std::fmt::Debug,
    {
        let end = Instant::now() + WAIT_LIMIT;
        loop {
            let received = self.call(node, request, version).await?;
            let response = received.response.map_err(anyhow::Error::msg)?;
            if done(&response) {
                return Ok(());
            }
            if Instant::now() >= end {
                bail!("node {node} still responds with {response:?}");
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
