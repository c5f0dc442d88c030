//! The Avro decoder, through the public API and a loopback registry.

#[cfg(feature = "test-apache-avro")]
mod apache;
mod datum;
mod generate;
mod java;
mod limits;
mod readers;
mod registry;
mod support;
mod types;
mod writers;
