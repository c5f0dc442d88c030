//! Gives every acquired last delivery a call, because the broker drops one that is released.
//!
//! A ShareFetch cannot be cancelled, so it can bring a last delivery after the room for it has gone: to a pause, a `retry_after`, a
//! lower limit, or another leader's whole batch.

use std::sync::Arc;

use processor_machine::{Control, LastDeliveries, RouteId};
use tokio::time::Instant;
use tracing::warn;

use super::{Feed, assignment};
use crate::processor::driver::handover;
use crate::processor::model::Received;
use crate::share::Receipt;

impl Feed<'_> {
    /// Admits the acquired last deliveries before all other records, and whatever the demand is.
    pub(super) fn admit_last_deliveries(&mut self) {
        while let Some(records) = self.consumer.take_acquired_if(LastDeliveries::is_last) {
            self.admit(&records);
        }
    }

    /// The last deliveries that a finished drain has left without a call, and that the handler can still take.
    pub(super) fn untried_last_deliveries(&self) -> Vec<(Arc<Received>, Receipt)> {
        self.shared.with(|state| {
            let is_untried = |record: &Received| {
                record.delivery_count.is_some_and(LastDeliveries::is_last)
                    && !(state.scheduler).is_only_retrying(&record.assignment.partition)
                    && !state.scheduler.is_halted()
            };
            let held = self.receipts.values();
            Vec::from_iter(held.filter(|(record, _)| is_untried(record)).cloned())
        })
    }

    /// Forgets all other records, so that lifting the route's waits starts only these. Returns whether their calls ended in time.
    pub(super) async fn run_alone(
        &mut self,
        records: Vec<(Arc<Received>, Receipt)>,
        deadline: Instant,
    ) -> bool {
        let shared = self.shared;
        warn!(
            group = shared.group(),
            records = records.len(),
            "starting records despite a pause or a limit, because the broker would drop them after this delivery"
        );
        handover::release(shared, &shared.assigned());
        shared.with(|state| {
            for scope in [Some(RouteId::ONLY), None] {
                state.scheduler.control(scope, Control::Resume);
                state.scheduler.control(scope, Control::Rate(None));
            }
        });
        for (held, receipt) in records {
            let partition = &held.assignment.partition;
            let assignment = shared.with(|state| assignment(state, partition));
            let record = Received {
                delivery_count: held.delivery_count,
                ..Received::new(assignment, held.record.clone())
            };
            let arrival = self.hold((held.offset(), partition.clone()), record, receipt);
            shared
                .with(|state| (state.scheduler).admit(partition, vec![arrival], actor_kit::now()));
        }
        self.drain(deadline).await
    }
}
