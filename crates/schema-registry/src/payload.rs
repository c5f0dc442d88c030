//! Encoded data with its schema, and the dispatch to each format.

use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;

#[cfg(feature = "avro")]
use crate::avro;
#[cfg(feature = "json-schema")]
use crate::json;
use crate::{Error, SchemaId};
#[cfg(feature = "protobuf")]
use crate::{prost, protobuf};

/// A schema language.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum Format {
    /// Apache Avro, the registry's default.
    #[default]
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
    /// A language that this crate cannot decode.
    #[serde(other)]
    Other,
}

pub(crate) enum Schema {
    #[cfg(feature = "avro")]
    Avro(avro::Writer),
    #[cfg(feature = "protobuf")]
    Protobuf(protobuf::Schema),
    #[cfg(feature = "json-schema")]
    Json(Box<json::Schema>),
    Unsupported(Format),
}

impl Schema {
    /// `references` holds names and texts, each after its own references. A JSON Schema that is
    /// compiled here does not validate.
    pub(crate) fn compile(
        format: Format,
        text: &str,
        references: &[(&str, &str)],
        max_payload_bytes: usize,
    ) -> Result<Self, Error> {
        Ok(match (format, text, references, max_payload_bytes) {
            #[cfg(feature = "avro")]
            (Format::Avro, ..) => Self::Avro(avro::Writer::compile(text, references)?),
            #[cfg(feature = "protobuf")]
            (Format::Protobuf, ..) => Self::Protobuf(protobuf::Schema::compile(
                text,
                references,
                max_payload_bytes,
            )?),
            #[cfg(feature = "json-schema")]
            (Format::Json, ..) => Self::Json(Box::new(json::Schema::unvalidated(text))),
            _ => Self::Unsupported(format),
        })
    }
}

/// A key or value whose schema has been looked up. Its methods do no I/O.
pub struct Payload<'a> {
    id: SchemaId,
    schema: Arc<Schema>,
    data: &'a [u8],
    /// Starts with the indexes that select the message type.
    #[cfg(feature = "protobuf")]
    path: &'a [u8],
}

impl<'a> Payload<'a> {
    /// `unframed` is the data if the id came from a header.
    pub(crate) fn new(
        id: SchemaId,
        schema: Arc<Schema>,
        after_id: &'a [u8],
        unframed: Option<&'a [u8]>,
    ) -> Result<Self, Error> {
        let rest = match &*schema {
            #[cfg(feature = "protobuf")]
            Schema::Protobuf(schema) => schema.split_type(after_id)?.1,
            // Only the Protobuf decoder can find the start of the data.
            Schema::Unsupported(format @ Format::Protobuf) => return Err(unsupported(*format)),
            _ => after_id,
        };
        Ok(Self {
            id,
            schema,
            data: unframed.unwrap_or(rest),
            #[cfg(feature = "protobuf")]
            path: after_id,
        })
    }

    /// The id of the writer's schema.
    pub const fn schema_id(&self) -> SchemaId {
        self.id
    }

    /// The language of the writer's schema.
    pub fn format(&self) -> Format {
        match &*self.schema {
            #[cfg(feature = "avro")]
            Schema::Avro(_) => Format::Avro,
            #[cfg(feature = "protobuf")]
            Schema::Protobuf(_) => Format::Protobuf,
            #[cfg(feature = "json-schema")]
            Schema::Json(_) => Format::Json,
            Schema::Unsupported(format) => *format,
        }
    }

    /// The full name of the Avro type or Protobuf message, or the JSON Schema's title. It tells
    /// apart the event types of a topic. For an Avro union, it is the name of the record's branch.
    pub fn type_name(&self) -> Option<String> {
        match &*self.schema {
            #[cfg(feature = "avro")]
            Schema::Avro(schema) => schema.name(self.data),
            #[cfg(feature = "protobuf")]
            Schema::Protobuf(schema) => {
                Some(schema.split_type(self.path).ok()?.0.full_name().to_owned())
            }
            #[cfg(feature = "json-schema")]
            Schema::Json(schema) => schema.title.clone(),
            Schema::Unsupported(_) => None,
        }
    }

    /// The encoded data without the framing, not validated.
    pub const fn data(&self) -> &'a [u8] {
        self.data
    }

    /// Decodes any format into a serde type, matching fields by their names in the schema. Fields
    /// that `T` lacks are skipped. An error names the field, such as `lines[2].quantity`, or
    /// `/lines/1/count` for JSON, where a map's key appears as `*`.
    ///
    /// # Buffered types
    /// Serde buffers the content of `#[serde(flatten)]` fields and of untagged or internally tagged
    /// enums. From Protobuf, those receive the values that a `serde_json::Value` would. From Avro,
    /// a `Value` in there receives a union's value without the branch's name, a float widened to a
    /// double (`123.44999694824219`), and `null` for NaN and infinity.
    ///
    /// # Required proto2 fields
    /// If `T` requires an unset proto2 field that declares no default, the record is decoded again.
    /// That happens once per field, schema and type; only a field that `T` knows by a serde alias
    /// costs passes in every record. A record gets at most 256 passes. An `Option` or
    /// `#[serde(default)]` avoids them.
    ///
    /// # Errors
    /// The data does not match its schema or `T`, or the format's feature is off.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.in_context(match &*self.schema {
            #[cfg(feature = "avro")]
            Schema::Avro(schema) => schema.deserialize(self.data),
            #[cfg(feature = "protobuf")]
            Schema::Protobuf(schema) => schema.deserialize(self.path, self.data),
            #[cfg(feature = "json-schema")]
            Schema::Json(schema) => schema.deserialize(self.data),
            Schema::Unsupported(format) => Err(unsupported(*format)),
        })
    }

    /// Decodes any format into one line of JSON.
    ///
    /// # Errors
    /// The data does not match its schema, or the format's feature is off.
    pub fn to_json(&self) -> Result<String, Error> {
        self.in_context(match &*self.schema {
            #[cfg(feature = "avro")]
            Schema::Avro(schema) => schema.to_json(self.data),
            #[cfg(feature = "protobuf")]
            Schema::Protobuf(schema) => schema.to_json(self.path, self.data),
            #[cfg(feature = "json-schema")]
            Schema::Json(schema) => schema.to_json(self.data),
            Schema::Unsupported(format) => Err(unsupported(*format)),
        })
    }

    /// Decodes Avro through a reader schema, which supplies defaults, aliases and promotions.
    ///
    /// # Errors
    /// The data is not Avro, or does not match its schema, `reader` or `T`.
    #[cfg(feature = "avro")]
    pub fn avro<T: DeserializeOwned>(&self, reader: &avro::Schema) -> Result<T, Error> {
        self.in_context(match &*self.schema {
            Schema::Avro(schema) => schema.resolve(self.data, reader),
            _ => Err(Error::malformed(format_args!(
                "expected Avro, found {:?}",
                self.format()
            ))),
        })
    }

    /// Decodes Protobuf into a prost type. The names must match, because Protobuf would read many
    /// other messages without an error. To skip that check, decode [`data`](Self::data) directly.
    ///
    /// # Errors
    /// The data is not a valid `M`.
    #[cfg(feature = "protobuf")]
    pub fn protobuf<M: prost::Name + Default>(&self) -> Result<M, Error> {
        self.in_context(match &*self.schema {
            Schema::Protobuf(schema) => schema.message(self.path, self.data),
            _ => Err(Error::malformed(format_args!(
                "expected Protobuf, found {:?}",
                self.format()
            ))),
        })
    }

    fn in_context<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        result.map_err(|error| error.context(self.id))
    }
}

fn unsupported(format: Format) -> Error {
    Error::unusable(match format {
        Format::Avro => "Avro requires the Cargo feature `avro`",
        Format::Protobuf => "Protobuf requires the Cargo feature `protobuf`",
        Format::Json => "JSON Schema requires the Cargo feature `json-schema`",
        Format::Other => "the schema type is not AVRO, PROTOBUF or JSON",
    })
}

impl fmt::Debug for Payload<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Payload")
            .field("id", &self.id)
            .field("format", &self.format())
            .finish_non_exhaustive()
    }
}
