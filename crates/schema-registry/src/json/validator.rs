//! Compiles a JSON Schema with its references, and validates data against it.

use std::collections::HashSet;

use jsonschema::json::{Array, JsonText, JsonTextNode, Node, Object};
use jsonschema::{Draft, Retrieve, Uri, ValidationError};
use serde_json::{Value, json};

use super::text::Text;
use super::{dialect, size};
use crate::Error;
use crate::http::{Document, Reference};
use crate::references::Resolved;

/// The root is loaded as a reference, because the validator compares only the schema that it starts
/// from with the meta-schema. Registries store schemas that fail that comparison, such as one with
/// `"examples": "x"`.
const ROOT: &str = "json-schema:///registry-root";

pub(super) struct Validator {
    compiled: jsonschema::Validator<Text>,
    keywords: size::Keywords,
}

impl Validator {
    pub(super) fn compile(root: &Document, references: &[Resolved]) -> Result<Self, String> {
        let mut documents = Vec::new();
        for (reference, document) in references {
            let mut schema = load(document, references)?;
            let name = alias(reference, references).inspect(|_| {
                // Versions of one schema usually have the same id.
                if let Some(schema) = schema.as_object_mut() {
                    schema.retain(|keyword, _| keyword != "$id" && keyword != "id");
                }
            });
            documents.push((name.unwrap_or_else(|| file(&reference.name)), schema));
        }
        let root = load(root, references)?;
        // Draft 7 is Confluent's default.
        let draft = Draft::Draft7.detect(&root);
        documents.push((ROOT.to_owned(), root));
        let mut keywords = size::Keywords::default();
        for (_, document) in &mut documents {
            dialect::for_each_schema(document, &mut |schema| keywords.note(schema));
        }
        let validator = jsonschema::options_for::<Text>()
            // Producers do not all enforce `format`, so it must not reject their records.
            .should_validate_formats(false)
            .with_draft(draft)
            .with_retriever(Documents(documents))
            .build(&json!({"$ref": ROOT}));
        validator
            .map(|compiled| Self { compiled, keywords })
            .map_err(|error| match error.instance_path().as_str() {
                "" => error.to_string(),
                path => format!("at {path:?}: {error}"),
            })
    }

    /// An error shows only the keys that are among `properties`.
    pub(super) fn validate(&self, text: &str, properties: &HashSet<String>) -> Result<(), Error> {
        let prepared = size::prepare(text, self.keywords)?;
        let document = JsonText::parse(prepared.as_bytes()).map_err(Error::malformed)?;
        if self.compiled.is_valid(document.root()) {
            return Ok(());
        }
        let explained = size::can_explain(text, self.keywords)
            .then(|| self.compiled.validate(document.root()).err());
        Err(Error::malformed(match explained.flatten() {
            Some(error) => describe(&error, document.root(), properties),
            None => "the data does not match the schema".to_owned(),
        }))
    }
}

fn describe(
    error: &ValidationError<'_>,
    root: JsonTextNode<'_>,
    properties: &HashSet<String>,
) -> String {
    let mut path = String::new();
    let mut node = Some(root);
    for segment in error.instance_path().as_str().split('/').skip(1) {
        let key = segment.replace("~1", "/").replace("~0", "~");
        let array = node.as_ref().and_then(Node::<Text>::as_array);
        let is_shown = array.is_some() || properties.contains(&key);
        path.extend(["/", if is_shown { segment } else { "*" }]);
        node = match array {
            Some(array) => key.parse().ok().and_then(|at| array.elements().nth(at)),
            None => node.and_then(|node| Node::<Text>::as_object(&node)?.get(&key)),
        };
    }
    match error.kind().keyword() {
        // The validator's message would quote the key.
        "propertyNames" => format!("at {path:?}: a key does not match propertyNames"),
        _ => format!("at {path:?}: {}", error.masked()),
    }
}

/// Parses a schema, and points each `$ref` at the version that this schema registered.
fn load(document: &Document, all: &[Resolved]) -> Result<Value, String> {
    let mut root = serde_json::from_str(&document.schema).map_err(|error| error.to_string())?;
    let aliases = document.references().iter();
    let aliases = Vec::from_iter(
        aliases.filter_map(|reference| Some((file(&reference.name), alias(reference, all)?))),
    );
    let mut has_invalid_divisor = false;
    dialect::for_each_schema(&mut root, &mut |schema| {
        let divisor = schema.get("multipleOf").and_then(Value::as_f64);
        has_invalid_divisor |= divisor.is_some_and(|divisor| divisor <= 0.0);
        dialect::normalize(schema);
        if let Some(Value::String(target)) = schema.get_mut("$ref")
            && let Some((_, alias)) = aliases.iter().find(|(name, _)| *name == file(target))
        {
            target.replace_range(..target.find('#').unwrap_or(target.len()), alias);
        }
    });
    // The validator would panic.
    if has_invalid_divisor {
        return Err("multipleOf must be greater than 0".to_owned());
    }
    Ok(root)
}

/// A unique URI for a reference whose name already stands for another subject or version.
fn alias(reference: &Reference, all: &[Resolved]) -> Option<String> {
    let first = all
        .iter()
        .position(|(other, _)| other.name == reference.name)?;
    let own = all.iter().position(|(other, _)| other == reference)?;
    (own != first).then(|| format!("json-schema:///registry-reference-{own}"))
}

/// A name or `$ref` without its fragment and its leading `./` or `../`.
fn file(name: &str) -> String {
    let name = name.split_once('#').map_or(name, |(file, _)| file);
    dialect::encode(name.trim_start_matches(['.', '/']))
}

/// The registry's schemas by name. A `$ref` is never fetched from its URL or from a file.
struct Documents(Vec<(String, Value)>);

impl Retrieve for Documents {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        // The URI is a name that has been resolved against the referring schema's base.
        let matches = self.0.iter().filter_map(|(name, schema)| {
            let base = uri.as_str().strip_suffix(name.as_str())?;
            (base.is_empty() || base.ends_with('/')).then_some((base.len(), schema))
        });
        let (_, schema) = matches
            .min_by_key(|(base, _)| *base)
            .ok_or("not among the schema's registered references")?;
        Ok(schema.clone())
    }
}
