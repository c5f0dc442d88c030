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
//!
//! A value that names no branch of a union goes into the only branch that can hold it. If several
//! can, that is an error, because the wrong one could change the value's meaning.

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

    /// Whether `variant` is this type's full name, or its simple name in any case.
    fn is_named_like(self, variant: &str) -> bool {
        let label = self.of.label();
        label == variant || simple_name(label).eq_ignore_ascii_case(variant)
    }

    /// As in the decoder, a variant has a branch's full name, or else its simple name in any case.
    fn named_branch(self, variant: &str) -> Result<Branch<'a>, String> {
        let mut all = self.branches();
        if let Some(exact) = all.find(|(_, branch)| branch.of.label() == variant) {
            return Ok(exact);
        }
        let mut similar = self.branches().filter(|(_, it)| it.is_named_like(variant));
        match (similar.next(), similar.next()) {
            (Some(only), None) => Ok(only),
            (Some(_), Some(_)) => Err(format!(
                "several branches are named {variant}; use a variant with the full name"
            )),
            (None, _) => Err(format!("the schema's {} has no branch {variant}", self.of)),
        }
    }

    /// The only branch that can hold a value that names none. `found` describes the value.
    #[inline]
    fn fitting_branch<E: Error>(
        self,
        found: &str,
        fits: impl Fn(&Type) -> bool,
    ) -> Result<Branch<'a>, E> {
        let mut fitting = self.branches().filter(|(_, branch)| fits(branch.of));
        match (fitting.next(), fitting.next()) {
            (Some(only), None) => Ok(only),
            (Some(_), Some(_)) => Err(ambiguous(found)),
            (None, _) => Err(self.mismatch(found)),
        }
    }

    /// The [fitting branch](Self::fitting_branch) of a union, or else this type.
    #[inline]
    fn narrow<E: Error>(self, found: &str, fits: impl Fn(&Type) -> bool) -> Result<Self, E> {
        match self.of {
            Type::Union(_) => Ok(self.fitting_branch(found, fits)?.1),
            _ => Ok(self),
        }
    }

    #[cold]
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

#[cold]
fn ambiguous<E: Error>(found: &str) -> E {
    E::custom(format_args!(
        "cannot tell which branch of the union is meant by {found}; use an enum whose variants are named after the branches"
    ))
}

/// Whether a type is written from text.
fn takes_text(of: &Type) -> bool {
    matches!(of, Type::String(_))
        || matches!(of.logical(), Some(Logical::Decimal { .. } | Logical::Uuid))
}

const fn takes_bytes(of: &Type) -> bool {
    matches!(of, Type::Bytes(_) | Type::Fixed { .. })
}

const fn is_record(of: &Type) -> bool {
    matches!(of, Type::Record { .. })
}

/// A unit variant of a Rust enum, which is written as the symbol with its name.
struct Symbol {
    enum_name: &'static str,
    position: u32,
    name: &'static str,
}

impl Serialize for Symbol {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_unit_variant(self.enum_name, self.position, self.name)
    }
}

/// A value with its place in the schema.
pub(super) struct Mapped<'a, T: ?Sized> {
    place: Place<'a>,
    value: &'a T,
}

impl<T: Serialize + ?Sized> Serialize for Mapped<'_, T> {
    #[inline(always)]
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

    #[inline(always)]
    fn integer(self, number: impl TryInto<i64>) -> Result<S::Ok, S::Error> {
        let place = self.place;
        let too_large = || place.mismatch::<S::Error>("a number outside its range");
        let long = number.try_into().map_err(|_| too_large())?;
        match place.of {
            Type::Long(_) => self.inner.serialize_i64(long),
            Type::Int(_) => {
                let int = i32::try_from(long).map_err(|_| too_large())?;
                self.inner.serialize_i32(int)
            }
            _ => {
                let is_integer = |of: &Type| matches!(of, Type::Int(_) | Type::Long(_));
                let branch = place.fitting_branch("an integer", is_integer)?;
                self.select(branch, &long)
            }
        }
    }

    /// Writes a unit variant into a union: as a symbol of one of its enums, or as the branch with
    /// the variant's name.
    fn select_for_unit(self, symbol: &Symbol) -> Result<S::Ok, S::Error> {
        let place = self.place;
        let has_symbol = |of: &Type| match of {
            Type::Enum { symbols, .. } => symbols.iter().any(|it| it == symbol.name),
            _ => false,
        };
        if place.branches().any(|(_, branch)| has_symbol(branch.of)) {
            let found = "a variant that is named like a symbol";
            let mut branches = place.branches();
            if branches.any(|(_, branch)| branch.is_named_like(symbol.name)) {
                return Err(ambiguous(found));
            }
            let branch = place.fitting_branch(found, has_symbol)?;
            return self.select(branch, symbol);
        }
        let (_, branch) = place.named_branch(symbol.name).map_err(S::Error::custom)?;
        if matches!(branch.of, Type::Null) {
            return self.inner.serialize_unit();
        }
        let fields = self.serialize_struct_variant(symbol.enum_name, 0, symbol.name, 0)?;
        fields.end()
    }

    /// Writes text for any type but a plain string.
    fn convert(self, text: &str) -> Result<S::Ok, S::Error> {
        let Self { place, .. } = self;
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
            _ => {
                let branch = place.fitting_branch("a string", takes_text)?;
                self.select(branch, text)
            }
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

/// A union has at most one branch of each of these types, so `apache-avro` can select it. Its own
/// error would name the value's type as the expected one.
macro_rules! unchanged {
    ($($method:ident($type:ty) $found:literal)*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            let written = self.inner.$method(value);
            written.map_err(|_| self.place.mismatch($found))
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
        serialize_bool(bool) "a boolean"
        serialize_f32(f32) "an f32"
        serialize_f64(f64) "an f64"
    }

    fn serialize_char(self, character: char) -> Result<S::Ok, S::Error> {
        self.serialize_str(character.encode_utf8(&mut [0; 4]))
    }

    #[inline(always)]
    fn serialize_str(self, text: &str) -> Result<S::Ok, S::Error> {
        match self.place.of {
            Type::String(None) => self.inner.serialize_str(text),
            _ => self.convert(text),
        }
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<S::Ok, S::Error> {
        let place = self.place.narrow::<S::Error>("bytes", takes_bytes)?;
        if !takes_bytes(place.of) {
            return Err(place.mismatch("bytes"));
        }
        // Raw bytes would bypass the checks of a decimal's scale and precision.
        if let Some(Logical::Decimal { .. } | Logical::BigDecimal) = place.of.logical() {
            return Err(place.mismatch("bytes instead of its text"));
        }
        self.inner.serialize_bytes(bytes)
    }

    #[inline]
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        match self.place.only_branch() {
            Some(branch) => self.select(branch, value),
            None => value.serialize(self),
        }
    }

    #[inline]
    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        let written = self.inner.serialize_unit();
        written.map_err(|_| self.place.mismatch("null"))
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<S::Ok, S::Error> {
        self.place.narrow::<S::Error>("a struct", is_record)?;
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
            Type::Enum { .. } => self.inner.serialize_unit_variant(name, position, variant),
            Type::Union(_) => self.select_for_unit(&Symbol {
                enum_name: name,
                position,
                name: variant,
            }),
            _ => self.serialize_str(variant),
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
        let takes_items = |of: &Type| matches!(of, Type::Array(_)) || takes_bytes(of);
        let place = self.place.narrow::<S::Error>("a sequence", takes_items)?;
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
        let (place, length) = match (self.place.of, self.place.only_branch()) {
            // `apache-avro` selects a union's record by its number of fields.
            (_, Some((_, branch))) => match branch.of {
                Type::Record { fields, .. } => (branch, Some(fields.len())),
                _ => (branch, length),
            },
            // A map may be a flattened record, or the decoder's `{"branch": value}`.
            (Type::Union(_), None) => return Err(ambiguous("a map")),
            _ => (self.place, length),
        };
        if !matches!(place.of, Type::Map(_) | Type::Record { .. }) {
            return Err(place.mismatch("a map"));
        }
        let inner = self.inner.serialize_map(length)?;
        Ok(Entries::new(inner, place))
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        // The name cannot select among records, because serde passes the enum's for a variant of an
        // untagged enum, and the inner struct's for a newtype.
        let place = self.place.narrow::<S::Error>("a struct", is_record)?;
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
