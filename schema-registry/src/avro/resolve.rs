//! Schema resolution as in the Avro specification.
//!
//! `apache_avro`'s own resolution does not see the writer's schema. It therefore ignores aliases, chooses among a union's records by
//! shape instead of name, and reads a decimal at the reader's scale.

use apache_avro::schema::{RecordField, RecordSchema, SchemaKind as Kind, UnionSchema, UuidSchema};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema as Type};

use super::Schema;
use super::datum::Datum;
use crate::Error;

/// The limit for a decimal's digits and scale. Formatting takes more than linear time.
const MAX_DECIMAL_DIGITS: u64 = 1000;

pub(super) struct Resolver<'a> {
    pub(super) writer: &'a Schema,
    pub(super) reader: &'a Schema,
}

impl<'a> Resolver<'a> {
    /// The decoder has bounded the depth of `value`.
    pub(super) fn resolve(
        &self,
        value: Value,
        written: &'a Type,
        wanted: &'a Type,
    ) -> Result<Datum<'a>, Error> {
        let (written, wanted) = (
            self.writer.definition(written),
            self.reader.definition(wanted),
        );
        let mismatch = || {
            Error::malformed(format_args!(
                "the reader schema has {} where the writer has {}",
                describe(wanted),
                describe(written)
            ))
        };
        match (value, written, wanted) {
            (Value::Union(index, value), Type::Union(union), _) => self.resolve(
                *value,
                union.variants().get(index as usize).ok_or_else(mismatch)?,
                wanted,
            ),
            (value, _, Type::Union(union)) => {
                let branch = self.branch(written, union).ok_or_else(mismatch)?;
                let is_choice = union.variants().len() - usize::from(union.is_nullable()) > 1;
                Ok(match self.resolve(value, written, branch)? {
                    datum if is_choice && !matches!(datum, Datum::Null) => {
                        Datum::Branch(label(branch), Box::new(datum))
                    }
                    datum => datum,
                })
            }
            _ if fit(written, wanted).is_none() => Err(mismatch()),
            (Value::Record(values), Type::Record(written), Type::Record(wanted)) => {
                self.record(values, written, wanted)
            }
            (Value::Array(items), Type::Array(written), Type::Array(wanted)) => {
                let items = items
                    .into_iter()
                    .map(|item| self.resolve(item, &written.items, &wanted.items));
                items.collect::<Result<_, _>>().map(Datum::Array)
            }
            (Value::Map(entries), Type::Map(written), Type::Map(wanted)) => {
                let mut entries = Vec::from_iter(entries);
                entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
                let entries = entries.into_iter().map(|(key, value)| {
                    Ok((
                        key.into(),
                        self.resolve(value, &written.types, &wanted.types)?,
                    ))
                });
                entries.collect::<Result<_, _>>().map(Datum::Fields)
            }
            (Value::Enum(_, symbol), _, Type::Enum(wanted))
                if !wanted.symbols.contains(&symbol) =>
            {
                let unknown = || {
                    Error::malformed(format_args!(
                        "the reader's enum {} has no symbol {symbol} and no default",
                        wanted.name
                    ))
                };
                wanted
                    .default
                    .clone()
                    .map(Datum::String)
                    .ok_or_else(unknown)
            }
            (value, ..) => promote(scalar(value, written)?, wanted),
        }
    }

    fn branch(&self, written: &Type, union: &'a UnionSchema) -> Option<&'a Type> {
        let branches = union
            .variants()
            .iter()
            .map(|branch| self.reader.definition(branch));
        let fitting = branches.filter_map(|branch| Some((fit(written, branch)?, branch)));
        Some(fitting.min_by_key(|(fit, _)| *fit)?.1)
    }

    fn record(
        &self,
        mut values: Vec<(String, Value)>,
        written: &'a RecordSchema,
        wanted: &'a RecordSchema,
    ) -> Result<Datum<'a>, Error> {
        let is_aliased = wanted.fields.iter().any(|field| !field.aliases.is_empty());
        let position = |name: &String| written.fields.iter().position(|field| field.name == *name);
        let fields = wanted.fields.iter().enumerate().map(|(index, field)| {
            let source = match written.fields.get(index) {
                Some(same) if same.name == field.name => Some(index),
                _ => position(&field.name).or_else(|| field.aliases.iter().find_map(position)),
            };
            let datum = match source {
                Some(source) => {
                    let value = &mut values[source].1;
                    // With an alias, two of the reader's fields can have the same source.
                    let value = if is_aliased {
                        value.clone()
                    } else {
                        std::mem::replace(value, Value::Null)
                    };
                    self.resolve(value, &written.fields[source].schema, &field.schema)
                }
                None => self.default_of(field),
            };
            Ok((
                field.name.as_str().into(),
                datum.map_err(|error| error.context(&field.name))?,
            ))
        });
        fields.collect::<Result<_, _>>().map(Datum::Fields)
    }

    fn default_of(&self, field: &'a RecordField) -> Result<Datum<'a>, Error> {
        let default = field.default.clone().ok_or_else(|| {
            Error::malformed("the writer lacks this field, and the reader has no default")
        })?;
        let (reader, schema) = (self.reader, &field.schema);
        let value = match (default, reader.definition(schema)) {
            // A default has one character per byte, where `apache_avro` would take UTF-8.
            (serde_json::Value::String(text), Type::Bytes | Type::Fixed(_)) => {
                Ok(Value::Bytes(text.chars().map(|byte| byte as u8).collect()))
            }
            (default, _) => Value::try_from(default),
        };
        let value = value
            .and_then(|value| value.resolve_with_names(schema, &reader.0.borrow_dependent().names));
        Self {
            writer: reader,
            reader,
        }
        .resolve(value.map_err(Error::unusable)?, schema, schema)
    }
}

/// How well a reader's type matches a writer's, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Exact,
    Equivalent,
    Promoted,
}

fn fit(written: &Type, wanted: &Type) -> Option<Fit> {
    let (from, to) = (Kind::from(written), Kind::from(wanted));
    match (written, wanted) {
        (Type::Decimal(one), Type::Decimal(other)) if one.scale != other.scale => return None,
        (Type::Fixed(one), Type::Fixed(other)) if one.size != other.size => return None,
        _ => {}
    }
    if from == to {
        if written.name() == wanted.name() {
            return Some(Fit::Exact);
        }
        let name = written.name()?.name();
        let is_alias = wanted
            .aliases()
            .into_iter()
            .flatten()
            .any(|alias| alias.name() == name);
        return (is_alias || wanted.name()?.name() == name).then_some(Fit::Equivalent);
    }
    match (underlying(written), underlying(wanted)) {
        // Two different logical types, such as milliseconds and microseconds.
        (one, other) if one != from && other != to => None,
        (one, other) if one == other => Some(Fit::Equivalent),
        (Kind::Int, Kind::Long)
        | (Kind::Int | Kind::Long, Kind::Float)
        | (Kind::Int | Kind::Long | Kind::Float, Kind::Double)
        | (Kind::String, Kind::Bytes)
        | (Kind::Bytes, Kind::String) => Some(Fit::Promoted),
        _ => None,
    }
}

/// Removes a logical type that does not change how the value is presented.
fn underlying(of: &Type) -> Kind {
    match of {
        Type::Date | Type::TimeMillis => Kind::Int,
        Type::TimeMicros
        | Type::TimestampMillis
        | Type::TimestampMicros
        | Type::TimestampNanos
        | Type::LocalTimestampMillis
        | Type::LocalTimestampMicros
        | Type::LocalTimestampNanos => Kind::Long,
        Type::Uuid(UuidSchema::String) => Kind::String,
        _ => of.into(),
    }
}

/// The name of a union's branch.
fn label(of: &Type) -> String {
    match (of.name(), underlying(of)) {
        (Some(name), _) => name.fullname(None),
        (None, Kind::Decimal | Kind::BigDecimal | Kind::Uuid) => "bytes".to_owned(),
        (None, kind) => format!("{kind:?}").to_lowercase(),
    }
}

fn describe(of: &Type) -> String {
    match (of, of.name()) {
        (Type::Decimal(decimal), _) => format!("a decimal of scale {}", decimal.scale),
        (_, Some(name)) => name.fullname(None),
        (_, None) => format!("{:?}", Kind::from(of)),
    }
}

fn scalar(value: Value, written: &Type) -> Result<Datum<'static>, Error> {
    Ok(match (value, written) {
        (Value::Null, _) => Datum::Null,
        (Value::Boolean(flag), _) => Datum::Boolean(flag),
        (Value::Int(number) | Value::Date(number) | Value::TimeMillis(number), _) => {
            Datum::Integer(number.into())
        }
        (
            Value::Long(number)
            | Value::TimeMicros(number)
            | Value::TimestampMillis(number)
            | Value::TimestampMicros(number)
            | Value::TimestampNanos(number)
            | Value::LocalTimestampMillis(number)
            | Value::LocalTimestampMicros(number)
            | Value::LocalTimestampNanos(number),
            _,
        ) => Datum::Integer(number),
        (Value::Float(number), _) => Datum::Float(number.into()),
        (Value::Double(number), _) => Datum::Float(number),
        (Value::Bytes(bytes) | Value::Fixed(_, bytes), _) => Datum::Bytes(bytes),
        (Value::Duration(duration), _) => Datum::Bytes(<[u8; 12]>::from(duration).into()),
        (Value::String(text) | Value::Enum(_, text), _) => Datum::String(text),
        (Value::Uuid(uuid), _) => Datum::String(uuid.to_string()),
        (Value::BigDecimal(number), _) => decimal(&number)?,
        (Value::Decimal(unscaled), Type::Decimal(schema)) => decimal(&BigDecimal::new(
            unscaled.into(),
            schema.scale.try_into().unwrap_or(i64::MAX),
        ))?,
        _ => {
            return Err(Error::malformed(format_args!(
                "expected {}",
                describe(written)
            )));
        }
    })
}

fn decimal(number: &BigDecimal) -> Result<Datum<'static>, Error> {
    let (unscaled, scale) = number.as_bigint_and_scale();
    // Ten bits hold three digits.
    if (unscaled.bits() / 10 * 3).max(scale.unsigned_abs()) > MAX_DECIMAL_DIGITS {
        return Err(Error::malformed(format_args!(
            "a decimal exceeds {MAX_DECIMAL_DIGITS} digits"
        )));
    }
    Ok(Datum::String(number.to_plain_string()))
}

fn promote<'a>(datum: Datum<'a>, wanted: &Type) -> Result<Datum<'a>, Error> {
    Ok(match (datum, underlying(wanted)) {
        (Datum::Integer(number), Kind::Float | Kind::Double) => Datum::Float(number as f64),
        (Datum::String(text), Kind::Bytes) => Datum::Bytes(text.into_bytes()),
        (Datum::Bytes(bytes), Kind::String) => {
            Datum::String(String::from_utf8(bytes).map_err(Error::malformed)?)
        }
        (datum, _) => datum,
    })
}
