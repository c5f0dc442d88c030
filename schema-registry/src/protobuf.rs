//! Protobuf: a schema is a file, and indexes after the schema id select one of its message types.

mod files;

use std::io::{self, Write};

use prost_reflect::prost::Name;
use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};
use serde::de::DeserializeOwned;
use serde_json::ser::Formatter;

use crate::Error;

/// prost's limit for nested messages.
const MAX_DEPTH: usize = 100;

pub(crate) struct Schema(FileDescriptor);

impl Schema {
    pub(crate) fn compile(text: &str, references: &[(&str, &str)]) -> Result<Self, Error> {
        files::compile(text, references).map(Self)
    }

    /// Reads a count and that many indexes, all zigzag varints. A count of 0 selects the first message.
    pub(crate) fn split_type<'a>(
        &self,
        mut bytes: &'a [u8],
    ) -> Result<(MessageDescriptor, &'a [u8]), Error> {
        let mut next = || {
            let zigzag = decode_varint(&mut bytes)
                .ok()
                .filter(|zigzag| zigzag % 2 == 0)?;
            usize::try_from(zigzag / 2).ok()
        };
        let message = next().and_then(|count| {
            let outermost = self
                .0
                .messages()
                .nth(if count == 0 { 0 } else { next()? })?;
            (1..count).try_fold(outermost, |outer, _| outer.child_messages().nth(next()?))
        });
        Ok((
            message
                .ok_or_else(|| Error::malformed("the message indexes select no message type"))?,
            bytes,
        ))
    }

    pub(crate) fn message<M: Name + Default>(&self, path: &[u8], data: &[u8]) -> Result<M, Error> {
        let (written, expected) = (self.split_type(path)?.0, M::full_name());
        if written.full_name() != expected.trim_start_matches('.') {
            return Err(Error::malformed(format_args!(
                "expected message {expected}, found {}",
                written.full_name()
            )));
        }
        M::decode(data).map_err(Error::malformed)
    }

    pub(crate) fn deserialize<T: DeserializeOwned>(
        &self,
        path: &[u8],
        data: &[u8],
    ) -> Result<T, Error> {
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .stringify_64_bit_integers(false)
            .skip_default_fields(false);
        serde_json::from_slice(&self.transcode(path, data, &options)?).map_err(Error::mismatch::<T>)
    }

    /// Protobuf's canonical JSON mapping.
    pub(crate) fn to_json(&self, path: &[u8], data: &[u8]) -> Result<String, Error> {
        String::from_utf8(self.transcode(path, data, &SerializeOptions::new())?)
            .map_err(Error::malformed)
    }

    fn transcode(
        &self,
        path: &[u8],
        data: &[u8],
        options: &SerializeOptions,
    ) -> Result<Vec<u8>, Error> {
        let message =
            DynamicMessage::decode(self.split_type(path)?.0, data).map_err(Error::malformed)?;
        let mut json = serde_json::Serializer::with_formatter(Vec::new(), DepthLimit(0));
        message
            .serialize_with_options(&mut json, options)
            .map_err(Error::malformed)?;
        Ok(json.into_inner())
    }
}

/// Each `Any` is decoded separately during serialization, so prost's limit does not bound their nesting.
struct DepthLimit(usize);

impl Formatter for DepthLimit {
    fn begin_object<W: Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > MAX_DEPTH {
            return Err(io::Error::other("recursion limit reached"));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        writer.write_all(b"}")
    }
}
