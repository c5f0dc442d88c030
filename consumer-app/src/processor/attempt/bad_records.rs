//! Acts on an error that names the bad records of a batch or of a sink's write.
//!
//! A *sink* is the handler of `run_sink`, and a *write* is one of its calls. A record is *given up*
//! when it is skipped, becomes a dead letter or stops the processor. A *chain* has the records of
//! one key that need no further write, in offset order, from the first one that is given up.

use std::collections::BTreeMap;
use std::sync::Arc;

use processor_machine::{Finish, Mark, RecordResult};

use super::Attempt;
use super::failure::UNTIL_OUTAGE_ENDS;
use super::letters::{Letter, SINK_LETTER_BYTES};
use crate::processor::model::{BadRecordList, Destination, Failure, LastResort};

/// A record of a failed write that needs no further write.
struct ChainLink {
    attempt: Attempt,
    /// Why the record is given up; `None` if the sink has written it.
    failure: Option<Failure>,
}

impl ChainLink {
    /// Finishes or skips the record, or else returns its dead letter.
    fn end(self) -> Option<Letter> {
        let Some(failure) = self.failure else {
            self.attempt.finish(Finish::Succeeded);
            return None;
        };
        self.attempt.begin_to_give_up(failure)
    }
}

impl Attempt {
    /// Settles each record of the call separately: it is finished, retried or given up. `errors`
    /// has the bad records by their index in the call, and `error` is the text for the log.
    /// `are_others_written` means that the handler has stored the records that `errors` does not
    /// name.
    pub(super) fn fail_bad_records(
        self,
        errors: BTreeMap<usize, Failure>,
        are_others_written: bool,
        error: String,
    ) {
        let policy = self.shared.settings.policy_of(self.assignment().route);
        let has_topic = matches!(
            policy.last_resort(),
            LastResort::DeadLetter(Destination::Topic(_))
        );
        let is_permanent = |error: &Failure| error.mark() == Some(Mark::Permanent);
        let needs_producer = has_topic && errors.values().any(is_permanent);
        if !needs_producer || self.shared.started_producer().is_some() {
            return self.settle_each(errors, are_others_written, &error);
        }
        // The producer starts on first use. If each letter waited for that by itself, a later one
        // could pass it.
        self.shared.runtime.clone().spawn(async move {
            if let Some(attempt) = self.with_producer().await {
                attempt.settle_each(errors, are_others_written, &error);
            }
        });
    }

    fn settle_each(
        mut self,
        mut errors: BTreeMap<usize, Failure>,
        are_others_written: bool,
        error: &str,
    ) {
        let is_outage = |error: &Failure| error.mark() == Some(Mark::Outage);
        if errors.values().any(is_outage) {
            self.log_outage(error, UNTIL_OUTAGE_ENDS);
        } else {
            self.log(error, "retrying or giving up the records that it names");
        }
        // Only the records that have not failed can show that the handler's dependency works.
        self.note_contact(true, |index| !errors.contains_key(&index));
        self.forget_exclusions();
        let Some(work) = self.work.take() else {
            return;
        };
        let shared = &self.shared;
        let now = actor_kit::now();
        // If giving a record up would stop the processor, later records of its key must not finish
        // before it. Such a record is therefore retried alone first, even after a permanent error.
        let last_resort = shared.settings.policy_of(work.route()).last_resort();
        let may_give_up = !matches!(last_resort, LastResort::Stop);
        let marks = |error: &Failure| (error.mark(), error.delay());
        let mut results = Vec::with_capacity(work.len());
        for index in 0..work.len() {
            // A `Hopeless` record may be given up without another write, and a `Faulty` one is
            // retried alone. An `Unavailable` one joins a later write after its delay, and an
            // `Unwritten` one joins the next write.
            let result = match errors.get(&index).map(marks) {
                None if are_others_written => RecordResult::Written,
                None => RecordResult::Unwritten,
                Some((Some(Mark::Outage), delay)) => RecordResult::Unavailable(delay),
                Some((Some(Mark::Permanent), _)) if may_give_up => RecordResult::Hopeless,
                Some((_, delay)) => RecordResult::Faulty(delay),
            };
            results.push(result);
        }
        let chains = shared.with(|state| {
            state.totals.retries += 1;
            // The scheduler keeps the error for its reports on the unfinished records.
            state.scheduler.note_error(&work, error);
            // The records that need another write return to their queues, and the others remain.
            let remains = state.scheduler.settle_each(work, results, now);
            for single in remains.finished {
                shared.finish(state, single, Finish::Succeeded, &[], now);
            }
            // Each record of a chain becomes an attempt of its own, with its error if it has one.
            let mut chains = Vec::with_capacity(remains.chains.len());
            for records in remains.chains {
                let mut chain = Vec::with_capacity(records.len());
                for (index, work) in records {
                    let attempt = Self::new(shared, state, work);
                    let failure = errors.remove(&index);
                    chain.push(ChainLink { attempt, failure });
                }
                chains.push(chain);
            }
            chains
        });
        for chain in chains {
            if let LastResort::DeadLetter(Destination::Sink(_)) = last_resort {
                shared.runtime.spawn(store_in_order(chain));
            } else {
                post_in_order(chain);
            }
        }
    }
}

/// Ends a chain's records without waiting for their letters. The scheduler lets none of them finish
/// before an earlier one. A letter's topic needs a producer that has started.
fn post_in_order(chain: Vec<ChainLink>) {
    for link in chain {
        let Some(letter) = link.end() else { continue };
        // The partition's next owner gets this record, so the later ones are dropped and stay
        // unfinished too.
        if !letter.post() {
            return;
        }
    }
}

/// Passes a chain's letters to a `DeadLetterSink`, one at a time. If one is not stored, the later
/// records are dropped, which returns them to the queue.
async fn store_in_order(mut chain: Vec<ChainLink>) {
    for link in &mut chain {
        link.attempt.set_extra_bytes(0, SINK_LETTER_BYTES);
    }
    let mut are_stored = true;
    for mut link in chain {
        link.attempt.set_extra_bytes(SINK_LETTER_BYTES, 0);
        if are_stored && let Some(letter) = link.end() {
            are_stored = letter.write().await;
        }
    }
}

/// The errors of a call with `records` records, by index. Returns `None` if the list is empty or
/// has an index outside the call; the caller then treats the whole call as failed.
pub(super) fn errors_by_index(
    named: &BadRecordList,
    records: usize,
) -> Option<BTreeMap<usize, Failure>> {
    let mut errors = BTreeMap::new();
    for (index, error) in &named.errors {
        if *index >= records {
            return None;
        }
        errors.insert(*index, Failure::Error(Box::new(Arc::clone(error))));
    }
    if errors.is_empty() {
        return None;
    }
    Some(errors)
}
