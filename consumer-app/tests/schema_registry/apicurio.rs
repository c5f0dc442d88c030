//! A real registry, with records and expected values from confluent-kafka for Python.

use std::env;
use std::process::Command;
use std::time::Duration;

use consumer_app::schema::{Client, ErrorKind, SchemaRegistry, avro};
use consumer_app::{Consumer, Field, TopicPartition};
use serde_json::Value;
use test_broker::TestBroker;

use crate::support::{Refund, consume, framed, output, to_json, with_guid};

fn url() -> String {
    env::var("APICURIO_URL").expect("set by .ci/schema-registry")
}

fn json_lines(output: &std::process::Output) -> Vec<Value> {
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

#[tokio::test]
#[ignore = "needs Apicurio: .ci/full schema-registry"]
async fn records_written_by_python_decode_to_pythons_values() {
    let broker = TestBroker::builder().topic("t", 1).start().await.unwrap();
    let mut python = Command::new("python3");
    python.args([
        "tests/schema_registry/produce.py",
        &broker.bootstrap_servers(),
        &url(),
    ]);
    let cases = json_lines(&output(python).await);
    let printed = json_lines(&consume(&broker, &url(), "-t t -e --output json").await);
    assert_eq!((cases.len(), printed.len()), (9, 9));

    let builder = Consumer::builder()
        .bootstrap_servers(&broker.bootstrap_servers())
        .set("max.poll.records", "1");
    let mut consumer = builder
        .set("schema.registry.url", &url())
        .build()
        .await
        .unwrap();
    let registry = SchemaRegistry::from_config(consumer.config()).unwrap();
    consumer
        .assign_at([(TopicPartition::new("t", 0), 0)])
        .await
        .unwrap();
    for (case, printed) in cases.iter().zip(printed) {
        assert_eq!(printed["value"], case["json"]);
        let records = consumer.poll(Duration::from_secs(60)).await.unwrap();
        let record = records.iter().next().unwrap();
        if let Some(reader) = case.get("reader") {
            let reader = avro::Schema::parse(&reader.to_string()).unwrap();
            assert_eq!(
                registry
                    .value_avro::<Value>(&record, &reader)
                    .await
                    .unwrap()
                    .unwrap(),
                case["resolved"]
            );
        }
        let name = registry
            .decode(&record, Field::Value, |payload| Ok(payload.type_name()))
            .await
            .unwrap();
        assert_eq!(name.flatten().as_deref(), case["name"].as_str());
        let refund = registry.value_protobuf(&record).await.ok().flatten();
        assert_eq!(
            refund,
            (case["name"] == "pay.Refund").then_some(Refund { id: 7 })
        );
    }
}

#[tokio::test]
#[ignore = "needs Apicurio: .ci/full schema-registry"]
async fn an_unknown_id_is_distinguished_from_a_wrong_url() {
    for (path, expected) in [
        ("", ErrorKind::UnknownSchema),
        ("/wrong", ErrorKind::Unavailable),
    ] {
        let client = Client::builder(&(url() + path))
            .timeout(Duration::from_secs(60))
            .build()
            .unwrap();
        for bytes in [framed(0, b""), framed(999_999, b""), with_guid(1, b"")] {
            let error = to_json(&client, &bytes).await.unwrap_err();
            assert_eq!(error.kind(), expected, "{error}");
        }
    }
}
