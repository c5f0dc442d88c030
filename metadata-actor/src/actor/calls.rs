//! The messages with which the application requests partition counts, offsets and the topic list, and their handlers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use actix::{Context, Handler, ResponseFuture};
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use tokio::sync::oneshot;

use super::MetadataActor;
use crate::listing::TopicList;
use crate::model::OffsetSpec;
use crate::partition_counts::PartitionsUnknown;
use crate::queries::{Listed, OffsetsUnknown, QueryId};

impl MetadataActor {
    fn new_query(&mut self) -> QueryId {
        let next = QueryId(self.next_query.0.wrapping_add(1));
        std::mem::replace(&mut self.next_query, next)
    }
}

/// The message with which a `ConsumerHandle` requests a topic's partition count from the metadata actor.
#[doc(alias = "partitions_for")]
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<usize, PartitionsUnknown>")]
pub struct AskPartitions(pub Arc<str>);

impl Handler<AskPartitions> for MetadataActor {
    type Result = ResponseFuture<Result<usize, PartitionsUnknown>>;

    fn handle(&mut self, message: AskPartitions, ctx: &mut Context<Self>) -> Self::Result {
        let (sender, receiver) = oneshot::channel();
        let query = self.new_query();
        self.partition_counts.insert(query, sender);
        self.run(ctx, |machine, now, effects| {
            machine.count_partitions(now, query, message.0, effects);
        });
        // The application receives this fallback error only if the actor stops before it has sent a result.
        let stopped = PartitionsUnknown::Refused(ErrorCode::REQUEST_TIMED_OUT);
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped)) })
    }
}

/// The message with which a `ConsumerHandle` requests the offsets of one or more partitions from the metadata actor.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<Listed, OffsetsUnknown>")]
pub struct ListOffsets(pub BTreeMap<TopicPartition, OffsetSpec>);

impl Handler<ListOffsets> for MetadataActor {
    type Result = ResponseFuture<Result<Listed, OffsetsUnknown>>;

    fn handle(&mut self, message: ListOffsets, ctx: &mut Context<Self>) -> Self::Result {
        let (sender, receiver) = oneshot::channel();
        let query = self.new_query();
        self.queries.insert(query, sender);
        // The application receives the fallback error `stopped` only if the actor stops before it has sent a result.
        let partitions = message.0.keys().cloned().collect();
        let stopped = OffsetsUnknown::Refused(partitions, ErrorCode::REQUEST_TIMED_OUT);
        self.run(ctx, |machine, now, effects| {
            machine.list_offsets(now, query, message.0, effects);
        });
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped)) })
    }
}

/// The message with which a `ConsumerHandle` requests the list of all topics from the metadata actor.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<TopicList, Option<WireError>>")]
pub struct ListTopics;

impl Handler<ListTopics> for MetadataActor {
    type Result = ResponseFuture<Result<TopicList, Option<WireError>>>;

    fn handle(&mut self, _: ListTopics, ctx: &mut Context<Self>) -> Self::Result {
        let (sender, receiver) = oneshot::channel();
        let query = self.new_query();
        self.listings.insert(query, sender);
        self.run(ctx, |machine, now, effects| {
            machine.list_topics(now, query, effects)
        });
        Box::pin(async move {
            let list = receiver.await.unwrap_or(Err(None))?;
            Ok(Arc::unwrap_or_clone(list))
        })
    }
}

/// The message with which a `ConsumerHandle` reports, before each subscription, the topics that the application has named.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct NameTopics(BTreeSet<Arc<str>>);

impl NameTopics {
    /// Creates the message.
    pub const fn new(named: BTreeSet<Arc<str>>) -> Self {
        Self(named)
    }
}

impl Handler<NameTopics> for MetadataActor {
    type Result = ();

    fn handle(&mut self, message: NameTopics, ctx: &mut Context<Self>) {
        self.run(ctx, |machine, _, _| machine.name_topics(message.0));
    }
}
