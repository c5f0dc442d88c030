//! The open control connections, one per broker.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::Address;
use kafka_wire::control::ControlClient;

/// Each connection with the time of its last response. Sorted, so that a simulation closes them in a repeatable order.
#[derive(Debug, Default)]
pub(super) struct Connections(BTreeMap<Address, (ControlClient, Instant)>);

impl Connections {
    pub(super) fn get(&self, address: &Address) -> Option<ControlClient> {
        let (client, _) = self.0.get(address)?;
        client.failure().is_none().then(|| client.clone())
    }

    /// Sends no further requests on a connection. Those in flight keep it open: ListOffsets may wait for remote storage (KIP-1075).
    pub(super) fn retire(&mut self, address: &Address) {
        self.0.remove(address);
    }

    /// Keeps a connection that responded. One to a bootstrap address is closed after use.
    pub(super) fn keep(&mut self, now: Instant, client: ControlClient) {
        if client.peer().node.is_some() {
            self.0.insert(client.peer().address.clone(), (client, now));
        }
    }

    /// Drops failed connections, and those to addresses that have left the cluster.
    pub(super) fn retain(&mut self, is_broker: impl Fn(&Address) -> bool) {
        self.0
            .retain(|address, (client, _)| client.failure().is_none() && is_broker(address));
    }

    /// Closes idle connections before a middlebox drops them silently. Returns when the next one expires.
    pub(super) fn close_idle(&mut self, now: Instant, max_idle: Duration) -> Option<Instant> {
        let idle_until = |used: Instant| used.checked_add(max_idle);
        self.0
            .retain(|_, (_, used)| idle_until(*used).is_none_or(|until| now < until));
        self.0
            .values()
            .filter_map(|(_, used)| idle_until(*used))
            .min()
    }
}
