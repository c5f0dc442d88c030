//! Subjects, contexts and data contract rules.

use consumer_app::schema::{Client, Error, ErrorKind, Subject};
use serde_json::{Value, json};

use crate::support::{ID_ONLY, Registry, SEVEN, configured, to_json, with_guid};

async fn decode(client: &Client, subject: Subject<'_>) -> Result<String, Error> {
    client.payload_of(subject, SEVEN, None).await?.to_json()
}

fn route(registry: &Registry, uri: &str, body: Value) {
    registry.state().routes.insert(uri.to_owned(), body);
}

#[tokio::test]
async fn schemas_are_requested_and_cached_by_subject() {
    let registry = Registry::start();
    let subjects = [
        (Subject::ValueOf("a"), "a-value"),
        (Subject::KeyOf("a"), "a-key"),
        (Subject::ValueOf("b"), "b-value"),
        (Subject::Named(":.c:a&b"), "%3A.c%3Aa%26b"),
    ];
    for (index, (_, query)) in subjects.iter().enumerate() {
        let schema = ID_ONLY.replace("\"id\"", &format!("\"f{index}\""));
        let uri = format!("/schemas/ids/1?subject={query}");
        route(&registry, &uri, json!({"schema": schema}));
    }
    let (client, guid) = (registry.client(), with_guid(1, b"\x0e"));
    for _ in 0..2 {
        for (index, (subject, _)) in subjects.into_iter().enumerate() {
            let printed = decode(&client, subject).await.unwrap();
            assert_eq!(printed, format!("{{\"f{index}\":7}}"));
            client.payload_of(subject, &guid, None).await.unwrap();
        }
        assert_eq!(to_json(&client, SEVEN).await.unwrap(), r#"{"id":7}"#);
    }
    assert_eq!(registry.state().requests.len(), subjects.len() + 2);
}

#[tokio::test]
async fn an_unknown_subject_falls_back_to_its_own_context() {
    let registry = Registry::start();
    for (subject, fallback) in [
        (Subject::ValueOf("mirror.t"), "/schemas/ids/1"),
        (Subject::Named(":.c:t"), "/schemas/ids/1?subject=%3A.c%3A"),
    ] {
        registry.state().failures = vec![(404, r#"{"error_code":40403}"#)];
        decode(&registry.client(), subject).await.unwrap();
        assert_eq!(registry.state().uris.pop().unwrap(), fallback);
    }
    registry.state().failures = vec![(403, "")];
    let denied = decode(&registry.client(), Subject::ValueOf("t")).await;
    assert_eq!(denied.unwrap_err().kind(), ErrorKind::Unavailable);

    registry.state().routes.clear();
    let unknown = decode(&registry.client(), Subject::ValueOf("t")).await;
    let unknown = unknown.unwrap_err();
    assert_eq!(unknown.kind(), ErrorKind::UnknownSchema);
    assert!(unknown.to_string().contains("permission"), "{unknown}");
}

#[tokio::test]
async fn a_record_name_strategy_sends_no_subject() {
    let registry = Registry::start();
    let client = configured(&format!(
        "schema.registry.url={}\nvalue.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
        registry.url
    ));
    for subject in [Subject::ValueOf("t"), Subject::KeyOf("t")] {
        decode(&client, subject).await.unwrap();
    }
    assert_eq!(
        registry.state().uris,
        ["/schemas/ids/1", "/schemas/ids/1?subject=t-key"]
    );
}

#[tokio::test]
async fn a_rule_that_changes_the_data_is_an_error_unless_rules_are_disabled() {
    let registry = Registry::start();
    let rule =
        |kind, mode, executor| json!({"name": "r1", "kind": kind, "mode": mode, "type": executor});
    let with = |mut rule: Value, key: &str, value: Value| {
        rule[key] = value;
        rule
    };
    let encrypt = rule("TRANSFORM", "WRITEREAD", "ENCRYPT");
    let mask = rule("TRANSFORM", "READ", "CEL_FIELD");
    let lenient = |rule: &Value| with(rule.clone(), "onFailure", json!("ERROR,NONE"));
    for (list, rule, is_error) in [
        ("domainRules", encrypt.clone(), true),
        ("domainRules", lenient(&encrypt), true),
        ("domainRules", rule("TRANSFORM", "WRITE", "ENCRYPT"), true),
        (
            "encodingRules",
            rule("TRANSFORM", "WRITEREAD", "ENCRYPT_PAYLOAD"),
            true,
        ),
        ("domainRules", mask.clone(), true),
        ("domainRules", lenient(&mask), false),
        ("domainRules", with(encrypt, "disabled", json!(true)), false),
        ("domainRules", rule("TRANSFORM", "WRITE", "CEL"), false),
        ("domainRules", rule("CONDITION", "WRITEREAD", "CEL"), false),
        (
            "migrationRules",
            rule("TRANSFORM", "UPGRADE", "JSONATA"),
            false,
        ),
    ] {
        let body = json!({"schema": ID_ONLY, "ruleSet": {list: [rule]}});
        route(&registry, "/schemas/ids/1", body);
        let error = to_json(&registry.client(), SEVEN).await.err();
        let error = error.map(|error| (error.kind(), error.to_string().contains("\"r1\"")));
        assert_eq!(
            error,
            is_error.then_some((ErrorKind::UnusableSchema, true)),
            "{rule}"
        );
        let client = configured(&format!(
            "schema.registry.url={}\nrule.executors._default_.disabled=true",
            registry.url
        ));
        assert_eq!(to_json(&client, SEVEN).await.unwrap(), r#"{"id":7}"#);
    }
}
