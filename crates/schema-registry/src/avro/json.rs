//! Writes a datum as JSON, straight from its bytes.

use std::cmp::Reverse;
use std::ops::Range;
use std::{fmt, io};

use serde::Serialize;
use uuid::Uuid;

use super::cursor::{Blocks, Cursor};
use super::fault::{Fault, Step};
use super::plan::{Field, Length, Node, NodeId, Plan};
use crate::Error;

/// `plan` must have no reader schema.
pub(super) fn to_json(plan: &Plan, data: &[u8]) -> Result<String, Error> {
    let mut writer = Writer {
        cursor: Cursor::new(plan, data),
        out: Vec::new(),
    };
    let written = writer.value(Plan::ROOT);
    let written = written.and_then(|()| writer.cursor.finish());
    written.map_err(Fault::into_error::<String>)?;
    String::from_utf8(writer.out).map_err(Error::malformed)
}

/// The string that stands for a number that JSON lacks.
pub(super) fn non_finite(number: f64) -> Option<&'static str> {
    match number {
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => number.is_nan().then_some("NaN"),
    }
}

struct Writer<'a> {
    cursor: Cursor<'a>,
    out: Vec<u8>,
}

/// A map's key, and the place of its entry in the output.
type Entry<'a> = (&'a str, Range<usize>);
/// A `Vec` of entries doubles as it grows.
const ENTRY_BYTES: usize = 2 * size_of::<Entry<'_>>();

impl<'a> Writer<'a> {
    fn value(&mut self, id: NodeId) -> Result<(), Fault> {
        let (node, label) = self.cursor.select(id)?;
        let label = label.filter(|label| label.is_choice);
        if let Some(label) = label {
            self.put(b"{")?;
            self.key(&label.name)?;
        }
        match node {
            Node::Record(fields) => self.record(fields),
            Node::Array(item) => self.array(*item),
            Node::Map(value) => self.map(*value),
            _ => self.scalar(node),
        }?;
        label.map_or(Ok(()), |_| self.put(b"}"))
    }

    fn scalar(&mut self, node: &'a Node) -> Result<(), Fault> {
        let cursor = &mut self.cursor;
        match node {
            Node::Null => self.put(b"null"),
            Node::Boolean => cursor.boolean().and_then(|flag| self.serialize(flag)),
            Node::Int => cursor.int().and_then(|number| self.serialize(number)),
            Node::Long => cursor.long().and_then(|number| self.serialize(number)),
            Node::Float => cursor.float().and_then(|number| self.float(number)),
            Node::Double => cursor.double().and_then(|number| self.float(number)),
            Node::Text(length) => cursor.text(*length).and_then(|text| self.serialize(text)),
            Node::Enum(symbols) => cursor.symbol(symbols).and_then(|text| self.serialize(text)),
            Node::Decimal(length, scale) => {
                let text = cursor.decimal(*length, *scale)?;
                self.serialize(text)
            }
            Node::Bytes(length) | Node::Uuid(length) => {
                let bytes = cursor.bytes(*length)?;
                match (node, Uuid::from_slice(bytes)) {
                    (Node::Uuid(_), Ok(uuid)) => self.serialize(format_args!("{uuid}")),
                    _ => self.serialize(format_args!("{}", Latin1(bytes))),
                }
            }
            _ => Err(cursor.mismatch(node)),
        }
    }

    fn record(&mut self, fields: &[Field]) -> Result<(), Fault> {
        self.cursor.enter(fields.len())?;
        self.put(b"{")?;
        for (index, field) in fields.iter().enumerate() {
            self.separate(index)?;
            self.key(&field.name)?;
            let written = self.value(field.node);
            written.map_err(|fault| fault.at(Step::Field(&field.name)))?;
        }
        self.cursor.leave();
        self.put(b"}")
    }

    fn array(&mut self, item: NodeId) -> Result<(), Fault> {
        self.cursor.enter(0)?;
        self.put(b"[")?;
        let mut blocks = Blocks::default();
        while self.cursor.next(&mut blocks)? {
            let index = blocks.count - 1;
            self.separate(index)?;
            self.value(item)
                .map_err(|fault| fault.at(Step::Item(index)))?;
        }
        self.cursor.leave();
        self.put(b"]")
    }

    fn map(&mut self, value: NodeId) -> Result<(), Fault> {
        self.cursor.enter(0)?;
        self.put(b"{")?;
        let mut blocks = Blocks::default();
        let mut entries = Vec::new();
        let first = self.out.len();
        while self.cursor.next(&mut blocks)? {
            self.cursor.charge(ENTRY_BYTES)?;
            self.separate(entries.len())?;
            let start = self.out.len();
            let key = self.cursor.text(Length::Prefixed)?;
            self.key(key)?;
            self.value(value).map_err(|fault| fault.at(Step::Entry))?;
            entries.push((key, start..self.out.len()));
        }
        let charged = entries.len() * ENTRY_BYTES;
        if !entries.is_sorted_by(|one, next| one.0 < next.0) {
            self.sort(first, entries)?;
        }
        self.cursor.refund(charged);
        self.cursor.leave();
        self.put(b"}")
    }

    /// Orders a map's output by key. Of two entries with the same key the later one stays, as in
    /// Java.
    fn sort(&mut self, first: usize, mut entries: Vec<Entry<'_>>) -> Result<(), Fault> {
        // The copy is not refunded, which bounds the time of sorting nested maps.
        self.cursor.charge(self.out.len() - first)?;
        entries.sort_unstable_by_key(|(key, place)| (*key, Reverse(place.start)));
        entries.dedup_by_key(|(key, _)| *key);
        let unsorted = self.out[first..].to_vec();
        self.out.truncate(first);
        for (index, (_, place)) in entries.into_iter().enumerate() {
            if index > 0 {
                self.out.push(b',');
            }
            self.out
                .extend(&unsorted[place.start - first..place.end - first]);
        }
        Ok(())
    }

    fn separate(&mut self, index: usize) -> Result<(), Fault> {
        if index == 0 { Ok(()) } else { self.put(b",") }
    }

    fn key(&mut self, key: &str) -> Result<(), Fault> {
        self.serialize(key)?;
        self.put(b":")
    }

    /// A `float` is written with the digits that identify it as a `float`.
    fn float(&mut self, number: impl Serialize + Into<f64> + Copy) -> Result<(), Fault> {
        match non_finite(number.into()) {
            Some(text) => self.serialize(text),
            None => self.serialize(number),
        }
    }

    fn serialize(&mut self, value: impl Serialize) -> Result<(), Fault> {
        serde_json::to_writer(&mut *self, &value).map_err(|error| self.cursor.fail(error))
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        if self.out.capacity() - self.out.len() < bytes.len() {
            self.grow(bytes.len())?;
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// The limit applies to the buffer's capacity. Near the limit the buffer grows more slowly than
    /// by doubling.
    #[cold]
    fn grow(&mut self, needed: usize) -> Result<(), Fault> {
        let capacity = self.out.capacity();
        let length = self.out.len();
        let wanted = capacity.max(512).min(self.cursor.available() / 4);
        let growth = wanted.max(length + needed - capacity);
        self.cursor.charge(growth)?;
        self.out.reserve_exact(capacity + growth - length);
        Ok(())
    }
}

impl io::Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.put(bytes).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// One character per byte, as in Avro's JSON encoding.
struct Latin1<'a>(&'a [u8]);

impl fmt::Display for Latin1<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut chars = self.0.iter().copied().map(char::from);
        chars.try_for_each(|char| fmt::Write::write_char(f, char))
    }
}
