//! Finds the fields of a message, the elements of a list and the entries of a map.
//!
//! A field may occur anywhere and any number of times, but serde and JSON need each one once. One
//! scan of a message therefore notes where each field is, without entering nested messages. The
//! values are decoded on demand.

use std::borrow::Cow;
use std::collections::{BTreeMap, btree_map};

use super::fault::Fault;
use super::plan::{Field, Kind, Message, Shape};
use super::reader::{Reader, Wire, range};
use super::value::{Context, Node, Value, text};

/// What a scan found for a field, or for a oneof.
#[derive(Clone, Copy, Default)]
pub(super) struct FieldSlot {
    /// The last value, as the reader returned it.
    last: u64,
    /// The position of the first tag.
    first: u32,
    count: u32,
    /// The field's number, or 0 if none was found.
    number: u32,
}

/// A scanned message. Scans must be dropped in the reverse order of their creation, since their
/// slots form a stack.
pub(super) struct Fields<'a> {
    context: &'a Context<'a>,
    data: &'a [u8],
    base: usize,
}

impl<'a> Fields<'a> {
    pub(super) fn scan(
        context: &'a Context<'a>,
        message: &'a Message,
        data: &'a [u8],
    ) -> Result<Self, Fault> {
        context.spend(message.fields.len() / 2)?;
        let base = context.slots.borrow().len();
        let fields = Self {
            context,
            data,
            base,
        };
        let mut stack = context.slots.borrow_mut();
        stack.resize(base + message.fields.len(), FieldSlot::default());
        let slots = &mut stack[base..];
        let mut reader = Reader::new(data);
        while !reader.is_empty() {
            let start = reader.position as u32;
            let (number, wire) = reader.tag()?;
            let field = message.field(number);
            let raw = context.read(&mut reader, number, wire);
            let Some(field) = field.filter(|field| field.accepts(wire)) else {
                let raw = raw?;
                if message.is_set && (number, wire) == (1, Wire::Group) {
                    scan_item(context, message, data, raw, slots)?;
                }
                continue;
            };
            let raw = raw.map_err(|fault| fault.in_field(&field.name.schema))?;
            if field.wire != wire && range(raw).is_empty() {
                continue;
            }
            let slot = &mut slots[field.slot];
            if slot.number != number {
                slot.number = number;
                slot.first = start;
                slot.count = 0;
            }
            slot.last = raw;
            slot.count += 1;
        }
        drop(stack);
        Ok(fields)
    }

    /// The field's value, if the data has one.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn get(&self, field: &'a Field) -> Option<Value<'a>> {
        let slot = self.context.slots.borrow()[self.base + field.slot];
        if slot.number != field.number || slot.count == 0 {
            return None;
        }
        let all = || Occurrences {
            field,
            data: &self.data[slot.first as usize..],
            count: slot.count,
        };
        Some(match (field.shape, field.kind) {
            (Shape::List, _) => Value::List(all()),
            (Shape::Map, _) => Value::Map(all()),
            (Shape::Single, Kind::Message(_)) if slot.count > 1 => Value::Split(all()),
            (Shape::Single, kind) => self.context.value(kind, slot.last, self.data),
        })
    }

    #[inline]
    pub(super) fn default_of(&self, field: &'a Field) -> Value<'a> {
        let none = Occurrences {
            field,
            data: &[],
            count: 0,
        };
        match field.shape {
            Shape::List => Value::List(none),
            Shape::Map => Value::Map(none),
            Shape::Single => {
                let (raw, data) = &field.default;
                self.context.value(field.kind, *raw, data)
            }
        }
    }

    pub(super) fn get_or_default(&self, field: &'a Field) -> Value<'a> {
        self.get(field).unwrap_or_else(|| self.default_of(field))
    }
}

/// Fills the slot of a MessageSet's item, which is the group `item` with an extension's number and
/// its message.
#[cold]
fn scan_item<'a>(
    context: &'a Context<'a>,
    set: &Message,
    data: &'a [u8],
    item: u64,
    slots: &mut [FieldSlot],
) -> Result<(), Fault> {
    let mut field = None;
    let mut content = None;
    let mut reader = Reader::new(&data[..range(item).end]);
    reader.position = range(item).start;
    while !reader.is_empty() {
        let (number, wire) = reader.tag()?;
        let raw = context.read(&mut reader, number, wire)?;
        match (number, wire) {
            (2, Wire::Varint) => {
                field = u32::try_from(raw).ok().and_then(|number| set.field(number))
            }
            (3, Wire::Length) => content = Some(raw),
            _ => {}
        }
    }
    let (Some(field), Some(last)) = (field, content) else {
        return Ok(());
    };
    let slot = &mut slots[field.slot];
    if slot.count > 0 || !matches!((field.shape, field.kind), (Shape::Single, Kind::Message(_))) {
        return Err(Fault::corrupt(
            "an item of a MessageSet is not a single message",
        ));
    }
    *slot = FieldSlot {
        last,
        first: 0,
        count: 1,
        number: field.number,
    };
    Ok(())
}

impl Drop for Fields<'_> {
    #[inline]
    fn drop(&mut self) {
        self.context.slots.borrow_mut().truncate(self.base);
    }
}

/// A wire type, the value as the reader returned it, and the bytes that the value refers to.
type Occurrence<'a> = (Wire, u64, &'a [u8]);

/// The remaining occurrences of a field in a message that has been scanned.
#[derive(Clone, Copy)]
pub(super) struct Occurrences<'a> {
    field: &'a Field,
    data: &'a [u8],
    count: u32,
}

impl<'a> Occurrences<'a> {
    #[inline]
    pub(super) fn message(&self, context: &Context<'a>) -> Option<&'a Message> {
        match self.field.kind {
            Kind::Message(id) => Some(&context.plan.messages[id]),
            _ => None,
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn take(&mut self, context: &Context<'_>) -> Result<Option<Occurrence<'a>>, Fault> {
        let mut reader = Reader::new(self.data);
        while self.count > 0 {
            let (number, wire) = reader.tag()?;
            let raw = context.read(&mut reader, number, wire)?;
            let is_empty_run = wire != self.field.wire && range(raw).is_empty();
            if number == self.field.number && self.field.accepts(wire) && !is_empty_run {
                self.count -= 1;
                self.data = reader.rest();
                return Ok(Some((wire, raw, reader.data)));
            }
            // Each of many interleaved lists passes over the elements of all others.
            context.spend(2)?;
        }
        Ok(None)
    }

    /// Concatenates the parts of a message, which is how Protobuf defines their merge.
    pub(super) fn join(self, context: &Context<'_>) -> Result<Vec<u8>, Fault> {
        let mut measured = self;
        let mut size = 0;
        while let Some((_, raw, _)) = measured.take(context)? {
            size += range(raw).len();
        }
        context.spend(size)?;
        let mut parts = self;
        let mut joined = Vec::with_capacity(size);
        while let Some((_, raw, data)) = parts.take(context)? {
            // A field must not continue in the next part.
            let mut part = Reader::new(&data[range(raw)]);
            while !part.is_empty() {
                let (number, wire) = part.tag()?;
                part.value(number, wire)?;
            }
            joined.extend_from_slice(part.data);
        }
        Ok(joined)
    }
}

/// The elements of a list, from any mixture of packed and single occurrences.
pub(super) struct Elements<'a> {
    context: &'a Context<'a>,
    occurrences: Occurrences<'a>,
    packed: Reader<'a>,
}

impl<'a> Elements<'a> {
    #[inline]
    pub(super) const fn new(context: &'a Context<'a>, occurrences: Occurrences<'a>) -> Self {
        Self {
            context,
            occurrences,
            packed: Reader::new(&[]),
        }
    }

    /// The number of remaining elements, if it is known without reading them.
    #[inline]
    pub(super) fn remaining(&self) -> Option<usize> {
        let Occurrences { field, count, .. } = self.occurrences;
        matches!(field.wire, Wire::Length | Wire::Group).then_some(count as usize)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn take(&mut self) -> Result<Option<Value<'a>>, Fault> {
        let field = self.occurrences.field;
        if self.packed.is_empty() {
            let Some((wire, raw, data)) = self.occurrences.take(self.context)? else {
                return Ok(None);
            };
            if wire == field.wire {
                return Ok(Some(self.context.value(field.kind, raw, data)));
            }
            self.packed = Reader::new(&data[range(raw)]);
        }
        let raw = self.packed.value(field.number, field.wire)?;
        Ok(Some(self.context.value(field.kind, raw, &[])))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key<'a> {
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    String(Cow<'a, str>),
}

impl<'a> Key<'a> {
    /// The key as JSON spells it.
    pub(super) fn into_text(self) -> Cow<'a, str> {
        match self {
            Self::Bool(key) => if key { "true" } else { "false" }.into(),
            Self::Signed(key) => key.to_string().into(),
            Self::Unsigned(key) => key.to_string().into(),
            Self::String(key) => key,
        }
    }
}

/// The entries of a map in the order of their keys. Of entries with the same key, the last one
/// counts.
pub(super) struct Entries<'a> {
    context: &'a Context<'a>,
    spent: usize,
    pub(super) sorted: btree_map::IntoIter<Key<'a>, Value<'a>>,
}

impl<'a> Entries<'a> {
    /// The nodes of a B-tree may be half empty.
    const ENTRY_BYTES: usize = 2 * size_of::<(Key<'static>, Value<'static>)>();

    pub(super) fn collect(node: Node<'a>, occurrences: Occurrences<'a>) -> Result<Self, Fault> {
        let context = node.context;
        let mut elements = Elements::new(context, occurrences);
        let mut map = BTreeMap::new();
        while let Some(Value::Message(entry, data)) = elements.take()? {
            let fields = Fields::scan(context, entry, data)?;
            let key = match fields.get_or_default(&entry.fields[0]) {
                Value::Bool(key) => Key::Bool(key),
                Value::Int32(key) => Key::Signed(key.into()),
                Value::Int64(key) => Key::Signed(key),
                Value::Uint32(key) => Key::Unsigned(key.into()),
                Value::Uint64(key) => Key::Unsigned(key),
                Value::String(key, utf8) => Key::String(text(key, utf8)?),
                _ => return Err(Fault::corrupt("invalid type of map key")),
            };
            let value = fields.get_or_default(&entry.fields[1]);
            let replaced = map.insert(key, value);
            if replaced.is_none() {
                context.spend(Self::ENTRY_BYTES)?;
            }
        }
        Ok(Self {
            context,
            spent: map.len() * Self::ENTRY_BYTES,
            sorted: map.into_iter(),
        })
    }
}

impl Drop for Entries<'_> {
    fn drop(&mut self) {
        self.context.refund(self.spent);
    }
}
