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
mod subjects;
mod support;
mod writers;
