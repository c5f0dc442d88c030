//! A record to produce.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::Partitioner;

/// A record and its destination. `Debug` omits the contents.
///
/// ```
/// use producer_actor::Message;
///
/// let message = Message::keyed("invoices".into(), Some("order-1".into()), Some("paid".into()), Vec::new())
///     .in_partition(3)
///     .at_time(1_700_000_000_000);
/// assert_eq!(message.topic(), "invoices");
/// ```
#[derive(Clone)]
pub struct Message {
    pub(crate) topic: Arc<str>,
    pub(crate) placement: Placement,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<(Bytes, Option<Bytes>)>,
}

/// How a record's partition is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Placement {
    /// This number modulo the partition count.
    Hint(i32),
    ByKey(Partitioner),
    /// This partition, whether or not the topic has it.
    Exact(i32),
}

impl Placement {
    /// The partition among `count`; `None` for a record that can go to any. An exact partition is
    /// returned even if it is missing.
    pub(crate) fn partition(self, key: Option<&[u8]>, count: i32) -> Option<i32> {
        match self {
            Self::Exact(partition) => Some(partition),
            Self::Hint(hint) => hint.checked_rem_euclid(count),
            Self::ByKey(partitioner) => partitioner.partition_of(key, count),
        }
    }
}

/// A borrowed record.
#[derive(Clone, Copy)]
#[doc(hidden)]
pub struct View<'a> {
    pub topic: &'a Arc<str>,
    pub placement: Placement,
    /// Milliseconds since 1970; `None` for the time of the record's admission.
    pub timestamp: Option<i64>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(Bytes, Option<Bytes>)],
}

impl View<'_> {
    /// An upper bound on the encoded size.
    pub(crate) fn size(&self) -> usize {
        const VARINT: usize = 5;
        const VARLONG: usize = 10;
        /// Length, offset delta and header count; the timestamp delta; attributes.
        const FIXED: usize = 3 * VARINT + VARLONG + 1;
        let field = |bytes: Option<&[u8]>| VARINT + bytes.map_or(0, <[u8]>::len);
        let headers = self.headers.iter();
        headers
            .map(|(name, value)| field(Some(name)) + field(value.as_deref()))
            .fold(
                FIXED + field(self.key) + field(self.value),
                usize::saturating_add,
            )
    }

    /// A copy that retains no other record's bytes.
    pub(crate) fn to_message(self) -> Message {
        Message {
            topic: Arc::clone(self.topic),
            placement: self.placement,
            timestamp: self.timestamp,
            key: self.key.map(Bytes::copy_from_slice),
            value: self.value.map(Bytes::copy_from_slice),
            headers: self.headers.to_vec(),
        }
    }
}

impl Message {
    /// A record for partition `partition_hint` modulo the topic's partition count. All bytes are
    /// written unchanged.
    pub const fn new(
        topic: Arc<str>,
        partition_hint: i32,
        key: Option<Bytes>,
        value: Option<Bytes>,
        headers: Vec<(Bytes, Option<Bytes>)>,
    ) -> Self {
        let mut message = Self::keyed(topic, key, value, headers);
        message.placement = Placement::Hint(partition_hint);
        message
    }

    /// A record for the partition that the Java client chooses for `key`. Records without a key
    /// fill one batch, and then move on to the next partition.
    pub const fn keyed(
        topic: Arc<str>,
        key: Option<Bytes>,
        value: Option<Bytes>,
        headers: Vec<(Bytes, Option<Bytes>)>,
    ) -> Self {
        Self {
            topic,
            placement: Placement::ByKey(Partitioner::Murmur2Random),
            timestamp: None,
            key,
            value,
            headers,
        }
    }

    /// Selects exactly this partition. If the topic lacks it, the record fails with
    /// [`UnknownPartition`](crate::ProduceError::UnknownPartition).
    #[must_use]
    pub const fn in_partition(mut self, partition: i32) -> Self {
        self.placement = Placement::Exact(partition);
        self
    }

    /// Lets `partitioner` choose the partition from the key.
    #[must_use]
    pub const fn partitioned_by(mut self, partitioner: Partitioner) -> Self {
        self.placement = Placement::ByKey(partitioner);
        self
    }

    /// Sets the timestamp, in milliseconds since 1970; -1 means none, and a lower value fails the
    /// record. The default is the time at which the producer accepts the record.
    #[must_use]
    pub const fn at_time(mut self, millis: i64) -> Self {
        self.timestamp = Some(millis);
        self
    }

    /// The destination.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// An upper bound on the encoded size, in bytes.
    pub fn size(&self) -> usize {
        self.view().size()
    }

    #[doc(hidden)]
    pub fn view(&self) -> View<'_> {
        View {
            topic: &self.topic,
            placement: self.placement,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &self.headers,
        }
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("topic", &self.topic)
            .field("placement", &self.placement)
            .field("size", &self.size())
            .finish_non_exhaustive()
    }
}
