//! Gives every acquired last delivery a call, because the broker drops one that is released.
//!
//! A ShareFetch cannot be cancelled, so it can bring a last delivery after the room for it has
//! gone: to a pause, a `retry_after`, a lower limit, or another leader's whole batch. A batch
//! handler's poll can also bring more of them than there are slots.
//!
//! A *last delivery* is one that has reached the group's limit of delivery attempts. A *slot* is
//! the right to run one of the handler's concurrent calls, and the *demand* is the number of
//! records that can start.

use std::collections::BTreeSet;

use processor_machine::LastDeliveries;
use tokio::time::Instant;
use tracing::warn;

use super::{Feed, RESPONSE_CHECK_INTERVAL};

impl Feed<'_> {
    /// Admits the acquired last deliveries before all other records, and whatever the demand is. A
    /// stop also starts them.
    pub(super) fn advance_last_deliveries(&mut self) {
        while let Some(records) = self.consumer.take_acquired_if(LastDeliveries::is_last) {
            self.admit(&records);
        }
        if self.shared.stopping.initialized() {
            self.start_last_deliveries();
        }
    }

    /// Starts the last deliveries that a stop still has, and those of the responses that arrive by
    /// `deadline`.
    pub(super) async fn await_last_deliveries(&mut self, deadline: Instant) {
        loop {
            // This is read first, so that the next line admits the records of a response that has
            // just arrived.
            let is_fetching = self.consumer.is_fetching().await == Some(true);
            self.advance_last_deliveries();
            let is_halted = self.shared.with(|state| state.scheduler.is_halted());
            if !is_fetching || is_halted || Instant::now() >= deadline {
                return;
            }
            self.acknowledge();
            self.consumer.commit_async();
            let next_check = deadline.min(Instant::now() + RESPONSE_CHECK_INTERVAL);
            let woken = self.is_woken_by(next_check);
            if self.shared.exit.unless_cut_short(woken).await.is_none() {
                return;
            }
        }
    }

    /// Exempts the unfinished last deliveries from every pause and limit, and warns if that affects
    /// a new one.
    fn start_last_deliveries(&self) {
        let held = self.held.iter();
        let last = held.filter(|(_, held)| LastDeliveries::is_last(held.delivery_count));
        let last = BTreeSet::from_iter(last.map(|(id, _)| id.clone()));
        let records = last.len();
        if self.shared.with(|state| state.scheduler.exempt(last)) {
            self.shared.workers_wanted.notify_one();
            warn!(
                group = self.shared.group(),
                records,
                "starting last deliveries despite any pause or limit, because the broker would drop them; the other waiting records will be released"
            );
        }
    }
}
