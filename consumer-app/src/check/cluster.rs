//! The sequence of a check. Everything that can run concurrently does, so that timeouts do not add
//! up.

use std::collections::BTreeSet;

use futures_util::future::{join, join_all};
use futures_util::{StreamExt, stream};
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_wire::control::ControlClient;
use kafka_wire::{Address, Peer};
use tokio::sync::mpsc;

use super::probe::{Prober, Reached, Unreached};
use super::topic::Access;
use super::{Finding, Status, Step, Subject, group, topic, transactions};

/// The limit on concurrent connections, which stays below the usual limits on file descriptors.
const MAX_CONNECTIONS: usize = 200;

pub(super) async fn check(prober: &Prober, topics: &BTreeSet<(String, Access)>) -> Vec<Finding> {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let bootstrap = join_all(prober.config.bootstrap_servers().iter().map(|server| {
        let sender = sender.clone();
        async move {
            let address = Address::new(server.host(), server.port());
            let (findings, reached) = prober
                .probe(Peer {
                    node: None,
                    address,
                })
                .await;
            let outcome = reached.map(|reached| drop(sender.send(reached)));
            (findings, outcome)
        }
    }));
    drop(sender);
    let discovered = async {
        let first = receiver.recv().await?;
        Some((check_discovered(prober, &first, topics).await, first))
    };
    let (bootstrap, discovered) = join(bootstrap, discovered).await;
    let mut findings = Vec::new();
    for (of_server, outcome) in bootstrap {
        // One working bootstrap server is enough for a consumer, but it may start in the cluster of
        // any that works.
        let is_tolerable = discovered.is_some() && outcome != Err(Unreached::OtherCluster);
        for mut finding in of_server {
            if is_tolerable && finding.status == Status::Failed {
                finding.status = Status::Warning;
            }
            findings.push(finding);
        }
    }
    let Some((discovered, first)) = discovered else {
        return findings;
    };
    while let Ok(other) = receiver.try_recv() {
        if other.metadata.cluster_id != first.metadata.cluster_id {
            let problem = format!(
                "{} belongs to another cluster; correct bootstrap.servers",
                first.client.peer()
            );
            amend(&mut findings, other.client.peer(), Status::Failed, &problem);
        }
    }
    findings.extend(discovered);
    findings
}

async fn check_discovered(
    prober: &Prober,
    bootstrap: &Reached,
    topics: &BTreeSet<(String, Access)>,
) -> Vec<Finding> {
    let group = prober.config.group_id();
    let mut brokers: Vec<_> = bootstrap.metadata.brokers.iter().collect();
    brokers.sort_by_key(|broker| broker.node_id);
    let brokers = stream::iter(brokers).map(|broker| async move {
        let (findings, client) = check_broker(prober, &bootstrap.metadata, broker).await;
        let role = match client.zip(group) {
            Some((client, group)) => Some(group::role(prober, &client, group).await),
            None => None,
        };
        (findings, role)
    });
    let brokers = brokers
        .buffered(MAX_CONNECTIONS)
        .collect::<(Vec<_>, Vec<_>)>();
    let ((brokers, roles), topics) =
        join(brokers, topic::check(prober, &bootstrap.client, topics)).await;
    let group = group.map(|group| group::conclude(group, &roles));
    let transactions = match prober.has_transactions {
        true => transactions::check(prober, &bootstrap.client).await,
        false => Vec::new(),
    };
    brokers
        .into_iter()
        .flatten()
        .chain(topics)
        .chain(group)
        .chain(transactions)
        .collect()
}

async fn check_broker(
    prober: &Prober,
    cluster: &MetadataResponse,
    broker: &MetadataResponseBroker,
) -> (Vec<Finding>, Option<ControlClient>) {
    let port = u16::try_from(broker.port).unwrap_or(0);
    let peer = Peer {
        node: Some(broker.node_id.0),
        address: Address::new(broker.host.as_str(), port),
    };
    if port == 0 {
        let detail = format!(
            "{} is not a valid port; correct the broker's advertised.listeners",
            broker.port
        );
        return (vec![Subject::Broker(peer).failed(Step::Tcp, detail)], None);
    }
    let (mut findings, reached) = prober.probe(peer.clone()).await;
    let Ok(reached) = reached else {
        return (findings, None);
    };
    if reached.metadata.cluster_id != cluster.cluster_id {
        let problem =
            "this address leads to another cluster; correct the broker's advertised.listeners";
        amend(&mut findings, &peer, Status::Failed, problem);
        return (findings, None);
    }
    let mut others = cluster
        .brokers
        .iter()
        .filter(|other| other.node_id != broker.node_id);
    if let Some(twin) = others.find(|other| other.host == broker.host && other.port == broker.port)
    {
        let problem = format!(
            "broker {} advertises the same address; correct advertised.listeners, unless a proxy routes each request",
            twin.node_id.0
        );
        amend(&mut findings, &peer, Status::Warning, &problem);
    }
    (findings, Some(reached.client))
}

/// Adds a problem to the metadata step of `peer`.
fn amend(findings: &mut [Finding], peer: &Peer, status: Status, problem: &str) {
    let subject = Subject::Broker(peer.clone());
    for finding in findings {
        if finding.subject == subject && finding.step == Step::Metadata {
            *finding = subject.finding(
                Step::Metadata,
                status,
                format!("{}; {problem}", finding.detail),
            );
        }
    }
}
