//! The CPU time of `Writer::encode`, beside that of each format's crate alone. The target is at
//! most 1.2 times. Run it on Linux with `cargo bench --profile dist -p schema-registry --bench
//! encoding --features avro-writer,json-schema,protobuf`.
//!
//! The two sides take turns, and each turn is measured in the thread's CPU time, so other work on
//! the machine affects both alike. Each side returns a new buffer for each record.

use std::hint::black_box;

use apache_avro::writer::datum::GenericDatumWriter;
use jsonschema::json::JsonText;
use prost::Message;
use schema_registry::Client;
use serde::Serialize;

const TURNS: usize = 101;
const RECORDS_PER_TURN: u32 = 5000;
/// The capacity that the writers and `serde_json::to_vec` start with.
const INITIAL_BYTES: usize = 128;

const AVRO: &str = r#"{"type": "record", "name": "Invoice", "fields": [
    {"name": "id", "type": "long"},
    {"name": "reference", "type": "string"},
    {"name": "customer", "type": "string"},
    {"name": "created_at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "currency", "type": "string"},
    {"name": "tax_rate", "type": "double"},
    {"name": "express", "type": "boolean"},
    {"name": "coupon", "type": ["null", "string"]},
    {"name": "note", "type": ["null", "string"]},
    {"name": "lines", "type": {"type": "array", "items": {"type": "record", "name": "Line", "fields": [
        {"name": "sku", "type": "string"},
        {"name": "quantity", "type": "int"},
        {"name": "price_cents", "type": "long"}]}}}]}"#;

const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
    message Invoice {
        int64 id = 1; string reference = 2; string customer = 3; int64 created_at = 4; string currency = 5;
        double tax_rate = 6; bool express = 7; optional string coupon = 8; optional string note = 9;
        repeated Line lines = 10;
    }
    message Line { string sku = 1; int32 quantity = 2; int64 price_cents = 3; }"#;

const JSON: &str = r#"{"$schema": "http://json-schema.org/draft-07/schema#", "type": "object",
    "required": ["id", "customer", "lines"],
    "properties": {
        "id": {"type": "integer"}, "reference": {"type": "string"}, "customer": {"type": "string"},
        "created_at": {"type": "integer"}, "currency": {"type": "string"}, "tax_rate": {"type": "number"},
        "express": {"type": "boolean"}, "coupon": {"type": ["null", "string"]}, "note": {"type": ["null", "string"]},
        "lines": {"type": "array", "items": {"type": "object", "properties": {
            "sku": {"type": "string"}, "quantity": {"type": "integer"}, "price_cents": {"type": "integer"}}}}}}"#;

#[derive(Message, Serialize)]
struct Invoice {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(string, tag = "2")]
    reference: String,
    #[prost(string, tag = "3")]
    customer: String,
    #[prost(int64, tag = "4")]
    created_at: i64,
    #[prost(string, tag = "5")]
    currency: String,
    #[prost(double, tag = "6")]
    tax_rate: f64,
    #[prost(bool, tag = "7")]
    express: bool,
    #[prost(string, optional, tag = "8")]
    coupon: Option<String>,
    #[prost(string, optional, tag = "9")]
    note: Option<String>,
    #[prost(message, repeated, tag = "10")]
    lines: Vec<Line>,
}

impl prost::Name for Invoice {
    const NAME: &str = "Invoice";
    const PACKAGE: &str = "shop";
}

#[derive(Message, Serialize)]
struct Line {
    #[prost(string, tag = "1")]
    sku: String,
    #[prost(int32, tag = "2")]
    quantity: i32,
    #[prost(int64, tag = "3")]
    price_cents: i64,
}

fn invoice() -> Invoice {
    let line = |quantity| Line {
        sku: format!("SKU-0004{quantity}"),
        quantity,
        price_cents: 1999,
    };
    Invoice {
        id: 9_000_000_123,
        reference: "123e4567-e89b-12d3-a456-426614174000".to_owned(),
        customer: "customer-48213".to_owned(),
        created_at: 1_767_225_600_000,
        currency: "EUR".to_owned(),
        tax_rate: 0.19,
        express: true,
        coupon: None,
        note: Some("Leave at the door".to_owned()),
        lines: (1..=3).map(line).collect(),
    }
}

fn thread_cpu_nanos() -> f64 {
    // The kernel updates the figure when the thread yields.
    std::thread::yield_now();
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let running = text.split(' ').next().and_then(|it| it.parse().ok());
    running.expect("the time on the CPU")
}

fn nanos_per_record<T>(encode: impl Fn() -> T) -> f64 {
    let start = thread_cpu_nanos();
    for _ in 0..RECORDS_PER_TURN {
        drop(black_box(encode()));
    }
    (thread_cpu_nanos() - start) / f64::from(RECORDS_PER_TURN)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn compare(name: &str, writer: impl Fn() -> bytes::Bytes, alone: impl Fn() -> Vec<u8>) {
    assert!(writer().ends_with(&alone()), "{name}: the data differs");
    let turn = |_| (nanos_per_record(&writer), nanos_per_record(&alone));
    let turns = Vec::from_iter((0..TURNS).map(turn));
    println!(
        "{name}: {:.0} ns per record, {:.0} ns alone, {:.2} times",
        median(turns.iter().map(|(writer, _)| *writer)),
        median(turns.iter().map(|(_, alone)| *alone)),
        median(turns.iter().map(|(writer, alone)| writer / alone)),
    );
}

async fn avro<T: Serialize>(name: &str, schema: &str, value: &T, stored: &impl Serialize) {
    let writer = builder().avro(schema).await.expect("a writer");
    let schema = apache_avro::Schema::parse_str(schema).expect("a schema");
    let datum = GenericDatumWriter::builder(&schema).build();
    let datum = datum.expect("a writer");
    let alone = || {
        let mut bytes = Vec::with_capacity(INITIAL_BYTES);
        let written = datum.write_ser(&mut bytes, black_box(stored));
        written.expect("a datum");
        bytes
    };
    let ours = || writer.encode(black_box(value)).expect("a record");
    compare(name, ours, alone);
}

/// `apache-avro` takes a decimal's stored bytes, so its side does not parse the text.
async fn avro_with_a_decimal(invoice: &Invoice) {
    #[derive(Serialize)]
    struct Billed<'a, T> {
        invoice: &'a Invoice,
        total: T,
    }
    let schema = format!(
        r#"{{"type": "record", "name": "Billed", "fields": [{{"name": "invoice", "type": {AVRO}}},
        {{"name": "total", "type": {{"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 2}}}}]}}"#
    );
    let total = "119.94";
    let text = Billed { invoice, total };
    let total = apache_avro::Decimal::new(11_994_i16.to_be_bytes()).expect("a decimal");
    let stored = Billed { invoice, total };
    avro("Avro with a decimal", &schema, &text, &stored).await;
}

async fn protobuf(invoice: &Invoice) {
    let writer = builder().protobuf(PROTOBUF).await.expect("a writer");
    let ours = || writer.encode(black_box(invoice)).expect("a record");
    compare("Protobuf", ours, || black_box(invoice).encode_to_vec());
}

async fn json(invoice: &Invoice) {
    let writer = builder().json(JSON).await.expect("a writer");
    let schema: serde_json::Value = serde_json::from_str(JSON).expect("JSON");
    let validator = jsonschema::options_for::<JsonText>().build(&schema);
    let validator = validator.expect("a schema");
    let alone = || {
        let bytes = serde_json::to_vec(black_box(invoice)).expect("JSON");
        let document = JsonText::parse(&bytes).expect("JSON");
        assert!(validator.is_valid(document.root()));
        drop(document);
        bytes
    };
    let ours = || writer.encode(black_box(invoice)).expect("a record");
    compare("JSON Schema", ours, alone);
}

fn builder() -> schema_registry::WriterBuilder {
    let client = Client::in_memory().build().expect("a client");
    client.writer("invoices-value").register()
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let invoice = invoice();
    avro("Avro", AVRO, &invoice, &invoice).await;
    avro_with_a_decimal(&invoice).await;
    protobuf(&invoice).await;
    json(&invoice).await;
}
