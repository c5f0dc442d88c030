//! Encodes a value with `apache-avro`. The module `mapping` presents the value to that crate, so
//! that the Rust type which our decoder fills can also be written.

mod containers;
mod mapping;
mod unscaled;

use std::collections::HashSet;

use apache_avro::Schema;
use apache_avro::error::Details;
use apache_avro::writer::datum::GenericDatumWriter;
use serde::Serialize;
use serde_json::{Value, json};

use self::mapping::Place;
use super::parse::{self, Role};
use super::types::{Type, Types};
use crate::Error;
use crate::http::Document;
use crate::references::Resolved;
use crate::wire::Prefix;
use crate::writer::Encode;

/// The capacity that a record's buffer starts with.
const INITIAL_BYTES: usize = 128;

pub(crate) struct Encoder {
    types: Types,
    datum: Datum,
}

/// The writer of `apache-avro`, with the schema that it borrows.
#[ouroboros::self_referencing]
struct Datum {
    /// A record with a field for each reference, and a last one for the schema itself.
    all: Schema,
    #[borrows(all)]
    #[covariant]
    writer: GenericDatumWriter<'this>,
}

impl Encoder {
    pub(crate) fn compile(root: &Document, references: &[Resolved]) -> Result<Self, Error> {
        let text = root.schema.as_str();
        let references = references.iter().map(|(_, document)| &*document.schema);
        let references = Vec::from_iter(references);
        let types = parse::parse(text, &references, Role::Writer)?;
        // A schema that repeats the definitions of its references must use its own.
        let datum = match compile_datum(text, &[]) {
            Ok(datum) => datum,
            Err(_) => {
                check_unique_names(&types)?;
                compile_datum(text, &references)?
            }
        };
        Ok(Self { types, datum })
    }
}

/// `apache-avro` misses a second definition under an empty namespace, and would write the first.
fn check_unique_names(types: &Types) -> Result<(), Error> {
    let mut seen = HashSet::new();
    for name in types.all.iter().filter_map(Type::name) {
        if !seen.insert(&name.full) {
            let message = format_args!("the type {:.200} is defined twice", name.full);
            return Err(Error::unusable(message));
        }
    }
    Ok(())
}

/// Parses the texts as the fields of one record, so that each can use every type before it.
fn compile_datum(text: &str, references: &[&str]) -> Result<Datum, Error> {
    let mut fields = Vec::new();
    for (index, text) in references.iter().chain([&text]).enumerate() {
        let mut schema = parse::document(text)?;
        simplify(&mut schema);
        fields.push(json!({"name": format!("schema{index}"), "type": schema}));
    }
    let all = json!({"type": "record", "name": "_SchemaAndReferences", "fields": fields});
    let all = Schema::parse(all).map_err(Error::unusable)?;
    Datum::try_new(all, |all| {
        let Schema::Record(record) = all else {
            unreachable!("the JSON above is a record");
        };
        let root = &record.fields[references.len()].schema;
        let builder = GenericDatumWriter::builder(root).schemata(vec![all])?;
        builder.build()
    })
    .map_err(Error::unusable)
}

/// Removes the attributes that a writer does not need, and with which `apache-avro` goes wrong.
fn simplify(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(simplify),
        Value::Object(attributes) => {
            // That crate would write a value into the field that has its name as an alias.
            attributes.remove("aliases");
            // That crate rejects a `doc` of `null`, which Java accepts.
            attributes.remove("doc");
            // Without its default, a field must be in the value. That crate would write a default
            // of bytes as UTF-8, which turns a decimal into another number. It also rejects a
            // default of `null` for another type, which registries accept.
            let has_null_default = attributes.get("default").is_some_and(Value::is_null);
            if !has_null_default || !attributes.get("type").is_some_and(is_nullable) {
                attributes.remove("default");
            }
            attributes.values_mut().for_each(simplify);
        }
        _ => {}
    }
}

fn is_nullable(schema: &Value) -> bool {
    match schema {
        Value::Array(branches) => branches.iter().any(is_nullable),
        Value::Object(attributes) => attributes.get("type").is_some_and(is_nullable),
        name => name == "null",
    }
}

impl<T: Serialize + ?Sized> Encode<T> for Encoder {
    fn encode(&self, prefix: &Prefix, value: &T) -> Result<Vec<u8>, Error> {
        let root = Place::root(&self.types);
        let mut bytes = Vec::with_capacity(INITIAL_BYTES);
        bytes.extend_from_slice(prefix);
        let writer = self.datum.borrow_writer();
        let written = writer.write_ser(&mut bytes, &root.with(value));
        written.map_err(explain)?;
        // Confluent's deserializers expect top-level bytes without their length.
        if matches!(root.of, Type::Bytes(_)) {
            let start = prefix.len();
            let continued = bytes[start..].iter().take_while(|byte| **byte >= 0x80);
            let last = start + continued.count();
            bytes.drain(start..=last);
        }
        Ok(bytes)
    }
}

/// Leaves out the schema, which these errors would print whole.
#[cold]
fn explain(error: apache_avro::Error) -> Error {
    Error::malformed(match error.into_details() {
        Details::SerializeRecordFieldWithSchema {
            field_name, error, ..
        } => format!("field {field_name:?}: {error}"),
        Details::SerializeValueWithSchema {
            value_type, value, ..
        } => format!("found a value of type `{value_type}`: {value}"),
        Details::MissingDefaultForSkippedField { field_name, .. } => {
            format!("the value lacks the field {field_name:?}")
        }
        Details::SerializeValue(message) => message,
        other => other.to_string(),
    })
}
