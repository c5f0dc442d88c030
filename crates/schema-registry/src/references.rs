//! Collects the schemas that a schema refers to, directly and indirectly.

use std::collections::HashSet;
use std::sync::Arc;

use crate::cache::Cache;
use crate::http::{Api, Document, MAX_SCHEMA_BYTES, Reference};
use crate::{Error, Format};

/// The limit for a schema's direct and indirect references.
const MAX_REFERENCES: usize = 256;

/// A reference, and the schema that it selects.
pub(crate) type Resolved = (Reference, Arc<Document>);

/// The name and the text of each reference.
pub(crate) fn texts(references: &[Resolved]) -> Vec<(&str, &str)> {
    references
        .iter()
        .map(|(reference, document)| (reference.name.as_str(), document.schema.as_str()))
        .collect()
}

/// Returns every schema that `root` refers to, each after its own references. `cache` is keyed by
/// subject and version.
pub(crate) async fn resolve(
    api: &Api,
    cache: &Cache<(String, i32), Document>,
    root: &Document,
) -> Result<Vec<Resolved>, Error> {
    // Avro and Protobuf have one namespace, so the first schema of a name wins, as in Java. Each
    // JSON Schema has its own names.
    let is_json = root.schema_type == Some(Format::Json);
    let identity = |reference: &Reference| {
        let source = is_json.then(|| (reference.subject.clone(), reference.version));
        (reference.name.clone(), source)
    };
    let mut ordered = Vec::new();
    let mut seen = HashSet::new();
    let mut size = root.schema.len();
    let mut path: Vec<Resolved> = Vec::new();
    loop {
        let parent = path.last().map_or(root, |(_, document)| document);
        let next = parent
            .references()
            .iter()
            .find(|next| !seen.contains(&identity(next)));
        let Some(next) = next.cloned() else {
            match path.pop() {
                Some(finished) => ordered.push(finished),
                None => return Ok(ordered),
            }
            continue;
        };
        let key = (next.subject.clone(), next.version);
        let document = cache.get(key, api.reference(&next)).await?;
        seen.insert(identity(&next));
        size += document.schema.len();
        if seen.len() > MAX_REFERENCES || size > MAX_SCHEMA_BYTES {
            return Err(Error::unusable(format_args!(
                "exceeds {MAX_REFERENCES} references or {MAX_SCHEMA_BYTES} bytes"
            )));
        }
        path.push((next, document));
    }
}
