//! Converts a reader's defaults from JSON to the binary encoding, so that the decoder reads them
//! like any other data.

use std::collections::BTreeMap;

use serde_json::Value;
use uuid::Uuid;

use super::types::{Logical, Type, TypeId, Types};
use crate::Error;

/// A record's default includes the defaults of the fields that it omits, so a short one can expand
/// without end.
const MAX_DEPTH: usize = 128;
/// The limit for the values and bytes of all defaults together.
const MAX_SIZE: usize = 8 << 20;

/// The defaults as written, by the index of the record's type and of the field.
pub(super) type Declared<'a> = BTreeMap<(usize, usize), &'a Value>;

pub(super) fn encode_all(types: &mut Types, declared: &Declared<'_>) -> Result<(), Error> {
    let mut remaining = MAX_SIZE;
    for (&(record, index), default) in declared {
        let Type::Record { name, fields } = &types.all[record] else {
            continue;
        };
        let mut encoder = Encoder {
            types,
            declared,
            remaining,
            out: Vec::new(),
        };
        let field = &fields[index];
        if encoder.encode(field.of, default, 0).is_none() {
            let problem = match encoder.remaining {
                0 => "is too large or contains itself".to_owned(),
                _ => format!("is not a valid {}", types[field.of]),
            };
            return Err(Error::unusable(format_args!(
                "the default of {}.{} {problem}; correct or remove it",
                name.full, field.name
            )));
        }
        remaining = encoder.remaining;
        let encoded = encoder.out;
        if let Type::Record { fields, .. } = &mut types.all[record] {
            fields[index].default = Some(encoded.into());
        }
    }
    for of in &types.all {
        if let Type::Enum {
            symbols,
            default: Some(default),
            ..
        } = of
            && !symbols.contains(default)
        {
            return Err(Error::unusable(format_args!(
                "the default of {of} is not one of its symbols; correct or remove it"
            )));
        }
    }
    Ok(())
}

struct Encoder<'a> {
    types: &'a Types,
    declared: &'a Declared<'a>,
    /// Zero once a limit is exceeded.
    remaining: usize,
    out: Vec<u8>,
}

impl Encoder<'_> {
    /// Appends `value` in the binary encoding of the type `id`. Returns `None` if the value does
    /// not have that type, or exceeds a limit.
    fn encode(&mut self, id: TypeId, value: &Value, depth: usize) -> Option<()> {
        // Too deep a value spends all that remains, which is how `encode_all` recognizes a limit.
        let cost = if depth > MAX_DEPTH { usize::MAX } else { 1 };
        self.spend(cost)?;
        let types = self.types;
        match &types[id] {
            Type::Null => value.as_null()?,
            Type::Boolean => self.out.push(value.as_bool()?.into()),
            Type::Int(_) => self.long(i32::try_from(value.as_i64()?).ok()?.into()),
            Type::Long(_) => self.long(value.as_i64()?),
            Type::Float => self.out.extend((float(value)? as f32).to_le_bytes()),
            Type::Double => self.out.extend(float(value)?.to_le_bytes()),
            Type::String(_) => self.prefixed(value.as_str()?.as_bytes())?,
            Type::Bytes(logical) => self.prefixed(&bytes(value, *logical)?)?,
            Type::Fixed { size, logical, .. } => {
                self.spend(*size)?;
                let mut bytes = bytes(value, *logical)?;
                // Java pads or cuts the default. That would change the value of a number.
                if bytes.len() != *size && logical.is_some() && bytes.iter().any(|&byte| byte != 0)
                {
                    return None;
                }
                bytes.resize(*size, 0);
                self.out.extend(bytes);
            }
            Type::Enum { symbols, .. } => {
                self.count(symbols.iter().position(|symbol| value == symbol)?);
            }
            Type::Record { fields, .. } => {
                let values = value.as_object()?;
                let declared = self.declared;
                for (index, field) in fields.iter().enumerate() {
                    let field_default = || declared.get(&(id.0, index)).copied();
                    let value = values.get(&field.name).or_else(field_default)?;
                    self.encode(field.of, value, depth + 1)?;
                }
            }
            Type::Array(of) => {
                let items = value.as_array()?;
                self.count(items.len());
                for item in items {
                    self.encode(*of, item, depth + 1)?;
                }
                // A count of 0 ends the blocks. For an empty array, it has been written above.
                if !items.is_empty() {
                    self.out.push(0);
                }
            }
            Type::Map(of) => {
                let entries = value.as_object()?;
                self.count(entries.len());
                for (key, value) in entries {
                    self.prefixed(key.as_bytes())?;
                    self.encode(*of, value, depth + 1)?;
                }
                if !entries.is_empty() {
                    self.out.push(0);
                }
            }
            // Since Avro 1.12, the default belongs to the first branch that it matches.
            Type::Union(branches) => {
                let start = self.out.len();
                for (index, branch) in branches.iter().enumerate() {
                    self.out.truncate(start);
                    self.count(index);
                    let is_text_as_number = value.is_string()
                        && matches!(types[*branch], Type::Float | Type::Double)
                        && branches
                            .iter()
                            .any(|id| matches!(types[*id], Type::String(_)));
                    let is_encoded = self.encode(*branch, value, depth + 1).is_some();
                    if is_encoded && !is_text_as_number {
                        return Some(());
                    }
                }
                return None;
            }
        }
        Some(())
    }

    fn spend(&mut self, size: usize) -> Option<()> {
        self.remaining = self.remaining.saturating_sub(size);
        (self.remaining > 0).then_some(())
    }

    fn long(&mut self, number: i64) {
        let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
        while rest >= 0x80 {
            self.out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.out.push(rest as u8);
    }

    fn count(&mut self, count: usize) {
        self.long(count as i64);
    }

    fn prefixed(&mut self, bytes: &[u8]) -> Option<()> {
        self.spend(bytes.len())?;
        self.count(bytes.len());
        self.out.extend(bytes);
        Some(())
    }
}

/// JSON has no number for NaN and the infinities, so Java writes them as strings.
fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity" | "INF") => Some(f64::INFINITY),
        Some("-Infinity" | "-INF") => Some(f64::NEG_INFINITY),
        _ => value.as_f64(),
    }
}

/// A default has one character per byte. A UUID may also have its usual text.
fn bytes(value: &Value, logical: Option<Logical>) -> Option<Vec<u8>> {
    let text = value.as_str()?;
    match Uuid::try_parse(text) {
        Ok(uuid) if logical == Some(Logical::Uuid) => Some(uuid.into_bytes().into()),
        _ => text.chars().map(|byte| byte.try_into().ok()).collect(),
    }
}
