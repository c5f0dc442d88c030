//! A resolved Avro value, and its mapping to serde.

use std::borrow::Cow;
use std::iter::once;

use serde::de::value::{Error, MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{IntoDeserializer, Visitor};
use serde::{Deserializer, Serialize, Serializer};

pub(super) enum Datum<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    Bytes(Vec<u8>),
    /// Also an enum symbol, a UUID or a decimal.
    String(String),
    Array(Vec<Self>),
    /// A record or a map.
    Fields(Vec<(Cow<'a, str>, Self)>),
    /// A type name and a value, for a union with several types besides null.
    Branch(String, Box<Self>),
}

impl Serialize for Datum<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Boolean(flag) => flag.serialize(serializer),
            Self::Integer(number) => number.serialize(serializer),
            Self::Float(f64::INFINITY) => "Infinity".serialize(serializer),
            Self::Float(f64::NEG_INFINITY) => "-Infinity".serialize(serializer),
            Self::Float(number) if number.is_nan() => "NaN".serialize(serializer),
            Self::Float(number) => number.serialize(serializer),
            // One character per byte, as in Avro's JSON encoding.
            Self::Bytes(bytes) => {
                String::from_iter(bytes.iter().copied().map(char::from)).serialize(serializer)
            }
            Self::String(text) => text.serialize(serializer),
            Self::Array(items) => items.serialize(serializer),
            Self::Fields(fields) => {
                serializer.collect_map(fields.iter().map(|(name, value)| (name, value)))
            }
            Self::Branch(name, value) => serializer.collect_map([(name, value)]),
        }
    }
}

impl<'de> Deserializer<'de> for Datum<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Null => visitor.visit_unit(),
            Self::Boolean(flag) => visitor.visit_bool(flag),
            Self::Integer(number) => visitor.visit_i64(number),
            Self::Float(number) => visitor.visit_f64(number),
            // `Vec<u8>`, arrays and `serde_json::Value` accept only a sequence.
            Self::Bytes(bytes) => SeqDeserializer::new(bytes.into_iter()).deserialize_any(visitor),
            Self::String(text) => visitor.visit_string(text),
            Self::Array(items) => SeqDeserializer::new(items.into_iter()).deserialize_any(visitor),
            Self::Fields(fields) => {
                MapDeserializer::new(fields.into_iter()).deserialize_any(visitor)
            }
            Self::Branch(_, value) => value.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_byte_buf(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Bytes(bytes) => visitor.visit_byte_buf(bytes),
            _ => self.deserialize_any(visitor),
        }
    }

    /// A union's branch selects the variant with its full name, or else with its simple name in any case.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Self::String(symbol) => visitor.visit_enum(symbol.into_deserializer()),
            Self::Branch(name, value) => {
                let simple = name.rsplit('.').next().unwrap_or_default();
                let exact = variants.iter().find(|variant| **variant == name);
                let variant = exact.or_else(|| {
                    variants
                        .iter()
                        .find(|variant| variant.eq_ignore_ascii_case(simple))
                });
                let entry = once((variant.copied().unwrap_or(&name), *value));
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(entry)))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string unit unit_struct seq tuple tuple_struct map struct
        identifier ignored_any
    }
}

impl IntoDeserializer<'_> for Datum<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
