//! The cost of decoding an Avro order of 12 fields and three lines, beside `serde_avro_fast`. The target for `struct` is
//! at most 1.25 times the time of that crate. Run it with `cargo bench -p stage-bench --features schemas --bench avro`.
//!
//! | stage | work |
//! |---|---|
//! | struct | `Payload::deserialize` into a struct that owns its strings |
//! | struct, serde_avro_fast | the same bytes into the same struct |
//! | struct, reader schema | `Payload::avro` with a reader schema that equals the writer's |
//! | json | `Payload::to_json` |

mod support;

use std::hint::black_box;

use schema_registry::avro;
use serde::{Deserialize, Serialize};
use serde_avro_fast::ser::SerializerConfig;
use stage_bench::{Per, Stages};

/// Enough records that reading the clock is a small part of a measurement.
const RECORDS: u64 = 100;

const SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "reference", "type": "string"},
    {"name": "customer", "type": "string"},
    {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["Open", "Paid", "Shipped"]}},
    {"name": "created_at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "currency", "type": "string"},
    {"name": "total_cents", "type": "long"},
    {"name": "tax_rate", "type": "double"},
    {"name": "express", "type": "boolean"},
    {"name": "coupon", "type": ["null", "string"]},
    {"name": "note", "type": ["null", "string"]},
    {"name": "lines", "type": {"type": "array", "items": {"type": "record", "name": "Line", "fields": [
        {"name": "sku", "type": "string"},
        {"name": "quantity", "type": "int"},
        {"name": "price_cents", "type": "long"}]}}}]}"#;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: i64,
    reference: String,
    customer: String,
    status: Status,
    created_at: i64,
    currency: String,
    total_cents: i64,
    tax_rate: f64,
    express: bool,
    coupon: Option<String>,
    note: Option<String>,
    lines: Vec<Line>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Status {
    Open,
    Paid,
    Shipped,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    sku: String,
    quantity: i32,
    price_cents: i64,
}

fn order() -> Order {
    let line = |quantity: i32| Line {
        sku: format!("SKU-0004{quantity}"),
        quantity,
        price_cents: 1999,
    };
    Order {
        id: 9_000_000_123,
        reference: "123e4567-e89b-12d3-a456-426614174000".to_owned(),
        customer: "customer-48213".to_owned(),
        status: Status::Paid,
        created_at: 1_767_225_600_000,
        currency: "EUR".to_owned(),
        total_cents: 11_994,
        tax_rate: 0.19,
        express: true,
        coupon: None,
        note: Some("Leave at the door".to_owned()),
        lines: (1..=3).map(line).collect(),
    }
}

/// Each result is dropped within the measurement, as a handler would drop it.
fn add<T>(stages: &mut Stages, name: &str, decode: impl Fn() -> T) {
    let work = |(): &mut ()| (0..RECORDS).for_each(|_| drop(black_box(decode())));
    stages.add(name, Per::record(RECORDS), || (), work);
}

fn main() {
    let peer: serde_avro_fast::Schema = SCHEMA.parse().expect("a valid schema");
    let id = vec![0, 0, 0, 0, 1];
    let framed = serde_avro_fast::to_datum(&order(), id, &mut SerializerConfig::new(&peer));
    let framed = framed.expect("an order that matches the schema");
    let payload = support::payload("AVRO", SCHEMA, &framed);
    let reader = avro::Schema::parse(SCHEMA).expect("a valid schema");

    let ours = || {
        black_box(&payload)
            .deserialize::<Order>()
            .expect("an order")
    };
    let resolved = || {
        black_box(&payload)
            .avro::<Order>(&reader)
            .expect("an order")
    };
    let theirs = || {
        serde_avro_fast::from_datum_slice::<Order>(black_box(payload.data()), &peer)
            .expect("an order")
    };
    assert_eq!([ours(), resolved(), theirs()], [order(), order(), order()]);

    stage_bench::run("avro", |stages| {
        add(stages, "struct", ours);
        add(stages, "struct, serde_avro_fast", theirs);
        add(stages, "struct, reader schema", resolved);
        add(stages, "json", || {
            black_box(&payload).to_json().expect("JSON")
        });
    });
}
