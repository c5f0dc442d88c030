//! Writers with a producer and in a processor, on the paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use consumer_app::processor::{BoxError, Delivery, Failure, Output};
use consumer_app::producer::Producer;
use consumer_app::schema::{SchemaRegistry, Writer};
use consumer_app::testing::{self, ProducerRecord, TestRegistry, sleep};
use serde::{Deserialize, Serialize};

const SCHEMA: &str = r#"{"type": "record", "name": "Invoice", "fields": [
    {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}]}"#;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Invoice {
    total: String,
}

fn invoice(total: &str) -> Invoice {
    let total = total.to_owned();
    Invoice { total }
}

#[rustfmt::skip]
async fn send(registry: SchemaRegistry, producer: &Producer, invoice: Invoice) -> Result<(), BoxError> {
    let invoices = registry.writer("invoices-value").avro::<Invoice>(SCHEMA).await?;   // at the start
    producer.send(Output::to("invoices").value(invoices.encode(&invoice)?)).await?;
    Ok(())
}

async fn registered<T: Serialize>(
    registry: &TestRegistry,
    subject: &str,
    schema: &str,
) -> Writer<T> {
    let writer = registry.client().writer(subject).register();
    writer.avro(schema).await.unwrap()
}

#[test]
fn a_producer_sends_only_a_matching_value_of_a_registered_schema() {
    testing::run(async {
        let broker = testing::broker("invoices", 1);
        let producer = testing::builder(&broker).spawn_producer_local().unwrap();
        let registry = TestRegistry::new();
        let send = |total| send(registry.client(), &producer, invoice(total));

        let unregistered = send("1.00").await.unwrap_err().to_string();
        assert!(unregistered.contains("invoices-value"), "{unregistered}");
        registered::<Invoice>(&registry, "invoices-value", SCHEMA).await;
        assert!(Failure::Error(send("2.001").await.unwrap_err()).is_permanent());
        send("3.00").await.unwrap();

        let records = broker.records("invoices").unwrap();
        assert_eq!(records.len(), 1);
        let sent = registry.decode::<Invoice>(records[0].value().unwrap());
        assert_eq!(sent.await.unwrap(), invoice("3.00"));
    });
}

/// `main` prints the `Debug` form of the error that it returns.
#[test]
fn debug_form_of_a_decoding_error_is_its_message() {
    testing::run(async {
        let record = Delivery::builder("invoices", "not framed").build();
        let client = TestRegistry::new().client();
        let error = client.value::<Invoice>(&record).await.unwrap_err();
        assert_eq!(format!("{error:?}"), error.to_string());
    });
}

#[test]
fn a_transform_that_cannot_encode_its_output_gets_one_attempt() {
    testing::run(async {
        let broker = testing::broker("totals", 1);
        broker.create_topic("invoices", 1).unwrap();
        broker.create_topic("dead", 1).unwrap();
        let registry = TestRegistry::new();
        let totals = registered(&registry, "totals-value", r#""string""#).await;
        let invoices = registered(&registry, "invoices-value", SCHEMA).await;
        let inputs = ["0.001", "12.50"].map(|total| totals.encode(&total).unwrap());
        let inputs = inputs.map(ProducerRecord::new);
        broker.produce("totals", 0, inputs).unwrap();

        let client = registry.client();
        let calls = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&calls);
        let transform = move |record: Delivery| {
            counted.fetch_add(1, Ordering::Relaxed);
            let client = client.clone();
            let invoices = invoices.clone();
            async move {
                let total = client.value(&record).await?.unwrap();
                let value = invoices.encode(&Invoice { total })?;
                anyhow::Ok(vec![Output::to("invoices").value(value)])
            }
        };
        testing::builder(&broker)
            .group_id("g")
            .processor(["totals"])
            .dead_letter_topic("dead")
            .local()
            .shutdown_on(sleep(Duration::from_secs(30)))
            .run_transform(transform)
            .await
            .unwrap();

        assert_eq!(calls.load(Ordering::Relaxed), 2);
        assert_eq!(broker.records("dead").unwrap().len(), 1);
        let records = broker.records("invoices").unwrap();
        assert_eq!(records.len(), 1);
        let sent = registry.decode::<Invoice>(records[0].value().unwrap());
        assert_eq!(sent.await.unwrap(), invoice("12.50"));
    });
}

#[tokio::test]
async fn a_writer_is_created_and_used_in_other_tasks() {
    let registry = TestRegistry::new().client();
    let start = registry.writer("s").register().avro::<str>(r#""string""#);
    let writer = Arc::new(tokio::spawn(start).await.unwrap().unwrap());
    let encoded = tokio::spawn(async move { writer.encode("a") });
    assert_eq!(encoded.await.unwrap().unwrap(), "\0\0\0\0\x01\x02a");
}

#[test]
fn a_key_that_selects_another_schema_stops_a_writer() {
    use consumer_app::ConsumerConfig;
    use consumer_app::schema::ErrorKind;

    for (key, value, default) in [
        ("use.latest.version", "true", "False"),
        ("use.latest.with.metadata", "major=2", ""),
        ("use.schema.id", "7", "-1"),
    ] {
        let registry = crate::support::Registry::empty();
        let found = serde_json::json!({"id": 1});
        registry.state().routes.insert("/subjects/s".into(), found);
        let start = |config: &ConsumerConfig| {
            let writer = SchemaRegistry::from_config(config).unwrap().writer("s");
            actix::System::new().block_on(writer.avro::<Invoice>(SCHEMA))
        };
        let pairs = [("schema.registry.url", &*registry.url), (key, value)];
        let mut config = ConsumerConfig::from_pairs(pairs).unwrap();
        let error = start(&config).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config);
        assert!(error.to_string().contains(key), "{error}");
        config.set(key, default).unwrap();
        start(&config).unwrap();
    }
}
