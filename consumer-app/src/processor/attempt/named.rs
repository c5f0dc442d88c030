//! Acts on an error that names the bad records of a batch or of a sink's write.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use processor_machine::{Finish, Mark, RecordResult};

use super::Attempt;
use super::failure::UNTIL_OUTAGE_ENDS;
use crate::processor::model::{Failure, LastResort, Named};

/// A record that needs no further write, with its error unless the sink has written it.
type Link = (Attempt, Option<Failure>);

impl Attempt {
    /// Settles each record of the call by itself.
    pub(super) fn fail_named(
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
        self.note_contact(true, |index| !errors.contains_key(&index));
        let Some(work) = self.work.take() else {
            return;
        };
        let (shared, now) = (&self.shared, actor_kit::now());
        // A record that stops the processor must not be overtaken by later ones of its key, so it is written alone first.
        let last_resort = shared.settings.policy_of(work.route()).last_resort();
        let may_give_up = !matches!(last_resort, LastResort::Stop);
        let marks = |error: &Failure| (error.mark(), error.delay());
        let result = |index| match errors.get(&index).map(marks) {
            None if are_others_written => RecordResult::Written,
            None => RecordResult::Unwritten,
            Some((Some(Mark::Outage), delay)) => RecordResult::Unavailable(delay),
            Some((Some(Mark::Permanent), _)) if may_give_up => RecordResult::Hopeless,
            Some((_, delay)) => RecordResult::Faulty(delay),
        };
        let results = Vec::from_iter((0..work.len()).map(result));
        let chains = shared.with(|state| {
            state.totals.retries += 1;
            state.scheduler.note_error(&work, error);
            let remains = state.scheduler.settle_each(work, results, now);
            for single in remains.finished {
                shared.finish(state, single, Finish::Succeeded, &[], now);
            }
            let mut link = |(index, work)| (Self::new(shared, state, work), errors.remove(&index));
            let chains = remains.chains.into_iter();
            Vec::from_iter(chains.map(|chain| Vec::from_iter(chain.into_iter().map(&mut link))))
        });
        for chain in chains {
            shared.runtime.spawn(finish_chain(chain));
        }
    }
}

/// Gives up the records that have an error, and only then finishes the others. If a dead letter is not written, the records that
/// remain are dropped, which returns them to the queue.
async fn finish_chain(mut chain: Vec<Link>) {
    // The last record holds the key, so it ends last.
    let Some(last) = chain.pop() else { return };
    let (failed, written): (Vec<_>, Vec<_>) =
        chain.into_iter().partition(|(_, error)| error.is_some());
    let results = join_all(failed.into_iter().map(finish_link)).await;
    if results.contains(&false) {
        drop((written, last));
        return;
    }
    for link in written.into_iter().chain([last]) {
        finish_link(link).await;
    }
}

/// Returns whether the record has finished.
async fn finish_link((attempt, failure): Link) -> bool {
    let Some(failure) = failure else {
        attempt.finish(Finish::Succeeded);
        return true;
    };
    match attempt.begin_to_give_up(failure) {
        Some(letter) => letter.await,
        None => true,
    }
}

/// `None` unless the error names at least one record, and only records of the write.
pub(super) fn errors_by_index(named: &Named, records: usize) -> Option<BTreeMap<usize, Failure>> {
    let fail = |error| Failure::Error(Box::new(Arc::clone(error)));
    let errors = BTreeMap::from_iter(named.errors.iter().map(|(at, error)| (*at, fail(error))));
    (*errors.last_key_value()?.0 < records).then_some(errors)
}
