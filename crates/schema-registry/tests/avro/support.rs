//! Shorthands for schemas and encoded data.

use schema_registry::{Error, Payload, avro};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::registry::lookup;

pub(crate) fn payload<'a>(schema: &Value, data: &'a [u8]) -> Payload<'a> {
    lookup(&schema.to_string(), &[], data).unwrap()
}

pub(crate) fn resolve<T: DeserializeOwned>(
    writer: &Value,
    reader: &Value,
    data: &[u8],
) -> Result<T, Error> {
    payload(writer, data).avro(&avro::Schema::parse(&reader.to_string()).unwrap())
}

pub(crate) fn record(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields = fields
        .iter()
        .map(|(name, of)| json!({"name": name, "type": of}));
    json!({"type": "record", "name": name, "fields": Vec::from_iter(fields)})
}

pub(crate) fn array(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

pub(crate) fn map(values: Value) -> Value {
    json!({"type": "map", "values": values})
}

pub(crate) fn decimal(scale: u32) -> Value {
    json!({"type": "bytes", "logicalType": "decimal", "precision": 2000, "scale": scale})
}

pub(crate) fn long(number: i64) -> Vec<u8> {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

pub(crate) fn prefixed(bytes: &[u8]) -> Vec<u8> {
    [&long(bytes.len() as i64), bytes].concat()
}

#[track_caller]
pub(crate) fn assert_fails<T>(result: Result<T, Error>, part: &str) {
    let error = result.map(drop).expect_err(part).to_string();
    assert!(error.contains(part), "expected {part:?} in: {error}");
}
