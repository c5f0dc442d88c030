//! The sending side, usable from any thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use actix::{Actor, Addr};
use tokio::sync::oneshot;

use crate::actor::{Cancel, Enqueue};
use crate::machine::SendId;
use crate::{Message, ProduceError, ProducerActor};

/// A handle to a [`ProducerActor`]. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Producer {
    actor: Addr<ProducerActor>,
    next_id: Arc<AtomicU64>,
}

impl Producer {
    /// Starts the actor.
    ///
    /// # Panics
    /// Outside a `LocalSet` or an actix arbiter.
    pub fn start(actor: ProducerActor) -> Self {
        Self {
            actor: actor.start(),
            next_id: Arc::default(),
        }
    }

    /// The actor's address, for [`Stop`](actor_kit::Stop) and [`SnapshotChanged`](metadata_actor::messages::SnapshotChanged).
    pub const fn address(&self) -> &Addr<ProducerActor> {
        &self.actor
    }

    /// Writes a record and waits until all in-sync replicas have it.
    ///
    /// Dropping the future withdraws the record and releases its bytes. A request already in flight may still write it.
    ///
    /// # Errors
    /// Permanent errors immediately; transient ones after [`delivery_timeout`](crate::ProducerConfig::delivery_timeout).
    pub async fn send(&self, message: Message) -> Result<(), ProduceError> {
        let id = SendId(self.next_id.fetch_add(1, Ordering::Relaxed));
        let (reply, result) = oneshot::channel();
        self.actor.do_send(Enqueue { id, message, reply });
        let guard = CancelOnDrop(&self.actor, id);
        let result = result.await.unwrap_or(Err(ProduceError::Closed));
        std::mem::forget(guard);
        result
    }
}

struct CancelOnDrop<'a>(&'a Addr<ProducerActor>, SendId);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.do_send(Cancel(self.1));
    }
}
