//! The writers, through the public API, the registry in memory and a scripted one.

mod avro;
#[path = "../support/fake_registry.rs"]
mod fake_registry;
mod in_memory;
mod json;
mod protobuf;
mod requests;
mod rules;
mod samples;

use schema_registry::Client;

fn in_memory() -> Client {
    Client::in_memory().build().unwrap()
}
