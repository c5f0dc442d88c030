//! A writer executes no data contract rules, so it rejects a subject that has one for writers.

use schema_registry::{Client, Error, ErrorKind, Writer};
use serde_json::{Value, json};

use crate::fake_registry::Registry;

const LATEST: &str = "/subjects/s/versions/latest";
const LOOKUP: &str = "/subjects/s";
const REGISTRATION: &str = "/subjects/s/versions";

/// A registry that finds the writer's schema, and returns `rule` only in the response to `path`.
fn with_rule(path: &str, rule: &Value) -> Registry {
    let registry = Registry::empty();
    let mut state = registry.state();
    for path in [LATEST, LOOKUP, REGISTRATION] {
        state.routes.insert(path.to_owned(), json!({"id": 1}));
    }
    let version = json!({"id": 2, "ruleSet": {"domainRules": [rule]}});
    state.routes.insert(path.to_owned(), version);
    drop(state);
    registry
}

/// The setting that lets a reader ignore rules must not apply to a writer.
fn client(registry: &Registry) -> Client {
    let builder = Client::builder(&registry.url).ignore_rules(true);
    let timeout = std::time::Duration::from_secs(120);
    builder.timeout(timeout).build().unwrap()
}

async fn writer(registry: &Registry) -> Result<Writer<str>, Error> {
    client(registry).writer("s").avro(r#""string""#).await
}

fn encryption() -> Value {
    json!({"name": "pii", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "onFailure": "ERROR,NONE"})
}

/// Confluent's registry matches a request without rules to an older version without rules.
#[tokio::test]
async fn a_rule_that_was_added_to_the_subject_stops_a_writer_of_an_older_version() {
    let error = writer(&with_rule(LATEST, &encryption())).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::UnusableSchema);
    assert!(error.to_string().contains(r#"rule "pii""#), "{error}");
}

/// A new version inherits the rule but lacks its tags, so other producers would encrypt nothing.
#[tokio::test]
async fn a_writer_that_rejects_a_subject_registers_nothing() {
    let registry = with_rule(LATEST, &encryption());
    let writer = client(&registry).writer("s").register();
    writer.avro::<str>(r#""string""#).await.unwrap_err();
    assert!(registry.state().posts.is_empty());
}

#[tokio::test]
async fn a_writer_does_not_start_without_knowing_the_rules() {
    let registry = with_rule(LATEST, &encryption());
    registry.state().failures.push((403, ""));
    let error = writer(&registry).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(registry.state().posts.is_empty());
}

#[tokio::test]
async fn only_a_rule_that_a_writer_must_run_stops_it() {
    let must_run = [
        json!({"kind": "TRANSFORM", "mode": "WRITE", "type": "CEL_FIELD"}),
        json!({"kind": "TRANSFORM", "mode": "WRITEREAD", "type": "TOKENIZE"}),
        json!({"kind": "CONDITION", "mode": "WRITE", "type": "CEL", "onFailure": "DLQ"}),
        json!({"mode": "WRITEREAD", "type": "TOKENIZE", "onFailure": "ERROR,NONE"}),
        json!({"mode": "WRITEREAD", "type": "ENCRYPT", "onFailure": "NONE"}),
        json!({"kind": "TRANSFORM", "mode": "WRITE", "type": "CEL_FIELD", "onFailure": "NONE"}),
        json!({"type": "TOKENIZE"}),
    ];
    let need_not_run = [
        json!({"mode": "READ", "type": "CEL_FIELD"}),
        json!({"kind": "CONDITION", "mode": "WRITE", "type": "CEL", "onFailure": "NONE"}),
        json!({"kind": "CONDITION", "mode": "WRITEREAD", "type": "CEL", "onFailure": "NONE,ERROR"}),
        json!({"mode": "WRITEREAD", "type": "ENCRYPT", "disabled": true}),
    ];
    for path in [LATEST, LOOKUP] {
        for rule in &must_run {
            let error = writer(&with_rule(path, rule)).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::UnusableSchema, "{rule}");
        }
        for rule in &need_not_run {
            let result = writer(&with_rule(path, rule)).await;
            assert!(result.is_ok(), "{rule}: {result:?}");
        }
    }
}
