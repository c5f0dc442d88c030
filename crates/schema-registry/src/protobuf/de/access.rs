//! Serde's access to the members of a message, a list and a map.

use std::any::type_name;
use std::ops::Range;
use std::slice;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::key::KeyText;
use crate::memory::{item_bytes, key_bytes, slot_bytes};
use crate::protobuf::fault::{Class, Fault};
use crate::protobuf::fields::{Elements, Entries, Fields, Occurrences};
use crate::protobuf::plan::{Field, Message, Name, Unset};
use crate::protobuf::unset::Recipient;
use crate::protobuf::value::{Context, Node, Value};
use crate::protobuf::well_known::{self, Any, Content, WellKnown};

/// What each member costs of the budget, since unset fields are delivered without taking space in
/// the record.
const MEMBER_BYTES: usize = 4;

#[derive(Clone, Copy)]
pub(super) enum Target {
    /// A struct with these field names.
    Struct(&'static [&'static str]),
    /// A type that may store the names.
    Map,
}

/// The members of a message.
pub(super) struct Object<'a> {
    /// Holds the value of the current member.
    node: Node<'a>,
    name: &'a Name,
    /// The field's index, if the current member is the default of an unset optional field.
    unset: Option<usize>,
    type_name: &'static str,
    target: Target,
    fields: Option<Fields<'a>>,
    declared: &'a [Field],
    remaining: slice::Iter<'a, Field>,
    /// The fields that may still need a default. Defaults come last, so that a duplicate is
    /// reported at the default.
    deferred: Range<usize>,
    /// The members of an `Any` that precede the fields, the last one first.
    extra: Vec<(&'static Name, Value<'a>)>,
}

impl<'a> Object<'a> {
    #[inline]
    pub(super) fn visit<'de, V: Visitor<'de>>(
        node: Node<'a>,
        message: &'a Message,
        data: &'a [u8],
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let mut object = Self::open(node, message, data, Target::Struct(names))?;
        object.type_name = type_name::<V::Value>();
        visitor
            .visit_map(&mut object)
            .inspect_err(|fault| object.learn(fault))
    }

    fn recipient(&self) -> Option<Recipient<'_, 'a>> {
        let Target::Struct(names) = self.target else {
            return None;
        };
        Some(Recipient {
            type_name: self.type_name,
            names,
            declared: self.declared,
            found: self.fields.as_ref()?,
        })
    }

    #[cold]
    fn learn(&self, fault: &Fault) {
        let mut rules = self.node.context.unset.borrow_mut();
        match (self.recipient(), fault.own_class(), self.unset) {
            (Some(to), Some(Class::MissingField(name)), _) => rules.note_missing(&to, name),
            (Some(to), Some(Class::DuplicateField(name)), Some(index)) => {
                rules.note_duplicate(&to, index, name)
            }
            _ => {}
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn open(
        node: Node<'a>,
        message: &'a Message,
        data: &'a [u8],
        target: Target,
    ) -> Result<Self, Fault> {
        let mut object = Self {
            node: node.descend()?,
            name: &well_known::TYPE,
            unset: None,
            type_name: "",
            declared: &[],
            deferred: 0..0,
            target,
            fields: None,
            remaining: [].iter(),
            extra: Vec::new(),
        };
        if message.well_known == Some(WellKnown::Any) {
            object.open_any(message, data)?;
        } else {
            object.fields = Some(Fields::scan(node.context, message, data)?);
            object.declared = &message.fields;
            object.remaining = message.fields.iter();
        }
        Ok(object)
    }

    fn open_any(&mut self, message: &'a Message, data: &'a [u8]) -> Result<(), Fault> {
        let Some(any) = Any::read(self.node, message, data)? else {
            return Ok(());
        };
        match any.content(self.node)? {
            Content::Inline(message, fields) => {
                self.fields = Some(fields);
                self.remaining = message.fields.iter();
                self.declared = &message.fields;
            }
            Content::Value(value) => self.extra.push((&well_known::VALUE, value)),
        }
        self.extra.push((&well_known::TYPE, any.type_url));
        Ok(())
    }

    /// Moves to the next member. Returns false at the end.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn advance(&mut self) -> Result<bool, Fault> {
        self.unset = None;
        if let Some(member) = self.extra.pop() {
            (self.name, self.node.value) = member;
            return Ok(true);
        }
        let Some(fields) = &self.fields else {
            return Ok(false);
        };
        let context = self.node.context;
        for field in &mut self.remaining {
            if let Some(value) = fields.get(field) {
                self.node.value = value;
            } else if field.unset == Unset::Zero {
                context.spend(MEMBER_BYTES)?;
                if matches!(self.target, Target::Map) {
                    context.count_unset_member()?;
                }
                self.node.value = fields.default_of(field);
            } else {
                if field.unset != Unset::Absent {
                    self.deferred.end = self.declared.len();
                }
                continue;
            }
            self.name = &field.name;
            if matches!(self.target, Target::Map) {
                context.spend(field.name.schema.len())?;
            }
            return Ok(true);
        }
        if self.deferred.is_empty() {
            return Ok(false);
        }
        self.advance_to_default()
    }

    /// Moves to the next unset field whose default the struct receives. Returns false at the end.
    fn advance_to_default(&mut self) -> Result<bool, Fault> {
        let Some(to) = self.recipient() else {
            return Ok(false);
        };
        let context = self.node.context;
        let declared = self.declared;
        let rules = context.unset.borrow();
        let is_due =
            |&index: &usize| to.found.get(&declared[index]).is_none() && rules.delivers(&to, index);
        let Some(index) = self.deferred.clone().find(is_due) else {
            return Ok(false);
        };
        let field = &declared[index];
        context.spend(MEMBER_BYTES + field.default.1.len())?;
        self.node.value = to.found.default_of(field);
        self.name = &field.name;
        self.unset = Some(index);
        self.deferred.start = index + 1;
        Ok(true)
    }
}

impl<'de> MapAccess<'de> for Object<'_> {
    type Error = Fault;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        if !self.advance()? {
            return Ok(None);
        }
        let name = &*self.name.schema;
        match seed.deserialize(KeyText(name)) {
            Ok(key) => Ok(Some(key)),
            Err(fault) => Err(fault.in_field(name)),
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let value = if self.unset.is_some() {
            seed.deserialize(UnsetOptional(self.node))
        } else {
            seed.deserialize(self.node)
        };
        value.map_err(|fault| fault.in_field(&self.name.schema))
    }
}

/// Counts the memory of the members that a map stores. A struct's fields are in memory that its
/// owner counts.
pub(super) struct CountedMap<'a, A> {
    context: &'a Context<'a>,
    members: A,
    is_first: bool,
}

impl<'a, A> CountedMap<'a, A> {
    pub(super) const fn new(context: &'a Context<'a>, members: A) -> Self {
        Self {
            context,
            members,
            is_first: true,
        }
    }
}

impl<'de, A: MapAccess<'de, Error = Fault>> MapAccess<'de> for CountedMap<'_, A> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        let key = self.members.next_key_seed(seed)?;
        if key.is_some() && size_of::<K::Value>() > 0 {
            let bytes = key_bytes::<K::Value>(self.is_first);
            self.context.spend_on_result(bytes)?;
        }
        Ok(key)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let is_first = std::mem::take(&mut self.is_first);
        let bytes = slot_bytes::<S::Value>(is_first);
        self.context.spend_on_result(bytes)?;
        self.members.next_value_seed(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        self.members.size_hint()
    }
}

/// An unset optional field: `None` to an `Option`, and its default to any other type.
struct UnsetOptional<'a>(Node<'a>);

macro_rules! delegate {
    ($($method:ident($($argument:ident: $type:ty),*))+) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, Fault> {
            self.0.$method($($argument,)* visitor)
        }
    )+};
}

impl<'de> Deserializer<'de> for UnsetOptional<'_> {
    type Error = Fault;

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_none()
    }

    delegate! {
        deserialize_any() deserialize_bool() deserialize_f32() deserialize_f64() deserialize_char()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_seq() deserialize_map() deserialize_identifier() deserialize_ignored_any()
        deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple(length: usize)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_struct(name: &'static str, fields: &'static [&'static str])
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }
}

pub(super) struct List<'a> {
    node: Node<'a>,
    elements: Elements<'a>,
    index: usize,
}

impl<'a> List<'a> {
    #[inline]
    pub(super) fn visit<'de, V: Visitor<'de>>(
        node: Node<'a>,
        occurrences: Occurrences<'a>,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let mut list = Self {
            node,
            elements: Elements::new(node.context, occurrences),
            index: 0,
        };
        let value = visitor.visit_seq(&mut list)?;
        // A tuple or array stops early, which would silently drop the rest.
        match list.elements.take()? {
            Some(_) => Err(Fault::invalid_length(list.index, &"fewer elements")),
            None => Ok(value),
        }
    }
}

impl<'de> SeqAccess<'de> for List<'_> {
    type Error = Fault;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Fault> {
        let Some(element) = self.elements.take()? else {
            return Ok(None);
        };
        let is_first = self.index == 0;
        let bytes = item_bytes::<S::Value>(is_first);
        self.node.context.spend_on_result(bytes)?;
        self.index += 1;
        match seed.deserialize(self.node.with(element)) {
            Ok(element) => Ok(Some(element)),
            Err(fault) => Err(fault.at_index(self.index - 1)),
        }
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.elements.remaining()
    }
}

pub(super) struct Map<'a> {
    /// Holds the value of the current entry.
    node: Node<'a>,
    entries: Entries<'a>,
}

impl<'a> Map<'a> {
    pub(super) fn open(node: Node<'a>, occurrences: Occurrences<'a>) -> Result<Self, Fault> {
        let entries = Entries::collect(node, occurrences)?;
        Ok(Self { node, entries })
    }
}

impl<'de> MapAccess<'de> for Map<'_> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        let Some((key, value)) = self.entries.sorted.next() else {
            return Ok(None);
        };
        self.node.value = value;
        seed.deserialize(KeyText(&key.into_text())).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        seed.deserialize(self.node).map_err(Fault::in_entry)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.entries.sorted.len())
    }
}

/// Delivers a message or map with one member, such as a message that is only a oneof, as the
/// variant of that name.
pub(super) fn only_member<'de, V: Visitor<'de>>(
    mut members: impl MapAccess<'de, Error = Fault>,
    visitor: V,
) -> Result<V::Value, Fault> {
    let variant = visitor.visit_enum(MapAccessDeserializer::new(&mut members))?;
    match members.next_key::<IgnoredAny>()? {
        Some(_) => Err(Fault::invalid_length(2, &"one field for an enum")),
        None => Ok(variant),
    }
}
