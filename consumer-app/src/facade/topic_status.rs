//! Finds out whether a topic exists, without creating it. A connection of its own keeps the query
//! from delaying an actor.

use std::rc::Rc;
use std::sync::Arc;

use actix::{Context, Handler, ResponseFuture};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, TopicName};
use kafka_protocol::protocol::VersionRange;
use kafka_types::{ErrorCode, Peer};
use kafka_wire::control::Link;

use super::FacadeActor;

/// Older versions always create a missing topic.
const METADATA: VersionRange = VersionRange { min: 4, max: 13 };

/// Handle -> Facade: return the topic's error code in one Metadata response.
#[derive(Debug, actix::Message)]
#[rtype(result = "Option<ErrorCode>")]
pub(crate) struct GetTopicStatus {
    pub(crate) topic: Arc<str>,
    pub(crate) attempt: u32,
}

impl Handler<GetTopicStatus> for FacadeActor {
    type Result = ResponseFuture<Option<ErrorCode>>;

    fn handle(&mut self, query: GetTopicStatus, _: &mut Context<Self>) -> Self::Result {
        let wiring = Rc::clone(&self.wiring);
        let snapshot = self.snapshot.clone();
        Box::pin(async move {
            let brokers = &snapshot?.brokers;
            let index = (query.attempt as usize).checked_rem(brokers.len())?;
            let (node, address) = brokers.iter().nth(index)?;
            let peer = Peer {
                node: Some(node.0),
                address: address.clone(),
            };
            let link = Link::new(peer, wiring.link_options());
            let client = link.client().await.ok()?;
            let version = client.versions().choose(ApiKey::Metadata, METADATA).ok()?;
            let name = TopicName(query.topic.to_string().into());
            let topic = MetadataRequestTopic::default().with_name(Some(name));
            let request = MetadataRequest::default()
                .with_topics(Some(vec![topic]))
                .with_allow_auto_topic_creation(false);
            let timeout = wiring.plan.config.request_timeout();
            let response = client.call_version(version, &request, timeout).await.ok()?;
            Some(ErrorCode(response.topics.first()?.error_code))
        })
    }
}
