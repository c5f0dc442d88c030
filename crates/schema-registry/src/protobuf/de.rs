//! Delivers a value to a serde type.
//!
//! A type that accepts anything receives the JSON mapping. A type that requests bytes, a float or
//! an integer receives the written value, even where JSON would use a string.

mod access;
mod key;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{Deserializer, Visitor};

use self::access::{CountedMap, List, Map, Object, Target};
use super::fault::Fault;
use super::json::{self, Style};
use super::value::{Node, Value, non_finite, text};
use super::well_known::WellKnown;

/// The name under which `serde_json::value::RawValue` requests JSON text.
const RAW_VALUE: &str = "$serde_json::private::RawValue";

/// What a type has requested.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Any,
    Integer,
    F32,
    F64,
    String,
    Bytes,
    Sequence,
    Struct(&'static [&'static str]),
}

impl Node<'_> {
    /// The common cases are inlined into each field of the user's type, where `request` is a
    /// constant.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn deliver<'de, V: Visitor<'de>>(
        self,
        request: Request,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        match (request, self.value) {
            (Request::Integer, Value::Int32(value)) => signed(value.into(), visitor),
            (Request::Integer, Value::Int64(value)) => signed(value, visitor),
            (Request::Integer, Value::Uint32(value)) => visitor.visit_u64(value.into()),
            (Request::Integer, Value::Uint64(value)) => visitor.visit_u64(value),
            (Request::F64, Value::Double(value)) => visitor.visit_f64(value),
            (Request::Any, Value::Bool(value)) => visitor.visit_bool(value),
            (Request::String, Value::String(bytes, utf8)) => visitor.visit_str(&text(bytes, utf8)?),
            (Request::Sequence, Value::List(list)) => List::visit(self, list, visitor),
            (Request::Struct(names), Value::Message(message, data))
                if message.well_known.is_none() =>
            {
                Object::visit(self, message, data, names, visitor)
            }
            _ => self.deliver_any(request, visitor),
        }
    }

    #[inline(never)]
    fn deliver_any<'de, V: Visitor<'de>>(
        self,
        request: Request,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let known = self.message().and_then(|message| message.well_known);
        let is_text = matches!(
            known,
            Some(WellKnown::Timestamp | WellKnown::Duration | WellKnown::FieldMask)
        );
        // A struct cannot take the string, so it receives the message's own fields.
        if is_text && matches!(request, Request::Struct(_)) {
            return self.joined(|node| node.deliver_resolved(request, visitor));
        }
        self.resolved(|node| node.deliver_resolved(request, visitor))
    }

    fn deliver_resolved<'de, V: Visitor<'de>>(
        self,
        request: Request,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        match (self.value, request) {
            (Value::Null | Value::Split(_), _) => visitor.visit_unit(),
            (Value::Bool(value), _) => visitor.visit_bool(value),
            (Value::Int32(value), _) => signed(value.into(), visitor),
            (Value::Int64(value), _) => signed(value, visitor),
            (Value::Uint32(value), _) => visitor.visit_u64(value.into()),
            (Value::Uint64(value), _) => visitor.visit_u64(value),
            (Value::Float(value), Request::F32) => visitor.visit_f32(value),
            (Value::Float(value), _) => float(widen(value), request, visitor),
            (Value::Double(value), _) => float(value, request, visitor),
            (Value::String(bytes, _) | Value::Bytes(bytes), Request::Bytes) => {
                visitor.visit_bytes(bytes)
            }
            (Value::String(bytes, utf8), _) => visitor.visit_str(&text(bytes, utf8)?),
            (Value::Bytes(bytes), Request::Sequence) => {
                SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor)
            }
            (Value::Bytes(bytes), _) => visitor.visit_string(STANDARD.encode(bytes)),
            (Value::Enum(_, number), Request::Integer) => signed(number.into(), visitor),
            (Value::Enum(symbols, number), _) => match symbols.symbol(number) {
                Some(symbol) => {
                    self.context.spend(symbol.len())?;
                    visitor.visit_str(symbol)
                }
                None if request == Request::String => visitor.visit_string(number.to_string()),
                None => signed(number.into(), visitor),
            },
            (Value::Message(message, data), Request::Struct(names)) => {
                Object::visit(self, message, data, names, visitor)
            }
            (Value::Message(message, data), _) => {
                let members = Object::open(self, message, data, Target::Map)?;
                visitor.visit_map(CountedMap::new(self.context, members))
            }
            (Value::List(list), _) => List::visit(self, list, visitor),
            (Value::Map(map), _) => {
                visitor.visit_map(CountedMap::new(self.context, Map::open(self, map)?))
            }
        }
    }

    fn deliver_variant<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.value {
            // An unknown number is passed as a name, which `#[serde(other)]` catches. As a number
            // it would be an index.
            Value::Enum(symbols, number) => match symbols.symbol(number) {
                Some(symbol) => visitor.visit_enum(StrDeserializer::new(symbol)),
                None => visitor.visit_enum(StrDeserializer::new(&number.to_string())),
            },
            Value::String(bytes, utf8) => {
                visitor.visit_enum(StrDeserializer::new(&text(bytes, utf8)?))
            }
            Value::Message(message, data) => {
                access::only_member(Object::open(self, message, data, Target::Map)?, visitor)
            }
            Value::Map(map) => access::only_member(Map::open(self, map)?, visitor),
            _ => self.deliver_resolved(Request::Any, visitor),
        }
    }
}

/// Like a JSON parser, this passes only negative numbers as signed.
#[cfg_attr(not(debug_assertions), inline(always))]
fn signed<'de, V: Visitor<'de>>(value: i64, visitor: V) -> Result<V::Value, Fault> {
    match u64::try_from(value) {
        Ok(value) => visitor.visit_u64(value),
        Err(_) => visitor.visit_i64(value),
    }
}

/// `serde_json::Value` would turn NaN into null, so only a type that requests a float receives it
/// as one.
fn float<'de, V: Visitor<'de>>(
    value: f64,
    request: Request,
    visitor: V,
) -> Result<V::Value, Fault> {
    match non_finite(value) {
        Some(name) if !matches!(request, Request::F32 | Request::F64) => visitor.visit_str(name),
        _ => visitor.visit_f64(value),
    }
}

/// Keeps the digits that JSON shows: 0.1 stays 0.1, where a cast would give 0.10000000149011612.
fn widen(value: f32) -> f64 {
    let mut buffer = std::io::Cursor::new([0; 32]);
    let digits = serde_json::to_writer(&mut buffer, &value)
        .ok()
        .and_then(|()| {
            let written = &buffer.get_ref()[..buffer.position() as usize];
            str::from_utf8(written).ok()?.parse().ok()
        });
    digits.unwrap_or_else(|| value.into())
}

macro_rules! requests {
    ($($request:ident: $($method:ident)+;)+) => {$($(
        #[cfg_attr(not(debug_assertions), inline(always))]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
            self.deliver(Request::$request, visitor)
        }
    )+)+};
}

impl<'de> Deserializer<'de> for Node<'_> {
    type Error = Fault;

    requests! {
        Any: deserialize_any deserialize_bool deserialize_unit deserialize_map;
        Integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128;
        Integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128;
        F32: deserialize_f32;
        F64: deserialize_f64;
        String: deserialize_char deserialize_str deserialize_string deserialize_identifier;
        Bytes: deserialize_bytes deserialize_byte_buf;
        Sequence: deserialize_seq;
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let may_be_null = match self.value {
            Value::Null => true,
            Value::Enum(symbols, _) => symbols.is_null,
            _ => self
                .message()
                .is_some_and(|message| message.well_known == Some(WellKnown::Value)),
        };
        if !may_be_null {
            return visitor.visit_some(self);
        }
        self.resolved(|node| match node.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(node),
        })
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deliver(Request::Any, visitor)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        if name == RAW_VALUE {
            let mut json = json::print(self, Style::Serde)?;
            let capacity = json.capacity();
            json.shrink_to_fit();
            self.context.refund(capacity - json.capacity());
            return visitor.visit_map(MapDeserializer::new([(RAW_VALUE, json)].into_iter()));
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.deliver(Request::Sequence, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deliver(Request::Sequence, visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deliver(Request::Struct(names), visitor)
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        match self.value {
            Value::Enum(..) => self.deliver_variant(visitor),
            _ => self.resolved(|node| node.deliver_variant(visitor)),
        }
    }

    /// The scan has already found the value's end, so an unused field costs nothing more.
    #[inline]
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_unit()
    }
}
