//! Copies small records into shared buffers.

use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::Message;

/// A longer key, value or header is shared with the original instead.
const LARGEST_FIELD: usize = 256;
const LARGEST_BUFFER: usize = 8 * 1024;

/// Makes copies of records that wait together and are dropped together, such as those of a transaction.
///
/// The originals can then be freed at once by the thread that allocated them, which is far cheaper than freeing them later on another.
/// Each buffer is as large as all before it, up to 8 KiB, so the copies take at most twice their size. `Debug` omits the contents.
#[derive(Default)]
#[non_exhaustive]
pub struct Packer {
    buffer: BytesMut,
    packed: usize,
    topic: Option<Arc<str>>,
}

impl Packer {
    /// A record with the same contents and destination.
    pub fn copy(&mut self, message: &Message) -> Message {
        self.topic.take_if(|topic| *topic != message.topic);
        let topic = self.topic.get_or_insert_with(|| message.topic().into());
        Message {
            topic: Arc::clone(topic),
            placement: message.placement,
            timestamp: message.timestamp,
            key: message.key.as_ref().map(|key| self.field(key)),
            value: message.value.as_ref().map(|value| self.field(value)),
            headers: (message.headers.iter())
                .map(|(name, value)| {
                    (
                        self.field(name),
                        value.as_ref().map(|value| self.field(value)),
                    )
                })
                .collect(),
        }
    }

    fn field(&mut self, bytes: &Bytes) -> Bytes {
        if bytes.len() > LARGEST_FIELD {
            return bytes.clone();
        }
        if self.buffer.capacity() < bytes.len() {
            self.buffer = BytesMut::with_capacity(self.packed.clamp(bytes.len(), LARGEST_BUFFER));
        }
        self.packed = self.packed.saturating_add(bytes.len());
        self.buffer.extend_from_slice(bytes);
        self.buffer.split().freeze()
    }
}

impl fmt::Debug for Packer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Packer").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_keep_every_field_across_buffers_and_topics() {
        let field = |n: usize| (!n.is_multiple_of(7)).then(|| Bytes::from(vec![n as u8; n % 300]));
        let originals = Vec::from_iter((0..1_000).map(|n| {
            let headers = vec![(Bytes::from(n.to_string()), field(n + 2)); n % 3];
            Message::keyed(
                ["a", "a", "b"][n % 3].into(),
                field(n),
                field(n + 1),
                headers,
            )
            .at_time(n as i64)
        }));
        let mut packer = Packer::default();
        let copies = Vec::from_iter(originals.iter().map(|message| packer.copy(message)));
        let fields = |m: Message| (m.topic, m.timestamp, m.key, m.value, m.headers);
        assert!(
            copies
                .into_iter()
                .map(fields)
                .eq(originals.into_iter().map(fields))
        );
    }
}
