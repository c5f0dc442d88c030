//! Treats arbitrary bytes as a schema on one line, followed by the data. The parser and the
//! decoders must neither panic nor contradict each other.

#![no_main]

#[expect(dead_code, reason = "the tests use the encoder")]
#[path = "../../crates/schema-registry/tests/protobuf/support.rs"]
mod support;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    support::Schema::new(&text, &[]).assert_consistent(parts.next().unwrap_or_default());
});
