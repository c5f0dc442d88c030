//! Sorts the records of a sink's write or of a batch that have different results, and keeps the
//! order of each key.
//!
//! No record finishes while an earlier one of its key may still be written, whether by a retry or
//! by the partition's next owner. An upsert would otherwise keep the older value.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. A
//! *batch* here is a call of `run_batches`. A record is *named* if the handler has reported an
//! error for it. While a record *holds* its key, no other call gets a later record of that key.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Outcome;
use crate::queue::PendingRecord;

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

/// The records of a call, by what follows for them. `R` is the caller's handle of one record.
#[derive(Debug)]
pub(crate) struct Sorted<R> {
    /// The written records that wait for no other.
    pub(crate) finished: Vec<R>,
    /// For each key with a record to give up, that record and the later ones that need no further
    /// write, with their indices in the call. The last one holds the key.
    pub(crate) chains: Vec<Vec<(usize, R)>>,
    /// The records that need another call, each with its outcome and the handler's delay.
    pub(crate) retries: Vec<(R, Outcome, Option<Duration>)>,
}

/// Sorts the records of a call, which are in their order in it. `record_of` returns the id of a
/// record's partition, and the record.
pub(crate) fn sort_results<R, T>(
    results: impl Iterator<Item = (R, RecordResult)>,
    is_sink: bool,
    record_of: impl Fn(&mut R) -> (usize, &mut PendingRecord<T>),
) -> Sorted<R> {
    let mut finished = Vec::new();
    let mut chains = Vec::<Vec<(usize, R)>>::new();
    let mut retries = Vec::new();
    let mut retried_keys = BTreeSet::new();
    let mut chain_of_key = BTreeMap::<_, usize>::new();
    for (index, (mut single, result)) in results.enumerate() {
        let result = if is_sink {
            result
        } else {
            result.without_sink()
        };
        let (partition, record) = record_of(&mut single);
        let key = record.key.map(|key| (partition, key));
        let follows_retry = key.is_some_and(|key| retried_keys.contains(&key));
        // A record after a retried one of its key is written again, even if the sink has stored it.
        // The retry would otherwise overwrite it with the older value.
        let retry = match result {
            RecordResult::Written | RecordResult::Hopeless if !follows_retry => None,
            RecordResult::Written | RecordResult::Unwritten => Some((Outcome::Abandoned, None)),
            RecordResult::Unavailable(delay) => Some((Outcome::Unavailable, delay)),
            RecordResult::Faulty(delay) => Some((Outcome::Named, delay)),
            RecordResult::Hopeless => Some((Outcome::Named, None)),
        };
        if let Some((outcome, delay)) = retry {
            // A batch's record can wait for its backoff only while it holds its key.
            record.holds_key |= !is_sink && !follows_retry;
            retried_keys.extend(key);
            retries.push((single, outcome, delay));
        } else if let Some(&chain) = key.and_then(|key| chain_of_key.get(&key)) {
            // An earlier record of the key is to be given up, and this one must not finish first.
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
    let passes = |key| chain_of_key.contains_key(&key) || (!is_sink && retried_keys.contains(&key));
    for single in &mut finished {
        let (partition, record) = record_of(single);
        if record.key.is_some_and(|key| passes((partition, key))) {
            record.holds_key = false;
        }
    }
    // The key must stay held until the whole chain has finished.
    for chain in &mut chains {
        let last = chain.len() - 1;
        for (place, (_, single)) in chain.iter_mut().enumerate() {
            let (_, record) = record_of(single);
            record.holds_key = place == last;
        }
    }
    Sorted {
        finished,
        chains,
        retries,
    }
}
