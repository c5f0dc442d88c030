//! The requests in flight.

use std::collections::BTreeMap;
use std::time::Instant;

use kafka_protocol::messages::ApiKey;
use kafka_types::Peer;

use crate::model::{Connection, RequestId};

#[derive(Debug, Default)]
pub(super) struct Requests {
    count: u64,
    in_flight: BTreeMap<RequestId, Sent>,
}

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) api: ApiKey,
    pub(super) peer: Peer,
    pub(super) connection: Connection,
    pub(super) at: Instant,
}

impl Requests {
    pub(super) fn begin(&mut self, sent: Sent) -> RequestId {
        self.count += 1;
        let id = RequestId(self.count);
        self.in_flight.insert(id, sent);
        id
    }

    pub(super) fn end(&mut self, id: RequestId) -> Option<Sent> {
        self.in_flight.remove(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(super) fn is_in_flight(&self, api: ApiKey) -> bool {
        self.in_flight.values().any(|sent| sent.api == api)
    }
}
