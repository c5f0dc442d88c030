//! The scripted registry, sample records, and the command line.

#[path = "../../../crates/schema-registry/tests/support/fake_registry.rs"]
mod fake_registry;

use std::process::{Command, Output};
use std::time::Duration;

use consumer_app::ConsumerConfig;
use consumer_app::schema::{Client, Error, SchemaRegistry, prost};
use test_broker::TestBroker;

pub(crate) use self::fake_registry::Registry;

/// Schema 1, `{"id": 7}`.
pub(crate) const SEVEN: &[u8] = b"\0\0\0\0\x01\x0e";
pub(crate) const ID_ONLY: &str =
    r#"{"type":"record","name":"R","fields":[{"name":"id","type":"long"}]}"#;

impl Registry {
    /// Starts with [`ID_ONLY`] as schema 1.
    pub(crate) fn start() -> Self {
        let registry = Self::empty();
        registry.add(1, "AVRO", ID_ONLY, &[]);
        registry
    }

    pub(crate) fn client(&self) -> Client {
        // Long enough that a busy machine is not an outage.
        Client::builder(&self.url)
            .timeout(Duration::from_secs(120))
            .build()
            .unwrap()
    }
}

pub(crate) fn configured(properties: &str) -> Client {
    let config = ConsumerConfig::from_properties(properties).unwrap();
    assert!(!format!("{config:?}").contains("secret"), "{config:?}");
    SchemaRegistry::builder(&config).unwrap().build().unwrap()
}

pub(crate) fn framed(id: u32, data: &[u8]) -> Vec<u8> {
    [&[0], id.to_be_bytes().as_slice(), data].concat()
}

pub(crate) fn with_guid(id: u128, rest: &[u8]) -> Vec<u8> {
    [&[1], id.to_be_bytes().as_slice(), rest].concat()
}

pub(crate) async fn to_json(client: &Client, bytes: &[u8]) -> Result<String, Error> {
    client.payload(bytes, None).await?.to_json()
}

/// Runs a program while the test's servers keep running.
pub(crate) async fn output(mut command: Command) -> Output {
    tokio::task::spawn_blocking(move || command.output().unwrap())
        .await
        .unwrap()
}

pub(crate) async fn consume(broker: &TestBroker, url: &str, options: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_consumer-app"));
    command
        .args(["consume", "-b", &broker.bootstrap_servers(), "-r", url])
        .args(options.split(' '));
    output(command).await
}

#[derive(PartialEq, prost::Message, serde::Deserialize)]
#[prost(prost_path = "prost")]
pub(crate) struct Refund {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
}

impl prost::Name for Refund {
    const NAME: &str = "Refund";
    const PACKAGE: &str = "pay";
}
