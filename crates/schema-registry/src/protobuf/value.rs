//! A value that still lies in the record's bytes, and the state that all values of a record share.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};

use super::fault::Fault;
use super::fields::{FieldSlot, Occurrences};
use super::plan::{Enum, Kind, Message, Plan, Utf8};
use super::reader::{MAX_DEPTH, Reader, Wire, range, too_deep};
use super::unset::Rules;
use super::well_known;
use crate::memory::{FREE_VALUES, OWN_BASE, OWN_FACTOR, own_limit};

/// A map may receive this many unset fields for each byte of the record. An element of a list takes
/// at least two bytes.
const UNSET_PER_BYTE: usize = 16;
/// The initial capacity of the stack of slots. Most records need no more, and so take one
/// allocation.
const FIRST_SLOTS: usize = 32;

pub(super) struct Context<'a> {
    pub(super) plan: &'a Plan,
    pub(super) unset: RefCell<Rules>,
    /// The slots of all open messages, the innermost last.
    pub(super) slots: RefCell<Vec<FieldSlot>>,
    /// Bounds all that can outgrow the record: buffers, names and defaults from the schema, and
    /// repeated scans.
    budget: Cell<usize>,
    /// What remains for the lists and maps of the Rust type.
    result: Cell<usize>,
    /// How many more unset fields may be delivered to a map, which would store them all.
    unset_members: Cell<usize>,
}

impl<'a> Context<'a> {
    #[inline]
    pub(super) fn new(
        plan: &'a Plan,
        data: &[u8],
        result_bytes: usize,
        rules: Rules,
    ) -> Result<Self, Fault> {
        if i32::try_from(data.len()).is_err() {
            return Err(Fault::limit("a Protobuf message cannot exceed 2 GiB"));
        }
        let unset_members = data.len().saturating_mul(UNSET_PER_BYTE);
        Ok(Self {
            plan,
            unset: RefCell::new(rules),
            slots: RefCell::new(Vec::with_capacity(FIRST_SLOTS)),
            budget: Cell::new(own_limit(data.len()) - FIRST_SLOTS * size_of::<FieldSlot>()),
            result: Cell::new(result_bytes),
            unset_members: Cell::new(unset_members.saturating_add(FREE_VALUES)),
        })
    }

    #[inline]
    pub(super) const fn root(&'a self, message: &'a Message, data: &'a [u8]) -> Node<'a> {
        Node {
            context: self,
            depth: 0,
            value: Value::Message(message, data),
        }
    }

    pub(super) fn remaining(&self) -> usize {
        self.budget.get()
    }

    #[inline]
    pub(super) fn spend(&self, bytes: usize) -> Result<(), Fault> {
        let remaining = self.budget.get().checked_sub(bytes);
        self.budget.set(remaining.ok_or_else(over_budget)?);
        Ok(())
    }

    pub(super) fn refund(&self, bytes: usize) {
        self.budget.set(self.budget.get() + bytes);
    }

    /// Counts memory that the Rust type is about to allocate.
    #[inline]
    pub(super) fn spend_on_result(&self, bytes: usize) -> Result<(), Fault> {
        let remaining = self.result.get().checked_sub(bytes);
        self.result.set(remaining.ok_or_else(result_too_large)?);
        Ok(())
    }

    pub(super) fn count_unset_member(&self) -> Result<(), Fault> {
        let remaining = self.unset_members.get().checked_sub(1).ok_or_else(|| {
            Fault::limit(format_args!(
                "the number of unset fields exceeds the limit of {FREE_VALUES} plus {UNSET_PER_BYTE} per byte; decode into a struct"
            ))
        });
        self.unset_members.set(remaining?);
        Ok(())
    }

    /// Reads the value after a tag. A group has no length, so each enclosing level passes over its
    /// content again.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn read(
        &self,
        reader: &mut Reader<'_>,
        number: u32,
        wire: Wire,
    ) -> Result<u64, Fault> {
        let raw = reader.value(number, wire)?;
        if wire == Wire::Group {
            self.spend(range(raw).len() / 2)?;
        }
        Ok(raw)
    }

    /// Interprets what the reader returned from `data`.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn value(&self, kind: Kind, raw: u64, data: &'a [u8]) -> Value<'a> {
        match kind {
            Kind::Bool => Value::Bool(raw != 0),
            Kind::Int32 => Value::Int32(raw as i32),
            Kind::Int64 => Value::Int64(raw as i64),
            Kind::Uint32 => Value::Uint32(raw as u32),
            Kind::Uint64 => Value::Uint64(raw),
            Kind::Sint32 => Value::Int32((raw as u32 >> 1) as i32 ^ -(raw as i32 & 1)),
            Kind::Sint64 => Value::Int64((raw >> 1) as i64 ^ -(raw as i64 & 1)),
            Kind::Float => Value::Float(f32::from_bits(raw as u32)),
            Kind::Double => Value::Double(f64::from_bits(raw)),
            Kind::String(utf8) => Value::String(&data[range(raw)], utf8),
            Kind::Bytes => Value::Bytes(&data[range(raw)]),
            Kind::Enum(id) => Value::Enum(&self.plan.enums[id], raw as i32),
            Kind::Message(id) => Value::Message(&self.plan.messages[id], &data[range(raw)]),
        }
    }
}

#[cold]
pub(super) fn over_budget() -> Fault {
    Fault::limit(format_args!(
        "decoding exceeds the limit of {} MiB plus {OWN_FACTOR} times the record's size",
        OWN_BASE >> 20
    ))
}

#[cold]
fn result_too_large() -> Fault {
    Fault::limit(
        "the result's memory exceeds the limit; decode into a smaller type, or raise `max_payload_bytes`",
    )
}

#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Null,
    Bool(bool),
    Int32(i32),
    Int64(i64),
    Uint32(u32),
    Uint64(u64),
    Float(f32),
    Double(f64),
    String(&'a [u8], Utf8),
    Bytes(&'a [u8]),
    Enum(&'a Enum, i32),
    Message(&'a Message, &'a [u8]),
    /// A message that was written in several parts.
    Split(Occurrences<'a>),
    List(Occurrences<'a>),
    Map(Occurrences<'a>),
}

impl Value<'_> {
    /// Whether a writer would leave the value out, if its field has no presence.
    pub(super) fn is_zero(&self) -> bool {
        match *self {
            Self::Bool(value) => !value,
            Self::Int32(value) | Self::Enum(_, value) => value == 0,
            Self::Int64(value) => value == 0,
            Self::Uint32(value) => value == 0,
            Self::Uint64(value) => value == 0,
            Self::Float(value) => value.to_bits() == 0,
            Self::Double(value) => value.to_bits() == 0,
            Self::String(bytes, _) | Self::Bytes(bytes) => bytes.is_empty(),
            _ => false,
        }
    }
}

#[inline]
pub(super) fn text(bytes: &[u8], utf8: Utf8) -> Result<Cow<'_, str>, Fault> {
    match (str::from_utf8(bytes), utf8) {
        (Ok(text), _) => Ok(text.into()),
        (Err(_), Utf8::Replace) => Ok(String::from_utf8_lossy(bytes)),
        (Err(_), Utf8::Reject) => Err(Fault::corrupt("a string is not valid UTF-8")),
    }
}

/// JSON has no number for these values, so the mapping uses strings.
pub(super) fn non_finite(number: f64) -> Option<&'static str> {
    match number {
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => number.is_nan().then_some("NaN"),
    }
}

/// A value with all that is needed to decode it.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) context: &'a Context<'a>,
    /// The number of messages around the value.
    pub(super) depth: u32,
    pub(super) value: Value<'a>,
}

impl<'a> Node<'a> {
    /// A node for `value` at this node's depth.
    #[inline]
    pub(super) const fn with(self, value: Value<'a>) -> Self {
        Self { value, ..self }
    }

    /// A node for this node's value, one message deeper.
    #[inline]
    pub(super) fn descend(self) -> Result<Self, Fault> {
        if self.depth > MAX_DEPTH {
            return Err(too_deep());
        }
        let depth = self.depth + 1;
        Ok(Self { depth, ..self })
    }

    /// The type of a message, even if it is split.
    #[inline]
    pub(super) fn message(&self) -> Option<&'a Message> {
        match self.value {
            Value::Message(message, _) => Some(message),
            Value::Split(parts) => parts.message(self.context),
            _ => None,
        }
    }

    /// Calls `then` with the parts of a split message joined.
    pub(super) fn joined<R>(
        self,
        then: impl FnOnce(Node<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        match (self.value, self.message()) {
            (Value::Split(parts), Some(message)) => {
                then(self.with(Value::Message(message, &parts.join(self.context)?)))
            }
            _ => then(self),
        }
    }

    /// Calls `then` with the value that JSON shows: never a split message, and a well-known type in
    /// its own form.
    pub(super) fn resolved<R, F>(mut self, then: F) -> Result<R, Fault>
    where
        F: FnOnce(Node<'_>) -> Result<R, Fault>,
    {
        loop {
            match (self.value, self.message()) {
                (Value::Enum(symbols, _), _) if symbols.is_null => self.value = Value::Null,
                (Value::Split(parts), Some(message)) => {
                    let data = parts.join(self.context)?;
                    return self.with(Value::Message(message, &data)).resolved(then);
                }
                (Value::Message(message, data), _) => {
                    match well_known::form(self, message, data)? {
                        well_known::Form::Object => return then(self),
                        well_known::Form::Inner(inner) => self = inner,
                        well_known::Form::Text(text) => {
                            return then(self.with(Value::String(text.as_bytes(), Utf8::Reject)));
                        }
                    }
                }
                _ => return then(self),
            }
        }
    }
}
