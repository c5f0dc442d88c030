//! Waits for the results of lists. A list has the records of one `send_all`.
//!
//! A list succeeds when all its records are written. Its first failure is its result, and withdraws
//! its other records.
//!
//! To *withdraw* a record is to fail it without a further attempt. A *run* is consecutive records
//! of one batch, and its `set` is the id of their list.

use std::collections::{BTreeMap, BTreeSet};

use super::writer::{Settled, Writer};
use super::{CallId, Effect};
use crate::{Cause, Message, ProduceError, SendFailure};

#[derive(Debug, Default)]
pub(super) struct Lists {
    /// How many records of each list have no result.
    pending: BTreeMap<CallId, usize>,
    /// The lists that have ended, but still have records in the writer.
    ended: BTreeSet<CallId>,
}

impl Lists {
    /// Passes a list's records to the writer. An empty list succeeds at once.
    pub(super) fn add(&mut self, writer: &mut Writer, id: CallId, messages: &[Message]) {
        if messages.is_empty() {
            writer.effects.push(Effect::CompleteSend(id, Ok(())));
        } else {
            self.pending.insert(id, messages.len());
        }
        writer.enqueue(id, messages, &[]);
    }

    /// Stops waiting for a list. Its records that have no result are withdrawn by the next
    /// [`withdraw`](Self::withdraw).
    pub(super) fn end(&mut self, id: CallId) {
        let left = self.pending.remove(&id).unwrap_or(0);
        if left > 0 {
            self.ended.insert(id);
        }
    }

    /// Completes the lists that have their result now.
    pub(super) fn settled(&mut self, writer: &mut Writer, settled: &Settled) {
        for run in &settled.runs {
            // The run belongs to another kind of caller, or to a list that has ended.
            let Some(left) = self.pending.get_mut(&run.set) else {
                continue;
            };
            *left -= run.count();
            let result = match settled.cause() {
                None if *left > 0 => continue,
                None => Ok(()),
                Some(Cause::Write(error)) => {
                    Err(SendFailure::new(run.indices.first(), *error.clone()))
                }
                // A list's records have no deadline and may be repeated, so any other cause means
                // that the producer has stopped.
                Some(_) => Err(SendFailure::new(run.indices.first(), ProduceError::Closed)),
            };
            self.end(run.set);
            writer.effects.push(Effect::CompleteSend(run.set, result));
        }
    }

    /// Withdraws the records of all lists that have ended, in one pass.
    pub(super) fn withdraw(&mut self, writer: &mut Writer) {
        let ended = std::mem::take(&mut self.ended);
        if !ended.is_empty() {
            writer.fail_where(|run| ended.contains(&run.set), &Cause::Aborted);
        }
    }
}
