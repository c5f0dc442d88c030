//! Deserializes a datum into a serde type, straight from its bytes.
//!
//! A `Deserialize` implementation may ignore its input, or recover from an error halfway through a
//! value. The decoder then returns to the value's start and skips it, so that later fields are not
//! read from the wrong bytes. A fault in the data fails the record even if the type ignores the
//! error.
//!
//! For an Avro union, a `serde_json::Value` needs the value together with the name of its branch,
//! whereas an untagged enum needs the bare value. Both call `deserialize_any`, so the call does not
//! show which form is wanted. The decoder therefore recognizes `Value` by its Rust type name.

mod access;

use std::any::type_name;
use std::marker::PhantomData;

use serde::Deserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, IntoDeserializer, Visitor};
use uuid::Uuid;

use self::access::{Tagged, visit_array, visit_byte_items, visit_map, visit_record};
use super::cursor::Cursor;
use super::fault::Fault;
use super::json::non_finite;
use super::plan::{Label, Length, Node, NodeId, Plan};
use super::types::simple_name;
use crate::Error;

pub(super) fn deserialize<T: DeserializeOwned>(plan: &Plan, data: &[u8]) -> Result<T, Error> {
    let mut decoder = Decoder {
        cursor: Cursor::new(plan, data),
        unfinished: 0,
    };
    let value = decoder.read(Plan::ROOT, PhantomData);
    match (value, decoder.cursor.finish()) {
        (Ok(value), Ok(())) => Ok(value),
        (Err(fault), _) | (_, Err(fault)) => Err(fault.into_error::<T>()),
    }
}

struct Decoder<'a> {
    cursor: Cursor<'a>,
    /// The number of values that were started and not read to their end.
    unfinished: usize,
}

/// Skips a value that was not read to its end. As a guard, it lets the result be written straight
/// to the caller; a copy of a string that has just been written stalls the CPU.
struct SkipGuard<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    node: &'a Node,
    /// The decoder's state before the value.
    data: &'a [u8],
    depth: usize,
    unfinished: usize,
}

impl Drop for SkipGuard<'_, '_> {
    #[inline]
    fn drop(&mut self) {
        if self.decoder.unfinished != self.unfinished {
            self.decoder.unfinished = self.unfinished;
            self.decoder.skip_from(self.data, self.depth, self.node);
        }
    }
}

impl<'a> Decoder<'a> {
    /// Leaves the cursor after the value, whatever `seed` does. A `Deserialize` implementation may
    /// ignore its input, or recover from an error halfway through it; the next field must not be
    /// read from that position.
    #[inline]
    fn read<'de, S>(&mut self, id: NodeId, seed: S) -> Result<S::Value, Fault>
    where
        S: DeserializeSeed<'de>,
    {
        let (node, label) = self.cursor.select(id)?;
        let data = self.cursor.data;
        let depth = self.cursor.depth;
        let unfinished = self.unfinished;
        self.unfinished += 1;
        let guard = SkipGuard {
            decoder: self,
            node,
            data,
            depth,
            unfinished,
        };
        seed.deserialize(Value {
            decoder: &mut *guard.decoder,
            node,
            label,
        })
    }

    #[cold]
    fn skip_from(&mut self, data: &'a [u8], depth: usize, node: &'a Node) {
        if !self.cursor.has_failed() {
            self.cursor.data = data;
            self.cursor.depth = depth;
            // The cursor keeps a fault, and reports it at the end.
            let _ = self.cursor.skip_node(node);
        }
    }

    /// Reads the rest of the current value.
    #[inline]
    fn finish<T>(
        &mut self,
        read: impl FnOnce(&mut Cursor<'a>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let value = read(&mut self.cursor)?;
        self.unfinished -= 1;
        Ok(value)
    }

    /// Reads a string or bytes, and counts the copy that the Rust type makes.
    #[inline]
    fn copy<T: AsRef<[u8]>>(
        &mut self,
        read: impl FnOnce(&mut Cursor<'a>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let value = self.finish(read)?;
        self.cursor.charge(value.as_ref().len())?;
        Ok(value)
    }
}

/// One value. If it is in a union, the branch's index has been read.
struct Value<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    node: &'a Node,
    label: Option<&'a Label>,
}

/// Whether the visitor builds a `serde_json::Value`, which receives what `to_json` prints. Other
/// callers of `deserialize_any`, such as an untagged enum, need a union's bare value, and serde has
/// no other way to tell them apart.
#[inline]
fn is_json<'de, V: Visitor<'de>>() -> bool {
    type_name::<V::Value>() == type_name::<serde_json::Value>()
}

fn visit_float<'de, V: Visitor<'de>>(number: f32, visitor: V) -> Result<V::Value, Fault> {
    if is_json::<V>() {
        // Widening would turn 123.45 into 123.44999694824219.
        let shortest = number.to_string().parse();
        visit_double(shortest.unwrap_or(number.into()), visitor)
    } else {
        visitor.visit_f64(number.into())
    }
}

fn visit_double<'de, V: Visitor<'de>>(number: f64, visitor: V) -> Result<V::Value, Fault> {
    match is_json::<V>().then(|| non_finite(number)).flatten() {
        Some(text) => visitor.visit_str(text),
        None => visitor.visit_f64(number),
    }
}

impl Value<'_, '_> {
    /// Kept apart from the containers, so that its locals are not on the stack at each level of
    /// nesting.
    fn scalar<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let Self { decoder, node, .. } = self;
        match node {
            Node::Null => decoder
                .finish(|_| Ok(()))
                .and_then(|()| visitor.visit_unit()),
            Node::Boolean => visitor.visit_bool(decoder.finish(Cursor::boolean)?),
            Node::Int => visitor.visit_i64(decoder.finish(Cursor::int)?),
            Node::Long => visitor.visit_i64(decoder.finish(Cursor::long)?),
            Node::Float => visit_float(decoder.finish(Cursor::float)?, visitor),
            Node::Double => visit_double(decoder.finish(Cursor::double)?, visitor),
            Node::IntegerAsFloat => visit_float(decoder.finish(Cursor::long)? as f32, visitor),
            Node::IntegerAsDouble => visitor.visit_f64(decoder.finish(Cursor::long)? as f64),
            Node::FloatAsDouble => visit_double(decoder.finish(Cursor::float)?.into(), visitor),
            Node::Text(length) => visitor.visit_str(decoder.copy(|data| data.text(*length))?),
            Node::Enum(symbols) => visitor.visit_str(decoder.copy(|data| data.symbol(symbols))?),
            Node::Decimal(length, scale) => {
                visitor.visit_string(decoder.copy(|data| data.decimal(*length, *scale))?)
            }
            Node::Bytes(length) | Node::Uuid(length) => {
                let bytes = decoder.copy(|data| data.bytes(*length))?;
                match (node, Uuid::from_slice(bytes)) {
                    (Node::Uuid(_), Ok(uuid)) => visitor
                        .visit_str(uuid.hyphenated().encode_lower(&mut Uuid::encode_buffer())),
                    // `Vec<u8>`, arrays and `serde_json::Value` accept only a sequence.
                    _ => visit_byte_items(&mut decoder.cursor, bytes, visitor),
                }
            }
            _ => Err(decoder.cursor.mismatch(node)),
        }
    }

    /// Reads a string, a symbol, a decimal or a UUID as the name of a unit variant.
    fn text_variant<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let name = match self.node {
            Node::Enum(symbols) => self.decoder.copy(|data| data.symbol(symbols))?,
            Node::Text(length) => self.decoder.copy(|data| data.text(*length))?,
            _ => {
                let name: String = serde::Deserialize::deserialize(self)?;
                return visitor.visit_enum(name.into_deserializer());
            }
        };
        visitor.visit_enum(name.into_deserializer())
    }

    #[inline]
    fn integer<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let number = match self.node {
            Node::Long => self.decoder.finish(Cursor::long)?,
            Node::Int => self.decoder.finish(Cursor::int)?,
            _ => return self.deserialize_any(visitor),
        };
        visitor.visit_i64(number)
    }

    #[inline]
    fn string<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node {
            Node::Text(Length::Prefixed) => {
                visitor.visit_str(self.decoder.copy(|data| data.text(Length::Prefixed))?)
            }
            _ => self.deserialize_any(visitor),
        }
    }
}

/// Defines methods that handle the usual node inline, and leave the others to `deserialize_any`.
macro_rules! shortcuts {
    ($shortcut:ident: $($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
            self.$shortcut(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Value<'_, '_> {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match (self.label, self.node) {
            (Some(label), _) if is_json::<V>() && label.is_choice => {
                visitor.visit_map(Tagged::new(&label.name, self))
            }
            (_, Node::Record(fields)) => visit_record::<_, true>(self.decoder, fields, visitor),
            (_, Node::Array(item)) => visit_array(self.decoder, *item, visitor),
            (_, Node::Map(value)) => visit_map(self.decoder, *value, visitor),
            _ => self.scalar(visitor),
        }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        match self.node {
            Node::Record(fields) => visit_record::<_, false>(self.decoder, fields, visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node {
            Node::Null => self
                .decoder
                .finish(|_| Ok(()))
                .and_then(|()| visitor.visit_none()),
            _ => visitor.visit_some(self),
        }
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node {
            Node::Boolean => visitor.visit_bool(self.decoder.finish(Cursor::boolean)?),
            _ => self.deserialize_any(visitor),
        }
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node {
            Node::Double => visitor.visit_f64(self.decoder.finish(Cursor::double)?),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_byte_buf(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node {
            Node::Bytes(length) => {
                visitor.visit_byte_buf(self.decoder.copy(|data| data.bytes(*length))?.to_vec())
            }
            _ => self.deserialize_any(visitor),
        }
    }

    /// A union's branch selects the variant with its full name, or else with its simple name in any
    /// case. An optional string or symbol selects the variant with that text.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let is_text = matches!(
            self.node,
            Node::Enum(_) | Node::Text(_) | Node::Uuid(_) | Node::Decimal(..)
        );
        let label = match self.label {
            Some(label) if label.is_choice || !is_text => &*label.name,
            _ if is_text => return self.text_variant(visitor),
            _ => return self.deserialize_any(visitor),
        };
        let simple = simple_name(label);
        let exact = variants.iter().find(|variant| **variant == label);
        let similar = || {
            variants
                .iter()
                .find(|name| name.eq_ignore_ascii_case(simple))
        };
        match exact.or_else(similar) {
            Some(variant) => visitor.visit_enum(Tagged::new(variant, self)),
            // `#[serde(other)]` stands for an unknown type, and not for a missing value.
            None if matches!(self.node, Node::Null) => self.deserialize_any(visitor),
            None => visitor.visit_enum(Tagged::new(label, self)),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.decoder.finish(|data| data.skip_node(self.node))?;
        visitor.visit_unit()
    }

    shortcuts!(integer: deserialize_i32 deserialize_i64 deserialize_u32 deserialize_u64);
    shortcuts!(string: deserialize_str deserialize_string);

    serde::forward_to_deserialize_any! {
        i8 i16 i128 u8 u16 u128 f32 char unit unit_struct seq tuple tuple_struct map identifier
    }
}
