//! What a writer sends to the registry, and how it treats each response.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use schema_registry::{Client, ClientBuilder, ErrorKind, TokenFuture, TokenSource};
use serde_json::{Value, json};

use crate::fake_registry::Registry;
use crate::samples::{Amount, MONEY_PROTO};

const LONG: &str = r#""long""#;

fn builder(urls: &str) -> ClientBuilder {
    // Long enough that a busy machine is not an outage.
    Client::builder(urls).timeout(Duration::from_secs(120))
}

fn client(registry: &Registry) -> Client {
    builder(&registry.url).build().unwrap()
}

/// A registry that responds to a POST to `path` with the id 258.
fn registry(path: &str) -> Registry {
    let registry = Registry::empty();
    route(&registry, path, json!({"id": 258}));
    registry
}

/// Makes the registry respond to a writer's request for the latest version, and fail its POST.
fn fail_post(registry: &Registry, status: u16, body: &'static str) {
    // The last entry is used first.
    registry.state().failures = vec![(status, body), (200, r#"{"id": 1}"#)];
}

fn route(registry: &Registry, path: &str, body: Value) {
    registry.state().routes.insert(path.to_owned(), body);
}

fn posts(registry: &Registry) -> Vec<Value> {
    let state = registry.state();
    let bodies = state.posts.iter();
    Vec::from_iter(bodies.map(|body| serde_json::from_slice(body).unwrap()))
}

#[tokio::test]
async fn a_writer_looks_its_schema_up_once_with_the_credentials() {
    let path = "/subjects/:.team:a%2Fb%20%25%3F";
    let registry = registry(path);
    let client = builder(&registry.url).bearer_token("t0ken").build();
    let writer = client.unwrap().writer(":.team:a/b %?").avro(LONG);
    let writer = writer.await.unwrap();
    for writer in [writer.clone(), writer] {
        assert_eq!(writer.encode(&-1).unwrap(), [0, 0, 0, 1, 2, 1][..]);
    }
    assert_eq!(
        posts(&registry),
        [json!({"schema": LONG, "references": []})]
    );
    let state = registry.state();
    assert_eq!(state.uris, [&format!("{path}/versions/latest"), path]);
    for headers in &state.requests {
        assert_eq!(headers["authorization"], "Bearer t0ken");
    }
    let headers = &state.requests[1];
    let media_type = "application/vnd.schemaregistry.v1+json";
    assert_eq!(headers["content-type"], media_type);
}

#[tokio::test]
async fn a_registration_has_the_type_and_references_from_the_subjects_context() {
    let registry = registry("/subjects/:.team:s/versions");
    let empty = json!({"schemaType": "PROTOBUF", "schema": r#"syntax = "proto3";"#});
    route(&registry, "/subjects/:.team:unit/versions/3", empty);
    let writer = client(&registry).writer(":.team:s").register();
    let writer = writer.reference("unit.proto", "unit", 3);
    writer.protobuf::<Amount>(MONEY_PROTO).await.unwrap();
    let references = json!([{"name": "unit.proto", "subject": "unit", "version": 3}]);
    let body = json!({"schema": MONEY_PROTO, "schemaType": "PROTOBUF", "references": references});
    assert_eq!(posts(&registry), [body]);
}

#[tokio::test]
async fn a_final_response_fails_at_once_with_the_subject_and_the_redacted_reason() {
    macro_rules! reason {
        ($code:literal) => {
            concat!(r#"{"error_code":"#, $code, r#","message":"No, hunter2"}"#)
        };
    }
    for (status, body, kind) in [
        (404, reason!(40401), ErrorKind::UnknownSchema),
        (404, reason!(40403), ErrorKind::UnknownSchema),
        (409, reason!(409), ErrorKind::UnusableSchema),
        (422, reason!(42201), ErrorKind::UnusableSchema),
        (401, reason!(401), ErrorKind::Unavailable),
        (403, reason!(40301), ErrorKind::Unavailable),
    ] {
        let registry = registry("/subjects/invoices-value");
        fail_post(&registry, status, body);
        let client = builder(&registry.url).basic_auth("user", "hunter2");
        let writer = client.build().unwrap().writer("invoices-value");
        assert!(!format!("{writer:?}").contains("hunter2"));
        let error = writer.avro::<i64>(LONG).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{error}");
        let message = format!("{error:?}");
        assert!(message.starts_with(&error.to_string()), "{message}");
        assert!(message.contains("subject \"invoices-value\""), "{message}");
        assert!(message.contains(": No, ***)"), "{message}");
        assert_eq!(posts(&registry).len(), 1);
    }
}

#[tokio::test]
async fn a_timeout_a_throttle_and_a_server_error_are_retried() {
    let requests_after = |status, references| async move {
        let registry = registry("/subjects/s");
        registry.add(1, "AVRO", LONG, &[]);
        registry.state().failures.push((status, ""));
        let mut writer = client(&registry).writer("s");
        if references {
            writer = writer.reference("unused", "a/b", 1);
        }
        writer.avro::<i64>(LONG).await.unwrap();
        registry.state().uris.len()
    };
    let requests = tokio::join!(
        requests_after(408, false),
        requests_after(429, false),
        requests_after(503, false),
        requests_after(500, true),
    );
    assert_eq!(requests, (3, 3, 3, 4));
}

#[tokio::test(start_paused = true)]
async fn a_lasting_outage_is_returned_after_three_retries() {
    struct Down(Arc<AtomicU32>);
    impl TokenSource for Down {
        fn token(&self) -> TokenFuture<'_> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::pin(async { Err("no connection".to_owned()) })
        }
    }
    let registry = registry("/subjects/s");
    let attempts = Arc::new(AtomicU32::new(0));
    let client = builder(&registry.url).token_source(Down(Arc::clone(&attempts)));
    let writer = client.build().unwrap().writer("s").avro::<i64>(LONG);
    assert_eq!(writer.await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(attempts.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn the_next_url_is_tried_after_an_outage_but_not_after_a_rejection() {
    for (status, requests) in [(503, 1), (409, 0)] {
        let first = Registry::empty();
        fail_post(&first, status, "");
        let second = registry("/subjects/s/versions");
        let client = builder(&format!("{},{}", first.url, second.url)).build();
        let writer = client.unwrap().writer("s").register().avro::<i64>(LONG);
        assert_eq!(writer.await.is_ok(), status == 503);
        assert_eq!(second.state().uris.len(), requests);
    }
}

#[tokio::test]
async fn an_invalid_schema_or_subject_or_a_missing_reference_registers_nothing() {
    let registry = registry("/subjects/s/versions");
    let client = client(&registry);
    let writer = || client.writer("s").register();
    let unresolved = writer().reference("R", "missing", 1);
    for error in [
        writer().avro::<i64>(r#""R""#).await.unwrap_err(),
        writer().json::<i64>("{").await.unwrap_err(),
        writer().protobuf::<Amount>("message").await.unwrap_err(),
        unresolved.avro::<i64>(LONG).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::UnusableSchema, "{error}");
    }
    for subject in ["", ".", "..", "s\n"] {
        let writer = client.writer(subject).register().avro::<i64>(LONG);
        assert_eq!(writer.await.unwrap_err().kind(), ErrorKind::Config);
    }
    assert!(posts(&registry).is_empty());
}

#[tokio::test]
async fn a_response_without_a_valid_id_or_with_an_encryption_rule_is_an_error() {
    let rules = json!({"domainRules": [{"name": "pii", "type": "ENCRYPT"}]});
    for (response, reason) in [
        (json!({}), "unexpected response"),
        (json!({"id": -1}), "unexpected response"),
        (json!({"id": 1_u32 << 31}), "unexpected response"),
        (json!({"id": 1, "ruleSet": rules}), "must run"),
    ] {
        let registry = Registry::empty();
        route(&registry, "/subjects/s", response);
        let client = builder(&registry.url).ignore_rules(true).build().unwrap();
        let error = client.writer("s").avro::<i64>(LONG).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
