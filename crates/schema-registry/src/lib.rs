//! Decodes and encodes keys and values in Confluent's wire format, with schemas from a
//! Confluent-compatible registry.
//!
//! Each format has a Cargo feature: `avro`, `protobuf` and `json-schema`. Encoding Avro also needs
//! `avro-writer`. This crate works on bytes; `consumer_app::schema` applies it to records.
//!
//! ```no_run
//! # async fn example(value: &[u8]) -> Result<(), schema_registry::Error> {
//! let client = schema_registry::Client::builder("http://localhost:8081").build()?;
//! let subject = schema_registry::Subject::ValueOf("orders");
//! println!("{}", client.payload_of(subject, value, None).await?.to_json()?);
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "avro")]
pub mod avro;
mod cache;
mod client;
mod credentials;
mod error;
mod http;
mod in_memory;
#[cfg(feature = "json-schema")]
mod json;
#[cfg(any(feature = "avro", feature = "protobuf"))]
mod memory;
mod payload;
#[cfg(feature = "protobuf")]
mod protobuf;
mod reason;
mod references;
mod rules;
mod subject;
mod transport;
mod wire;
#[cfg_attr(
    not(any(feature = "avro-writer", feature = "json-schema", feature = "protobuf")),
    expect(dead_code, reason = "only a format's method finishes a writer")
)]
mod writer;

pub use client::{Client, ClientBuilder};
#[doc(hidden)]
pub use credentials::{Renewed, RenewedFuture};
pub use credentials::{TokenFuture, TokenSource};
pub use error::{Error, ErrorKind};
pub use payload::{Format, Payload};
#[cfg(feature = "protobuf")]
pub use prost;
pub use subject::Subject;
pub use wire::{KEY_HEADER, SchemaId, VALUE_HEADER};
pub use writer::{Writer, WriterBuilder};
