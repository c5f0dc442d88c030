//! Decodes and encodes Avro, Protobuf and JSON Schema records through a schema registry. Requires
//! the feature `schema-registry`.
//!
//! Each of the features `avro`, `protobuf` and `json-schema` enables this module and adds that
//! format. A [`Writer`] of Avro also needs `avro-writer`. [`crate::guide::schemas`] has the settings
//! and the type mappings.
//!
//! ```
//! # use consumer_app::{Records, schema::{DecodeError, SchemaRegistry}};
//! #[derive(serde::Deserialize)]
//! struct Payment {
//!     id: i64,
//! }
//!
//! async fn print(registry: &SchemaRegistry, records: &Records) -> Result<(), DecodeError> {
//!     for record in records {
//!         if let Some(Payment { id }) = registry.value(&record).await? {
//!             println!("{id}");
//!         }
//!     }
//!     Ok(())
//! }
//! ```
//!
//! # Memory
//!
//! The decoders never allocate memory just because a length field in the data asks for it. For a
//! record of *n* bytes these limits apply, and a record that exceeds one is `Malformed`:
//!
//! | | Avro | Protobuf | JSON Schema |
//! |---|---|---|---|
//! | the decoder's own memory: buffers, the text of `to_json`, and names, symbols and defaults from the schema | 32 MiB + 8 *n*, and at most 8 MiB + 64 *n* | 32 MiB + 8 *n* | 32 MiB + 12 *n* for validation |
//! | the number of values, since some take no bytes in the record | all fields, items and entries: 16,384 + 4 *n*, without a reader's defaults | unset fields that a map or `Value` receives: 16,384 + 16 *n* | no limit is needed, because every value takes bytes |
//! | the lists and maps of your type, estimated from the sizes of their items | 128 MiB, including the first row | 128 MiB | no limit, as with `serde_json` |
//! | to raise the limits | `avro::max_allocation_bytes` replaces all three | the 128 MiB become 16 times `max_payload_bytes` if that is larger | `json.fail.invalid.schema=false` turns validation off |
//!
//! A struct takes its `size_of`, and a `Vec` up to twice that per item. A `serde_json::Value` takes
//! 32 bytes for a number or for one byte of Avro `bytes`, and up to 700 for an object of one
//! member. The estimate omits what your type puts in a `Box`, and does not apply to prost types.
//!
//! A JSON Schema's validation error names the offending field only if the record has at most
//! 131,072 tokens (scalars, keys and brackets), or 16,384 if the schema has `anyOf` or `oneOf`.
//! Explaining those two takes memory for each branch, so a schema with many branches can exceed the
//! limit of validation.

mod error;
mod writer;

use std::sync::atomic::{AtomicU32, Ordering};

use consumer_config::internal;
/// A subject of the schema registry. A diagnosis names the object of a finding with a
/// [`check::Subject`](crate::check::Subject) instead.
///
pub use schema_registry::Subject;
/// A source of tokens for the schema registry. The brokers take a
/// [`sasl::TokenSource`](crate::sasl::TokenSource) instead.
///
pub use schema_registry::TokenSource;
/// Requires the feature `avro`.
#[cfg(feature = "avro")]
pub use schema_registry::avro;
/// Requires the feature `protobuf`.
#[cfg(feature = "protobuf")]
pub use schema_registry::prost;
pub use schema_registry::{
    Client, ClientBuilder, Error, ErrorKind, Format, Payload, SchemaId, TokenFuture,
};
use schema_registry::{KEY_HEADER, VALUE_HEADER};
use serde::de::DeserializeOwned;

pub use self::error::{DecodeError, EncodeError};
pub use self::writer::{Writer, WriterBuilder};
use crate::config::{ConfigError, ConsumerConfig};
use crate::processor::Delivery;
use crate::{Field, Headers, Message, Record, TopicPartition};

/// Decodes the keys and values of a [`Record`] or a [`Delivery`]; `None` is a null. It also
/// creates each [`Writer`]. Clones share the schema cache.
#[derive(Debug, Clone)]
pub struct SchemaRegistry(Client);

impl From<Client> for SchemaRegistry {
    fn from(client: Client) -> Self {
        Self(client)
    }
}

impl SchemaRegistry {
    /// Uses `schema.registry.url` and the related keys. Does not contact the registry.
    ///
    /// # Errors
    /// The URL is missing, or a registry setting is invalid.
    pub fn from_config(config: &ConsumerConfig) -> Result<Self, ConfigError> {
        internal::build_registry(Self::builder(config)?).map(Self)
    }

    /// Like [`from_config`](Self::from_config), for changing the limits. Convert the built
    /// [`Client`] with `into`.
    ///
    /// # Errors
    /// As [`from_config`](Self::from_config).
    pub fn builder(config: &ConsumerConfig) -> Result<ClientBuilder, ConfigError> {
        internal::registry_builder(config)
    }

    /// Starts a writer for one schema of `subject`. By convention, the subjects of a topic are
    /// `TOPIC-key` and `TOPIC-value`.
    pub fn writer(&self, subject: &str) -> WriterBuilder {
        WriterBuilder(self.0.writer(subject))
    }

    /// Decodes the key, in any enabled format, into a serde type.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub async fn key<T: DeserializeOwned>(
        &self,
        record: &impl Decodable,
    ) -> Result<Option<T>, DecodeError> {
        self.decode(record, Field::Key, |payload| payload.deserialize())
            .await
    }

    /// Decodes the value, in any enabled format, into a serde type.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub async fn value<T: DeserializeOwned>(
        &self,
        record: &impl Decodable,
    ) -> Result<Option<T>, DecodeError> {
        self.decode(record, Field::Value, |payload| payload.deserialize())
            .await
    }

    /// Decodes an Avro value through a reader schema.
    ///
    /// Requires the feature `avro`.
    ///
    /// # Errors
    /// See [`DecodeError`].
    #[cfg(feature = "avro")]
    pub async fn value_avro<T: DeserializeOwned>(
        &self,
        record: &impl Decodable,
        reader: &avro::Schema,
    ) -> Result<Option<T>, DecodeError> {
        self.decode(record, Field::Value, |payload| payload.avro(reader))
            .await
    }

    /// Decodes a Protobuf value into a prost type, whose name must match the writer's.
    ///
    /// Requires the feature `protobuf`.
    ///
    /// # Errors
    /// See [`DecodeError`].
    #[cfg(feature = "protobuf")]
    pub async fn value_protobuf<M: prost::Name + Default>(
        &self,
        record: &impl Decodable,
    ) -> Result<Option<M>, DecodeError> {
        self.decode(record, Field::Value, |payload| payload.protobuf())
            .await
    }

    /// Looks up a field's schema and applies `decoder`, which can choose a type by
    /// [`Payload::type_name`]. Cancel-safe.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub async fn decode<T>(
        &self,
        record: &impl Decodable,
        field: Field,
        decoder: impl FnOnce(Payload<'_>) -> Result<T, Error>,
    ) -> Result<Option<T>, DecodeError> {
        let parts = record.parts();
        let topic = parts.partition.topic();
        let (bytes, name, subject) = match field {
            Field::Key => (parts.key, KEY_HEADER, Subject::KeyOf(topic)),
            Field::Value => (parts.value, VALUE_HEADER, Subject::ValueOf(topic)),
        };
        let Some(bytes) = bytes else {
            return Ok(None);
        };
        let header = parts
            .headers
            .iter()
            .filter(|header| header.key() == name.as_bytes())
            .last();
        let _lookup = parts.lookups.map(Lookup::begin);
        let payload = self
            .0
            .payload_of(subject, bytes, header.and_then(|header| header.value()))
            .await;
        payload
            .and_then(decoder)
            .map(Some)
            .map_err(|error| DecodeError::new(parts.partition, parts.offset, field, error))
    }
}

/// While it exists, the processor treats a handler timeout as a registry outage.
struct Lookup<'a>(&'a AtomicU32);

impl<'a> Lookup<'a> {
    fn begin(count: &'a AtomicU32) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Lookup<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A [`Record`], a [`Message`] or a [`Delivery`].
pub trait Decodable {
    #[doc(hidden)]
    fn parts(&self) -> Parts<'_>;
}

#[doc(hidden)]
pub struct Parts<'a> {
    partition: &'a TopicPartition,
    offset: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Headers<'a>,
    lookups: Option<&'a AtomicU32>,
}

macro_rules! decodable {
    ($record:ty, $lookups:expr) => {
        impl Decodable for $record {
            fn parts(&self) -> Parts<'_> {
                Parts {
                    partition: self.topic_partition(),
                    offset: self.offset(),
                    key: self.key(),
                    value: self.value(),
                    headers: self.headers(),
                    lookups: Some(self).and_then($lookups),
                }
            }
        }
    };
}

decodable!(Record<'_>, |_| None);
decodable!(Message, |_| None);
decodable!(Delivery, |record| Some(record.lookups()));

/// The guide's examples, as doctests.
#[cfg(all(doctest, feature = "avro-writer", feature = "protobuf"))]
#[doc = include_str!("../../docs/guide/schemas.md")]
struct Guide;
