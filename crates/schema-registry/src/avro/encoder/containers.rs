//! Pairs each field, item and entry of a value with its place in the schema.

use serde::Serialize;
use serde::ser::{
    Error, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    Serializer,
};
use serde_json::Value;

use super::mapping::Place;
use crate::avro::types::{Field, Type};

pub(super) struct Fields<'a, C> {
    inner: C,
    record: Place<'a>,
    fields: &'a [Field],
    /// The index after that of the previous field. A struct mostly has the schema's order.
    next: usize,
}

impl<'a, C> Fields<'a, C> {
    #[inline]
    pub(super) const fn new(inner: C, record: Place<'a>, fields: &'a [Field]) -> Self {
        Self {
            inner,
            record,
            fields,
            next: 0,
        }
    }

    /// Inlining makes `name` a constant, which is compared without a call.
    #[inline(always)]
    fn place_of<E: Error>(&mut self, name: &str) -> Result<Place<'a>, E> {
        let index = match self.fields.get(self.next) {
            Some(field) if name == field.name => self.next,
            _ => self.search::<E>(name)?,
        };
        self.next = index + 1;
        Ok(self.record.at(self.fields[index].of))
    }

    #[inline(never)]
    fn search<E: Error>(&self, name: &str) -> Result<usize, E> {
        let index = self.fields.iter().position(|field| field.name == name);
        let record = self.record.of;
        index.ok_or_else(|| E::custom(format_args!("{record} has no field {name:?}")))
    }
}

macro_rules! fields {
    ($($trait:ident)*) => {$(
        impl<C: $trait> $trait for Fields<'_, C> {
            type Ok = C::Ok;
            type Error = C::Error;

            #[inline(always)]
            fn serialize_field<T>(&mut self, name: &'static str, value: &T) -> Result<(), C::Error>
            where
                T: Serialize + ?Sized,
            {
                let place = self.place_of::<C::Error>(name)?;
                self.inner.serialize_field(name, &place.with(value))
            }

            #[inline]
            fn end(self) -> Result<C::Ok, C::Error> {
                self.inner.end()
            }
        }
    )*};
}

fields!(SerializeStruct SerializeStructVariant);

pub(super) enum Items<'a, S: Serializer> {
    /// Holds the type of the items.
    Array(S::SerializeSeq, Place<'a>),
    /// Collects the items of a `Vec<u8>` or an array, to write them as bytes or a fixed.
    Bytes(S, Vec<u8>),
}

impl<S: Serializer> SerializeSeq for Items<'_, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), S::Error> {
        match self {
            Self::Array(inner, place) => inner.serialize_element(&place.with(item)),
            Self::Bytes(_, bytes) => {
                let number = serde_json::to_value(item).ok().and_then(|it| it.as_u64());
                let byte = number.and_then(|number| u8::try_from(number).ok());
                bytes.push(byte.ok_or_else(|| S::Error::custom("expected a sequence of bytes"))?);
                Ok(())
            }
        }
    }

    #[inline]
    fn end(self) -> Result<S::Ok, S::Error> {
        match self {
            Self::Array(inner, _) => inner.end(),
            Self::Bytes(inner, bytes) => inner.serialize_bytes(&bytes),
        }
    }
}

impl<S: Serializer> SerializeTuple for Items<'_, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), S::Error> {
        SerializeSeq::serialize_element(self, item)
    }

    fn end(self) -> Result<S::Ok, S::Error> {
        SerializeSeq::end(self)
    }
}

/// The entries of a map, or the fields of a record, which serde presents as a map if one of them is
/// flattened.
pub(super) struct Entries<'a, C> {
    inner: C,
    container: Place<'a>,
    /// The type of the value after the latest key.
    value: Place<'a>,
}

impl<'a, C> Entries<'a, C> {
    pub(super) const fn new(inner: C, container: Place<'a>) -> Self {
        Self {
            inner,
            container,
            value: container,
        }
    }
}

impl<C: SerializeMap> SerializeMap for Entries<'_, C> {
    type Ok = C::Ok;
    type Error = C::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), C::Error> {
        let container = self.container;
        let id = match container.of {
            Type::Map(value) => Some(*value),
            Type::Record { fields, .. } => {
                let name: Value = serde_json::to_value(key).unwrap_or_default();
                let field = fields.iter().find(|field| name == field.name);
                field.map(|field| field.of)
            }
            _ => None,
        };
        // The error omits the key, since it may be data.
        let unknown = || C::Error::custom(format_args!("a key is no field of {}", container.of));
        self.value = container.at(id.ok_or_else(unknown)?);
        self.inner.serialize_key(&container.key().with(key))
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), C::Error> {
        self.inner.serialize_value(&self.value.with(value))
    }

    fn end(self) -> Result<C::Ok, C::Error> {
        self.inner.end()
    }
}
