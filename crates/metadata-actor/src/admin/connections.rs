//! The connections of an admin client, and the time of each one's latest response.
//!
//! A proxy or a firewall can stop forwarding a connection without closing it. Only the silence
//! reveals that, and a call may end before `request.timeout.ms` has closed the connection.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use kafka_types::{Address, Peer};
use kafka_wire::control::{Link, LinkOptions, Pool};

/// When a connection has last delivered a response, or else was first requested. Each call that
/// uses the connection holds a clone.
pub(super) type LastResponse = Rc<Cell<Instant>>;

/// At most one connection per address.
#[derive(Default)]
pub(super) struct Connections {
    pool: Pool,
    last_responses: BTreeMap<Address, LastResponse>,
}

impl Connections {
    /// Returns the link to a peer, which concurrent calls share even before it is open.
    pub(super) fn share(
        &mut self,
        now: Instant,
        peer: Peer,
        options: &LinkOptions,
    ) -> (Link, LastResponse) {
        let entry = self.last_responses.entry(peer.address.clone());
        let last_response = Rc::clone(entry.or_insert_with(|| Rc::new(Cell::new(now))));
        (self.pool.share(now, peer, options), last_response)
    }

    pub(super) fn is_open(&self, address: &Address) -> bool {
        self.pool.open(address).is_some()
    }

    /// Whether an open connection is used by no call, and has been silent for at least `silence`.
    pub(super) fn is_dormant(&self, now: Instant, address: &Address, silence: Duration) -> bool {
        let Some(last_response) = self.last_responses.get(address) else {
            return false;
        };
        let is_in_use = Rc::strong_count(last_response) > 1;
        self.is_open(address) && !is_in_use && now - last_response.get() >= silence
    }

    /// Closes the connections that have been unused for `connections.max.idle.ms`.
    pub(super) fn close_idle(&mut self, now: Instant, max_idle: Option<Duration>) {
        self.pool.close_idle(now, max_idle);
    }

    /// Drops the connections that have been silent for at least `silence`. A call that is using
    /// one keeps it open until its request ends.
    pub(super) fn drop_silent(&mut self, now: Instant, silence: Duration) {
        self.last_responses
            .retain(|_, last_response| now - last_response.get() < silence);
        self.pool
            .retain(|address| self.last_responses.contains_key(address));
    }

    /// Drops the connections to all other addresses.
    pub(super) fn retain(&mut self, is_wanted: impl Fn(&Address) -> bool) {
        self.last_responses.retain(|address, _| is_wanted(address));
        self.pool.retain(is_wanted);
    }
}
