//! Ends a sink's write or a batch whose records have different results, and keeps the order of each
//! key.
//!
//! No record finishes while an earlier one of its key may still be written, whether by a retry or
//! by the partition's next owner. An upsert would otherwise keep the older value.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. A
//! *batch* here is a call of `run_batches`. A record is *named* if the handler has reported an
//! error for it. While a record *holds* its key, no other call gets a later record of that key. A
//! *permit* is the retry budget's consent to one call that is likely to fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use slab::Slab;

use crate::queue::Batch;
use crate::scheduler::partition::Partition;
use crate::scheduler::work::Call;
use crate::scheduler::{Outcome, Retry, Scheduler, Work};

/// What a sink has reported about one record of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordResult {
    /// The sink has stored the record.
    Written,
    /// The record is not at fault, and joins the next write.
    Unwritten,
    /// The store cannot take the record for now. It joins a later write after this delay, or else
    /// after a backoff.
    Unavailable(Option<Duration>),
    /// The record is retried alone, after this delay if there is one.
    Faulty(Option<Duration>),
    /// The record may be given up without another write.
    Hopeless,
}

impl RecordResult {
    /// Without a sink, each named record is retried alone, and the error of that call decides about
    /// it.
    const fn without_sink(self) -> Self {
        match self {
            Self::Written | Self::Unwritten | Self::Faulty(_) => self,
            Self::Unavailable(delay) => Self::Faulty(delay),
            Self::Hopeless => Self::Faulty(None),
        }
    }
}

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

impl<T> Scheduler<T> {
    /// Ends a write with one result per record, in the order of [`Work::jobs`]. The records that
    /// must be written again return to their queues, and the caller must settle the others.
    pub fn settle_each(
        &mut self,
        mut work: Work<T>,
        mut results: Vec<RecordResult>,
        now: Instant,
    ) -> Remains<T> {
        let mut finished = Vec::new();
        let mut chains = Vec::<Chain<T>>::new();
        let mut retried_keys = BTreeSet::new();
        let mut chain_of_key = BTreeMap::<_, usize>::new();
        let mut retries = Vec::new();
        let is_batch = !self.routes[work.call.route.0].is_sink();
        if is_batch {
            results = Vec::from_iter(results.into_iter().map(RecordResult::without_sink));
        }
        let failing = self.failing_partitions(&work, &results);
        let mut outcome = Outcome::Succeeded;
        // The call as a whole has failed only if it has stored no record.
        if !results.contains(&RecordResult::Written) {
            self.call_failed(&work.call, now);
            outcome = Outcome::Named;
        }
        self.end_call(&mut work.call, outcome, now);
        let singles = work.divide(&mut self.partitions).into_iter().zip(results);
        for (index, (mut single, result)) in singles.enumerate() {
            let key = single.first.key.map(|key| (single.owner.partition, key));
            let follows_retry = key.is_some_and(|key| retried_keys.contains(&key));
            // A record after a retried one of its key is written again, even if the sink has stored
            // it. The retry would otherwise overwrite it with the older value.
            let retry = match result {
                RecordResult::Written | RecordResult::Hopeless if !follows_retry => None,
                RecordResult::Written | RecordResult::Unwritten => Some((Outcome::Abandoned, None)),
                RecordResult::Unavailable(delay) => Some((Outcome::Unavailable, delay)),
                RecordResult::Faulty(delay) => Some((Outcome::Named, delay)),
                RecordResult::Hopeless => Some((Outcome::Named, None)),
            };
            if let Some(retry) = retry {
                // A batch's record can wait for its backoff only while it holds its key.
                single.first.holds_key |= is_batch && !follows_retry;
                retried_keys.extend(key);
                retries.push((single, retry));
            } else if let Some(&chain) = key.and_then(|key| chain_of_key.get(&key)) {
                // An earlier record of the key is to be given up, and this one must not finish
                // first.
                chains[chain].push((index, single));
            } else if result == RecordResult::Hopeless {
                if let Some(key) = key {
                    chain_of_key.insert(key, chains.len());
                }
                chains.push(vec![(index, single)]);
            } else {
                finished.push(single);
            }
        }
        // The key passes to its chain or its retry, which a later call would otherwise overtake.
        let passes =
            |key| chain_of_key.contains_key(&key) || (is_batch && retried_keys.contains(&key));
        for single in &mut finished {
            let key = single.first.key.map(|key| (single.owner.partition, key));
            if key.is_some_and(passes) {
                single.first.holds_key = false;
            }
        }
        // The key must stay held until the whole chain has finished.
        for chain in &mut chains {
            let last = chain.len() - 1;
            for (place, (_, single)) in chain.iter_mut().enumerate() {
                single.first.holds_key = place == last;
            }
        }
        for (mut single, (outcome, delay)) in retries {
            single.call.retry = delay.map_or(Retry::Backoff, Retry::After);
            self.settle(single, outcome, now);
        }
        for (id, records) in failing {
            self.partitions[id].retries.first_attempts_failed(records);
            self.refresh(id);
        }
        Remains { finished, chains }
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
