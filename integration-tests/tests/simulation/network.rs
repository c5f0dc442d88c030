//! Connects consumers and the test broker to the simulated network.
//!
//! Each broker node is a separate host, so that it can be cut off, slow or down by itself. The broker itself runs on
//! one further host, because its nodes share state and need one clock, whereas each host has its own. A node's host
//! therefore only relays bytes between its connections and the broker.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};

use consumer_app::connect::{Connect, ConnectFuture, Stream};
use test_broker::{Listener, TestBroker};
use tokio::io::{DuplexStream, copy_bidirectional};
use tokio::sync::{mpsc, watch};
use turmoil::net::{TcpListener, TcpStream};

/// The port that the test broker advertises by default, as in `node-1:9092`.
pub(crate) const PORT: u16 = 9092;

/// The buffer size in each direction between a node's host and the broker.
const PIPE: usize = 64 * 1024;

/// The host of a node.
pub(crate) fn host_of(node: i32) -> String {
    format!("node-{node}")
}

/// The pairs of hosts that currently cannot reach each other.
///
/// The simulated network drops their traffic, but refuses a connection attempt, whereas a real network would stay
/// silent. [`Dial`] therefore checks this set first.
#[derive(Clone, Default)]
pub(crate) struct Cuts(Arc<Mutex<BTreeSet<(String, String)>>>);

impl Cuts {
    /// Drops all traffic between a client and a node. Nothing is retransmitted, so a connection that has lost data
    /// stays silent permanently.
    pub(crate) fn cut(&self, client: &str, node: i32) {
        turmoil::partition(client, host_of(node));
        self.change(|cuts| cuts.insert((client.to_owned(), host_of(node))));
    }

    pub(crate) fn heal(&self, client: &str, node: i32) {
        turmoil::repair(client, host_of(node));
        self.change(|cuts| cuts.remove(&(client.to_owned(), host_of(node))));
    }

    fn change<R>(&self, change: impl FnOnce(&mut BTreeSet<(String, String)>) -> R) -> R {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The connector of a client host. An attempt to reach a node that is cut off never completes.
pub(crate) struct Dial {
    pub(crate) client: String,
    pub(crate) cuts: Cuts,
}

impl Connect for Dial {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let way = (self.client.clone(), host.to_owned());
            if self.cuts.change(|cuts| cuts.contains(&way)) {
                std::future::pending::<()>().await;
            }
            Ok(Box::new(TcpStream::connect((host, port)).await?) as Stream)
        })
    }
}

/// The channel on which a node's host passes its connections to the broker, or `None` while the node is down.
type Endpoint = Option<mpsc::UnboundedSender<DuplexStream>>;

/// The endpoints of all nodes.
#[derive(Clone, Default)]
pub(crate) struct Endpoints(Rc<RefCell<BTreeMap<i32, watch::Sender<Endpoint>>>>);

impl Endpoints {
    /// Makes the broker accept a node's connections. Call it on the broker's host, while the node is up.
    pub(crate) fn open(&self, broker: &TestBroker, node: i32) -> Result<(), test_broker::Error> {
        let (endpoint, incoming) = mpsc::unbounded_channel();
        broker.serve(node, Incoming(incoming))?;
        self.endpoint(node).send_replace(Some(endpoint));
        Ok(())
    }

    /// Stops listening, so that new connections are refused.
    pub(crate) fn close(&self, node: i32) {
        self.endpoint(node).send_replace(None);
    }

    fn endpoint(&self, node: i32) -> watch::Sender<Endpoint> {
        self.0.borrow_mut().entry(node).or_default().clone()
    }

    /// Runs on a node's host, and relays its connections to the broker.
    pub(crate) async fn serve(self, node: i32) -> turmoil::Result {
        let mut endpoint = self.endpoint(node).subscribe();
        loop {
            let sender = endpoint.wait_for(Option::is_some).await?.clone();
            let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
            loop {
                tokio::select! {
                    biased;
                    closed = endpoint.wait_for(Option::is_none) => {
                        closed?;
                        break;
                    }
                    accepted = listener.accept() => {
                        let (outside, _) = accepted?;
                        let (inside, connection) = tokio::io::duplex(PIPE);
                        if sender.as_ref().is_some_and(|sender| sender.send(connection).is_ok()) {
                            // Tasks from `spawn` would end in a nondeterministic order when the host crashes.
                            tokio::task::spawn_local(relay(outside, inside));
                        }
                    }
                }
            }
        }
    }
}

/// Copies bytes in both directions until both sides have finished or one fails.
async fn relay(mut outside: TcpStream, mut inside: DuplexStream) {
    let relayed = copy_bidirectional(&mut outside, &mut inside).await;
    if let Err(error) = relayed {
        tracing::debug!(%error, "a connection broke");
    }
}

struct Incoming(mpsc::UnboundedReceiver<DuplexStream>);

impl Listener for Incoming {
    type Stream = DuplexStream;

    async fn accept(&mut self) -> io::Result<DuplexStream> {
        match self.0.recv().await {
            Some(connection) => Ok(connection),
            // The endpoint was closed or replaced, so no further connection arrives.
            None => std::future::pending().await,
        }
    }
}
