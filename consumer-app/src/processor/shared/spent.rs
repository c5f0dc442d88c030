//! Returns finished records to the intake, which reuses their memory.
//!
//! An allocator that must take back on one thread what it handed out on another costs more than all the scheduling of a short call.

use std::sync::Arc;

use crate::processor::model::delivery::Received;
use crate::processor::model::settings::RECORD_OVERHEAD;

/// The records take at most this fraction of the budget, besides it. The intake can hold as much again.
const SHARE: u64 = 32;

#[derive(Debug)]
pub(crate) struct Spent {
    records: Vec<Arc<Received>>,
    bytes: u64,
    limit: u64,
}

impl Spent {
    pub(crate) const fn new(budget: u64) -> Self {
        Self {
            records: Vec::new(),
            bytes: 0,
            limit: budget / SHARE,
        }
    }

    /// Returns the record if there is no room for it, so that the caller can free it outside its lock.
    pub(crate) fn offer(&mut self, record: Arc<Received>) -> Option<Arc<Received>> {
        let bytes = self.bytes + record.record.size() as u64 + RECORD_OVERHEAD;
        if bytes > self.limit {
            return Some(record);
        }
        self.bytes = bytes;
        self.records.push(record);
        None
    }

    /// The application may still hold some of these.
    pub(crate) fn take(&mut self) -> Vec<Arc<Received>> {
        self.bytes = 0;
        let next = Vec::with_capacity(self.records.len());
        std::mem::replace(&mut self.records, next)
    }
}
