//! Queries about the whole cluster. They use the latest metadata and connections of their own, so
//! they delay no actor.

use std::collections::BTreeMap;

use actix::{Context, Handler, ResponseFuture};
use futures_util::future::try_join_all;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_types::{ErrorCode, Peer, TopicPartition};
use metadata_actor::admin::{ClusterClient, Connection, RequestError, offsets_of};
use tracing::warn;

use super::FacadeActor;
use crate::error::Error;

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

/// Lists the groups, with retries. It runs on the consumer's thread, because the caller's executor
/// may have no timers.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<GroupOffsets, Error>")]
pub(crate) struct ListGroupOffsets;

impl Handler<ListGroupOffsets> for FacadeActor {
    type Result = ResponseFuture<Result<GroupOffsets, Error>>;

    fn handle(&mut self, _: ListGroupOffsets, _: &mut Context<Self>) -> Self::Result {
        let plan = &self.wiring.plan;
        let client = ClusterClient::new(plan.cluster_config(), plan.link_options());
        let brokers = self.snapshot.iter().flat_map(|snapshot| &snapshot.brokers);
        client.set_brokers(brokers.map(|(node, address)| Peer {
            node: Some(node.0),
            address: address.clone(),
        }));
        Box::pin(async move {
            let attempt = async || {
                let listings = client.groups_by_broker().await?;
                try_join_all(listings.into_iter().map(offsets_at)).await
            };
            match client.retry(attempt).await {
                Ok(groups) => Ok(groups.into_iter().flatten().collect()),
                Err(failure) => Err(Error::GroupsUnknown {
                    reason: failure.to_string(),
                    is_retriable: failure.is_retriable(),
                }),
            }
        })
    }
}

/// A broker lists the groups that it coordinates, so it also has their offsets. The requests for
/// those share one round trip.
async fn offsets_at(
    listing: impl Future<Output = Result<(Connection, Vec<ListedGroup>), RequestError>>,
) -> Result<GroupOffsets, RequestError> {
    let (broker, listed) = listing.await?;
    let lookups = listed.into_iter().map(async |listed| {
        let group = listed.group_id.to_string();
        match offsets_of(&broker, listed.group_id).await {
            Ok(offsets) => Ok(Some((group, offsets))),
            Err(failure) => match failure.code() {
                // It was deleted meanwhile, or is a share group.
                Some(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(None),
                Some(error @ ErrorCode::GROUP_AUTHORIZATION_FAILED) => {
                    warn!(?group, %error, "group omitted; grant the Describe ACL on it");
                    Ok(None)
                }
                _ => Err(failure),
            },
        }
    });
    Ok(try_join_all(lookups).await?.into_iter().flatten().collect())
}
