//! Acts on an error that names the bad records of a batch or of a sink's write.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use processor_machine::{Finish, Mark, RecordResult};

use super::Attempt;
use super::failure::UNTIL_OUTAGE_ENDS;
use super::letters::Letter;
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
        for mut chain in chains {
            // The last record holds the key, so it ends last.
            let Some(last) = chain.pop() else { continue };
            if chain.is_empty() {
                finish_link(last);
            } else {
                shared.runtime.spawn(finish_chain(chain, last));
            }
        }
    }
}

/// Gives up the earlier records that have an error, and only then finishes the others. If a dead letter is not written, the records
/// that remain are dropped, which returns them to the queue.
async fn finish_chain(earlier: Vec<Link>, last: Link) {
    let (mut letters, mut written) = (Vec::new(), Vec::new());
    for (attempt, failure) in earlier {
        match failure {
            Some(failure) => letters.extend(attempt.begin_to_give_up(failure).map(Letter::write)),
            None => written.push(attempt),
        }
    }
    if join_all(letters).await.contains(&false) {
        drop((written, last));
        return;
    }
    for attempt in written {
        attempt.finish(Finish::Succeeded);
    }
    finish_link(last);
}

fn finish_link((attempt, failure): Link) {
    match failure {
        Some(failure) => attempt.give_up(failure),
        None => attempt.finish(Finish::Succeeded),
    }
}

/// `None` unless the error names at least one record, and only records of the write.
pub(super) fn errors_by_index(named: &Named, records: usize) -> Option<BTreeMap<usize, Failure>> {
    let fail = |error| Failure::Error(Box::new(Arc::clone(error)));
    let errors = BTreeMap::from_iter(named.errors.iter().map(|(at, error)| (*at, fail(error))));
    (*errors.last_key_value()?.0 < records).then_some(errors)
}
