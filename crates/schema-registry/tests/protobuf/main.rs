//! Protobuf decoding through the public API. Run it with the feature `protobuf` alone:
//! `json-schema` makes serde_json parse floats exactly, which would hide a detour through JSON
//! text.

#[cfg(feature = "test-prost-reflect")]
mod differential;
mod generate;
mod json;
mod limits;
mod python;
mod schemas;
mod support;
mod typed;
