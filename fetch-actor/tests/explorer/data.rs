//! Stand-ins for fetched records. Their `Drop` implementation reports when they are freed, so that
//! the model can release a Fetch response's memory at the same moment as the real consumer would.
//!
//! A response's memory is released when the records of all its partitions have been freed, whether
//! they were in a queue, a lease or a message. Reporting is turned on with [`record`] only while an
//! event runs, so that the search can discard a copy of the model's state without that counting as
//! a release.

use std::cell::RefCell;

use buffer_actor::FetchEpoch;

/// The records of one partition in one response.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Data {
    pub(crate) partition: usize,
    /// The sequence number of the Fetch response that these records came in. All records of a
    /// response share its memory.
    pub(crate) reply: u64,
    pub(crate) bytes: u32,
    /// The fetch epoch that the partition had when these records were requested.
    pub(crate) epoch: FetchEpoch,
    pub(crate) requested: i64,
    /// The first offset of the records.
    pub(crate) first: i64,
    /// The offset after the last record.
    pub(crate) next: i64,
}

/// A notice that one partition's records from one Fetch response were freed by Rust's `Drop`,
/// whether or not they had been delivered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dropped {
    pub(crate) partition: usize,
    pub(crate) reply: u64,
    pub(crate) bytes: u32,
}

thread_local! {
    static DROPPED: RefCell<Option<Vec<Dropped>>> = const { RefCell::new(None) };
}

impl Drop for Data {
    fn drop(&mut self) {
        DROPPED.with_borrow_mut(|dropped| {
            if let Some(dropped) = dropped {
                dropped.push(Dropped {
                    partition: self.partition,
                    reply: self.reply,
                    bytes: self.bytes,
                });
            }
        });
    }
}

/// Sets whether freeing a `Data` value (a stand-in for fetched records) leaves a notice for the
/// model's memory accounting. Notices that have not been collected yet are deleted.
pub(crate) fn record(on: bool) {
    DROPPED.set(on.then(Vec::new));
}

/// Returns a notice for each `Data` value (a stand-in for fetched records) that was freed since the
/// last call.
pub(crate) fn collect() -> Vec<Dropped> {
    DROPPED.with_borrow_mut(|dropped| dropped.as_mut().map(std::mem::take).unwrap_or_default())
}

/// A Fetch response that is still in memory: its size, and how many references to its records
/// remain. Its memory is released when that count reaches zero.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Held {
    pub(crate) reply: u64,
    pub(crate) parts: u32,
    pub(crate) bytes: u64,
}
