//! Passes the outbox's outputs and dead letters to the producer, and acts on the results.

use std::convert::Infallible;
use std::sync::Arc;

use processor_machine::Finish;
use producer_actor::{ProduceError, SendFailure, Submission, Ticket};

use super::Attempt;
use crate::processor::model::error::{Failure, Permanent, ProcessorError};
use crate::processor::model::unwritable_topic::UnwritableTopic;
use crate::processor::shared::Shared;

/// The results that are applied under one lock, so that a large response does not stop the handlers for long.
const RESULTS_PER_LOCK: usize = 256;

pub(crate) async fn write_continuously(shared: &Arc<Shared>) -> Infallible {
    // The producer starts with the first write.
    shared.outbox_changed.notified().await;
    if let Ok(producer) = shared.producer().await {
        let mut results = producer.list_results();
        producer.submit(take_submissions(shared));
        loop {
            tokio::select! {
                biased;
                results = results.recv() => match results {
                    Some(results) => results.chunks(RESULTS_PER_LOCK).for_each(|chunk| apply(shared, chunk)),
                    None => break,
                },
                () = shared.outbox_changed.notified() => producer.submit(take_submissions(shared)),
            }
        }
    }
    loop {
        drop(take_submissions(shared));
        for ticket in shared.with_quietly(|state| Vec::from_iter(state.outbox.tickets())) {
            reject(shared, ticket, ProduceError::Closed);
        }
        shared.outbox_changed.notified().await;
    }
}

fn take_submissions(shared: &Shared) -> Vec<Submission> {
    shared.with_quietly(|state| {
        let submissions = state.outbox.take_submissions();
        for submission in &submissions {
            if let Submission::Withdraw(ticket) = submission {
                state.awaited_letters.remove(ticket);
            }
        }
        submissions
    })
}

fn apply(shared: &Arc<Shared>, results: &[(Ticket, Result<(), SendFailure>)]) {
    let now = actor_kit::now();
    shared.with(|state| {
        for (ticket, _) in results.iter().filter(|(_, result)| result.is_ok()) {
            state.outbox.acknowledged(*ticket, now);
            shared.settle_written(state, now);
            if let Some(caller) = state.awaited_letters.remove(ticket) {
                // The runtime may be shutting down.
                let _ = caller.send(());
            }
        }
    });
    for (ticket, result) in results {
        if let Err(failure) = result {
            reject(shared, *ticket, failure.error.clone());
        }
    }
}

fn reject(shared: &Arc<Shared>, ticket: Ticket, error: ProduceError) {
    let Some((work, how)) =
        shared.with(|state| state.outbox.rejected(&mut state.scheduler, ticket))
    else {
        return;
    };
    let attempt = Attempt::new(shared, work);
    let fails_input = error.is_caused_by_record()
        || (error.unwritable_topic().is_some()
            && shared.settings.unwritable_topic == UnwritableTopic::FailRecord);
    if how == Finish::DeadLettered {
        attempt.dead_letter_failed(Failure::Error(error.into()));
    } else if fails_input {
        attempt.fail(Failure::Error(Permanent::new(error).into()));
    } else {
        let (partition, record) = (&attempt.assignment().partition, &attempt.first.received);
        let error = ProcessorError::cannot_write(partition, record.offset(), error);
        shared.fail(error);
    }
}
