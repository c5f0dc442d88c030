//! Lets a broker reject a connection that was meant for another node or cluster (KIP-1242).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kafka_types::Peer;
use tokio::sync::Notify;

/// The cluster that a client's connections expect.
#[derive(Debug, Default)]
pub struct ClusterCheck {
    id: Mutex<Option<Arc<str>>>,
    pub(crate) rejection: Notify,
}

/// The broker that a connection must reach.
pub(crate) struct Expected {
    pub(crate) cluster: Arc<str>,
    pub(crate) node: i32,
}

impl ClusterCheck {
    /// Stores the id of the latest Metadata response. A rejection leaves it in place, or the retry
    /// would go unchecked.
    pub fn learn(&self, id: Option<&str>) {
        *self.id() = id.map(Arc::from);
    }

    /// Completes when a broker has rejected a connection since the last call.
    pub async fn rejected(&self) {
        self.rejection.notified().await;
    }

    /// A bootstrap address may lead to any broker.
    pub(crate) fn expected(&self, peer: &Peer) -> Option<Expected> {
        Some(Expected {
            node: peer.node?,
            cluster: self.id().clone()?,
        })
    }

    fn id(&self) -> MutexGuard<'_, Option<Arc<str>>> {
        self.id.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
