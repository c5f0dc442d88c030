//! Which brokers accept telemetry (KIP-714), and the id that they have assigned to the consumer.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use kafka_protocol::messages::ApiKey;
use kafka_wire::{ApiVersionsMap, Peer};
use tokio::sync::watch;

/// The state that the reporter shares with the connections and the handles.
#[derive(Debug, Clone, Default)]
pub(crate) struct Telemetry {
    pub(crate) receivers: Receivers,
    pub(crate) instance_id: Arc<OnceLock<String>>,
}

/// The brokers that listed the telemetry APIs when the consumer last connected to them, by node id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Receivers(watch::Sender<BTreeMap<i32, Peer>>);

impl Receivers {
    /// Applies the API versions of a new connection. A bootstrap address is ignored, because a
    /// whole fleet shares it.
    pub(crate) fn update(&self, peer: &Peer, versions: &ApiVersionsMap) {
        let Some(node) = peer.node else { return };
        let apis = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];
        let is_receiver = apis.into_iter().all(|api| versions.range(api).is_some());
        self.0.send_if_modified(|receivers| {
            if is_receiver {
                receivers.insert(node, peer.clone());
            } else {
                receivers.remove(&node);
            }
            is_receiver
        });
    }

    /// Forgets a broker that cannot be reached, until another connection to it succeeds. The last
    /// one is kept, because its other connections may last.
    pub(crate) fn unreachable(&self, peer: &Peer) {
        self.0.send_if_modified(|receivers| {
            if receivers.len() > 1
                && let Some(node) = peer.node
            {
                receivers.remove(&node);
            }
            false
        });
    }

    /// Waits for a receiver, and chooses one at random.
    pub(crate) async fn choose(&self) -> Peer {
        let mut receivers = self.0.subscribe();
        loop {
            if let Some(peer) = fastrand::choice(receivers.borrow_and_update().values()) {
                return peer.clone();
            }
            // This cannot fail, because `self` is the sender.
            let _ = receivers.changed().await;
        }
    }
}
