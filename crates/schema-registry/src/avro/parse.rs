//! Parses a schema as leniently as Confluent's Java deserializer does: only what determines the
//! encoding must be valid. Names may have any characters, an invalid logical type is ignored, and a
//! writer's defaults are not read.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::default::{self, Declared};
use super::types::{Field, Logical, Name, Type, TypeId, Types, simple_name};
use crate::Error;

/// The limit for all full names together. Each use of a name repeats its namespace, so the text's
/// size is no bound.
const MAX_NAME_BYTES: usize = 16 << 20;

const INT_TIMES: [&str; 2] = ["date", "time-millis"];
const LONG_TIMES: [&str; 7] = [
    "time-micros",
    "timestamp-millis",
    "timestamp-micros",
    "timestamp-nanos",
    "local-timestamp-millis",
    "local-timestamp-micros",
    "local-timestamp-nanos",
];

type Object = Map<String, Value>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Writer,
    Reader,
}

pub(super) fn parse(text: &str, references: &[&str], role: Role) -> Result<Types, Error> {
    parse_with(text, references, role).or_else(|error| {
        if references.is_empty() {
            return Err(error);
        }
        // A schema that repeats the definitions of its references does not depend on them.
        parse_with(text, &[], role).map_err(|_| error)
    })
}

fn parse_with(text: &str, references: &[&str], role: Role) -> Result<Types, Error> {
    let references: Result<Vec<_>, _> = references.iter().map(|text| document(text)).collect();
    let references = references?;
    let root = document(text)?;
    let mut parser = Parser::default();
    for reference in &references {
        parser.parse(reference, "")?;
        parser.local.clear();
    }
    let root = parser.parse(&root, "")?;
    if let Some(name) = parser.undefined.keys().min() {
        return Err(Error::unusable(format_args!(
            "the type {name} is not defined in the schema or its references"
        )));
    }
    let mut types = Types {
        all: parser.types,
        root,
    };
    if role == Role::Reader {
        default::encode_all(&mut types, &parser.defaults)?;
    }
    Ok(types)
}

pub(super) fn document(text: &str) -> Result<Value, Error> {
    serde_json::from_str(text)
        .or_else(|_| serde_json::from_slice(&without_comments(text)))
        .map_err(|error| Error::unusable(format_args!("cannot parse the schema's JSON: {error}")))
}

/// Replaces `//` and `/* */` comments, which Java accepts, with spaces.
fn without_comments(text: &str) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    let mut at = 0;
    let mut in_string = false;
    while let Some(rest) = bytes.get_mut(at..).filter(|rest| !rest.is_empty()) {
        let comment_length = match (in_string, &*rest) {
            (false, [b'/', b'/', ..]) => text[at..].find('\n').or(Some(rest.len())),
            (false, [b'/', b'*', ..]) => match text[at + 2..].find("*/") {
                Some(length) => Some(length + 4),
                None => break,
            },
            _ => None,
        };
        at += match (comment_length, rest[0]) {
            (Some(length), _) => {
                rest[..length].fill(b' ');
                length
            }
            (None, b'\\') => 2,
            (None, b'"') => {
                in_string = !in_string;
                1
            }
            (None, _) => 1,
        };
    }
    bytes
}

/// Builds the types of a schema from its JSON. The parser's recursion is bounded by `serde_json`,
/// which rejects more than 128 levels.
#[derive(Default)]
struct Parser<'a> {
    types: Vec<Type>,
    /// The latest definition of each full name.
    defined: HashMap<String, TypeId>,
    /// The names that were used before their definition.
    undefined: HashMap<String, TypeId>,
    /// The definitions in the current document.
    local: HashMap<TypeId, &'a Object>,
    defaults: Declared<'a>,
    name_bytes: usize,
}

impl<'a> Parser<'a> {
    fn parse(&mut self, schema: &'a Value, namespace: &str) -> Result<TypeId, Error> {
        match schema {
            Value::String(name) => self.by_name(name, None, namespace),
            Value::Array(branches) => self.union(branches, namespace),
            Value::Object(object) => match required(object, "type", Some)? {
                Value::String(kind) => self.complex(kind, object, namespace),
                nested => {
                    let id = self.parse(nested, namespace)?;
                    annotate(&mut self.types[id.0], object);
                    Ok(id)
                }
            },
            _ => Err(Error::unusable(
                "a type must be a JSON string, array or object",
            )),
        }
    }

    fn add(&mut self, of: Type) -> TypeId {
        self.types.push(of);
        TypeId(self.types.len() - 1)
    }

    fn by_name(
        &mut self,
        name: &str,
        attributes: Option<&Object>,
        namespace: &str,
    ) -> Result<TypeId, Error> {
        let mut primitive = match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" => Type::Int(None),
            "long" => Type::Long(None),
            "float" => Type::Float,
            "double" => Type::Double,
            "bytes" => Type::Bytes(None),
            "string" => Type::String(None),
            _ => return self.reference(name, namespace),
        };
        if let Some(attributes) = attributes {
            annotate(&mut primitive, attributes);
        }
        Ok(self.add(primitive))
    }

    /// As in Java, a simple name that the enclosing namespace lacks may be one without a namespace.
    fn reference(&mut self, name: &str, namespace: &str) -> Result<TypeId, Error> {
        let full = self.full_name(name, namespace)?;
        let known = self.defined.get(&full).or_else(|| self.defined.get(name));
        if let Some(id) = known.or_else(|| self.undefined.get(&full)) {
            return Ok(*id);
        }
        let id = self.add(Type::Null);
        self.undefined.insert(full, id);
        Ok(id)
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String, Error> {
        let full = if name.contains('.') || namespace.is_empty() {
            name.strip_prefix('.').unwrap_or(name).to_owned()
        } else {
            format!("{namespace}.{name}")
        };
        self.name_bytes += full.len();
        if self.name_bytes > MAX_NAME_BYTES {
            return Err(Error::unusable(format_args!(
                "the full names of the types exceed {MAX_NAME_BYTES} bytes"
            )));
        }
        Ok(full)
    }

    fn union(&mut self, branches: &'a [Value], namespace: &str) -> Result<TypeId, Error> {
        let mut ids = Vec::new();
        for branch in branches {
            let id = self.parse(branch, namespace)?;
            if matches!(self.types[id.0], Type::Union(_)) {
                return Err(Error::unusable("a union cannot be a branch of a union"));
            }
            ids.push(id);
        }
        Ok(self.add(Type::Union(ids)))
    }

    fn complex(&mut self, kind: &str, object: &'a Object, space: &str) -> Result<TypeId, Error> {
        let of = match kind {
            "array" => Type::Array(self.parse(required(object, "items", Some)?, space)?),
            "map" => Type::Map(self.parse(required(object, "values", Some)?, space)?),
            "record" | "error" | "enum" | "fixed" => return self.define(kind, object, space),
            _ => return self.by_name(kind, Some(object), space),
        };
        Ok(self.add(of))
    }

    /// A later document may define a name again; each use then means the latest definition.
    fn define(&mut self, kind: &str, object: &'a Object, namespace: &str) -> Result<TypeId, Error> {
        let own_namespace = object.get("namespace").and_then(Value::as_str);
        let name = required(object, "name", Value::as_str)?;
        let full = self.full_name(name, own_namespace.unwrap_or(namespace))?;
        if let Some(id) = self.defined.get(&full)
            && let Some(earlier) = self.local.get(id)
        {
            return if *earlier == object {
                Ok(*id)
            } else {
                Err(Error::unusable(format_args!(
                    "the type {full} has two different definitions"
                )))
            };
        }
        let id = self.undefined.remove(&full);
        let id = id.unwrap_or_else(|| self.add(Type::Null));
        self.defined.insert(full.clone(), id);
        self.local.insert(id, object);
        let name = Name {
            full: full.clone(),
            aliases: aliases(object).map(simple_name).map(Into::into).collect(),
        };
        let definition = match kind {
            "enum" => enumeration(name, object),
            "fixed" => fixed(name, object),
            _ => self.record(id, name, object),
        };
        self.types[id.0] =
            definition.map_err(|error| error.context(format_args!("{full:.200}")))?;
        Ok(id)
    }

    fn record(&mut self, id: TypeId, name: Name, object: &'a Object) -> Result<Type, Error> {
        let namespace = name.full.rsplit_once('.').map_or("", |(space, _)| space);
        let mut fields = Vec::new();
        let mut names = HashSet::new();
        for field in required(object, "fields", Value::as_array)? {
            let field = field.as_object();
            let field = field.ok_or_else(|| Error::unusable("a field must be a JSON object"))?;
            let name = required(field, "name", Value::as_str)?;
            if !names.insert(name) {
                return Err(Error::unusable(format_args!(
                    "two fields have the name {name}"
                )));
            }
            let of = required(field, "type", Some).and_then(|of| self.parse(of, namespace));
            if let Some(default) = field.get("default") {
                self.defaults.insert((id.0, fields.len()), default);
            }
            fields.push(Field {
                name: name.to_owned(),
                aliases: aliases(field).map(Into::into).collect(),
                of: of.map_err(|error| error.context(name))?,
                default: None,
            });
        }
        Ok(Type::Record { name, fields })
    }
}

fn enumeration(name: Name, object: &Object) -> Result<Type, Error> {
    let symbols = required(object, "symbols", |symbols| {
        let symbols = symbols.as_array()?.iter();
        symbols.map(|text| Some(text.as_str()?.into())).collect()
    })?;
    let default = object.get("default").and_then(Value::as_str);
    Ok(Type::Enum {
        name,
        symbols,
        default: default.map(Into::into),
    })
}

fn fixed(name: Name, object: &Object) -> Result<Type, Error> {
    let mut fixed = Type::Fixed {
        name,
        size: required(object, "size", |size| size.as_u64()?.try_into().ok())?,
        logical: None,
    };
    annotate(&mut fixed, object);
    Ok(fixed)
}

fn required<'a, T>(
    object: &'a Object,
    key: &str,
    convert: impl FnOnce(&'a Value) -> Option<T>,
) -> Result<T, Error> {
    let invalid = || Error::unusable(format_args!("\"{key}\" is missing or invalid"));
    object.get(key).and_then(convert).ok_or_else(invalid)
}

fn aliases(object: &Object) -> impl Iterator<Item = &str> {
    let aliases = object.get("aliases").and_then(Value::as_array);
    aliases.into_iter().flatten().filter_map(Value::as_str)
}

/// Applies the logical type in `attributes`, if it is valid for the type.
fn annotate(of: &mut Type, attributes: &Object) {
    let Some(name) = attributes.get("logicalType").and_then(Value::as_str) else {
        return;
    };
    let time = |names: &[&'static str]| {
        let known = names.iter().find(|known| **known == name);
        known.copied().map(Logical::Time)
    };
    match (of, name) {
        (Type::Int(logical), _) => *logical = time(&INT_TIMES),
        (Type::Long(logical), _) => *logical = time(&LONG_TIMES),
        (Type::Bytes(logical) | Type::Fixed { logical, .. }, "decimal") => {
            *logical = decimal(attributes);
        }
        (Type::Bytes(logical), "big-decimal") => *logical = Some(Logical::BigDecimal),
        (
            Type::String(logical)
            | Type::Bytes(logical)
            | Type::Fixed {
                logical, size: 16, ..
            },
            "uuid",
        ) => *logical = Some(Logical::Uuid),
        (
            Type::Fixed {
                logical, size: 12, ..
            },
            _,
        ) => *logical = time(&["duration"]),
        _ => {}
    }
}

fn decimal(attributes: &Object) -> Option<Logical> {
    let precision = attributes.get("precision")?.as_u64()?;
    let scale = attributes.get("scale").map_or(Some(0), Value::as_u64)?;
    let is_valid = precision > 0 && scale <= precision;
    let scale = scale.try_into().ok()?;
    is_valid.then_some(Logical::Decimal { precision, scale })
}
