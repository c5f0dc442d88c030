//! The unacknowledged records of one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use super::SendId;
use crate::{Message, ProduceError};

/// The limit for a request with several records, below the default `max.message.bytes`.
const MAX_REQUEST_BYTES: usize = 1_000_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) topic: Arc<str>,
    /// `None` until the partition count is known.
    pub(super) partition: Option<i32>,
}

impl Route {
    pub(super) fn index(&self) -> Option<usize> {
        usize::try_from(self.partition?).ok()
    }
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) message: Message,
    pub(super) enqueued: Instant,
    /// The most records in a batch that starts with this one. Halving it isolates a record that the broker rejects.
    pub(super) batch_limit: usize,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Ready,
    AwaitingMetadata,
    InFlight,
    BackingOff(Instant),
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// In send order, including those in flight.
    pub(super) records: BTreeMap<SendId, Pending>,
    pub(super) state: State,
    /// Consecutive failures.
    pub(super) failures: u32,
    pub(super) last_error: Option<ProduceError>,
}

impl Queue {
    /// A request in flight runs to its own timeout. If its records expired, the caller would send them again although the broker
    /// may be about to acknowledge them.
    pub(super) fn can_expire(&self) -> bool {
        self.state != State::InFlight
    }

    /// The oldest records that fit into a request that already holds `request_bytes`. An empty request accepts any record.
    pub(super) fn next_batch(&self, request_bytes: &mut usize) -> Vec<(SendId, Message)> {
        let limit = self
            .records
            .values()
            .next()
            .map_or(0, |first| first.batch_limit);
        let mut batch = Vec::new();
        for (id, pending) in self.records.iter().take(limit) {
            let total = *request_bytes + pending.message.size();
            if *request_bytes > 0 && total > MAX_REQUEST_BYTES {
                break;
            }
            *request_bytes = total;
            batch.push((*id, pending.message.clone()));
        }
        batch
    }
}
