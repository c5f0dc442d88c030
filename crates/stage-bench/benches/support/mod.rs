//! Pairs a record with its schema, for the benchmarks of the schema decoders.

#[path = "../../../schema-registry/tests/support/fake_registry.rs"]
mod fake_registry;
pub(crate) mod order;

use std::time::Duration;

use schema_registry::{Client, Payload};

/// Looks up the schema of `framed` in a loopback registry that has `schema` with the id 1. The
/// registry's threads have ended on return, so they cannot affect a measurement. JSON validation is
/// off.
pub(crate) fn payload<'a>(format: &str, schema: &str, framed: &'a [u8]) -> Payload<'a> {
    let registry = fake_registry::Registry::empty();
    registry.add(1, format, schema, &[]);
    // Programs run slowly under callgrind.
    let client = Client::builder(&registry.url).timeout(Duration::from_secs(120));
    let client = client.validate_json(false).build().expect("a client");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let payload = runtime.block_on(client.payload(framed, None));
    // The runtime owns the connection.
    drop(runtime);
    registry.stop();
    payload.expect("a usable schema")
}
