//! Reads Avro's binary encoding, and enforces the limits of one datum. Nothing is allocated from a
//! declared size.

use std::fmt;

use super::decimal;
use super::fault::{Fault, Step};
use super::limits::Limits;
use super::plan::{Branch, Field, Label, Length, Node, NodeId, Plan, Source, Symbol};

/// The least that a field, an item or an entry counts against the limit on all memory. That bounds
/// the time where the number of values has no limit: in a reader's defaults, and with a limit that
/// the application has set.
const VALUE_BYTES: usize = 8;

pub(super) struct Cursor<'a> {
    plan: &'a Plan,
    /// The unread bytes.
    pub(super) data: &'a [u8],
    /// What remains of the limit on text and buffers.
    allowance: usize,
    /// What remains of the limit on all memory.
    total_allowance: usize,
    /// What remains of the limit on the number of values.
    pub(super) values: usize,
    /// The number of open records, arrays and maps.
    pub(super) depth: usize,
    limits: Limits,
    stack_start: usize,
    /// The first fault in the data. It fails the datum even if the Rust type ignores the error.
    failure: Option<String>,
}

/// The progress through the blocks of an array or a map.
#[derive(Default)]
pub(super) struct Blocks {
    /// The unread items of the current block.
    pub(super) remaining: usize,
    /// The number of items that were started.
    pub(super) count: usize,
    is_finished: bool,
}

#[inline]
fn stack_position() -> usize {
    let marker = 0_u8;
    (&raw const marker).addr()
}

impl<'a> Cursor<'a> {
    #[inline]
    pub(super) fn new(plan: &'a Plan, data: &'a [u8]) -> Self {
        let limits = Limits::for_size(data.len());
        Self {
            plan,
            data,
            allowance: limits.bytes,
            total_allowance: limits.total_bytes,
            values: limits.values,
            depth: 0,
            limits,
            stack_start: stack_position(),
            failure: None,
        }
    }

    /// Checks that the data was valid and has been read to its end.
    #[inline]
    pub(super) fn finish(&mut self) -> Result<(), Fault> {
        match self.data.len() {
            0 if !self.has_failed() => Ok(()),
            rest => Err(self.fail(format_args!("{rest} bytes follow the datum"))),
        }
    }

    #[inline]
    pub(super) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Records a fault in the data, and stops all further work. Returns the first fault.
    #[cold]
    pub(super) fn fail(&mut self, message: impl fmt::Display) -> Fault {
        self.allowance = 0;
        self.total_allowance = 0;
        let first = self.failure.get_or_insert_with(|| message.to_string());
        Fault::in_data(first.clone())
    }

    #[cold]
    fn truncated(&mut self) -> Fault {
        self.fail("the data ends before the value does")
    }

    #[cold]
    fn too_large(&mut self, limit: usize) -> Fault {
        self.fail(format_args!(
            "decoding would allocate more than {limit} bytes; `avro::max_allocation_bytes` sets the limit"
        ))
    }

    #[cold]
    fn too_many_values(&mut self) -> Fault {
        let limit = self.limits.values;
        self.fail(format_args!(
            "decoding would allocate more than {limit} values, the limit for data of this size; `avro::max_allocation_bytes` replaces that limit"
        ))
    }

    #[cold]
    fn too_deep(&mut self) -> Fault {
        let depth = self.depth;
        self.fail(format_args!(
            "the nesting exceeds the recursion limit at {depth} levels; `avro::max_decode_recursion_depth` sets the limit"
        ))
    }

    /// Counts text or a buffer against both memory limits, before it is allocated.
    #[inline]
    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), Fault> {
        match self.allowance.checked_sub(bytes) {
            Some(rest) => self.allowance = rest,
            None => return Err(self.too_large(self.limits.bytes)),
        }
        self.charge_slots(bytes)
    }

    /// Returns the charge for a buffer that has been freed.
    pub(super) const fn refund(&mut self, bytes: usize) {
        self.allowance += bytes;
        self.total_allowance += bytes;
    }

    /// The most that [`charge`](Self::charge) accepts.
    pub(super) fn available(&self) -> usize {
        self.allowance.min(self.total_allowance)
    }

    /// Counts fields, items or entries, before they are read.
    #[inline]
    fn count(&mut self, values: usize) -> Result<(), Fault> {
        match self.values.checked_sub(values) {
            Some(rest) => self.values = rest,
            None => return Err(self.too_many_values()),
        }
        self.charge_slots(values.saturating_mul(VALUE_BYTES))
    }

    /// Counts the memory of a collection, which is far larger than dense data, against the total
    /// limit only.
    #[inline]
    pub(super) fn charge_slots(&mut self, bytes: usize) -> Result<(), Fault> {
        match self.total_allowance.checked_sub(bytes) {
            Some(rest) => self.total_allowance = rest,
            None => return Err(self.too_large(self.limits.total_bytes)),
        }
        Ok(())
    }

    /// Counts an item's memory, of which its block has paid the first bytes.
    #[inline]
    pub(super) fn charge_item(&mut self, bytes: usize) -> Result<(), Fault> {
        self.charge_slots(bytes.saturating_sub(VALUE_BYTES))
    }

    /// Opens an array, a map, or a record with that many fields.
    #[inline]
    pub(super) fn enter(&mut self, fields: usize) -> Result<(), Fault> {
        let stack = self.stack_start.abs_diff(stack_position());
        if self.depth >= self.limits.depth || stack > self.limits.stack {
            return Err(self.too_deep());
        }
        self.depth += 1;
        self.count(fields)
    }

    #[inline]
    pub(super) const fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Starts a field that the reader's schema adds, and returns the data and the value limit to
    /// restore afterwards. The writer has no influence on the number of such values per record, so
    /// the data need not pay for them.
    #[inline]
    pub(super) fn divert(&mut self, source: &'a Source) -> (&'a [u8], usize) {
        let resume_at = (self.data, self.values.saturating_add(1));
        if let Source::Default(default) = source {
            self.data = default;
            self.values = usize::MAX;
        }
        resume_at
    }

    #[inline]
    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        let zigzag = match self.data {
            [byte @ ..0x80, rest @ ..] => {
                self.data = rest;
                u64::from(*byte)
            }
            _ => self.varint()?,
        };
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    fn varint(&mut self) -> Result<u64, Fault> {
        let data = self.data;
        let mut number = 0;
        for index in 0..10 {
            let Some(&byte) = data.get(index) else {
                return Err(self.truncated());
            };
            number |= u64::from(byte & 0x7f) << (7 * index);
            // A byte without its high bit ends the number. The tenth byte may hold only one bit.
            let last_byte_limit = if index == 9 { 2 } else { 0x80 };
            if byte < last_byte_limit {
                self.data = &data[index + 1..];
                return Ok(number);
            }
        }
        Err(self.fail("an integer exceeds 64 bits"))
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i64, Fault> {
        let number = self.long()?;
        match i32::try_from(number) {
            Ok(_) => Ok(number),
            Err(_) => Err(self.fail("an int exceeds 32 bits")),
        }
    }

    #[inline]
    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let Some((chunk, rest)) = self.data.split_first_chunk() else {
            return Err(self.truncated());
        };
        self.data = rest;
        Ok(*chunk)
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.chunk()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err(self.fail("a boolean is neither 0 nor 1")),
        }
    }

    #[inline]
    pub(super) fn float(&mut self) -> Result<f32, Fault> {
        self.chunk().map(f32::from_le_bytes)
    }

    #[inline]
    pub(super) fn double(&mut self) -> Result<f64, Fault> {
        self.chunk().map(f64::from_le_bytes)
    }

    #[inline]
    pub(super) fn bytes(&mut self, length: Length) -> Result<&'a [u8], Fault> {
        let length = match length {
            Length::Prefixed => usize::try_from(self.long()?).unwrap_or(usize::MAX),
            Length::Fixed(size) => size,
            Length::Rest => self.data.len(),
        };
        let Some((bytes, rest)) = self.data.split_at_checked(length) else {
            return Err(self.fail("a length is negative or exceeds the remaining data"));
        };
        self.data = rest;
        Ok(bytes)
    }

    #[inline]
    pub(super) fn text(&mut self, length: Length) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes(length)?).map_err(|_| self.fail("a string is not valid UTF-8"))
    }

    pub(super) fn decimal(&mut self, length: Length, scale: Option<u32>) -> Result<String, Fault> {
        let bytes = self.bytes(length)?;
        let text = match scale {
            Some(scale) => decimal::format(bytes, scale.into()),
            // A big-decimal nests the unscaled number and the scale in its bytes.
            None => {
                let rest = std::mem::replace(&mut self.data, bytes);
                let unscaled = self.bytes(Length::Prefixed)?;
                let scale = self.long()?;
                self.data = rest;
                decimal::format(unscaled, scale)
            }
        };
        let limit = decimal::MAX_DIGITS;
        text.ok_or_else(|| self.fail(format_args!("a decimal exceeds {limit} digits")))
    }

    /// Reads the index of a union's branch or an enum's symbol.
    #[inline]
    pub(super) fn pick<'t, T>(&mut self, options: &'t [T], kind: &str) -> Result<&'t T, Fault> {
        let index = usize::try_from(self.long()?).unwrap_or(usize::MAX);
        options.get(index).ok_or_else(|| self.out_of_range(kind))
    }

    #[cold]
    fn out_of_range(&mut self, kind: &str) -> Fault {
        self.fail(format_args!("the {kind} index is out of range"))
    }

    #[inline]
    pub(super) fn symbol(&mut self, symbols: &'a [Symbol]) -> Result<&'a str, Fault> {
        match self.pick(symbols, "enum")? {
            Symbol::Known(symbol) => Ok(symbol),
            Symbol::Unknown => {
                Err(self.fail("the reader's enum lacks the written symbol and has no default"))
            }
        }
    }

    /// Returns the node of the next value, which is never a union.
    #[inline(always)]
    pub(super) fn select(&mut self, id: NodeId) -> Result<(&'a Node, Option<&'a Label>), Fault> {
        let plan = self.plan;
        let branch = match &plan[id] {
            Node::Union(branches) => self.branch(branches)?,
            Node::Branch(branch) => branch,
            node => return Ok((node, None)),
        };
        Ok((&plan[branch.node], branch.label.as_ref()))
    }

    /// Kept apart, because [`select`](Self::select) is inlined at every value.
    #[inline(never)]
    fn branch(&mut self, branches: &'a [Branch]) -> Result<&'a Branch, Fault> {
        self.pick(branches, "union")
    }

    /// The fault for a node that has no value. After [`select`](Self::select), that is only a
    /// mismatch.
    #[cold]
    pub(super) fn mismatch(&mut self, node: &Node) -> Fault {
        match node {
            Node::Mismatch(message) => self.fail(message),
            _ => self.fail("a union cannot be a branch of a union"),
        }
    }

    /// Starts the next item of an array or a map, if there is one.
    #[inline]
    pub(super) fn next(&mut self, blocks: &mut Blocks) -> Result<bool, Fault> {
        if blocks.remaining == 0 && !self.next_block(blocks)? {
            return Ok(false);
        }
        blocks.remaining -= 1;
        blocks.count += 1;
        Ok(true)
    }

    /// Starts the next block of an array or a map, and returns whether there is one. Charges the
    /// least cost of all the block's items, so that an excessive count fails at once.
    pub(super) fn next_block(&mut self, blocks: &mut Blocks) -> Result<bool, Fault> {
        if blocks.is_finished {
            return Ok(false);
        }
        // The flag stays set if one of the reads below fails, so that no item follows an error.
        blocks.is_finished = true;
        let count = self.long()?;
        if count < 0 {
            // A negative count is followed by the block's size in bytes.
            self.long()?;
        }
        let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        self.count(count)?;
        blocks.remaining = count;
        blocks.is_finished = count == 0;
        Ok(count > 0)
    }

    /// Passes over a value without building it. The contents of strings and decimals are not
    /// validated.
    pub(super) fn skip(&mut self, id: NodeId) -> Result<(), Fault> {
        let (node, _) = self.select(id)?;
        self.skip_node(node)
    }

    pub(super) fn skip_node(&mut self, node: &'a Node) -> Result<(), Fault> {
        match node {
            Node::Null => Ok(()),
            Node::Boolean => self.boolean().map(drop),
            Node::Int => self.int().map(drop),
            Node::Long | Node::IntegerAsFloat | Node::IntegerAsDouble => self.long().map(drop),
            Node::Float | Node::FloatAsDouble => self.float().map(drop),
            Node::Double => self.double().map(drop),
            Node::Text(length)
            | Node::Bytes(length)
            | Node::Uuid(length)
            | Node::Decimal(length, _) => self.bytes(*length).map(drop),
            Node::Enum(symbols) => self.symbol(symbols).map(drop),
            Node::Record(fields) => {
                self.enter(fields.len())?;
                fields.iter().try_for_each(|field| self.skip_field(field))?;
                self.leave();
                Ok(())
            }
            Node::Array(item) | Node::Map(item) => {
                self.enter(0)?;
                let mut blocks = Blocks::default();
                while self.next(&mut blocks)? {
                    let mut step = Step::Item(blocks.count - 1);
                    if matches!(node, Node::Map(_)) {
                        step = Step::Entry;
                        self.bytes(Length::Prefixed)?;
                    }
                    self.skip(*item).map_err(|fault| fault.at(step))?;
                }
                self.leave();
                Ok(())
            }
            Node::Union(_) | Node::Branch(_) | Node::Mismatch(_) => Err(self.mismatch(node)),
        }
    }

    pub(super) fn skip_field(&mut self, field: &Field) -> Result<(), Fault> {
        match field.source {
            Source::Data | Source::Dropped => self
                .skip(field.node)
                .map_err(|fault| fault.at(Step::Field(&field.name))),
            Source::Shared | Source::Default(_) => Ok(()),
        }
    }
}
