//! Resolves the type names of a set of files, and builds the plan.

use std::collections::{BTreeSet, HashMap};

use super::defaults;
use super::descriptor::{self, Features, camel_case};
use super::files::Files;
use super::plan::{Enum, Field, Kind, Message, Name, Plan, Shape, Unset, Utf8};
use super::reader::Wire;
use crate::Error;

/// Each full name repeats its package and parents, so a small schema could otherwise take any
/// amount of memory.
const MAX_NAME_BYTES: usize = 32 << 20;
/// Protoc's limit.
const MAX_PACKAGE_PARTS: usize = 101;

/// A package, message or enum. The first scope is the root.
#[derive(Default)]
struct Scope<'a> {
    parent: Option<usize>,
    full_name: String,
    children: HashMap<&'a str, usize>,
    /// The types of this name, each with its file. Two references may define the same name.
    types: Vec<(usize, Kind)>,
}

/// Where a field is declared.
#[derive(Clone, Copy)]
struct Site {
    file: usize,
    scope: usize,
}

struct Declared<'a> {
    source: &'a descriptor::Message,
    site: Site,
    nested: Vec<usize>,
}

struct Linker<'a> {
    files: &'a Files,
    visible: Vec<BTreeSet<usize>>,
    scopes: Vec<Scope<'a>>,
    name_bytes: usize,
    messages: Vec<Declared<'a>>,
    enums: Vec<&'a descriptor::Enum>,
    linked_enums: Vec<Enum>,
    extensions: Vec<(Site, &'a descriptor::Field, String)>,
}

pub(super) fn link(files: &Files) -> Result<Plan, Error> {
    let indexed = files.indexed().ok_or_else(|| {
        Error::unusable(format_args!("the schema has no message{}", files.advice(0)))
    })?;
    let mut linker = Linker {
        files,
        visible: Vec::from_iter((0..files.all.len()).map(|file| files.visible_from(file))),
        scopes: vec![Scope::default()],
        name_bytes: 0,
        messages: Vec::new(),
        enums: Vec::new(),
        linked_enums: Vec::new(),
        extensions: Vec::new(),
    };
    let mut top_level = Vec::new();
    for (file, source) in files.all.iter().enumerate() {
        let mut package = source.package.split('.').filter(|part| !part.is_empty());
        let scope = package
            .by_ref()
            .take(MAX_PACKAGE_PARTS)
            .try_fold(0, |scope, part| linker.child(scope, part))?;
        if package.next().is_some() {
            return Err(Error::unusable(format_args!(
                "a package name has more than {MAX_PACKAGE_PARTS} parts"
            )));
        }
        let site = Site { file, scope };
        let ids = linker.declare(site, &source.messages, &source.enums, &source.extensions)?;
        if file == indexed {
            top_level = ids;
        }
    }
    let messages = linker.link_messages()?;
    // Reversed, so that the writer's own file wins if a name is defined twice.
    let by_name = messages
        .iter()
        .enumerate()
        .rev()
        .map(|(id, message)| (message.full_name().to_owned(), id))
        .collect();
    Ok(Plan {
        by_name,
        messages,
        enums: linker.linked_enums,
        top_level,
    })
}

impl<'a> Linker<'a> {
    fn qualify(&mut self, scope: usize, name: &str) -> Result<String, Error> {
        let prefix = &self.scopes[scope].full_name;
        self.name_bytes += prefix.len() + name.len();
        if self.name_bytes > MAX_NAME_BYTES {
            return Err(Error::unusable(format_args!(
                "the full names of the types exceed {MAX_NAME_BYTES} bytes"
            )));
        }
        let dot = if prefix.is_empty() { "" } else { "." };
        Ok([prefix, dot, name].concat())
    }

    fn child(&mut self, parent: usize, name: &'a str) -> Result<usize, Error> {
        if let Some(&scope) = self.scopes[parent].children.get(name) {
            return Ok(scope);
        }
        let scope = self.scopes.len();
        let full_name = self.qualify(parent, name)?;
        self.scopes[parent].children.insert(name, scope);
        self.scopes.push(Scope {
            parent: Some(parent),
            full_name,
            ..Scope::default()
        });
        Ok(scope)
    }

    fn define(&mut self, site: Site, name: &'a str, kind: Kind) -> Result<usize, Error> {
        let id = self.child(site.scope, name)?;
        let scope = &mut self.scopes[id];
        if scope.types.iter().any(|(file, _)| *file == site.file) {
            return Err(Error::unusable(format_args!(
                "{} is defined twice",
                scope.full_name
            )));
        }
        scope.types.push((site.file, kind));
        Ok(id)
    }

    /// Registers the content of a file or message. Returns the messages that indexes count: like
    /// Confluent's client, it leaves out those that the text does not spell out.
    fn declare(
        &mut self,
        site: Site,
        messages: &'a [descriptor::Message],
        enums: &'a [descriptor::Enum],
        extensions: &'a [descriptor::Field],
    ) -> Result<Vec<usize>, Error> {
        for source in enums {
            let scope = self.define(site, &source.name, Kind::Enum(self.enums.len()))?;
            let values = source.values.iter();
            let mut symbols = Vec::from_iter(values.map(|value| {
                (
                    value.number,
                    value.name.clone(),
                    value.options.json.string.clone(),
                )
            }));
            symbols.sort_by_key(|symbol| symbol.0);
            symbols.dedup_by_key(|symbol| symbol.0);
            let is_null = self.scopes[scope].full_name == "google.protobuf.NullValue";
            self.linked_enums.push(Enum { symbols, is_null });
            self.enums.push(source);
        }
        for source in extensions {
            let name = format!("[{}]", self.qualify(site.scope, &source.name)?);
            self.extensions.push((site, source, name));
        }
        let mut counted = Vec::new();
        for source in messages {
            let id = self.messages.len();
            let scope = self.define(site, &source.name, Kind::Message(id))?;
            let site = Site { scope, ..site };
            self.messages.push(Declared {
                source,
                site,
                nested: Vec::new(),
            });
            self.messages[id].nested =
                self.declare(site, &source.messages, &source.enums, &source.extensions)?;
            if !source.is_implied {
                counted.push(id);
            }
        }
        Ok(counted)
    }

    /// Searches from the innermost scope outwards. A type that the file does not import is the last
    /// resort.
    fn resolve(&self, site: Site, name: &str) -> Option<Kind> {
        let (start, path) = match name.strip_prefix('.') {
            // A leading dot makes the name absolute. Scope 0 is the root.
            Some(path) => (0, path),
            None => (site.scope, name),
        };
        let descend = |scope: usize, part| self.scopes[scope].children.get(part).copied();
        let mut candidates = std::iter::successors(Some(start), |&scope| self.scopes[scope].parent)
            .filter_map(|scope| path.split('.').try_fold(scope, descend))
            .flat_map(|scope| &self.scopes[scope].types)
            .peekable();
        let nearest = *candidates.peek()?;
        let visible = candidates.find(|(file, _)| self.visible[site.file].contains(file));
        let (_, kind) = visible.unwrap_or(nearest);
        Some(*kind)
    }

    fn link_messages(&self) -> Result<Vec<Message>, Error> {
        let mut extensions: HashMap<usize, Vec<Field>> = HashMap::new();
        for (site, source, name) in &self.extensions {
            // An extension of an unknown message is a custom option whose import is missing.
            if let Some(Kind::Message(extended)) = self.resolve(*site, &source.extendee) {
                let mut field = self.field(*site, source, name, name)?;
                field.unset = Unset::Absent;
                extensions.entry(extended).or_default().push(field);
            }
        }
        let messages = self.messages.iter().enumerate();
        messages
            .map(|(id, declared)| {
                self.message(declared, extensions.remove(&id).unwrap_or_default())
            })
            .collect()
    }

    fn message(
        &self,
        declared: &Declared<'a>,
        mut extensions: Vec<Field>,
    ) -> Result<Message, Error> {
        let mut sources = Vec::from_iter(&declared.source.fields);
        sources.sort_by_key(|source| source.number);
        let json_names = Vec::from_iter(sources.iter().map(|source| {
            source
                .json_name
                .clone()
                .unwrap_or_else(|| camel_case(&source.name, false))
        }));
        let mut uses: HashMap<&str, usize> = HashMap::new();
        for name in &json_names {
            *uses.entry(name).or_default() += 1;
        }
        let mut fields = Vec::new();
        let mut oneofs = HashMap::new();
        for (source, json) in sources.into_iter().zip(&json_names) {
            // Proto2 allows fields with the same JSON name, of which a JSON parser would drop one.
            let json = if uses[&**json] > 1 {
                &source.name
            } else {
                json
            };
            let mut field = self.field(declared.site, source, &source.name, json)?;
            field.slot = match source.oneof {
                Some(oneof) => *oneofs.entry(oneof).or_insert(fields.len()),
                None => fields.len(),
            };
            if declared.source.options.map_entry && field.wire == Wire::Group {
                field.wire = Wire::Length;
            }
            fields.push(field);
        }
        // Unrelated files may give their custom options the same number.
        extensions.sort_by_key(|field| field.number);
        extensions.dedup_by_key(|field| field.number);
        for mut field in extensions {
            field.slot = fields.len();
            fields.push(field);
        }
        let name = &self.scopes[declared.site.scope].full_name;
        Message::new(
            name,
            fields,
            declared.nested.clone(),
            declared.source.options.message_set_wire_format,
        )
        .map_err(|number| Error::unusable(format_args!("{name} uses field number {number} twice")))
    }

    fn field(
        &self,
        site: Site,
        source: &descriptor::Field,
        name: &str,
        json_name: &str,
    ) -> Result<Field, Error> {
        let file_features = self.files.all[site.file].options.features;
        let features = source.options.features.inherit(file_features);
        let (kind, mut wire) = self.kind(site, source, features)?;
        let shape = match kind {
            _ if source.label != descriptor::REPEATED => Shape::Single,
            Kind::Message(id) if is_map_entry(self.messages[id].source) => Shape::Map,
            _ => Shape::List,
        };
        let is_message = matches!(kind, Kind::Message(_));
        let is_delimited = source.type_number == descriptor::GROUP
            || features.message_encoding == Features::DELIMITED;
        if is_message && is_delimited && shape != Shape::Map {
            wire = Wire::Group;
        }
        let declared = source.default_value.as_deref();
        let declared = declared.and_then(|text| defaults::parse(kind, text, &self.enums));
        let unset = if shape != Shape::Single {
            Unset::Zero
        } else if is_message
            || source.oneof.is_some()
            || source.proto3_optional
            || source.label == descriptor::REQUIRED
            || features.field_presence == Features::LEGACY_REQUIRED
        {
            Unset::Absent
        } else if features.field_presence == Features::IMPLICIT {
            Unset::Zero
        } else if declared.is_some() {
            Unset::Declared
        } else {
            Unset::Implied
        };
        let first_symbol = match kind {
            Kind::Enum(id) => self.enums[id].values.first(),
            _ => None,
        };
        let default = match unset {
            Unset::Declared => declared,
            Unset::Implied => first_symbol.map(|symbol| (symbol.number as u64, Vec::new())),
            Unset::Zero | Unset::Absent => None,
        };
        Ok(Field {
            name: Name {
                schema: name.to_owned().into(),
                json: serde_json::Value::from(json_name).to_string().into(),
            },
            number: source.number,
            kind,
            shape,
            wire,
            slot: 0,
            unset,
            default: default.unwrap_or_default(),
        })
    }

    fn kind(
        &self,
        site: Site,
        source: &descriptor::Field,
        features: Features,
    ) -> Result<(Kind, Wire), Error> {
        Ok(match source.keyword() {
            "bool" => (Kind::Bool, Wire::Varint),
            "int32" => (Kind::Int32, Wire::Varint),
            "int64" => (Kind::Int64, Wire::Varint),
            "uint32" => (Kind::Uint32, Wire::Varint),
            "uint64" => (Kind::Uint64, Wire::Varint),
            "sint32" => (Kind::Sint32, Wire::Varint),
            "sint64" => (Kind::Sint64, Wire::Varint),
            "sfixed32" => (Kind::Int32, Wire::Fixed32),
            "sfixed64" => (Kind::Int64, Wire::Fixed64),
            "fixed32" => (Kind::Uint32, Wire::Fixed32),
            "fixed64" => (Kind::Uint64, Wire::Fixed64),
            "float" => (Kind::Float, Wire::Fixed32),
            "double" => (Kind::Double, Wire::Fixed64),
            "bytes" => (Kind::Bytes, Wire::Length),
            "string" if features.utf8_validation == Features::UNVERIFIED => {
                (Kind::String(Utf8::Replace), Wire::Length)
            }
            "string" => (Kind::String(Utf8::Reject), Wire::Length),
            _ => match self.resolve(site, &source.type_name) {
                Some(kind @ Kind::Enum(_)) => (kind, Wire::Varint),
                Some(kind) => (kind, Wire::Length),
                None => {
                    return Err(Error::unusable(format_args!(
                        "the type {:?} of the field {}.{} is not defined{}",
                        source.type_name,
                        self.scopes[site.scope].full_name,
                        source.name,
                        self.files.advice(site.file)
                    )));
                }
            },
        })
    }
}

/// A message that claims to be a map entry but has another form is read as an ordinary message.
fn is_map_entry(message: &descriptor::Message) -> bool {
    let single = |number| {
        let mut fields = message.fields.iter();
        fields.find(|field| field.number == number && field.label != descriptor::REPEATED)
    };
    message.options.map_entry
        && message.fields.len() == 2
        && single(1).is_some_and(|key| !matches!(key.keyword(), "" | "float" | "double" | "bytes"))
        && single(2).is_some()
}
