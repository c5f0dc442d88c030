//! Pushes the metrics that a broker requests (KIP-714).
//!
//! The reporter is a task on the actors' thread. It does nothing until one of the consumer's connections has found a
//! broker with the telemetry APIs, and then opens a connection of its own, so that no other request waits behind it.
//! [`machine`] decides which request is next and when, [`payload`] selects the metrics, and [`otlp`] encodes them.

mod machine;
mod otlp;
mod payload;
mod reporter;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use kafka_protocol::messages::ApiKey;
use kafka_wire::{ApiVersionsMap, Peer};
use tokio::sync::watch;

pub(crate) use self::reporter::Reporter;
use crate::handle::ConsumerHandle;

/// The state that the reporter shares with the connections and the handles.
#[derive(Debug, Clone, Default)]
pub(crate) struct Telemetry {
    pub(crate) receivers: Receivers,
    instance_id: Arc<OnceLock<String>>,
}

/// The brokers that listed the telemetry APIs when the consumer last connected to them, by node id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Receivers(watch::Sender<BTreeMap<i32, Peer>>);

impl Receivers {
    /// Applies the API versions of a new connection. A bootstrap address is ignored, because a whole fleet shares it.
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

    /// Forgets a broker that cannot be reached, until another connection to it succeeds. The last one is kept, because its
    /// other connections may last.
    fn unreachable(&self, peer: &Peer) {
        self.0.send_if_modified(|receivers| {
            if let Some(node) = peer.node.filter(|_| receivers.len() > 1) {
                receivers.remove(&node);
            }
            false
        });
    }

    /// Waits for a receiver, and chooses one at random.
    async fn choose(&self) -> Peer {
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

impl ConsumerHandle {
    /// The id under which the brokers know this consumer's telemetry (KIP-714), in the form that Kafka's tools take;
    /// Java's `clientInstanceId`. It is `None` until a broker has assigned one, and always with
    /// `enable.metrics.push=false` or in a cluster without a telemetry plugin.
    ///
    /// ```
    /// # fn example(consumer: &consumer_app::Consumer) {
    /// if let Some(id) = consumer.client_instance_id() {
    ///     println!("to select this consumer, match client_instance_id={id}");
    /// }
    /// # }
    /// ```
    pub fn client_instance_id(&self) -> Option<&str> {
        self.ports.telemetry.instance_id.get().map(String::as_str)
    }
}
