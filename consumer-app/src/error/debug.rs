//! The `Debug` form of [`Error`].

use std::fmt;

use super::Error;

/// Begins with the `Display` text, because `main` and `unwrap` print this form, and only that text
/// has the remedy. The variant and its fields follow in parentheses.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} (")?;
        write_variant(self, f)?;
        f.write_str(")")
    }
}

/// Writes what a derived `Debug` would.
fn write_variant(error: &Error, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match error {
        // The `Debug` form of these errors would repeat the message.
        Error::Config(_) => f.write_str("Config"),
        Error::Unreachable { source } => f
            .debug_struct("Unreachable")
            .field("source", source)
            .finish(),
        Error::BrokerUnusable { source } => f
            .debug_struct("BrokerUnusable")
            .field("source", source)
            .finish(),
        Error::Partition(source) => f.debug_tuple("Partition").field(source).finish(),
        Error::PartitionEof(end) => f.debug_tuple("PartitionEof").field(end).finish(),
        Error::CorruptBatch {
            partition,
            position,
            source,
        } => f
            .debug_struct("CorruptBatch")
            .field("partition", partition)
            .field("position", position)
            .field("source", source)
            .finish(),
        Error::MemoryHeld {
            partition,
            kept,
            limit,
        } => f
            .debug_struct("MemoryHeld")
            .field("partition", partition)
            .field("kept", kept)
            .field("limit", limit)
            .finish(),
        Error::NoPosition(source) => f.debug_tuple("NoPosition").field(source).finish(),
        Error::NegativeOffset { partition, offset } => f
            .debug_struct("NegativeOffset")
            .field("partition", partition)
            .field("offset", offset)
            .finish(),
        Error::AutoOffsetStore => f.write_str("AutoOffsetStore"),
        Error::OffsetBeyondPosition { partition, offset } => f
            .debug_struct("OffsetBeyondPosition")
            .field("partition", partition)
            .field("offset", offset)
            .finish(),
        Error::NegativeTimestamp {
            partition,
            timestamp,
        } => f
            .debug_struct("NegativeTimestamp")
            .field("partition", partition)
            .field("timestamp", timestamp)
            .finish(),
        Error::GroupsUnknown {
            reason,
            is_retriable,
        } => f
            .debug_struct("GroupsUnknown")
            .field("reason", reason)
            .field("is_retriable", is_retriable)
            .finish(),
        Error::OffsetsUnknown { partitions, error } => f
            .debug_struct("OffsetsUnknown")
            .field("partitions", partitions)
            .field("error", error)
            .finish(),
        Error::UnknownTopic { topic, error } => f
            .debug_struct("UnknownTopic")
            .field("topic", topic)
            .field("error", error)
            .finish(),
        Error::BlankTopic => f.write_str("BlankTopic"),
        Error::InvalidTopicName { topic } => f
            .debug_struct("InvalidTopicName")
            .field("topic", topic)
            .finish(),
        Error::Assignors(source) => f.debug_tuple("Assignors").field(source).finish(),
        Error::Group(source) => f.debug_tuple("Group").field(source).finish(),
        Error::Share(source) => f.debug_tuple("Share").field(source).finish(),
        Error::Unconfirmed(source) => f.debug_tuple("Unconfirmed").field(source).finish(),
        Error::MixedUse => f.write_str("MixedUse"),
        Error::NothingAssigned => f.write_str("NothingAssigned"),
        Error::Closed => f.write_str("Closed"),
        Error::Failed => f.write_str("Failed"),
        Error::Start(reason) => f.debug_tuple("Start").field(reason).finish(),
        Error::ProducerClosed => f.write_str("ProducerClosed"),
        Error::TopicNotCreated { topic, source } => f
            .debug_struct("TopicNotCreated")
            .field("topic", topic)
            .field("source", source)
            .finish(),
        Error::Admin { operation, source } => f
            .debug_struct("Admin")
            .field("operation", operation)
            .field("source", source)
            .finish(),
    }
}
