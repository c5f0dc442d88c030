//! The cost of decoding a Protobuf order of 12 fields and three lines, beside `prost`. The target
//! for `struct` is at most 2.5 times the time of that crate. Run it with `cargo bench -p
//! stage-bench --features schemas --bench protobuf`.
//!
//! | stage | work |
//! |---|---|
//! | struct | `Payload::deserialize` into a struct that owns its strings |
//! | struct, prost | the same bytes into the same struct, with code that was generated for the schema |
//! | json | `Payload::to_json` |

mod support;

use std::hint::black_box;

use schema_registry::prost::{self, Message};
use serde::Deserialize;
use stage_bench::{Per, Stages};

use self::support::order::{self as sample, Status};

/// Enough records that reading the clock is a small part of a measurement.
const RECORDS: u64 = 100;

const SCHEMA: &str = r#"syntax = "proto3"; package shop;
    message Order {
        int64 id = 1; string reference = 2; string customer = 3; Status status = 4; int64 created_at = 5;
        string currency = 6; int64 total_cents = 7; double tax_rate = 8; bool express = 9;
        optional string coupon = 10; optional string note = 11; repeated Line lines = 12;
    }
    message Line { string sku = 1; int32 quantity = 2; int64 price_cents = 3; }
    enum Status { Open = 0; Paid = 1; Shipped = 2; }"#;

#[derive(PartialEq, Message, Deserialize)]
#[prost(prost_path = "prost")]
struct Order {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(string, tag = "2")]
    reference: String,
    #[prost(string, tag = "3")]
    customer: String,
    #[prost(int32, tag = "4")]
    #[serde(deserialize_with = "status")]
    status: i32,
    #[prost(int64, tag = "5")]
    created_at: i64,
    #[prost(string, tag = "6")]
    currency: String,
    #[prost(int64, tag = "7")]
    total_cents: i64,
    #[prost(double, tag = "8")]
    tax_rate: f64,
    #[prost(bool, tag = "9")]
    express: bool,
    #[prost(string, optional, tag = "10")]
    coupon: Option<String>,
    #[prost(string, optional, tag = "11")]
    note: Option<String>,
    #[prost(message, repeated, tag = "12")]
    lines: Vec<Line>,
}

#[derive(PartialEq, Message, Deserialize)]
#[prost(prost_path = "prost")]
struct Line {
    #[prost(string, tag = "1")]
    sku: String,
    #[prost(int32, tag = "2")]
    quantity: i32,
    #[prost(int64, tag = "3")]
    price_cents: i64,
}

/// Prost stores an enum as its number. A serde type matches the symbol, so the measurement includes
/// that work.
fn status<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    Status::deserialize(deserializer).map(|status| status as i32)
}

/// The sample order, in the types that prost needs.
fn order() -> Order {
    let order = sample::order();
    let line = |line: sample::Line| Line {
        sku: line.sku,
        quantity: line.quantity,
        price_cents: line.price_cents,
    };
    Order {
        id: order.id,
        reference: order.reference,
        customer: order.customer,
        status: order.status as i32,
        created_at: order.created_at,
        currency: order.currency,
        total_cents: order.total_cents,
        tax_rate: order.tax_rate,
        express: order.express,
        coupon: order.coupon,
        note: order.note,
        lines: order.lines.into_iter().map(line).collect(),
    }
}

/// Each result is dropped within the measurement, as a handler would drop it.
fn add<T>(stages: &mut Stages, name: &str, decode: impl Fn() -> T) {
    let work = |(): &mut ()| (0..RECORDS).for_each(|_| drop(black_box(decode())));
    stages.add(name, Per::record(RECORDS), || (), work);
}

fn main() {
    let framed = [vec![0, 0, 0, 0, 1, 0], order().encode_to_vec()].concat();
    let payload = support::payload("PROTOBUF", SCHEMA, &framed);

    let ours = || {
        black_box(&payload)
            .deserialize::<Order>()
            .expect("an order")
    };
    let theirs = || Order::decode(black_box(payload.data())).expect("an order");
    assert_eq!([ours(), theirs()], [order(), order()]);

    stage_bench::run("protobuf", |stages| {
        add(stages, "struct", ours);
        add(stages, "struct, prost", theirs);
        add(stages, "json", || {
            black_box(&payload).to_json().expect("JSON")
        });
    });
}
