//! Encodes a message with `prost`, after the indexes that select its type in the schema.

use prost::encoding::encode_varint;
use prost::{Message, Name};

use super::plan::Plan;
use super::{files, link};
use crate::Error;
use crate::http::Document;
use crate::references::{self, Resolved};
use crate::wire::Prefix;
use crate::writer::Encode;

pub(crate) struct Encoder {
    /// The encoded message indexes.
    indexes: Vec<u8>,
}

impl Encoder {
    pub(crate) fn compile<M: Name>(
        root: &Document,
        references: &[Resolved],
    ) -> Result<Self, Error> {
        let files = files::load(&root.schema, &references::texts(references))?;
        let plan = link::link(&files)?;
        let name = M::full_name();
        let name = name.trim_start_matches('.');
        let path = find(&plan, &plan.top_level, name).ok_or_else(|| {
            Error::unusable(format_args!(
                "the schema declares no message {name}; pass the file that the type was generated from"
            ))
        })?;
        let indexes = encode_path(&path);
        Ok(Self { indexes })
    }
}

/// Returns the position of the message `name` at each level of nesting, from the outermost. The
/// parser bounds the recursion.
fn find(plan: &Plan, level: &[usize], name: &str) -> Option<Vec<usize>> {
    for (position, id) in level.iter().enumerate() {
        let message = &plan.messages[*id];
        if message.full_name() == name {
            return Some(vec![position]);
        }
        if let Some(mut path) = find(plan, &message.nested, name) {
            path.insert(0, position);
            return Some(path);
        }
    }
    None
}

/// Writes a count and that many indexes, all zigzag varints. A count of 0 stands for the first
/// message.
fn encode_path(path: &[usize]) -> Vec<u8> {
    if path == [0] {
        return vec![0];
    }
    let mut bytes = Vec::new();
    for number in [path.len()].iter().chain(path) {
        let zigzag = *number as u64 * 2;
        encode_varint(zigzag, &mut bytes);
    }
    bytes
}

impl<M: Message> Encode<M> for Encoder {
    fn encode(&self, prefix: &Prefix, message: &M) -> Result<Vec<u8>, Error> {
        let size = prefix.len() + self.indexes.len() + message.encoded_len();
        let mut bytes = Vec::with_capacity(size);
        bytes.extend_from_slice(prefix);
        bytes.extend_from_slice(&self.indexes);
        // `Message::encode` would compute the length a second time.
        message.encode_raw(&mut bytes);
        Ok(bytes)
    }
}
