//! A real registry, with confluent-kafka for Python as the other writer and reader.

use std::env;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use consumer_app::producer::{Output, Producer};
use consumer_app::schema::{Client, ErrorKind, SchemaRegistry, avro};
use consumer_app::{Consumer, Field, TopicPartition};
use serde_json::{Value, json};
use test_broker::TestBroker;

use crate::samples::{self, Amount, Invoice, Money, Payment, Receipt};
use crate::support::{Refund, consume, framed, output, to_json, with_guid};

fn url() -> String {
    env::var("APICURIO_URL").expect("set by .ci/schema-registry")
}

fn client() -> Client {
    let builder = Client::builder(&url()).timeout(Duration::from_secs(60));
    builder.build().unwrap()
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

/// Has Python read `values` from a topic.
async fn read_in_python(format: &'static str, values: &[Bytes]) -> Vec<Value> {
    let broker = TestBroker::builder().topic("t", 1).start().await.unwrap();
    let servers = broker.bootstrap_servers();
    let producer = Producer::builder().bootstrap_servers(&servers).build();
    let producer = producer.await.unwrap();
    for value in values {
        let record = Output::to("t").key(format).value(value.clone());
        producer.send(record).await.unwrap();
    }
    let mut python = Command::new("python3");
    python.arg("tests/schema_registry/consume.py");
    python.args([servers, url(), values.len().to_string()]);
    json_lines(&output(python).await)
}

#[tokio::test]
#[ignore = "needs Apicurio: .ci/full schema-registry"]
async fn python_and_our_decoder_read_our_avro() {
    let registry = SchemaRegistry::from(client());
    let money = registry.writer("our-money").register();
    money.avro::<Money>(samples::MONEY_AVRO).await.unwrap();
    let builder = || {
        let builder = registry.writer("our payments/value");
        builder.reference("pay.Money", "our-money", 1)
    };
    let registered = builder().register().avro::<Payment>(samples::PAYMENT_AVRO);
    registered.await.unwrap();
    let writer = builder().avro(samples::PAYMENT_AVRO).await.unwrap();
    let mut values = Vec::new();
    for payment in samples::payments() {
        let bytes = writer.encode(&payment).unwrap();
        let payload = client().payload(&bytes, None).await.unwrap();
        assert_eq!(payload.deserialize::<Payment>().unwrap(), payment);
        values.push(bytes);
    }
    let raw = registry.writer("our-bytes").register().avro(r#""bytes""#);
    values.push(raw.await.unwrap().encode(&[2_u8, 255]).unwrap());

    let payment = |amount: &str, fee: Value, event: Value| {
        json!({
            "id": 7, "total": {"amount": format!("Decimal {amount}"), "currency": "CHF"},
            "fee": fee, "event": event, "trace": "UUID 123e4567-e89b-12d3-a456-426614174000",
            "raw": [0, 255], "tags": {"a": [], "é": [1, -2]},
        })
    };
    let beyond_128_bits = "1234567890123456789012345678901234567890123.45";
    let charge = json!(["pay.Charge", {"id": 1}]);
    let refund = json!(["pay.Refund", {"id": 2}]);
    let expected = [
        payment(beyond_128_bits, Value::Null, Value::Null),
        payment("-0.05", json!("Decimal -1.2500"), charge),
        payment("0.00", json!("Decimal 0.0128"), refund),
        payment("1.28", Value::Null, json!("é\n")),
        json!([2, 255]),
    ];
    assert_eq!(read_in_python("avro", &values).await, expected);
}

async fn write_protobuf<M: prost::Name + Default + PartialEq>(message: M) -> Bytes {
    let registry = SchemaRegistry::from(client());
    let money = registry.writer("our-money.proto").register();
    let money = money.protobuf::<Amount>(samples::MONEY_PROTO);
    money.await.unwrap();
    let writer = registry.writer("our-invoices").register();
    let writer = writer.reference("money.proto", "our-money.proto", 1);
    let writer = writer.protobuf(samples::INVOICE_PROTO).await.unwrap();
    let bytes = writer.encode(&message).unwrap();
    let payload = client().payload(&bytes, None).await.unwrap();
    assert!(payload.protobuf::<M>().unwrap() == message);
    bytes
}

#[tokio::test]
#[ignore = "needs Apicurio: .ci/full schema-registry"]
async fn python_and_our_decoder_read_our_protobuf() {
    let lines = vec![samples::line()];
    let values = [
        write_protobuf(Receipt { id: 7 }).await,
        write_protobuf(Invoice { lines }).await,
        write_protobuf(samples::line()).await,
    ];
    let line = json!({"sku": "chair", "price": {"cents": "-250"}});
    let expected = [
        json!(["pay.Receipt", {"id": "7"}]),
        json!(["pay.Invoice", {"lines": [line]}]),
        json!(["pay.Invoice.Line", line]),
    ];
    assert_eq!(read_in_python("protobuf", &values).await, expected);
}

#[tokio::test]
#[ignore = "needs Apicurio: .ci/full schema-registry"]
async fn python_and_our_decoder_read_our_json() {
    let registry = SchemaRegistry::from(client());
    let customer = registry.writer("our-customer").register();
    let customer = customer.json::<Value>(samples::CUSTOMER_JSON);
    customer.await.unwrap();
    let writer = registry.writer("our-orders").register();
    let writer = writer.reference("customer.json", "our-customer", 1);
    let writer = writer.json(samples::ORDER_JSON).await.unwrap();
    let order = json!({"customer": {"name": "Zoë"}});
    let bytes = writer.encode(&order).unwrap();
    let payload = client().payload(&bytes, None).await.unwrap();
    assert_eq!(payload.deserialize::<Value>().unwrap(), order);
    assert_eq!(read_in_python("json", &[bytes]).await, [order]);
}

#[tokio::test]
#[ignore = "needs Apicurio: .ci/full schema-registry"]
async fn an_unregistered_or_incompatible_schema_fails_with_the_registrys_reason() {
    const REQUIRE_COMPATIBILITY: &str = "import sys
from confluent_kafka.schema_registry import SchemaRegistryClient
SchemaRegistryClient({'url': sys.argv[1], 'timeout': 60}).set_compatibility('strict', 'BACKWARD')";
    let registry = SchemaRegistry::from(client());
    let writer = || registry.writer("strict");
    writer().register().avro::<i64>(r#""long""#).await.unwrap();
    let mut python = Command::new("python3");
    python.args(["-c", REQUIRE_COMPATIBILITY, &url()]);
    assert!(json_lines(&output(python).await).is_empty());

    for (writer, kind, reason) in [
        (writer(), ErrorKind::UnknownSchema, "error code 4040"),
        (
            writer().register(),
            ErrorKind::UnusableSchema,
            "Incompatible",
        ),
    ] {
        let error = writer.avro::<str>(r#""string""#).await.unwrap_err();
        let message = error.to_string();
        assert_eq!(error.kind(), kind, "{message}");
        assert!(message.contains("subject \"strict\""), "{message}");
        assert!(message.contains(reason), "{message}");
    }
}
