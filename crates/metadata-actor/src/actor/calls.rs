//! The messages with which the application requests partition counts, offsets and the topic list,
//! and their handlers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use actix::{Context, Handler, ResponseFuture};
use actor_kit::Command;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use tokio::sync::oneshot;

use super::MetadataActor;
use crate::listing::{Listing, TopicList};
use crate::machine::{Effect, MetadataMachine};
use crate::model::OffsetSpec;
use crate::partition_counts::PartitionsUnknown;
use crate::queries::{Listed, OffsetsUnknown, QueryId};

type StartLookup = fn(
    &mut MetadataMachine,
    Instant,
    QueryId,
    BTreeMap<TopicPartition, OffsetSpec>,
    &mut Vec<Effect>,
);

impl MetadataActor {
    fn new_query(&mut self) -> QueryId {
        let next = QueryId(self.next_query.0.wrapping_add(1));
        std::mem::replace(&mut self.next_query, next)
    }

    fn list_offsets(
        &mut self,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
        start: StartLookup,
        ctx: &mut Context<Self>,
    ) -> ResponseFuture<Result<Listed, OffsetsUnknown>> {
        let (sender, receiver) = oneshot::channel();
        let query = self.new_query();
        self.queries.insert(query, sender);
        // The application receives the fallback error `stopped` only if the actor stops before it
        // has sent a result.
        let partitions = wanted.keys().cloned().collect();
        let stopped = OffsetsUnknown::Refused(partitions, ErrorCode::REQUEST_TIMED_OUT);
        self.run(ctx, |machine, now, effects| {
            start(machine, now, query, wanted, effects);
        });
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped)) })
    }
}

/// The message with which a `ConsumerHandle` requests a topic's partition count from the metadata
/// actor.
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
        // The application receives this fallback error only if the actor stops before it has sent a
        // result.
        let stopped = PartitionsUnknown::Refused(ErrorCode::REQUEST_TIMED_OUT);
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped)) })
    }
}

/// The message with which a `ConsumerHandle` requests the offsets of one or more partitions from
/// the metadata actor.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<Listed, OffsetsUnknown>")]
pub struct ListOffsets(pub BTreeMap<TopicPartition, OffsetSpec>);

impl Handler<ListOffsets> for MetadataActor {
    type Result = ResponseFuture<Result<Listed, OffsetsUnknown>>;

    fn handle(&mut self, message: ListOffsets, ctx: &mut Context<Self>) -> Self::Result {
        self.list_offsets(message.0, MetadataMachine::list_offsets, ctx)
    }
}

impl Handler<Command<ListOffsets>> for MetadataActor {
    type Result = ();

    fn handle(&mut self, command: Command<ListOffsets>, ctx: &mut Context<Self>) {
        command.handle_by(self, ctx);
    }
}

/// Like [`ListOffsets`], but the result omits partitions that take much longer than the first. It
/// has at least one.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<Listed, OffsetsUnknown>")]
#[non_exhaustive]
pub struct ListAvailableOffsets(BTreeMap<TopicPartition, OffsetSpec>);

impl ListAvailableOffsets {
    /// Creates the message. `wanted` must not be empty.
    pub const fn new(wanted: BTreeMap<TopicPartition, OffsetSpec>) -> Self {
        Self(wanted)
    }
}

impl Handler<ListAvailableOffsets> for MetadataActor {
    type Result = ResponseFuture<Result<Listed, OffsetsUnknown>>;

    fn handle(&mut self, message: ListAvailableOffsets, ctx: &mut Context<Self>) -> Self::Result {
        self.list_offsets(message.0, MetadataMachine::list_available_offsets, ctx)
    }
}

/// The message with which a `ConsumerHandle` requests the list of all topics from the metadata
/// actor.
#[derive(Debug, actix::Message)]
#[rtype(result = "Result<TopicList, Option<WireError>>")]
pub struct ListTopics;

impl Handler<ListTopics> for MetadataActor {
    type Result = ResponseFuture<Result<TopicList, Option<WireError>>>;

    fn handle(&mut self, _: ListTopics, ctx: &mut Context<Self>) -> Self::Result {
        let listing = self.handle(SurveyTopics, ctx);
        Box::pin(async move { Ok(Arc::unwrap_or_clone(listing.await?).topics) })
    }
}

/// Like [`ListTopics`], with the topics' ids and errors.
#[derive(Debug, Default, actix::Message)]
#[rtype(result = "Result<Arc<Listing>, Option<WireError>>")]
#[non_exhaustive]
pub struct SurveyTopics;

impl Handler<SurveyTopics> for MetadataActor {
    type Result = ResponseFuture<Result<Arc<Listing>, Option<WireError>>>;

    fn handle(&mut self, _: SurveyTopics, ctx: &mut Context<Self>) -> Self::Result {
        let (sender, receiver) = oneshot::channel();
        let query = self.new_query();
        self.listings.insert(query, sender);
        self.run(ctx, |machine, now, effects| {
            machine.list_topics(now, query, effects)
        });
        Box::pin(async move { receiver.await.unwrap_or(Err(None)) })
    }
}

/// The message with which a `ConsumerHandle` reports, before each subscription, the topics that the
/// application has named.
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
