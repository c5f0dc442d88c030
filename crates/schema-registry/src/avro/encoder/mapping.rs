//! Translates the serde calls of a value into those that `apache-avro` expects. That crate writes
//! every byte, and rejects what does not match the schema.
//!
//! | Avro | our decoder's Rust type | `apache-avro` alone |
//! |---|---|---|
//! | union | an enum whose variants are named after the branches | selects by the variant's position, so it can write a refund as a charge |
//! | decimal, fixed uuid | text | needs the stored bytes, and checks neither scale nor precision |
//! | bytes, fixed | a sequence of `u8` | needs `serialize_bytes` |
//! | int, long | any integer that holds the value | needs the same width |
//! | any | a newtype struct around the type | needs a record of one field |

use serde::ser::{Error, Impossible, SerializeStructVariant};
use serde::{Serialize, Serializer};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use super::containers::{Entries, Fields, Items};
use super::unscaled;
use crate::avro::types::{Field, Logical, Type, TypeId, Types, simple_name};

/// A type within its schema.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    types: &'a Types,
    pub(super) of: &'a Type,
}

/// A union's branch, with its index.
type Branch<'a> = (u32, Place<'a>);

impl<'a> Place<'a> {
    pub(super) fn root(types: &'a Types) -> Self {
        let of = &types[types.root];
        Self { types, of }
    }

    #[inline]
    pub(super) fn at(self, id: TypeId) -> Self {
        let of = &self.types[id];
        Self { of, ..self }
    }

    /// The type of a map's keys.
    pub(super) fn key(self) -> Self {
        static STRING: Type = Type::String(None);
        Self {
            of: &STRING,
            ..self
        }
    }

    #[inline]
    pub(super) const fn with<T: ?Sized>(self, value: &'a T) -> Mapped<'a, T> {
        Mapped { place: self, value }
    }

    /// The branches of a union. Any other type has none.
    #[inline]
    fn branches(self) -> impl Iterator<Item = Branch<'a>> {
        let ids = match self.of {
            Type::Union(ids) => ids.as_slice(),
            _ => &[],
        };
        (0..).zip(ids.iter().map(move |id| self.at(*id)))
    }

    /// The branch of a union that has no other besides `null`.
    #[inline]
    fn only_branch(self) -> Option<Branch<'a>> {
        let mut others = self
            .branches()
            .filter(|(_, branch)| !matches!(branch.of, Type::Null));
        match (others.next(), others.next()) {
            (only, None) => only,
            _ => None,
        }
    }

    /// As in the decoder, a variant has a branch's full name, or else its simple name in any case.
    fn named_branch(self, variant: &str) -> Result<Branch<'a>, String> {
        let mut all = self.branches();
        if let Some(exact) = all.find(|(_, branch)| branch.of.label() == variant) {
            return Ok(exact);
        }
        self.similar_branch(variant)
    }

    /// The only branch whose simple name is `name`, in any case.
    fn similar_branch(self, name: &str) -> Result<Branch<'a>, String> {
        let mut similar = self
            .branches()
            .filter(|(_, branch)| simple_name(branch.of.label()).eq_ignore_ascii_case(name));
        match (similar.next(), similar.next()) {
            (Some(only), None) => Ok(only),
            (Some(_), Some(_)) => Err(format!(
                "several branches are named {name}; use a variant with the full name"
            )),
            (None, _) => Err(format!("the schema's {} has no branch {name}", self.of)),
        }
    }

    /// The first branch that `is_wanted`, or else this type.
    #[inline]
    fn narrow(self, is_wanted: impl Fn(&Type) -> bool) -> Self {
        let mut branches = self.branches().map(|(_, branch)| branch);
        branches.find(|branch| is_wanted(branch.of)).unwrap_or(self)
    }

    fn mismatch<E: Error>(self, found: &str) -> E {
        E::custom(format_args!("expected {}, found {found}", self.of))
    }

    #[inline]
    fn fields<E: Error>(self) -> Result<&'a [Field], E> {
        match self.of {
            Type::Record { fields, .. } => Ok(fields),
            _ => Err(self.mismatch("a struct")),
        }
    }
}

/// A value with its place in the schema.
pub(super) struct Mapped<'a, T: ?Sized> {
    place: Place<'a>,
    value: &'a T,
}

impl<T: Serialize + ?Sized> Serialize for Mapped<'_, T> {
    #[inline]
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        let place = self.place;
        self.value.serialize(Mapper { place, inner })
    }
}

struct Mapper<'a, S> {
    place: Place<'a>,
    inner: S,
}

impl<S: Serializer> Mapper<'_, S> {
    /// Writes the branch's index and then `value`. `apache-avro` needs only the index.
    #[inline]
    fn select<T>(self, (index, branch): Branch<'_>, value: &T) -> Result<S::Ok, S::Error>
    where
        T: Serialize + ?Sized,
    {
        let value = branch.with(value);
        self.inner.serialize_newtype_variant("", index, "", &value)
    }

    #[inline]
    fn integer(self, number: impl TryInto<i64>) -> Result<S::Ok, S::Error> {
        let place = self.place.narrow(|of| matches!(of, Type::Long(_)));
        let too_large = || {
            self.place
                .mismatch::<S::Error>("a number outside its range")
        };
        let long = number.try_into().map_err(|_| too_large())?;
        match place.of {
            Type::Long(_) => self.inner.serialize_i64(long),
            // A union without a long may have an int.
            Type::Int(_) | Type::Union(_) => {
                let int = i32::try_from(long).map_err(|_| too_large())?;
                self.inner.serialize_i32(int)
            }
            _ => Err(place.mismatch("an integer")),
        }
    }

    /// Writes text for any type but a plain string.
    fn convert(self, text: &str) -> Result<S::Ok, S::Error> {
        let Self { place, .. } = self;
        if let Some(branch) = place.only_branch() {
            return self.select(branch, text);
        }
        match (place.of, place.of.logical()) {
            (of, Some(Logical::Decimal { precision, scale })) => {
                let size = match of {
                    Type::Fixed { size, .. } => Some(*size),
                    _ => None,
                };
                let bytes =
                    unscaled::bytes(text, precision, scale, size).map_err(S::Error::custom)?;
                self.inner.serialize_bytes(&bytes)
            }
            (of, Some(Logical::Uuid)) => {
                // Java reads only the form with hyphens.
                let uuid = match Uuid::try_parse(text) {
                    Ok(uuid) if text.len() == Hyphenated::LENGTH => uuid,
                    _ => return Err(place.mismatch("text that is no hyphenated UUID")),
                };
                match of {
                    Type::String(_) => self.inner.serialize_str(text),
                    _ => self.inner.serialize_bytes(uuid.as_bytes()),
                }
            }
            (Type::Union(_), _) => self.inner.serialize_str(text),
            _ => Err(place.mismatch("a string")),
        }
    }
}

macro_rules! integers {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, number: $type) -> Result<S::Ok, S::Error> {
            self.integer(number)
        }
    )*};
}

macro_rules! unchanged {
    ($($method:ident($type:ty))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            self.inner.$method(value)
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Mapper<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Items<'a, S>;
    type SerializeTuple = Items<'a, S>;
    type SerializeTupleStruct = Impossible<S::Ok, S::Error>;
    type SerializeTupleVariant = Impossible<S::Ok, S::Error>;
    type SerializeMap = Entries<'a, S::SerializeMap>;
    type SerializeStruct = Fields<'a, S::SerializeStruct>;
    type SerializeStructVariant = Fields<'a, S::SerializeStructVariant>;

    integers! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128)
    }

    unchanged! {
        serialize_bool(bool) serialize_f32(f32) serialize_f64(f64) serialize_char(char)
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<S::Ok, S::Error> {
        match self.place.of {
            Type::String(None) => self.inner.serialize_str(text),
            _ => self.convert(text),
        }
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<S::Ok, S::Error> {
        // Raw bytes would bypass the checks of a decimal's scale and precision.
        if let Some(Logical::Decimal { .. }) = self.place.of.logical() {
            return Err(self.place.mismatch("bytes instead of its text"));
        }
        self.inner.serialize_bytes(bytes)
    }

    #[inline]
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        match self.place.only_branch() {
            Some(branch) => self.select(branch, value),
            None => value.serialize(self),
        }
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit()
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit_struct(name)
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        position: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        match self.place.of {
            Type::Enum { .. } => return self.inner.serialize_unit_variant(name, position, variant),
            Type::Union(_) => {}
            _ => return self.serialize_str(variant),
        }
        match self.place.named_branch(variant) {
            Ok((_, branch)) if matches!(branch.of, Type::Null) => self.inner.serialize_unit(),
            Ok(_) => self
                .serialize_struct_variant(name, position, variant, 0)?
                .end(),
            // The variant is a symbol of an enum in the union. `apache-avro` would write `null` if
            // that were the branch at the variant's position, so it gets a position out of range.
            Err(_) => self.inner.serialize_unit_variant(name, u32::MAX, variant),
        }
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let branch = self.place.named_branch(variant).map_err(S::Error::custom)?;
        self.select(branch, value)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Items<'a, S>, S::Error> {
        let place = self.place.narrow(|of| matches!(of, Type::Array(_)));
        match (place.of, place.of.logical()) {
            (Type::Array(item), _) => {
                let inner = self.inner.serialize_seq(length)?;
                Ok(Items::Array(inner, place.at(*item)))
            }
            (Type::Bytes(_) | Type::Fixed { .. }, None | Some(Logical::Time(_))) => {
                Ok(Items::Bytes(self.inner, Vec::new()))
            }
            _ => Err(place.mismatch("a sequence")),
        }
    }

    fn serialize_tuple(self, length: usize) -> Result<Items<'a, S>, S::Error> {
        self.serialize_seq(Some(length))
    }

    fn serialize_tuple_struct(
        self,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleStruct, S::Error> {
        Err(self.place.mismatch("a tuple struct"))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleVariant, S::Error> {
        Err(self.place.mismatch("a tuple variant"))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        let place = self.place.narrow(|of| matches!(of, Type::Map(_)));
        let inner = match (self.place.of, place.of) {
            // Given a length, `apache-avro` may select a record with that many fields instead.
            (Type::Union(_), Type::Map(_)) => self.inner.serialize_map(None)?,
            (Type::Map(_) | Type::Record { .. }, _) => self.inner.serialize_map(length)?,
            _ => return Err(place.mismatch("a map")),
        };
        Ok(Entries::new(inner, place))
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        // In a union, `apache-avro` selects the branch with the struct's name.
        let place = match self.place.of {
            Type::Union(_) => self.place.similar_branch(name).map_err(S::Error::custom)?.1,
            _ => self.place,
        };
        let fields = place.fields::<S::Error>()?;
        let inner = self.inner.serialize_struct(name, length)?;
        Ok(Fields::new(inner, place, fields))
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        let (index, branch) = self.place.named_branch(variant).map_err(S::Error::custom)?;
        let fields = branch.fields::<S::Error>()?;
        let variant = simple_name(variant);
        let inner = self
            .inner
            .serialize_struct_variant(name, index, variant, fields.len())?;
        Ok(Fields::new(inner, branch, fields))
    }
}
