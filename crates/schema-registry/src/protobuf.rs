//! Protobuf: a schema is a file, and indexes after the schema id select one of its message types.
//!
//! A schema is compiled once. `parser` or `descriptor` reads each file, `files` follows the
//! imports, and `link` resolves the names into a `plan`. For each record, `fields` and `value`
//! locate the values in the bytes without building them, `well_known` applies the special JSON
//! forms, and `de` or `json` delivers the result.
//!
//! The decoder is our own. `prost-reflect` builds a tree for each record and can only serialize it,
//! so a serde type would receive its values through JSON text. That is slow, and it loses bytes,
//! NaN and defaults. Copies, names, defaults and repeated scans all count against one budget per
//! record, which thus bounds both memory and time.
//!
//! Where other libraries differ, it follows these:
//!
//! | input | we follow | result |
//! |---|---|---|
//! | a known field with another wire type | Java | skipped as unknown |
//! | invalid UTF-8 in proto2 | Java | U+FFFD; a type that requests bytes receives the original |
//! | an unknown number of a proto2 enum | `prost-reflect` | the number is kept, where Java leaves the field unset |
//! | a missing `required` field | `prost-reflect` | an error only if the Rust type needs the field |

// Inlining is forced only in optimized builds. Elsewhere it would enlarge the frames until 100
// nested messages overflow the stack.
mod de;
mod defaults;
mod descriptor;
pub(crate) mod encoder;
mod fault;
mod fields;
mod files;
mod json;
mod lexer;
mod link;
mod parser;
mod plan;
mod reader;
mod unset;
mod value;
mod well_known;

use prost::Name;
use serde::de::DeserializeOwned;

use self::fault::Fault;
use self::plan::{Message, Plan};
use self::reader::Reader;
use self::unset::{Required, Rules};
use self::value::Context;
use crate::Error;
use crate::memory::RESULT_BYTES;

/// Bounds the passes over one record. Each but the last settles the default of one field; see
/// [`unset`].
const MAX_PASSES: usize = 256;

/// The ceiling for a result is at least this multiple of the largest record that the client
/// accepts.
const RESULT_PER_PAYLOAD_BYTE: usize = 16;

pub(crate) struct Schema {
    plan: Plan,
    result_bytes: usize,
    required: Required,
}

impl Schema {
    pub(crate) fn compile(
        text: &str,
        references: &[(&str, &str)],
        max_payload_bytes: usize,
    ) -> Result<Self, Error> {
        let result_bytes = max_payload_bytes.saturating_mul(RESULT_PER_PAYLOAD_BYTE);
        Ok(Self {
            plan: link::link(&files::load(text, references)?)?,
            result_bytes: result_bytes.max(RESULT_BYTES),
            required: Required::default(),
        })
    }

    /// Reads a count and that many indexes, all zigzag varints. A count of 0 selects the first
    /// message.
    pub(crate) fn split_type<'a>(&self, bytes: &'a [u8]) -> Result<(&Message, &'a [u8]), Error> {
        let mut reader = Reader::new(bytes);
        let mut next = || {
            let zigzag = reader.varint().ok().filter(|zigzag| zigzag % 2 == 0)?;
            usize::try_from(zigzag / 2).ok()
        };
        let nth = |ids: &[usize], index: usize| Some(&self.plan.messages[*ids.get(index)?]);
        let message = next().and_then(|count| {
            let outermost = nth(&self.plan.top_level, if count == 0 { 0 } else { next()? })?;
            (1..count).try_fold(outermost, |outer, _| nth(&outer.nested, next()?))
        });
        let message = message.ok_or_else(|| {
            Error::malformed(
                "the message indexes select no message type; check that the producer writes them after the schema id",
            )
        })?;
        Ok((message, reader.rest()))
    }

    pub(crate) fn message<M: Name + Default>(&self, path: &[u8], data: &[u8]) -> Result<M, Error> {
        let (written, _) = self.split_type(path)?;
        let expected = M::full_name();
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
        let message = self.split_type(path)?.0;
        let mut rules = self.required.recall::<T>();
        for _ in 0..MAX_PASSES {
            let context = Context::new(&self.plan, data, self.result_bytes, rules);
            let context = context.map_err(Fault::deserializing::<T>)?;
            let result = T::deserialize(context.root(message, data));
            if !context.unset.borrow_mut().take_change() {
                return result.map_err(Fault::deserializing::<T>);
            }
            rules = context.unset.take();
            self.required.remember::<T>(&rules);
        }
        let fault = Fault::limit(format_args!(
            "the unset fields need more than {MAX_PASSES} passes; use `Option` or `#[serde(default)]` for them"
        ));
        Err(fault.deserializing::<T>())
    }

    /// Protobuf's canonical JSON mapping.
    pub(crate) fn to_json(&self, path: &[u8], data: &[u8]) -> Result<String, Error> {
        let message = self.split_type(path)?.0;
        Context::new(&self.plan, data, self.result_bytes, Rules::default())
            .and_then(|context| json::print(context.root(message, data), json::Style::Canonical))
            .map_err(|fault| {
                Error::malformed(format_args!(
                    "cannot decode {}: {fault}",
                    message.full_name()
                ))
            })
    }
}
