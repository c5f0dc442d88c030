//! Stand-ins for fetched records. They report when they are dropped, so that the model can release a response's memory
//! at the same moment as the real consumer.
//!
//! A response's memory is released when the last of its partitions' records is dropped, whether in a queue, a lease or
//! a message. Drops count only while recording is turned on with [`record`], so that the search can discard a copy of
//! the model's state without releasing anything.

use std::cell::RefCell;

use buffer_actor::FetchEpoch;

/// The records of one partition in one response.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Data {
    pub(crate) partition: usize,
    /// The sequence number of the Fetch response that these records came in. All records of a response share its
    /// memory.
    pub(crate) reply: u64,
    pub(crate) bytes: u32,
    /// The fetch epoch of the request that fetched these records. The next field, `requested`, is the fetch offset of
    /// that request.
    pub(crate) epoch: FetchEpoch,
    pub(crate) requested: i64,
    /// The first offset of the records.
    pub(crate) first: i64,
    /// The offset after the last record.
    pub(crate) next: i64,
}

/// The notice that one partition's records from one Fetch response were dropped.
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

/// Turns the recording of dropped records on or off. Drops that were recorded but not yet collected are discarded.
pub(crate) fn record(on: bool) {
    DROPPED.set(on.then(Vec::new));
}

/// Returns the notices of the records that were dropped since the last call.
pub(crate) fn collect() -> Vec<Dropped> {
    DROPPED.with_borrow_mut(|dropped| dropped.as_mut().map(std::mem::take).unwrap_or_default())
}

/// The memory of one response, and the number of partitions whose records keep it alive.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Held {
    pub(crate) reply: u64,
    pub(crate) parts: u32,
    pub(crate) bytes: u64,
}
