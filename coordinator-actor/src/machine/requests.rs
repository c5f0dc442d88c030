//! The requests in flight, and for how long the coordinator's connection has been idle.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_types::Peer;

use crate::model::AskId;

#[derive(Debug, Default)]
pub(super) struct Requests {
    count: u64,
    in_flight: BTreeMap<AskId, Sent>,
    /// `connections.max.idle.ms`.
    pub(super) max_idle: Option<Duration>,
    idle_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) api: ApiKey,
    pub(super) peer: Peer,
    pub(super) at: Instant,
}

impl Requests {
    pub(super) fn begin(&mut self, sent: Sent) -> AskId {
        self.count += 1;
        let id = AskId(self.count);
        self.in_flight.insert(id, sent);
        self.idle_since = None;
        id
    }

    pub(super) fn end(&mut self, id: AskId, now: Instant) -> Option<Sent> {
        let sent = self.in_flight.remove(&id)?;
        self.idle_since = self.in_flight.is_empty().then_some(now);
        Some(sent)
    }

    pub(super) fn is_in_flight(&self, api: ApiKey) -> bool {
        self.in_flight.values().any(|sent| sent.api == api)
    }

    /// When the idle connection is to be closed.
    pub(super) fn idle_deadline(&self) -> Option<Instant> {
        self.idle_since?.checked_add(self.max_idle?)
    }

    /// Returns true once when the idle deadline has passed.
    pub(super) fn expire_idle(&mut self, now: Instant) -> bool {
        let is_due = self.idle_deadline().is_some_and(|at| at <= now);
        self.idle_since.take_if(|_| is_due).is_some()
    }
}
