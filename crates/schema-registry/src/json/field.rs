//! Names the field that a Rust type rejected. The text is parsed again for that, so a valid record
//! pays nothing.

use std::cell::RefCell;
use std::collections::HashSet;
use std::iter::once;

use serde::de::value::{self, MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde_path_to_error::Segment;

use crate::Error;

/// A key is shown if the type declares it, or if it is among the schema's `properties`.
#[cold]
pub(super) fn explain<T: DeserializeOwned>(
    text: &str,
    error: &serde_json::Error,
    properties: &HashSet<String>,
) -> Error {
    let mut parser = serde_json::Deserializer::from_str(text);
    let Err(located) = serde_path_to_error::deserialize::<_, T>(&mut parser) else {
        // Characters follow the value.
        return Error::malformed(error);
    };
    // A syntax error has a position and no content. A number that is out of range counts as one.
    let error = if error.is_data() {
        Error::mismatch::<T>(error)
    } else {
        Error::malformed(error)
    };
    let path = Vec::from_iter(located.path());
    if path.is_empty() {
        return error;
    }
    let declared = RefCell::new(Vec::new());
    let _ = T::deserialize(NameCollector {
        path: &path,
        declared: &declared,
    });
    let declared = declared.into_inner();
    let shown = path.iter().map(|segment| match segment {
        Segment::Seq { index } => format!("/{index}"),
        Segment::Map { key } | Segment::Enum { variant: key }
            if declared.contains(&key.as_str()) || properties.contains(key) =>
        {
            format!("/{key}")
        }
        // The keys of a map are data, and handler errors are logged.
        _ => "/*".to_owned(),
    });
    error.context(format_args!("at {:?}", String::from_iter(shown)))
}

/// Leads a type along a path, to collect the names of the fields and variants that it declares
/// there.
#[derive(Clone, Copy)]
struct NameCollector<'a> {
    path: &'a [&'a Segment],
    declared: &'a RefCell<Vec<&'static str>>,
}

impl IntoDeserializer<'_> for NameCollector<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for NameCollector<'_> {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        let Some((first, path)) = self.path.split_first() else {
            return Err(value::Error::custom("the path ends"));
        };
        let rest = Self { path, ..self };
        match first {
            Segment::Map { key } => {
                visitor.visit_map(MapDeserializer::new(once((key.as_str(), rest))))
            }
            Segment::Enum { variant } => {
                let entry = MapDeserializer::new(once((variant.as_str(), rest)));
                visitor.visit_enum(MapAccessDeserializer::new(entry))
            }
            Segment::Seq { .. } => visitor.visit_seq(SeqDeserializer::new(once(rest))),
            Segment::Unknown => Err(value::Error::custom("the path is unknown")),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.declared.borrow_mut().extend(fields);
        self.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        self.deserialize_struct(name, variants, visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map identifier ignored_any
    }
}
