//! Gives every acquired last delivery a call, and a dead letter if a stop leaves it unfinished. The
//! broker drops a last delivery that is released.
//!
//! A ShareFetch cannot be cancelled, so it can bring a last delivery after the room for it has
//! gone: to a pause, a `retry_after`, a lower limit, or another leader's whole batch. A batch
//! handler's poll can also bring more of them than there are slots.
//!
//! A *last delivery* is one that has reached the group's limit of delivery attempts. A *slot* is
//! the right to run one of the handler's concurrent calls, and the *demand* is the number of
//! records that can start.

use std::collections::BTreeSet;

use processor_machine::{LastDeliveries, RecordId, RouteId, Withdrawal};
use tokio::time::Instant;
use tracing::{error, warn};

use super::{Feed, RESPONSE_CHECK_INTERVAL};
use crate::processor::attempt::Attempt;
use crate::processor::model::{Failure, LastResort};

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
        let last = self.unfinished_last_deliveries();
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

    /// Writes the unfinished last deliveries as dead letters by `deadline`, if the processor has a
    /// destination for them, and logs those that remain. The calls must have been cancelled.
    ///
    /// `skip_failed` rejects none of them. A release drops a last delivery just the same, but keeps
    /// the record in a group whose limit of deliveries is higher than the processor assumes.
    pub(super) async fn give_up_last_deliveries(&mut self, deadline: Instant) {
        let policy = self.shared.settings.policy_of(RouteId::ONLY);
        let last = self.unfinished_last_deliveries();
        if matches!(policy.last_resort(), LastResort::DeadLetter(_)) && !last.is_empty() {
            for id in &last {
                self.begin_dead_letter(id);
            }
            self.drain(deadline).await;
        }
        for (offset, partition) in self.unfinished_last_deliveries() {
            error!(
                group = self.shared.group(),
                %partition,
                offset,
                "stopping during this record's last delivery, without a dead letter; the record is dropped unless the group has raised share.delivery.count.limit"
            );
        }
    }

    /// Starts to write a record's dead letter. It does nothing if the scheduler cannot return the
    /// record, as when a call blocks its thread or a stream's application has the delivery.
    fn begin_dead_letter(&self, (offset, partition): &RecordId) {
        let taken = self.shared.with(|state| {
            state.assignments.get(partition)?.allow_dismissals();
            let scheduler = &mut state.scheduler;
            // A letter that the producer has sent cannot be taken back, so another would repeat it.
            if scheduler.awaits_dead_letter(partition, *offset) {
                return None;
            }
            let last_error = scheduler.last_error(partition, *offset).map(str::to_owned);
            let withdrawal = scheduler.withdraw(partition, *offset, actor_kit::now());
            let Withdrawal::Taken(work) = withdrawal else {
                return None;
            };
            Some((Attempt::without_call(self.shared, state, *work), last_error))
        });
        let Some((attempt, last_error)) = taken else {
            return;
        };
        let cause = match last_error {
            Some(error) => format!("; last error: {error}"),
            None => String::new(),
        };
        let message = format!("the processor stopped during the record's last delivery{cause}");
        attempt.give_up(Failure::Error(message.into()));
    }

    fn unfinished_last_deliveries(&self) -> BTreeSet<RecordId> {
        let held = self.held.iter();
        let last = held.filter(|(_, held)| LastDeliveries::is_last(held.delivery_count));
        last.map(|(id, _)| id.clone()).collect()
    }
}
