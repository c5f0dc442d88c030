//! The embedded consumer protocol: subscriptions and assignments, which the coordinator relays as
//! opaque bytes.
//!
//! The `kafka-protocol` crate encodes them. This module decodes them itself, because the bytes can
//! come from any client in the group, and that crate allocates memory for an array's declared
//! length without checking it.

mod reader;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicName,
    consumer_protocol_assignment, consumer_protocol_subscription,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use kafka_types::TopicPartition;

use self::reader::Reader;
use super::AssignError;

/// A member's JoinGroup metadata for one assignor: `ConsumerProtocolSubscription`.
/// The topics or the pattern that a consumer has chosen are a
/// [`Subscription`](crate::Subscription) of the crate root.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subscription {
    /// The subscribed topics.
    pub topics: Vec<Arc<str>>,
    /// Data for the leader's assignor; see [`Assignor::user_data`](super::Assignor::user_data).
    pub user_data: Option<Bytes>,
    /// Partitions owned while joining; empty under the eager protocol. Since version 1 (KIP-429).
    pub owned_partitions: Vec<TopicPartition>,
    /// The generation of the last assignment, if any. Since version 2 (KIP-792).
    pub generation_id: Option<i32>,
    /// `client.rack`; empty counts as unset. Since version 3 (KIP-881).
    pub rack_id: Option<String>,
}

impl Subscription {
    /// The latest version of the subscription format, which the Java client 4.4 also sends.
    pub const VERSION: i16 = 3;
    const NAME: &'static str = "Subscription";

    /// A subscription without owned partitions.
    pub fn new<T: Into<Arc<str>>>(topics: impl IntoIterator<Item = T>) -> Self {
        Self {
            topics: topics.into_iter().map(Into::into).collect(),
            ..Self::default()
        }
    }

    /// Encodes the subscription for a JoinGroup request, prefixed with `version`. Topics and
    /// partitions are sorted as in Java, and fields newer than `version` are omitted.
    ///
    /// # Errors
    ///
    /// [`AssignError::UnsupportedVersion`] if `version` is not in 0..=3;
    /// [`AssignError::Unwritable`] if a string is longer than 32767 bytes.
    pub fn encode(&self, version: i16) -> Result<Bytes, AssignError> {
        let mut topics: Vec<&Arc<str>> = self.topics.iter().collect();
        topics.sort_unstable();
        let owned = by_topic(&self.owned_partitions).map(|(topic, partitions)| {
            consumer_protocol_subscription::TopicPartition::default()
                .with_topic(TopicName(text(topic)))
                .with_partitions(partitions)
        });
        let message = ConsumerProtocolSubscription::default()
            .with_topics(topics.into_iter().map(|topic| text(topic)).collect())
            .with_user_data(self.user_data.clone())
            .with_owned_partitions(owned.collect())
            .with_generation_id(self.generation_id.unwrap_or(-1))
            .with_rack_id(self.rack_id.as_deref().map(text));
        write(&message, version, Self::VERSION, Self::NAME)
    }

    /// Decodes a subscription, ignoring fields newer than [`VERSION`](Self::VERSION).
    ///
    /// # Errors
    /// [`AssignError`] names the malformed field.
    pub fn decode(bytes: &Bytes) -> Result<Self, AssignError> {
        let mut reader = Reader::new(bytes, Self::NAME);
        let version = reader.version()?;
        let count = reader.count("topics", 2)?;
        let mut subscription = Self::default();
        for _ in 0..count {
            subscription.topics.push(reader.string("topics")?.into());
        }
        subscription.user_data = reader.nullable_bytes("user data")?;
        if version >= 1 {
            subscription.owned_partitions = reader.partitions("owned partitions")?;
        }
        if version >= 2 {
            let generation = reader.i32("generation id")?;
            subscription.generation_id = (generation >= 0).then_some(generation);
        }
        if version >= 3 {
            let rack = reader.nullable_string("rack id")?;
            subscription.rack_id = rack.filter(|rack| !rack.is_empty()).map(str::to_owned);
        }
        Ok(subscription)
    }
}

/// A member's assignment: `ConsumerProtocolAssignment`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assignment {
    /// The assigned partitions.
    pub partitions: Vec<TopicPartition>,
    /// Data for the member's assignor. Built-in assignors send none.
    pub user_data: Option<Bytes>,
}

impl Assignment {
    /// The latest version of the assignment format, which the Java client 4.4 also sends.
    pub const VERSION: i16 = 3;
    const NAME: &'static str = "Assignment";

    /// An assignment without user data.
    pub fn new(partitions: Vec<TopicPartition>) -> Self {
        Self {
            partitions,
            user_data: None,
        }
    }

    /// Encodes the assignment for a SyncGroup request, prefixed with `version` and with the
    /// partitions sorted.
    ///
    /// # Errors
    ///
    /// [`AssignError::UnsupportedVersion`] if `version` is not in 0..=3;
    /// [`AssignError::Unwritable`] if a topic is longer than 32767 bytes.
    pub fn encode(&self, version: i16) -> Result<Bytes, AssignError> {
        let assigned = by_topic(&self.partitions).map(|(topic, partitions)| {
            consumer_protocol_assignment::TopicPartition::default()
                .with_topic(TopicName(text(topic)))
                .with_partitions(partitions)
        });
        let message = ConsumerProtocolAssignment::default()
            .with_assigned_partitions(assigned.collect())
            .with_user_data(self.user_data.clone());
        write(&message, version, Self::VERSION, Self::NAME)
    }

    /// Decodes an assignment, ignoring fields newer than [`VERSION`](Self::VERSION). Zero bytes
    /// decode as an assignment without partitions, because the coordinator sends zero bytes to a
    /// member that the group leader left out of its SyncGroup request.
    ///
    /// # Errors
    /// [`AssignError`] names the malformed field.
    pub fn decode(bytes: &Bytes) -> Result<Self, AssignError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut reader = Reader::new(bytes, Self::NAME);
        reader.version()?;
        Ok(Self {
            partitions: reader.partitions("partitions")?,
            user_data: reader.nullable_bytes("user data")?,
        })
    }
}

/// The user data of the `sticky` assignor: the member's previous assignment and its generation.
/// That assignor predates the subscription's own fields for owned partitions and generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StickyUserData {
    pub(super) partitions: Vec<TopicPartition>,
    pub(super) generation: Option<i32>,
}

impl StickyUserData {
    const NAME: &'static str = "Subscription of the sticky assignor";

    /// Encodes the assignment and its generation in version 1 of Java's schema. Returns `None` if a
    /// topic name is too long to encode.
    pub(super) fn encode(partitions: &[TopicPartition], generation: i32) -> Option<Bytes> {
        let topics: Vec<_> = by_topic(partitions).collect();
        let mut bytes = BytesMut::new();
        bytes.put_i32(i32::try_from(topics.len()).ok()?);
        for (topic, partitions) in topics {
            consumer_protocol_assignment::TopicPartition::default()
                .with_topic(TopicName(text(topic)))
                .with_partitions(partitions)
                .encode(&mut bytes, 0)
                .ok()?;
        }
        bytes.put_i32(generation);
        Some(bytes.freeze())
    }

    /// Decodes the `sticky` assignor's user data in version 1, or in version 0, which lacks the
    /// generation.
    pub(super) fn decode(bytes: &Bytes) -> Result<Self, AssignError> {
        let mut reader = Reader::new(bytes, Self::NAME);
        Ok(Self {
            partitions: reader.partitions("previous assignment")?,
            generation: reader.i32("generation").ok(),
        })
    }
}

/// Decodes the generation from the user data of `cooperative-sticky`, where clients put it before
/// the subscription had a generation field.
pub(super) fn decode_generation(bytes: &Bytes) -> Option<i32> {
    Reader::new(bytes, Subscription::NAME)
        .i32("generation")
        .ok()
}

/// Groups partitions by topic, with the topics and each topic's partition numbers in ascending
/// order.
fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (&str, Vec<i32>)> {
    let mut sorted: Vec<&TopicPartition> = partitions.iter().collect();
    sorted.sort_unstable();
    let mut sorted = sorted.into_iter().peekable();
    std::iter::from_fn(move || {
        let first = sorted.next()?;
        let mut partitions = vec![first.partition()];
        while let Some(next) = sorted.next_if(|next| next.topic() == first.topic()) {
            partitions.push(next.partition());
        }
        Some((first.topic(), partitions))
    })
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn write(
    message: &impl Encodable,
    version: i16,
    newest: i16,
    name: &'static str,
) -> Result<Bytes, AssignError> {
    if !(0..=newest).contains(&version) {
        return Err(AssignError::UnsupportedVersion {
            message: name,
            version,
        });
    }
    let mut bytes = BytesMut::new();
    bytes.put_i16(version);
    message
        .encode(&mut bytes, version)
        .map_err(|error| AssignError::Unwritable {
            message: name,
            reason: error.to_string(),
        })?;
    Ok(bytes.freeze())
}
