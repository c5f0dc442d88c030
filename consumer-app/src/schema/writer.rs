//! The registry client's writer, with errors that the processor can classify.

use std::fmt;

use bytes::Bytes;

use super::EncodeError;

/// Encodes keys or values of type `T` with one registered schema. Create it at the start, with
/// [`SchemaRegistry::writer`](super::SchemaRegistry::writer). It is `Send` and `Sync`, and cloning
/// it is cheap.
///
/// [`crate::guide::schemas`] has an example, and the Rust types for each format.
pub struct Writer<T: ?Sized>(schema_registry::Writer<T>);

impl<T: ?Sized> Writer<T> {
    /// Returns a key or value in Confluent's wire format. It does not contact the registry.
    ///
    /// # Errors
    /// `value` does not match the schema.
    pub fn encode(&self, value: &T) -> Result<Bytes, EncodeError> {
        self.0.encode(value).map_err(EncodeError::new)
    }
}

impl<T: ?Sized> Clone for Writer<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: ?Sized> fmt::Debug for Writer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The settings of a [`Writer`]. Finish it with the method of the schema's format:
///
/// | method | feature |
/// |---|---|
/// | `avro` | `avro-writer` |
/// | `protobuf` | `protobuf` |
/// | `json` | `json-schema` |
///
/// # Errors
/// Each of those methods fails with the subject and the registry's reason:
///
/// | [`ErrorKind`](super::ErrorKind) | cause |
/// |---|---|
/// | `UnknownSchema` | the subject does not have the schema |
/// | `UnusableSchema` | the schema is invalid or incompatible, or lacks a reference; or the subject has a rule that a writer must run |
/// | `Unavailable` | the registry rejects the credentials, or still fails after three retries |
/// | `Config` | a subject's name is invalid, a reference's version is below 1, or a key such as `use.latest.version` selects another schema |
#[derive(Debug)]
#[must_use]
pub struct WriterBuilder(pub(super) schema_registry::WriterBuilder);

impl WriterBuilder {
    /// Registers the schema if the subject lacks it. By default the schema is only looked up, since
    /// a production registry usually denies writes.
    pub fn register(self) -> Self {
        Self(self.0.register())
    }

    /// Adds a registered schema that this one refers to. `name` is the Avro type's full name, the
    /// Protobuf import's path, or the JSON Schema's `$ref`.
    pub fn reference(self, name: &str, subject: &str, version: i32) -> Self {
        Self(self.0.reference(name, subject, version))
    }

    /// Creates a writer for an Avro schema.
    ///
    /// Requires the feature `avro-writer`.
    ///
    /// # Errors
    /// See [`WriterBuilder`].
    #[cfg(feature = "avro-writer")]
    pub async fn avro<T>(self, schema: &str) -> Result<Writer<T>, super::Error>
    where
        T: serde::Serialize + ?Sized,
    {
        self.0.avro(schema).await.map(Writer)
    }

    /// Creates a writer for the message of a `.proto` file that has the full name of `M`. The
    /// fields of `M` are not compared with the file, so generate `M` from it.
    ///
    /// Requires the feature `protobuf`.
    ///
    /// # Errors
    /// See [`WriterBuilder`].
    #[cfg(feature = "protobuf")]
    pub async fn protobuf<M>(self, schema: &str) -> Result<Writer<M>, super::Error>
    where
        M: super::prost::Name,
    {
        self.0.protobuf(schema).await.map(Writer)
    }

    /// Creates a writer for a JSON Schema.
    ///
    /// Requires the feature `json-schema`.
    ///
    /// # Errors
    /// See [`WriterBuilder`].
    #[cfg(feature = "json-schema")]
    pub async fn json<T>(self, schema: &str) -> Result<Writer<T>, super::Error>
    where
        T: serde::Serialize + ?Sized,
    {
        self.0.json(schema).await.map(Writer)
    }
}
