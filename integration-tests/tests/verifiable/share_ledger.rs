//! The deliveries and acknowledgements that the events of share consumers report.

use std::collections::HashSet;

use anyhow::Result;

use crate::consumers::MEMBERS;
use crate::events::ShareEvent;
use crate::members::Ledger;

/// The arrays have one count per member, over all its processes.
#[derive(Debug, Default)]
pub(crate) struct ShareLedger {
    /// Deliveries, including repeated ones.
    pub(crate) consumed: [u64; MEMBERS],
    /// Acknowledgements that the broker has confirmed.
    pub(crate) acknowledged: [u64; MEMBERS],
    /// The partition and offset of each record that was delivered.
    records: HashSet<(i32, i64)>,
}

impl ShareLedger {
    pub(crate) fn total_consumed(&self) -> u64 {
        self.consumed.iter().sum()
    }

    pub(crate) fn total_acknowledged(&self) -> u64 {
        self.acknowledged.iter().sum()
    }

    pub(crate) fn unique_consumed(&self) -> u64 {
        self.records.len() as u64
    }
}

impl Ledger for ShareLedger {
    type Event = ShareEvent;

    fn apply(&mut self, member: usize, event: ShareEvent) -> Result<()> {
        match event {
            ShareEvent::RecordsConsumed { count, partitions } => {
                self.consumed[member] += count;
                for set in partitions {
                    let records = set.offsets.iter().map(|offset| (set.partition, *offset));
                    self.records.extend(records);
                }
            }
            ShareEvent::OffsetsAcknowledged { success, count } if success => {
                self.acknowledged[member] += count;
            }
            ShareEvent::OffsetsAcknowledged { .. } | ShareEvent::Other => {}
        }
        Ok(())
    }
}
