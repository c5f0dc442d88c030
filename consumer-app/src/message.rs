//! The owned record that `recv` returns.

#[cfg(feature = "test-util")]
mod builder;

use std::error::Error as StdError;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use buffer_actor::PartitionState;
use kafka_types::TopicPartition;
use record_batch::{Headers, PackedRecord, TimestampType};

#[cfg(feature = "test-util")]
pub use self::builder::MessageBuilder;
use crate::decode::{Field, NotDecodable, decode_field, decoders};
use crate::records::{HeldToken, Record};

/// One record with its topic and partition, from [`Consumer::recv`](crate::Consumer::recv). It is
/// `Send + Sync + 'static`, and has the accessors of [`Record`].
///
/// A message owns a copy of its key, value and headers, in one allocation. It retains neither its
/// batch nor its Fetch response, so you can keep it for as long as you like. It does not count
/// against `buffer.memory`: limit any queue of messages yourself. Cloning it copies the data.
///
/// With the feature `test-util`, `Message::builder` constructs one for a test.
///
/// [Record types](crate#record-types) compares it with the others.
#[doc(alias("OwnedMessage", "BorrowedMessage"))]
#[derive(Clone)]
pub struct Message {
    source: Source,
    record: PackedRecord,
    _held: Option<HeldToken>,
}

#[derive(Clone)]
enum Source {
    /// The assignment under which the record was delivered.
    Assignment(Arc<PartitionState>),
    #[cfg(feature = "test-util")]
    Test(TopicPartition),
}

impl Message {
    pub(crate) fn new(
        state: Arc<PartitionState>,
        record: PackedRecord,
        held: Option<HeldToken>,
    ) -> Self {
        Self {
            source: Source::Assignment(state),
            record,
            _held: held,
        }
    }

    /// The topic.
    pub fn topic(&self) -> &str {
        self.topic_partition().topic()
    }

    /// The partition index.
    pub fn partition(&self) -> i32 {
        self.topic_partition().partition()
    }

    /// Topic and partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        match &self.source {
            Source::Assignment(state) => state.name(),
            #[cfg(feature = "test-util")]
            Source::Test(partition) => partition,
        }
    }

    /// The offset in the partition.
    #[inline]
    pub fn offset(&self) -> i64 {
        self.record.as_record().offset()
    }

    /// Unix time in milliseconds, or -1 if absent; see [`timestamp_type`](Self::timestamp_type).
    #[inline]
    pub fn timestamp(&self) -> i64 {
        self.record.as_record().timestamp()
    }

    /// Whether the producer or the broker set the timestamp.
    pub fn timestamp_type(&self) -> TimestampType {
        self.record.as_record().timestamp_type()
    }

    /// The epoch of the leader that appended it, if its format has one (KIP-320).
    pub fn leader_epoch(&self) -> Option<i32> {
        self.record.as_record().leader_epoch()
    }

    /// The key; `None` is null, as distinct from empty.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        self.record.as_record().key()
    }

    /// The value; `None` is null (a tombstone in a compacted topic), as distinct from empty.
    #[doc(alias = "payload")]
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        self.record.as_record().value()
    }

    /// The headers, parsed lazily, in order and including duplicate names.
    pub fn headers(&self) -> Headers<'_> {
        self.record.as_record().headers()
    }

    decoders!();

    /// Applies a custom decoder to a non-null key or value. It fails like [`Record::decode`].
    pub fn decode<'a, T, E: Into<Box<dyn StdError + Send + Sync>>>(
        &'a self,
        field: Field,
        decoder: impl FnOnce(&'a [u8]) -> Result<T, E>,
    ) -> Result<Option<T>, NotDecodable> {
        let record = self.record.as_record();
        decode_field(self.topic_partition(), record, field, decoder)
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("partition", &format_args!("{}", self.topic_partition()))
            .field("offset", &self.offset())
            .field("key", &self.key().map(<[u8]>::len))
            .field("value", &self.value().map(<[u8]>::len))
            .finish()
    }
}

/// A [`Record`] or a [`Message`], or a pointer to one: what
/// [`store_offset`](crate::ConsumerHandle::store_offset) and
/// [`commit_record`](crate::ConsumerHandle::commit_record) take. Other crates cannot implement it.
pub trait Committable {
    #[doc(hidden)]
    fn place(&self) -> Place<'_>;
}

/// Where a record is in its log, and under which assignment it was delivered.
#[derive(Debug, Clone, Copy)]
pub struct Place<'a> {
    pub(crate) partition: &'a TopicPartition,
    /// `None` for a message that a test has constructed.
    pub(crate) assignment: Option<&'a PartitionState>,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: Option<i32>,
}

impl Committable for Record<'_> {
    #[inline]
    fn place(&self) -> Place<'_> {
        Place {
            partition: self.topic_partition(),
            assignment: Some(self.state),
            offset: self.inner.offset(),
            leader_epoch: self.inner.leader_epoch(),
        }
    }
}

impl Committable for Message {
    fn place(&self) -> Place<'_> {
        Place {
            partition: self.topic_partition(),
            assignment: match &self.source {
                Source::Assignment(state) => Some(state),
                #[cfg(feature = "test-util")]
                Source::Test(_) => None,
            },
            offset: self.offset(),
            leader_epoch: self.leader_epoch(),
        }
    }
}

// A generic parameter gets no deref coercion, so this accepts a `&&Record` or an `&Arc<Message>`.
impl<P: Deref<Target: Committable>> Committable for P {
    #[inline]
    fn place(&self) -> Place<'_> {
        (**self).place()
    }
}
