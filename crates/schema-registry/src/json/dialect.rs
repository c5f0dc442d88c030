//! Rewrites what Confluent's schema loader accepts into what the validator accepts.

use std::collections::HashSet;
use std::fmt::Write;

use jsonschema::Draft;
use serde_json::{Map, Value};

use super::pattern;

/// Calls `visit` for `value` and each object in it that may be a schema. A `$ref` can point into
/// any keyword, so only those that hold data are excluded. The parser has limited the depth.
pub(super) fn for_each_schema(value: &mut Value, visit: &mut impl FnMut(&mut Map<String, Value>)) {
    match value {
        Value::Array(items) => {
            for item in items {
                for_each_schema(item, visit);
            }
        }
        Value::Object(schema) => {
            visit(schema);
            for (keyword, value) in schema {
                match (keyword.as_str(), value) {
                    ("const" | "default" | "enum" | "examples", _) => {}
                    (
                        "$defs" | "definitions" | "dependencies" | "dependentRequired"
                        | "dependentSchemas" | "patternProperties" | "properties",
                        Value::Object(named),
                    ) => {
                        for value in named.values_mut() {
                            for_each_schema(value, visit);
                        }
                    }
                    (_, value) => for_each_schema(value, visit),
                }
            }
        }
        _ => {}
    }
}

pub(super) fn normalize(schema: &mut Map<String, Value>) {
    if let Some(Value::String(uri)) = schema.get_mut("$schema")
        && Draft::from_schema_uri(uri) == Draft::Unknown
    {
        // Draft 7 is Confluent's default. Draft 4 is the closest to the older ones.
        let is_older = ["draft-00", "draft-01", "draft-02", "draft-03", "draft-04"]
            .iter()
            .any(|draft| uri.contains(draft));
        let draft = if is_older { 4 } else { 7 };
        *uri = format!("http://json-schema.org/draft-0{draft}/schema#");
    }
    // Java treats `contentEncoding` and `contentMediaType` as annotations, and does not validate
    // them. A boolean `required` is the syntax of draft 3.
    schema.retain(|keyword, value| {
        !matches!(
            (keyword.as_str(), value),
            ("contentEncoding" | "contentMediaType", Value::String(_))
                | ("required", Value::Bool(_))
        )
    });
    // The validator counts the required properties that it finds.
    if let Some(Value::Array(names)) = schema.get_mut("required") {
        let mut seen = HashSet::new();
        names.retain(|name| seen.insert(name.clone()));
    }
    for keyword in ["$ref", "$id", "id"] {
        if let Some(Value::String(uri)) = schema.get_mut(keyword) {
            *uri = encode(uri);
        }
    }
    if let Some(Value::String(regex)) = schema.get_mut("pattern") {
        *regex = pattern::from_java(regex);
    }
    if let Some(Value::Object(named)) = schema.get_mut("patternProperties") {
        *named = std::mem::take(named)
            .into_iter()
            .map(|(regex, schema)| (pattern::from_java(&regex), schema))
            .collect();
    }
}

/// Percent-encodes the characters that a URI reference must not contain, as in
/// `#/definitions/Page[Item]`.
pub(super) fn encode(uri: &str) -> String {
    let mut encoded = String::new();
    let mut has_fragment = false;
    for (index, byte) in uri.bytes().enumerate() {
        let is_allowed = match byte {
            // Only the first `#` starts the fragment.
            b'#' if has_fragment => false,
            b'#' => {
                has_fragment = true;
                true
            }
            b'%' => uri
                .as_bytes()
                .get(index + 1..index + 3)
                .is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)),
            _ => byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?".contains(&byte),
        };
        if is_allowed {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}
