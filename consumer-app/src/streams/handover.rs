//! The rebalance listener that ends the streams of revoked partitions, and waits until they are
//! dropped. The other streams continue during that wait.

use std::sync::Arc;
use std::time::Duration;

use coordinator_actor::RebalanceEvent;
use kafka_types::TopicPartition;
use tokio::sync::oneshot;
use tracing::warn;

use super::slot::{Slot, Slots};
use crate::RebalanceContext;
use crate::facade::{Ports, WakeAt};
use crate::group::{Callback, Callbacks};

pub(super) struct Listener {
    pub(super) ports: Ports,
    pub(super) slots: Slots,
    pub(super) drain_timeout: Duration,
    pub(super) application: Option<Arc<dyn Callbacks>>,
}

impl Callbacks for Listener {
    fn prepare(self: Arc<Self>, event: &RebalanceEvent) -> Option<Callback> {
        match event {
            RebalanceEvent::Revoked(partitions) => {
                let ended = self.end(partitions);
                Some(Box::pin(async move { self.drain(&ended).await }))
            }
            RebalanceEvent::Lost(partitions) => {
                // Another member may already own these, so waiting would save no duplicate.
                self.end(partitions);
                None
            }
            RebalanceEvent::Assigned(_) | RebalanceEvent::Checkpoint => None,
        }
    }

    fn call(self: Arc<Self>, context: RebalanceContext, event: RebalanceEvent) -> Callback {
        Box::pin(async move {
            let is_assigned = matches!(event, RebalanceEvent::Assigned(_));
            if let Some(listener) = self.application.clone() {
                listener.call(context, event).await;
            }
            if is_assigned {
                self.ports.streams.reassigned();
            }
        })
    }
}

impl Listener {
    /// Ends the partitions' streams. A late event must not end the stream of a later assignment.
    fn end(&self, partitions: &[TopicPartition]) -> Vec<Arc<Slot>> {
        let mut slots = self.slots.lock();
        let mut ended = Vec::new();
        for partition in partitions {
            if slots
                .get(partition)
                .is_some_and(|slot| !slot.is_assigned(&self.ports.shared))
            {
                ended.extend(slots.remove(partition));
            }
        }
        for slot in &ended {
            slot.end();
        }
        ended
    }

    async fn drain(&self, slots: &[Arc<Slot>]) {
        // The timer runs on the actors' thread, because the caller's runtime may have none.
        let (wake, timeout) = oneshot::channel();
        let at = actor_kit::now() + self.drain_timeout;
        self.ports.facade.do_send(WakeAt { at, wake });
        let dropped = async {
            for slot in slots {
                slot.dropped().await;
            }
        };
        tokio::select! {
            biased;
            () = dropped => return,
            _ = timeout => {}
        }
        for slot in slots.iter().filter(|slot| slot.dropped_at().is_none()) {
            warn!(
                partition = %slot.partition().name(),
                "the stream of a revoked partition was not dropped within the drain timeout; the next owner repeats its unfinished records"
            );
        }
    }
}
