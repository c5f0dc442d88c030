//! Decoding and encoding through a schema registry: against a scripted one, and against Apicurio
//! (`.ci/full schema-registry`).

mod apicurio;
#[cfg(unix)]
mod cases;
mod client;
mod connection;
mod formats;
mod records;
mod rotation;
#[path = "../../../crates/schema-registry/tests/writer/samples.rs"]
mod samples;
mod subjects;
mod support;
mod writers;
