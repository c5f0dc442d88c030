//! A record to produce.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

/// A record and its destination. Its timestamp is the time of the Produce request. `Debug` omits the contents.
#[derive(Clone)]
pub struct Message {
    pub(crate) topic: Arc<str>,
    pub(crate) partition_hint: i32,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Message {
    /// A record for partition `partition_hint` modulo the topic's partition count. All bytes are written unchanged.
    pub const fn new(
        topic: Arc<str>,
        partition_hint: i32,
        key: Option<Bytes>,
        value: Option<Bytes>,
        headers: Vec<(Bytes, Option<Bytes>)>,
    ) -> Self {
        Self {
            topic,
            partition_hint,
            key,
            value,
            headers,
        }
    }

    /// An upper bound on the encoded size.
    pub(crate) fn size(&self) -> usize {
        const VARINT: usize = 5;
        /// Length, offset delta and header count; attributes and a timestamp delta of 0.
        const FIXED: usize = 3 * VARINT + 2;
        let headers = self
            .headers
            .iter()
            .flat_map(|(name, value)| [Some(name), value.as_ref()]);
        let fields = headers.chain([self.key.as_ref(), self.value.as_ref()]);
        fields
            .map(|field| VARINT + field.map_or(0, Bytes::len))
            .fold(FIXED, usize::saturating_add)
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("topic", &self.topic)
            .field("partition_hint", &self.partition_hint)
            .field("size", &self.size())
            .finish_non_exhaustive()
    }
}
