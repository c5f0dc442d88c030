//! The state of each record, as its entry in the partition's `segments` stores it.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable: in
//! `Staged` with transactions, and in `Writing` without.

use producer_actor::PackedMessages;

/// How a record has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finish {
    /// The record's handler has succeeded.
    Succeeded,
    /// The record was given up without a trace.
    Skipped,
    /// The record was given up as a dead letter.
    DeadLettered,
}

#[derive(Debug)]
pub(crate) enum State {
    /// The record is waiting, running or in backoff.
    Pending,
    /// The record's outputs are in the producer, or it waits for those of an earlier record of its
    /// key.
    Writing(Write),
    /// The record's write was withdrawn, so that the record can be given up. It keeps its place
    /// among the writes of its key.
    Recalled(Write),
    /// The record's outputs wait for a transaction to commit them.
    Staged(Outputs),
    Finished,
}

/// The write of one record's outputs or dead letter, outside a transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    /// The outputs that Kafka has yet to acknowledge.
    pub(crate) unacknowledged: u32,
    /// What the write adds to the record's memory.
    pub(crate) bytes: u32,
    /// The write's place among the writes of its key.
    pub(crate) place: u32,
    /// The number of the record's earlier writes. Their results may still arrive, and this number
    /// tells them from those of the present write.
    pub(crate) recalls: u8,
    pub(crate) how: Finish,
    /// An operator has given the record up. That does not wait for earlier records, which may be
    /// the stuck ones.
    pub(crate) is_dismissed: bool,
    /// The key's next record cannot start before this one has finished.
    pub(crate) holds_key: bool,
}

/// A record's outputs that wait for a transaction. With the small fields first, [`State`] needs no
/// separate tag.
#[doc(hidden)]
#[derive(Debug, Clone)]
#[repr(C)]
pub struct Outputs {
    pub how: Finish,
    /// The outputs are in the open transaction.
    pub(crate) is_selected: bool,
    /// Brokers have accepted the outputs, in a transaction that another record's rejection has
    /// aborted.
    pub(crate) is_accepted: bool,
    /// How often the outputs have timed out in a transaction of their own.
    pub(crate) timeouts: u8,
    pub messages: PackedMessages,
}
