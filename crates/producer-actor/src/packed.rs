//! Records that wait for a transaction, in one allocation.
//!
//! A handler's outputs are copied into that allocation, so that the originals can be freed at once
//! by the thread that allocated them. Freeing them on another thread, after the commit, would cost
//! far more CPU time.
//!
//! The allocation begins with the number of records. Each record then has the kind and the value of
//! its placement, a flag and its timestamp if it has one, its topic, key and value, and the number
//! of its headers followed by their names and values.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Message, Partitioner, Placement, View};

/// The first byte of a packed record states its kind of [`Placement`].
const HINT: u8 = 0;
const EXACT: u8 = 1;
const BY_KEY: u8 = 2;

/// The outputs of one input. The originals can be freed at once by the thread that allocated them,
/// which is far cheaper than freeing them later on another. Cloning copies no data, and `Debug`
/// omits the contents.
#[doc(hidden)]
#[derive(Clone)]
pub struct PackedMessages(Arc<[u8]>);

impl PackedMessages {
    pub fn new(messages: &[Message]) -> Self {
        let size = |message: &Message| message.size() + message.topic.len();
        let mut bytes = Vec::with_capacity(1 + messages.iter().map(size).sum::<usize>());
        put_number(&mut bytes, messages.len() as u64);
        for message in messages {
            let (kind, choice) = match message.placement {
                Placement::Hint(hint) => (HINT, hint as u32),
                Placement::Exact(partition) => (EXACT, partition as u32),
                Placement::ByKey(partitioner) => (BY_KEY, partitioner as u32),
            };
            bytes.push(kind);
            put_number(&mut bytes, choice.into());
            bytes.push(message.timestamp.is_some().into());
            if let Some(timestamp) = message.timestamp {
                put_number(&mut bytes, timestamp as u64);
            }
            put_field(&mut bytes, Some(message.topic.as_bytes()));
            put_field(&mut bytes, message.key.as_deref());
            put_field(&mut bytes, message.value.as_deref());
            put_number(&mut bytes, message.headers.len() as u64);
            for (name, value) in &message.headers {
                put_field(&mut bytes, Some(name));
                put_field(&mut bytes, value.as_deref());
            }
        }
        Self(bytes.into())
    }

    /// The number of records.
    pub fn count(&self) -> usize {
        Reader(&self.0).number() as usize
    }

    /// The size of the allocation.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Calls `visit` for each record of these lists, in order.
    pub fn visit<'a>(lists: impl IntoIterator<Item = &'a Self>, mut visit: impl FnMut(View<'_>)) {
        let mut topic = Arc::<str>::default();
        let mut headers = Vec::new();
        for list in lists {
            let mut reader = Reader(&list.0);
            for _ in 0..reader.number() {
                let kind = reader.number() as u8;
                let choice = reader.number();
                let placement = match kind {
                    HINT => Placement::Hint(choice as i32),
                    EXACT => Placement::Exact(choice as i32),
                    _ => Placement::ByKey(Partitioner::ALL[choice as usize]),
                };
                let has_timestamp = reader.number() == 1;
                let timestamp = has_timestamp.then(|| reader.number() as i64);
                let name = reader.field().unwrap_or_default();
                // Consecutive records of one topic share the allocation of its name.
                if name != topic.as_bytes() {
                    topic = String::from_utf8_lossy(name).into();
                }
                let key = reader.field();
                let value = reader.field();
                headers.clear();
                for _ in 0..reader.number() {
                    let name = reader.field().map(Bytes::copy_from_slice);
                    let value = reader.field().map(Bytes::copy_from_slice);
                    headers.push((name.unwrap_or_default(), value));
                }
                visit(View {
                    topic: &topic,
                    placement,
                    timestamp,
                    key,
                    value,
                    headers: &headers,
                });
            }
        }
    }

    pub fn to_messages(&self) -> Vec<Message> {
        let mut messages = Vec::new();
        Self::visit([self], |record| messages.push(record.to_message()));
        messages
    }
}

/// Appends a number as unsigned LEB128.
fn put_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Appends a field after its length plus 1, or only a 0 if it is null.
fn put_field(bytes: &mut Vec<u8>, field: Option<&[u8]>) {
    put_number(bytes, field.map_or(0, |field| field.len() as u64 + 1));
    bytes.extend_from_slice(field.unwrap_or_default());
}

/// Reads what `put_number` and `put_field` have written.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self) -> u64 {
        let mut number = 0;
        let mut shift = 0;
        while let Some(byte) = self.0.split_off_first() {
            number |= u64::from(byte & 0x7f) << shift;
            shift += 7;
            if *byte < 0x80 {
                break;
            }
        }
        number
    }

    fn field(&mut self) -> Option<&'a [u8]> {
        let length = self.number().checked_sub(1)?;
        self.0.split_off(..length as usize)
    }
}

impl fmt::Debug for PackedMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PackedMessages({})", self.count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_is_kept() {
        let field = |n: usize| (!n.is_multiple_of(7)).then(|| Bytes::from(vec![n as u8; n % 300]));
        let originals = Vec::from_iter((0..1_000).map(|n| Message {
            topic: ["a", "a", "b", ""][n % 4].into(),
            placement: match n % 5 {
                0 => Placement::Hint(500 - n as i32),
                1 => Placement::Exact(n as i32),
                _ => Placement::ByKey(Partitioner::ALL[n % 7]),
            },
            timestamp: [None, Some(-1), Some(i64::MAX)][n % 3],
            key: field(n),
            value: field(n + 1),
            headers: vec![(Bytes::from(n.to_string()), field(n + 2)); n % 3],
        }));
        let packed = PackedMessages::new(&originals);
        assert_eq!(packed.count(), 1_000);
        let fields = |m: Message| (m.topic, m.placement, m.timestamp, m.key, m.value, m.headers);
        let copies = packed.to_messages().into_iter().map(fields);
        assert!(copies.eq(originals.into_iter().map(fields)));
    }
}
