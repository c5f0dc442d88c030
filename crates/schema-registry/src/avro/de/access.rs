//! Presents records, arrays, maps and the branches of unions to a visitor.
//!
//! The visitor allocates, so the memory limit is charged with an estimate from the size of the Rust
//! types.

use serde::Deserializer;
use serde::de::{
    DeserializeSeed, EnumAccess, Error, IgnoredAny, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::{Decoder, Value};
use crate::avro::cursor::{Blocks, Cursor};
use crate::avro::fault::{Fault, Step};
use crate::avro::plan::{Field, Length, NodeId, Source};
use crate::memory::{item_bytes, key_bytes, slot_bytes};

/// The largest capacity that a visitor is advised to reserve before the items have been read.
const MAX_SIZE_HINT: usize = 16;

fn map_key<'de, K: DeserializeSeed<'de>>(
    cursor: &mut Cursor<'_>,
    key: &str,
    is_first: bool,
    seed: K,
) -> Result<Option<K::Value>, Fault> {
    if size_of::<K::Value>() > 0 {
        cursor.charge(key.len())?;
        cursor.charge_slots(key_bytes::<K::Value>(is_first))?;
    }
    seed.deserialize(key.into_deserializer()).map(Some)
}

#[cold]
fn too_many_items() -> Fault {
    Fault::custom("invalid length, expected fewer items")
}

#[cold]
fn value_before_key() -> Fault {
    Fault::custom("a value was requested before its key")
}

/// With `AS_MAP`, the visitor stores the names too. A struct stores only the values, in memory that
/// its owner counts.
#[inline]
pub(super) fn visit_record<'de, 'a, V: Visitor<'de>, const AS_MAP: bool>(
    decoder: &mut Decoder<'a>,
    fields: &'a [Field],
    visitor: V,
) -> Result<V::Value, Fault> {
    decoder.cursor.enter(fields.len())?;
    let mut access = Fields::<AS_MAP> {
        decoder,
        rest: fields.iter(),
        current: None,
        is_first: true,
    };
    let result = visitor.visit_map(&mut access);
    if result.is_ok() {
        access.close()?;
    }
    result
}

struct Fields<'d, 'a, const AS_MAP: bool> {
    decoder: &'d mut Decoder<'a>,
    rest: std::slice::Iter<'a, Field>,
    /// The field whose name has been visited, but not its value.
    current: Option<&'a Field>,
    is_first: bool,
}

impl<const AS_MAP: bool> Fields<'_, '_, AS_MAP> {
    #[inline]
    fn close(&mut self) -> Result<(), Fault> {
        for field in self.current.into_iter().chain(&mut self.rest) {
            self.decoder.cursor.skip_field(field)?;
        }
        self.decoder.cursor.leave();
        self.decoder.unfinished -= 1;
        Ok(())
    }
}

impl<'de, const AS_MAP: bool> MapAccess<'de> for Fields<'_, '_, AS_MAP> {
    type Error = Fault;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        let cursor = &mut self.decoder.cursor;
        if let Some(unread) = self.current.take() {
            cursor.skip_field(unread)?;
        }
        for field in &mut self.rest {
            if matches!(field.source, Source::Dropped) {
                cursor.skip_field(field)?;
                continue;
            }
            self.current = Some(field);
            let key = if AS_MAP {
                map_key(cursor, &field.name, self.is_first, seed)
            } else {
                seed.deserialize((*field.name).into_deserializer())
                    .map(Some)
            };
            return key.map_err(|fault| fault.at(Step::Field(&field.name)));
        }
        Ok(None)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let field = self.current.take().ok_or_else(value_before_key)?;
        let cursor = &mut self.decoder.cursor;
        if AS_MAP {
            cursor.charge_slots(slot_bytes::<S::Value>(std::mem::take(&mut self.is_first)))?;
        }
        let resume_at = match &field.source {
            Source::Data | Source::Dropped => None,
            Source::Shared | Source::Default(_) => Some(cursor.divert(&field.source)),
        };
        let result = self.decoder.read(field.node, seed);
        if let Some(place) = resume_at {
            (self.decoder.cursor.data, self.decoder.cursor.values) = place;
        }
        result.map_err(|fault| fault.at(Step::Field(&field.name)))
    }
}

/// The items of an array, or the entries of a map.
struct Items<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    node: NodeId,
    blocks: Blocks,
    /// A map's key has been visited, but not its value.
    has_key: bool,
}

impl<'d, 'a> Items<'d, 'a> {
    /// Reads the first block's count, which the size hint needs.
    #[inline]
    fn open(decoder: &'d mut Decoder<'a>, node: NodeId) -> Result<Self, Fault> {
        let mut blocks = Blocks::default();
        decoder.cursor.enter(0)?;
        decoder.cursor.next_block(&mut blocks)?;
        Ok(Self {
            decoder,
            node,
            blocks,
            has_key: false,
        })
    }

    /// A tuple's visitor stops before the end, and must not lose items silently.
    #[inline]
    fn close(&mut self) -> Result<(), Fault> {
        if self.has_key || self.decoder.cursor.next(&mut self.blocks)? {
            return Err(too_many_items());
        }
        self.decoder.cursor.leave();
        self.decoder.unfinished -= 1;
        Ok(())
    }
}

#[inline]
pub(super) fn visit_array<'de, V: Visitor<'de>>(
    decoder: &mut Decoder<'_>,
    item: NodeId,
    visitor: V,
) -> Result<V::Value, Fault> {
    let mut items = Items::open(decoder, item)?;
    let result = visitor.visit_seq(&mut items);
    if result.is_ok() {
        items.close()?;
    }
    result
}

pub(super) fn visit_map<'de, V: Visitor<'de>>(
    decoder: &mut Decoder<'_>,
    value: NodeId,
    visitor: V,
) -> Result<V::Value, Fault> {
    let mut entries = Items::open(decoder, value)?;
    let result = visitor.visit_map(&mut entries);
    if result.is_ok() {
        entries.close()?;
    }
    result
}

impl<'de> SeqAccess<'de> for Items<'_, '_> {
    type Error = Fault;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Fault> {
        let cursor = &mut self.decoder.cursor;
        if !cursor.next(&mut self.blocks)? {
            return Ok(None);
        }
        cursor.charge_item(item_bytes::<S::Value>(self.blocks.count == 1))?;
        let item = self.decoder.read(self.node, seed).map(Some);
        item.map_err(|fault| fault.at(Step::Item(self.blocks.count - 1)))
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.blocks.remaining.min(MAX_SIZE_HINT))
    }
}

impl<'de> MapAccess<'de> for Items<'_, '_> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        let cursor = &mut self.decoder.cursor;
        if std::mem::take(&mut self.has_key) {
            cursor.skip(self.node)?;
        }
        if !cursor.next(&mut self.blocks)? {
            return Ok(None);
        }
        let key = cursor.text(Length::Prefixed)?;
        self.has_key = true;
        map_key(cursor, key, self.blocks.count == 1, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        if !std::mem::take(&mut self.has_key) {
            return Err(value_before_key());
        }
        let bytes = slot_bytes::<S::Value>(self.blocks.count == 1);
        self.decoder.cursor.charge_item(bytes)?;
        let value = self.decoder.read(self.node, seed);
        value.map_err(|fault| fault.at(Step::Entry))
    }
}

pub(super) fn visit_byte_items<'de, V: Visitor<'de>>(
    cursor: &mut Cursor<'_>,
    bytes: &[u8],
    visitor: V,
) -> Result<V::Value, Fault> {
    let mut items = ByteItems {
        cursor,
        rest: bytes.iter(),
        unpaid: bytes.len().next_power_of_two().max(4),
    };
    let value = visitor.visit_seq(&mut items)?;
    items
        .rest
        .next()
        .map_or(Ok(value), |_| Err(too_many_items()))
}

struct ByteItems<'d, 'a> {
    cursor: &'d mut Cursor<'a>,
    rest: std::slice::Iter<'d, u8>,
    /// The capacity that a doubling `Vec` reaches. It is counted at the first item, whose size is
    /// unknown until then.
    unpaid: usize,
}

impl<'de> SeqAccess<'de> for ByteItems<'_, '_> {
    type Error = Fault;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Fault> {
        let Some(byte) = self.rest.next() else {
            return Ok(None);
        };
        let slots = std::mem::take(&mut self.unpaid);
        self.cursor
            .charge_slots(slots.saturating_mul(size_of::<S::Value>()))?;
        seed.deserialize(byte.into_deserializer()).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.rest.len())
    }
}

/// A union's value with the name of its branch: an enum's variant, or a map with one entry.
pub(super) struct Tagged<'d, 'a> {
    name: Option<&'d str>,
    value: Option<Value<'d, 'a>>,
}

impl<'d, 'a> Tagged<'d, 'a> {
    pub(super) const fn new(name: &'d str, mut value: Value<'d, 'a>) -> Self {
        value.label = None;
        Self {
            name: Some(name),
            value: Some(value),
        }
    }

    fn value(&mut self) -> Result<Value<'d, 'a>, Fault> {
        self.value.take().ok_or_else(value_before_key)
    }
}

impl<'de> MapAccess<'de> for Tagged<'_, '_> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        match (self.name.take(), &mut self.value) {
            (Some(name), Some(value)) => map_key(&mut value.decoder.cursor, name, true, seed),
            _ => Ok(None),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let value = self.value()?;
        value
            .decoder
            .cursor
            .charge_slots(slot_bytes::<S::Value>(true))?;
        seed.deserialize(value)
    }
}

impl<'de, 'd, 'a> EnumAccess<'de> for Tagged<'d, 'a> {
    type Error = Fault;
    type Variant = Value<'d, 'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        mut self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Fault> {
        let name = self.name.unwrap_or_default();
        let variant = seed.deserialize(IntoDeserializer::<Fault>::into_deserializer(name))?;
        Ok((variant, self.value()?))
    }
}

impl<'de> VariantAccess<'de> for Value<'_, '_> {
    type Error = Fault;

    fn unit_variant(self) -> Result<(), Fault> {
        self.deserialize_ignored_any(IgnoredAny).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Fault> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        self.deserialize_struct("", fields, visitor)
    }
}
