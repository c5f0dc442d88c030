//! Decides whether a bootstrap server may move the client to another cluster.
//!
//! A bootstrap address that leads to another cluster means a failover to a standby, or only that
//! the address was reused: bootstrap lists usually name brokers. It is a failover if no known broker
//! and no bootstrap server responds with the old id, and most *witnesses* have the new one. Those are
//! the bootstrap servers, and also the brokers if the address was a broker's.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::task::{JoinSet, spawn_local};
use tracing::warn;

use super::{ControlClient, LinkOptions};
use crate::connect::require_cluster;
use crate::connection::request_without_topics;
use crate::{Address, Peer, WireError};

/// Connects to `peer`, and follows it to another cluster if that is a failover.
pub(super) async fn connect(
    peer: &Peer,
    options: &LinkOptions,
) -> Result<ControlClient, WireError> {
    let error = match options.connect(peer.clone()).await {
        Ok(client) => return Ok(client),
        Err(error) => error,
    };
    let (
        None,
        WireError::OtherCluster {
            expected, found, ..
        },
    ) = (peer.node, &error)
    else {
        return Err(error);
    };
    // Silent brokers take longer than many callers wait. A task of its own reaches the decision all
    // the same, and their next attempt benefits from it.
    let old = Arc::clone(expected);
    let new = found.clone();
    let deciding = decide(options.clone(), peer.address.clone(), old, new);
    match spawn_local(deciding).await {
        Ok(Decision::Leave) => options.connect(peer.clone()).await,
        Ok(Decision::Stay) | Err(_) => Err(error),
    }
}

enum Decision {
    Stay,
    Leave,
}

/// `introducer` is the bootstrap server that has responded with the id `new`.
async fn decide(
    options: LinkOptions,
    introducer: Address,
    old: Arc<str>,
    new: Option<Arc<str>>,
) -> Decision {
    let (Some(history), Some(check)) = (options.connector.setup_history(), options.cluster_check())
    else {
        return Decision::Stay;
    };
    let brokers = check.brokers();
    let was_broker = brokers.contains(&introducer);
    let mut witnesses = BTreeSet::from([introducer]);
    witnesses.extend(history.logins.bootstrap_servers());
    if was_broker {
        witnesses.extend(brokers.iter().cloned());
    }
    let mut addresses = witnesses.clone();
    addresses.extend(brokers);
    let mut probes = JoinSet::new();
    for address in addresses {
        probes.spawn_local(probe(address, options.clone()));
    }
    let mut moved = 0;
    while let Some(result) = probes.join_next().await {
        match result {
            Ok(Ok(())) => return Decision::Stay,
            Ok(Err(WireError::OtherCluster { peer, found, .. }))
                if found == new && witnesses.contains(&peer.address) =>
            {
                moved += 1;
            }
            _ => {}
        }
    }
    // Silence does not show a failover, because all brokers may be restarting. An operator moves
    // all addresses, of which some may be down, whereas addresses are reused one by one.
    if 2 * moved <= witnesses.len() {
        return Decision::Stay;
    }
    if check.replace(&old, new.clone()) {
        warn!(
            ?old,
            ?new,
            "no broker responds with the old cluster id; following bootstrap.servers to another cluster"
        );
    }
    Decision::Leave
}

/// Succeeds if `address` serves the client's cluster.
///
/// Only a connection to the client's cluster opens. The request shows that the broker also serves
/// that cluster, and has not been retired with REBOOTSTRAP_REQUIRED (KIP-1102).
async fn probe(address: Address, options: LinkOptions) -> Result<(), WireError> {
    let peer = Peer {
        node: None,
        address,
    };
    let client = options.connect(peer.clone()).await?;
    let request = request_without_topics();
    let response = client.call(&request, options.setup_timeout).await?;
    require_cluster(&peer, &response)
}
