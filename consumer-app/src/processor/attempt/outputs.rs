//! Acts on the results of the outputs and dead letters that are written outside a transaction.
//!
//! A *ticket* identifies the outputs of one input record. The scheduler *withdraws* a write that
//! must no longer be sent, for example because its partition was lost, or because an earlier record
//! of its key has stopped the processor.

use std::convert::Infallible;
use std::sync::Arc;

use processor_machine::Finish;
use producer_actor::{ProduceError, Ticket};
use tokio::task::coop;

use super::Attempt;
use crate::processor::model::{Failure, Permanent, ProcessorError, UnwritableTopic};
use crate::processor::shared::Shared;

/// The results that are applied under one lock, so that a large response does not stop the handlers
/// for long.
const RESULTS_PER_LOCK: usize = 256;

/// Passes the producer's results to the scheduler, and the scheduler's withdrawals to the producer.
/// With transactions it does nothing, because each transaction reports its own outcome.
pub(crate) async fn follow_writes(shared: &Arc<Shared>) -> Infallible {
    let is_transactional = shared.settings.is_transactional();
    let producer = loop {
        if !is_transactional && let Some(producer) = shared.started_producer() {
            break producer;
        }
        shared.writes_changed.notified().await;
    };
    loop {
        let mut results = tokio::select! {
            biased;
            results = producer.output_results() => results,
            () = shared.writes_changed.notified() => Default::default(),
        };
        // The scheduler finishes records fastest if their tickets ascend.
        results.written.sort();
        for tickets in results.written.chunks(RESULTS_PER_LOCK) {
            acknowledge(shared, tickets);
        }
        // If a rejection stops the processor, `reject` withdraws the later writes of the record's
        // key. It must therefore precede `take_withdrawals`.
        for (ticket, error) in &results.failed {
            reject(shared, *ticket, error.clone());
        }
        let withdrawn = shared.with(|state| {
            // The finished records have freed memory, which other partitions may be waiting for.
            state.scheduler.end_response();
            let mut withdrawn = state.scheduler.take_withdrawals();
            // The producer also drops the remaining outputs of a record whose write has failed.
            withdrawn.extend(results.failed.iter().map(|(ticket, _)| *ticket));
            // Dropping the sender shows a waiting task that its dead letter was not written.
            for ticket in &withdrawn {
                state.awaited_letters.remove(ticket);
            }
            withdrawn
        });
        if !withdrawn.is_empty() {
            producer.withdraw(&withdrawn);
        }
        // Results can arrive faster than they are applied, and the intake shares this task.
        coop::consume_budget().await;
    }
}

/// Reports acknowledged outputs to the scheduler, and wakes the tasks that wait for dead letters
/// among them.
fn acknowledge(shared: &Shared, tickets: &[Ticket]) {
    shared.with(|state| {
        state.scheduler.acknowledged(tickets, actor_kit::now());
        for ticket in tickets {
            if let Some(caller) = state.awaited_letters.remove(ticket) {
                // The caller is gone if the runtime is shutting down.
                let _ = caller.send(());
            }
        }
        shared.count_written(state);
    });
}

/// Acts on a failed write. If the output itself is at fault, or the policy for its unwritable topic
/// says so, its input record fails. Any other failure, and that of any dead letter, stops the
/// processor.
fn reject(shared: &Arc<Shared>, ticket: Ticket, error: ProduceError) {
    let failed = shared.with(|state| {
        let (work, how) = state.scheduler.write_failed(ticket, actor_kit::now())?;
        Some((Attempt::new(shared, state, work), how))
    });
    // The scheduler no longer waits for this write, so its failure concerns no record.
    let Some((attempt, how)) = failed else {
        return;
    };
    let fails_input = error.is_caused_by_record()
        || (error.unwritable_topic().is_some()
            && shared.settings.unwritable_topic == UnwritableTopic::FailRecord);
    if how == Finish::DeadLettered {
        attempt.dead_letter_failed(Failure::Error(error.into()));
    } else if fails_input {
        attempt.fail(Failure::Error(Permanent::new(error).into()));
    } else {
        attempt.cannot_write(error);
    }
}

impl Attempt {
    /// Stops the processor with an error that names the record, which stays unfinished.
    pub(super) fn cannot_write(self, error: ProduceError) {
        let partition = &self.assignment().partition;
        let record = &self.first.received;
        let error = ProcessorError::cannot_write(partition, record.offset(), error);
        self.shared.fail(error);
    }
}
