//! JSON Schema: the data is JSON text, which may be validated against the writer's schema.

mod dialect;
mod encoder;
mod field;
mod pattern;
mod size;
#[cfg(test)]
mod tests;
mod text;
mod unique;
mod validator;

use std::collections::HashSet;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use self::validator::Validator;
use crate::Error;
use crate::http::Document;
use crate::references::Resolved;

pub(crate) struct Schema {
    validator: Option<Validator>,
    /// The property names that the schema declares. Errors show no other key, since it may be data.
    properties: HashSet<String>,
    pub(crate) title: Option<String>,
}

impl Schema {
    pub(crate) fn validating(root: &Document, references: &[Resolved]) -> Result<Self, Error> {
        let validator = Validator::compile(root, references).map_err(|error| {
            Error::unusable(format_args!(
                "{error}; correct the schema, or set json.fail.invalid.schema=false"
            ))
        })?;
        let mut schema = Self::unvalidated(&root.schema);
        for (_, reference) in references {
            let properties = Self::unvalidated(&reference.schema).properties;
            schema.properties.extend(properties);
        }
        schema.validator = Some(validator);
        Ok(schema)
    }

    /// Only names are read from the schema, so it cannot be unusable.
    pub(crate) fn unvalidated(text: &str) -> Self {
        let mut root: Value = serde_json::from_str(text).unwrap_or_default();
        let mut properties = HashSet::new();
        dialect::for_each_schema(&mut root, &mut |schema| {
            let declared = schema.get("properties").and_then(Value::as_object);
            properties.extend(declared.into_iter().flat_map(|map| map.keys().cloned()));
        });
        Self {
            validator: None,
            properties,
            title: root["title"].as_str().map(str::to_owned),
        }
    }

    pub(crate) fn deserialize<T: DeserializeOwned>(&self, data: &[u8]) -> Result<T, Error> {
        let text = self.validate(data)?;
        serde_json::from_str(text)
            .map_err(|error| field::explain::<T>(text, &error, &self.properties))
    }

    pub(crate) fn to_json(&self, data: &[u8]) -> Result<String, Error> {
        let text = self.validate(data)?;
        if self.validator.is_none() {
            serde_json::from_str::<IgnoredAny>(text).map_err(Error::malformed)?;
        }
        // Valid JSON has these characters only between tokens.
        Ok(text.replace(['\n', '\r', '\t'], ""))
    }

    fn validate<'a>(&self, data: &'a [u8]) -> Result<&'a str, Error> {
        let text = str::from_utf8(data).map_err(Error::malformed)?;
        if let Some(validator) = &self.validator {
            validator.validate(text, &self.properties)?;
        }
        Ok(text)
    }
}
