//! The sample order of 12 fields and three lines, which the benchmarks of all formats and the Avro lab decode.

#![allow(dead_code, reason = "only Avro needs the schema")]

use serde::{Deserialize, Serialize};

pub(crate) const AVRO_SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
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
pub(crate) struct Order {
    pub(crate) id: i64,
    pub(crate) reference: String,
    pub(crate) customer: String,
    pub(crate) status: Status,
    pub(crate) created_at: i64,
    pub(crate) currency: String,
    pub(crate) total_cents: i64,
    pub(crate) tax_rate: f64,
    pub(crate) express: bool,
    pub(crate) coupon: Option<String>,
    pub(crate) note: Option<String>,
    pub(crate) lines: Vec<Line>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Status {
    Open,
    Paid,
    Shipped,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) sku: String,
    pub(crate) quantity: i32,
    pub(crate) price_cents: i64,
}

pub(crate) fn order() -> Order {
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
