//! JSON Schema: the data is JSON text, which is validated against the writer's schema.

use jsonschema::{Draft, Retrieve, Uri, Validator};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Error;

pub(crate) struct Schema {
    validator: Validator,
    pub(crate) title: Option<String>,
}

impl Schema {
    pub(crate) fn compile(text: &str, references: &[(&str, &str)]) -> Result<Self, Error> {
        let root: Value = serde_json::from_str(text).map_err(Error::unusable)?;
        let references = references
            .iter()
            .map(|&(name, text)| (name.to_owned(), text.to_owned()));
        // Producers do not all enforce `format`, so it must not reject their records.
        let mut options = jsonschema::options()
            .should_validate_formats(false)
            .with_retriever(References(references.collect()));
        if root.get("$schema").is_none() {
            // Confluent's default.
            options = options.with_draft(Draft::Draft7);
        }
        Ok(Self {
            validator: options.build(&root).map_err(Error::unusable)?,
            title: root["title"].as_str().map(str::to_owned),
        })
    }

    /// Parses the text again, so that `T` sees numbers that a `Value` would round.
    pub(crate) fn deserialize<T: DeserializeOwned>(&self, data: &[u8]) -> Result<T, Error> {
        serde_json::from_str(self.validate(data)?).map_err(Error::mismatch::<T>)
    }

    pub(crate) fn to_json(&self, data: &[u8]) -> Result<String, Error> {
        // Valid JSON has these characters only between tokens.
        Ok(self.validate(data)?.replace(['\n', '\r', '\t'], ""))
    }

    fn validate<'a>(&self, data: &'a [u8]) -> Result<&'a str, Error> {
        let text = str::from_utf8(data).map_err(Error::malformed)?;
        let value: Value = serde_json::from_str(text).map_err(Error::malformed)?;
        match self.validator.validate(&value) {
            Ok(()) => Ok(text),
            Err(error) => Err(Error::malformed(format_args!(
                "at {:?}: {}",
                error.instance_path().as_str(),
                error.masked()
            ))),
        }
    }
}

/// Names and texts from the registry. A `$ref` is never fetched from its URL or from a file.
struct References(Vec<(String, String)>);

impl Retrieve for References {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        // The URI is a name that has been resolved against the referring schema's base.
        let matches = self.0.iter().filter_map(|(name, text)| {
            let name = name.split('#').next()?.trim_start_matches(['.', '/']);
            let base = uri.as_str().strip_suffix(name)?;
            (base.is_empty() || base.ends_with('/')).then_some((base.len(), text))
        });
        let (_, text) = matches
            .min()
            .ok_or("not among the schema's registered references")?;
        Ok(serde_json::from_str(text)?)
    }
}
