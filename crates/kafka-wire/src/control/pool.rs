//! Reuse and idle expiry of control connections.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::OnceCell;

use super::{ControlClient, MAX_RESPONSE_BYTES, failover};
use crate::connect::{ClusterCheck, Connect};
use crate::{Address, Peer, WireError};

/// How control connections are opened.
#[derive(Clone)]
pub struct LinkOptions {
    /// `client.id`.
    pub client_id: Arc<str>,
    /// `socket.connection.setup.timeout.ms`.
    pub setup_timeout: Duration,
    /// Opens the streams.
    pub connector: Arc<dyn Connect>,
}

impl LinkOptions {
    /// The check of `metadata.cluster.check.enable`. It has no effect until it has learned the
    /// cluster's id.
    #[doc(hidden)]
    pub fn cluster_check(&self) -> Option<&Arc<ClusterCheck>> {
        self.connector.setup_history()?.cluster_check()
    }

    pub(super) async fn connect(&self, peer: Peer) -> Result<ControlClient, WireError> {
        let connector = &*self.connector;
        let limit = self.setup_timeout;
        ControlClient::connect(connector, peer, &self.client_id, MAX_RESPONSE_BYTES, limit).await
    }
}

/// A connection that opens on first use and closes with its last clone.
#[derive(Clone)]
pub struct Link {
    peer: Peer,
    options: LinkOptions,
    client: Rc<OnceCell<ControlClient>>,
}

impl Link {
    /// Creates a link that belongs to no pool.
    pub fn new(peer: Peer, options: LinkOptions) -> Self {
        Self {
            peer,
            options,
            client: Rc::default(),
        }
    }

    /// The broker.
    pub const fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The connection. The first caller opens it while others wait; the errors are those of
    /// [`ControlClient::connect`].
    pub async fn client(&self) -> Result<&ControlClient, WireError> {
        let connect = || failover::connect(&self.peer, &self.options);
        self.client.get_or_try_init(connect).await
    }

    fn is_healthy(&self) -> bool {
        self.client.get().and_then(ControlClient::failure).is_none()
    }
}

/// At most one link per broker, with the time of its last use. Sorted, so that links close in a
/// repeatable order.
#[derive(Default)]
pub struct Pool(BTreeMap<Address, (Link, Instant)>);

impl Pool {
    /// The pooled link to `peer`, or else a new one, which joins the pool only through
    /// [`keep`](Self::keep).
    pub fn link(&self, peer: Peer, options: &LinkOptions) -> Link {
        // An address may fail the cluster check as a broker's, and pass it as a bootstrap server's.
        let fits = |link: &Link| link.peer == peer || link.client.initialized();
        match self.0.get(&peer.address) {
            Some((link, _)) if link.is_healthy() && fits(link) => link.clone(),
            _ => Link::new(peer, options.clone()),
        }
    }

    /// Like [`link`](Self::link), but a new link joins the pool before it opens, so that concurrent
    /// callers share it.
    #[doc(hidden)]
    pub fn share(&mut self, now: Instant, peer: Peer, options: &LinkOptions) -> Link {
        let link = self.link(peer, options);
        let address = link.peer.address.clone();
        self.0.insert(address, (link.clone(), now));
        link
    }

    /// The pooled link to `address` and its connection, if that is open.
    #[doc(hidden)]
    pub fn open(&self, address: &Address) -> Option<(&Link, &ControlClient)> {
        let (link, _) = self.0.get(address).filter(|(link, _)| link.is_healthy())?;
        Some((link, link.client.get()?))
    }

    /// Keeps a link for reuse, unless it leads to a bootstrap address.
    pub fn keep(&mut self, now: Instant, link: Link) {
        if link.peer.node.is_some() {
            self.0.insert(link.peer.address.clone(), (link, now));
        }
    }

    /// Drops failed and unwanted links. Requests in flight keep theirs open.
    pub fn retain(&mut self, is_wanted: impl Fn(&Address) -> bool) {
        self.0
            .retain(|address, (link, _)| link.is_healthy() && is_wanted(address));
    }

    /// Closes idle links before a middlebox drops them silently (`connections.max.idle.ms`).
    /// Returns when the next one expires.
    pub fn close_idle(&mut self, now: Instant, max_idle: Option<Duration>) -> Option<Instant> {
        let expiry = |(link, used): &(Link, Instant)| {
            let is_idle = Rc::strong_count(&link.client) == 1;
            if !is_idle {
                return None;
            }
            used.checked_add(max_idle?)
        };
        self.0
            .retain(|_, entry| expiry(entry).is_none_or(|at| now < at));
        self.0.values().filter_map(expiry).min()
    }
}
