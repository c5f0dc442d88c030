//! Queries about the whole cluster. They use the latest metadata and connections of their own, so they delay no actor.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use actix::{Context, Handler, ResponseFuture};
use futures_util::future::try_join_all;
use kafka_protocol::messages::{ApiKey, GroupId, ListGroupsRequest, OffsetFetchRequest};
use kafka_protocol::protocol::VersionRange;
use kafka_types::{ErrorCode, Peer, TopicPartition};
use kafka_wire::WireError;
use kafka_wire::control::{ControlClient, Link};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::{FacadeActor, settings};
use crate::error::Error;

/// The versions that request all partitions of a single group.
const OFFSET_FETCH: VersionRange = VersionRange { min: 2, max: 7 };

pub(crate) type GroupOffsets = BTreeMap<String, BTreeMap<TopicPartition, i64>>;

#[derive(Debug, actix::Message)]
#[rtype(result = "Option<i32>")]
pub(crate) struct GetBroker(pub(crate) TopicPartition);

impl Handler<GetBroker> for FacadeActor {
    type Result = Option<i32>;

    fn handle(&mut self, GetBroker(name): GetBroker, _: &mut Context<Self>) -> Option<i32> {
        let leader = || {
            Some(
                self.snapshot
                    .as_ref()?
                    .leader(name.topic(), name.partition())?
                    .0,
            )
        };
        let node = self
            .ports
            .shared
            .get(&name)?
            .read_replica()
            .or_else(leader)?;
        Some(node.0)
    }
}

/// Lists the groups, with retries. It runs on the consumer's thread, because the caller's executor may have no timers.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<GroupOffsets, Error>")]
pub(crate) struct ListGroupOffsets;

impl Handler<ListGroupOffsets> for FacadeActor {
    type Result = ResponseFuture<Result<GroupOffsets, Error>>;

    fn handle(&mut self, _: ListGroupOffsets, _: &mut Context<Self>) -> Self::Result {
        let (wiring, started) = (Rc::clone(&self.wiring), Instant::now());
        Box::pin(async move {
            let (config, ports) = (&wiring.plan.config, &wiring.ports);
            let mut attempt = 0;
            loop {
                let brokers = ports
                    .facade
                    .send(GetBrokers)
                    .await
                    .map_err(|_| ports.status.gone())?;
                let links = brokers
                    .into_iter()
                    .map(|peer| Link::new(peer, wiring.link_options()));
                let timeout = config.request_timeout().min(config.default_api_timeout());
                let failure = match try_join_all(links.map(|link| groups_of(link, timeout))).await {
                    Ok(groups) => return Ok(groups.into_iter().flatten().collect()),
                    Err(failure) => failure,
                };
                if !failure.is_retriable() || started.elapsed() >= config.default_api_timeout() {
                    return Err(Error::GroupsUnknown {
                        reason: failure.to_string(),
                        is_retriable: failure.is_retriable(),
                    });
                }
                // The broker may have left the cluster.
                ports.metadata.do_send(metadata_actor::ListTopics);
                sleep(settings::retry(config).delay(attempt, fastrand::u64(..))).await;
                attempt += 1;
            }
        })
    }
}

#[derive(Debug, actix::Message)]
#[rtype(result = "Vec<Peer>")]
struct GetBrokers;

impl Handler<GetBrokers> for FacadeActor {
    type Result = Vec<Peer>;

    fn handle(&mut self, _: GetBrokers, _: &mut Context<Self>) -> Vec<Peer> {
        let brokers = self.snapshot.iter().flat_map(|snapshot| &snapshot.brokers);
        brokers
            .map(|(node, address)| Peer {
                node: Some(node.0),
                address: address.clone(),
            })
            .collect()
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("{0}: {1:?} failed: {2}")]
    Response(Peer, ApiKey, ErrorCode),
}

impl Failure {
    fn is_retriable(&self) -> bool {
        match self {
            Self::Wire(error) => error.is_retriable(),
            Self::Response(.., code) => code.is_retried(),
        }
    }
}

fn check(client: &ControlClient, api: ApiKey, code: i16) -> Result<(), Failure> {
    match ErrorCode(code) {
        ErrorCode::NONE => Ok(()),
        code => Err(Failure::Response(client.peer().clone(), api, code)),
    }
}

/// A broker lists the groups that it coordinates, so it also has their offsets.
async fn groups_of(link: Link, timeout: Duration) -> Result<GroupOffsets, Failure> {
    let client = link.client().await?;
    let listed = client.call(&ListGroupsRequest::default(), timeout).await?;
    check(client, ApiKey::ListGroups, listed.error_code)?;
    let mut groups = GroupOffsets::new();
    for listed in listed.groups {
        let group = listed.group_id.to_string();
        match offsets_of(client, listed.group_id, timeout).await {
            Ok(offsets) => groups.extend([(group, offsets)]),
            // It was deleted meanwhile, or is a share group.
            Err(Failure::Response(.., ErrorCode::GROUP_ID_NOT_FOUND)) => {}
            Err(Failure::Response(.., error @ ErrorCode::GROUP_AUTHORIZATION_FAILED)) => {
                warn!(?group, %error, "group omitted; grant the Describe ACL on it");
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(groups)
}

async fn offsets_of(
    client: &ControlClient,
    group: GroupId,
    timeout: Duration,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let version = client
        .versions()
        .choose(ApiKey::OffsetFetch, OFFSET_FETCH)?;
    let request = OffsetFetchRequest::default()
        .with_group_id(group)
        .with_topics(None);
    let response = client.call_version(version, &request, timeout).await?;
    check(client, ApiKey::OffsetFetch, response.error_code)?;
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            check(client, ApiKey::OffsetFetch, partition.error_code)?;
            if partition.committed_offset >= 0 {
                let name = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                offsets.insert(name, partition.committed_offset);
            }
        }
    }
    Ok(offsets)
}
