//! A compiled schema: what each field number means, with every name resolved to an index.

use std::borrow::Cow;
use std::collections::HashMap;

use super::reader::Wire;
use super::well_known::WellKnown;

pub(super) struct Plan {
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    /// The messages that a record's first index selects.
    pub(super) top_level: Vec<usize>,
    /// The messages that an `Any` may hold.
    pub(super) by_name: HashMap<String, usize>,
}

pub(crate) struct Message {
    full_name: String,
    /// In the order of the JSON output: by number, with extensions last.
    pub(super) fields: Vec<Field>,
    /// The index of the field with each small number, or an index out of range.
    dense: Vec<u32>,
    /// The number and index of every field, sorted.
    sparse: Vec<(u32, u32)>,
    /// The messages that a record's next index selects.
    pub(super) nested: Vec<usize>,
    pub(super) well_known: Option<WellKnown>,
    /// Whether its extensions are encoded as the items of a MessageSet.
    pub(super) is_set: bool,
}

impl Message {
    /// Fails with a field number that is used twice.
    pub(super) fn new(
        full_name: &str,
        fields: Vec<Field>,
        nested: Vec<usize>,
        is_set: bool,
    ) -> Result<Self, u32> {
        let mut sparse = Vec::from_iter(fields.iter().map(|field| field.number).zip(0..));
        sparse.sort_unstable();
        if let Some(pair) = sparse.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(pair[0].0);
        }
        let mut dense = vec![u32::MAX; 4 * fields.len()];
        for &(number, index) in &sparse {
            if let Some(entry) = dense.get_mut(number as usize) {
                *entry = index;
            }
        }
        Ok(Self {
            well_known: WellKnown::of(full_name, &fields),
            full_name: full_name.to_owned(),
            fields,
            dense,
            sparse,
            nested,
            is_set,
        })
    }

    pub(crate) fn full_name(&self) -> &str {
        &self.full_name
    }

    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        let index = self.dense.get(number as usize).copied().or_else(|| {
            let found = self.sparse.binary_search_by_key(&number, |entry| entry.0);
            Some(self.sparse[found.ok()?].1)
        })?;
        self.fields.get(index as usize)
    }
}

pub(super) struct Field {
    pub(super) name: Name,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) shape: Shape,
    /// The wire type of a single value.
    pub(super) wire: Wire,
    /// Where a scan stores the field's value. The members of a oneof share a slot, so the last one
    /// wins.
    pub(super) slot: usize,
    pub(super) unset: Unset,
    /// The default as the reader would return it, and the bytes that it refers to.
    pub(super) default: (u64, Vec<u8>),
}

impl Field {
    /// Any list of numbers may be packed. As in Java, a value of another wire type counts as an
    /// unknown field.
    #[inline]
    pub(super) fn accepts(&self, wire: Wire) -> bool {
        wire == self.wire
            || (wire == Wire::Length && self.shape == Shape::List && self.wire != Wire::Group)
    }
}

pub(super) struct Name {
    /// The name for serde types.
    pub(super) schema: Cow<'static, str>,
    /// The JSON name, escaped and quoted.
    pub(super) json: Cow<'static, str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Float,
    Double,
    String(Utf8),
    Bytes,
    Enum(usize),
    Message(usize),
}

/// What invalid UTF-8 in a string means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Utf8 {
    Reject,
    /// Proto2 allows it, and Java substitutes U+FFFD.
    Replace,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Single,
    List,
    /// The field's kind is a message with exactly a key and a value.
    Map,
}

/// What a field that is not in the data stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unset {
    /// Zero or empty, which the writer cannot distinguish from unset.
    Zero,
    /// An optional field with `[default = …]`.
    Declared,
    /// An optional field of proto2 or editions, whose default is zero or the first symbol.
    Implied,
    /// A message, a member of a oneof, a required field or an optional field of proto3.
    Absent,
}

pub(super) struct Enum {
    /// The numbers in order, with their names and any JSON names. Of several aliases, only the
    /// first is kept.
    pub(super) symbols: Vec<(i32, String, Option<String>)>,
    /// Whether this is `google.protobuf.NullValue`.
    pub(super) is_null: bool,
}

impl Enum {
    #[inline]
    pub(super) fn symbol(&self, number: i32) -> Option<&str> {
        let found = self.symbols.binary_search_by_key(&number, |entry| entry.0);
        Some(&self.symbols[found.ok()?].1)
    }

    pub(super) fn json_name(&self, number: i32) -> Option<&str> {
        let found = self.symbols.binary_search_by_key(&number, |entry| entry.0);
        let (_, name, json_name) = &self.symbols[found.ok()?];
        Some(json_name.as_ref().unwrap_or(name))
    }
}
