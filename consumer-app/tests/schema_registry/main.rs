//! Decoding through a schema registry: against a scripted one, and against Apicurio (`.ci/full schema-registry`).

mod apicurio;
mod client;
mod formats;
mod records;
mod support;
