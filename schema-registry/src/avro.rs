//! Avro schemas, and the decoder's process-wide limits.

mod datum;
mod resolve;

use std::fmt;
use std::sync::Arc;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, ResolvedSchema};
pub use apache_avro::util::{max_allocation_bytes, max_decode_recursion_depth};
use apache_avro::{Schema as Type, types::Value};
use serde::de::DeserializeOwned;

use self::datum::Datum;
use self::resolve::Resolver;
use crate::Error;

/// A parsed Avro schema, for use as a reader schema. Cloning it is cheap.
#[derive(Clone)]
pub struct Schema(Arc<Parsed>);

self_cell::self_cell!(
    struct Parsed {
        owner: Types,
        #[covariant]
        dependent: Linked,
    }
);

struct Types {
    root: Type,
    references: Vec<Type>,
}

struct Linked<'a> {
    names: NamesRef<'a>,
    decoder: GenericDatumReader<'a>,
}

impl Schema {
    /// Parses a self-contained schema.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::with_references(text, [])
    }

    /// Parses a schema that uses named types from `references`. Each reference may use those before it.
    ///
    /// # Errors
    /// A schema is invalid, or a name is undefined.
    pub fn with_references<'a>(
        text: &'a str,
        references: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, Error> {
        // A schema may repeat the definitions of its references.
        let types = match Type::parse_str(text) {
            Ok(root) => Types {
                root,
                references: Vec::new(),
            },
            Err(_) => parse_in_order(references.into_iter().chain([text]))?,
        };
        let parsed = Parsed::try_new(types, |types| {
            let resolved = ResolvedSchema::new_with_schemata(
                types.references.iter().chain([&types.root]).collect(),
            )?;
            let names = resolved.get_names().clone();
            let decoder = GenericDatumReader::builder(&types.root)
                .resolved_writer_schemata(resolved)
                .build();
            decoder.map(|decoder| Linked { names, decoder })
        });
        Ok(Self(Arc::new(parsed.map_err(Error::unusable)?)))
    }

    pub(crate) fn name(&self) -> Option<String> {
        Some(self.root().name()?.fullname(None))
    }

    pub(crate) fn deserialize<T: DeserializeOwned>(
        &self,
        data: &[u8],
        reader: &Self,
    ) -> Result<T, Error> {
        T::deserialize(self.read(data, reader)?).map_err(Error::mismatch::<T>)
    }

    pub(crate) fn to_json(&self, data: &[u8]) -> Result<String, Error> {
        serde_json::to_string(&self.read(data, self)?).map_err(Error::malformed)
    }

    fn read<'a>(&'a self, mut data: &[u8], reader: &'a Self) -> Result<Datum<'a>, Error> {
        let value = match self.root() {
            // Confluent's serializers omit the length of top-level bytes.
            Type::Bytes => Value::Bytes(std::mem::take(&mut data).to_vec()),
            _ => self
                .0
                .borrow_dependent()
                .decoder
                .read_value(&mut data)
                .map_err(Error::malformed)?,
        };
        if !data.is_empty() {
            return Err(Error::malformed(format_args!(
                "{} bytes follow the datum",
                data.len()
            )));
        }
        Resolver {
            writer: self,
            reader,
        }
        .resolve(value, self.root(), reader.root())
    }

    fn root(&self) -> &Type {
        &self.0.borrow_owner().root
    }

    /// Replaces a name with its definition.
    fn definition<'a>(&'a self, of: &'a Type) -> &'a Type {
        match of {
            Type::Ref { name } => self.0.borrow_dependent().names.get(name).unwrap_or(&of),
            _ => of,
        }
    }
}

/// Parses the texts as the fields of one record. `parse_str_with_list` works in random order, and then misses types that are
/// nested in another reference.
fn parse_in_order<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Types, Error> {
    let (mut seen, mut fields) = (Vec::new(), Vec::new());
    for text in texts {
        // One schema can be referenced under the name of each type in it.
        if !seen.contains(&text) {
            seen.push(text);
            let schema: serde_json::Value = serde_json::from_str(text).map_err(Error::unusable)?;
            fields.push(serde_json::json!({"name": format!("f{}", fields.len()), "type": schema}));
        }
    }
    let wrapper = serde_json::json!({"type": "record", "name": "__References", "fields": fields});
    if let Type::Record(mut record) =
        Type::parse_str(&wrapper.to_string()).map_err(Error::unusable)?
        && let Some(last) = record.fields.pop()
    {
        let references = record
            .fields
            .into_iter()
            .map(|field| field.schema)
            .collect();
        return Ok(Types {
            root: last.schema,
            references,
        });
    }
    Err(Error::unusable("the schema is empty"))
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root().fmt(f)
    }
}
