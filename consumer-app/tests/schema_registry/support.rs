//! A scripted registry on loopback.

use std::collections::HashMap;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use consumer_app::ConsumerConfig;
use consumer_app::schema::{Client, Error, SchemaRegistry, prost};
use serde_json::{Value, json};
use test_broker::TestBroker;
use tokio::net::TcpListener;

/// Schema 1, `{"id": 7}`.
pub(crate) const SEVEN: &[u8] = b"\0\0\0\0\x01\x0e";
pub(crate) const ID_ONLY: &str =
    r#"{"type":"record","name":"R","fields":[{"name":"id","type":"long"}]}"#;

#[derive(Clone)]
pub(crate) struct Registry {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(crate) struct State {
    /// Responses by path and query, or by path alone.
    pub(crate) routes: HashMap<String, Value>,
    pub(crate) requests: Vec<HeaderMap>,
    pub(crate) uris: Vec<String>,
    /// Responses that replace the next ones.
    pub(crate) failures: Vec<(u16, &'static str)>,
}

impl Registry {
    /// Starts with [`ID_ONLY`] as schema 1.
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let registry = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            state: Arc::default(),
        };
        let served = registry.clone();
        let router = Router::new()
            .fallback(move |uri, headers| std::future::ready(served.respond(&uri, headers)));
        tokio::spawn(axum::serve(listener, router).into_future());
        registry.add(1, "AVRO", ID_ONLY, &[]);
        registry
    }

    fn respond(&self, uri: &Uri, headers: HeaderMap) -> (StatusCode, String) {
        let mut state = self.state();
        state.requests.push(headers);
        state.uris.push(uri.to_string());
        let failure = state.failures.pop();
        let exact = state.routes.get(&uri.to_string());
        match (failure, exact.or_else(|| state.routes.get(uri.path()))) {
            (Some((status, body)), _) => (status.try_into().unwrap(), body.to_owned()),
            (None, Some(body)) => (StatusCode::OK, body.to_string()),
            (None, None) => (StatusCode::NOT_FOUND, r#"{"error_code":40403}"#.to_owned()),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Serves a schema by id, as a reference, and under the GUID with the id's numeric value.
    pub(crate) fn add(&self, id: u32, format: &str, schema: &str, references: &[(&str, u32)]) {
        let references = references
            .iter()
            .map(|(name, id)| json!({"name": name, "subject": "a/b", "version": id}));
        let body = json!({"schemaType": format, "schema": schema, "references": Vec::from_iter(references)});
        let guid = uuid::Uuid::from_u128(id.into());
        for path in [
            format!("/schemas/ids/{id}"),
            format!("/schemas/guids/{guid}"),
            format!("/subjects/a%2Fb/versions/{id}"),
        ] {
            self.state().routes.insert(path, body.clone());
        }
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
