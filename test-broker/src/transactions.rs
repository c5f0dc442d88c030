//! The transaction coordinator (KIP-98): where each transactional id lives, and when its
//! transaction is next due.
//!
//! The current time is always an argument. Callers must run
//! [`Cluster::advance_transactions`](crate::cluster::Cluster::advance_transactions) before they
//! handle a request or inspect a transaction.

mod describe;
mod transaction;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

pub use describe::{TransactionDescription, TransactionState};
pub(crate) use transaction::{Markers, Outcome, Participant, Producer, Protocol, Transaction};

use crate::groups::Coordinators;
use crate::settings::TransactionSettings;

/// `transaction.max.timeout.ms`.
const MAX_TIMEOUT: Duration = Duration::from_secs(900);

/// The source of producer ids.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    next: i64,
}

impl ProducerIds {
    pub(crate) fn allocate(&mut self) -> i64 {
        let id = self.next;
        self.next += 1;
        id
    }
}

/// All transactional ids of the cluster. They belong to no node, because Kafka keeps them in a
/// replicated topic.
#[derive(Debug)]
pub(crate) struct Transactions {
    /// The leaders of the partitions of `__transaction_state`.
    pub(crate) coordinators: Coordinators,
    pub(crate) producer_ids: ProducerIds,
    settings: TransactionSettings,
    by_id: BTreeMap<Arc<str>, Transaction>,
    /// Each transaction's deadline, in time order.
    due: BTreeSet<(Duration, Arc<str>)>,
    due_changed: Arc<Notify>,
}

impl Transactions {
    pub(crate) fn new(nodes: &[i32], settings: TransactionSettings) -> Self {
        Self {
            coordinators: Coordinators::new(nodes),
            producer_ids: ProducerIds::default(),
            settings,
            by_id: BTreeMap::new(),
            due: BTreeSet::new(),
            due_changed: Arc::new(Notify::new()),
        }
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Transaction> {
        self.by_id.get(id)
    }

    pub(crate) fn describe(&self) -> Vec<TransactionDescription> {
        let all = self.by_id.iter();
        all.map(|(id, found)| found.describe(id)).collect()
    }

    /// Applies an InitProducerId that arrived at `node`.
    pub(crate) fn init(
        &mut self,
        node: i32,
        id: &str,
        current: Option<Producer>,
        timeout_ms: i32,
        now: Duration,
    ) -> Result<Producer, ResponseError> {
        if id.is_empty() {
            return Err(ResponseError::InvalidRequest);
        }
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        if timeout.is_zero() || timeout > MAX_TIMEOUT {
            return Err(ResponseError::InvalidTransactionTimeout);
        }
        self.coordinators.check(id, node)?;
        if self.by_id.contains_key(id) {
            return self.change(id, |found, ids| found.init(current, timeout, now, ids));
        }
        let producer = Producer {
            id: self.producer_ids.allocate(),
            epoch: self.settings.first_epoch,
        };
        let created = Transaction::new(producer, timeout, self.settings);
        self.by_id.insert(Arc::from(id), created);
        Ok(producer)
    }

    /// Applies any other request that arrived at `node`.
    pub(crate) fn request<T>(
        &mut self,
        node: i32,
        id: &str,
        apply: impl FnOnce(&mut Transaction, &mut ProducerIds) -> Result<T, ResponseError>,
    ) -> Result<T, ResponseError> {
        if id.is_empty() {
            return Err(ResponseError::InvalidRequest);
        }
        self.coordinators.check(id, node)?;
        self.change(id, apply)
    }

    /// Consults the coordinator before a transactional write, as a partition's leader does
    /// (KIP-890). In version 2 this adds the participant; in version 1 the client must have added
    /// it.
    pub(crate) fn admit_write(
        &mut self,
        id: &str,
        producer: Producer,
        participant: Participant,
        protocol: Protocol,
        now: Duration,
    ) -> Result<(), ResponseError> {
        let node = self.coordinators.of(id);
        let node = node.ok_or(ResponseError::CoordinatorNotAvailable)?;
        let admitted = self.request(node, id, |found, _| match protocol {
            Protocol::V1 => found.verify(producer, &participant),
            Protocol::V2 => found.add(producer, [participant], now),
        });
        admitted.map_err(|error| match error {
            ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
            error => error,
        })
    }

    /// Forgets a transactional id unless its transaction is open. Returns whether it did.
    pub(crate) fn expire(&mut self, id: &str) -> bool {
        let is_idle = self.get(id).is_some_and(|found| found.deadline().is_none());
        is_idle && self.by_id.remove(id).is_some()
    }

    pub(crate) fn has_deadlines(&self) -> bool {
        !self.due.is_empty()
    }

    /// The earliest deadline, and a future that completes when any deadline changes.
    pub(crate) fn next(&self) -> (Option<Duration>, OwnedNotified) {
        let first = self.due.first().map(|(time, _)| *time);
        (first, Arc::clone(&self.due_changed).notified_owned())
    }

    /// Aborts the transactions that have timed out, and completes the next one whose markers are
    /// due.
    pub(crate) fn poll_markers(&mut self, now: Duration) -> Option<Markers> {
        while let Some((time, id)) = self.due.first().filter(|(time, _)| *time <= now).cloned() {
            let markers = self.change(&id, |found, ids| Ok(found.handle_deadline(time, ids)));
            if let Some(markers) = markers.ok()? {
                return Some(markers);
            }
        }
        None
    }

    /// Changes a transaction and reschedules its deadline.
    fn change<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut Transaction, &mut ProducerIds) -> Result<T, ResponseError>,
    ) -> Result<T, ResponseError> {
        let found = self.by_id.get_mut(id);
        let found = found.ok_or(ResponseError::InvalidProducerIdMapping)?;
        let before = found.deadline();
        let result = change(found, &mut self.producer_ids);
        let after = found.deadline();
        if before != after {
            if let Some(before) = before {
                self.due.remove(&(before, Arc::from(id)));
            }
            self.due.extend(after.map(|after| (after, Arc::from(id))));
            self.due_changed.notify_waiters();
        }
        result
    }
}
