//! Ends a sink's write or a batch whose records have different results. [`sort_results`] decides
//! what follows for each record.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. A
//! *batch* here is a call of `run_batches`. While a record *holds* its key, no other call gets a
//! later record of that key. A *permit* is the retry budget's consent to one call that is likely to
//! fail.

use std::time::Instant;

use slab::Slab;

use super::partition::Partition;
use super::work::Call;
use super::{Outcome, Retry, Scheduler, Work};
use crate::batching::{RecordResult, sort_results};
use crate::queue::Batch;
use crate::retries::ProbeResult;

/// Records of one key in offset order, with their indices in the write. The first is to be given
/// up, and each of the others is either written or to be given up. The last one holds the key.
pub type Chain<T> = Vec<(usize, Work<T>)>;

/// The records that need no further write. They still count as running.
#[derive(Debug)]
#[non_exhaustive]
pub struct Remains<T> {
    /// The written records, which must be settled before the next start.
    pub finished: Vec<Work<T>>,
    /// The records to give up, with the written ones that must wait for them.
    pub chains: Vec<Chain<T>>,
}

impl<T> Work<T> {
    /// Splits a write that has returned its slot into single records, each of which counts as a
    /// running call.
    fn divide(self, partitions: &mut Slab<Partition<T>>) -> Vec<Self> {
        let call = Call {
            records: 1,
            ..self.call
        };
        let mut singles = Vec::with_capacity(self.len());
        for (owner, batch) in self.into_parts() {
            // The partition has counted these records as one call, and each will now end by itself.
            partitions[owner.partition].running += batch.len() - 1;
            let records = batch.into_records();
            singles.extend(records.map(|record| Self::new(call, owner, Batch::single(record))));
        }
        singles
    }
}

/// What the results of a call show about an outage of its store.
fn probe_result(results: &[RecordResult]) -> ProbeResult {
    let is_unavailable = |result: &RecordResult| matches!(result, RecordResult::Unavailable(_));
    let has_met_outage = results.iter().any(is_unavailable);
    let has_bad_record = results.contains(&RecordResult::Hopeless);
    if results.contains(&RecordResult::Written) || (has_bad_record && !has_met_outage) {
        ProbeResult::Succeeded
    } else {
        ProbeResult::Failed
    }
}

impl<T> Scheduler<T> {
    /// Ends a write with one result per record, in the order of [`Work::jobs`]. The records that
    /// must be written again return to their queues, and the caller must settle the others.
    pub fn settle_each(
        &mut self,
        mut work: Work<T>,
        results: Vec<RecordResult>,
        now: Instant,
    ) -> Remains<T> {
        let is_sink = self.routes[work.call.route.0].is_sink();
        // Without a sink, a record that is named with an outage is retried alone.
        let failing = if is_sink {
            self.failing_partitions(&work, &results)
        } else {
            Vec::new()
        };
        let mut outcome = Outcome::Succeeded;
        // The call as a whole has failed only if it has stored no record.
        if !results.contains(&RecordResult::Written) {
            self.call_failed(&work.call, now);
            outcome = Outcome::Named;
        }
        self.end_call(&mut work.call, outcome, now);
        self.end_probes(&work, probe_result(&results));
        let singles = work.divide(&mut self.partitions).into_iter().zip(results);
        let sorted = sort_results(singles, is_sink, |single| {
            (single.owner.partition, &mut single.first)
        });
        for (mut single, outcome, delay) in sorted.retries {
            single.call.retry = delay.map_or(Retry::Backoff, Retry::After);
            self.settle(single, outcome, now);
        }
        for (id, records) in failing {
            self.partitions[id].retries.first_attempts_failed(records);
            self.refresh(id);
        }
        Remains {
            finished: sorted.finished,
            chains: sorted.chains,
        }
    }

    /// The partitions with a backlog whose records have all met an outage, and the numbers of those
    /// records. Their next writes need a permit, or the backlog would be sent as fast as it is
    /// read. A share group's backlog is still at the broker.
    fn failing_partitions(
        &self,
        work: &Work<T>,
        mut results: &[RecordResult],
    ) -> Vec<(usize, u32)> {
        let mut failing = Vec::new();
        let others = work.others.iter().map(|(owner, part)| (*owner, part.len()));
        let is_outage = |result: &RecordResult| matches!(result, RecordResult::Unavailable(_));
        for (owner, records) in std::iter::once((work.owner, 1 + work.rest.len())).chain(others) {
            let Some(own) = results.split_off(..records) else {
                break;
            };
            let partition = &self.partitions[owner.partition];
            let has_backlog = partition.queue.fresh() > 0 || self.acquisition.is_some();
            if has_backlog && own.iter().all(is_outage) {
                failing.push((owner.partition, u32::try_from(records).unwrap_or(u32::MAX)));
            }
        }
        failing
    }
}
