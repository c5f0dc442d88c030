//! Treats arbitrary bytes as three lines: a writer's schema, a reader's, and the data. The parser
//! and the decoders must neither panic nor contradict each other.

#![no_main]

#[path = "../../crates/schema-registry/tests/avro/registry.rs"]
mod registry;

use libfuzzer_sys::fuzz_target;
use schema_registry::{Error, ErrorKind, avro};
use serde::de::IgnoredAny;
use serde_json::Value;

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(3, |byte| *byte == b'\n');
    let mut schema = || String::from_utf8_lossy(parts.next().unwrap_or_default());
    let (writer, reader) = (schema(), schema());
    let payload = match registry::lookup(&writer, &[], parts.next().unwrap_or_default()) {
        Ok(payload) => payload,
        Err(error) => return assert_eq!(error.kind(), ErrorKind::UnusableSchema),
    };
    payload.type_name();
    let (json, value) = (payload.to_json(), payload.deserialize::<Value>());
    let skipped = payload.deserialize::<IgnoredAny>();
    if let Ok(json) = &json {
        serde_json::from_str::<IgnoredAny>(json).expect("valid JSON");
        skipped.expect("valid data can be skipped");
    }
    // The two results take different amounts of memory.
    if !is_too_large(&json) && !is_too_large(&value) {
        assert_eq!(json.is_ok(), value.is_ok());
    }
    if let Ok(reader) = avro::Schema::parse(&reader)
        && let Err(error) = payload.avro::<Value>(&reader)
    {
        assert_eq!(error.kind(), ErrorKind::Malformed);
    }
});

fn is_too_large<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(error) if error.to_string().contains("max_allocation_bytes"))
}
