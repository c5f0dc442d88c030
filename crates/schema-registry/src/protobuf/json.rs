//! Writes a value as JSON text.

use std::io::{self, Write};

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use super::fault::Fault;
use super::fields::{Elements, Entries, Fields};
use super::plan::{Message, Name, Unset};
use super::value::{Context, Node, Value, non_finite, over_budget, text};
use super::well_known::{self, Any, Content};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Protobuf's JSON mapping.
    Canonical,
    /// What serde types receive: the schema's field names, 64-bit numbers and zero values.
    Serde,
}

pub(super) fn print(node: Node<'_>, style: Style) -> Result<String, Fault> {
    let mut printer = Printer {
        context: node.context,
        style,
        output: Vec::new(),
    };
    printer.node(node)?;
    String::from_utf8(printer.output).map_err(|_| Fault::corrupt("the JSON is not valid UTF-8"))
}

struct Printer<'a> {
    context: &'a Context<'a>,
    style: Style,
    output: Vec<u8>,
}

impl Printer<'_> {
    fn node(&mut self, node: Node<'_>) -> Result<(), Fault> {
        node.resolved(|node| self.resolved(node))
    }

    fn resolved(&mut self, node: Node<'_>) -> Result<(), Fault> {
        match node.value {
            Value::Null | Value::Split(_) => self.push("null"),
            Value::Bool(value) => self.scalar(value),
            Value::Int32(value) => self.scalar(value),
            Value::Uint32(value) => self.scalar(value),
            Value::Int64(value) => self.long(value),
            Value::Uint64(value) => self.long(value),
            Value::Float(value) => self.float(value),
            Value::Double(value) => self.float(value),
            Value::String(bytes, utf8) => self.scalar(&*text(bytes, utf8)?),
            Value::Bytes(bytes) => write!(self, "\"{}\"", Base64Display::new(bytes, &STANDARD))
                .map_err(|_| over_budget()),
            Value::Enum(symbols, number) => {
                let name = match self.style {
                    Style::Canonical => symbols.json_name(number),
                    Style::Serde => symbols.symbol(number),
                };
                match name {
                    Some(name) => self.scalar(name),
                    None => self.scalar(number),
                }
            }
            Value::Message(message, data) => self.object(node.descend()?, message, data),
            Value::List(occurrences) => {
                let mut elements = Elements::new(node.context, occurrences);
                let mut index = 0;
                self.push("[")?;
                while let Some(element) = elements.take()? {
                    self.separate()?;
                    self.node(node.with(element))
                        .map_err(|fault| fault.at_index(index))?;
                    index += 1;
                }
                self.push("]")
            }
            Value::Map(occurrences) => {
                let mut entries = Entries::collect(node, occurrences)?;
                self.push("{")?;
                for (key, value) in &mut entries.sorted {
                    self.separate()?;
                    self.scalar(&*key.into_text())?;
                    self.push(":")?;
                    self.node(node.with(value)).map_err(Fault::in_entry)?;
                }
                self.push("}")
            }
        }
    }

    fn object<'a>(
        &mut self,
        node: Node<'a>,
        message: &'a Message,
        data: &'a [u8],
    ) -> Result<(), Fault> {
        self.push("{")?;
        match Any::read(node, message, data)? {
            Some(any) => self.any(node, &any)?,
            None if message.well_known == Some(well_known::WellKnown::Any) => {}
            None => self.fields(node, message, &Fields::scan(node.context, message, data)?)?,
        }
        self.push("}")
    }

    fn any<'a>(&mut self, node: Node<'a>, any: &Any<'a>) -> Result<(), Fault> {
        self.member(&well_known::TYPE, node.with(any.type_url))?;
        match any.content(node)? {
            Content::Inline(message, fields) => self.fields(node, message, &fields),
            Content::Value(value) => self.member(&well_known::VALUE, node.with(value)),
        }
    }

    fn fields<'a>(
        &mut self,
        node: Node<'a>,
        message: &'a Message,
        fields: &Fields<'a>,
    ) -> Result<(), Fault> {
        for field in &message.fields {
            let value = match (field.unset, self.style) {
                (Unset::Zero, Style::Serde) => Some(fields.get_or_default(field)),
                (Unset::Zero, Style::Canonical) => fields.get(field).filter(|v| !v.is_zero()),
                _ => fields.get(field),
            };
            if let Some(value) = value {
                self.member(&field.name, node.with(value))?;
            }
        }
        Ok(())
    }

    fn member(&mut self, name: &Name, node: Node<'_>) -> Result<(), Fault> {
        self.separate()?;
        match self.style {
            Style::Canonical => self.push(&name.json)?,
            Style::Serde => self.scalar(&*name.schema)?,
        }
        self.push(":")?;
        self.node(node)
            .map_err(|fault| fault.in_field(&name.schema))
    }

    /// Writes a comma, unless an object or array has just started.
    fn separate(&mut self) -> Result<(), Fault> {
        match self.output.last() {
            Some(b'{' | b'[') => Ok(()),
            _ => self.push(","),
        }
    }

    fn long(&mut self, value: impl Serialize) -> Result<(), Fault> {
        let quote = if self.style == Style::Serde { "" } else { "\"" };
        self.push(quote)?;
        self.scalar(value)?;
        self.push(quote)
    }

    fn float(&mut self, value: impl Serialize + Into<f64> + Copy) -> Result<(), Fault> {
        match non_finite(value.into()) {
            Some(name) => self.scalar(name),
            None => self.scalar(value),
        }
    }

    fn scalar(&mut self, value: impl Serialize) -> Result<(), Fault> {
        serde_json::to_writer(self, &value).map_err(|_| over_budget())
    }

    fn push(&mut self, text: &str) -> Result<(), Fault> {
        self.write_all(text.as_bytes()).map_err(|_| over_budget())
    }

    /// The budget pays for the buffer's capacity. Near the limit the buffer grows more slowly than
    /// by doubling.
    #[cold]
    fn grow(&mut self, needed: usize) -> io::Result<()> {
        let capacity = self.output.capacity();
        let length = self.output.len();
        let wanted = capacity.max(512).min(self.context.remaining() / 2);
        let growth = wanted.max(length + needed - capacity);
        self.context.spend(growth).map_err(io::Error::other)?;
        self.output.reserve_exact(capacity + growth - length);
        Ok(())
    }
}

/// Fails only if the budget is spent.
impl Write for Printer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() > self.output.capacity() - self.output.len() {
            self.grow(bytes.len())?;
        }
        self.output.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
