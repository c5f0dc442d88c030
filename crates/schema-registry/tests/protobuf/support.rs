//! Schemas in the fake registry, and an encoder for single fields.

#[path = "../support/fake_registry.rs"]
mod fake_registry;

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use schema_registry::prost::encoding::encode_varint;
use schema_registry::{Client, Error, ErrorKind, Payload};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use self::fake_registry::Registry;

static REGISTRY: LazyLock<Registry> = LazyLock::new(Registry::empty);
static NEXT_ID: AtomicU32 = AtomicU32::new(1);
/// More than the tests register. It bounds the memory of the fuzz target, which shares this file.
const MAX_SCHEMAS: u32 = 20_000;

thread_local! {
    static CLIENT: (Runtime, Client) = (
        Builder::new_current_thread().enable_all().build().unwrap(),
        // Long enough that a busy machine is not an outage.
        Client::builder(&REGISTRY.url).timeout(Duration::from_secs(120)).build().unwrap(),
    );
}

/// A registered schema.
#[derive(Clone, Copy)]
pub(crate) struct Schema(u32);

impl Schema {
    pub(crate) fn new(text: &str, references: &[(&str, Self)]) -> Self {
        let references = references.iter().map(|(name, schema)| (*name, schema.0));
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        REGISTRY.add(id, "PROTOBUF", text, &Vec::from_iter(references));
        REGISTRY.forget(id.saturating_sub(MAX_SCHEMAS));
        Self(id)
    }

    /// A proto3 file that imports the well-known types. Its first message is `A`, with this
    /// content.
    pub(crate) fn proto3(content: &str) -> Self {
        let text = format!(
            "syntax = 'proto3'; package p; {} message A {{ {content} }}",
            imports()
        );
        Self::new(&text, &[])
    }

    pub(crate) fn proto2(content: &str) -> Self {
        Self::new(&format!("package p; message A {{ {content} }}"), &[])
    }

    /// Passes a record to `decode`. `indexes` are the encoded message indexes.
    pub(crate) fn with<T>(
        self,
        indexes: &[u8],
        data: &[u8],
        decode: impl FnOnce(Payload<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let record = [&[0], self.0.to_be_bytes().as_slice(), indexes, data].concat();
        decode(CLIENT.with(|(runtime, client)| runtime.block_on(client.payload(&record, None)))?)
    }

    pub(crate) fn try_json(self, data: &[u8]) -> Result<String, Error> {
        self.with(&[0], data, |payload| payload.to_json())
    }

    #[track_caller]
    pub(crate) fn json(self, data: &[u8]) -> String {
        self.try_json(data).unwrap()
    }

    pub(crate) fn typed<T: DeserializeOwned>(self, data: &[u8]) -> Result<T, Error> {
        self.with(&[0], data, |payload| payload.deserialize())
    }

    #[track_caller]
    pub(crate) fn value(self, data: &[u8]) -> Value {
        self.typed(data).unwrap()
    }

    /// Checks what must hold for any schema and any data.
    pub(crate) fn assert_consistent(self, data: &[u8]) {
        let (json, value) = (self.try_json(data), self.typed::<Value>(data));
        for error in [json.as_ref().err(), value.as_ref().err()]
            .into_iter()
            .flatten()
        {
            assert!(
                matches!(
                    error.kind(),
                    ErrorKind::Malformed | ErrorKind::UnusableSchema
                ),
                "{error}"
            );
        }
        match json {
            Ok(json) => _ = serde_json::from_str::<IgnoredAny>(&json).expect("valid JSON"),
            // The two results take different amounts of memory.
            Err(error) => assert!(
                value.is_err() || error.to_string().contains("exceeds the limit"),
                "{error}"
            ),
        }
    }
}

pub(crate) fn imports() -> String {
    let names = [
        "any",
        "duration",
        "field_mask",
        "struct",
        "timestamp",
        "wrappers",
    ];
    names
        .map(|name| format!("import 'google/protobuf/{name}.proto';\n"))
        .concat()
}

pub(crate) fn varint(value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(value, &mut bytes);
    bytes
}

pub(crate) fn tagged(number: u32, wire: u32, value: &[u8]) -> Vec<u8> {
    [&varint(u64::from(number << 3 | wire)), value].concat()
}

pub(crate) fn int(number: u32, value: i64) -> Vec<u8> {
    tagged(number, 0, &varint(value as u64))
}

pub(crate) fn double(number: u32, value: f64) -> Vec<u8> {
    tagged(number, 1, &value.to_le_bytes())
}

pub(crate) fn bytes(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    tagged(
        number,
        2,
        &[&varint(content.len() as u64), content].concat(),
    )
}

pub(crate) fn group(number: u32, content: &[u8]) -> Vec<u8> {
    [tagged(number, 3, content), tagged(number, 4, &[])].concat()
}

pub(crate) fn any(type_name: &str, content: &[u8]) -> Vec<u8> {
    [bytes(1, format!("t/{type_name}")), bytes(2, content)].concat()
}
