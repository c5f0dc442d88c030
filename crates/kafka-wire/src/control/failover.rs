//! Decides whether a bootstrap server may move the client to another cluster.
//!
//! A bootstrap address that leads to another cluster means a failover to a standby, or only that
//! the address was reused: bootstrap lists usually name brokers. It is a failover if no known broker
//! and no bootstrap server responds with the old id.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::task::{JoinSet, spawn_local};
use tracing::warn;

use super::{ControlClient, LinkOptions};
use crate::connect::describes_cluster;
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
    let deciding = decide(options.clone(), Arc::clone(expected), found.clone());
    match spawn_local(deciding).await {
        Ok(Decision::Leave) => options.connect(peer.clone()).await,
        Ok(Decision::Stay) | Err(_) => Err(error),
    }
}

enum Decision {
    Stay,
    Leave,
}

async fn decide(options: LinkOptions, old: Arc<str>, new: Option<Arc<str>>) -> Decision {
    let (Some(history), Some(check)) = (options.connector.setup_history(), options.cluster_check())
    else {
        return Decision::Stay;
    };
    let mut addresses = BTreeSet::from_iter(check.brokers());
    addresses.extend(history.logins.bootstrap_servers());
    let mut probes = JoinSet::new();
    for address in addresses {
        probes.spawn_local(serves_own_cluster(address, options.clone()));
    }
    while let Some(probe) = probes.join_next().await {
        if matches!(probe, Ok(true)) {
            return Decision::Stay;
        }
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

/// Only a connection to the client's cluster opens. The request shows that the broker also serves
/// that cluster, and has not been retired with REBOOTSTRAP_REQUIRED (KIP-1102).
async fn serves_own_cluster(address: Address, options: LinkOptions) -> bool {
    let peer = Peer {
        node: None,
        address,
    };
    let Ok(client) = options.connect(peer).await else {
        return false;
    };
    let request = request_without_topics();
    let response = client.call(&request, options.setup_timeout).await;
    response.is_ok_and(|response| describes_cluster(&response))
}
