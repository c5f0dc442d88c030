//! Treats arbitrary bytes as a JSON Schema on one line, followed by the data. The validator and the
//! decoders must neither panic nor contradict each other.

#![no_main]

#[expect(dead_code, reason = "the target `avro` uses `lookup`")]
#[path = "../../crates/schema-registry/tests/avro/registry.rs"]
mod registry;

use schema_registry::ErrorKind;
use serde::de::IgnoredAny;
use serde_json::Value;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let schema = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let payload = match registry::lookup_as("JSON", &schema, &[], parts.next().unwrap_or_default())
    {
        Ok(payload) => payload,
        Err(error) => return assert_eq!(error.kind(), ErrorKind::UnusableSchema),
    };
    payload.type_name();
    let (json, value) = (payload.to_json(), payload.deserialize::<Value>());
    if let Ok(json) = &json {
        serde_json::from_str::<IgnoredAny>(json).expect("valid JSON");
    }
    if let Ok(value) = value {
        assert_eq!(
            serde_json::from_str(&json.expect("valid data")).ok(),
            Some(value)
        );
    }
});
